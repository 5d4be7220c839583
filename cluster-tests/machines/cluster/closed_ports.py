"""The trial that scans a cluster's machines from an address outside `Access.From`."""

import json
from contextlib import ExitStack, contextmanager

from databases import IMAGE
from laptops import LAPTOP, OTHER_LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, POOL, on
from support import check, run, until
from topology import STATE

SITE_PORT = 30080
SSH, SITE = ("tcp", 22), ("tcp", SITE_PORT)
# Whatever else listens on a machine is scanned too.
NODE_PORTS = {
    "swarm": {("tcp", 2377), ("tcp", 7946), ("udp", 4789), ("udp", 7946)},
    "kubernetes": {("tcp", 10250), ("tcp", 10256), ("udp", 8472)},
}
CONTROL_PLANE_PORTS = {"swarm": {("tcp", 7701)}, "kubernetes": {("tcp", it) for it in (2379, 2380, 6443, 7701)}}
# A host's own services may use these.
FOREIGN_PORTS = {("tcp", 80), ("tcp", 2378), ("tcp", 7702), ("tcp", 8472), ("udp", 53), ("udp", 7701), ("udp", 51820)}
SEND = """import socket, sys, time
kinds = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
for _ in range(3):
    for protocol, port in (it.split("/") for it in sys.argv[2:]):
        with socket.socket(type=kinds[protocol]) as probe:
            probe.setblocking(False)
            probe.connect_ex((sys.argv[1], int(port)))
            if protocol == "udp":
                probe.send(b"scan")
    time.sleep(0.3)
"""
# VXLAN and gossip never answer a stranger, so silence proves nothing. This records what has passed every filter.
WITNESS = """table ip witness {
    set arrived { type ipv4_addr . inet_proto . inet_service; flags dynamic; }
    chain input { type filter hook input priority 1000; ct direction original meta l4proto { tcp, udp } add @arrived { ip saddr . meta l4proto . th dport }; }
}
"""


def nft(server, *arguments, **options):
    """An older nft can crash on what a newer one has created, so the machine's own is preferred."""
    if on(server, "command -v nft || :"):
        return on(server, " ".join(["nft", *arguments]), **options)
    return run("ip", "netns", "exec", f"{STATE.name}-{server['id']}", "nft", *arguments, **options)


@contextmanager
def witness(server):
    nft(server, "-f", "-", text=WITNESS)
    try:
        yield
    finally:
        nft(server, "delete table ip witness")


def arrived(server, source):
    [found] = [it["set"] for it in json.loads(nft(server, "--json", "list set ip witness arrived"))["nftables"] if "set" in it]
    return {(protocol, port) for address, protocol, port in (it["concat"] for it in found.get("elem", [])) if address == source}


def listening(server):
    rows = (it.split() for it in on(server, "ss -Hlntu").splitlines())
    sockets = ((protocol, *local.rsplit(":", 1)) for protocol, _, _, _, local, *_ in rows)
    return {(protocol, int(port)) for protocol, address, port in sockets if not address.startswith(("127.", "[::1]"))}


def words(ports):
    return [f"{protocol}/{port}" for protocol, port in sorted(ports)]


def scan(cluster, server):
    """Returns the number of the cluster's ports on this machine."""
    is_control_plane = server["id"] in {it["id"] for it in cluster.servers(CONTROL_PLANE)}
    own = NODE_PORTS[cluster.flavor] | (CONTROL_PLANE_PORTS[cluster.flavor] if is_control_plane else set())
    own |= listening(server) - {SSH, SITE}
    others = ({SSH} | FOREIGN_PORTS | CONTROL_PLANE_PORTS[cluster.flavor]) - own
    neighbour = next(it for it in cluster.servers() if it["id"] != server["id"])
    with witness(server):
        OTHER_LAPTOP.run("python3", "-c", SEND, server["public"], *words(own | others))
        on(neighbour, f"python3 - {server['private']} {' '.join(words(own))}", text=SEND)
        from_outside = arrived(server, OTHER_LAPTOP.range.removesuffix("/32")) - {SITE}
        from_inside = arrived(server, neighbour["private"])
    expected = set() if cluster.has_firewall else others
    check(from_outside == expected, f"a foreign address reaches {words(from_outside)} on {server['public']}, instead of {words(expected)}")
    check(own <= from_inside, f"another node does not reach {words(own - from_inside)} on {server['private']}")
    return len(own)


def check_closed(cluster):
    [worker, *_] = cluster.servers(POOL)
    page = ("curl", "-fsS", "--max-time", "5", f"http://{worker['public']}:{SITE_PORT}/")
    until("the published site answers", lambda: OTHER_LAPTOP.run(*page) == "site\n", 300)
    for it in ACCOUNT.listeners():
        check(not OTHER_LAPTOP.reachable([it["address"]], [it["port"]]), f"a foreign address reaches the load balancer's port {it['port']}")
    return sum(scan(cluster, it) for it in cluster.servers())


@contextmanager
def published_site(cluster):
    serve = ("sh", "-c", "mkdir -p /tmp/www && echo site >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www")
    with ExitStack() as stack:
        if cluster.is_kubernetes:
            cluster.client("create", "deployment", "site", f"--image={IMAGE}", "--", *serve)
            stack.callback(cluster.client, "delete", "--wait=false", "--ignore-not-found", "deployment,service", "site")
            cluster.client("create", "service", "nodeport", "site", "--tcp=8080", f"--node-port={SITE_PORT}")
        else:
            # The routing mesh needs IPVS, which the host's kernel may lack.
            options = ("--mode=global", "--stop-signal=KILL", f"--publish=mode=host,published={SITE_PORT},target=8080")
            cluster.client("service", "create", "--detach", "--name=site", "--no-resolve-image", *options, IMAGE, *serve)
            stack.callback(cluster.client, "service", "rm", "site")
        yield


def disturb_host_firewall(server):
    """Debian's nftables.service flushes every table. The reboot also gives the runtime its own rules back."""
    for verb in ("start", "reload", "stop"):
        on(server, f"systemctl {verb} nftables")
        nft(server, "list table inet infrakit")
    nft(server, "flush ruleset")
    until("the table has returned", lambda: nft(server, "list table inet infrakit"), 30)
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    before = on(server, f"systemctl -q enable nftables && {boot_id}")
    ACCOUNT.reboot(server["id"])
    until("the machine has rebooted", lambda: on(server, boot_id) != before, 120)
    until("the machine has started its services", lambda: on(server, "systemctl is-active multi-user.target"), 180)
    on(server, "systemctl disable nftables")


def check_without_sources(cluster, spec):
    """The operator removes their own address, works through SSH, and then returns."""
    apis = [port for _, port in CONTROL_PLANE_PORTS[cluster.flavor]]
    addresses = [it["public"] for it in cluster.servers(CONTROL_PLANE)]
    login = ("infrakit", "cluster", "login", cluster.file)
    cluster.write(spec | {"Access": {key: it for key, it in spec["Access"].items() if key != "From"}})
    LAPTOP.show("infrakit", "apply", cluster.file, "--yes")
    until("the APIs are closed", lambda: not LAPTOP.reachable(addresses, apis), 60)
    check("cluster tunnel" in LAPTOP.show(*login), "the login has not chosen a tunnel")
    with LAPTOP.running("infrakit", "cluster", "tunnel", cluster.file):
        until("both contexts work through the tunnel", cluster.check_whole, 120, 3)
    cluster.write(spec)
    LAPTOP.show(*login, "--update-firewall")
    until("the login is direct again", lambda: "cluster tunnel" not in LAPTOP.show(*login), 60)
    cluster.apply(spec)


def closed_ports(cluster):
    check(cluster.workers, "this trial needs a worker")
    cluster.ensure()
    spec, before = cluster.read(), cluster.identities()
    if cluster.has_firewall:
        spec["Access"]["PublicPorts"] = [SITE_PORT]
        cluster.apply(spec)
    with published_site(cluster):
        result = f"none of {check_closed(cluster)} TCP and UDP ports is reachable from a foreign address, and a published site is"
        if not cluster.has_firewall:
            for server in cluster.servers():
                disturb_host_firewall(server)
            until("the cluster is whole", cluster.check_whole, 600, 3)
            check_closed(cluster)
            result += "; the same after a flush and a reboot; no other port is filtered"
    if not cluster.creates_network:
        check_without_sources(cluster, spec)
        result += "; without Access.From, the APIs are reached through SSH"
    check(cluster.identities() == before, "a machine was replaced")
    return result
