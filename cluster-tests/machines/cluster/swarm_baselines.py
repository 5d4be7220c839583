"""The trial `updates-versus-script`: a Docker upgrade and patches with reboots, by InfraKit and by Docker's documented steps."""

import time
from statistics import median

from subject import CONTROL_PLANE, POOL, on
from support import check, say, until
from swarm_updates import (
    begin,
    boot_id,
    is_upgraded,
    seconds_to_apply,
    seconds_to_patch,
    serving,
    source,
    upgraded_spec,
    with_repository,
)

# A cluster's runtime is on hold.
APT = "DEBIAN_FRONTEND=noninteractive apt-get -qq -y --ignore-hold --allow-change-held-packages"
# In seconds. A longer pause would slow the script down.
POLL = 0.2


def packages(cluster):
    return {line for it in cluster.servers() for line in on(it, "dpkg-query -W").splitlines()}


def seconds_by_hand(cluster, repository, update):
    """Drains, updates and activates each node in turn. The cluster no longer matches its file afterwards."""
    path, text = source(repository)
    servers = cluster.servers(CONTROL_PLANE) + cluster.servers(POOL)

    def is_converged():
        return all(len(set(it.split("/"))) == 1 for it in cluster.docker("service", "ls", "--format", "{{.Replicas}}").split())

    def maintain(server):
        node = cluster.node(server)
        cluster.docker("node", "update", "--availability=drain", node)
        until("the tasks have stopped", lambda: not on(server, "docker ps -q"), interval=POLL)
        on(server, f"cat >{path} && apt-get -qq update", text=text)
        update(server)
        until("the node is back", lambda: on(server, "docker info --format {{.Swarm.LocalNodeState}}").strip() == "active", interval=POLL)
        until("the node is active", lambda: cluster.docker("node", "update", "--availability=active", node), interval=POLL)
        until("the services have converged", is_converged, interval=POLL)

    with serving(cluster):
        began = time.monotonic()
        for server in servers:
            maintain(server)
        return time.monotonic() - began


def patch(server):
    before = boot_id(server)
    on(server, f"{APT} upgrade", timeout=600)
    on(server, "systemctl reboot", codes=range(256))
    until("the machine has rebooted", lambda: boot_id(server) != before, interval=POLL)


def upgrade(server):
    on(server, f"{APT} install docker.io docker-cli && systemctl restart docker", timeout=600)


def by_script(cluster):
    """Returns the seconds of the upgrade and of the patches."""
    begin(cluster)
    return seconds_by_hand(cluster, "newer", upgrade), seconds_by_hand(cluster, "security", patch)


def by_infrakit(cluster):
    """The upgrade is first, because it would wait for two minutes after the managers' reboots."""
    spec = upgraded_spec(cluster)
    with serving(cluster):
        upgrading = seconds_to_apply(cluster, spec)
    spec = with_repository(spec, "security")
    cluster.apply(spec)
    with serving(cluster):
        return upgrading, seconds_to_patch(cluster, spec)


def updates_versus_script(cluster, rounds=1):
    own, script = [], []
    for _ in range(rounds):
        installed = []
        for results, update in ((own, by_infrakit), (script, by_script)):
            cluster.delete()
            results.append(update(cluster))
            check(all(map(is_upgraded, cluster.servers())), "a machine has the old Docker")
            installed.append(packages(cluster))
            say(f"{update.__name__}: upgrade {results[-1][0]:.0f} s, patches {results[-1][1]:.0f} s")
        check(not (difference := installed[0] ^ installed[1]), f"the two have installed other packages: {sorted(difference)}")
    cluster.delete()

    def compare(column):
        seconds, script_seconds = (median(it[column] for it in results) for results in (own, script))
        return f"{seconds:.0f} s, {seconds / script_seconds:.2f} times the script's {script_seconds:.0f} s"

    return f"medians of {rounds}: Docker upgrade {compare(0)}; patches {compare(1)}; no request failed"
