"""The trial `data`: routine events on a cluster with a database on a worker, and a volume on the control plane.

No event may lose an acknowledged row, and whatever is held or refused must name the volume and the way out. Each event leaves the
cluster as it found it, except that `smaller-pool` leaves one worker. `data=EVENT,...` runs single events.
"""

import json
import time
from contextlib import contextmanager

import storage
from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, ORDERS, POOL, changed, on, with_new_machines
from support import check, run, say, until
from topology import STATE

# The roles of the databases besides ORDERS.
CERTIFICATES, UNPINNED = "certificates", "unpinned"
CONSENT = "--allow-data-loss"
UNHEALTHY_FOR = 20
# For a successor's boot on a busy host.
BOOT_TIMEOUT = 900


def server_of(cluster, role):
    return next(it for it in ACCOUNT.servers() if it["id"] == cluster.databases[role].server)


def write_draft(cluster, spec):
    """A file beside the cluster's own, for a change that is not meant to stay."""
    (LAPTOP.home / "draft.yaml").write_text(json.dumps({"kind": "cluster", "metadata": {"name": cluster.name}, "properties": spec}))
    return "draft.yaml"


def attempt(cluster, *arguments):
    """Returns whether the command has succeeded, and its output."""
    with LAPTOP.running("env", f"INFRAKIT_HOST={cluster.name}", "infrakit", *arguments) as process:
        succeeded = process.wait(1800) == 0
        return succeeded, " ".join(process.output(succeeds=succeeded).split())


def check_mentions(text, *words):
    missing = [it for it in words if it not in text]
    check(not missing, f"{missing} is not in: {text}")


def check_refused(cluster, arguments, *words):
    before = ACCOUNT.inventory(), cluster.identities()
    succeeded, output = attempt(cluster, *arguments)
    check(not succeeded, f"{' '.join(arguments)} was not refused")
    check_mentions(output, *words)
    LAPTOP.run("infrakit", "plan", cluster.file, "--detailed-exitcode")
    check((ACCOUNT.inventory(), cluster.identities()) == before, f"{' '.join(arguments)} has changed the account")
    cluster.databases.check()


def check_needs_consent(cluster, spec, *roles):
    draft = write_draft(cluster, spec)
    volumes = [cluster.databases[it].name for it in roles]
    check_mentions(attempt(cluster, "plan", draft)[1], *volumes)
    check_refused(cluster, ("apply", draft, "--yes"), CONSENT, *volumes)


def why(cluster, name):
    return " ".join(cluster.infrakit("why", name, codes=range(9)).split())


def until_explained(cluster, name, *words, timeout=300):
    until(f"`why {name}` explains it", lambda: not check_mentions(why(cluster, name), *words), timeout, 3)
    say(cluster.infrakit("why", name, codes=range(9)))


def slots(cluster, pool):
    return cluster.describe(pool)["slots"]


def is_reported(cluster, name):
    return any(it["name"].endswith(name) for pool in (POOL, CONTROL_PLANE) for it in cluster.describe(pool)["volumes"])


def slot_of(cluster, server):
    pool = CONTROL_PLANE if server["id"] in {it["id"] for it in cluster.servers(CONTROL_PLANE)} else POOL
    return next((it for it in slots(cluster, pool) if {server["private"], server["public"]} & set(it["addresses"])), {})


def until_unhealthy(cluster, server):
    until("the managers notice the fault", lambda: slot_of(cluster, server).get("state") != "Ready", 300, 2)


def until_reported(cluster, role):
    name = cluster.databases[role].name
    until(f"the managers know {name}", lambda: is_reported(cluster, name), 120, 2)


def outlast_healing(cluster):
    """Nothing shows that the managers have decided to do nothing, so this takes time."""
    for _ in range(3 * UNHEALTHY_FOR):
        cluster.databases.check()
        time.sleep(1)


def quick_healing(cluster, *path):
    return cluster.healing_quickly(*path, unhealthy_for=UNHEALTHY_FOR)


@contextmanager
def unreachable(server):
    """The router drops the machine's packets, so a reboot does not help."""
    addresses = f"{{ {server['private']}, {server['public']} }}"
    rules = f"ip saddr {addresses} drop; ip daddr {addresses} drop;"
    chains = [f"chain at_{it} {{ type filter hook {it} priority -10; {rules} }}" for it in ("forward", "input")]
    run("nft", "-f", "-", text="\n".join(["table ip outage {", *chains, "}\n"]))
    try:
        yield
    finally:
        run("nft", "delete table ip outage")


@contextmanager
def drained_by_hand(cluster, server):
    node = cluster.node(server)
    if cluster.is_kubernetes:
        cluster.client("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", timeout=300)
    else:
        cluster.client("node", "update", "--availability=drain", node)
    try:
        yield
    finally:
        cluster.client(*(("uncordon",) if cluster.is_kubernetes else ("node", "update", "--availability=active")), node)


def runtime(cluster):
    return "kubelet" if cluster.is_kubernetes else "docker.socket docker"


def restarts(server):
    return next(it["restarts"] for it in ACCOUNT.servers() if it["id"] == server["id"])


def with_free_host(cluster, spec):
    if cluster.provider != "ssh" or len(spec["Provider"]["Hosts"]) > len(cluster.servers()):
        return spec
    return changed(spec, "Provider", Hosts=cluster.hosts(len(cluster.servers()) + 1))


def smaller_pool(cluster):
    """The empty worker goes, although the database has the highest slot."""
    spec = cluster.read()
    if spec["Workers"][POOL]["Size"] == 1:
        spec = changed(with_free_host(cluster, spec), "Workers", POOL, Size=2)
        cluster.apply(spec)
    cluster.apply(changed(spec, "Workers", POOL, Size=1))
    until("only the database's worker is left", lambda: [it["id"] for it in cluster.servers(POOL)] == [cluster.databases[ORDERS].server])
    check_refused(cluster, ("scale", f"{cluster.name}-{POOL}", "0"), CONSENT, cluster.databases[ORDERS].name)
    check_needs_consent(cluster, changed(cluster.read(), "Workers", POOL, Size=0), ORDERS)
    check_needs_consent(cluster, changed(cluster.read(), Workers={}), ORDERS)


def removed_hosts(cluster):
    """The later events then have no spare host."""
    cluster.apply(with_free_host(cluster, cluster.read()))
    spec = cluster.read()
    hosts, used = spec["Provider"]["Hosts"], {it["public"] for it in cluster.servers()}
    others = [it for it in hosts if it["address"] != server_of(cluster, ORDERS)["public"]]
    check_refused(cluster, ("apply", write_draft(cluster, changed(spec, "Provider", Hosts=others)), "--yes"), "Provider.Hosts")
    cluster.apply(changed(spec, "Provider", Hosts=[it for it in hosts if it["address"] in used]))


def new_template(cluster):
    check_needs_consent(cluster, with_new_machines(cluster.read(), "Workers", POOL), ORDERS)
    check_needs_consent(cluster, with_new_machines(cluster.read(), "ControlPlane"), CERTIFICATES)


def replace(cluster):
    for role in (ORDERS, CERTIFICATES):
        member, volume = cluster.member(server_of(cluster, role)), cluster.databases[role].name
        check_refused(cluster, ("instance", "replace", member), CONSENT, volume)
        check_refused(cluster, ("instance", "destroy", member, "--keep-size", "--yes"), CONSENT, volume)
        check_refused(cluster, ("rollout", "restart", member.partition("/")[0]), CONSENT, volume)


def missing_version(cluster):
    """Even with the consent, no machine goes for a version that cannot be installed."""
    original, machines = cluster.read(), cluster.identities()
    spec = changed(original, cluster.flavor.title(), Version="1.34.99" if cluster.is_kubernetes else "28.5")
    accepted, _ = attempt(cluster, "apply", write_draft(cluster, spec), "--yes", CONSENT)
    if accepted:
        outlast_healing(cluster)
        cluster.apply(original)
    check(cluster.identities() == machines, "a machine was replaced")


def drain_and_reboot(cluster):
    server = server_of(cluster, ORDERS)
    started = "stat -c %y /run/systemd/system"
    with drained_by_hand(cluster, server):
        before = on(server, started)
        ACCOUNT.reboot(server["id"])
        until("the machine has rebooted", lambda: on(server, started) != before and on(server, f"systemctl is-active {runtime(cluster)}"))


def upgrade(cluster):
    (LAPTOP.home / "infrakit-amd64").write_bytes((STATE / "bin/infrakit").read_bytes() + str(time.time()).encode())
    LAPTOP.show("env", "INFRAKIT_PROGRAMS_DIR=.", "infrakit", "cluster", "upgrade", cluster.file, "--yes")
    (LAPTOP.home / "infrakit-amd64").unlink()


def short_outage(cluster):
    server = server_of(cluster, ORDERS)
    with unreachable(server):
        until_unhealthy(cluster, server)
    check(restarts(server) == server["restarts"], "the worker was restarted before UnhealthyFor")


def long_outage(cluster):
    """The worker gets a successor where one can be had. It returns as it is, and the empty successor goes."""
    server, before = server_of(cluster, ORDERS), cluster.identities()
    has_spare = cluster.provider != "ssh" or len(cluster.read()["Provider"]["Hosts"]) > len(before)
    member = cluster.member(server)
    with quick_healing(cluster, "Workers", POOL), unreachable(server):
        until_unhealthy(cluster, server)
        if has_spare:
            size = cluster.read()["Workers"][POOL]["Size"]
            until("a successor is ready", lambda: sum(it["state"] == "Ready" for it in slots(cluster, POOL)) == size, BOOT_TIMEOUT, 3)
        outlast_healing(cluster)
        until_explained(cluster, member, cluster.databases[ORDERS].name, CONSENT)
        check_mentions(cluster.infrakit("doctor", codes=[1]), f"{cluster.name}-{POOL}")


def drained_outage(cluster):
    """A drain with Docker or kubectl announces maintenance, so nothing is healed."""
    server, before = server_of(cluster, ORDERS), cluster.identities()
    member = cluster.member(server)
    with quick_healing(cluster, "Workers", POOL), drained_by_hand(cluster, server), unreachable(server):
        until_unhealthy(cluster, server)
        outlast_healing(cluster)
        until_explained(cluster, member, "maintenance")
        check(cluster.identities() == before and restarts(server) == server["restarts"], "the worker was healed during its maintenance")


def instance_drain(cluster):
    server, before = server_of(cluster, ORDERS), cluster.identities()
    member = cluster.member(server)
    with quick_healing(cluster, "Workers", POOL):
        LAPTOP.show("infrakit", "--host", cluster.name, "instance", "drain", member, "--wait")
        on(server, f"systemctl stop {runtime(cluster)}")
        outlast_healing(cluster)
        check(cluster.identities() == before and restarts(server) == server["restarts"], "the drained worker was healed")
    on(server, f"systemctl start {runtime(cluster)}")
    LAPTOP.show("infrakit", "--host", cluster.name, "instance", "activate", member, "--wait")


def stopped_runtime(cluster):
    """A restart heals a control-plane machine, which stays a member."""
    server = server_of(cluster, CERTIFICATES)
    with quick_healing(cluster, "ControlPlane"):
        on(server, f"systemctl stop {runtime(cluster)}")
        until_unhealthy(cluster, server)
        until("the machine has its runtime again", lambda: on(server, f"systemctl is-active {runtime(cluster)}"), BOOT_TIMEOUT, 3)
        until("the cluster is whole", cluster.check_whole, BOOT_TIMEOUT, 3)


def destroy_preserved(cluster):
    """A former control-plane machine stays for its volume, until the operator gives that up."""
    volume = cluster.databases[CERTIFICATES].name
    until_explained(cluster, f"{cluster.name}-{CONTROL_PLANE}", "PreservedWithVolumes", volume, CONSENT)
    [instance] = cluster.describe(CONTROL_PLANE)["preserved"]
    check_mentions(why(cluster, instance), volume, CONSENT)
    check_refused(cluster, ("instance", "destroy", instance, "--keep-size", "--yes"), CONSENT, volume)
    cluster.databases.give_up(CERTIFICATES)
    cluster.infrakit("instance", "destroy", instance, "--yes", CONSENT)


def broken_manager(cluster):
    """No restart helps. The control plane regains its size, and the machine keeps its disk."""
    server, before = server_of(cluster, CERTIFICATES), cluster.identities()
    with quick_healing(cluster, "ControlPlane"):
        on(server, "systemctl disable --now kubelet" if cluster.is_kubernetes else "docker swarm leave --force")
        until_unhealthy(cluster, server)
        until("there is a new member", lambda: cluster.identities() - before, BOOT_TIMEOUT, 3)
    until("the control plane has its size", lambda: cluster.describe(CONTROL_PLANE)["ready"] == cluster.managers, BOOT_TIMEOUT, 3)
    if cluster.provider != "ssh":
        destroy_preserved(cluster)
        return
    until("the host has joined afresh", cluster.check_whole, BOOT_TIMEOUT, 3)
    cluster.databases.pin(cluster.databases[CERTIFICATES], server)


def protect(cluster):
    """Protection outranks the consent."""
    original, member = cluster.read(), cluster.member(server_of(cluster, ORDERS))
    cluster.infrakit("instance", "protect", member)
    check_refused(cluster, cluster.deletion[1:], "protect")
    attempt(cluster, "apply", write_draft(cluster, with_new_machines(original, "Workers", POOL)), "--yes", CONSENT)
    until_explained(cluster, f"{cluster.name}-{POOL}", "protect")
    cluster.apply(original)
    cluster.infrakit("instance", "unprotect", member)
    # The consent has ended with its change.
    check_needs_consent(cluster, with_new_machines(original, "Workers", POOL), ORDERS)


def unpinned(cluster):
    """Swarm would start the service on another node with an empty volume, so a drain of ours must not move it."""
    databases = cluster.databases
    if UNPINNED not in databases.all():
        databases.start_unpinned(UNPINNED)
    name, server = databases[UNPINNED].name, server_of(cluster, UNPINNED)
    until_reported(cluster, UNPINNED)
    until("`doctor` names the service", lambda: name in cluster.infrakit("doctor", codes=range(9)), 120, 5)
    member = cluster.member(server)
    _, output = attempt(cluster, "instance", "drain", member, "--wait", "--timeout=60s")
    check_mentions(output + why(cluster, member), name)
    attempt(cluster, "instance", "activate", member, "--wait")
    databases[UNPINNED].until_serving()
    databases.give_up(UNPINNED)
    cluster.client("service", "update", "--detach", "--label-add=infrakit.cache=true", name)
    until("a cache is released", lambda: not is_reported(cluster, name), 120, 2)
    cluster.client("service", "rm", name)
    until("the volume is removed", lambda: on(server, f"docker volume rm {name}"), 60)


def restore(cluster):
    """No backup has the volumes. A host keeps them through its reset, and a cloud's machine is retired."""
    LAPTOP.show("infrakit", "cluster", "backup", cluster.file)
    database, workers = cluster.databases[CERTIFICATES], cluster.identities(POOL)
    check_mentions(LAPTOP.show("infrakit", "cluster", "restore", cluster.file, "--force", "--yes"), database.name)
    check(workers == cluster.identities(POOL), "the restore has replaced a worker")
    if cluster.provider != "ssh":
        destroy_preserved(cluster)
    elif cluster.is_kubernetes:
        until("the cluster is whole", cluster.check_whole, 300, 3)
        cluster.databases.pin(database, server_of(cluster, CERTIFICATES))


def consent(cluster):
    """The consent covers the pool's volume, and not the control plane's."""
    old = cluster.identities(POOL)
    cluster.databases.give_up(ORDERS)
    cluster.apply(with_new_machines(cluster.read(), "Workers", POOL), CONSENT)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check(not old & cluster.identities(), "the worker was not replaced")


ORDER = [smaller_pool, removed_hosts, new_template, replace, missing_version, drain_and_reboot, upgrade, short_outage, long_outage]
ORDER += [drained_outage, instance_drain, stopped_runtime, broken_manager, protect, unpinned, restore, consent]
EVENTS = {it.__name__.replace("_", "-"): it for it in ORDER}
# After the other events, the cluster has exactly the machines that it had before.
MAY_REPLACE = {smaller_pool, broken_manager, restore, consent}


def applies(event, cluster):
    if event in (stopped_runtime, broken_manager):
        return cluster.managers >= 3
    return {removed_hosts: cluster.provider == "ssh", unpinned: not cluster.is_kubernetes}.get(event, True)


def prepare(cluster):
    if not cluster.exists():
        cluster.init()
        cluster.write(cluster.read() | {"Backups": storage.start()})
        cluster.create()
    cluster.ensure_database()
    cluster.databases.ensure(CERTIFICATES, cluster.servers(CONTROL_PLANE)[-1])
    for role in (ORDERS, CERTIFICATES):
        until_reported(cluster, role)


def data(cluster, selection=None):
    check(cluster.workers and cluster.provider in ("hetzner", "ssh"), "this trial needs a worker, on hetzner or ssh")
    names = selection.split(",") if selection else [name for name, it in EVENTS.items() if applies(it, cluster)]
    check(all(it in EVENTS and applies(EVENTS[it], cluster) for it in names), f"choose events that apply, from {', '.join(EVENTS)}")
    times = []
    for name in names:
        prepare(cluster)
        say(f"event {name}")
        before, began = cluster.identities(), time.monotonic()
        EVENTS[name](cluster)
        until(f"the cluster is whole after {name}", cluster.check_whole, BOOT_TIMEOUT, 3)
        check(EVENTS[name] in MAY_REPLACE or cluster.identities() == before, f"{name} has replaced a machine")
        rows = cluster.databases.until_serving()
        times.append(f"{name} {time.monotonic() - began:.0f} s")
        say(f"passed {times[-1]}, with {rows} rows")
    return ", ".join(times)
