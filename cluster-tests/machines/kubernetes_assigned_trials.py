"""The trials of deploy/examples/aws-kubernetes.yaml as it is: a control plane of three, with addresses that the cloud assigns."""

import json
import re
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPException, HTTPSConnection
from pathlib import Path

from clusters import LAB, STATE, Kubernetes, infrakit, leader, machines, on, query
from kubernetes_api import is_ready
from kubernetes_boot_trials import boot_log
from support import check, repeating, run, say, until


class AssignedKubernetes(Kubernetes):
    def __init__(self) -> None:
        super().__init__("example.yaml")
        self.spec = self.starter

    def servers(self) -> list[str]:
        return [address for address, it in machines().items() if (STATE / it / "upper/etc/kubernetes/manifests/etcd.yaml").exists()]

    def workers(self) -> dict[str, str]:
        return {address: it for address, it in machines().items() if address not in self.servers()}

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


def assigned_start(cluster: AssignedKubernetes) -> str:
    began = time.monotonic()
    cluster.create()
    return f"3 + 2 ready machines after {time.monotonic() - began:.0f} s"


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
        return f"proxy of the Node {node}" in str(query("group", "describe", cluster.group)["waiting"])

    infrakit("instance", "protect", workers[absent])
    # The cloud does not know of this power cut, so that `Healing.Start` leaves the machine off.
    run(str(Path(LAB).with_name("machine")), "stop", workers[absent])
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
    victim = machines()[min(set(cluster.servers()) - {leader()})]
    run(str(Path(LAB).with_name("machine")), "stop", victim)
    infrakit("instance", "replace", victim)
    return f"whole after {cluster.until_replaced(victim)}"


TRIALS = [assigned_start, assigned_roll, assigned_lose_leader, assigned_dead_voter]
