# shellcheck shell=sh
# Restarts a manager's plugins, and waits until they serve again. Plugins that were stopped read their files when they start.
set -eu
directory=/run/infrakit/plugins
property() { systemctl show -p "$1" --value infrakit-plugins; }
fail() { echo "the plugins do not start; see \`journalctl -u infrakit-plugins\`" >&2; exit 1; }

# A file that somebody had deleted belongs to root.
[ ! -d /etc/infrakit/files ] || chgrp -R infrakit /etc/infrakit/files
[ "$(property ActiveState)" != inactive ] || exit 0
# After a failed start, no socket is left, but every manager has the plugin `vanilla`.
sockets="$directory/vanilla $(find $directory -type s ! -name 'group*' || :)"
systemctl reset-failed infrakit-plugins || :
# systemd completes this job even if the agent is stopped meanwhile.
systemctl restart infrakit-plugins
tries=0
for it in $sockets; do
    until [ -S "$it" ]; do
        if [ $((tries += 1)) -gt 300 ] || [ "$(property NRestarts)" != 0 ]; then fail; fi
        sleep 0.1
    done
done
sleep 0.5
[ "$(property SubState),$(property NRestarts)" = running,0 ] || fail
