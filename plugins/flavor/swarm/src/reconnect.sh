# shellcheck shell=sh
# Runs beside a worker's Docker Engine, and brings it back to its managers and its overlay networks. reconnect.rs describes the design.
set -fu
engine() { docker info --format "$1"; }

# An engine is pending until its first session, and stays active during a partition. Calling a stopped engine would start it.
is_pending() { systemctl -q is-active docker && [ "$(engine '{{.Swarm.LocalNodeState}}')" = pending ]; }

# Waits for a connection, and prints the callers' addresses. No connection is accepted or read.
callers() {
  timeout 5 systemd-socket-activate --listen 2377 ss -Htn state connected 'sport = :2377' 2>/dev/null |
    awk '{ print $5 }' | sed 's/:[0-9]*$//; s/^\[::ffff:\(.*\)]/\1/' | sort -uR | head -n 8
}

# The Swarm's CA issues this name only to managers.
is_manager() {
  timeout 3 openssl s_client -connect "$1" -alpn h2 -CAfile "$swarm/certificates/swarm-root-ca.crt" \
    -verify_hostname swarm-manager -verify_return_error </dev/null >/dev/null 2>&1
}

needs_address() {
  known=$(engine '{{range .Swarm.RemoteManagers}}{{.Addr}} {{end}}') || return
  for it in $known; do
    if [ "$it" = "$1" ] || is_manager "$it"; then return 1; fi
  done
  is_pending
}

# Docker reads the file only when it starts, and gets the other managers from this one.
use_address() {
  echo "no known manager responds; restarting Docker Engine with the manager $1"
  printf '[{"addr":"%s"}]' "$1" >"$swarm/state.new" && sync "$swarm/state.new" && mv "$swarm/state.new" "$swarm/state.json" &&
    systemctl try-restart docker
}

find_manager() {
  swarm=$(engine '{{.DockerRootDir}}')/swarm
  # A promoted worker needs the port itself, and an unfinished join is left to the boot script.
  if [ -d "$swarm/raft/wal-v3-encrypted" ] || grep -qs '"JoinInProgress":true' "$swarm/docker-state.json"; then sleep 5; return; fi
  for caller in $(callers); do
    if is_manager "$caller:2377" && needs_address "$caller:2377"; then use_address "$caller:2377"; fi
  done
  sleep 0.5
}

own_address() { # a manager
  ip route get "$(echo "${1%:*}" | tr -d '[]')" 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p'
}

# When Docker starts, it takes the address from which it reaches the manager that it has joined. Without a DHCP lease, it fails or
# takes a link-local address. So its start waits for the lease, for up to five minutes.
wait_for_address() {
  joined=$(sed -n 's/.*"RemoteAddr":"\([0-9.]*:[0-9]*\)".*/\1/p' /var/lib/docker/swarm/docker-state.json 2>/dev/null)
  [ -n "$joined" ] || return 0
  for _ in $(seq 300); do
    case $(own_address "$joined") in '' | 169.254.*) sleep 1 ;; *) return 0 ;; esac
  done
}

has_wrong_address() { # the advertised address, a manager
  own=$(own_address "$2")
  case $own in '' | "$1" | 169.254.*) return 1 ;; esac
  # An address that was given at the join stays after a restart.
  grep -qs '"AdvertiseAddr":""' "$swarm/docker-state.json" && grep -qs '"LocalAddr":""' "$swarm/docker-state.json" || return
  case $1 in 169.254.*) ;; *) [ -z "$(ip -o address show to "$1")" ] ;; esac
}

# Every node joins the ingress network. Its peers find each other again by themselves after a partition, so this waits five minutes.
is_isolated() { # a manager
  if [ "$(docker network inspect --format '{{len .Peers}}' ingress 2>/dev/null)" = 1 ] && is_manager "$1"; then
    isolated=$((isolated + 1))
  else
    isolated=0
  fi
  [ $isolated -ge 20 ]
}

unused_links() { ip -o link show type vxlan | sed -nE 's/^([0-9]+): (vx-[0-9a-f]{6}-[0-9a-z]{5}): .* state DOWN .*/\1:\2/p'; }

# Docker creates such a link here, and immediately moves it into its network's namespace. One that stays is left over from a restart,
# and makes every task on that network fail with "file exists".
remove_leftover_links() {
  earlier=$(unused_links)
  [ -n "$earlier" ] || return 0
  sleep 2
  for it in $(unused_links | grep -xF "$earlier"); do
    ip link delete "${it#*:}" && echo "removed the leftover link ${it#*:}"
  done
}

# A restart stops the containers, and does not help against a firewall, so isolation gets one restart in a boot.
check_networks() { # the advertised address, a manager
  swarm=$(engine '{{.DockerRootDir}}')/swarm
  if has_wrong_address "$1" "$2"; then
    echo "Docker Engine advertises $1, but this machine's address is $own; restarting it"
    systemctl try-restart docker
  elif [ ! -e $restarted ] && is_isolated "$2"; then
    echo "this node has no peer on its overlay networks; restarting Docker Engine"
    : >$restarted
    systemctl try-restart docker
  fi
  remove_leftover_links
}

if [ "${1:-}" = wait ]; then wait_for_address; exit 0; fi
isolated=0 restarted=/run/infrakit-reconnect.restarted
while :; do
  # shellcheck disable=SC2046 # A list of words.
  set -- $(systemctl -q is-active docker &&
    engine '{{with .Swarm}}{{.LocalNodeState}} {{.ControlAvailable}} {{.NodeAddr}}{{range .RemoteManagers}} {{.Addr}}{{end}}{{end}}')
  case ${1:-},${2:-},$# in
    pending,*) find_manager ;;
    active,false,[4-9] | active,false,??) check_networks "$3" "$4"; sleep 15 ;;
    active,*) sleep 15 ;;
    *) sleep 2 ;;
  esac
done
