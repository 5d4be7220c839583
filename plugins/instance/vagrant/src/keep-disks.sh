#!/bin/sh
# Detaches the disks that `vagrant up` did not create, because `vagrant destroy` deletes all disks of a VirtualBox or libvirt machine.
# It runs in the machine's directory. A machine without such disks is not changed, and a failure prevents the destruction.
set -eu
export LC_ALL=C

# A time of a file, given the formats of GNU's and of BSD's stat. Zero if it is unknown.
file_time() {
    { stat -c "$1" "$3" || stat -f "$2" "$3"; } 2>/dev/null | grep -x '[0-9][0-9]*' || echo 0
}

machine_field() {
    printf '%s\n' "$info" | sed -n "s/^$1=\"\(.*\)\"\$/\1/p"
}

medium_field() {
    printf '%s\n' "$media" | sed -n "/^UUID: *$1\$/,/^\$/s/^$2: *//p"
}

# After a snapshot, the attached medium is a descendant of the one that was created with the machine.
is_own_medium() {
    path=$(medium_field "$1" Location)
    [ -n "$path" ] || return 1
    parent=$(medium_field "$1" 'Parent UUID')
    born=$(file_time %W %B "$path")
    if [ "$born" = 0 ]; then
        [ "$(dirname "$path")" != "$(dirname "$(machine_field CfgFile)")" ] || return 0
    elif [ "$born" -ge "$began" ] && [ "$born" -le "$ended" ]; then
        return 0
    fi
    is_own_medium "$parent"
}

keep_virtualbox_disks() {
    command -v VBoxManage >/dev/null || return 0
    machines=$(VBoxManage list vms)
    case $machines in *"{$1}"*) ;; *) return 0 ;; esac
    info=$(VBoxManage showvminfo "$1" --machinereadable)
    media=$(VBoxManage list hdds)
    state=$(machine_field VMState)
    began=$(file_time %Y %m boot.sh)
    ended=$(date +%s)
    # Docker's InfraKit wrote `tags` when the machine was up.
    for marker in tags ended; do
        [ ! -e $marker ] || ended=$(file_time %Y %m $marker)
    done
    printf '%s\n' "$info" | sed -n 's/^"\(.*\)-ImageUUID-\([0-9]*\)-\([0-9]*\)"="\(.*\)"$/\4 \2 \3 \1/p' |
        while read -r medium port device controller; do
            # A DVD is not among the hard disks.
            if [ -z "$(medium_field "$medium" Location)" ] || is_own_medium "$medium"; then continue; fi
            if [ -n "$(machine_field SnapshotUUID)" ] && [ "$(medium_field "$medium" 'Parent UUID')" != base ]; then
                echo "the disk at port $port of $controller would be deleted with the machine's snapshots; delete the snapshots first"
                exit 1
            fi
            case $state in
            poweroff | aborted) ;;
            *saved) VBoxManage discardstate "$1" ;;
            *) VBoxManage controlvm "$1" poweroff ;;
            esac
            state=poweroff
            VBoxManage storageattach "$1" --storagectl "$controller" --port "$port" --device "$device" --medium none
        done
}

libvirt() {
    virsh --connect "${LIBVIRT_DEFAULT_URI:-qemu:///system}" "$@"
}

# vagrant-libvirt gives its disks an alias. Its older versions only name them after the domain.
foreign_targets() {
    xml=$(libvirt dumpxml "$@") || return
    printf '%s\n' "$xml" | awk -F "[<>']" '
        $2 == "name" && !name { name = $3 }
        /<disk / { is_disk = /device=.disk./; is_named = is_aliased = 0 }
        /<source / && (index($3, "/" name ".img") || $3 ~ "/" name "(_[0-9]+|-[a-z]d[a-z]+)[.]") { is_named = 1 }
        /<target dev=/ { target = $3 }
        /<alias name=.ua-(box|disk)-volume-/ { is_aliased = has_aliases = 1 }
        /<\/disk>/ && is_disk && !is_aliased { named[target] = is_named }
        END { for (target in named) if (has_aliases || !named[target]) print target }'
}

keep_libvirt_disks() {
    # The machine may be gone, or its Vagrantfile may name another connection.
    libvirt list --all --uuid 2>/dev/null | grep -qF "$1" || return 0
    live=$(foreign_targets "$1")
    persistent=$(foreign_targets "$1" --inactive)
    [ -n "$live$persistent" ] || return 0
    # A guest can refuse to release a disk. Powering it off also drops the disks that are not persistent.
    [ "$(libvirt domstate "$1")" = 'shut off' ] || libvirt destroy "$1"
    for target in $persistent; do
        libvirt detach-disk "$1" "$target" --config
    done
}

for file in .vagrant/machines/*/*/id; do
    [ -s "$file" ] || continue
    case $file in
    */virtualbox/id) keep_virtualbox_disks "$(cat "$file")" ;;
    */libvirt/id) keep_libvirt_disks "$(cat "$file")" ;;
    esac
done
