"""The trials of deploy/examples/aws-kubernetes.yaml with fixed addresses: the installation. The cluster starts with one machine."""

import json
import re
import time

from clusters import (
    ADDRESSES,
    LAB,
    STATE,
    Kubernetes,
    infrakit,
    machines,
    on,
    query,
    tags,
    why,
    workers,
)
from kubernetes_api import is_ready
from kubernetes_trials import NEW, OLD
from support import check, replaced, run, until

OUTAGE = STATE / "mirror-is-down"
PASSWORD = "dummy-password"
SECRETS = rf"PRIVATE KEY|LS0tLS1CRUdJTi|token\W+[a-z0-9]{{6}}\.[a-z0-9]{{16}}|{PASSWORD}"


def checksums() -> dict[str, str]:
    files = sorted(STATE.parent.glob("www/release/v*/bin/linux/amd64/*.sha256"))
    return {f"{it.parents[3].name[1:]}/amd64/{it.stem}": it.read_text() for it in files}


def with_checksums(spec: str) -> str:
    """The lab's programs are not Kubernetes' own builds, so the built-in checksums do not match them."""
    return spec.replace("      BootService:", f"      Install: {json.dumps({'Checksums': checksums()})}\n      BootService:")


class StockKubernetes(Kubernetes):
    def __init__(self) -> None:
        super().__init__("example.yaml")
        # Only the mirrors are exempt from this dead proxy, so the boot fails if a call to the API uses it.
        environment = json.dumps({"https_proxy": f"http://lab:{PASSWORD}@127.0.0.1:1", "no_proxy": ".test,.io"})
        spec = replaced(self.starter, "        Manager:", f"        Environment: {environment}\n        Manager:")
        spec = replaced(spec, "Size: 3", f"LogicalIDs: [{', '.join(ADDRESSES)}]")
        self.control_plane, pool = with_checksums(spec.replace(NEW, OLD)).split("---\n")
        self.worker = replaced(pool, "Size: 2", "Size: 1")
        self.spec = replaced(self.control_plane, ", ".join(ADDRESSES), ADDRESSES[0]) + "---\n" + replaced(pool, "Size: 2", "Size: 0")

    def is_whole(self) -> bool:
        groups = [query("group", "describe", it) for it in (self.group, "workers")]
        check(all(it["ready"] == it["desired"] for it in groups), str([it["waits"] for it in groups]))
        found = sorted((it["status"]["addresses"][0]["address"], is_ready(it)) for it in self.api.nodes().values())
        check(found == [(it, True) for it in sorted(machines())], f"the Nodes are {found}")
        return len(found) == sum(it["desired"] for it in groups)

    def worker_with(self, service: object, install: object) -> str:
        spec = re.sub(r" +Install: .*\n", "", self.worker)
        return replaced(spec, "BootService: {}", f"BootService: {json.dumps(service)}\n      Install: {json.dumps(install)}")

    def remove_workers(self) -> None:
        infrakit("apply", "-", text=replaced(self.worker, "Size: 1", "Size: 0"))
        until("no worker is left", lambda: not workers())


class NewMachine:
    """The machine that a spec, or another command, creates first."""

    def __init__(self, spec: str = "", command: tuple[str, ...] = ("apply", "-")) -> None:
        before = machines().items()
        infrakit(*command, text=spec)
        self.address, self.instance = until("a machine is created", lambda: machines().items() - before, interval=0.1).pop()

    def until_logged(self, pattern: str) -> None:
        until(f"the boot log has {pattern}", lambda: re.search(pattern, boot_log(self.instance)), interval=0.05)

    def until_joined(self, cluster: StockKubernetes) -> None:
        until("the boot has finished", (STATE / self.instance / "upper/var/lib/infrakit-boot/finished").exists)
        cluster.until_whole()
        check(machines().get(self.address) == self.instance, "the machine was replaced")


def boot_log(instance: str) -> str:
    return (STATE / instance / "upper/var/lib/infrakit-boot/log").read_text(errors="replace")


def start(cluster: StockKubernetes) -> str:
    began = time.monotonic()
    cluster.create()
    return f"one ready machine after {time.monotonic() - began:.0f} s"


def rough_install(cluster: StockKubernetes) -> str:
    cluster.remove_workers()
    OUTAGE.touch()
    new = NewMachine(cluster.worker)
    new.until_logged("Failed to fetch")
    until("`why` names the step", lambda: "install packages" in why("workers"), timeout=30)
    OUTAGE.unlink()
    new.until_logged("Unpacking haproxy")
    run(LAB, "Reboot", new.address)
    new.until_logged("set on hold")
    OUTAGE.touch()
    new.until_logged("curl: .* 503")
    OUTAGE.unlink()
    for moment in ("downloading .*/kubelet\n", "step `configure containerd`", "Starting the kubelet"):
        new.until_logged(moment)
        run(LAB, "Reboot", new.address)
    new.until_joined(cluster)
    on(new.address, "grep", "-q", "workers-", "/etc/hosts")
    steps = ", ".join(re.findall("infrakit: step `(.*)`", boot_log(new.instance)))
    return f"one Node after two outages of the mirror and four power cuts; the steps were {steps}"


def proxy(cluster: StockKubernetes) -> str:
    """A worker with a second interface reaches the mirror only through a proxy, which refuses the API's ports."""
    cluster.remove_workers()
    on(ADDRESSES[0], "apt-get", "install", "-y", "tinyproxy-bin")
    on(ADDRESSES[0], "tee", "/srv/proxy.conf", text=f"Port 3128\nConnectPort 443\nBasicAuth lab {PASSWORD}\n")
    infrakit("secret", "set", "proxy", text=f"http://lab:{PASSWORD}@{ADDRESSES[0]}:3128")
    install = {"Mirror": "https://files.test/release", "Checksums": checksums(), "RegistryMirrors": {"absent.test": "https://files.test"}}
    new = NewMachine(cluster.worker_with({"Environment": {"https_proxy": "secret://proxy"}}, install))
    new.until_logged("step `install packages`")
    on(new.address, "iptables", "-A", "OUTPUT", "-d", "10.0.0.1", "-j", "DROP")
    public = "link add public up type bridge\naddress add 203.0.113.7/24 dev public\nroute replace default via 203.0.113.1\n"
    on(new.address, "ip", "-batch", "-", text=public)
    on(ADDRESSES[0], "systemd-run", "tinyproxy", "-d", "-c", "/srv/proxy.conf")
    new.until_joined(cluster)
    pods, containers = "/api/v1/namespaces/default/pods", [{"name": "a", "image": "absent.test/pause:1"}]
    cluster.api.call(pods, {"metadata": {"name": "mirrored"}, "spec": {"containers": containers}})
    until("a pod from the registry's mirror runs", lambda: is_ready(cluster.api.call(f"{pods}/mirrored")), timeout=120)
    cluster.api.call(f"{pods}/mirrored", method="DELETE")
    return "joined with its private address and pinned checksums, and pulled from a registry's mirror"


def grow_and_upgrade(cluster: StockKubernetes) -> str:
    """The second machine finds the registry down, and loses power when it is an etcd member."""
    began, old = time.monotonic(), machines().values()
    new = NewMachine(f"{cluster.control_plane}---\n{cluster.worker}".replace(f"Version: {OLD}", f"Version: {NEW}"))
    new.until_logged("step `configure containerd`")
    OUTAGE.touch()
    new.until_logged("failed to pull image")
    OUTAGE.unlink()
    until("etcd has data", (STATE / new.instance / "upper/var/lib/etcd/member/wal").exists, interval=0.1)
    run(LAB, "Reboot", new.address)
    cluster.until_replaced(*old)
    new.until_joined(cluster)
    until("etcd has three voters", lambda: not cluster.check_nodes(), timeout=120)
    until("three managers vote", lambda: [it["role"] != "Learner" for it in query("node", "ls")["items"]] == [True] * 3, timeout=120)
    check(not any("step `kubeadm init`" in boot_log(it) for it in machines().values()), "kubeadm init ran again")
    check(all(NEW in it["status"]["nodeInfo"]["kubeletVersion"] for it in cluster.api.nodes().values()), "a Node has the old version")
    return f"from one voter with {OLD} to three with {NEW} in {time.monotonic() - began:.0f} s; {secrecy(cluster)}"


def secrecy(cluster: Kubernetes) -> str:
    texts, sizes = [infrakit("events"), str(cluster.api.call("/api/v1/pods"))], []
    for address, instance in machines().items():
        user_data = (STATE / instance / "upper/var/lib/cloud/seed/nocloud/user-data").read_text()
        sizes.append(len(user_data))
        logs = on(address, "sh", "-c", "journalctl -o cat; cat /var/log/cloud-init*")
        texts += [user_data, str(tags(instance)), boot_log(instance), logs]
        on(address, "grep", "-rlIE", SECRETS, "/var/lib/infrakit-boot", codes=(1,))
    found = re.findall(SECRETS, "".join(texts))
    check(not found and max(sizes) < 4096, f"found {found}; the user data has {sizes} bytes")
    return f"no key, kubeadm token or password in user data (at most {max(sizes)} bytes), tags, events, pods or logs"


TRIALS = [start, rough_install, proxy, secrecy, grow_and_upgrade]
