# shellcheck shell=sh disable=SC2154 # firewall.rs sets `rules`.
set -eu
export PATH="$PATH:/usr/sbin:/sbin"
file=/var/lib/infrakit-boot/firewall.nft unit=/etc/systemd/system/infrakit-firewall.service

install_firewall() {
  command -v nft >/dev/null || apt_install --no-install-recommends nftables
  nft=$(command -v nft)
  # nftables.service flushes every table when it starts, reloads or stops.
  write_file /etc/systemd/system/nftables.service.d/infrakit.conf <<END
[Service]
ExecStartPost=-$nft -f $file
ExecReload=-$nft -f $file
ExecStopPost=-$nft -f $file
END
  write_file $unit <<END
[Unit]
Description=Closes the cluster's ports to other addresses
After=nftables.service
Before=containerd.service docker.service kubelet.service infrakit.service
[Service]
ExecStartPre=$nft -f $file
# Any other program may flush every table too.
ExecStart=/bin/sh -c 'while sleep 5; do $nft list chain inet infrakit input >/dev/null 2>&1 || $nft -f $file; done'
ExecStopPost=-$nft delete table inet infrakit
Restart=always
[Install]
WantedBy=multi-user.target
END
  # The agent's update is newer than the boot data.
  [ -e $file ] || printf %s "$rules" | write_file $file
  # The unit's own error would be only in the journal.
  nft -f $file
  case ${INFRAKIT_ADDRESS:?this machine has no route to a manager} in *:*) set=nodes6 ;; *) set=nodes4 ;; esac
  systemctl -q enable --now infrakit-firewall
  nft get element inet infrakit $set "{ $INFRAKIT_ADDRESS }" >/dev/null 2>&1 || {
    echo "the other nodes would block this machine's address, $INFRAKIT_ADDRESS; use a private network, set Provider.Network" \
      "to the machines' range, or declare the address as the host's private_address; with a firewall of your own, set" \
      "BootService.Firewall to false" >&2
    exit 78
  }
}

# The file stays as it is, because the agent would restore it. These rules last until the managers change the file, or until a reboot.
update_firewall() {
  [ ! -e $unit ] || printf %s "$rules" | nft -f -
}
