# shellcheck shell=sh disable=SC2154 # The earlier parts set the variables.
upgrades_control_plane || exit 0
write_configuration
# A machine with preloaded images may reach no registry.
wanted=$(kubeadm config images list --config "$config")
if echo "$wanted" | grep -qvxF "$(ctr -n k8s.io images ls -q 2>/dev/null || echo none)"; then
  kubeadm config images pull --config "$config"
fi
