"""The trials that lose, replace and resize the machines of both flavors. They need a control plane of 3, on `aws` or `hetzner`."""

import os
import time
from contextlib import contextmanager

import kubernetes_failures as kubernetes
import swarm_failures as swarm
from running import CONTROL_PLANE, POOL, on, power_off
from subject import changed
from support import RANDOM, Writer, check, repeating, until

OTHER_PROGRAM = "/usr/lib/infrakit/programs/infrakit-arm64"


def lose(cluster):
    """The provider loses a worker, the InfraKit leader, and twice in a row the Swarm's leader."""
    victims = [lambda: cluster.servers(POOL)[0], cluster.leader] + [lambda: swarm.swarm_leader(cluster)] * 2 * (not cluster.is_kubernetes)
    with cluster.writer().running(2) as writer:
        durations = [cluster.lose(victim()) for victim in victims]
    return f"healthy after {', '.join(durations)}; {writer}"


def dead_voter(cluster):
    """The provider still lists the machine, so it stays until its successor is ready. It must lose its vote before that."""
    victim = cluster.followers()[0]
    before = cluster.ids()
    member = cluster.member(victim)
    with cluster.writer().running(2) as writer:
        power_off(victim)
        cluster.infrakit("instance", "replace", member)
        duration = cluster.until_replaced(victim["id"])
    check(before - cluster.ids() == {victim["id"]}, "another machine was replaced")
    return f"healthy after {duration}; {writer}"


def resize(cluster):
    original = cluster.read()
    with cluster.writer().running(2) as writer:
        cluster.apply(changed(original, "ControlPlane", Size=1))
        cluster.until_healthy()
        check(len(cluster.voters()) == 1, "more than one manager is left")
        cluster.apply(original)
        cluster.until_healthy()
    return f"from {cluster.managers} voters to 1 and back; {writer}"


@contextmanager
def rolling(cluster):
    """Replaces the whole control plane, while both InfraKit and the orchestrator take writes. Yields a list for the results."""

    def set_variable():
        key = os.urandom(8).hex()
        cluster.infrakit("var", "set", key, "x")
        return key

    old = cluster.ids(CONTROL_PLANE)
    own = Writer(set_variable, lambda: [it["key"] for it in cluster.query("var", "ls")["items"]])
    results = []
    with cluster.writer().running(2) as writer, own.running(2):
        began = time.monotonic()
        cluster.rollout("restart", CONTROL_PLANE)
        yield results
        until("the old machines are gone", lambda: not old & cluster.ids(), 1800)
        results.append(f"all replaced after {time.monotonic() - began:.0f} s")
    results += [f"orchestrator: {writer}", f"InfraKit: {own}"]


def roll(cluster):
    """Every control-plane machine gets a new address. One worker is off throughout, and must find them afterwards."""
    check(cluster.provider == "aws" and cluster.workers == 2, "this trial needs two workers, and aws, which rarely reuses an address")
    flavor = kubernetes if cluster.is_kubernetes else swarm
    present, absent = cluster.servers(POOL)
    workers = cluster.ids(POOL)
    voters = []

    def count_voters():
        voters.append(list(cluster.voters().values()).count("Reachable"))
        voters.append(flavor.healthy_voters(cluster))

    for server in cluster.servers(CONTROL_PLANE):
        on(server, f"install -D /dev/stdin {OTHER_PROGRAM}", text="arm64")
    cluster.infrakit("instance", "protect", absent["id"])
    power_off(absent)
    with flavor.workers_following(cluster, present, absent) as meanwhile:
        with repeating(count_voters, 2), rolling(cluster) as results:
            meanwhile()
        began = time.monotonic()
        cluster.reboot(absent)
        cluster.until_healthy()
        results.append(f"the absent worker is healthy {time.monotonic() - began:.0f} s after its start")
        cluster.infrakit("instance", "unprotect", absent["id"])
    check(min(voters) >= 3, f"the healthy voters were {voters}")
    check(cluster.ids(POOL) == workers, "a worker was replaced")
    new = cluster.servers(CONTROL_PLANE)
    zones = {on(it, "grep availability-zone /var/lib/cloud/seed/nocloud/meta-data") for it in new}
    check(len(zones) == 3, f"the control plane is in {zones}")
    for server in new:
        # Later machines must not get a program that the trial has made up.
        on(server, f"rm {OTHER_PROGRAM}")
    return f"{'; '.join(results)}; at least 3 voters in {len(voters)} samples"


def roll_with_kill(cluster):
    """The old machine goes first, as with fixed addresses."""
    process = RANDOM.choice(["infrakit", "etcd" if cluster.is_kubernetes else "dockerd"])
    with cluster.stopping_first():
        with rolling(cluster) as results:
            time.sleep(RANDOM.uniform(0, 30))
            until("a process is killed", lambda: not on(RANDOM.choice(cluster.servers(CONTROL_PLANE)), f"pkill -KILL -x {process}"))
        cluster.until_healthy()
    return "; ".join(results)


def roll_workers(cluster):
    return (kubernetes if cluster.is_kubernetes else swarm).roll_workers(cluster)


TRIALS = [lose, dead_voter, resize, roll, roll_with_kill, roll_workers]
