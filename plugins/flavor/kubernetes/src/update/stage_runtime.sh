# shellcheck shell=sh disable=SC2154 # common.sh and update.rs set the variables.
# As at boot, a containerd from the machine's image stays while it is new enough.
[ -e "$runtime_unit" ] || [ -e "$state/installed-containerd-package" ] || needs_runtime || exit 0
work=$state/runtime-$containerd-$runc
if [ -e "$runtime_unit" ] && [ ! -e "$state/before-containerd" ] &&
  present_containerd | grep -qE "^$containerd([^0-9]|\$)" &&
  runc --version | grep -qE "^runc version $runc([^0-9]|\$)"; then
  exit 0
fi
if [ ! -e "$work/complete" ]; then
  rm -rf "$state"/runtime-*
  fetch_runtime "$work"
  sync -f "$work"
  : >"$work/complete"
fi
