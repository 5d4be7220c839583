# shellcheck shell=sh # The drill's commands for Swarm; see workload.rs.
set -eu
engine() { timeout 10 docker "$@"; }

deploy() { # image
    engine service inspect infrakit-drill >/dev/null 2>&1 ||
        engine service create --detach --name infrakit-drill --replicas 2 --no-resolve-image --stop-signal KILL --entrypoint sleep "$1" 999999
}
redeploy() { engine service rm infrakit-drill && deploy "$1"; }
has_replicas() { [ "$(engine service ps --filter desired-state=running --format '{{.CurrentState}}' infrakit-drill | grep -c ^Running)" = 2 ]; }
write() { echo "$1" | engine config create "infrakit-drill-$1" -; }
written() { engine config ls --format '{{.Name}}'; }
break_host() { docker swarm leave --force; }
break_node() { systemctl -q mask docker; sync -f /etc; systemctl stop docker.socket docker; }
