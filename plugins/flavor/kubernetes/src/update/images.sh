# shellcheck shell=sh disable=SC2154,SC2034 # The earlier parts set and read the variables.
upgrades_control_plane || exit 0
# The upgrade writes the manifests anew, so they must be what the machine's own kubeadm makes of the cluster's configuration.
check_manifests() {
  (version=$installed && write_configuration)
  for phase in 'control-plane all' 'etcd local'; do
    # shellcheck disable=SC2086 # Two words.
    KUBEADM_INIT_DRYRUN_DIR=$expected_manifests PATH=$machine_path kubeadm init phase $phase --dry-run --config "$config" >/dev/null
  done
  for name in etcd kube-apiserver kube-controller-manager kube-scheduler; do
    lost=$(grep -vxFf "$expected_manifests/$name.yaml" "/etc/kubernetes/manifests/$name.yaml" |
      grep -vE -e '^ *(#|$)' -e '- --initial-cluster' -e 'creationTimestamp: null' | head -n 3 | tr -s ' \n' ' ')
    [ -z "$lost" ] || refuse "the upgrade would drop what was added to $name.yaml by hand ($lost); write it as a kubeadm patch in $dir/patches"
  done
}

if [ -e "$state/adopted" ] && grep -q "image: .*:$installed\$" /etc/kubernetes/manifests/kube-apiserver.yaml; then
  expected_manifests=$state/expected-manifests
  mkdir -p "$expected_manifests"
  check_manifests
fi
write_configuration
# A machine with preloaded images may reach no registry.
wanted=$(kubeadm config images list --config "$config")
if echo "$wanted" | grep -qvxF "$(ctr -n k8s.io images ls -q 2>/dev/null || echo none)"; then
  kubeadm config images pull --config "$config"
fi
