"""The trials of a Swarm."""

import json
import re
import time
from contextlib import contextmanager

from clusters import ADDRESSES, docker, infrakit, leader, machines, on, on_any, workers
from common_trials import RANDOM, roll
from support import check, repeating, until


def overlays(_):
    ingress = json.loads(on_any("docker", "network", "inspect", "ingress"))[0]
    subnet, mtu = ingress["IPAM"]["Config"][0]["Subnet"], ingress["Options"].get("com.docker.network.driver.mtu")
    check(subnet.startswith("10.192.") and mtu == "1450", f"ingress is {ingress}")
    on_any("docker", "network", "create", "--driver=overlay", "--attachable", "trial")
    probe = f"cat /sys/class/net/eth0/mtu && ping -c 1 {ADDRESSES[0]} >/dev/null"
    inner = on_any("docker", "run", "--rm", "--network=trial", "--entrypoint=sh", "files.test/pause:1", "-c", probe).strip()
    on_any("docker", "network", "rm", "trial")
    check(inner == "1400", f"the overlay's MTU is {inner}")
    return f"ingress has {subnet}; a container has the MTU {inner}, and reaches the first subnet"


def swarm_leader():
    return re.search(r"ip-(\S+) Leader", docker("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"))[1].replace("-", ".")


def running_tasks():
    return int(docker("service", "ls", "--format", "{{.Replicas}}").split("/")[0])


@contextmanager
def service(replicas):
    docker("service", "create", "--detach", "--name=trial", f"--replicas={replicas}", "--constraint=node.role==worker", "files.test/pause:1")
    try:
        until("the service runs", lambda: running_tasks() == replicas)
        yield
    finally:
        docker("service", "rm", "trial")


@contextmanager
def dropping(address, *rules):
    for rule in rules:
        on(address, "iptables", "-I", *rule.split(), "-j", "DROP")
    yield
    for rule in rules:
        on(address, "iptables", "-D", *rule.split(), "-j", "DROP")


def roll_with_kill(cluster):
    def kill():
        time.sleep(RANDOM.uniform(0, 30))
        until("a process is killed", lambda: not on(RANDOM.choice(ADDRESSES), "pkill", "-KILL", "-x", RANDOM.choice(["infrakit", "dockerd"])))

    return roll(cluster, kill)


def lose_swarm_leaders(cluster):
    with cluster.writer().running() as writer:
        durations = [cluster.lose(swarm_leader()) for _ in range(2)]
    return f"whole after {', '.join(durations)}; {writer}"


def leader_leaves(cluster):
    """The only engine that the InfraKit leader asks is no longer in the Swarm."""
    address = leader()
    with cluster.writer().running() as writer:
        on(address, "docker", "swarm", "leave", "--force")
        duration = cluster.until_replaced(machines()[address])
    return f"replaced after {duration}; {writer}"


def partition(cluster):
    """The Swarm's leader and another manager cannot reach each other for a minute. A rollout must then wait for them to settle."""
    one, before = swarm_leader(), machines()
    other = RANDOM.choice([it for it in ADDRESSES if it != one])
    infrakit("apply", "-", text=cluster.starter)
    with dropping(one, f"INPUT -s {other}", f"OUTPUT -d {other}"):
        time.sleep(60)
    infrakit("rollout", "restart", cluster.group)
    until("the rollout waits", lambda: "ManagersUnsettled" in infrakit("why", cluster.group, "-o", "json", codes=(0, 1, 2)), timeout=40)
    time.sleep(20)
    infrakit("rollout", "abort", cluster.group)
    cluster.until_whole()
    infrakit("apply", "-", text=cluster.spec)
    check(machines() == before, "a machine was replaced")
    return "no machine was replaced"


def roll_workers(cluster):
    counts, before = [], workers().values()
    with service(2), repeating(lambda: counts.append(running_tasks()), 0.5):
        infrakit("rollout", "restart", "workers")
        duration = cluster.until_replaced(*before)
    check(min(counts) >= 1, "more than one replica was down")
    return f"all replaced after {duration}; at least {min(counts)} of 2 replicas in {len(counts)} samples"


def removed_worker(cluster):
    """A worker is cut off, removed from the Swarm, and returns with containers that no manager knows."""
    with service(2):
        address, instance = next(it for it in workers().items() if on(it[0], "docker", "ps", "--quiet"))
        node = on(address, "docker", "info", "--format", "{{.Swarm.NodeID}}").strip()
        with dropping(address, "INPUT ! -i lo", "OUTPUT ! -o lo"):
            until("the node is down", lambda: docker("node", "inspect", node, "--format", "{{.Status.State}}") == "down")
            docker("node", "rm", "--force", node)
        return f"replaced after {cluster.until_replaced(instance)}"
