# shellcheck shell=sh # manager.rs defines write_files.
set -eu
umask 077
put() { printf %s "$2" | write_file "$1" 640 root:infrakit; }
digest() { cat /etc/infrakit/plugins.env /etc/infrakit/files/* 2>/dev/null | sha256sum; }

write_files
[ "$(digest)" != "$(cat /etc/infrakit/plugins.loaded 2>/dev/null)" ] || exit 0
sync
sockets=$(find /run/infrakit/plugins -type s)
systemctl restart infrakit-plugins
tries=0
for it in $sockets; do
    until [ -S "$it" ]; do
        [ $((tries += 1)) -lt 300 ] || { echo "the plugins do not start; see \`journalctl -u infrakit-plugins\`" >&2; exit 1; }
        sleep 0.2
    done
done
digest >/etc/infrakit/plugins.loaded
