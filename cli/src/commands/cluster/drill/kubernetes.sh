# shellcheck shell=sh # The drill's commands for Kubernetes; see workload.rs.
set -eu
export NO_PROXY='*' PATH="$PATH:/usr/local/bin"
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --namespace kube-system --request-timeout 10s "$@"; }

deploy() { # image
    # The pods run on any pool, but leave a Node that is drained or has failed.
    taints=$(kube get nodes --output 'jsonpath={..taints[*].key}' | xargs -n 1 | grep -v '^node\.kubernetes\.io/' | sort -u)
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
      tolerations: [$(for it in $taints; do printf '{key: "%s", operator: Exists},' "$it"; done)]
      terminationGracePeriodSeconds: 0
      containers: [{name: drill, image: "$1", command: [sleep, "999999"]}]
END
}
redeploy() { kube rollout restart deployment infrakit-drill; }
has_replicas() { kube rollout status --watch=false deployment infrakit-drill | grep -q successfully; }
write() { kube create configmap "infrakit-drill-$1"; }
written() { kube get configmaps --output name; }
break_host() { break_node; }
break_node() { systemctl -q disable kubelet; sync -f /etc; systemctl stop kubelet; }
