# shellcheck shell=sh disable=SC2034,SC2154 # rotation.rs sets the variables, and defines write_keys.
# Brings a drained machine to a stage of the cluster's keys. Every part can be repeated.
node=$(cat "$state/done") version=$(version_of kubelet) kubelet_pki=/var/lib/kubelet/pki
work=$(mktemp -d /run/infrakit-keys-XXXXXX)
trap 'rm -rf "$work"; systemctl start kubelet' EXIT
printf %s "$signer" >"$work/signer.crt"

kube() { kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir "$state" --request-timeout 30s "$@"; }
as_node() { kube --kubeconfig /etc/kubernetes/kubelet.conf "$@"; }
within() { # seconds, command
  end=$(($(date +%s) + $1))
  shift
  until "$@"; do
    [ "$(date +%s)" -lt $end ] || return 1
    sleep 0.5
  done
}
is_current() { openssl verify -partial_chain -no-CApath -CAfile "$work/signer.crt" "$1" >/dev/null 2>&1; }
with_authority() { sed "s|certificate-authority-data: .*|certificate-authority-data: $(base64 -w 0 "$pki/ca.crt")|" "$@"; }

request_certificate() {
  request=$(as_node create -o name -f - <<END
{"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"generateName": "csr-"},
 "spec": {"request": "$(base64 -w 0 "$work/csr")", "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
          "usages": ["digital signature", "client auth"]}}
END
  )
}
is_issued() { as_node get "$request" -o 'jsonpath={.status.certificate}' | base64 -d >"$work/crt" && [ -s "$work/crt" ]; }

# On the control plane, the leading controller manager may still have the old key.
renew_kubelet_client() {
  ! is_current $kubelet_pki/kubelet-client-current.pem || return 0
  openssl ecparam -name prime256v1 -genkey -noout -out "$work/key"
  openssl req -new -key "$work/key" -subj "/O=system:nodes/CN=system:node:$node" -out "$work/csr"
  if $is_control_plane; then
    printf 'keyUsage=critical,digitalSignature\nextendedKeyUsage=clientAuth\n' >"$work/extensions"
    openssl x509 -req -in "$work/csr" -CA "$work/signer.crt" -CAkey "$pki/ca.key" -CAcreateserial -days 365 \
      -extfile "$work/extensions" -out "$work/crt"
  else
    { within 60 request_certificate && within 120 is_issued; } || refuse "the kubelet has got no new certificate"
  fi
  is_current "$work/crt" || refuse "the control plane does not sign with the new key yet"
  cat "$work/crt" "$work/key" | write_file "$kubelet_pki/kubelet-client-rotated-$generation.pem" 600
  ln -sf "$kubelet_pki/kubelet-client-rotated-$generation.pem" $kubelet_pki/kubelet-client-current.pem
}

renew_control_plane() {
  write_configuration
  kubeadm certs renew all --config "$config" >/dev/null
  rm "$config"
  signing_file=$pki/ca.crt manifest=/etc/kubernetes/manifests/kube-controller-manager.yaml
  if $is_rotating; then signing_file=$signer_file; else rm -f "$signer_patch"; fi
  # The copy is outside the directory that the kubelet watches.
  sed -E "s#(--cluster-signing-cert-file=)($pki/ca.crt|$signer_file)\$#\\1$signing_file#" $manifest | write_file "$dir/manifest" 600
  mv "$dir/manifest" $manifest
}

# The IDs of the running containers of static pods. A workload may have processes with the same names.
tasks() {
  for name; do
    ctr -n k8s.io containers ls -q "labels.\"io.kubernetes.pod.name\"==$name-$node,labels.\"io.kubernetes.container.name\"==$name"
  done >"$work/containers"
  ctr -n k8s.io tasks ls | awk '$3 == "RUNNING" { print $1 }' | grep -xFf "$work/containers" || :
}
signal() { kind=$1 && shift && for id in $(tasks "$@"); do ctr -n k8s.io tasks kill -s "$kind" "$id" || :; done; }
are_stopped() { [ -z "$(tasks "$@")" ]; }
# An API server would wait a minute for its watches.
stop() {
  signal TERM "$@"
  within 3 are_stopped "$@" || { signal KILL "$@" && within 30 are_stopped "$@"; } || refuse "cannot stop $*"
}

is_api_server_ready() {
  endpoint=$(sed -n 's/.*advertise-address.endpoint: *//p' /etc/kubernetes/manifests/kube-apiserver.yaml | tr -d "\"'")
  kube --server "https://$endpoint" get --raw /readyz >/dev/null 2>&1
}

# A joining machine trusts the authorities in this ConfigMap.
publish_authority() { kube -n kube-public get configmap cluster-info -o yaml | with_authority | kube replace -f - >/dev/null; }

patch_secrets() { # the patch, options of `kubectl get`
  patch=$1
  shift
  kube get secrets -A -o 'jsonpath={range .items[*]}{"{"}"apiVersion":"v1","kind":"Secret","metadata":{"{"}"namespace":"{.metadata.namespace}","name":"{.metadata.name}"{"}}\n"}{end}' \
    "$@" >"$work/secrets.json" || return
  [ ! -s "$work/secrets.json" ] || kube patch -f "$work/secrets.json" --type merge -p "$patch" >/dev/null 2>"$work/errors" ||
    ! grep -v NotFound "$work/errors" >&2
}

# An empty patch stores a Secret with the new key. A service account's Secret gets a new token when it has none.
reissue_secrets() {
  marked=$(kube -n kube-public get configmap cluster-info -o 'jsonpath={.metadata.annotations.infrakit\.io/keys}') || return
  [ "${marked:-0}" != "$generation" ] || return 0
  patch_secrets '{}' && patch_secrets '{"data": {"token": null}}' --field-selector type=kubernetes.io/service-account-token &&
    kube -n kube-public annotate --overwrite configmap cluster-info "infrakit.io/keys=$generation" >/dev/null
}

list_daemon_pods() {
  as_node get pods -A --field-selector "spec.nodeName=$node" -o 'jsonpath={range .items[*]}{.metadata.ownerReferences[0].kind} {.metadata.namespace} {.metadata.name} {.status.conditions[?(@.type=="Ready")].status} {.metadata.deletionTimestamp}{"\n"}{end}' \
    >"$work/pods"
}
ready_daemon_pods() { grep -c '^DaemonSet .* True $' "$work/pods" || :; }
have_daemon_pods_returned() { list_daemon_pods && [ "$(ready_daemon_pods)" -ge "$ready" ]; }

# A drain leaves these pods, and a pod reads the authorities only when it starts. The managers judge whether they have recovered.
restart_daemon_pods() {
  within 60 list_daemon_pods || refuse "the kubelet's credentials do not work"
  ready=$(ready_daemon_pods)
  while read -r kind namespace name _; do
    [ "$kind" != DaemonSet ] || within 30 as_node -n "$namespace" delete pod "$name" --wait=false --ignore-not-found
  done <"$work/pods"
  within 180 have_daemon_pods_returned || :
}

# The other control-plane machines may have restarted theirs before the previous stage had reached the leading controller manager.
restart_other_proxies() {
  for other in $(kube get nodes -l node-role.kubernetes.io/control-plane -o name | sed 's|.*/||' | grep -vxF "$node"); do
    kube -n kube-system delete pods -l k8s-app=kube-proxy --field-selector "spec.nodeName=$other" --wait=false || :
  done
}

if $signs_with_newest; then
  if $is_control_plane; then restart_other_proxies; else renew_kubelet_client; fi
fi
systemctl stop kubelet
write_keys
if $is_control_plane; then
  renew_kubelet_client
  renew_control_plane
  stop kube-controller-manager kube-scheduler kube-apiserver
  stop etcd
fi
for name in kubelet admin super-admin controller-manager scheduler; do
  [ ! -e "/etc/kubernetes/$name.conf" ] || with_authority "/etc/kubernetes/$name.conf" | write_file "/etc/kubernetes/$name.conf" 600
done
is_current $kubelet_pki/kubelet-server-current.pem || rm -f $kubelet_pki/kubelet-server-current.pem
systemctl start kubelet
if $is_control_plane; then
  within 300 is_api_server_ready || refuse "the API server has not become ready with the new keys"
  within 60 publish_authority || refuse "cannot update the ConfigMap kube-public/cluster-info"
  if ! $is_rotating; then
    within 300 reissue_secrets || refuse "cannot rewrite the Secrets"
    # The API servers only ever add authorities to this ConfigMap, and create it again.
    within 60 kube -n kube-system delete configmap extension-apiserver-authentication --wait=false --ignore-not-found
  fi
fi
restart_daemon_pods
