"""The trials that damage a running Swarm."""

import json
import re
import time
from contextlib import contextmanager

from running import CONTROL_PLANE, POOL, on
from support import RANDOM, check, repeating, until

IMAGE = "files.test/pause:1"


def healthy_voters(cluster):
    return len(re.findall("Leader|Reachable", cluster.docker("node", "ls", "--format", "{{.ManagerStatus}}")))


def swarm_leader(cluster):
    format_ = "{{if .ManagerStatus.Leader}}{{.ManagerStatus.Addr}}{{end}}"
    managers = cluster.docker("node", "ls", "--quiet", "--filter=role=manager").split()
    return cluster.server_at(cluster.docker("node", "inspect", "--format", format_, *managers).rpartition(":")[0])


def running_tasks(cluster):
    return int(cluster.docker("service", "ls", "--filter=name=trial", "--format", "{{.Replicas}}").split("/")[0])


@contextmanager
def service(cluster):
    """It has one task on each worker."""
    options = ("--detach", "--name=trial", f"--replicas={cluster.workers}", "--constraint=node.role==worker")
    cluster.docker("service", "create", *options, IMAGE)
    until("the service runs", lambda: running_tasks(cluster) == cluster.workers)
    yield
    cluster.docker("service", "rm", "trial")


@contextmanager
def dropping(server, *rules):
    on(server, " && ".join(f"iptables -I {it} -j DROP" for it in rules))
    yield
    on(server, " && ".join(f"iptables -D {it} -j DROP" for it in rules))


def across_overlay(cluster, first, second, script="true"):
    """Containers on two machines find each other by name, which needs the nodes' gossip. The second then runs the script."""
    cluster.docker("network", "create", "--driver=overlay", "--attachable", "trial")
    on(first, f"docker run --detach --name=peer --network=trial {IMAGE}")
    ping = "for n in $(seq 20); do ping -c 1 -W 1 peer >/dev/null && break; sleep 1; done; ping -c 1 peer >/dev/null"
    output = on(second, f"docker run --rm --network=trial --entrypoint=sh {IMAGE} -c '{ping} && {script}'", timeout=120)
    on(first, "docker rm --force peer")
    until("the network is removed", lambda: cluster.docker("network", "rm", "trial"), 60)
    return output.strip()


def overlays(cluster):
    check(cluster.provider == "hetzner", "this trial needs hetzner, whose private network has an MTU of 1450")
    [ingress] = json.loads(cluster.docker("network", "inspect", "ingress"))
    subnet = ingress["IPAM"]["Config"][0]["Subnet"]
    check(subnet.startswith("10.192.") and ingress["Options"].get("com.docker.network.driver.mtu") == "1450", f"ingress is {ingress}")
    manager = cluster.servers(CONTROL_PLANE)[0]
    probe = f"cat /sys/class/net/eth0/mtu && ping -c 1 {manager['private']} >/dev/null"
    mtu = across_overlay(cluster, manager, cluster.servers(POOL)[0], probe)
    check(mtu == "1400", f"the overlay's MTU is {mtu}")
    return f"ingress has {subnet}; a container has the MTU {mtu}, and reaches the machines' network"


@contextmanager
def workers_following(cluster, present, absent):
    """Around a rollout of the managers. The worker that was present has a power cut afterwards."""
    old = set(cluster.addresses(CONTROL_PLANE))
    nodes = cluster.docker("node", "ls", "--quiet", "--filter=role=worker")
    yield lambda: None
    across_overlay(cluster, present, absent)
    cluster.reboot(present)
    # The Swarm needs this long to notice a node that does not return.
    time.sleep(30)
    cluster.until_healthy()
    check(cluster.docker("node", "ls", "--quiet", "--filter=role=worker") == nodes, "a worker has a new node")
    restarts = [on(it, "journalctl -u infrakit-reconnect").count("restarting Docker") for it in (present, absent)]
    # The provider may give a new manager the address of an old one.
    check(restarts == [0, 0 if old & set(cluster.addresses(CONTROL_PLANE)) else 1], f"Docker's restarts on the two workers were {restarts}")
    check(not any(on(it, "ss -Hltn 'sport = :2377'") for it in (present, absent)), "a connected worker still listens")


def roll_workers(cluster):
    check(cluster.workers >= 2, "this trial needs two workers")
    counts = []
    before = cluster.ids(POOL)
    with service(cluster), repeating(lambda: counts.append(running_tasks(cluster)), 0.5):
        cluster.rollout("restart", POOL)
        duration = cluster.until_replaced(*before)
    check(min(counts) >= cluster.workers - 1, "more than one replica was down")
    return f"all replaced after {duration}; at least {min(counts)} of {cluster.workers} replicas in {len(counts)} samples"


def leader_leaves(cluster):
    """The only engine that the InfraKit leader asks is no longer in the Swarm."""
    with cluster.healing_quickly("ControlPlane"), cluster.writer().running() as writer:
        leader = cluster.leader()
        on(leader, "docker swarm leave --force")
        duration = cluster.until_replaced(leader["id"])
    return f"replaced after {duration}; {writer}"


def partition(cluster):
    """The Swarm's leader and another manager cannot reach each other for a minute. A rollout must then wait for them to settle."""
    leader = swarm_leader(cluster)
    before = cluster.ids()
    other = RANDOM.choice([it for it in cluster.addresses(CONTROL_PLANE) if it != leader["private"]])
    with cluster.stopping_first():
        with dropping(leader, f"INPUT -s {other}", f"OUTPUT -d {other}"):
            time.sleep(60)
        cluster.rollout("restart", CONTROL_PLANE)
        until("the rollout waits", lambda: "ManagersUnsettled" in cluster.why(CONTROL_PLANE, "-o", "json"), 40)
        time.sleep(20)
        cluster.rollout("abort", CONTROL_PLANE)
        cluster.until_healthy()
    check(cluster.ids() == before, "a machine was replaced")
    return "no machine was replaced"


def removed_worker(cluster):
    """A worker is cut off, removed from the Swarm, and returns with containers that no manager knows."""
    with cluster.healing_quickly("Workers", POOL), service(cluster):
        worker = next(it for it in cluster.servers(POOL) if on(it, "docker ps --quiet"))
        node = cluster.node(worker)
        with dropping(worker, "INPUT ! -i lo", "OUTPUT ! -o lo"):
            until("the node is down", lambda: cluster.docker("node", "inspect", node, "--format", "{{.Status.State}}") == "down")
            cluster.docker("node", "rm", "--force", node)
        duration = cluster.until_replaced(worker["id"])
    return f"replaced after {duration}"


TRIALS = [overlays, leader_leaves, partition, removed_worker]
