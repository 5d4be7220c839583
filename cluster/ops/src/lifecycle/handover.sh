# shellcheck shell=sh # The seed's side of the hand-over; see handover.rs.
set -eu
umask 077
cd /var/lib/infrakit-boot 2>/dev/null || exit 0
# A command of an interrupted `cluster create` may still be running.
exec 9>step-lock
flock 9

# Prints lines of a key and a value, and then the end of the log.
probe() {
    [ -e token ] && [ -e /etc/systemd/system/infrakit-boot.service ] || return 0
    echo "token $(cat token)"
    echo "architecture $(uname -m)"
    echo "addresses $(hostname -I)"
    for it in uploaded infrakit finished failed step-revoked step-awaits-fencing; do [ ! -e $it ] || echo "$it yes"; done
    # The tokens of the machines that wait for this one are valid for 75 minutes.
    [ ! -e step-own-manager ] || [ -z "$(find step-founding -mmin +45 2>/dev/null)" ] || echo "late yes"
    echo "step $(sed -n 's/^infrakit: step //p' log 2>/dev/null | tail -n 1)"
    echo "unit $(systemctl is-active infrakit-boot)"
    [ ! -e log ] || tail -n 12 log | sed 's/^/log /'
}

# The stub runs the program as soon as it has its final name.
start() {
    [ ! -e infrakit ] || return 0
    ./uploaded version >/dev/null || { rm uploaded; exit 1; }
    systemctl stop infrakit-boot
    write_files
    sync
    mv uploaded infrakit
    sync .
}

resume() {
    # A retry does not count as a reboot.
    [ ! -e failed ] || grep -Lx 'done' step-[0-9]*-state | xargs rm -f failed
    touch step-resumed
    [ ! -e step-founding ] || [ ! -e step-own-manager ] || systemctl --no-block start infrakit
    systemctl start infrakit-boot
}

commit() {
    [ ! -e step-state ] && [ ! -e step-claimed-state ] && [ ! -e step-revoked ] || return 0
    write_files
    sync step-new-state step-state-key
    mv step-new-state step-state
    sync .
}

# The manager's step claims the state by renaming it, so only one of the two succeeds. Until the seed lets other machines join, its
# manager is the only one, and can be stopped for good.
revoke() {
    touch step-revoked
    rm -f step-state
    mv step-founding step-given-up 2>/dev/null || :
    sync .
    if [ -e step-given-up ] && [ -e step-own-manager ]; then systemctl -q disable --now infrakit infrakit-plugins; fi
    [ -e step-claimed-state ] && [ ! -e step-given-up ] || echo revoked
}
