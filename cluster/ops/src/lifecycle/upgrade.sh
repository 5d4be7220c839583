# shellcheck shell=sh # It follows repair/common.sh. upgrade.rs defines put_units.
program=/usr/bin/infrakit units='infrakit-plugins infrakit'
put() { printf %s "$2" | write_file "$1" "$3"; }
# An upgrade whose command was interrupted may still be running.
exec 9>/run/infrakit-repair.lock
flock 9

# Prints the architecture, and the digest of each unit's running program.
probe() {
    uname -m
    for it in $units; do sha256sum <"/proc/$(systemctl show -p MainPID --value "$it")/exe" | cut -c-64; done
}

has_crashed() {
    for it in $units; do
        [ "$(systemctl show -p NRestarts --value "$it")" = 0 ] && systemctl -q is-active "$it" || return 0
    done
    return 1
}
serves() { for it in $sockets; do [ -S "$it" ] || return; done; has_leader; }
has_settled() { has_crashed || serves; }

# shellcheck disable=SC2086 # Lists of words.
restart() {
    sync
    systemctl stop $units
    systemctl reset-failed $units 2>/dev/null || :
    rm -f $sockets
    # The pause catches a program that fails soon after its start.
    systemctl start $units && within 60 has_settled && sleep 5 && ! has_crashed && within 20 serves
}

upgrade() {
    $program.next version >/dev/null || { rm $program.next; fail "the new program does not run here, so the old one stays"; }
    sockets=$(find /run/infrakit/plugins -type s ! -name 'group*') began=$(date +%s)
    # After an interruption, the file may be the new program already.
    install -m 755 "/proc/$(systemctl show -p MainPID --value infrakit)/exe" $program.previous
    sync $program.previous
    mv $program.next $program
    if ! restart 2>/dev/null; then
        log=$(journalctl -q -t infrakit --since "@$began" -n 6 -o cat || :)
        mv $program.previous $program
        if restart 2>/dev/null; then result='the old program runs again'; else result='the old program does not start either'; fi
        fail "$log
$result"
    fi
}

# The services use new units from their next start.
install_units() {
    put_units
    systemctl -q enable --now infrakit-backup.socket
}
