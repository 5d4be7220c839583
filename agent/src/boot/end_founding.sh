# shellcheck shell=sh disable=SC2154 # manager.rs sets the variables.
set -eu
cd "$INFRAKIT_BOOT_DIR"
# Each run of `cluster create` touches step-resumed, and then looks for another creation of this cluster for up to four minutes.
touch step-resumed
while [ -e step-founding ] && [ ! -e step-fenced ]; do
  [ -z "$(find step-resumed -mmin +5)" ] || { echo "the command cluster create has not released this machine; run it again" >&2; exit 78; }
  sleep 0.2
done
[ -e step-founded ] || mv step-founding step-founded || { echo "the creation was cancelled; delete the cluster" >&2; exit 78; }
sync .
tries=0
# The status 4 means that an earlier attempt has removed it.
until /usr/bin/infrakit --host "$socket" var rm "$variable" || [ $? = 4 ]; do
  [ $((tries += 1)) -lt 30 ] || exit 1
  sleep 1
done
