# shellcheck shell=bash
# The functions that the plugin calls on a host, as root and with `set -e`. This file, reset.sh and probe.sh only define things.
#
#   record    VERSION JOB HOST JSON, where JOB is free, boot or reset
#   copies/   the records of all hosts
#   member/   the scripts and the log of the current claim, and the host's state before it
state=/var/lib/infrakit-ssh
member=$state/member
# This directory is empty after a reboot.
runtime=/run/infrakit-ssh
export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin

# Locks the state until the request ends, and sets `record`, `version` and `job`.
lock() {
    umask 077
    [ -d $state/copies ] || { mkdir -p $state/copies; sync $state /var/lib; }
    exec 9>$state/lock
    flock -w 6 9 || { echo "$state/lock is held"; return 1; }
    read_record
}

read_record() {
    record='' version=0 job=free
    [ -e $state/record ] || return 0
    read -r record <$state/record || record=damaged
    read -r version job _ <<<"$record"
}

write_durably() { # file, line
    # A member that has filled its disk must still be destroyed.
    cat <<<"$2" >$state/new || { rm -f $member/reserve; cat <<<"$2" >$state/new; }
    sync $state/new
    mv $state/new "$1"
    sync "${1%/*}"
}

# The engine is not asked, because it may be stopped or hang, and a request would start it.
docker_root() {
    local key='"data-root"[[:space:]]*:[[:space:]]*"([^"]+)"' flag=' (--data-root|--graph|-g)[= ]+(/[^[:space:]]+)' flags
    local files=(/etc/systemd/system/docker.service{.d/*.conf,} /etc/default/docker /lib/systemd/system/docker.service)
    if [[ -s /run/docker.pid && -d /proc/$(</run/docker.pid) ]]; then files=("/proc/$(</run/docker.pid)/cmdline"); fi
    flags=$(grep -ahsv '^[[:space:]]*#' "${files[@]}" | tr "\\0\\t\"'" ' ') || :
    if [[ -e /etc/docker/daemon.json && $(</etc/docker/daemon.json) =~ $key || $flags =~ $flag ]]; then
        echo "${BASH_REMATCH[-1]}"
    else
        echo /var/lib/docker
    fi
}

# Prints why the host cannot be claimed. Files also reveal a cluster whose daemons are stopped.
obstacle() {
    local path
    [ -d /run/systemd/system ] || { echo "obstacle it does not run systemd; remove it from the hosts file"; return; }
    for path in {"$(docker_root)",/var/snap/docker/common/var-lib-docker}/swarm/docker-state.json \
        /etc/kubernetes/{kubelet.conf,admin.conf,ssl/kube-node.pem} /var/lib/kubelet/{kubeconfig,pki/kubelet-client-current.pem,pods/*} \
        /var/lib/etcd/{,*/}member /var/lib/rancher/{k3s,rke2}/{agent,server/db} /var/lib/k0s/bin /var/snap/microk8s/current \
        /var/lib/infrakit{,-boot}/*; do
        [ -e "$path" ] || continue
        echo "obstacle it already belongs to a cluster, because $path exists; remove it from the hosts file," \
            "or adopt that cluster with \`infrakit cluster init FILE --from-cluster ssh://USER@HOST\`"
        return
    done
}

# Runs a job in a unit, which outlives the session. systemd refuses a second unit of one name.
start_job() { # options of systemd-run
    # The job may be reading the old file.
    { declare -p state member runtime; declare -f; echo "run_$job"; } >$state/new
    mv "$state/new" "$member/$job.job"
    systemd-run --quiet --collect --no-block --unit "infrakit-ssh-$job" --uid root "$@" bash "$member/$job.job" 2>"$member/error" ||
        [ -e "/run/systemd/transient/infrakit-ssh-$job.service" ] || { cat "$member/error"; return 1; }
}

# As with cloud-init, the script runs once. The built-in flavors continue after a reboot by themselves.
run_boot() {
    mv $member/boot $member/boot.started && sync $member || return
    $member/boot.started >>$member/log 2>&1
    echo $? >$member/boot.exit
    rm $member/boot.started
}

run_reset() {
    (set -e -o pipefail; reset_host) 2>&1 | tee -a $member/log | tail -n 1 >$member/reset.last
    local status=${PIPESTATUS[0]}
    # Without the lock, a request could find neither a result nor the unit, and start a reset that outlasts the claim.
    lock || return
    mv $member/reset.last $member/reset.error
    echo "$status" >$member/reset.exit
}

# Starts the job that the record calls for, and prints the host's state.
resume() {
    local file line status=''
    [ -z "$record" ] || echo "record $record"
    [ ! -s "$member/$job.exit" ] || { read -r status <"$member/$job.exit"; echo "$job-exit $status"; }
    case $job in
        free)
            [ ! -e $member ] || rm -rf --one-file-system $member
            obstacle ;;
        boot)
            # A reboot that has not happened in this time has failed.
            [[ ! -e $runtime/restarting || -z $(find $runtime/restarting -mmin -10) ]] || echo "restarting true"
            [ ! -s $member/boot ] || start_job --remain-after-exit -p TimeoutStopSec=10 ;;
        reset)
            if [ "${status:-0}" != 0 ]; then echo "reset-error exit status $status: $(<$member/reset.error)"; fi
            if [[ -z $status || $status != 0 && -z $(find $member/reset.exit -newermt '10 seconds ago') ]]; then
                [ -e /run/systemd/transient/infrakit-ssh-reset.service ] || start_job -p RuntimeMaxSec=30min
            fi ;;
    esac
    for file in "$state"/copies/*; do
        if [ -s "$file" ] && read -r line <"$file"; then echo "copy $line"; fi
    done
}

report() {
    lock
    resume
}

new_member() {
  rm -rf --one-file-system $member
  mkdir $member
  : >$member/log
  head -c 1M /dev/zero >$member/reserve
  record_baseline
}

adopt() { # expected version, record, the part that the host runs
  lock
  [[ $version = "$1" && $job = free ]] || { resume; return; }
  new_member
  forget_membership
  echo "$3 boot" >$member/parts
  find $member ! -type l -exec sync {} +
  write_durably $state/record "$2"
  read_record
  resume
}

swap() { # expected version, record, boot script, reset script
    local next
    lock
    [ "$version" = "$1" ] || { resume; return; }
    read -r _ next _ <<<"$2"
    [ "$next" != reset ] || rm -f $member/reserve
    if [[ $job = free && $next = boot ]]; then
        [ -z "$(obstacle)" ] || { resume; return; }
        new_member
    printf %s "$3" >$member/boot
    printf %s "$4" >$member/reset
    chmod 700 $member/boot
        find $member ! -type l -exec sync {} +
    fi
    write_durably $state/record "$2"
    read_record
    resume
}

# Starts the container runtime and the kubelet if they are merely stopped. Otherwise, or if they do not start, it reboots the host.
run_restart() {
    local unit stopped=()
    for unit in containerd docker kubelet; do
        systemctl -q is-enabled $unit 2>/dev/null || continue
        case $(systemctl is-active $unit) in inactive | failed) stopped+=("$unit") ;; esac
    done
    if [ ${#stopped[@]} -gt 0 ]; then
        echo "infrakit: starting ${stopped[*]}"
        systemctl reset-failed "${stopped[@]}" docker.socket 2>/dev/null
        if timeout 120 systemctl start "${stopped[@]}"; then rm $runtime/restarting; return; fi
    fi
    echo "infrakit: rebooting"
    # The leader may run on this host, and has to record the restart, or its successor would repeat it.
    sleep 3
    systemctl reboot --ignore-inhibitors
} >>$member/log 2>&1

restart() { # expected version
    lock
    [[ $version = "$1" && $job = boot ]] || { echo "the host's claim has changed"; return 1; }
    mkdir -p $runtime
    touch $runtime/restarting
    job=restart start_job || { rm $runtime/restarting; return 1; }
}

store_copies() { # records
    local copy host new old
    lock
    for copy; do
        read -r new _ host _ <<<"$copy"
        old=0
        [ ! -s "$state/copies/$host" ] || read -r old _ <"$state/copies/$host"
        [ "$new" -le "$old" ] || write_durably "$state/copies/$host" "$copy"
    done
    resume
}

print_log() {
    tail -c 262144 $member/log | base64 -w 0
}
