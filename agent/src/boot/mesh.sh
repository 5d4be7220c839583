# shellcheck shell=sh disable=SC2154 # mesh.rs sets `control`.
set -eu
export PATH="$PATH:/usr/sbin:/sbin"
script=/var/lib/infrakit-boot/mesh.sh
address=${INFRAKIT_ADDRESS:?this machine has no route to a manager}

command -v ip >/dev/null || apt_install --no-install-recommends iproute2
packages=
command -v wg >/dev/null || packages=wireguard-tools
# Without the kernel's module, wireguard-go serves a tun device.
if ! ip -d link show ikmesh 2>/dev/null | grep -qw wireguard && ! ip link add ikmesh type wireguard 2>/dev/null; then
  command -v wireguard-go >/dev/null || packages="$packages wireguard-go"
fi
# shellcheck disable=SC2086
[ -z "$packages" ] || apt_install --no-install-recommends $packages

device=$(ip -o address show to "$address" | awk '$2 != "ikmesh" { print $2; exit }')
mtu=$(($(cat "/sys/class/net/$device/mtu") - 80))
[ $mtu -le 1420 ] || mtu=1420

printf 'address=%s device=%s mtu=%s\n%s' "$address" "$device" $mtu "$control" | write_file $script
write_file /etc/systemd/system/infrakit-mesh.service <<END
[Unit]
Description=Encrypts the traffic between the cluster's hosts
After=network.target
Before=containerd.service docker.service kubelet.service infrakit.service infrakit-agent.service
StartLimitIntervalSec=0
[Service]
ExecStartPre=/bin/sh $script create
ExecStart=/bin/sh $script serve
ExecStartPost=/bin/sh $script load
Restart=always
RestartSec=1
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload
systemctl -q enable infrakit-mesh
systemctl restart infrakit-mesh || { journalctl -qu infrakit-mesh -n 10 -o cat >&2; exit 1; }
