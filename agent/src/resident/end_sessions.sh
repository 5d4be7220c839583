# shellcheck shell=sh disable=SC2154 # machine.rs sets file and removed.
# Ends the SSH connections that have logged in with a removed key. Only sshd's log says which key a connection has used, so a
# connection that is no longer in the log ends too.
account=$(stat -c %U "${file%/.ssh/*}") || exit
journalctl --sync 2>/dev/null
login_of() { journalctl -qb -o cat "_PID=$1" 2>/dev/null | grep '^Accepted ' | tail -n 1; }
# OpenSSH 9.8 has renamed the process.
grep -lazE "^sshd(-session)?: $account( |@|\$)" /proc/[0-9]*/cmdline 2>/dev/null | cut -d / -f 3 | while read -r pid; do
  # A container can have an sshd and an account of the same name.
  [ "$(readlink "/proc/$pid/ns/pid")" = "$(readlink /proc/self/ns/pid)" ] || continue
  login=$(login_of "$pid")
  [ -n "$login" ] || login=$(login_of "$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$pid/status")")
  if [ -z "$login" ] || printf '%s\n' "$login" | grep -qF "$removed"; then echo "$pid"; fi
done | { pids=$(cat); for pid in $pids; do kill "$pid" 2>/dev/null || :; done; }
