# shellcheck shell=sh disable=SC2034,SC2154 # scripts.rs sets `cluster` and `user`.
set -eu
export LC_ALL=C PATH="$PATH:/usr/local/bin:/usr/sbin:/sbin:/snap/bin"
boot=/var/lib/infrakit-boot
# Ends the line of the managers' key in authorized_keys.
key_mark=infrakit-managers-of-$cluster
authorized_keys=$(getent passwd "$user" | cut -d: -f6)/.ssh/authorized_keys
# The script of an interrupted command may still be running.
exec 9>/run/infrakit-adoption.lock
flock -w 600 9

has() { command -v "$1" >/dev/null; }
list_holds() { ! has apt-mark || apt-mark showhold; }
