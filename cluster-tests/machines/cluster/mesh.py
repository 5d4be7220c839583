"""The trial of the WireGuard mesh, on `ssh` hosts that have only public addresses. It creates and deletes its own cluster."""

import json
import socket
from statistics import median

import storage
from disasters import back_up, command, lose
from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, POOL, on
from support import check, repeating, until

MARK = b"dummy-card-number"
MESH_PORT = 7702
BY_HAND = ("10.250.0.1", "10.250.0.2")


def check_encrypted(one, other):
    """The trial runs on the router between the hosts. The mark has port 9, so it would pass the router without the mesh."""
    packets = []
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x800)) as router:
        router.settimeout(5)
        send = f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto({MARK!r}, ('{other['public']}', 9))"
        with repeating(lambda: on(one, "python3 -", text=send), 0.2):
            while len(packets) < 50:
                packet = router.recv(65536)
                if {socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20])} == {one["public"], other["public"]}:
                    packets.append(packet)
    check(not any(MARK in it for it in packets), "the router sees plain text")
    is_tunnel = [it[9] == socket.IPPROTO_UDP and int.from_bytes(it[22:24]) == MESH_PORT for it in packets]
    check(any(is_tunnel), "the router sees no packet of the mesh")


def throughput(client, address):
    """In Mbit/s. TCP sends packets of the full MTU, so it stalls if that is too large."""
    result = json.loads(on(client, f"iperf3 --json --time 4 --client {address}"))
    return result["end"]["sum_received"]["bits_per_second"] / 1e6


def link_by_hand(servers):
    keys = [on(it, "wg genkey | tee /etc/wireguard/hand.key | wg pubkey").strip() for it in servers]
    for at, server in enumerate(servers):
        peer = f"peer {keys[1 - at]} endpoint {servers[1 - at]['public']}:51820 allowed-ips {BY_HAND[1 - at]}"
        # Otherwise this link would run inside the mesh.
        on(server, "ip rule add priority 100 ipproto udp dport 51820 lookup main")
        on(server, "ip link add hand type wireguard || systemd-run --collect --unit hand wireguard-go -f hand")
        until("the device exists", lambda server=server: on(server, "wg show hand"), 30)
        on(server, f"wg set hand listen-port 51820 private-key /etc/wireguard/hand.key {peer}")
        on(server, f"ip address add {BY_HAND[at]}/24 dev hand && ip link set hand up")


def compare_throughput(one, other):
    for it in (one, other):
        on(it, "DEBIAN_FRONTEND=noninteractive apt-get -qq install -y iperf3")
    on(other, "systemd-run --collect --unit trial-iperf iperf3 --server")
    link_by_hand([one, other])
    # The runs alternate, because the load of the host varies.
    runs = [(throughput(one, other["public"]), throughput(one, BY_HAND[1])) for _ in range(5)]
    in_mesh, by_hand = map(median, zip(*runs, strict=True))
    for it in (one, other):
        on(it, "systemctl stop hand trial-iperf; ip link delete hand; ip rule delete priority 100; rm /etc/wireguard/hand.key")
    result = f"{in_mesh:.0f} Mbit/s, and {by_hand:.0f} over a hand-made link"
    # The ratio depends on the host's load, so it is only reported.
    check(min(by_hand, in_mesh) >= 1, f"a link has stalled: {result}")
    return result


def reboot(server):
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    before = on(server, boot_id)
    ACCOUNT.reboot(server["id"])
    until("the machine has rebooted", lambda: on(server, boot_id) != before, 120)


def mesh(cluster):
    check(cluster.provider == "ssh" and cluster.workers and not cluster.exists(), "this trial needs `ssh`, a worker, and no cluster")
    cluster.init()
    spec = cluster.read() | {"Backups": storage.start()}
    for host in spec["Provider"]["Hosts"]:
        del host["private_address"]
    cluster.write(spec)
    LAPTOP.show(*cluster.creation)
    servers = cluster.servers()
    manager = cluster.servers(CONTROL_PLANE)[0]
    worker = cluster.servers(POOL)[0]
    check_encrypted(worker, manager)
    result = compare_throughput(worker, manager)
    reboot(worker)
    connect = f"import socket; socket.create_connection(('{manager['public']}', {6443 if cluster.is_kubernetes else 2377}), 3); print(1)"
    until("the worker reaches the control plane", lambda: on(worker, "python3 -", text=connect), 180)
    check_encrypted(worker, manager)
    expected = sorted(f"{it['public']}=ready" for it in servers)
    until("every node is ready", lambda: sorted(cluster.nodes(LAPTOP)) == expected, 300, 3)
    back_up(cluster)
    lose(cluster.servers(CONTROL_PLANE))
    cluster.hosts(cluster.managers + cluster.workers)
    LAPTOP.show(*command(cluster, "restore", "--yes"))
    servers = cluster.servers()
    until("every node is ready again", lambda: sorted(cluster.nodes(LAPTOP)) == expected, 300, 3)
    check_encrypted(worker, cluster.servers(CONTROL_PLANE)[0])
    cluster.delete()
    for it in servers:
        left = on(it, "ip -o link | grep ikmesh; ip rule | grep 770; ip route show table all | grep 7702; :")
        check(not left, f"the reset has left {left}")
    return f"no plain text, also after a reboot and a restore; {result}"
