# shellcheck shell=sh disable=SC2317,SC2329 # A trap calls clean_up.
# Checks that a task resolves a service, and gets a reply larger than any MTU from another node. Where the kernel has IPVS, the reply
# comes through a virtual IP, and the routing mesh is checked too. It runs as root on a manager.
set -u
image=${image:-busybox:1.37} started=$(date +%s)
# Each run has its own objects, because the run of an interrupted command may still be going.
name=infrakit-test-$started-$$ label=infrakit.cluster-test

fail() { printf '%s\n' "$*" >&2; exit 1; }
is_before() { [ $(($(date +%s) - started)) -lt "$1" ]; }
has_time() { is_before 200; }
engine() { timeout 10 docker "$@"; }

# Removes the objects of this run, and those older than any run, whose run was killed.
remove() { # service or network
    listed=$(engine "$1" ls --filter "label=$label" --format '{{.Name}}') || return
    listed=$(echo "$listed" | awk -F - -v started="$started" -v id=$$ '/^infrakit-test-/ && ($3 == started && $4 == id || $3 < started - 300)')
    # shellcheck disable=SC2086 # One word for each name.
    [ -z "$listed" ] || engine "$1" rm $listed
}

clean_up() {
    limit=$(($(date +%s) - started + 20))
    # A network is in use and listed until its tasks have stopped.
    until { remove service && remove network; } >/dev/null 2>&1 && [ -z "$listed" ]; do
        is_before "$limit" || { echo "cannot remove the test workload; remove the services and the network with the label $label" >&2; return; }
        sleep 1
    done
}

create() { # service or network, options
    kind=$1
    shift
    until error=$(engine "$kind" create --label "$label" "$@" 2>&1); do
        # An attempt that timed out may have succeeded.
        case $error in *'already exists'* | *AlreadyExists*) return 0 ;; esac
        has_time || fail "cannot create the test $kind: $error"
        sleep 1
    done
}

start() { # role, node ID, script, the port to publish
    create service --detach --name "$name-$1" --constraint "node.id==$2" --network "$name" --endpoint-mode $mode ${4:+--publish "$4"} --no-resolve-image \
        --restart-condition on-failure --restart-delay 4s --restart-max-attempts 20 --stop-signal KILL --entrypoint sh "$image" -c "$3"
}

# Prints ID=NAME of two ready nodes, one of them a worker if the Swarm has any. Drained and paused nodes run no new task.
choose_nodes() {
    engine node ls --format '{{.ID}}={{.Hostname}} {{.Availability}} {{.Status}} {{.ManagerStatus}}' 2>/dev/null | awk '
        $2 != "Active" { next }
        { nodes++; is_worker = NF == 3; workers += is_worker }
        $3 == "Ready" { if (is_worker) worker[++w] = $1; else manager[++m] = $1 }
        END {
            first = workers ? worker[1] : manager[nodes > 1 ? 2 : 1]
            second = m ? manager[1] : worker[nodes > 1 ? 2 : 1]
            if (first == "" || second == "") exit 1
            print first, second
        }'
}

# The newest task is first.
tasks() { engine service ps --no-trunc --format '{{.CurrentState}} {{.Error}}' "$name-$1" 2>&1; }
# A Swarm remembers five tasks of a service. The statuses 71 to 73 are the client's own.
cannot_start() { [ "$(printf '%s\n' "$1" | grep -v 'exit (7[123])' | grep -cE '^(Rejected|Failed)')" -ge 4 ]; }
last_error() { printf '%s\n' "$1" | grep -m 1 -o '".*"' | cut -c -400; }

diagnose() { # node, tasks
    error=$(last_error "$2")
    case ${error:=$(printf '%s\n' "$2" | head -n 1)} in
        '') fail "Docker does not answer within ten seconds on this manager; check its load, and see \`journalctl -u docker\` there" ;;
        *'exit (71)'*) fail "DNS: a task on $client cannot resolve a service on $server; allow TCP and UDP port 7946 between the machines" ;;
        *'exit (72)'*) fail "network: a task on $client cannot reach $target on $server; allow UDP port 4789 between the machines" ;;
        *'exit (73)'*) fail "network: only small replies from $server reach a task on $client; check the MTU of the machines' network" ;;
        *image* | *pull* | *reference* | Preparing*) fail "image pull: $1 cannot pull $image ($error); check its access to the registry, or set TestImage" ;;
        *network*) fail "network: a task cannot start on $1 ($error); see \`journalctl -u docker\` there" ;;
        *) fail "the test task on $1 did not succeed ($error); check Docker there, and that TestImage is a BusyBox image" ;;
    esac
}

check_mesh() {
    if [ $mode = vip ]; then through=' through a virtual IP'; else through=; fi
    [ -n "$published" ] || return 0
    limit=$(($(date +%s) - started + 40))
    until port=$(engine service inspect --format '{{range .Endpoint.Ports}}{{.PublishedPort}}{{end}}' "$name-server") &&
        curl -fs --noproxy '*' -m 5 -o /dev/null "http://127.0.0.1:$port/large"; do
        is_before $limit || fail "routing mesh: a published port of this manager does not lead to a task on $server; see \`journalctl -u docker\` on both"
        sleep 1
    done
    through="$through; the routing mesh works"
}

case $image in -* | *[!A-Za-z0-9_./:@-]*) fail "TestImage is not the name of an image; write one such as busybox:1.37" ;; esac
until nodes=$(choose_nodes); do
    has_time || fail "too few nodes are ready and active; see \`docker node ls\`"
    sleep 1
done
# The kernels of some container hosts lack IPVS. With it, the server runs on the worker, so that a published port leads to another node.
if [ -e /proc/net/ip_vs ] || modprobe -q ip_vs 2>/dev/null; then
    mode=vip target='the virtual IP of a service' client=${nodes#* } server=${nodes% *}
    published=$([ -z "$(engine network ls -q --filter driver=overlay --filter name=ingress)" ] || echo 8080)
else
    mode=dnsrr target='a task' client=${nodes% *} server=${nodes#* } published=
fi
trap clean_up EXIT
trap 'exit 1' HUP INT PIPE TERM

# Before Docker 24, the flavor can set the MTU only for the ingress network.
option=com.docker.network.driver.mtu mtu=
case $(engine version --format '{{.Server.Version}}') in
    1?.* | 2[0-3].*) mtu=$(engine network inspect --format "{{index .Options \"$option\"}}" ingress 2>/dev/null | tr -cd 0-9) ;;
esac
create network --driver overlay ${mtu:+--opt "$option=$mtu"} "$name"
start server "${server%%=*}" 'cd /tmp && seq 1 >small && seq 20000 >large && httpd -p 8080 && sleep 300' "$published"
# The client reports through its exit status, because not every log driver can be read. wget prints "Connecting" once it has an address.
# shellcheck disable=SC2016 # The task's shell expands these.
start client "${client%%=*}" "server=$name-server"'
    get() { timeout 3 wget -Y off -O /tmp/reply "http://$server:8080/$1" 2>/tmp/log; }
    for _ in $(seq 15); do
        if get small; then get large && exit; status=73; elif grep -q Connecting /tmp/log; then status=72; else status=71; fi
        sleep 1
    done
    exit $status'
client=${client#*=} server=${server#*=}

while :; do
    sleep 1
    of_client=$(tasks client) || :
    case $of_client in Complete*) check_mesh; echo "a task on $client resolved $name-server and reached $server$through"; exit 0 ;; esac
    ! cannot_start "$of_client" || diagnose "$client" "$of_client"
    of_server=$(tasks server) || :
    ! cannot_start "$of_server" || diagnose "$server" "$of_server"
    has_time || break
done
case $of_server in Running*) diagnose "$client" "$of_client" ;; *) diagnose "$server" "$of_server" ;; esac
