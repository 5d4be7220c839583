# shellcheck shell=sh
# An API server authorizes a watch or a `kubectl exec` only when it begins, and does not say whose connection is whose. So when a
# login is revoked, this closes all connections from outside the cluster. Its argument lists the logins and when each ends by itself.
logins=$1 pods=$2
kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir /run/infrakit-kubectl --request-timeout 5s "$@"; }
exec 9>>"$logins.lock"
flock 9
current=$(cat "$logins" 2>/dev/null)
revoked=$(awk -v now="$(date +%s)" -v current="$current" '$2 > now && !index(current, $1) { print $1 }' "$logins.seen" 2>/dev/null)
if [ -n "$revoked" ]; then
  # Until the leader has removed the bindings, the client could connect again.
  until bindings=$(kube get clusterrolebindings,rolebindings -A -l infrakit.io/access -o jsonpath='{..subjects[*].name}') &&
    ! printf '%s\n' "$bindings" | grep -qF "$revoked" &&
    nodes=$(kube get nodes -o jsonpath='{..addresses[?(@.type=="InternalIP")].address}'); do
    sleep 0.5
  done
  filter="sport = :$(sed -n 's/.*--secure-port=//p' /etc/kubernetes/manifests/kube-apiserver.yaml)"
  for spared in 127.0.0.0/8 '[::1]' "$pods"; do filter="$filter and not dst $spared"; done
  for node in $nodes; do
    case $node in *:*) node="[$node]" ;; esac
    filter="$filter and not dst $node"
  done
  ss -KHtn state established "$filter" || exit
fi
printf '%s\n' "$current" >"$logins.seen"
