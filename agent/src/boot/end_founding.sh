# shellcheck shell=sh disable=SC2154 # manager.rs sets the variables.
set -eu
cd "$INFRAKIT_BOOT_DIR"
[ -e step-founded ] || mv step-founding step-founded || { echo "the creation was cancelled; delete the cluster" >&2; exit 78; }
sync .
tries=0
# The status 4 means that an earlier attempt has removed it.
until /usr/bin/infrakit --host "$socket" var rm "$variable" || [ $? = 4 ]; do
  [ $((tries += 1)) -lt 30 ] || exit 1
  sleep 1
done
