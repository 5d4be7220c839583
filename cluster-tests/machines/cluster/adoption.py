"""Adopts a cluster that was made by its vendor's instructions, and releases clusters again."""

import hashlib
import json
import os
import random
import re
import shlex
import time
from contextlib import contextmanager
from pathlib import Path

import kubernetes_in_place
import swarm_updates
from databases import IMAGE
from kills import Killer
from laptops import LAPTOP
from running import disk
from subject import (
    ACCOUNT,
    CONTROL_PLANE,
    KUBERNETES_VERSION,
    ORDERS,
    POOL,
    Cluster,
    changed,
    kubernetes,
    on,
)
from support import SEED, check, repeating, say, until
from topology import GROUP_TAG, STATE

BY_HAND = str(Path(__file__).with_name("by-hand"))
# These change on any running machine. shadow's tools leave a backup of each file that they edit.
VOLATILE = re.compile(r"(var/(log|cache|tmp|lib/(etcd|cni|systemd|apt))|tmp|srv|root/\.kube)/|etc/(passwd|group|g?shadow|sub[ug]id)-$")
# What an upgrade changes, besides the files of packages.
UPGRADED = re.compile(r"var/lib/dpkg/|etc/apt/sources.list.d/newer|etc/kubernetes/(?!infrakit)|usr/bin/kube|etc/ld.so.cache")


class VendorCluster(Cluster):
    """Its machines have no tags until the adoption, and the laptop has no context."""

    def servers(self, pool=None):
        servers = [it for it in ACCOUNT.servers() if (disk(it) / "powered").exists() and (it["tags"].get(GROUP_TAG) or is_node(it))]
        return [it for it in servers if not pool or is_control_plane(it) == (pool == CONTROL_PLANE)]

    def client(self, *arguments, laptop=None, **options):
        return self.on_any(shlex.join(["kubectl" if self.is_kubernetes else "docker", *arguments]), **options)

    def command(self, verb, *options):
        return ("infrakit", "cluster", verb, self.file, *options)

    def build(self):
        """Returns the host that `init` starts from. The first machine is the endpoint of Kubernetes."""
        hosts = self.hosts(self.managers + self.workers) if self.provider == "ssh" else []
        if not (LAPTOP.home / "by-hand").exists():
            sizes = (str(self.managers), str(self.workers))
            addresses = (f"{it['address']},{it['private_address']}" for it in hosts)
            LAPTOP.show(BY_HAND, "up", self.flavor, *sizes, LAPTOP.range, kubernetes_in_place.OLD_VERSION, *addresses)
            LAPTOP.run("sh", "-c", "cat by-hand/known_hosts >>.ssh/known_hosts")
            if hosts and not self.is_kubernetes:
                for it in self.servers():
                    on(it, "usermod -aG docker deploy")
            self.databases.ensure(ORDERS, self.servers(POOL)[0])
            start_site(self)
        return f"ssh://{'deploy' if hosts else 'root'}@{(LAPTOP.home / 'by-hand/public-1').read_text().strip()}"

    def describe_it(self, url):
        """The lab has its own builds of Kubernetes and containerd, which the file has to name."""
        LAPTOP.show(*self.command("init", "--force", f"--from-cluster={url}", f"--provider={self.provider}"))
        if self.is_kubernetes:
            self.write(changed(self.read(), "Kubernetes", **kubernetes(kubernetes_in_place.OLD_VERSION)))


def is_control_plane(server):
    if group := server["tags"].get(GROUP_TAG):
        return group.endswith(CONTROL_PLANE)
    return (disk(server) / "docker/swarm/raft").exists() or (disk(server) / "upper/etc/kubernetes/admin.conf").exists()


def is_node(server):
    return (disk(server) / "docker/swarm/docker-state.json").exists() or (disk(server) / "upper/etc/kubernetes/kubelet.conf").exists()


def start_site(cluster):
    if cluster.is_kubernetes:
        cluster.client("create", "--validate=false", "--filename=-", text=kubernetes_in_place.site())
        cluster.client("rollout", "status", "deployment/replicated", timeout=300)
        return
    options = ("--replicas=2", "--stop-signal=KILL", f"--publish=mode=host,published={swarm_updates.PORT},target=8080")
    cluster.client("service", "create", "--detach", "--name=web", "--no-resolve-image", *options, IMAGE, "sh", "-c", kubernetes_in_place.SERVE)
    until("both replicas answer", lambda: sum(map(swarm_updates.answers, cluster.servers())) == 2)


@contextmanager
def under_traffic(cluster, requests):
    """No request to the site may fail. They are added to `requests`."""
    servers, [worker, *_] = cluster.servers(), cluster.servers(POOL)
    address = cluster.is_kubernetes and cluster.client("get", "service", "replicated", "-o", "jsonpath={.spec.clusterIP}")

    def is_answered():
        if not address:
            return any(map(swarm_updates.answers, servers))
        return on(worker, f"curl -sS -m 10 --noproxy '*' http://{address}:8080/", codes=range(256)) == "site\n"

    until("the site answers", lambda: all(is_answered() for _ in range(8)), 120)
    with repeating(lambda: requests.append((time.strftime("%T"), is_answered())), 0.5):
        yield
    failed = [began for began, has_answer in requests if not has_answer]
    check(not failed, f"{len(failed)} of {len(requests)} requests failed: {failed[:20]}")


def containers(cluster, servers):
    """The process of each container, and of the runtime."""
    listing = "ctr -n k8s.io tasks ls | grep RUNNING" if cluster.is_kubernetes else "docker ps -q | xargs -r docker inspect -f '{{.Id}} {{.State.Pid}}'"
    script = f"{listing}; systemctl show -p MainPID docker containerd kubelet"
    return {(it["id"], *line.split()) for it in servers for line in on(it, script).splitlines() if line}


@contextmanager
def without_restarts(cluster):
    servers = cluster.servers()
    before = containers(cluster, servers)
    yield
    check(not (difference := before ^ containers(cluster, servers)), f"these have stopped or started: {sorted(difference)}")


def files(server):
    """What differs from the machine's image. An overlay copies a file up even if it is written with the same content."""
    upper, found = disk(server) / "upper", {}

    def state(path):
        if path.is_symlink():
            return os.readlink(path)
        if not path.exists() or path.is_char_device():
            return None
        return (path.stat().st_mode, path.stat().st_uid, path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest())

    for path in upper.rglob("*"):
        name = str(path.relative_to(upper))
        if not VOLATILE.match(f"{name}/") and not VOLATILE.match(name) and state(path) != state(STATE.parent / "root" / name):
            found[name] = state(path)
    return found


def differences(server, before):
    after = files(server)
    return {name for name in before.keys() | after.keys() if before.get(name) != after.get(name)}


def check_observes(cluster):
    nodes, services = (json.dumps(cluster.query("get", it)) for it in ("nodes", "services"))
    database = cluster.databases[ORDERS].name
    check(nodes.count('"Ready"') == cluster.managers + cluster.workers and database in services, f"the view is {nodes} {services}")
    until("`get nodes` shows the volume", lambda: database in cluster.infrakit("get", "nodes"), 60)
    token = cluster.query("token", "create", "--role=viewer")["token"]
    urls = " ".join(f"https://{it['private']}:7701/v1/metrics" for it in cluster.servers(CONTROL_PLANE))
    scrape = f"curl -sSk --noproxy '*' -H 'Authorization: Bearer {token}' {urls}"
    until("a worker can scrape the disks", lambda: "infrakit_node_disk_used_ratio{" in on(cluster.servers(POOL)[0], scrape), 60)
    LAPTOP.show("infrakit", "--host", cluster.name, "get", "nodes")
    LAPTOP.show("infrakit", "--host", cluster.name, "doctor")
    check("only observed" in cluster.infrakit("resume", cluster.group(POOL), codes=range(99)), "a resume has ended the observation")
    check("--destroy" in LAPTOP.show(*cluster.deletion, succeeds=False), "`delete` does not name its flag")
    check_own_client(cluster)


def check_own_client(cluster):
    request = ("get", "nodes") if cluster.is_kubernetes else ("node", "ls")
    until("the laptop's context works", lambda: Cluster.client(cluster, *request).count(" Ready ") == cluster.managers + cluster.workers, 180)


def vendor_cluster(cluster):
    check(cluster.provider in ("hetzner", "ssh") and cluster.workers, "this trial needs hetzner or ssh, and a worker")
    return VendorCluster(cluster.provider, cluster.flavor, cluster.managers, cluster.workers)


def adopt(cluster):
    """Leaves the cluster observed."""
    cluster = vendor_cluster(cluster)
    url = cluster.build()
    for it in cluster.servers():
        (STATE / f"files-{it['id']}.json").write_text(json.dumps(files(it)))
    requests = []
    with under_traffic(cluster, requests), without_restarts(cluster):
        began = time.monotonic()
        cluster.describe_it(url)
        check("wrote and verified" in LAPTOP.show(*cluster.command("adopt", "--yes")), "there is no backup")
        seconds = time.monotonic() - began
        check_observes(cluster)
    return f"two commands, {seconds:.0f} s to a verified backup; no container restarted; none of {len(requests)} requests failed"


def take_over(cluster):
    cluster = vendor_cluster(cluster)
    spec = changed(cluster.read(), "Adopted", Observe=False)
    with without_restarts(cluster):
        cluster.write(spec)
        check("from now on" in LAPTOP.show("infrakit", "plan", cluster.file), "the plan does not say what begins")
        cluster.apply(spec)
        cluster.connect()
    return "no container restarted"


def lose_adopted(cluster):
    """A host of `ssh` that is installed again lacks the managers' key, so there the member is replaced on its own host."""
    cluster = vendor_cluster(cluster)
    cluster.connect()
    endpoint = (LAPTOP.home / "by-hand/public-1").read_text().strip()
    victim = max((it for it in cluster.servers(CONTROL_PLANE) if it["public"] != endpoint), key=lambda it: it["id"] == cluster.leader()["id"])
    if cluster.provider != "ssh":
        return f"healed in {cluster.lose(victim)}"
    (STATE / f"files-{victim['id']}.json").unlink(missing_ok=True)
    cluster.infrakit("instance", "replace", cluster.member(victim))
    until("the host is claimed anew", lambda: "infrakit.intent" in cluster.server_at(victim["private"])["tags"])
    cluster.until_healthy()
    return "an adopted host was reset, and has joined again"


def upgrade_adopted(cluster):
    cluster = vendor_cluster(cluster)
    spec, machines, requests = cluster.read(), cluster.identities(), []
    if cluster.is_kubernetes:
        spec = changed(spec, "Kubernetes", **kubernetes(KUBERNETES_VERSION))
        on(cluster.servers(POOL)[0], "echo 'maxPods: 77' >>/var/lib/kubelet/config.yaml")
    else:
        spec = swarm_updates.with_repository(spec, "newer")
        cluster.apply(spec)
        spec = changed(spec, "Swarm", Version=swarm_updates.NEWER_DOCKER)
    with under_traffic(cluster, requests):
        seconds = swarm_updates.seconds_to_apply(cluster, spec)
    versions = {it["version"].lstrip("v") for it in cluster.query("get", "nodes")["items"]}
    check(all(it.startswith(spec.get("Swarm", spec.get("Kubernetes"))["Version"]) for it in versions), f"the nodes have {versions}")
    check(cluster.identities() == machines, "a machine was replaced")
    if cluster.is_kubernetes:
        kubernetes_in_place.check_max_pods(cluster, 77)
        check(all(KUBERNETES_VERSION in on(it, "kubeadm version -o short") for it in cluster.servers()), "a kubeadm was not upgraded")
    return f"upgraded in {seconds:.0f} s; none of {len(requests)} requests failed"


def check_files(cluster, is_upgraded):
    """Returns the number of adopted machines."""
    records = [(it, path) for it in cluster.servers() if (path := STATE / f"files-{it['id']}.json").exists()]
    for server, record in records:
        before = {name: tuple(it) if isinstance(it, list) else it for name, it in json.loads(record.read_text()).items()}
        found = differences(server, before)
        if is_upgraded:
            packaged = on(server, "cat /var/lib/dpkg/info/*.list").split("\n")
            is_removed = {name for name in found if name.startswith("usr/") and not os.path.lexists(disk(server) / "rootfs" / name)}
            found = {it for it in found - {it.lstrip("/") for it in packaged} - is_removed if not UPGRADED.match(it)}
        check(not found, f"these files of {server['private']} differ: {sorted(found)[:40]}")
    return len(records)


def release_adopted(cluster):
    cluster = vendor_cluster(cluster)
    is_upgraded, requests = not cluster.read()["Adopted"]["Observe"], []
    with under_traffic(cluster, requests), without_restarts(cluster):
        LAPTOP.show(*cluster.command("release", "--yes"))
    check_own_client(cluster)
    machines = check_files(cluster, is_upgraded)
    rest = " apart from the upgrade" * is_upgraded
    return f"no container restarted; none of {len(requests)} requests failed; {machines} hosts have their earlier files{rest}"


def adoption_kills(cluster, points=20):
    """Some releases begin in the middle of an adoption."""
    cluster, chance, requests = vendor_cluster(cluster), random.Random(SEED), []
    cluster.describe_it(cluster.build())
    for it in cluster.servers():
        (STATE / f"files-{it['id']}.json").write_text(json.dumps(files(it)))
    adopting, releasing = Killer(cluster.command("adopt", "--yes"), chance, 12), Killer(cluster.command("release", "--yes"), chance, 3)
    rounds = 0
    with under_traffic(cluster, requests), without_restarts(cluster):
        while min(adopting.kills.total(), releasing.kills.total()) < points:
            rounds += 1
            enough = adopting.kills.total() + chance.randint(2, 5)
            adopting.until_done(lambda enough=enough, rounds=rounds: rounds % 2 == 0 and adopting.kills.total() >= enough)
            if rounds % 2:
                check_observes(cluster)
            releasing.until_done()
            check_files(cluster, is_upgraded=False)
            say(f"round {rounds}: {adopting}; {releasing}")
    return f"seed {SEED}, {rounds} rounds: {adopting}; {releasing}; no container restarted, no file differs, none of {len(requests)} requests failed"


def join_by_hand(cluster, worker):
    """The worker leaves, and joins as a new node by the vendor's instructions."""
    node = cluster.node(worker)
    if cluster.is_kubernetes:
        on(worker, "systemctl disable --now kubernetes-proxy && kubeadm reset --force", timeout=300)
        cluster.client("delete", "node", node)
        on(worker, f"{cluster.on_any('kubeadm token create --print-join-command').strip()} --node-name {node}", timeout=300)
        return
    on(worker, "docker swarm leave")
    cluster.client("node", "rm", "--force", node)
    on(worker, cluster.docker("swarm", "join-token", "worker").splitlines()[-1])
    cluster.databases.pin(cluster.databases[ORDERS], worker)


def release(cluster):
    """A cluster that InfraKit has created. It is then left in the account."""
    cluster.ensure()
    servers, [worker, *_] = cluster.servers(), cluster.servers(POOL)
    plain = VendorCluster(cluster.provider, cluster.flavor, cluster.managers, cluster.workers)
    with without_restarts(plain):
        LAPTOP.show(*plain.command("release", "--yes"))
    for it in servers:
        left = on(it, "ls -d /usr/bin/infrakit /var/lib/infrakit /etc/infrakit /var/lib/infrakit-boot/infrakit 2>/dev/null; pidof infrakit; :")
        check(not left, f"{it['private']} still has {left}")
    if cluster.provider != "ssh":
        check("released" in LAPTOP.show(*cluster.deletion, succeeds=False), "`delete` does not spare the released machines")
    boots = [swarm_updates.boot_id(it) for it in servers]
    for it in servers:
        cluster.reboot(it)
    until("all machines have rebooted", lambda: all(swarm_updates.boot_id(it) != old for it, old in zip(servers, boots, strict=True)))
    check_own_client(cluster)
    cluster.databases.until_serving()
    start_site(plain)
    with under_traffic(plain, []):
        time.sleep(2)
    join_by_hand(plain, worker)
    check_own_client(cluster)
    return "after a reboot of all machines, the client, the database and a new service work, and a node joins by hand"


TRIALS = [adopt, take_over, lose_adopted, upgrade_adopted, release_adopted, adoption_kills, release]
