#!/bin/sh
# The first process of a machine. It separates the machine from the host, and then becomes systemd.
set -eu
mkdir -p /run/machine
cover() { # path; the content is on standard input
    cat >"/run/machine/${1##*/}"
    mount --bind "/run/machine/${1##*/}" "$1"
}

# Only the settings of the machine's own network stay writable. The kubelet insists on writing six others, and gets copies.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
for key in kernel/panic kernel/panic_on_oops kernel/keys/root_maxbytes kernel/keys/root_maxkeys vm/overcommit_memory vm/panic_on_oom; do
    head -n 1 /proc/sys/$key | cover /proc/sys/$key
done
cover /proc/sys/kernel/random/boot_id </proc/sys/kernel/random/uuid
# `swapoff -a` must find nothing.
[ ! -e /proc/swaps ] || head -n 1 /proc/swaps | cover /proc/swaps
ln -sf /dev/null /dev/kmsg

address=$(ip -4 -o address show eth0 | sed -n '1s/.* inet \([0-9.]*\).*/\1/p')
echo "listen-address=$address" >/run/machine/dnsmasq.conf
sed "s/^nameserver 127.0.0.11/nameserver $address/" /etc/resolv.conf | cover /etc/resolv.conf
[ -e /etc/ssh/ssh_host_ed25519_key ] || ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key

# The socket's owner and mode are the host's, so the plugins join its group.
if [ -S /run/provider.sock ]; then
    getent group host-docker >/dev/null || groupadd --non-unique --gid "$(stat -c %g /run/provider.sock)" host-docker
    mkdir -p /etc/systemd/system/infrakit-plugins.service.d
    printf '[Service]\nSupplementaryGroups=host-docker\n' >/etc/systemd/system/infrakit-plugins.service.d/host-docker.conf
fi

# The container has its own cgroup namespace, so only its own subtree becomes writable.
findmnt --noheadings --list --submounts --output TARGET /sys/fs/cgroup | xargs -n 1 mount -o remount,bind,rw
mount --make-rshared /
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # With cgroup v2, only a cgroup without processes can pass its controllers on, and the boot script may enter this one at any time.
    # Once the controllers are enabled, the engine starts further processes beside systemd.
    mkdir -p /sys/fs/cgroup/init.scope
    for _ in $(seq 50); do
        xargs -rn 1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/init.scope/cgroup.procs 2>/dev/null || :
        if sed 's/[^ ]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control; then break; fi
    done
    exec /sbin/init
fi
if grep -q ^0:: /proc/self/cgroup && ! mountpoint -q /sys/fs/cgroup/unified; then
    mkdir -p /sys/fs/cgroup/unified
    mount -t cgroup2 none /sys/fs/cgroup/unified
fi
exec /sbin/init systemd.unified_cgroup_hierarchy=0 SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
