# shellcheck shell=sh disable=SC2154 # common.sh and install.rs set the variables.
needs_runtime || { echo "keeping containerd $(present_containerd)"; exit 0; }
write_file "$state/installing-runtime" </dev/null
fetch_runtime "$state/runtime"
install_runtime "$state/runtime"
rm -r "$state/runtime" "$state/installing-runtime"
