"""The trials of a cluster's ordinary life."""

import json
import os
import re
import statistics
import time
from pathlib import Path

import yaml
from laptops import LAPTOP, OTHER_LAPTOP
from subject import (
    ACCOUNT,
    CONTROL_PLANE,
    KUBERNETES_VERSION,
    POOL,
    kubernetes,
    on,
    with_new_machines,
)
from support import check, repeating, until

PORTS = [22, 80, 2377, 2379, 6443, 7701, 7946, 10250, 30080]
EARLIER_KUBECONFIG = {
    "apiVersion": "v1",
    "kind": "Config",
    "current-context": "earlier",
    "clusters": [{"name": "earlier", "cluster": {"server": "https://earlier.test"}}],
    "users": [{"name": "earlier", "user": {"token": "dummy"}}],
    "contexts": [{"name": "earlier", "context": {"cluster": "earlier", "user": "earlier"}}],
}
EARLIER_SSH_CONFIG = "Host earlier.test\n  User earlier\n"
KUBECONFIG, SSH_CONFIG = LAPTOP.home / ".kube/config", LAPTOP.home / ".ssh/config"


def add_earlier_entries():
    KUBECONFIG.parent.mkdir(exist_ok=True)
    for path, text in ((KUBECONFIG, yaml.safe_dump(EARLIER_KUBECONFIG)), (SSH_CONFIG, EARLIER_SSH_CONFIG)):
        if not path.exists():
            path.write_text(text)


def check_earlier_entries():
    now = yaml.safe_load(KUBECONFIG.read_text())
    has_entries = all(EARLIER_KUBECONFIG[it][0] in now[it] for it in ("clusters", "users", "contexts"))
    check(has_entries and now["current-context"] == "earlier", "the earlier entries of the kubeconfig have changed")
    check(EARLIER_SSH_CONFIG in SSH_CONFIG.read_text(), "the earlier entry of ~/.ssh/config has changed")


def check_firewall(cluster, laptop, is_admitted):
    """A host's own firewall leaves every other port alone, so only the control plane's ports are probed there."""
    apis = [7701] + [6443] * cluster.is_kubernetes
    if cluster.has_firewall:
        servers, probed, ports = cluster.servers(), PORTS, [22, *apis]
    else:
        servers, probed, ports = cluster.servers(CONTROL_PLANE), apis + ([2379, 10250] if cluster.is_kubernetes else [2377, 7946]), apis
    found = laptop.reachable([it[side] for it in servers for side in ("public", "private") if it[side]], probed)
    needed = {(it["public"], port) for it in cluster.servers(CONTROL_PLANE) for port in ports if is_admitted}
    allowed = needed | {(it["public"], 22) for it in servers if is_admitted}
    check(needed <= found <= allowed, f"{laptop.range} reaches {sorted(found)} instead of {sorted(needed)}")
    return True


def create(cluster):
    """On a kept cluster, this resumes the creation."""
    is_resumed, lines = cluster.exists(), cluster.init()
    check(lines <= 20, f"the file has {lines} lines")
    seconds = cluster.create()
    check_earlier_entries()
    listing = ("get", "services", "-A", "-o", "name", "-l") if cluster.is_kubernetes else ("service", "ls", "-q", "-f")
    left = cluster.client(*listing, "infrakit.cluster-test" if cluster.is_kubernetes else "label=infrakit.cluster-test")
    check(is_resumed or not left, f"the test workload remains: {left}")
    result = f"{lines} lines; ready after {seconds:.0f} s" + " (resumed)" * is_resumed
    check_firewall(cluster, LAPTOP, True)
    check_firewall(cluster, OTHER_LAPTOP, "0.0.0.0/0" in cluster.sources)
    return f"{result}; the APIs are reachable only from Access.From, and the nodes' ports are not"


def access(cluster):
    cluster.ensure()
    for pool in (CONTROL_PLANE, *cluster.read()["Workers"]):
        member, servers = f"{cluster.name}-{pool}/0", {on(it, "cat /etc/machine-id"): it for it in cluster.servers(pool)}
        began = time.monotonic()
        identity = cluster.infrakit("ssh", member, "--", "sudo", "cat", "/etc/machine-id")
        seconds = time.monotonic() - began
        check(identity in servers, f"{member} is not a machine of its pool")
    cluster.infrakit("ssh", member, "--", "exit", "7", codes=[7])
    on(servers[identity], "systemd-run --collect --unit trial-web python3 -m http.server --directory /etc 8099")
    try:
        with LAPTOP.running("infrakit", "cluster", "tunnel", cluster.file, "-L", f"8080:{member}:8099"):
            until("the tunnel reaches the member", lambda: LAPTOP.run("curl", "-fsS", "127.0.0.1:8080/machine-id") == identity, 90)
        until("the tunnel has closed", lambda: LAPTOP.run("curl", "127.0.0.1:8080", codes=[7]), 20)
    finally:
        on(servers[identity], "systemctl stop trial-web")
    return f"`infrakit ssh` reaches {member} in {seconds:.1f} s, and a tunnel reaches its private port"


def change(cluster):
    cluster.ensure()
    original, times = cluster.read(), []
    check(POOL in original["Workers"], "this trial needs a worker")
    size, kind = original["Workers"][POOL]["Size"], {key: it for key, it in original["Workers"][POOL].items() if key != "Size"}
    before = ACCOUNT.inventory(), cluster.identities()
    LAPTOP.show("infrakit", "cluster", "update-credentials", cluster.file)
    cluster.apply(original)
    LAPTOP.show("infrakit", "plan", cluster.file, "--detailed-exitcode")
    check((ACCOUNT.inventory(), cluster.identities()) == before, "the unchanged file has changed the account")

    def step(what, **fields):
        old, began = cluster.identities(), time.monotonic()
        cluster.apply(original | fields)
        until(f"the cluster is whole after: {what}", cluster.check_whole, 180, 3)
        new = cluster.identities()
        check(old <= new or new <= old, f"{what}: {old - new} were replaced")
        times.append(f"{what} {time.monotonic() - began:.0f} s")

    if cluster.provider == "ssh":
        original["Provider"]["Hosts"] = cluster.hosts(len(cluster.servers()) + 1)
        step("add a host")
    step("grow", Workers={POOL: kind | {"Size": size + 1}})
    step("shrink")
    step("add a pool", Workers=original["Workers"] | {"extra": kind | {"Size": 1}})
    step("remove it")
    step("autoscale", Workers={POOL: kind | {"Min": size, "Max": size + 1}})
    check(f"{cluster.name}-{POOL}" in cluster.infrakit("get", "autoscaler"), "the pool has no autoscaler")
    step("fix the size")
    check(f"{cluster.name}-{POOL}" not in cluster.infrakit("get", "autoscaler"), "the autoscaler remains")
    step("admit a source", Access=original["Access"] | {"From": [LAPTOP.range, OTHER_LAPTOP.range]})
    until("the other laptop is admitted", lambda: check_firewall(cluster, OTHER_LAPTOP, True), 60)
    OTHER_LAPTOP.show("infrakit", "cluster", "login", cluster.file)
    cluster.check_whole(OTHER_LAPTOP)
    OTHER_LAPTOP.wipe()
    step("exclude it")
    until("the other laptop is excluded", lambda: check_firewall(cluster, OTHER_LAPTOP, False), 60)
    return f"no machine replaced; {', '.join(times)}"


def upgrade_in_order(cluster, spec):
    """The control plane must be upgraded before any worker. One of three loses its leader when two machines are upgraded."""
    samples = []

    def sample():
        nodes = cluster.api.nodes().items()
        samples.append({name: it["status"]["nodeInfo"]["kubeletVersion"] == f"v{KUBERNETES_VERSION}" for name, it in nodes})

    def upgraded(nodes, pool):
        return [is_new for name, is_new in nodes.items() if name.startswith(cluster.group(pool))]

    cluster.connect()
    with cluster.writer().running(2), repeating(sample, 2):
        if cluster.managers >= 3:
            cluster.submit(spec)
            until("two machines are upgraded", lambda: cluster.voters() and samples and sum(upgraded(samples[-1], CONTROL_PLANE)) >= 2, 1200, 3)
            until("all managers are reachable", lambda: set(cluster.voters().values()) == {"Reachable"})
            cluster.kill_leader()
        cluster.apply(spec)
    early = [it for it in samples if any(upgraded(it, POOL)) and not all(upgraded(it, CONTROL_PLANE))]
    check(samples and not early, f"a worker was upgraded before the control plane: {early[:1]}")


def upgrade(cluster):
    """With new machines."""
    check(cluster.is_kubernetes, "for a Swarm, use the trial docker-upgrade")
    cluster.delete()
    cluster.init()
    new = cluster.read()
    cluster.write(new | {"Kubernetes": kubernetes("1.33.4")})
    cluster.create()
    cluster.client("create", "configmap", "kept")
    cluster.ensure_database()
    cluster.write(new | {"Kubernetes": new["Kubernetes"] | {"Version": "1.35.0"}})
    refusal = LAPTOP.run("infrakit", "plan", cluster.file, codes=(65,))
    check("cannot skip a minor version" in refusal, refusal)
    before, began = cluster.identities(), time.monotonic()
    for path in (["ControlPlane"], *(["Workers", it] for it in new["Workers"])):
        new = with_new_machines(new, *path)
    upgrade_in_order(cluster, new)
    # The first calls must succeed, and `apply` has not used the default context.
    LAPTOP.show("infrakit", "status")
    cluster.client("version")
    until("the cluster is whole", cluster.check_whole, 120, 3)
    versions = set(cluster.client("get", "nodes", "-o", "jsonpath={..kubeletVersion}").split())
    check(versions == {f"v{KUBERNETES_VERSION}"} and before == cluster.identities(), f"a machine was replaced, or the nodes have {versions}")
    cluster.client("get", "configmap", "kept")
    dns = ("--namespace=kube-system", "deployment/coredns")
    until("CoreDNS follows", lambda: cluster.client("get", *dns, "-o=jsonpath={..image}").endswith(":v1.12.1"), 60)
    cluster.client("rollout", "status", *dns)
    proxy = ("get", "--namespace=kube-system", "daemonset/kube-proxy", "-o=jsonpath={..image}")
    until("kube-proxy follows", lambda: f"kube-proxy:v{KUBERNETES_VERSION}" in cluster.client(*proxy), 60)
    return f"every machine upgraded in place in {time.monotonic() - began:.0f} s"


def lose_everything(cluster):
    check(cluster.managers >= 3, "this trial needs a control plane of 3")
    cluster.ensure()
    before = cluster.identities()
    boot_time = "stat -c %Y /etc/systemd/system/infrakit-boot.service"
    seed, survivor, *_ = sorted(cluster.servers(CONTROL_PLANE), key=lambda it: int(on(it, boot_time)))
    LAPTOP.wipe()
    add_earlier_entries()
    ACCOUNT.lose(seed["id"])
    began = time.monotonic()

    def has_healed():
        describe = f"INFRAKIT_HOST=/var/lib/infrakit/manager.sock infrakit group describe {cluster.name}-{CONTROL_PLANE} -o json"
        return cluster.identities() - before and json.loads(on(survivor, describe))["ready"] == cluster.managers

    until("the cluster has healed without the laptop", has_healed, 1500, 3)
    seconds = time.monotonic() - began
    LAPTOP.show("infrakit", "cluster", "login", cluster.file)
    until("the cluster is whole", cluster.check_whole, 300, 3)
    # Without its seed, a repeated creation must still recognize the cluster.
    cluster.create()
    check(len(before - cluster.identities()) == 1, "another machine than the seed was replaced")
    return f"healed after {seconds:.0f} s; `cluster login` works; {delete(cluster)}"


def delete(cluster):
    cluster.ensure()
    cluster.databases.give_up()
    began = time.monotonic()
    LAPTOP.show(*cluster.deletion)
    seconds = time.monotonic() - began
    cluster.check_gone()
    check_earlier_entries()
    contexts = LAPTOP.run("sh", "-ec", "kubectl config get-contexts -o name; docker context ls -q").split()
    check(cluster.name not in contexts, "the cluster's context remains")
    return f"deleted in {seconds:.0f} s, and the account is as it was"


def bad_seed(cluster):
    cluster.delete()
    cluster.init()
    good, version = cluster.read(), "1.34.99" if cluster.is_kubernetes else "26.99"
    cluster.write(good | {cluster.flavor.title(): {"Version": version}})
    began = time.monotonic()
    error = LAPTOP.show(*cluster.creation, succeeds=False).partition("\nerror")[2]
    seconds = time.monotonic() - began
    step = re.search(r"the boot step `?((?:install|download)[^`]*?)`? failed", error)
    check(step and "cluster delete" in error, f"the error lacks the step, or how to delete: {error}")
    cluster.write(good)
    return f"`{step[1]}` fails after {seconds:.0f} s; the corrected file succeeds in {cluster.create():.0f} s"


def full_disk(cluster):
    """The machines share the host's file system, so the kubelet's threshold rises in place of the disk's use."""
    check(cluster.is_kubernetes and cluster.workers == 1, "the trial needs Kubernetes and one worker")
    cluster.ensure()
    (worker,) = cluster.servers(POOL)
    on(worker, "sed -i 's/nodefs.available: 1Gi/nodefs.available: 99.9%/' /var/lib/kubelet/config.yaml && systemctl restart kubelet")
    pressure = 'jsonpath={.items[*].status.conditions[?(@.type=="DiskPressure")].status}'
    until("the kubelet reports a full disk", lambda: "True" in cluster.client("get", "nodes", "-o", pressure))
    error = LAPTOP.show(*cluster.creation, succeeds=False).partition("\nerror")[2]
    check(re.search(r"DiskPressure.*kubectl describe node", error) and "TestImage" not in error, f"the advice is wrong: {error}")
    cluster.delete()
    return "the error names the node's condition, and how to inspect the node"


def processor_seconds():
    """Of the whole host, because the machines share its cores."""
    user, nice, system, _, _, interrupts, soft_interrupts, *_ = map(int, Path("/proc/stat").read_text().splitlines()[0].split()[1:])
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK")


def timed(*command):
    """Returns the seconds and the processor seconds."""
    began, used = time.monotonic(), processor_seconds()
    LAPTOP.show(*command)
    return time.monotonic() - began, processor_seconds() - used


def time_script(cluster):
    script = str(Path(__file__).with_name("by-hand"))
    try:
        times = timed(script, "up", cluster.flavor, str(cluster.managers), str(cluster.workers), LAPTOP.range, KUBERNETES_VERSION)
    finally:
        LAPTOP.show(script, "down")
    until("the script's machines have been removed", lambda: not any(LAPTOP.home.parent.glob("i-*/rootfs")))
    return times


def versus_script(cluster, rounds=1):
    check(cluster.provider == "hetzner", "the script is written for hetzner")
    by_hand, own = [], []
    for _ in range(rounds):
        cluster.delete()
        by_hand.append(time_script(cluster))
        cluster.init()
        own.append(timed(*cluster.creation))
        cluster.check_whole()
    seconds, used = map(statistics.median, zip(*own, strict=True))
    script_seconds, script_used = map(statistics.median, zip(*by_hand, strict=True))
    times = f"{seconds:.0f} s, {seconds / script_seconds:.2f} times the script's {script_seconds:.0f} s"
    return f"medians of {rounds}: {times}; {used:.0f} processor seconds against {script_used:.0f}"
