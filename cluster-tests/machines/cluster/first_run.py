"""The trials of what a real account does to a new cluster: types sell out, sites block addresses, and nodes lose their networks."""

import time

from laptops import LAPTOP
from subject import ACCOUNT, POOL, on
from support import check, until
from topology import STATE


def with_types(spec, types):
    workers = {name: it | {"Type": types} for name, it in spec["Workers"].items()}
    return spec | {"ControlPlane": spec["ControlPlane"] | {"Type": types}, "Workers": workers}


def sold_out(cluster):
    """The cluster names one type, which sells out. Its owner adds a second while a worker is missing."""
    check((cluster.provider, cluster.flavor) == ("hetzner", "swarm") and cluster.workers, "use hetzner swarm, with a worker")
    cluster.delete()
    cluster.init()
    first, second, *_ = cluster.read()["ControlPlane"]["Type"]
    cluster.write(with_types(cluster.read(), first))
    cluster.create()
    ACCOUNT.sell_out(first)
    ACCOUNT.lose(cluster.servers(POOL)[0]["id"])
    before = cluster.identities()
    until("healing is refused", lambda: "error during placement" in cluster.infrakit("why", f"{cluster.name}-{POOL}", codes=range(256)))
    spec = with_types(cluster.read(), [first, second])
    cluster.apply(spec)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check(before < cluster.identities(), "adding a type has replaced a machine")

    ACCOUNT.lose(cluster.servers(POOL)[0]["id"])
    began = time.monotonic()
    until("the worker is healed", cluster.check_whole, 600, 3)
    seconds = time.monotonic() - began

    change = {"Version": "28", "Properties": {"Engine": {"Package": "docker-ce"}}}
    cluster.apply(spec | {"Swarm": change})
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check(set(ACCOUNT.server_types()) == {second}, f"the types are {ACCOUNT.server_types()}")
    versions = {on(it, "docker version --format {{.Server.Version}}").strip() for it in cluster.servers()}
    check(all(it.startswith("28.") for it in versions), f"the machines have Docker {versions}")
    return f"adding {second} replaces nothing; healed with it in {seconds:.0f} s, and upgraded to docker-ce {versions.pop()}"


def blocked_addresses(cluster):
    """Kubernetes' download sites block the first seed, and the first two machines of the worker's slot."""
    check((cluster.provider, cluster.flavor, cluster.managers, cluster.workers) == ("hetzner", "kubernetes", 1, 1), "use hetzner kubernetes 1+1")
    cluster.delete()
    cluster.init()
    spec = cluster.read()
    cluster.write(spec | {"Kubernetes": spec["Kubernetes"] | {"Version": "1.34"}})
    first_seed, seed, *workers, worker = ACCOUNT.next_addresses(5)
    (STATE / "blocked-addresses").write_text(" ".join([first_seed, *workers]))
    seconds = cluster.create()
    (STATE / "blocked-addresses").unlink()
    check({it["public"] for it in cluster.servers()} == {seed, worker}, "other machines than the blocked ones were replaced")
    runtimes = set(cluster.client("get", "nodes", "-o", "jsonpath={..containerRuntimeVersion}").split())
    check(all(it.startswith("containerd://2.") for it in runtimes), f"the nodes have {runtimes}")
    check("no security fixes" in LAPTOP.run("sh", "-c", "infrakit --host prod doctor 2>&1 || :"), "doctor accepts Kubernetes 1.34")
    return f"three blocked machines replaced; `1.34` with {runtimes.pop()} is ready after {seconds:.0f} s"


def lost_overlay(cluster):
    """A firewall rule cuts a worker off from the gossip of the overlay networks, but not from its manager."""
    check(not cluster.is_kubernetes and cluster.workers, "this trial needs a Swarm with a worker")
    cluster.ensure()
    worker, before = cluster.servers(POOL)[0], cluster.identities()
    rules = "; ".join(f"iptables ACTION {chain} -p {it} --dport 7946 -j DROP" for it in ("tcp", "udp") for chain in ("INPUT", "OUTPUT"))

    def is_impaired():
        return "MembersImpaired" in cluster.infrakit("group", "describe", f"{cluster.name}-{POOL}", "-o", "json")

    on(worker, rules.replace("ACTION", "-I"))
    until("the condition is raised", is_impaired, 300, 5)
    check("overlay networks" in cluster.infrakit("doctor", codes=[1]), "doctor does not report the node")
    on(worker, rules.replace("ACTION", "-D"))
    began = time.monotonic()
    until("the condition has ended", lambda: not is_impaired(), 420, 5)
    check(cluster.identities() == before, "the worker was replaced")
    return f"reported, and back {time.monotonic() - began:.0f} s after the rule was removed, with no replacement"
