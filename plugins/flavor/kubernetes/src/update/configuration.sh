# shellcheck shell=sh disable=SC2154 # The earlier parts set the variables.
# Writes the cluster's configuration for the new version, from the one with which this machine booted.
config=$dir/upgrade.yaml
write_configuration() {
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
