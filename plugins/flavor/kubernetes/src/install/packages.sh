# shellcheck shell=sh disable=SC2154,SC2086 # common.sh and install.rs set the variables.
[ -d /run/systemd/system ] || refuse "the installation needs systemd; use an image of Debian or Ubuntu"
if [ ! -e $state/started ] && { [ -e /etc/kubernetes/kubelet.conf ] || [ -e /var/lib/etcd/member ]; }; then
  refuse "this machine has been a Kubernetes node before; use a new machine, or run 'kubeadm reset'"
fi
# dpkg also remembers the version of a removed package.
packaged() { dpkg-query -W -f '${db:Status-Status} ${Version}' "$1" 2>/dev/null | sed -n '/^config-files /!s/.* //p'; }
# With the first package of Ubuntu 24.04, AppArmor blocks runc's signals, and no pod can stop.
broken=1.7.12-0ubuntu4

# After an interrupted installation, a program may exist although its package is incomplete.
missing=$(cat $state/installing 2>/dev/null || :)
for pair in curl ip:iproute2 modprobe:kmod iptables $programs; do
  has "${pair%:*}" || missing="$missing ${pair#*:}"
done
[ -e /etc/ssl/certs/ca-certificates.crt ] || ! has apt-get || missing="$missing ca-certificates"
[ -e /opt/cni/bin/loopback ] || [ -e /usr/lib/cni/loopback ] || missing="$missing containernetworking-plugins"
needs_runtime || { has containerd && [ "$(packaged containerd)" != $broken ]; } || missing="$missing containerd"
# containerd starts no container if the kernel has AppArmor and its parser is missing.
! grep -qs Y /sys/module/apparmor/parameters/enabled || [ ! -d /sys/kernel/security/apparmor ] || has apparmor_parser || missing="$missing apparmor"

if [ -n "$missing" ]; then
  has apt-get || refuse "the machine has no apt; add these packages to its image:$missing"
  echo "$missing" | write_file $state/installing
  echo "installing$missing"
  # apt would resolve a conflict, or repair another package's dependencies, by removing the machine's own software.
  export APT_CONFIG=$state/apt.conf
  echo 'APT::Get::Remove "false";' | write_file $APT_CONFIG
  if [ -n "$pinned" ] && echo "$missing" | grep -qw containerd; then
    end=$(($(date +%s) + 600))
    # Only a complete update proves that a version does not exist. Without the option, apt ignores network errors.
    until apt-get -qq update -o APT::Update::Error-Mode=any || offered | first_pinned; do
      [ "$(date +%s)" -lt $end ] || exit 1
      sleep 5
    done
    find_pinned_containerd
    missing=$(echo "$missing" | sed "s/ containerd/&=$exact/g")
  fi
  apt_install --no-install-recommends $missing
  # Install.Runtime may take over later, which it does not with a containerd from the image.
  case $missing in *containerd*) : >$state/installed-containerd-package ;; esac
  # The local proxy has a unit of its own.
  case $missing in *haproxy*) systemctl -q disable --now haproxy.service ;; esac
fi
if [ "$(packaged containerd)" = $broken ] && ! needs_runtime; then
  echo "kubernetes: containerd $broken cannot stop pods; add Ubuntu's updates to apt's sources" >&2
  exit 1
fi
[ -z "$pinned" ] || check_present_containerd

# Unattended upgrades would restart the runtime of all nodes on the same day. They may hold dpkg's lock now.
for package in containerd containerd.io runc; do
  tries=0
  until [ -z "$(packaged $package)" ] || apt-mark hold $package; do
    [ $((tries += 1)) -lt 60 ] || exit 1
    sleep 5
  done
done
rm -f $state/installing
