# shellcheck shell=sh # Stops the manager on a control-plane machine for as long as a command keeps renewing a timer; see fencing.rs.
trap '' HUP PIPE
exec 9>/run/infrakit-fencing.lock
flock 9

# A unit that is not enabled belongs to a machine that was retired or reset, or whose boot starts it.
start='systemctl -q is-enabled infrakit-boot && systemctl start --no-block infrakit-boot
systemctl -q is-enabled infrakit && systemctl start --no-block infrakit-plugins infrakit; :'

timers() { systemctl list-units --plain --no-legend 'infrakit-resume-*.timer' | cut -d' ' -f1; }

renew() {
    # A host that has been reset meanwhile gets no new timer.
    [ -e /usr/bin/infrakit ] || [ -e /var/lib/infrakit-boot ] || return 0
    earlier=$(timers)
    systemd-run -q --collect --unit "infrakit-resume-$$" --on-active=90 --timer-property=AccuracySec=1s sh -c "$start" || return
    for it in $earlier; do systemctl stop "$it"; done
}

# A booting machine must not start its manager afterwards, so the boot's scripts are ended too.
stop() {
    renew || return
    systemctl kill -s KILL infrakit-boot
    for it in infrakit-boot infrakit-plugins infrakit; do systemctl stop $it; done
    :
}

resume() {
    sh -c "$start"
    for it in $(timers); do systemctl stop "$it"; done
}
