# shellcheck shell=bash disable=SC2154,SC2016 # host.sh sets the variables. Other programs expand the quoted ones.
# Undoes what the built-in flavors and the boot service install. Something is removed only if this file names it, and the host lacked
# it at the claim. Volumes are never removed. Every step can be repeated, because a reset starts again after a failure or a reboot.

# Sets `paths`, `units`, `packages` and `links` to what a part installs.
select_part() {
    local unit
    case $1 in
        boot)
            units=(infrakit-boot infrakit-agent infrakit infrakit-plugins infrakit-backup.socket 'infrakit-backup@*' infrakit-firewall infrakit-mesh)
            packages=() links=ikmesh
            paths=(/var/lib/infrakit{,-backups,-boot,-plugins} /{etc,run,usr/lib}/infrakit /usr/bin/infrakit{,.new}
                /lib/systemd/system/infrakit{,-plugins}.service
                /lib/systemd/system/infrakit-backup{.socket,@.service} /etc/systemd/system/sockets.target.wants/infrakit-backup.socket
                /etc/sudoers.d/infrakit-admin /home/infrakit-admin/.ssh /etc/ssh/sshd_config.d/00-infrakit.conf
                /etc/systemd/system/nftables.service.d/infrakit.conf /etc/wireguard/ikmesh.conf) ;;
        swarm)
            units=(infrakit-gpus infrakit-reconnect) links='docker_gwbridge'
            packages=(docker.io docker-cli containerd docker-ce docker-ce-cli containerd.io)
            paths=(/etc/docker /etc/infrakit-gpus /etc/systemd/system/docker.service.d
                /etc/modules-load.d/swarm.conf /etc/sysctl.d/60-swarm-limits.conf) ;;
        kubernetes)
            units=(kubelet kubernetes-proxy-update kubernetes-proxy) packages=(containerd containernetworking-plugins conntrack haproxy)
            links='cni0|flannel.*|cilium_.*|vxlan.*calico|kube-.*'
            paths=(/etc/{kubernetes,cni,containerd} /opt/cni /var/lib/{kubelet,etcd,cni,infrakit-kubernetes} /var/log/{pods,containers,kubernetes-audit}
                /run/flannel /usr/local/bin/{kube{adm,let,ctl},.kube{adm,let,ctl}.new} /etc/sysctl.d/{zz-kubernetes,60-kubernetes-limits}.conf
                /usr/local/bin/{containerd{,-shim-runc-v2},ctr,runc}{,.new} /etc/systemd/system/containerd.service{,.d/kubernetes-runtime.conf}
                /etc/{modules-load.d,systemd/networkd.conf.d,systemd/system/containerd.service.d}/kubernetes.conf) ;;
    esac
    for unit in "${units[@]}"; do paths+=(/etc/systemd/system/{"$unit".service{,.d},multi-user.target.wants/"$unit".service}); done
}

# Docker's images, containers and state. Anything else in its directory may be a user's data, such as `volumes` or a `data-root`.
docker_state() {
    printf '%s\n' /var/lib/docker/{buildkit,containerd,containers,engine-id,fuse-overlayfs,image,network,overlay2,rootfs,runtimes,swarm,tmp,trust,vfs}
}

has() { command -v "$1" >/dev/null; }
had() { grep -qxF -- "$2" "$member/before/$1"; } # list, entry
only_new() { grep -vxFf "$member/before/$1" || [ $? = 1 ]; }
list_mounts() { findmnt -rno TARGET; }
list_packages() { ! has dpkg-query || dpkg-query -Wf '${db:Status-Status} ${Package}\n' | sed -n '/^not-installed /!s/.* //p'; }
list_holds() { ! has dpkg-query || dpkg-query -Wf '${db:Status-Want} ${Package}\n' | sed -n 's/^hold //p'; }

record_baseline() {
    local part path before=$member/before
    mkdir "$before"
    for part in boot swarm kubernetes; do
        select_part $part
        printf '%s\n' "${paths[@]}" >>"$before/roots"
        for path in "${paths[@]}"; do [[ ! -e $path && ! -L $path ]] || find -H "$path" -xdev -print0; done
    done >"$before/paths"
    # A runtime's data is too large to list, so all of it stays if there was any.
    [ ! -e /var/lib/docker ] || printf '%s\0' /var/lib/docker >>"$before/paths"
    path=/var/lib/containerd
    if [ -e $path ]; then
        printf '%s\0' $path{,/lost+found} >>"$before/paths"
        find -H $path -mindepth 1 ! -name lost+found -printf '%H\n' -quit
    fi >"$before/data"
    for path in $(docker_state); do [ ! -e "$path" ] || echo /var/lib/docker; done >>"$before/data"
    for path in /etc/{docker/daemon.json,containerd/{config,certs.d/*/hosts}.toml,modules-load.d/kubernetes.conf,fstab,hosts} \
        /etc/systemd/system/kubelet.service.d/10-kubeadm.conf; do
        [ ! -e "$path" ] || copy_below "$before" "$path" -p
    done
    # The programs are large, and are replaced by renaming, so a hard link preserves them.
    for path in /usr/local/bin/{kube{adm,let,ctl},containerd{,-shim-runc-v2},ctr,runc}; do
        [ ! -e "$path" ] || copy_below "$before" "$path" -al 2>/dev/null || copy_below "$before" "$path" -a
    done
    list_mounts >"$before/mounts"
    list_packages >"$before/packages"
    list_holds >"$before/holds"
    ls /sys/class/net >"$before/links"
}

# Takes what makes an adopted host a node out of its baseline, so that a reset removes it. The host's own software stays.
forget_membership() {
  local before=$member/before list
  grep -zvE '^/(etc/kubernetes|var/lib/(kubelet|etcd|cni|infrakit[^/]*)|run/flannel|etc/cni/net.d)/' "$before/paths" >"$before/kept" || :
  mv "$before/kept" "$before/paths"
  for list in mounts links; do
    grep -vE '^/(var/lib/kubelet/|run/netns/cni-)|^(cni0|veth|flannel|cilium_|vxlan.*calico|kube-|docker_gwbridge)' "$before/$list" >"$before/kept" || :
    mv "$before/kept" "$before/$list"
  done
}

# Debian 12's cp fails with `--parents` and an absolute path if it also preserves attributes.
copy_below() { # directory, absolute path, options of cp
    mkdir -p "$1${2%/*}" && cp "$3" "$2" "$1$2"
}

# A full disk or a power cut must not leave half of a file such as /etc/fstab.
replace() { # source, destination
    ! cmp -s "$1" "$2" || return 0
    mkdir -p "${2%/*}"
    cp -a --remove-destination "$1" "$2.infrakit-new"
    [ -L "$1" ] || sync "$2.infrakit-new"
    mv "$2.infrakit-new" "$2"
}

restore() { # copies in the baseline
    local copy
    for copy; do [ ! -e "$copy" ] || replace "$copy" "$(realpath -m "${copy#"$member/before"}")"; done
}

stop_units() {
    local unit
    for unit; do systemctl stop "$unit" 2>/dev/null || ! systemctl -q is-active "$unit" || { echo "cannot stop $unit"; return 1; }; done
}

# Deletes what is new at or below a path. New mounts below the path are unmounted first, and no other mount is entered.
remove_new() {
    local root=$1 real mounts listed mount skip=()
    [[ -e $root || -L $root ]] || return 0
    if [ -L "$root" ] && ! grep -qzxF "$root" "$member/before/paths"; then rm "$root"; return; fi
    real=$(realpath -m "$root")
    mounts=$(list_mounts | sort -r)
    while read -r listed; do
        printf -v mount %b "$listed"
        if [[ $mount = "$real"/* ]] && had mounts "$listed"; then
            # shellcheck disable=SC2001
            skip+=(-path "$(sed 's/[][*?\]/\\&/g' <<<"$root${mount#"$real"}")" -prune -o)
        elif [[ $mount = "$real"/* ]]; then
            # Propagation may have unmounted it already. Without -c and -i, umount waits for a volume's server, which may be gone.
            timeout -v -k 5 120 umount -ci "$mount" || ! list_mounts | grep -xF -- "$listed" >/dev/null || return
        elif [[ $real/ = "$mount"/* && $(grep -cxF "$listed" <<<"$mounts") -gt $(grep -cxF "$listed" "$member/before/mounts") ]]; then
            echo "keeping $root, which was mounted after the claim"
            return
        fi
    done <<<"$mounts"
    # A package that stays needs its files.
    { grep -shF "$root" /var/lib/dpkg/info/*.list || :; } | tr '\n' '\0' | sort -z - "$member/before/paths" >"$member/kept"
    find -H "$root" -xdev "${skip[@]}" -print0 | sort -z | comm -z -23 - "$member/kept" | sort -zr | xargs -0r rm -df --
}

# Prints the parts that the boot has begun to install. The answer is stored, because the reset deletes its evidence.
installed_parts() {
    local parts=
    if [ ! -e "$member/parts" ]; then
        if grep -qrsI 'infrakit_swarm\|infrakit_link=' /etc/docker/daemon.json /var/lib/infrakit-boot; then parts+=' swarm'; fi
        if [ -e /var/lib/infrakit-kubernetes ] || grep -qrsI infrakit-kubernetes /var/lib/infrakit-boot; then parts+=' kubernetes'; fi
        [ ! -e /var/lib/infrakit-boot ] || parts+=' boot'
        (lock && write_durably "$member/parts" "$parts")
    fi
    cat "$member/parts"
}

remove_docker_state() {
    local path volumes=/var/lib/docker/volumes
    for path in $(docker_state); do remove_new "$path"; done
    # Without a volume, only their index is left.
    if [[ -d $volumes && -z $(find -H $volumes -mindepth 1 ! -name metadata.db ! -name backingFsBlockDev -print -quit) ]]; then
        rm -f $volumes/{metadata.db,backingFsBlockDev}
    fi
    for path in /var/lib/docker{/plugins{/storage{/ingest,},/tmp,},/volumes,}; do
        grep -qzxF "$path" "$member/before/paths" || rmdir "$path" 2>/dev/null || :
    done
}

leave_swarm() {
    local root
    root=$(docker_root)
    if [ -e "$root/swarm/docker-state.json" ] && ! timeout 60 docker swarm leave --force; then
        # A broken engine, or a manager without a quorum, cannot leave.
        stop_units docker.socket docker
        remove_new "$root/swarm"
    fi
    if ! is_purged docker.io && ! is_purged docker-ce; then
        [ ! -e /etc/docker/infrakit-configured ] || : >"$member/restart-docker"
        had links docker_gwbridge || timeout 60 docker network rm docker_gwbridge 2>/dev/null || :
    else
        stop_units docker.socket docker
        had data /var/lib/docker || remove_docker_state
        links+='|docker0'
    fi
    restore "$member/before/etc/docker/daemon.json"
}

leave_kubernetes() {
    local tasks id tool line copy
    # Stopping containerd would leave the pods running.
    if has ctr && systemctl start containerd; then
        # containerd deletes the tasks itself. `ctr tasks delete --force` can hang.
        for _ in {1..30}; do
            tasks=$(timeout 30 ctr -n k8s.io tasks list -q)
            [ -n "$tasks" ] || break
            for id in $tasks; do timeout 10 ctr -n k8s.io tasks kill --signal KILL "$id" 2>/dev/null || :; done
            sleep 1
        done
        ctr -n k8s.io containers list -q | xargs -r ctr -n k8s.io containers delete
    fi
    stop_units kubepods.slice
    # A volume whose server is behind a Service needs kube-proxy's rules to write its last data.
    remove_new /var/lib/kubelet
    for id in /run/netns/cni-*; do [ ! -e "$id" ] || had mounts "$id" || ip netns delete "${id##*/}"; done
    # Other runtimes share the chains for host ports, so only the rules of Flannel's network, cbr0, are removed there.
    for tool in iptables ip6tables; do
        if has $tool-save && $tool-save | grep KUBE- >/dev/null; then
            $tool-save | grep -vE 'KUBE-|FLANNEL|CILIUM|cali[-:]|dnat name: \\"cbr0\\"' | $tool-restore
        fi
    done
    # The flavor writes a unit only on a host that has no containerd.
    copy=/etc/systemd/system/containerd.service
    if [ -e $copy ] && had roots $copy && ! grep -qzxF $copy "$member/before/paths"; then
        remove_containerd_state
        rm -f /etc/systemd/system/multi-user.target.wants/containerd.service
    fi
    restore "$member"/before/etc/{containerd/{config,certs.d/*/hosts}.toml,modules-load.d/*,systemd/system/kubelet.service.d/*}
    for copy in "$member"/before/usr/local/bin/*; do [[ ! -e $copy && ! -L $copy ]] || replace "$copy" "${copy#"$member/before"}"; done
    # Only the flavor's own changes are undone in these two files: swap that it has commented out, and the Node's name.
    if [ -s "$member/before/etc/fstab" ]; then
        edit /etc/fstab awk 'NR == FNR { if ($3 == "swap") old["#" $0] = $0; next } { print ($0 in old) ? old[$0] : $0 }' "$member/before/etc/fstab"
    fi
    if [ -s /var/lib/infrakit-kubernetes/done ]; then
        line="127.0.1.1 $(</var/lib/infrakit-kubernetes/done)"
        had etc/hosts "$line" || edit /etc/hosts grep -vxF "$line"
    fi
}

edit() { # file, filter
    cp -p "$1" "$member/edited"
    "${@:2}" "$1" >"$member/edited"
    replace "$member/edited" "$(realpath "$1")"
}

# Sets `purged` to the part's new packages, and the new packages that only they need.
select_packages() {
    local named all others
    purged=()
    has apt-get || return 0
    list_holds | only_new holds | sed -nE '/^(docker.io|docker-cli|docker-ce|docker-ce-cli|containerd|containerd.io|runc)$/p' | xargs -r apt-mark unhold
    mapfile -t named < <(list_packages | only_new packages | grep -xFf <(printf '%s\n' "${packages[@]}"))
    [ ${#named[@]} -gt 0 ] || return 0
    # The boot may have been stopped in the middle of an installation.
    dpkg --configure -a || :
    others=$(apt-get -s autoremove | awk '/^Remv/ { print $2 }') || :
    mapfile -t all < <(apt-get -s autoremove "${named[@]}" | awk '/^Remv/ { print $2 }' | only_new packages | grep -vxF "$others" |
        grep -xFf <(apt-mark showauto))
    if [[ $(dpkg --dry-run --force-remove-reinstreq --purge "${named[@]}" "${all[@]}" 2>&1) = *'dependency problems prevent'* ]]; then
        echo "keeping ${named[*]} with their data, because another package depends on them"
    else
        purged=("${named[@]}" "${all[@]}")
    fi
}

is_purged() { [[ " ${purged[*]} " = *" $1 "* ]]; }

remove_containerd_state() {
    stop_units containerd
    remove_new /run/containerd
    had data /var/lib/containerd || remove_new /var/lib/containerd
}

remove_packages() {
    [ ${#purged[@]} -gt 0 ] || return 0
    if is_purged containerd || is_purged containerd.io; then remove_containerd_state; fi
    # Unlike apt, dpkg never removes a package that depends on these. A purge of docker.io deletes /var/lib/docker, so that is hidden.
    unshare --mount sh -ec '[ ! -d /var/lib/docker ] || mount -rt tmpfs none /var/lib/docker; dpkg --force-remove-reinstreq --purge "$@"' \
        - "${purged[@]}"
}

# The routes would keep the host from reaching its former peers.
leave_mesh() {
    local priority
    [ -e /var/lib/infrakit-boot/mesh.sh ] || return 0
    for priority in 7701 7700 7702; do
        while ip rule delete priority $priority protocol kernel 2>/dev/null; do :; done
    done
    ip route flush table 7702 2>/dev/null || :
    rm -f /etc/wireguard/ikmesh.conf
}

delete_link() { # name
    local port
    # A bridge's ports lead to containers' namespaces, whose links the kernel removes only when nothing refers to the namespace.
    for port in "/sys/class/net/$1"/brif/*; do had links "${port##*/}" || ip link delete "${port##*/}" 2>/dev/null || :; done
    ip link delete "$1"
}

reset_host() {
    local parts part path link
    export DEBIAN_FRONTEND=noninteractive
    echo "infrakit: resetting the host"
    # Stopping infrakit-boot spares its children.
    systemctl kill infrakit-boot 2>/dev/null || :
    stop_units infrakit-ssh-boot infrakit-boot infrakit-agent
    rm -f /etc/systemd/system/multi-user.target.wants/infrakit-{boot,agent}.service
    parts=$(installed_parts)
    # The agent has the earlier state of every file and sysctl that it has changed.
    if [[ -e /var/lib/infrakit-boot/step-agent-record && -x /var/lib/infrakit-boot/infrakit ]]; then
        /var/lib/infrakit-boot/infrakit agent undo || echo "some files or sysctls keep the values that the agent has set"
        rm /var/lib/infrakit-boot/step-agent-record
    fi
    rm -f /var/lib/infrakit-boot/step-agent-{network,access,components,packages,system,deferred,deferred-found,deferred-failed,log,failure-log}
    rm -f /var/lib/infrakit-boot/step-logins{,.lock,.seen}
    [ ! -e "$member/reset" ] || { sh -e "$member/reset"; rm "$member/reset"; }
    for part in $parts; do
        select_part "$part"
        stop_units "${units[@]}"
        if [ "$part" = boot ]; then leave_mesh; else select_packages; "leave_$part"; remove_packages; fi
        # An older plugin may have made the claim. What is new is unknown for a path that it did not record.
        for path in "${paths[@]}"; do ! had roots "$path" || remove_new "$path"; done
        for link in /sys/class/net/*; do
            [[ ! -e $link || ! ${link##*/} =~ ^($links)$ ]] || had links "${link##*/}" || delete_link "${link##*/}"
        done
    done
    # `cluster delete` renews this timer until the boot's files are gone.
    stop_units 'infrakit-resume-*.timer'
    systemctl daemon-reload
    # A runtime that was there before reads its own settings again. Neither command stops its containers.
    if [[ $parts = *kubernetes* ]]; then systemctl try-restart containerd 2>/dev/null || :; fi
    if [[ $parts = *swarm* ]]; then systemctl reload-or-restart docker 2>/dev/null || :; fi
    # A reload does not undo a proxy, or settings such as data-root. The flavor has restarted this engine too.
    if [ -e "$member/restart-docker" ] && has dockerd; then
        systemctl reset-failed docker docker.socket 2>/dev/null || :
        systemctl restart docker
    fi
    sync -f /etc /usr /var/lib
    echo "infrakit: the host is reset"
}
