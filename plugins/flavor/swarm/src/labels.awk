# Puts the labels of $LABELS, one JSON string a line, into the JSON object of FILE, and prints it. Of the labels that are
# there, those of other names stay; nothing else is touched. What is not a JSON object is refused.
function bad(why) { print FILE ": " why "\n" > "/dev/stderr"; exit 1 }
function skip(i) { while (i <= length(s) && index(" \t\r\n", substr(s, i, 1))) i++; return i }
function text(i) {
  if (substr(s, i, 1) != "\"") bad("a quote is expected at character " i)
  for (i++; i <= length(s); i++) {
    if (substr(s, i, 1) == "\\") i++
    else if (substr(s, i, 1) == "\"") return i + 1
  }
  bad("unterminated string")
}
# The place after the value at i; of an object or a list, calls itself for each part.
function value(i,  c, end, from) {
  c = substr(s, i, 1)
  if (c == "\"") return text(i)
  if (c == "{" || c == "[") {
    end = c == "{" ? "}" : "]"
    i = skip(i + 1)
    if (substr(s, i, 1) == end) return i + 1
    while (1) {
      if (c == "{") i = colon(text(i))
      i = skip(value(i))
      if (substr(s, i, 1) == end) return i + 1
      i = comma(i)
    }
  }
  from = i
  while (substr(s, i, 1) ~ /[-+.0-9A-Za-z]/) i++
  if (substr(s, from, i - from) !~ /^(true|false|null|-?[0-9][-+.0-9eE]*)$/) bad("no value at character " from)
  return i
}
function colon(i) { i = skip(i); if (substr(s, i, 1) != ":") bad("a colon is expected at character " i); return skip(i + 1) }
function comma(i) { i = skip(i); if (substr(s, i, 1) != ",") bad("a comma is expected at character " i); return skip(i + 1) }
function name(label) { sub(/=.*/, "", label); return label }
BEGIN {
  ORS = ""
  while ((getline line < FILE) > 0) s = s line "\n"
  if (skip(1) > length(s)) s = "{}\n"
  n = split(ENVIRON["LABELS"], added, "\n")
  for (k = 1; k <= n; k++) ours[name(added[k])] = 1

  i = start = skip(1)
  if (substr(s, i, 1) != "{") bad("not a JSON object")
  i = skip(i + 1)
  empty = substr(s, i, 1) == "}"
  while (!empty) {
    end = text(i); key = substr(s, i, end - i)
    from = colon(end); i = value(from)
    if (key == "\"labels\"") { if (to) bad("duplicate labels key"); at = from; to = i }
    i = skip(i)
    if (substr(s, i, 1) == "}") break
    i = comma(i)
  }
  if (skip(i + 1) <= length(s)) bad("unexpected text after the JSON object")

  if (to) {
    if (substr(s, at, 1) != "[") bad("labels must be a list")
    for (i = skip(at + 1); substr(s, i, 1) != "]"; ) {
      end = text(i); label = substr(s, i, end - i)
      if (!(name(label) in ours)) list = list label ", "
      i = skip(end)
      if (substr(s, i, 1) != "]") i = comma(i)
    }
  }
  for (k = 1; k <= n; k++) list = list added[k] (k < n ? ", " : "")
  if (to) print substr(s, 1, at - 1) "[" list "]" substr(s, to)
  else print substr(s, 1, start) "\n  \"labels\": [" list "]" (empty ? "\n" : ",") substr(s, start + 1)
}
