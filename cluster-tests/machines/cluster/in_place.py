"""The trial `in-place`: labels, a taint or a mirror, a key, a file and a sysctl change on the running machines."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

from laptops import LAPTOP
from subject import CONTROL_PLANE, POOL, changed, on
from support import check, until

# The machines share the host's kernel, and only the network's parameters are their own.
SYSCTL, SYSCTL_FILE = "net.core.somaxconn", "/proc/sys/net/core/somaxconn"
FILE = "/etc/in-place/greeting"
MIRROR = "http://mirror.invalid"
KEYS = "/home/infrakit-admin/.ssh/authorized_keys"
ENGINE_SETTINGS = "'{{range .Labels}}{{.}} {{end}}{{range .RegistryConfig.Mirrors}}{{.}} {{end}}'"


def containers(cluster):
    script = "ctr -n k8s.io tasks list | awk '/RUNNING/ {print $1, $2}' | sort" if cluster.is_kubernetes else "docker ps -q"
    return {it["id"]: on(it, script) for it in cluster.servers()}


def settings(cluster, server):
    """What the machine and its node have, apart from InfraKit's own records."""
    node = cluster.node(server)
    found = {"machine": on(server, f"cat {SYSCTL_FILE}; cat {FILE} {KEYS} 2>/dev/null | sort")}
    if cluster.is_kubernetes:
        described = json.loads(cluster.client("get", "node", node, "-o", "json"))
        labels, found["taints"] = described["metadata"]["labels"], sorted(it["key"] for it in described["spec"].get("taints", []))
    else:
        labels = json.loads(cluster.client("node", "inspect", node))[0]["Spec"]["Labels"]
        found["engine"] = sorted(on(server, f"docker info --format {ENGINE_SETTINGS}").split())
    return found | {"labels": {key: value for key, value in labels.items() if not key.startswith("infrakit")}}


def with_settings(cluster, spec):
    spec = changed(spec, Node={"Files": {FILE: {"Content": "it's $HOME\n"}}, "Sysctls": {SYSCTL: 1234}})
    spec = changed(spec, "ControlPlane", Labels={"team": "shop"})
    spec = changed(spec, "Workers", POOL, Labels={"team": "shop"}, Node={"Sysctls": {SYSCTL: 2345}})
    if cluster.provider != "ssh":
        LAPTOP.run("sh", "-c", "[ -e .ssh/colleague ] || ssh-keygen -qN '' -t ed25519 -f .ssh/colleague")
        spec = changed(spec, "Access", SSHKey=[spec["Access"]["SSHKey"], "~/.ssh/colleague.pub"])
    if cluster.is_kubernetes:
        return changed(spec, "Workers", POOL, Taints=["team=shop:PreferNoSchedule"])
    return changed(spec, "Swarm", Properties={"Engine": {"Config": {"registry-mirrors": [MIRROR]}}})


def seconds_until_all_have_them(cluster, spec):
    """From the end of `apply`, which first plans the change."""
    servers = cluster.servers()
    cluster.submit(spec)
    began = time.monotonic()
    wait = f"until [ -e {FILE} ]; do sleep 0.05; done"
    with ThreadPoolExecutor(len(servers)) as pool:
        list(pool.map(lambda server: on(server, wait, timeout=600), servers))
    return time.monotonic() - began


def check_settings(cluster, server, value):
    found = settings(cluster, server)
    check(found["labels"].get("team") == "shop" and found["machine"].startswith(f"{value}\n"), found)
    check("it's $HOME\n" in found["machine"], found)
    if cluster.provider != "ssh":
        check((LAPTOP.home / ".ssh/colleague.pub").read_text().split()[1] in found["machine"], found)
    if cluster.is_kubernetes:
        check(("team" in found["taints"]) == (server in cluster.servers(POOL)), found)
    else:
        check("team=shop" in found["engine"] and f"{MIRROR}/" in found["engine"], found)


def check_failed_step(cluster, spec):
    """The first machine returns to its settings, and the rollout stops there."""
    before = [settings(cluster, it) for it in cluster.servers(POOL)]
    cluster.write(changed(spec, "Workers", POOL, Node={"Sysctls": {SYSCTL: 3456, "net.core.no_such_parameter": 1}}))
    output = LAPTOP.show("infrakit", "apply", cluster.file, "--yes", "--wait", "--timeout=3m", succeeds=False)
    check("no_such_parameter" in output, "the failure does not name the setting")
    check([settings(cluster, it) for it in cluster.servers(POOL)] == before, "a machine has kept a part of the failed change")


def in_place(cluster):
    check(cluster.workers, "this trial needs a worker")
    cluster.ensure()
    original, servers = cluster.read(), cluster.servers()
    before, tasks = [settings(cluster, it) for it in servers], containers(cluster)
    spec = with_settings(cluster, original)
    with cluster.undisturbed():
        seconds = seconds_until_all_have_them(cluster, spec)
        cluster.apply(spec)
        for pool, value in ((CONTROL_PLANE, 1234), (POOL, 2345)):
            for server in cluster.servers(pool):
                check_settings(cluster, server, value)
        check_failed_step(cluster, spec)
        cluster.apply(original)
    after = [settings(cluster, it) for it in servers]
    check(after == before, f"the machines had {before}, and now have {after}")
    check(containers(cluster) == tasks, "a container was restarted")
    until("the doctor hears from every agent", lambda: "agent" not in cluster.doctor(), 60)
    status = on(cluster.servers(POOL)[0], "grep RssAnon /proc/$(systemctl show -p MainPID --value infrakit-agent)/status")
    memory = int(status.split()[1]) / 1024
    return f"all machines had the change after {seconds:.1f} s; no container restarted; an agent has {memory:.1f} MiB of its own"
