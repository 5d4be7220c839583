"""The trials that disrupt a Swarm's machines without replacing them: a Docker upgrade, settings, patches and a restart."""

import json
import time
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException

from databases import IMAGE
from laptops import LAPTOP
from subject import CONTROL_PLANE, POOL, changed, on
from support import RANDOM, Failed, check, repeating, until

PORT, REPLICAS = 8088, 2
NEWER_DOCKER, PACKAGE = "28", "conntrack"
# See ../updates.
PATCHED_PACKAGE, PATCH = "kmod", "+security1"
SETTING = {"max-concurrent-downloads": 7}
# `dockerd --validate` accepts this, so it fails only when Docker starts.
BAD_SETTING = {"bip": "nonsense"}


def source(repository):
    return f"/etc/apt/sources.list.d/{repository}.list", f"deb [signed-by=/etc/apt/keyrings/lab.asc] https://files.test/{repository}/ /\n"


def with_node(spec, **fields):
    return spec | {"Node": spec.get("Node", {}) | fields}


def with_repository(spec, repository):
    path, text = source(repository)
    return with_node(spec, Files=spec.get("Node", {}).get("Files", {}) | {path: {"Content": text}})


def answers(server):
    connection = HTTPConnection(server["private"], PORT, timeout=2)
    try:
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    except (OSError, HTTPException):
        return False
    finally:
        connection.close()


@contextmanager
def serving(cluster):
    """No machine may be replaced, and no request to a replicated service may fail. The database must run again afterwards.

    The routing mesh needs IPVS, which the host's kernel may lack. So a request tries each machine, as a load balancer would.
    """
    machines, servers = cluster.identities(), cluster.servers()
    serve = ("sh", "-c", "mkdir -p /tmp/www && echo site >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www")
    options = (f"--replicas={REPLICAS}", "--stop-signal=KILL", f"--publish=mode=host,published={PORT},target=8080")
    cluster.docker("service", "create", "--detach", "--name=web", "--no-resolve-image", *options, IMAGE, *serve)
    until("all replicas answer", lambda: sum(map(answers, servers)) == REPLICAS)
    requests = []
    with repeating(lambda: requests.append(any(map(answers, servers))), 0.1):
        yield requests
        cluster.until_healthy()
        until("all replicas answer again", lambda: sum(map(answers, servers)) == REPLICAS, 60)
    failed = [number for number, is_answered in enumerate(requests) if not is_answered]
    check(not failed, f"{len(failed)} of {len(requests)} requests failed, beginning with the numbers {failed[:10]}")
    check(cluster.identities() == machines, "a machine was replaced")
    cluster.databases.until_serving()
    cluster.docker("service", "rm", "web")
    # The next such service must not count these replicas as its own.
    until("no replica answers", lambda: not any(map(answers, servers)), 60)


def docker_version(server):
    return on(server, "docker version --format {{.Server.Version}}").strip()


def software(server):
    """The packages and Docker's configuration, apart from the labels that identify the machine."""
    config = json.loads(on(server, "cat /etc/docker/daemon.json"))
    config["labels"] = [it for it in config["labels"] if not it.startswith("infrakit")]
    packages = on(server, "dpkg-query -W -f '${db:Status-Abbrev}${Package} ${Version}\\n' | grep '^.i'").splitlines()
    return {*packages, *(f"{key}: {json.dumps(value, sort_keys=True)}" for key, value in config.items() if value != [])}


def boot_id(server):
    return on(server, "cat /proc/sys/kernel/random/boot_id")


def is_patched(server):
    return PATCH in on(server, f"dpkg-query -W {PATCHED_PACKAGE}")


def begin(cluster, is_used=lambda _: False):
    """Packages are never downgraded, so a cluster that has been through the trial is created again."""
    check(not cluster.is_kubernetes and cluster.workers, "this trial needs a Swarm with a worker")
    if cluster.exists() and any(map(is_used, cluster.servers())):
        cluster.delete()
    cluster.ensure()
    return cluster.read()


def is_upgraded(server):
    return docker_version(server).startswith(f"{NEWER_DOCKER}.")


def upgraded_spec(cluster):
    spec = with_repository(begin(cluster, is_upgraded), "newer")
    cluster.apply(spec)
    return spec | {"Swarm": spec.get("Swarm", {}) | {"Version": NEWER_DOCKER}}


def seconds_to_apply(cluster, spec):
    began = time.monotonic()
    cluster.apply(spec)
    return time.monotonic() - began


def check_bad_setting(cluster, spec):
    servers = cluster.servers(POOL)
    before = [software(it) for it in servers]
    cluster.write(changed(spec, "Workers", POOL, Node={"Docker": BAD_SETTING}))
    output = LAPTOP.show("infrakit", "apply", cluster.file, "--yes", "--wait", "--timeout=10m", succeeds=False)
    check("nonsense" in output, "the failure does not name the setting")
    check("Paused" in cluster.rollout("status", POOL, codes=range(5)), "the rollout is not paused")
    check([software(it) for it in servers] == before, "a machine has kept the bad setting")
    cluster.databases.until_serving()
    cluster.apply(spec)


def check_like_a_new_machine(cluster, spec):
    updated = cluster.servers(POOL)
    larger = changed(spec, "Workers", POOL, Size=len(updated) + 1)
    if cluster.provider == "ssh":
        larger = changed(larger, "Provider", Hosts=cluster.hosts(len(cluster.servers()) + 1))
    cluster.apply(larger)
    [new] = [it for it in cluster.servers(POOL) if it["id"] not in {old["id"] for old in updated}]
    for it in updated:
        check(not (difference := software(it) ^ software(new)), f"an updated machine and a new one differ in {sorted(difference)}")
    cluster.apply(changed(larger, "Workers", POOL, Size=len(updated)))


def docker_upgrade(cluster):
    spec = upgraded_spec(cluster)
    configured = with_node(spec, Docker=SETTING, Packages=[PACKAGE])
    with serving(cluster) as requests:
        upgrade = seconds_to_apply(cluster, spec)
        check(all(map(is_upgraded, cluster.servers())), "a machine has the old Docker")
        settings = seconds_to_apply(cluster, configured)
        for it in cluster.servers():
            on(it, f"dpkg -s {PACKAGE}")
            check(SETTING.items() <= json.loads(on(it, "cat /etc/docker/daemon.json")).items(), f"{it['private']} lacks the setting")
        check_bad_setting(cluster, configured)
    check_like_a_new_machine(cluster, configured)
    return f"upgraded in {upgrade:.0f} s; a setting and a package in {settings:.0f} s; none of {len(requests)} requests failed"


def docker_upgrade_kills(cluster):
    """Kills the leading manager or an agent every 5 to 20 s, at most 30 times."""
    spec = upgraded_spec(cluster)
    servers, kills = cluster.servers(), []

    def kill():
        time.sleep(RANDOM.uniform(0, 15))
        if len(kills) < 30:
            server, unit = (cluster.leader(), "infrakit") if RANDOM.random() < 0.4 else (RANDOM.choice(servers), "infrakit-agent")
            on(server, f"systemctl kill --signal=KILL {unit}; systemctl reset-failed {unit}")
            kills.append(unit)

    with serving(cluster) as requests:
        began = time.monotonic()
        cluster.submit(spec)
        with repeating(kill, 5):
            until("all machines have the new Docker", lambda: all(map(is_upgraded, servers)), 1500, 3)
        cluster.until_healthy()
        cluster.apply(spec)
        seconds = time.monotonic() - began
    return f"upgraded in {seconds:.0f} s despite {len(kills)} kills; none of {len(requests)} requests failed"


@contextmanager
def one_away_at_most(cluster):
    """A machine is away while its Docker is down, or its node is not active."""
    servers, samples = cluster.servers(), []
    nodes = {cluster.node(it): it["private"] for it in servers}

    def is_down(server):
        return on(server, "systemctl is-active docker", codes=range(256)).strip() != "active"

    def away():
        found = {it["private"] for it in servers if is_down(it)}
        with suppress(Failed):
            listed = cluster.docker("node", "ls", "--format", "{{.ID}} {{.Availability}}").splitlines()
            found |= {nodes[it.split()[0]] for it in listed if not it.endswith("Active")}
        return found

    def sample():
        # A sample takes time, in which one machine may return and the next one may leave.
        found = away()
        samples.append(found & away() if len(found) > 1 else found)

    with repeating(sample, 1):
        yield
    check(samples and max(map(len, samples)) <= 1, f"these machines were away together: {max(samples, key=len, default=None)}")


def seconds_to_patch(cluster, spec):
    """Opens a maintenance window, and closes it afterwards."""
    boots = [(it, boot_id(it)) for it in cluster.servers()]
    began = time.monotonic()
    cluster.submit(spec | {"Maintenance": {"Windows": ["00:00-24:00"], "AllowDowntime": True}})
    for server, old in boots:
        until("the machine is patched and rebooted", lambda it=server, old=old: boot_id(it) != old and is_patched(it), 1500)
    until("the cluster is healthy", cluster.check_healthy)
    seconds = time.monotonic() - began
    cluster.apply(spec)
    return seconds


def patches(cluster):
    spec = with_repository(begin(cluster, is_patched), "security")
    cluster.apply(spec)
    with serving(cluster) as requests, one_away_at_most(cluster):
        seconds = seconds_to_patch(cluster, spec)
    return f"patched and rebooted in {seconds:.0f} s; none of {len(requests)} requests failed"


def restart(cluster):
    """Restarts the machine with the database, by its host name."""
    begin(cluster)
    server = max(cluster.servers(POOL), key=cluster.member)
    before, name = boot_id(server), on(server, "hostname").strip()
    check(f"{cluster.name}-{POOL}/" in cluster.infrakit("why", name), "`why` does not know the host name")
    with serving(cluster) as requests:
        began = time.monotonic()
        cluster.infrakit("instance", "restart", name, "--wait", timeout=900)
        seconds = time.monotonic() - began
        check(boot_id(server) != before, "the machine has not rebooted")
    return f"restarted in {seconds:.0f} s; none of {len(requests)} requests failed"


def dead_after_restart(cluster):
    """Swarm calls a node ready for some seconds after its Docker has died, which must not end the restart."""
    begin(cluster)
    server, config = cluster.servers(POOL)[0], "/etc/docker/daemon.json"
    original = on(server, f"cat {config}")
    on(server, f"cat >{config}", text=json.dumps(json.loads(original) | BAD_SETTING))
    LAPTOP.show("infrakit", "instance", "restart", cluster.member(server), "--wait", "--timeout=30s", succeeds=False)
    on(server, f"cat >{config} && systemctl reset-failed docker docker.socket && systemctl restart docker", text=original)
    cluster.until_healthy()
    manager = cluster.servers(CONTROL_PLANE)[0]
    cluster.infrakit("instance", "restart", cluster.member(manager), "--wait", timeout=900)
    return "the command waits for Docker, and outlasts the restart of a manager"


TRIALS = [docker_upgrade, docker_upgrade_kills, patches, restart, dead_after_restart]
