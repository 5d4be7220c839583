# shellcheck shell=sh disable=SC2154,SC2086 # components.rs sets `wanted`. Package names have no spaces.
set -euf
export LC_ALL=C
# Has a line `added NAME` for each package that this script has installed, and `declared NAME` for each that was wanted.
record=$INFRAKIT_BOOT_DIR/step-agent-packages
# Without this option, apt reads an unknown name with a dot or a plus as a regular expression.
exact=-oAPT::Cmd::Pattern-Only=true

missing=
for name in $wanted; do
  [ "$(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] || missing="$missing $name"
done

await_sources() {
  end=$(($(date +%s) + 600))
  until [ -z "$missing" ] || apt_refresh; do
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
  done
}

download_packages() {
  [ -n "$missing" ] || return 0
  apt_refresh
  apt_change $exact --download-only $missing
}

# A package stays if another one needs it. Its configuration and its data stay in any case.
remove_unwanted() {
  unwanted=
  # shellcheck disable=SC2013
  for name in $(sed -n 's/^declared //p' "$record"); do
    case " $wanted " in *" $name "*) ;; *) ! grep -qxF "added $name" "$record" || unwanted="$unwanted $name" ;; esac
  done
  [ -n "$unwanted" ] || return 0
  apt-mark auto $unwanted >/dev/null
  unneeded=$(apt-get -s -oAPT::AutoRemove::SuggestsImportant=false autoremove |
    awk '$1 == "Remv" { print "added " $2 }' | grep -xFf "$record" | cut -d' ' -f2)
  [ -z "$unneeded" ] || DEBIAN_FRONTEND=noninteractive dpkg --remove $unneeded
  for name in $unneeded; do printf 'added %s\ndeclared %s\n' "$name" "$name"; done >"$record.removed"
  grep -vxFf "$record.removed" "$record" >"$record.new" || :
  mv "$record.new" "$record"
  rm "$record.removed"
}

install_packages() {
  for name in $wanted; do grep -qsxF "declared $name" "$record" || echo "declared $name" >>"$record"; done
  if [ -n "$missing" ]; then
    dpkg --configure -a || :
    plan=$(apt-get -s $exact --no-remove install $missing)
    # An upgraded package has its old version in square brackets.
    echo "$plan" | awk '$1 == "Inst" && $3 !~ /^\[/ { print "added " $2 }' >>"$record"
    apt_change $exact $missing
  fi
  [ -z "$wanted" ] || apt-mark manual $wanted >/dev/null || :
  [ ! -e "$record" ] || remove_unwanted
}
