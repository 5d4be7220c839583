"""The trials that disturb a machine's boot, or give it a mirror or a proxy."""

import re
import time
from contextlib import contextmanager

from kubernetes_api import is_ready
from kubernetes_failures import PODS
from running import CONTROL_PLANE, OUTAGE, POOL, boot_log, disk, on
from subject import changed
from support import check, say, until
from topology import INTERNET

BOOT = "upper/var/lib/infrakit-boot"
# `infrakit boot` runs `sync` before it records a step as done. This stand-in holds it there, so that a fault cannot miss a short step.
GATE_PATH = "/usr/local/bin/sync"
GATE = """#!/bin/sh
if [ $# = 0 ] && [ -z "$INFRAKIT_BOOT_DIR" ]; then
  touch /run/held
  while [ -e /run/held ]; do sleep 0.5; done
fi
exec /usr/bin/sync "$@"
"""
# What the steps that need the mirror print while it is down.
COMPLAINTS = {
    "install Docker": "503|Failed to fetch",
    "install packages": "Failed to fetch",
    "install containerd": "curl: .* 503",
    "install Kubernetes": "curl: .* 503",
    "kubeadm join": "failed to pull image",
}
# The moment for a step's fault, as a pattern for its output or for a path on the machine's disk. Otherwise it is the step's start.
OUTPUTS = {"install Docker": "Unpacking", "install packages": "Unpacking haproxy", "install Kubernetes": "downloading .*/kubelet\n"}
PATHS = {
    "join the Swarm": "docker/swarm/raft/wal-v3-encrypted",
    "kubeadm join": "upper/var/lib/etcd/member/wal",
    "start the manager": "upper/var/lib/infrakit/*",
}
EXTRA = "extra"


def steps(server):
    return re.findall("infrakit: step `(.*)`", boot_log(server))


def one_line(text):
    return " ".join(text.split())


def at_each_step(cluster, pool, fault):
    """Replaces a machine. Each step also begins with a dead mirror, which returns only if the step needs it."""
    old = cluster.followers()[0] if pool == CONTROL_PLANE else cluster.servers(pool)[0]
    before = cluster.ids()
    began = time.monotonic()
    first = "install packages" if cluster.is_kubernetes else "install Docker"
    # A worker has no consensus data, and `kubeadm join` leaves its pulls to the kubelet.
    complaints = COMPLAINTS if pool == CONTROL_PLANE else COMPLAINTS | {"kubeadm join": ""}
    outputs = OUTPUTS if pool == CONTROL_PLANE else OUTPUTS | {"kubeadm join": "Starting the kubelet"}
    paths = PATHS if pool == CONTROL_PLANE else {}
    OUTAGE.touch()
    new = cluster.next_server(lambda: cluster.infrakit("instance", "replace", cluster.member(old)))

    def wait(what, condition, interval=0.1):
        has_failed = (disk(new) / BOOT / "failed").exists
        until(what, lambda: has_failed() or condition(), interval=interval)
        check(not has_failed(), f"the boot failed before {what}")

    def disturb(step):
        def has_printed(pattern):
            return re.search(pattern, boot_log(new).partition(f"infrakit: step `{step}`")[2])

        if step in complaints:
            wait(f"`{step}` finds the mirror down", lambda: has_printed(complaints[step]))
            OUTAGE.unlink()
        wait(f"`{step}` runs", lambda: any(disk(new).glob(paths[step])) if step in paths else has_printed(outputs.get(step, "")))
        fault(new)
        say(f"fault at `{step}`")
        wait(f"`{step}` succeeds", lambda: not on(new, "test -e /run/held"), 2)
        OUTAGE.touch()
        on(new, "rm /run/held")
        wait(f"`{step}` has ended", lambda: step == "finish" or steps(new)[-1] != step)
        return step

    wait("the download begins", lambda: any((disk(new) / BOOT / it).exists() for it in ("new", "infrakit")), 0.02)
    fault(new)
    wait("the installation begins", lambda: first in steps(new))
    until("`why` shows the outage", lambda: re.search(f"{first}.*(503|[Ff]ailed to)", one_line(cluster.why(pool))), 120)
    until("the gate is installed", lambda: not on(new, f"install /dev/stdin {GATE_PATH}", text=GATE), 120)
    while disturb(steps(new)[-1]) != "finish":
        pass
    OUTAGE.unlink()
    on(new, f"rm {GATE_PATH}")
    cluster.until_replaced(old["id"])
    check(before ^ cluster.ids() == {old["id"], new["id"]}, "another machine was replaced")
    if cluster.is_kubernetes:
        on(new, f"grep {cluster.group(pool)}- /etc/hosts")
    return f"the same machine joined once; healthy after {time.monotonic() - began:.0f} s; its steps: {', '.join(steps(new))}"


def power_cuts(cluster):
    return at_each_step(cluster, CONTROL_PLANE, cluster.cut_power)


def worker_power_cuts(cluster):
    return at_each_step(cluster, POOL, cluster.cut_power)


def leader_kills(cluster):
    def kill(_):
        cluster.kill_leader()
        until("all managers are back", lambda: set(cluster.voters().values()) == {"Reachable"}, 300)

    return at_each_step(cluster, CONTROL_PLANE, kill)


@contextmanager
def extra_worker(cluster, flavor):
    original = cluster.read()
    pool = {"Size": 1, "Type": original["ControlPlane"]["Type"], "Flavor": flavor}
    yield cluster.next_server(lambda: cluster.submit(changed(original, "Workers", **{EXTRA: pool})))
    cluster.apply(original)
    cluster.until_healthy()


def failed_install(cluster):
    """Docker's version does not exist. Without `Install.Checksums`, the lab's Kubernetes is refused although the mirror's checksums match."""
    if cluster.is_kubernetes:
        flavor, cause = {"Install": {"Checksums": None}}, "`install Kubernetes` failed.*InfraKit lists"
    else:
        flavor, cause = {"Engine": {"Version": "1.2"}}, "`install Docker` failed.*Engine.Version"
    with extra_worker(cluster, flavor) as new:
        until("the boot fails", (disk(new) / BOOT / "failed").exists, interval=0.1)
        began = time.monotonic()
        until("`why` has the cause", lambda: re.search(cause, one_line(cluster.why(EXTRA))), 60, 0.3)
        seconds = time.monotonic() - began
    return f"`why` named the step and the cause after {seconds:.1f} s"


def docker_through_proxy(cluster, environment, host):
    def connections():
        return on(host, "journalctl -u proxy").count("CONNECT files.test")

    sources = "Types: deb\nURIs: https://files.test/debian\nSuites: ./\nSigned-By: /etc/apt/keyrings/lab.asc"
    engine = {"AptSources": sources, "Config": {"registry-mirrors": ["https://files.test"]}}
    with extra_worker(cluster, {"Engine": engine, "BootService": {"Environment": environment}}) as new:
        cluster.until_healthy()
        check("_debian_._Packages" in on(new, "ls /var/lib/apt/lists"), "apt has used the image's sources")
        by_apt = connections()
        on(new, "docker pull pause:1")
        check(0 < by_apt < connections(), "the proxy was not used")
        held = on(new, "apt-mark showhold").split()
        check(held == ["containerd", *(["docker-cli"] if "trixie" in on(new, "cat /etc/os-release") else []), "docker.io"], f"apt holds {held}")
    return "apt and Docker use the mirrors through the proxy, and the packages are held"


def kubernetes_through_proxy(cluster, environment):
    install = {"Mirror": "https://files.test/release", "RegistryMirrors": {"absent.test": "https://files.test"}}
    with extra_worker(cluster, {"Install": install, "BootService": {"Environment": environment}}) as new:
        until("the mirror is blocked", lambda: not on(new, f"iptables -A OUTPUT -d {INTERNET} -p tcp --dport 443 -j REJECT"), interval=0.1)
        cluster.until_healthy()
        pod = {"nodeName": cluster.api.node_at(new["private"]), "containers": [{"name": "a", "image": "absent.test/pause:1"}]}
        cluster.api.call(PODS, {"metadata": {"name": "mirrored"}, "spec": pod})
        until("a pod from the registry's mirror runs", lambda: is_ready(cluster.api.call(f"{PODS}/mirrored")), 120)
        cluster.api.call(f"{PODS}/mirrored", method="DELETE")
        check("dummy-password" not in boot_log(new) + on(new, "journalctl -o cat"), "a log has the proxy's password")
    return "joined with pinned checksums, and pulled from a registry's mirror"


def proxy(cluster):
    """A worker reaches its mirrors through a proxy, which needs a password and refuses the API's ports."""
    host = cluster.servers(CONTROL_PLANE)[0]
    on(host, "cat >/srv/proxy.conf && apt-get install -qy tinyproxy-bin", text="Port 3128\nConnectPort 443\nBasicAuth lab dummy-password\n")
    on(host, "systemd-run --unit=proxy tinyproxy -dc /srv/proxy.conf")
    cluster.infrakit("secret", "set", "proxy", text=f"http://lab:dummy-password@{host['private']}:3128")
    environment = {"https_proxy": "secret://proxy"}
    result = kubernetes_through_proxy(cluster, environment) if cluster.is_kubernetes else docker_through_proxy(cluster, environment, host)
    on(host, "systemctl stop proxy")
    return result


TRIALS = [power_cuts, worker_power_cuts, leader_kills, failed_install, proxy]
