-- The navigation of every HTML page, as the variable `navigation` of page.html: the lists of index.md, then the manual pages.
local this_page = PANDOC_STATE.input_files[1]:match("([^/]+)%.md$")

local function list_groups(manuals)
  local index = assert(io.open("index.md"))
  local groups = {}
  for line in index:lines() do
    local heading = line:match("^# (.*)")
    local title, page = line:match("^%- %[(.*)%]%((.*)%.md%)$")
    if heading then
      table.insert(groups, { title = heading })
    elseif page then
      table.insert(groups[#groups], { title = title, page = page })
    end
  end
  index:close()
  local commands, files = { title = "Commands" }, { title = "Configuration files" }
  for page, name, section in manuals:gmatch("((%S+)%.(%d))") do
    table.insert(section == "5" and files or commands, { title = name .. "(" .. section .. ")", page = page })
  end
  table.insert(groups, commands)
  table.insert(groups, files)
  return groups
end

function Meta(meta)
  local html = {}
  for _, group in ipairs(list_groups(meta.manuals)) do
    local items, open = {}, ""
    for _, entry in ipairs(group) do
      local current = entry.page == this_page and ' aria-current="page"' or ""
      open = current == "" and open or " open"
      table.insert(items, ('<li><a href="%s.html"%s>%s</a></li>'):format(entry.page, current, entry.title))
    end
    table.insert(html, ("<details%s><summary>%s</summary><ul>%s</ul></details>"):format(open, group.title, table.concat(items)))
  end
  meta.navigation = pandoc.RawBlock("html", table.concat(html, "\n"))
  meta.is_index = this_page == "index"
  if this_page:match("%.%d$") then -- the title of a manual page is NAME(SECTION) OpenSSI
    meta.title = this_page:gsub("%.(%d)$", "(%1)")
  end
  return meta
end
