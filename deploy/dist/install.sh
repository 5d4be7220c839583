#!/bin/sh
# Installs the InfraKit program from the files of a release.
set -eu

usage() {
    cat <<'TEXT'
Usage: install.sh SOURCE [DIRECTORY]

Verifies the archive for this machine against SHA256SUMS, and installs `infrakit` from it.

  SOURCE     the https:// URL or the directory that has SHA256SUMS and the archives
  DIRECTORY  where to install; by default /usr/local/bin for root, and ~/.local/bin for other users
TEXT
}

fail() { # cause, remedy
    printf 'error: %s\n remedy: %s\n' "$1" "$2" >&2
    exit 1
}

need() { # program, package
    command -v "$1" >/dev/null || fail "$1 is not installed" "install the package $2"
}

fetch() { # file
    case $source in
        https://*)
            need curl curl
            curl --fail --silent --show-error --location --globoff --proto '=https' --retry 3 --connect-timeout 20 --speed-time 60 \
                --output "$work/$1" "$source/$1"
            ;;
        *://*) fail "$source does not use HTTPS, so its checksums cannot be trusted" "use an https:// URL or a directory" ;;
        *) cp -- "$source/$1" "$work/$1" ;;
    esac || fail "cannot read $source/$1" "check that SOURCE is reachable and has the files of a release"
}

main() {
    case ${1:-} in -h | --help) usage; exit 0 ;; esac
    case $#:${1:--}:${2:-} in
        [12]:-* | 2:*:-*) usage >&2; exit 2 ;;
        [12]:*) ;;
        *) usage >&2; exit 2 ;;
    esac
    source=${1%/}
    if [ "$(id -u)" = 0 ]; then directory=${2:-/usr/local/bin}; else directory=${2:-$HOME/.local/bin}; fi
    case $(uname -sm) in
        'Linux x86_64') architecture=amd64 ;;
        'Linux aarch64') architecture=arm64 ;;
        *) fail "there is no build for $(uname -sm)" "use Linux on amd64 or arm64" ;;
    esac
    need sha256sum coreutils
    need tar tar
    need xz 'xz-utils or xz'
    [ ! -d "$directory/infrakit" ] || fail "$directory/infrakit is a directory" "name another DIRECTORY"

    # Beside the destination, the final rename is atomic. Also, /tmp may not allow running programs.
    umask 022
    work=$(mkdir -p "$directory" && mktemp -d "$directory/.infrakit.XXXXXX") \
        || fail "cannot write to $directory" "run this as root, or name another DIRECTORY"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM

    fetch SHA256SUMS
    tr -d '\r' <"$work/SHA256SUMS" | grep -E "^[0-9a-f]{64}  infrakit-[0-9A-Za-z.+-]+-linux-$architecture\.tar\.xz\$" >"$work/line" || true
    [ "$(wc -l <"$work/line")" -eq 1 ] \
        || fail "$source/SHA256SUMS does not list exactly one archive for $architecture" "check that SOURCE has the files of one release"
    read -r checksum archive <"$work/line"
    fetch "$archive"
    [ "$(sha256sum <"$work/$archive")" = "$checksum  -" ] \
        || fail "the checksum of $source/$archive differs from SHA256SUMS; nothing was installed" "download the release again"
    tar -xJOf - "${archive%.tar.xz}/infrakit" <"$work/$archive" >"$work/infrakit" \
        || fail "cannot unpack $archive; nothing was installed" "check the free space in $directory"
    chmod 755 "$work/infrakit"
    version=$("$work/infrakit" --version) \
        || fail "the program does not start here; nothing was installed" "use a system with glibc 2.28 or later, or build from source"
    mv -f "$work/infrakit" "$directory/infrakit"
    printf 'Installed %s as %s/infrakit\n' "$version" "$directory"
    [ "$(command -v infrakit)" = "$directory/infrakit" ] || printf 'To run it as "infrakit", put %s first in PATH.\n' "$directory"
}

# In braces, so that a truncated download of this script does nothing.
{ main "$@"; }
