# shellcheck shell=sh disable=SC2154 # common.sh and repair.rs set the variables.
manifest=/etc/kubernetes/manifests/etcd.yaml
flag() { sed -n "s/^ *- --$1=//p" $manifest; }
kube() { kubectl --kubeconfig "/etc/kubernetes/${kubeconfig:-admin.conf}" --request-timeout 30s "$@"; }

has_data() { [ -s "$(flag data-dir)/member/snap/db" ] || [ -d "$(flag data-dir)/restored/member" ]; }
has_quorum() { curl -fs --noproxy '*' -m 5 "$(flag listen-metrics-urls | cut -d, -f1)/health?exclude=NOSPACE"; }

# Writes the data of a new cluster of one member to DATA_DIR/restored, with the tool in etcd's own image.
rebuild() { # database, options
    [ -z "$(flag wal-dir)" ] || fail "an etcd with --wal-dir cannot be restored"
    image=$(sed -n 's/^ *image: //p' $manifest) root=$(mktemp -d) url=$(flag initial-advertise-peer-urls) status=0
    snapshotter=$(containerd config dump 2>/dev/null | sed -n "s/^ *snapshotter = [\"']\([a-z].*\)[\"']/\1/p" | head -n 1)
    ctr -n k8s.io images mount --snapshotter "$snapshotter" "$image" "$root" >/dev/null
    # The images of etcd 3.5 may have only etcdctl.
    tool=$root/usr/local/bin/etcdutl
    [ -x "$tool" ] || tool=$(command -v etcdutl) || tool=$root/usr/local/bin/etcdctl
    rm -rf "$data/restored"
    # Clients keep their caches unless the revision exceeds all that they have seen, also after an earlier restore. So it follows the clock.
    revision=$("$tool" snapshot status "$1" -w json 2>&1 | sed -n 's/.*"revision":\([0-9]*\).*/\1/p')
    bump=$(($(date +%s) * 1000000 - ${revision:-0}))
    log=$("$tool" snapshot restore "$@" --data-dir "$data/restored" --name "$(flag name)" --initial-cluster "$(flag name)=$url" \
        --initial-advertise-peer-urls "$url" --initial-cluster-token "restored-$(date +%s)" \
        --bump-revision $((bump > 1000000 ? bump : 1000000)) --mark-compacted 2>&1) || status=$?
    ctr -n k8s.io images unmount --snapshotter "$snapshotter" --rm "$root" >/dev/null && rmdir "$root"
    [ $status = 0 ] || fail "cannot rebuild etcd's data with ${tool##*/} (etcd 3.6 needs etcdutl in its image or on the machine): $log"
    sync
}

rehearse() {
    data=$(flag data-dir)
    [ -d "$data/member" ] || return 0
    trap 'rm -rf "$data/rehearsal" "$data/restored"' EXIT
    cp "$data/member/snap/db" "$data/rehearsal"
    rebuild "$data/rehearsal" --skip-hash-check
}

try_snapshot() {
    data=$(mktemp -d "$boot/trial-XXXXXX")
    trap 'rm -rf "$data" "$snapshot"' EXIT
    rebuild "$snapshot"
}

use_rebuilt() { mv "$data/restored/member" "$data"; rmdir "$data/restored"; sync; }

# The IDs of the running containers of a static pod. A workload may have processes with the same names.
tasks() {
    ctr -n k8s.io containers ls -q "labels.\"io.kubernetes.pod.namespace\"==kube-system,labels.\"io.kubernetes.container.name\"==$1" |
        while read -r id; do ctr -n k8s.io tasks ls | awk -v id="$id" '$1 == id && $3 == "RUNNING" { print id }'; done
}
signal() { for id in $(tasks "$2"); do ctr -n k8s.io tasks kill -s "$1" "$id" || :; done; }
# etcd locks its database.
is_stopped() { [ ! -d "$data/member" ] || flock -n "$data/member/snap/db" true; }

force_quorum() {
    data=$(flag data-dir)
    systemctl stop kubelet
    trap 'systemctl start kubelet' EXIT
    for it in kube-apiserver kube-controller-manager kube-scheduler; do signal KILL $it; done
    signal TERM etcd
    within 20 is_stopped || { signal KILL etcd; within 20 is_stopped; } || fail "etcd does not stop"
    if [ -d "$data/member" ]; then
        rebuild "$data/member/snap/db" --skip-hash-check
        mv "$data/member" "$(mktemp -d "$data/before-recovery-XXXXXX")"
    fi
    use_rebuilt
    systemctl start kubelet
}

# Only the API knows the volumes. A PersistentVolume without a node affinity may have data on any machine.
list_volumes() {
    [ -e /var/lib/infrakit-kubernetes/started ] || return 0
    own=$(cat /var/lib/infrakit-kubernetes/done) || return
    all=$(kube get pv --request-timeout 10s -o \
        'jsonpath={range .items[*]}{.metadata.name}|{.spec.local.path}{.spec.hostPath.path}|{.spec.nodeAffinity}{"\n"}{end}') || return
    echo "$all" | awk -F'|' -v own="\"$own\"" '$2 != "" && ($3 !~ /hostname/ || index($3, own)) { print "pv/" $1 }'
    # shellcheck disable=SC2016 # These are the template's variables.
    writable='{{range $pod := .items}}{{range $volume := $pod.spec.volumes}}{{if .hostPath}}{{range $pod.spec.containers}}{{range .volumeMounts}}
        {{- if and (eq .name $volume.name) (not .readOnly)}}{{println $volume.hostPath.path}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}'
    paths=$(kube get pods -A --request-timeout 10s --field-selector "spec.nodeName=$own" -o "go-template=$writable") || return
    # A part of the flavor's system paths. A path that is missing here only has its machine retired instead of destroyed.
    system='dev|etc/(cni|kubernetes)|lib|opt/cni|proc|run|sys|tmp|usr/libexec|var/(lib/(calico|cilium|cni|containerd|etcd|kubelet)|log|run)'
    echo "$paths" | sed -E "\\#^/?\$|^/($system)(/|\$)#d; s|/\$||; s|^|hostpath|"
    for it in /var/lib/longhorn/replicas/*; do [ ! -e "$it" ] || echo "replica/${it##*/}"; done
}

stop_orchestrator() {
    systemctl -q disable --now kubelet 2>/dev/null || ! systemctl -q is-active kubelet || fail "cannot stop the kubelet"
    [ ! -d "${manifest%/*}" ] || mv "${manifest%/*}" "$(mktemp -d /etc/kubernetes/retired-XXXXXX)"
    command -v ctr >/dev/null && systemctl start containerd || return 0
    signal_all TERM
    within 30 has_no_task || { signal_all KILL; within 30 has_no_task; } || fail "cannot stop the pods"
}
running_tasks() { ctr -n k8s.io tasks ls | awk '$3 == "RUNNING" { print $1 }'; }
has_no_task() { [ -z "$(running_tasks)" ]; }
signal_all() { for id in $(running_tasks); do ctr -n k8s.io tasks kill -s "$1" "$id" 2>/dev/null || :; done; }

list_nodes() { kube get nodes -o 'jsonpath={range .items[*]}{.metadata.name}{"\n"}{end}'; }
join_token() { :; }

# On a worker. It finds the new control plane by itself only if the backup has its Node, because the API servers then call its kubelet.
# A kubelet registers its Node only when it starts, and a Node that is newer than the backup may then get another range for its pods.
reconnect() { # the address of the new control plane, the restored Nodes
    [ -e "$boot/finished" ] || return 0
    ! echo "$2" | grep -qxF "$(cat /var/lib/infrakit-kubernetes/done)" || return 0
    proxy=/etc/kubernetes/infrakit/haproxy.cfg
    if [ -e $proxy ]; then
        sed -i -E "s/^( server api-[0-9]+) .*:([0-9]+)\$/\\1 $1:\\2/" $proxy
        systemctl restart kubernetes-proxy.service
    fi
    # Without this file, no pod starts until Flannel has written the new range. Another Node may have the old range by now.
    rm -f /run/flannel/subnet.env
    for it in cni0 flannel.1; do ip link delete $it 2>/dev/null || :; done
    systemctl restart kubelet
}

webhook_kinds=validatingwebhookconfigurations,mutatingwebhookconfigurations exemption=infrakit.io/restore
# The fields have an owner of their own, so other tools leave them alone, and an empty object removes them.
set_webhook_fields() { # kind, name, further metadata, further fields
    printf 'apiVersion: admissionregistration.k8s.io/v1\nkind: %s\nmetadata: {name: "%s", %s}\n%s\n' "$@" |
        kube apply --server-side --validate=false --field-manager infrakit-restore --filename -
}

# No webhook's server can run before there are Nodes, so the system's own requests bypass the webhooks. Ordinary pods never do.
exempt_system_from_webhooks() {
    kubeconfig=super-admin.conf
    within 240 kube get $webhook_kinds || fail "the API server has not started"
    condition="!(request.userInfo.username.startsWith('system:kube-') || request.userInfo.groups.exists(it, it in ['system:masters',
        'system:nodes', 'kubeadm:cluster-admins', 'system:serviceaccounts:kube-system', 'system:serviceaccounts:kube-flannel']))
        || request.kind.kind == 'Pod' && request.operation == 'CREATE' && request.namespace != 'kube-system'
        && !request.userInfo.username.endsWith(':daemon-set-controller')"
    all=$(kube get $webhook_kinds -o 'jsonpath={range .items[*]}{.kind} {.metadata.name} {.webhooks[*].name}{"\n"}{end}')
    echo "$all" | while read -r kind name hooks; do
        [ -n "$hooks" ] || continue
        hooks=$(for it in $hooks; do printf '{name: "%s", matchConditions: [{name: %s, expression: "%s"}]},' "$it" $exemption "$condition"; done)
        set_webhook_fields "$kind" "$name" "labels: {$exemption: exempt}" "webhooks: [$hooks]"
    done
}

end_webhook_exemption() {
    all=$(kube get $webhook_kinds -l $exemption -o 'jsonpath={range .items[*]}{.kind} {.metadata.name}{"\n"}{end}')
    echo "$all" | while read -r kind name; do [ -z "$name" ] || set_webhook_fields "$kind" "$name" '' ''; done
}

# The flavor calls this before etcd first starts, when the API server starts, and after `kubeadm init`.
restore() { # data, webhooks or nodes; the name of this Node
    if [ "$1" = webhooks ]; then
        exempt_system_from_webhooks
        return
    fi
    if [ "$1" = data ]; then
        await_fencing
        data=$(flag data-dir)
        rebuild "$snapshot"
        use_rebuilt
        return
    fi
    # The local proxy would follow the old addresses.
    kube -n kube-system delete configmap infrakit-api-servers --ignore-not-found
    nodes=$(kube get nodes -l "infrakit.io/group in ($groups)" -o 'jsonpath={.items[*].metadata.name}')
    for it in $nodes; do
        case " $2 $existing " in *" $it "*) continue ;; esac
        # This only saves time, so it must not fail the restore.
        { kube delete node "$it" --wait=false && kube delete pods -A --field-selector "spec.nodeName=$it" --force --wait=false; } || :
    done
}
