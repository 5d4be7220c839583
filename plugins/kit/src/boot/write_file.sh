# shellcheck shell=sh
# Writes the input to a file, completely or not at all. The `install` of Ubuntu's Rust coreutils cannot replace a file from a pipe.
write_file() { # path, mode, owner
  (umask 022 && mkdir -p "${1%/*}" && umask 077 && cat >"$1.new") && chmod "${2:-644}" "$1.new" &&
    { [ -z "${3:-}" ] || chown "$3" "$1.new"; } && sync "$1.new" && mv "$1.new" "$1"
}
