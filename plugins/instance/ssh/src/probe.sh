# shellcheck shell=bash disable=SC2154 # host.sh sets the variables.
# Runs a flavor's script, which checks that this host could boot a new member. See probe.rs.

# Prints the flavors' programs that a reset would remove, and that a boot would therefore have to install.
removed_programs() {
    local program package
    [ -d "$member/before" ] || return 0
    for program in dockerd containerd; do
        package=$(dpkg-query -S "*/usr/*bin/$program" 2>/dev/null | cut -d : -f 1 | head -n 1)
        [ -z "$package" ] || had packages "$package" || echo $program
    done
    for program in /usr/local/bin/{kube{adm,let,ctl},containerd}; do
        [ ! -e "$program" ] || cmp -s "$program" "$member/before$program" || echo "${program##*/}"
    done
}

run_probe() { # directory
    cd /var/tmp || return
    INFRAKIT_REMOVED_PROGRAMS=" $(removed_programs | xargs) " timeout -v 240 sh "$1/script" 2>&1 | tail -n 1 >"$1/output"
    echo "${PIPESTATUS[0]}" >"$1/exit"
}

# Starts the script unless it has a recent result, and prints `running`, `passed`, or `failed` with the script's last line.
probe() { # the script's digest, the script
    local directory=$runtime/probe-$1
    lock
    mkdir -p "$runtime"
    find "$runtime" -maxdepth 1 -name 'probe-*' -mmin +10 -exec rm -r {} +
    if [[ -s $directory/exit && $(<"$directory/exit") != 0 && -z $(find "$directory/exit" -mmin -1) ]]; then rm -r "$directory"; fi
    if [ ! -e "$directory" ]; then
        mkdir "$directory"
        printf %s "$2" >"$directory/script"
        { declare -p member; declare -f; echo "run_probe $directory"; } >"$directory/job"
        # A download can outlast the request. systemd deletes the unit's temporary files.
        systemd-run --quiet --collect --no-block -p PrivateTmp=yes --setenv=LC_ALL=C bash "$directory/job" || { rm -r "$directory"; return 1; }
    fi
    if [ ! -s "$directory/exit" ]; then
        echo running
    elif [ "$(<"$directory/exit")" = 0 ]; then
        echo passed
    else
        echo "failed $(<"$directory/output")"
    fi
}
