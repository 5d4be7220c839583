# shellcheck shell=sh disable=SC2317,SC2329 # A trap calls clean_up.
# Checks that a pod resolves a Service, and gets a reply larger than any MTU from another node. It runs as root on the control plane.
set -u
export KUBECONFIG=/etc/kubernetes/admin.conf NO_PROXY='*' PATH="$PATH:/usr/local/bin"
image=${image:-busybox:1.37} started=$(date +%s)
# Each run has its own objects, because the run of an interrupted command may still be going.
name=infrakit-test-$started-$$ label=infrakit.cluster-test

fail() { printf '%s\n' "$*" >&2; exit 1; }
has_time() { [ $(($(date +%s) - started)) -lt 220 ]; }
# kube-system is exempt from most admission policies, and a namespace of the test's own would be slow to delete.
kube() { timeout 15 kubectl --cache-dir "$work" --namespace kube-system "$@" 2>"$work/error"; }
remove() { kube delete pods,services --wait=false --ignore-not-found --selector "$1" >/dev/null; }

clean_up() {
    remove "$label.run=$name" || remove "$label.run=$name" ||
        echo "cannot remove the test workload; run: kubectl -n kube-system delete pods,services -l $label" >&2
    rm -rf "$work"
}

apply() { # manifest, options
    printf '%s\n' "$1" >"$work/manifest"
    shift
    until kube apply --server-side --validate=false --filename "$work/manifest" "$@"; do
        has_time || fail "cannot create the test workload: $(tail -n 1 "$work/error")"
        sleep 1
    done
}

# Prints two Ready nodes, one of them a worker if the cluster has any.
choose_nodes() {
    kube get nodes --no-headers | awk '
        { is_worker = $3 !~ /control-plane/; workers += is_worker }
        $2 ~ /^Ready/ { if (is_worker) worker[++w] = $1; else control[++c] = $1 }
        END {
            first = workers ? worker[1] : control[NR > 1 ? 2 : 1]
            second = c ? control[1] : worker[NR > 1 ? 2 : 1]
            if (first == "" || second == "") exit 1
            print first, second
        }'
}

pod() { # role, node, script of one line
    cat <<END
---
apiVersion: v1
kind: Pod
metadata: {name: $name-$1, labels: {$labels, $label.role: $1}}
spec:
  nodeName: "$2"
  tolerations: [{operator: Exists}]
  restartPolicy: Never
  automountServiceAccountToken: false
  activeDeadlineSeconds: 300
  terminationGracePeriodSeconds: 0
  containers: [{name: test, image: "$image", imagePullPolicy: IfNotPresent, command: [sh, -c, '$3']}]
END
}

diagnose() {
    [ -n "$pods" ] || fail "cannot find the test pods: $(tail -n 1 "$work/error")"
    # The pod that has failed comes before one that is still starting.
    read -r stuck node phase reason <<END
$(printf '%s\n' "$pods" | grep -E 'Image| Failed ' || printf '%s\n' "$pods" | grep -v ' Running ')
END
    if [ -n "$stuck" ]; then
        # A pod has a message of its own if the kubelet has rejected or evicted it, for example because the disk is full.
        message=$(kube get pod "$stuck" --output 'jsonpath={.status.message}' | head -n 1 | cut -c -400 | sed 's/[. ]*$//')
        [ -z "$message" ] || fail "$node does not run the test pod ($message); see \`kubectl describe node $node\`"
        event=$(kube get events --field-selector "involvedObject.name=$stuck" --output 'jsonpath={range .items[*]}{.message}{"\n"}{end}' |
            grep -vE '^(Error: (ErrImage|ImagePull)|Back-off)' | tail -n 1 | cut -c -400)
        detail=$reason${reason:+${event:+: }}$event
        case $detail in
            *Image* | *Pulling*) fail "image pull: $node cannot pull $image ($event); check its access to the registry, or set TestImage" ;;
            *network*) fail "network: a pod cannot start on $node ($event); check the CNI's pods" ;;
            *) fail "the test pod on $node is $phase${detail:+ ($detail)}; check the kubelet, and that TestImage is a BusyBox image" ;;
        esac
    fi
    case $(kube logs --tail 1 "$name-client") in
        connect) fail "network: a pod on $client cannot reach a Service on $server; check kube-proxy, the CNI's pods, and the firewall between the machines" ;;
        resolve) fail "DNS: a pod on $client reaches a Service by its address, but cannot resolve its name; check CoreDNS's pods" ;;
        transfer) fail "network: only small replies from $server reach a pod on $client; check the MTU of the machines' network" ;;
        *) fail "network: the test pod on $client did not finish, and its log is unavailable: $(tail -n 1 "$work/error")" ;;
    esac
}

case $image in -* | *[!A-Za-z0-9_./:@-]*) fail "TestImage is not the name of an image; write one such as busybox:1.37" ;; esac
work=$(mktemp -d) || exit
trap clean_up EXIT
trap 'exit 1' HUP INT PIPE TERM
# What is older than any run belongs to a run that was killed.
remove "$label<$((started - 300))" || :

until nodes=$(choose_nodes); do
    has_time || fail "too few nodes are Ready; see \`kubectl get nodes\`. $(tail -n 1 "$work/error")"
    sleep 1
done
client=${nodes% *} server=${nodes#* } labels="$label: \"$started\", $label.run: $name"

address=$(apply "apiVersion: v1
kind: Service
metadata: {name: $name, labels: {$labels}}
spec: {selector: {$label.run: $name, $label.role: server}, ports: [{port: 8080}]}" --output 'jsonpath={.spec.clusterIP}') || exit
# The client logs the first step that fails.
fetch="get() { timeout 5 wget -Y off -O /tmp/reply http://\$2:8080/\$3 2>/dev/null || { echo \$1; false; }; }"
apply "$(
    pod server "$server" 'cd /tmp && seq 1 >small && seq 20000 >large && exec httpd -f -p 8080'
    pod client "$client" "$fetch; until get connect $address small && get resolve $name small && get transfer $name large; do sleep 1; done"
)" >/dev/null

columns='{.metadata.name} {.spec.nodeName} {.status.phase} {.status.containerStatuses[*].state.*.reason}' failed_pulls=0
while sleep 1; do
    pods=$(kube get pods --selector "$label.run=$name" --output "jsonpath={range .items[*]}$columns{\"\\n\"}{end}") || :
    case $pods in
        *"-client $client Succeeded"*) echo "a pod on $client resolved $name and reached $server"; exit 0 ;;
        *' Failed '* | *InvalidImageName*) break ;;
        # The kubelet tries three times in about a minute.
        *ImagePull*) [ $((failed_pulls += 1)) -lt 60 ] || break ;;
    esac
    has_time || break
done
diagnose
