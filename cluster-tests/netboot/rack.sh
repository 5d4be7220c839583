# shellcheck shell=sh
# Boots the image ./os on a diskless guest with `infrakit x remoteboot` and dnsmasq, and prints the guest's console. Run it in a
# network namespace of its own.
set -eu
mac=52:54:00:12:34:56
ip tuntap add dev lan mode tap
ip address add 192.0.2.1/24 dev lan
ip link set lan up
ip link set lo up

await() { # text, file
    deadline=$(($(date +%s) + 400))
    until grep -aqs "$1" "$2"; do
        if [ "$(date +%s)" -ge "$deadline" ] || ! kill -0 "$server"; then
            cat server.log "$2"
            exit 1
        fi
        sleep 1
    done
}

echo 'echo hello from the boot data' >boot-data
infrakit x remoteboot --enableDHCP --adapter lan --startAddress 192.0.2.100 --machine "$mac=boot-data" os >server.log 2>&1 &
server=$! guest=
trap 'kill "$server" ${guest:+"$guest"}; wait' EXIT
await 'DHCP, IP range' server.log
qemu-system-x86_64 -accel tcg -m 512 -nodefaults -display none -serial file:console \
    -netdev tap,id=net,ifname=lan,script=no,downscript=no -device "virtio-net-pci,netdev=net,mac=$mac,bootindex=0" &
guest=$!
await 'ready with the key' console
cat console
