# shellcheck shell=sh disable=SC2034,SC2154 # Every installation step begins with this part, and so does the probe.
set -eu
umask 022
state=/var/lib/infrakit-kubernetes units=/etc/systemd/system
refuse() { echo "kubernetes: $*" >&2; exit 78; }
has() { command -v "$1" >/dev/null; }
offered() { apt-cache madison containerd | awk '/Packages$/ {print $3}'; }
# 1.7.2 matches 1.7.2~ds1-6, and not 1.7.24.
first_pinned() { grep -m 1 -E "^([0-9]+:|v)?$(echo "$pinned" | sed 's/\./[.]/g')([^0-9]|\$)"; }
find_pinned_containerd() {
  exact=$(offered | first_pinned) ||
    refuse "apt has no containerd $pinned (it has: $(offered | xargs)); change Install.ContainerdVersion or apt's sources"
}
present_containerd() { containerd --version | cut -d ' ' -f 3 | sed 's/^v//'; }
check_present_containerd() {
  present=$(present_containerd)
  echo "$present" | first_pinned >/dev/null ||
    refuse "the image has containerd $present, but Install.ContainerdVersion is $pinned; change one of them"
}
sum_of() { sha256sum <"$1" | cut -c-64; }
version_of() {
  case $1 in
    kubeadm) kubeadm version -o short ;;
    kubelet) kubelet --version ;;
    kubectl) kubectl version --client ;;
  esac | sed -n '1s/.*\(v1\.[0-9.]*\).*/\1/p'
}
find_architecture() {
  case $(uname -m) in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) refuse "cannot install Kubernetes on $(uname -m); use an amd64 or arm64 machine" ;;
  esac
}
# Sets a program's `path` at the mirror, its `key` in the lists of checksums, and what Install.Checksums has `expected` for it.
locate() {
  find_architecture
  key=${version#v}/$architecture/$1 path=$version/bin/linux/$architecture/$1
  expected=$(echo "$checksums" | sed -n "s|^$key ||p")
  [ -z "$checksums" ] || [ -n "$expected" ] || refuse "Install.Checksums has no entry $key; add it"
}
is_installed() { # a located program
  has "$1" || return
  if [ -n "$checksums" ]; then [ "$(sum_of "$(command -v "$1")")" = "$expected" ]; else [ "$(version_of "$1")" = "$version" ]; fi
}
# Whether Install.Runtime applies. The machine's own containerd stays if it is new enough for this Kubernetes.
needs_runtime() {
  [ -n "$containerd" ] || return
  [ -e $state/installing-runtime ] || ! has containerd || ! printf '%s\n' "$min_containerd" "$(present_containerd)" | sort -VC
}
# Prints the HTTP status of a download's first byte. Some mirrors reject HEAD.
status_of() { # URL, curl's options
  curl -sLg --connect-timeout 10 -r 0-0 -w '%{http_code}' -o /dev/null "$@" || :
}
