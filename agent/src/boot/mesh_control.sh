# shellcheck shell=sh disable=SC2154 # mesh.sh sets `address`, `device` and `mtu`.
# The unit infrakit-mesh runs `create`, `serve` and `load`. The agent runs `load` after it has changed the configuration.
# The device and the routes stay when the unit stops, so that traffic to a peer is never sent in plain text.
set -eu
export PATH="$PATH:/usr/sbin:/sbin"
config=/etc/wireguard/ikmesh.conf table=7702

create() {
  if [ ! -e /sys/class/net/ikmesh ] && ! ip link add ikmesh type wireguard 2>/dev/null; then
    # A container has no udev, which creates this file.
    [ -e /dev/net/tun ] || { mkdir -p /dev/net && mknod -m 600 /dev/net/tun c 10 200; }
    ip tuntap add ikmesh mode tun
  fi
  ip address replace "$address/32" dev ikmesh
}

serve() {
  [ -e /sys/class/net/ikmesh/tun_flags ] || exec sleep infinity
  # Older packages name the program `wireguard`.
  exec "$(command -v wireguard-go || command -v wireguard)" -f ikmesh
}

setting() { sed -n "s/^\(# \)\{0,1\}$1 = //p" $config; }

# systemd-networkd deletes the rules and routes of other programs, unless their protocol is `kernel`.
add_rule() { # priority, rule
  error=$(LC_ALL=C ip rule add priority "$@" protocol kernel 2>&1) || case $error in *exists*) ;; *) echo "$error" >&2; exit 1 ;; esac
}

route_peers() {
  peers=$(setting AllowedIPs | cut -d/ -f1)
  for peer in $peers; do
    echo "route replace unreachable $peer metric 2 table $table proto kernel"
    echo "route replace $peer dev ikmesh src $address metric 1 table $table proto kernel"
  done | ip -batch -
  ip route show table $table 2>/dev/null | awk '{ print $1 == "unreachable" ? $2 : $1 }' | grep -vxF "$peers" | while read -r peer; do
    ip route flush table $table exact "$peer"
  done
}

# WireGuard's own packets, SSH and the managers' port skip the mesh's table. They are encrypted, and must work without the mesh.
set_rules() {
  ports=$(setting DirectPorts)
  add_rule 7702 nop
  add_rule 7700 ipproto udp dport "$(setting ListenPort)" goto 7702
  for port in $ports; do
    add_rule 7700 ipproto tcp dport "$port" goto 7702
    add_rule 7700 ipproto tcp sport "$port" goto 7702
  done
  ip -N rule show priority 7700 | sed -nE 's/.* ipproto (tcp|6|ipproto-6) ([sd]port) ([0-9]+) .*/\2 \3/p' | while read -r side port; do
    case " $ports " in *" $port "*) ;; *) ip rule delete priority 7700 ipproto tcp "$side" "$port" ;; esac
  done
  add_rule 7701 lookup $table
}

load() {
  exec 9>/run/infrakit-mesh.lock
  flock 9
  tries=0
  until wg show ikmesh listen-port >/dev/null 2>&1; do
    [ $((tries += 1)) -lt 200 ] || { echo "the device ikmesh does not work; see journalctl -u infrakit-mesh" >&2; exit 1; }
    sleep 0.05
  done
  ip link set ikmesh mtu "$mtu" up
  [ -e $config ] || return 0
  [ "$(setting Address)" = "$address" ] || {
    echo "this machine's address is $address, but Provider.Hosts has $(setting Address); declare $address as its private_address" >&2
    exit 1
  }
  # A strict filter would drop the ARP requests of peers, because the route to a peer is the mesh.
  filter=/proc/sys/net/ipv4/conf/$device/rp_filter
  if grep -qsx 1 /proc/sys/net/ipv4/conf/all/rp_filter "$filter" && [ -e "$filter" ]; then echo 2 >"$filter"; fi
  wg syncconf ikmesh $config
  set_rules
  route_peers
}

"$1"
