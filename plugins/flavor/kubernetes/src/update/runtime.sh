# shellcheck shell=sh disable=SC2154 # The earlier parts set the variables.
# Containers keep running while containerd restarts.
for program in $runtime_programs; do save "/usr/local/bin/$program"; done
save "$runtime_unit"
restore_on_failure containerd.service
install_runtime "$work"
hash -r
systemctl daemon-reload
systemctl restart containerd.service || { journalctl -u containerd -n 10 -o cat; exit 1; }
runc --version >/dev/null
# containerd also starts if its CRI plugin has failed.
plugins=$(ctr plugins ls | awk '$2 == "cri" { print $NF }' | sort -u)
[ "$plugins" = ok ] || { journalctl -u containerd -n 10 -o cat; refuse "the CRI plugin of containerd $containerd has failed"; }
forget_saved
rm -rf "$work"
