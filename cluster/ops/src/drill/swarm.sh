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
stop_node() { systemctl stop docker.socket docker; }
break_node() { systemctl -q mask docker; sync -f /etc; stop_node; }
break_host() { docker swarm leave --force; }
repair_node() { systemctl -q unmask docker; systemctl start docker.socket docker; }

identify_node() { engine info --format '{{.Swarm.NodeID}}'; }
deploy_volume() { # image, name, the output of identify_node, script
    engine service inspect "$2" >/dev/null 2>&1 ||
        engine service create --detach --name "$2" --constraint "node.id==$3" --mount "source=$2,target=/data" --no-resolve-image \
            --stop-signal KILL --entrypoint sh "$1" -c "$4"
}
read_volume() { # name
    root=$(engine info --format '{{.DockerRootDir}}')
    [ ! -e "$root/volumes/$1/_data/rows" ] || cat "$root/volumes/$1/_data/rows"
}
