# Print "/KEY/KEY VALUE" for each string value of a JSON text; the elements of an array have its path. The HA runtime has no jq.
# The records are, in turn, what lies between two strings, and a string.
BEGIN { RS = "\"" }

inside {
    text = text $0
    if (match($0, /\\+$/) && RLENGTH % 2) { # the quote was escaped
        text = substr(text, 1, length(text) - 1) "'"
        next
    }
    gsub(/\\\/|\\u002[fF]/, "/", text)
    gsub(/[ \t\r\n]+/, " ", text)
    inside = 0
    pending = 1
    next
}

{
    signs = $0
    gsub(/[ \t\r\n]/, "", signs)
    if (pending && substr(signs, 1, 1) == ":") {
        gsub(/ /, "_", text)
        path[depth] = path[depth - 1] "/" text
    } else if (pending)
        print path[depth], text
    depth += gsub(/[{]/, "", signs) - gsub(/[}]/, "", signs)
    text = ""
    inside = 1
}
