-- Links are written to the source of a page, NAME.md or man/NAME.SECTION.md. In HTML all pages lie in one directory.
local is_html = FORMAT:match("html")

function Link(link)
  local name, anchor = link.target:gsub("^man/", ""):match("^([%w%._%-]+)%.md(#?.*)$")
  if name == nil then
    return nil
  end
  if is_html then
    link.target = name .. ".html" .. anchor
    return link
  end
  -- The text form names the file, unless the words of the link do.
  local words = pandoc.utils.stringify(link.content):gsub("%((%d)%)$", ".%1")
  if pandoc.text.lower(words) ~= pandoc.text.lower(name) then -- Lua's own follows the locale
    link.content:insert(pandoc.Str(" (see " .. name .. ")"))
  end
  return link.content
end

-- A manual page names another as **NAME**(SECTION); those that are ours become links.
function Inlines(inlines)
  for at = 1, is_html and #inlines - 1 or 0 do
    local section = inlines[at].t == "Strong" and inlines[at + 1].t == "Str" and inlines[at + 1].text:match("^%((%d)%)")
    local page = section and pandoc.utils.stringify(inlines[at]) .. "." .. section
    local source = page and io.open("man/" .. page .. ".md")
    if source then
      source:close()
      inlines[at] = pandoc.Link(inlines[at], page .. ".html")
    end
  end
  return inlines
end
