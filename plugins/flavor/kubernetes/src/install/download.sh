# shellcheck shell=sh disable=SC2154 # install.rs sets the variable.
# The mirror's URL may contain a password, so no message has it.
download() { # path, file, the fields that lead to it
  echo "downloading $1"
  end=$(($(date +%s) + 600))
  until status=$(curl -fsSLg --connect-timeout 10 -Y 1000 -y 60 -w '%{http_code}' -o "$2" "$mirror/$1"); do
    [ "$status" != 404 ] || refuse "the mirror has no $1; correct $3"
    [ "$(date +%s)" -lt $end ] || exit 1
    sleep 5
  done
}
verify() { # file, key, the expected checksum, its origin, the fields that lead to it
  found=$(sum_of "$1")
  [ "$found" != "$3" ] || return 0
  rm "$1"
  echo "kubernetes: $2 has the SHA-256 $found, but $4 lists $3; check $5" >&2
  exit 1
}
