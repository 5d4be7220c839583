# shellcheck shell=sh disable=SC2154 # demo.ikt sets the variables.

step() { printf '\n== %s\n' "$1"; }

new_key() { # comment
    if command -v ssh-keygen >/dev/null; then
        rm -f "$dir/$1" "$dir/$1.pub"
        ssh-keygen -q -t ed25519 -N '' -C "$1" -f "$dir/$1"
        cat "$dir/$1.pub"
    else
        echo "$1-$(date +%s)"
    fi
}

# Waits until this many guests show the key, and no guest shows another. Prints each change.
await_guests() { # count, key
    deadline=$(($(date +%s) + 900)) shown=
    while :; do
        kill -0 "$cluster" 2>/dev/null || fail "the cluster has stopped" "see $dir/cluster.log"
        [ "$(date +%s)" -lt "$deadline" ] || fail "the guests did not show the key within 15 minutes" "see $dir/cluster.log"
        keys=$(show_keys)
        [ "$keys" = "$shown" ] || printf '%s\n\n' "$keys"
        shown=$keys
        if [ "$(echo "$keys" | grep -cF -- "$2")" = "$1" ] && [ "$(echo "$keys" | wc -l)" = "$1" ]; then return; fi
        sleep 2
    done
}

need infrakit qemu-system-x86_64 curl
mkdir -p "$dir"

step "1. Build an image"
first=$(new_key first-key)
build_image "$first"

step "2. Boot three machines from it"
printf '%s\n' "$vms" >"$dir/vms.yaml"
printf '%s\n' "$diskless" >"$dir/diskless.yaml"
infrakit dev "$dir/vms.yaml" --listen "$listen" --set "qemu.dir=$dir/machines" --set "qemu.accel=$accel" \
    --set qemu.netboot-listen=127.0.0.1:0 --set vanilla.commands=true >"$dir/cluster.log" 2>&1 &
cluster=$!
# `infrakit dev` destroys its machines before it exits. It hears Ctrl-C itself, and a second signal would end its cleanup.
trap 'kill "$cluster" 2>/dev/null && wait "$cluster"' EXIT
trap 'wait "$cluster"; exit 130' INT
trap 'exit 143' TERM HUP
export INFRAKIT_HOST="$listen"
await_guests 3 "$first"
infrakit rollout status vms --wait

step "3. Rebuild the image with another key. The managers notice, and replace one machine at a time."
second=$(new_key second-key)
build_image "$second"
await_guests 3 "$second"
infrakit rollout status vms --wait
infrakit rollout history vms

step "4. Boot the same image over the network, on a machine without a disk"
infrakit apply -f "$dir/diskless.yaml"
await_guests 4 "$second"
infrakit rollout status diskless --wait
infrakit group ls

step "5. Destroy the machines"
