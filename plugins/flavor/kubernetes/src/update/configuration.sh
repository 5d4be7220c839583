# shellcheck shell=sh disable=SC2154 # The earlier parts set the variables.
# Writes the cluster's configuration for the new version, from the one with which this machine booted.
config=$dir/upgrade.yaml
write_configuration() {
  [ ! -e "$state/adopted" ] || { write_adopted_configuration; return; }
  original=$dir/cluster.yaml
  [ -e "$original" ] || original=$dir/kubeadm.yaml
  grep -q '"kubernetesVersion":' "$original" || refuse "$original has no ClusterConfiguration; replace this machine"
  edits="s|\"kubernetesVersion\":\"[^\"]*\"|\"kubernetesVersion\":\"$version\"|"
  # Hardening turns these flags on in the manifest only. Losing one would store Secrets in plain text.
  for switch in $switches; do
    flag=${switch%%=*}
    grep -q -- "--$switch\$" /etc/kubernetes/manifests/kube-apiserver.yaml || continue
    edits="$edits; s|\(\"name\":\"$flag\",\"value\":\"\)[^\"]*|\1${switch#*=}|"
  done
  sed "$edits" "$original" | write_file "$config" 600
}

# An adopted machine has no such file, so this uses the cluster's current configuration.
write_adopted_configuration() {
  current=$(kubectl --kubeconfig /etc/kubernetes/admin.conf --cache-dir "$state" --request-timeout 20s -n kube-system \
    get configmap kubeadm-config -o 'jsonpath={.data.ClusterConfiguration}')
  own=$(sed -n 's/.*advertise-address.endpoint: *//p' /etc/kubernetes/manifests/kube-apiserver.yaml | tr -d "\"'")
  write_file "$config" 600 <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: "${own%:*}", bindPort: ${own##*:}}
nodeRegistration: {name: "$(cat "$state/done")"}
patches: {directory: $dir/patches}
---
$(printf '%s\n' "$current" | sed "s/^kubernetesVersion:.*/kubernetesVersion: $version/")
END
}
