# shellcheck shell=sh disable=SC2034,SC2154 # common.sh and update.rs set the variables.
# The new programs wait in $bin, which is on the file system of their destination.
staging=/usr/local/lib/infrakit-kubernetes
bin=$staging/$version
installed=$(version_of kubelet)
changes_version() { [ "$installed" != "$version" ]; }
# An older version is installed only in a rollback, which must leave etcd and the API server as they are.
upgrades_control_plane() {
  $is_control_plane && changes_version && printf '%s\n' "$installed" "$version" | sort -VC
}
# An adopted machine keeps its own unit for the kubelet, so its programs stay where they are.
machine_path=$PATH
destination_of() {
  # `kubeadm` is also a function.
  [ -e "$state/adopted" ] && (unset -f "$1" && PATH=$machine_path command -v "$1") || echo "/usr/local/bin/$1"
}
if changes_version; then
  for other in "$staging"/*; do [ "$other" = "$bin" ] || rm -rf "$other"; done
  PATH=$bin:$PATH
fi
