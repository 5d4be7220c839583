"""The trials that compare the current program with an earlier release. Each takes the path of that release's program."""

import shutil
import statistics
import time
from contextlib import contextmanager

import data_events
import host_keys
from agent_duties import scheduled_backup
from in_place import in_place
from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, ORDERS, POOL, on
from support import check, run, say, until
from topology import STATE

ROUNDS = 3


@contextmanager
def laptop_with(program):
    installed, current = STATE / "bin/infrakit", STATE / "infrakit-current"
    run("strip", "-o", str(STATE / "infrakit-earlier"), program)
    shutil.move(installed, current)
    shutil.move(STATE / "infrakit-earlier", installed)
    try:
        yield
    finally:
        shutil.move(current, installed)


def confirm_host_keys(cluster):
    """The release has stored the key of the seed, and has never connected to a worker."""
    worker = cluster.servers(POOL)[0]
    shell = ("infrakit", "--host", cluster.name, "ssh", cluster.member(worker), "true")
    check(host_keys.entry(cluster, worker) in LAPTOP.show(*shell, succeeds=False), "the refusal does not name the worker's key")
    others = cluster.servers(CONTROL_PLANE) if cluster.managers > 1 else []
    LAPTOP.show("infrakit", "cluster", "trust", cluster.file, *(host_keys.entry(cluster, it) for it in (*cluster.servers(POOL), *others)))
    LAPTOP.show(*shell)


def from_release(cluster, program):
    """The release creates the cluster and the databases start under it. `cluster upgrade` must then keep every machine."""
    cluster.delete()
    if not cluster.creates_network:
        # 0.5.0 has no firewall there.
        cluster.sources = []
    with laptop_with(program):
        cluster.init()
        spec = cluster.read()
        if cluster.is_kubernetes:
            # 0.5.0 installs the distribution's containerd.
            del spec["Kubernetes"]["Properties"]["Install"]["Runtime"]
        cluster.write(spec)
        cluster.create()
        cluster.ensure_database()
        cluster.databases.ensure(data_events.CERTIFICATES, cluster.servers(CONTROL_PLANE)[-1])
    before = cluster.identities()
    if cluster.provider != "ssh":
        confirm_host_keys(cluster)
    with cluster.undisturbed() as answers:
        LAPTOP.show("infrakit", "cluster", "upgrade", cluster.file, "--yes")
    scheduled_backup(cluster)
    if not cluster.is_kubernetes:
        script = "grep -q has_wrong_address /etc/docker/infrakit-reconnect.sh && systemctl is-enabled infrakit-reconnect"
        script += " && systemctl is-active infrakit-reconnect"
        until("the worker has this release's reconnection", lambda: on(cluster.servers(POOL)[0], script), 30)
    for role in (ORDERS, data_events.CERTIFICATES):
        data_events.until_reported(cluster, role)
    cluster.apply(cluster.read())
    data_events.new_template(cluster)
    in_place(cluster)
    setting = {"Kubelet": {"maxPods": 50}} if cluster.is_kubernetes else {"Docker": {"max-concurrent-downloads": 7}}
    cluster.apply(cluster.read() | {"Node": setting})
    cluster.databases.until_serving()
    cluster.check_whole()
    check(cluster.identities() == before, "the upgrade has replaced a machine")
    return f"no machine replaced; 0 of {len(answers)} requests failed; the machines change in place, and their volumes are guarded"


def seconds_to_heal(cluster, pool):
    """The leader's machine stays, so no time includes an election."""
    victim = (cluster.followers() if pool == CONTROL_PLANE else cluster.servers(pool))[0]
    before, began = cluster.identities(), time.monotonic()
    ACCOUNT.lose(victim["id"])

    def has_healed():
        is_ready = all(it["state"] == "Ready" for it in data_events.slots(cluster, pool))
        return cluster.identities() - before and is_ready and cluster.check_whole()

    until(f"{pool} has healed", has_healed, 1500, 0.5)
    seconds = time.monotonic() - began
    say(f"{pool} has healed after {seconds:.1f} s")
    return seconds


def median_times(cluster):
    """Each program gets a new cluster without a database."""
    cluster.init()
    cluster.create()
    times = {POOL: [], CONTROL_PLANE: []}
    for _ in range(ROUNDS):
        for pool, seconds in times.items():
            seconds.append(seconds_to_heal(cluster, pool))
    cluster.delete()
    return {pool: statistics.median(it) for pool, it in times.items()}


def healing_versus(cluster, program):
    check(cluster.managers >= 3 and cluster.workers and cluster.provider != "ssh", "this trial needs 3+1 machines of a cloud")
    cluster.delete()
    with laptop_with(program):
        earlier = median_times(cluster)
    current = median_times(cluster)
    ratios = {pool: current[pool] / it for pool, it in earlier.items()}
    result = "; ".join(f"{pool} {current[pool]:.1f} s, {it:.2f} times the release's {earlier[pool]:.1f} s" for pool, it in ratios.items())
    return f"medians of {ROUNDS}: {result}"
