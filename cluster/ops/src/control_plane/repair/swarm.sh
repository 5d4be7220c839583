# shellcheck shell=sh disable=SC2154 # common.sh and repair.rs set the variables.
engine() { timeout 30 docker info --format "$1"; }
swarm_directory() { docker_root=$(engine '{{.DockerRootDir}}') && echo "${docker_root:?}/swarm"; }

has_data() {
    swarm=$(swarm_directory 2>/dev/null) || fail "Docker does not respond, so its data cannot be checked; start Docker"
    [ -d "$swarm/raft/wal-v3-encrypted" ]
}

# Works without the engine. A request would start a stopped engine.
data_root() {
    { systemctl -q is-active docker && timeout 10 docker info --format '{{.DockerRootDir}}' | grep /; } 2>/dev/null ||
        sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/docker/daemon.json 2>/dev/null | grep / || echo /var/lib/docker
}

# Named volumes, and writable bind mounts outside the system's own paths. It reads the disk, so it also lists caches.
list_volumes() {
    root=$(data_root)
    [ -d "$root" ] || { ! command -v dockerd >/dev/null; return; }
    for it in "$root"/volumes/*/_data; do [ ! -d "$it" ] || basename "${it%/*}"; done | sed -E '/^[0-9a-f]{64}$/d; s|^|volume/|'
    grep -ohs '"Source":"[^"]*","Destination":"[^"]*","RW":true,[^{}]*"Type":"bind"' "$root"/containers/*/config.v2.json | cut -d'"' -f4 |
        sed -E '\#^/(dev|proc|run|sys|tmp|var/(lib/docker|log|run))(/|$)#d; s|/$||; s|^|bind|'
}

# The engine keeps its volumes, and starts no task without the Swarm's state.
stop_orchestrator() {
    root=$(data_root)
    systemctl stop docker.socket docker 2>/dev/null || ! systemctl -q is-active docker || fail "cannot stop Docker"
    [ ! -d "$root/swarm" ] || mv "$root/swarm" "$(mktemp -d "$root/swarm-retired-XXXXXX")"
    systemctl --no-block start docker 2>/dev/null || :
}

has_quorum() { timeout 5 docker node ls; }
has_final_authority() { [ "$(engine '{{.Swarm.Cluster.RootRotationInProgress}}')" = false ]; }
rehearse() { [ "$(engine '{{.Swarm.ControlAvailable}}')" = true ] || fail "Docker has not loaded the Swarm's state"; }

# Docker refuses to demote a manager that has lost its vote already.
is_demoted() {
    timeout 5 docker node demote "$1" || :
    [ "$(timeout 5 docker node inspect --format '{{if not .ManagerStatus}}none{{end}}' "$1")" = none ]
}

remove_other_managers() {
    own=$(engine '{{.Swarm.NodeID}}') nodes=$(docker node ls -q -f role=manager)
    for it in $nodes; do
        [ "$it" != "${own:?}" ] || continue
        # Docker lets a demoted node be removed while it still votes, which would cost the quorum.
        { within 90 is_demoted "$it" && within 60 docker node rm --force "$it"; } ||
            fail "cannot remove the former manager $it from the Swarm"
    done
}

# A worker that someone has joined by hand has no link, and stays.
remove_deleted_workers() {
    $is_complete || return 0
    for it in $(docker node ls -q -f role=worker -f label=infrakit_link); do
        link=$(docker node inspect --format '{{index .Description.Engine.Labels "infrakit_link"}}' "$it")
        case " $existing " in *" $link "*) ;; *) within 60 docker node rm --force "$it" ;; esac
    done
}

# Prints a line with the address and the label for each label of the former managers' nodes. This node has the address $1.
manager_labels() {
    own=$(engine '{{.Swarm.NodeID}}')
    for it in $(docker node ls -q -f role=manager); do
        address=$1
        [ "$it" = "$own" ] || address=$(docker node inspect --format '{{.Status.Addr}}' "$it")
        # The flavor gives a new node the labels that its pool declares now.
        declared=$(docker node inspect --format '{{index .Spec.Labels "infrakit_link_declared"}}' "$it")
        # shellcheck disable=SC2016 # A template of Docker.
        docker node inspect --format '{{range $key, $value := .Spec.Labels}}{{$key}}={{$value}}{{println}}{{end}}' "$it" |
            awk -F= -v address="$address" -v declared=" $declared " '/=/ && !/^infrakit_link/ && !index(declared, " " $1 " ") { print address, $0 }'
    done
}

# After a restore, a host of the old control plane is a new node. With its labels, the services that are pinned to its volumes run again.
restore_labels() {
    [ -s "$boot/step-manager-labels" ] || return 0
    for it in $(docker node ls -q); do
        own=$(docker node inspect --format '{{if .ManagerStatus}}{{.ManagerStatus.Addr}}{{else}}{{.Status.Addr}}{{end}}' "$it")
        while read -r address label; do
            [ "$address" != "${own%:2377}" ] || within 30 docker node update --label-add "$label" "$it"
        done <"$boot/step-manager-labels"
    done
    rm "$boot/step-manager-labels"
}

become_only_manager() { # address
    # Without the pool, new overlays would get Docker's default range, which overlaps the machines' network.
    docker swarm init --force-new-cluster --default-addr-pool "$pool" --advertise-addr "$1" >/dev/null
    within 60 has_quorum || fail "the Swarm has not started"
    [ -z "${labels_file:-}" ] || manager_labels "$1" >"$labels_file" || :
    remove_other_managers
}

force_quorum() {
    swarm=$(swarm_directory)
    cp -a --sparse=always "$swarm/certificates" "$swarm/raft" "$(mktemp -d "$swarm-before-recovery-XXXXXX")"
    become_only_manager "$(cat "$boot/step-address")"
}

start_from_snapshot() { # address
    swarm=$(swarm_directory)
    rm -rf "${swarm:?}"/*
    tar -C "$swarm" -xzf "$snapshot" ./certificates ./raft
    become_only_manager "$1"
}

temporary=/var/lib/infrakit-restore
remove_temporary_engine() {
    ip link delete infrakit-old 2>/dev/null || :
    systemctl kill -s KILL infrakit-restore 2>/dev/null || :
    systemctl stop infrakit-restore 2>/dev/null || :
    rm -rf $temporary
}

old_address() { tar -xzOf "$snapshot" ./address | tr -d '[]'; }

# Sets `pid`. The engine has a network of its own.
start_temporary_engine() {
    mkdir -m 700 $temporary
    echo '{}' >$temporary/daemon.json
    systemd-run -q --collect --unit infrakit-restore -p Type=notify -p PrivateNetwork=yes -p PrivateMounts=yes \
        dockerd --config-file $temporary/daemon.json --data-root $temporary/data --exec-root $temporary/run --pidfile $temporary/pid \
        -H unix://$temporary/socket --containerd-namespace restore --containerd-plugins-namespace restore-plugins \
        --storage-driver vfs --bridge none --iptables=false
    pid=$(cat $temporary/pid)
}

try_snapshot() {
    trap 'remove_temporary_engine; rm -f "$snapshot"' EXIT
    remove_temporary_engine
    start_temporary_engine
    printf '%s\n' 'link add eth0 up type veth' "address add $(old_address) dev eth0" | nsenter -t "$pid" -n ip -batch -
    export DOCKER_HOST=unix://$temporary/socket
    start_from_snapshot "$(old_address)"
}

# Docker restores a manager only at the address that it had. So a temporary engine gets that address, and hands the Swarm over to this
# machine's engine.
restore_through_temporary_engine() { # this machine's address, the old one
    start_temporary_engine
    ip link add infrakit-old up type veth peer name eth0 netns "$pid"
    ip route add "$2" dev infrakit-old src "$1"
    printf '%s\n' 'link set eth0 up' "address add $2 dev eth0" "route add $1 dev eth0" | nsenter -t "$pid" -n ip -batch -
    export DOCKER_HOST=unix://$temporary/socket
    start_from_snapshot "$2"
    within 30 docker node update --availability drain "$own"
    token=$(docker swarm join-token -q manager)
    unset DOCKER_HOST
    docker swarm join --advertise-addr "$1" --token "$token" "$2:2377" || within 300 has_quorum
    remove_other_managers
    remove_temporary_engine
}

# No other machine joins before this has ended, so it can start again.
restore() { # this machine's address
    [ ! -e "$boot/step-restored" ] || return 0
    await_fencing
    labels_file=$boot/step-manager-labels
    remove_temporary_engine
    docker swarm leave --force >/dev/null 2>&1 || :
    old=$(old_address)
    if [ "$old" = "$1" ]; then
        start_from_snapshot "$1"
        within 30 docker node update --availability active "$own"
    else
        restore_through_temporary_engine "$1" "$old"
    fi
    within 60 has_quorum || fail "the restored Swarm has no leader"
    remove_deleted_workers
    # Docker replaces the CA of a restored Swarm that has had `docker swarm ca --rotate`, and then its join tokens. It cannot finish that
    # while a surviving worker is away.
    within 30 has_final_authority || :
    # The backup has the ingress network.
    touch "$boot/ingress" "$boot/step-restored"
}

list_nodes() { timeout 30 docker node ls -q; }
join_token() { timeout 30 docker swarm join-token -q worker; }

# On a worker. Docker reads the managers' addresses only when it starts. A worker that is newer than the backup joins again, which keeps
# its volumes and the labels of its engine.
reconnect() { # the address of the new manager, the restored nodes, the join token
    [ -e "$boot/finished" ] || return 0
    own=$(engine '{{.Swarm.NodeID}}')
    # An engine that has reached no manager since its start does not report its ID.
    [ -n "$own" ] || own=$(openssl x509 -in "$(swarm_directory)/certificates/swarm-node.crt" -noout -subject 2>/dev/null | sed 's/.*CN *= *//')
    if [ -z "$own" ] || ! echo "$2" | grep -qxF "$own"; then
        [ "$(engine '{{.Swarm.LocalNodeState}}')" = inactive ] || timeout 120 docker swarm leave --force >/dev/null
        timeout 120 docker swarm join --token "$3" "$1:2377" >/dev/null
        return
    fi
    case " $(engine '{{range .Swarm.RemoteManagers}}{{.Addr}} {{end}}')" in *" $1:2377 "*) return ;; esac
    printf '[{"addr":"%s:2377"}]' "$1" >"$(swarm_directory)/state.json"
    systemctl --no-block restart docker
}
