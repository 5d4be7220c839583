# shellcheck shell=sh disable=SC2034 # The orchestrator's script follows, and uses the variables.
set -eu
# A repair continues if the operator's connection breaks.
trap '' HUP PIPE
boot=/var/lib/infrakit-boot
snapshot=$boot/step-snapshot
fail() { echo "$*" >&2; exit 1; }

within() { # seconds, command
    deadline=$(($(date +%s) + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || return 1
        sleep 0.5
    done
}

# The agent of a surviving worker knows only the old managers. It learns the other new ones from this one.
redirect_agent() { # address
    case $1 in *:*) set -- "[$1]" ;; esac
    [ ! -e $boot/managers ] || echo "$1:7701" >$boot/managers
    # The new manager's host may be no peer yet. The agent adds it.
    if [ -e /etc/wireguard/ikmesh.conf ] && ! is_peer "$1"; then
        systemctl try-restart infrakit-agent
        within 60 is_peer "$1" || fail "the agent has not added $1 to the mesh; see journalctl -u infrakit-agent"
    fi
}

is_peer() { ip route get "$1" | grep -qw ikmesh; }

# Only a leader answers this.
has_leader() { timeout 5 /usr/bin/infrakit --host /var/lib/infrakit/manager.sock secret ls; }
is_working() { has_leader && has_quorum; }

examine() {
    # This is longer than an election.
    if within 20 is_working; then echo working
    elif [ -e $boot/finished ] && [ -d /var/lib/infrakit/db ] && has_data; then
        if has_quorum >/dev/null 2>&1; then echo voting; else echo intact; fi
    else echo empty; fi
}

# The manager starts last, so an interrupted recovery never looks finished.
recover() {
    exec 9>/run/infrakit-repair.lock
    flock 9
    systemctl stop infrakit
    force_quorum
    within 180 has_quorum || fail "the orchestrator has not started again"
    cd /var/lib/infrakit
    runuser -u infrakit -- /usr/bin/infrakit recover --data-dir "$PWD" --force --yes >/dev/null
    systemctl reset-failed infrakit 2>/dev/null || :
    systemctl -q enable --now infrakit-plugins infrakit
    within 60 has_leader || fail "the manager has not started again; see journalctl -u infrakit"
}

# Prints the data that only this machine has. Without the line `complete`, there may be more.
inspect() {
    [ ! -e $boot/step-retired ] || echo retired
    if [ -e $boot/step-awaits-fencing ] && [ ! -e $boot/step-fenced ]; then
        # The seed of a restore that was given up has run no workload.
        echo complete
    elif volumes=$(list_volumes 2>/dev/null); then
        printf '%s\n' "$volumes" | sort -u | sed -n 's/^./holds &/p'
        echo complete
    fi
}

# Ends this machine's part in the cluster, also after a reboot. Its volumes stay.
retire() {
    systemctl kill -s KILL infrakit-boot 2>/dev/null || :
    for it in infrakit-boot infrakit-agent infrakit-plugins infrakit; do
        systemctl -q disable --now $it 2>/dev/null || ! systemctl -q is-active $it || fail "cannot stop $it"
    done
    stop_orchestrator
    touch $boot/step-retired
    sync
}

# On the seed of a restore, when its packages are installed. Two control planes must never run at the same time.
await_fencing() {
    touch $boot/step-awaits-fencing
    until [ -e $boot/step-fenced ]; do sleep 0.2; done
}
