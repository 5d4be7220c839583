# shellcheck shell=sh disable=SC2154 # daemon_config.rs sets expected.
# Docker only logs that it has rejected a reload, and would then fail at its next start. It adds a slash to the URL of a mirror.
tries=0
while :; do
  present=$(docker info --format '{{range .Labels}}{{println .}}{{end}}{{range .RegistryConfig.Mirrors}}{{println .}}{{end}}' | sed 's,/*$,,')
  missing=$(printf '%s\n' "$expected" | grep -vxF -e "$present" -e '') || exit 0
  [ $((tries += 1)) -lt 50 ] || { echo "Docker Engine did not accept $missing; see \`journalctl -u docker\`" >&2; exit 1; }
  sleep 0.2
done
