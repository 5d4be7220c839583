# shellcheck shell=sh disable=SC2034 # Every installation step begins with this part.
set -eu
umask 022
state=/var/lib/infrakit-kubernetes units=/etc/systemd/system
refuse() { echo "kubernetes: $*" >&2; exit 78; }
has() { command -v "$1" >/dev/null; }
# A power cut leaves either the whole file or none of it.
put() { # path, mode
  mkdir -p "${1%/*}"
  (umask 077; cat >"$1.new")
  chmod "${2:-644}" "$1.new"
  sync "$1.new"
  mv "$1.new" "$1"
}
