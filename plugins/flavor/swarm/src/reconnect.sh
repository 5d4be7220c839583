# shellcheck shell=sh
# Runs after each start of a worker's Docker Engine, until the engine has reached a manager. reconnect.rs describes the design.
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

while is_pending; do
  swarm=$(engine '{{.DockerRootDir}}')/swarm
  # A promoted worker needs the port itself, and an unfinished join is left to the boot script.
  if [ -d "$swarm/raft/wal-v3-encrypted" ] || grep -qs '"JoinInProgress":true' "$swarm/docker-state.json"; then exit; fi
  for caller in $(callers); do
    if is_manager "$caller:2377" && needs_address "$caller:2377"; then use_address "$caller:2377"; fi
  done
  sleep 0.5
done
