#!/bin/sh
# Installs what a cloud image has, and what the flavor would otherwise install on every machine: packages.sh kubernetes|swarm
set -eu
export DEBIAN_FRONTEND=noninteractive
# The build uses the host's network, so no package may start its service.
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d
apt-get -qq update -o APT::Update::Error-Mode=any
if [ "$1" = kubernetes ]; then
    set -- conntrack containernetworking-plugins haproxy
    command -v containerd >/dev/null || set -- "$@" containerd
elif command -v dockerd >/dev/null; then
    set --
else
    set -- docker.io
    [ -z "$(apt-cache madison docker-cli)" ] || set -- "$@" docker-cli
fi
apt-get -qq install --no-install-recommends -o Dpkg::Use-Pty=0 \
    ca-certificates curl dbus dnsmasq-base iproute2 iptables kmod openssh-server procps sudo systemd systemd-sysv "$@"
apt-get clean
# Each machine creates its own identity, and gets a copy of /var.
rm -rf /etc/ssh/ssh_host_* /var/lib/dbus/machine-id /var/lib/apt/lists/* /usr/sbin/policy-rc.d
: >/etc/machine-id
