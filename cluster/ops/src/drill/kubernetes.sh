# shellcheck shell=sh # The drill's commands for Kubernetes; see workload.rs.
set -eu
export NO_PROXY='*' PATH="$PATH:/usr/local/bin"
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --namespace kube-system --request-timeout 10s "$@"; }

# The pods run on any pool, but leave a Node that is drained or has failed.
tolerations() {
    taints=$(kube get nodes --output 'jsonpath={..taints[*].key}')
    echo "$taints" | xargs -n 1 | grep -v '^node\.kubernetes\.io/' | sort -u | sed '/./!d; s/.*/{key: "&", operator: Exists},/' | tr -d '\n'
}

deploy() { # image
    tolerated=$(tolerations)
    kube apply --server-side --validate=false --filename - <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: infrakit-drill}
spec:
  replicas: 2
  selector: {matchLabels: {app: infrakit-drill}}
  template:
    metadata: {labels: {app: infrakit-drill}}
    spec:
      tolerations: [$tolerated]
      terminationGracePeriodSeconds: 0
      containers: [{name: drill, image: "$1", command: [sleep, "999999"]}]
END
}
redeploy() { kube rollout restart deployment infrakit-drill; }
has_replicas() { kube rollout status --watch=false deployment infrakit-drill | grep -q successfully; }
write() { kube create configmap "infrakit-drill-$1"; }
written() { kube get configmaps --output name; }
stop_node() { systemctl stop kubelet; }
break_node() { systemctl -q disable kubelet; sync -f /etc; stop_node; }
break_host() { break_node; }
repair_node() { systemctl -q enable --now kubelet; }

deploy_server() { # image
    kube apply --server-side --validate=false --filename - <<END
apiVersion: v1
kind: Pod
metadata: {name: infrakit-drill-policy, labels: {app: infrakit-drill-policy}}
spec:
  tolerations: [{operator: Exists}]
  terminationGracePeriodSeconds: 0
  containers: [{name: drill, image: "$1", command: [sh, -c, "cd /tmp && seq 1 >index.html && exec httpd -f -p 8080"]}]
END
}
isolate_server() {
    kube apply --server-side --validate=false --filename - <<END
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: infrakit-drill-policy}
spec: {podSelector: {matchLabels: {app: infrakit-drill-policy}}, policyTypes: [Ingress]}
END
}
remove_policy_test() { kube delete "$1" infrakit-drill-policy --ignore-not-found --wait=false; } # kind
# The answer comes from within the client's pod, so a failure of kubectl is neither of the two.
server_is() { # reachable or blocked
    address=$(kube get pod infrakit-drill-policy --output 'jsonpath={.status.podIP}')
    [ -n "$address" ] || { echo "the test server has not started" >&2; exit 1; }
    fetch="timeout 4 wget -Y off -O /dev/null http://$address:8080/ 2>/dev/null"
    found=$(kube exec deployment/infrakit-drill -- sh -c "if $fetch; then echo reachable; else echo blocked; fi")
    [ "$found" = "$1" ] || { echo "the test server is $found; check the pods of the add-ons flannel and network-policies" >&2; exit 1; }
}

# The reset of a host empties this directory.
volumes=/var/lib/kubelet
identify_node() { hostname -I; }
deploy_volume() { # image, name, the output of identify_node, script
    tolerated=$(tolerations)
    fields='{.status.addresses[?(@.type=="InternalIP")].address} {.metadata.labels.kubernetes\.io/hostname}'
    nodes=$(kube get nodes --output "jsonpath={range .items[*]}$fields{\"\\n\"}{end}")
    node=$(echo "$nodes" | awk -v own=" $3 " 'NF && index(own, " " $1 " ") { print $NF; exit }')
    [ -n "$node" ] || { echo "no Node has one of the addresses $3" >&2; exit 1; }
    kube apply --server-side --validate=false --filename - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: $2}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: $volumes/$2, type: DirectoryOrCreate}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["$node"]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: $2}
spec: {volumeName: $2, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $2}
spec:
  selector: {matchLabels: {app: $2}}
  template:
    metadata: {labels: {app: $2}}
    spec:
      tolerations: [$tolerated]
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: $2}}]
      containers: [{name: drill, image: "$1", command: [sh, -c, "$4"], volumeMounts: [{name: data, mountPath: /data}]}]
END
}
read_volume() { [ ! -e "$volumes/$1/rows" ] || cat "$volumes/$1/rows"; } # name
