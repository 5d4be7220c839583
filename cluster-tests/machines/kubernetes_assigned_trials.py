"""The trials of deploy/examples/aws-kubernetes.yaml: a control plane of three, with addresses that the cloud assigns."""

import json
import re
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPException, HTTPSConnection
from pathlib import Path

from clusters import (
    LAB,
    STATE,
    Kubernetes,
    infrakit,
    kill_leader,
    leader,
    machines,
    on,
    query,
    why,
)
from kubernetes_api import is_ready
from kubernetes_boot_trials import OUTAGE, NewMachine, boot_log, secrecy, with_checksums
from support import check, repeating, replaced, run, say, until

BOOT = "upper/var/lib/infrakit-boot"
# `infrakit boot` runs `sync` before it records a step as done. This stand-in holds it there, so that a fault cannot miss a short step.
GATE = """#!/bin/sh
if [ $# = 0 ] && [ -z "$INFRAKIT_BOOT_DIR" ]; then
  touch /run/held
  while [ -e /run/held ]; do sleep 0.5; done
fi
exec /usr/bin/sync "$@"
"""


class AssignedKubernetes(Kubernetes):
    def __init__(self) -> None:
        super().__init__("example.yaml")
        self.spec = with_checksums(self.starter)

    def servers(self) -> list[str]:
        return [address for address, it in machines().items() if (STATE / it / "upper/etc/kubernetes/manifests/etcd.yaml").exists()]

    def workers(self) -> dict[str, str]:
        return {address: it for address, it in machines().items() if address not in self.servers()}

    def follower(self) -> str:
        """A control-plane instance whose manager does not lead."""
        return machines()[min(set(self.servers()) - {leader()})]

    def check_nodes(self) -> None:
        super().check_nodes()
        for address in machines():
            known = re.findall(r"server \S+ (.*):6443", on(address, "cat", "/etc/kubernetes/infrakit/haproxy.cfg"))
            check(sorted(known) == sorted(self.servers()), f"the proxy of {address} has {known}")


def is_healthy_voter(address: str) -> bool:
    """Only a voter that is in contact with a quorum answers this request."""
    pki = STATE / machines().get(address, "none") / "upper/etc/kubernetes/pki/etcd"
    try:
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(pki / "peer.crt", pki / "peer.key")
        with closing(HTTPSConnection(address, 2379, timeout=10, context=tls)) as connection:
            # etcd rejects the reads that are in flight when its leader hands over.
            for _ in range(2):
                connection.request("POST", "/v3/cluster/member/list", '{"linearizable": true}')
                reply = json.load(connection.getresponse())
                if "leader changed" not in reply.get("message", ""):
                    break
    except (OSError, ValueError, HTTPException):
        return False
    return any(it["ID"] == reply["header"]["member_id"] and not it.get("isLearner") for it in reply.get("members", []))


def power_off(instance: str) -> None:
    """The cloud does not know of this power cut, so `Healing.Start` leaves the machine off."""
    run(str(Path(LAB).with_name("machine")), "stop", instance)


def assigned_start(cluster: AssignedKubernetes) -> str:
    began = time.monotonic()
    cluster.create()
    return f"3 + 2 ready machines after {time.monotonic() - began:.0f} s"


def assigned_secrecy(cluster: AssignedKubernetes) -> str:
    return secrecy(cluster)


def assigned_wrong_checksum(cluster: AssignedKubernetes) -> str:
    """A worker without `Install.Checksums` refuses the lab's programs, although the mirror's own checksums match them."""
    new = NewMachine(replaced(replaced(cluster.starter.split("---\n")[1], "name: workers", "name: extra"), "Size: 2", "Size: 1"))
    until("the boot fails", (STATE / new.instance / BOOT / "failed").exists, interval=0.1)
    began = time.monotonic()
    until("`why` has the cause", lambda: re.search("`install Kubernetes` failed.*InfraKit lists", " ".join(why("extra").split())), 60, 0.3)
    seconds = time.monotonic() - began
    infrakit("group", "destroy", "extra", "--yes", "--wait", timeout=300)
    return f"`why` named the step and the cause after {seconds:.1f} s"


def assigned_roll(cluster: AssignedKubernetes) -> str:
    """Every control-plane machine is replaced. One worker is off throughout, and the other one's proxy does not follow at first."""
    old, workers = {it: machines()[it] for it in cluster.servers()}, cluster.workers()
    absent, present = workers
    node = next(name for name, it in cluster.api.nodes().items() if it["status"]["addresses"][0]["address"] == present)
    voters: list[int] = []
    ready: list[bool] = []

    def sample() -> None:
        with ThreadPoolExecutor() as pool:
            voters.append(sum(pool.map(is_healthy_voter, cluster.servers())))
        if voters[-2:-1] != voters[-1:]:
            say(f"{voters[-1]} healthy etcd voters")
        ready.append(is_ready(cluster.api.call(f"/api/v1/nodes/{node}", timeout=3)))

    def is_held() -> bool:
        return f"proxy of the Node {node}" in str(query("group", "describe", cluster.group)["waits"])

    infrakit("instance", "protect", workers[absent])
    power_off(workers[absent])
    on(present, "systemctl", "stop", "kubernetes-proxy-update")
    began = time.monotonic()
    with cluster.writer().running(2) as writer, repeating(sample, 2):
        infrakit("rollout", "restart", cluster.group)
        until("the rollout waits for the proxy", is_held, interval=5)
        check(all(map(is_healthy_voter, old)), "a voter has left")
        on(present, "systemctl", "start", "kubernetes-proxy-update")
        until("the old machines are gone", lambda: not old.items() & machines().items(), timeout=1800)
    result = f"all replaced after {time.monotonic() - began:.0f} s; at least {min(voters)} healthy voters in {len(voters)} samples; {writer}"
    say(result)
    check(min(voters) >= 3 and all(ready), f"{result}; the worker was not Ready in {ready.count(False)} samples")
    new, began = cluster.servers(), time.monotonic()
    check(len({it.split(".")[2] for it in new}) == 3 and not old.keys() & new, f"{new} are not new addresses in three zones")
    run(LAB, "Reboot", absent)
    cluster.until_whole()
    infrakit("instance", "unprotect", workers[absent])
    check(cluster.workers() == workers, "a worker was replaced")
    check(not any("step `kubeadm init`" in boot_log(it) for it in machines().values()), "kubeadm init ran again")
    servers = set(re.findall(r"https://(.*):6443", infrakit("kubeconfig", cluster.group)))
    check(servers == set(new), f"a new kubeconfig has {servers}")
    return f"{result}; no worker replaced; the absent worker was back {time.monotonic() - began:.0f} s after its start"


def assigned_lose_leader(cluster: AssignedKubernetes) -> str:
    with cluster.writer().running(2) as writer:
        duration = cluster.lose(leader())
    return f"whole after {duration}; {writer}"


def assigned_dead_voter(cluster: AssignedKubernetes) -> str:
    """The cloud still lists the machine, so it stays until its successor is ready. Its etcd member must leave before that."""
    victim, before = cluster.follower(), set(machines().values())
    with cluster.writer().running(2) as writer:
        power_off(victim)
        infrakit("instance", "replace", victim)
        duration = cluster.until_replaced(victim)
    check(before - set(machines().values()) == {victim}, "another machine was replaced")
    return f"whole after {duration}; {writer}"


def at_each_step(cluster: AssignedKubernetes, fault: Callable[[NewMachine], None]) -> str:
    """Replaces a control-plane machine. Each step also begins with a dead mirror, which returns only if the step needs it."""
    old, before, began = cluster.follower(), set(machines().values()), time.monotonic()
    OUTAGE.touch()
    new = NewMachine(command=("instance", "replace", old))
    disk, gate = STATE / new.instance, "/usr/local/bin/sync"

    def wait(what: str, condition: Callable[[], object], interval: float = 0.1) -> None:
        has_failed = (disk / BOOT / "failed").exists
        until(what, lambda: has_failed() or condition(), interval=interval)
        check(not has_failed(), f"the boot failed before {what}")

    def logged(pattern: str) -> Callable[[], object]:
        return lambda: re.search(pattern, boot_log(new.instance))

    wait("the download begins", lambda: any((disk / BOOT / it).exists() for it in ("new", "infrakit")), 0.02)
    fault(new)
    wait("the first step begins", logged("step `install packages`"))
    until("the gate is installed", lambda: not on(new.address, "install", "/dev/stdin", gate, text=GATE), timeout=120)
    # The step, its complaint about the mirror, and the moment for the fault.
    for step, complaint, moment in [
        ("install packages", "Failed to fetch", logged("Unpacking haproxy")),
        ("prepare the system", None, None),
        ("install Kubernetes", "curl: .* 503", logged("downloading .*/kubelet\n")),
        ("configure containerd", None, None),
        ("kubeadm join", "failed to pull image", (disk / "upper/var/lib/etcd/member/wal").exists),
        ("start the manager", None, lambda: any((disk / "upper/var/lib/infrakit").iterdir())),
        ("finish", None, None),
    ]:
        if complaint:
            wait(f"`{step}` finds the mirror down", logged(complaint))
            OUTAGE.unlink()
        wait(f"`{step}` runs", moment or logged(f"step `{step}`"))
        fault(new)
        say(f"fault at `{step}`")
        wait(f"`{step}` succeeds", lambda: not on(new.address, "test", "-e", "/run/held"), 2)
        OUTAGE.touch()
        on(new.address, "rm", "/run/held")
    OUTAGE.unlink()
    on(new.address, "rm", gate)
    cluster.until_replaced(old)
    check(before ^ set(machines().values()) == {old, new.instance}, "another machine was replaced")
    steps = ", ".join(re.findall("infrakit: step `(.*)`", boot_log(new.instance)))
    return f"the same machine joined once; whole after {time.monotonic() - began:.0f} s; its steps: {steps}"


def assigned_leader_kills(cluster: AssignedKubernetes) -> str:
    def kill(_: NewMachine) -> None:
        victim = leader()
        kill_leader()
        # So many kills would exceed the unit's limit of restarts.
        on(victim, "sh", "-c", "systemctl reset-failed infrakit; systemctl --no-block start infrakit")
        until("all managers are back", lambda: all(it["status"] == "Reachable" for it in query("node", "ls")["items"]), timeout=300)

    return at_each_step(cluster, kill)


def assigned_power_cuts(cluster: AssignedKubernetes) -> str:
    def cut(new: NewMachine) -> None:
        power_off(new.instance)
        run(LAB, "Reboot", new.address)

    return at_each_step(cluster, cut)


TRIALS = [assigned_start, assigned_secrecy, assigned_wrong_checksum, assigned_roll, assigned_leader_kills, assigned_power_cuts]
TRIALS += [assigned_dead_voter, assigned_lose_leader]
