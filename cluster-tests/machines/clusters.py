"""The clusters of the AWS starters in a running lab, as their operator sees them."""

import json
import os
import re
import time
from pathlib import Path

from kubernetes_api import Api, is_ready
from support import Failed, Writer, check, repeating, replaced, run, until

LAB = str(Path(__file__).with_name("lab"))
STATE = Path(os.environ["LAB"], os.environ.get("CLOUD", "lab"))
ADDRESSES = ["10.0.1.11", "10.0.2.11", "10.0.3.11"]
# The environment points the `aws` plugin at the emulator, and disables its metadata look-up.
BOOTSTRAP = ["sudo", "-E", "/srv/infrakit", "bootstrap", "/srv/prod.yaml"]


def on(address, *command, **options):
    return run(LAB, "on", address, *command, **options)


def on_any(*command, **options):
    """A rollout begins with a low address, so the highest is asked first."""
    failures = []
    hosts = [at for at, it in machines().items() if at in ADDRESSES or (STATE / it / "upper/var/lib/infrakit/manager.sock").exists()]
    for address in sorted(hosts, reverse=True) or ADDRESSES:
        try:
            return on(address, *command, **options)
        except Failed as error:
            failures.append(error)
    raise failures[0]


def infrakit(*arguments, **options):
    as_its_user = '[ ! -e /etc/infrakit/plugins.env ] || exec runuser -u infrakit -- "$@"; exec "$@"'
    return on_any("sh", "-c", as_its_user, "sh", "infrakit", *arguments, **options)


def query(*arguments):
    return json.loads(infrakit(*arguments, "-o", "json"))


def events():
    """What the cloud has done: the action, the instance and its address."""
    return [line.split()[1:4] for line in (STATE / "events").read_text().splitlines(keepends=True) if line.endswith("\n")]


def machines():
    """The existing instances, by address."""
    log = events()
    removed = {instance for action, instance, _ in log if action == "remove"}
    return {address: instance for _, instance, address in log if instance not in removed}


def workers():
    return {address: instance for address, instance in machines().items() if address not in ADDRESSES}


def tags(instance):
    listed = run(LAB, "ec2", "DescribeTags", "Filter.1.Name=resource-id", f"Filter.1.Value.1={instance}")
    return dict(re.findall(r"(?s)<key>(.*?)</key>.*?<value/?>([^<]*)", listed))


def console(address):
    return (STATE / machines().get(address, "none") / "upper/var/log/cloud-init-output.log").read_text(errors="replace")


def why(group):
    return infrakit("why", group, codes=(0, 1, 2))


def leader():
    """The address of the InfraKit leader."""
    leaders = until("there is a leader", lambda: [it for it in query("node", "ls")["items"] if it["role"] == "Leader"], timeout=60)
    return leaders[0]["address"].split(":")[0]


def kill_leader():
    """Kills the leading manager's process, as often as systemd restarts it, until another manager leads."""
    victim = leader()
    with repeating(lambda: on(victim, "systemctl", "kill", "--signal=KILL", "infrakit"), 0.3):
        until("another manager leads", lambda: leader() != victim, timeout=60)


def remove_all_machines():
    (STATE / "mirror-is-down").unlink(missing_ok=True)
    until("the cloud is empty", lambda: not machines() or run(LAB, "Terminate", *machines()), interval=3)


class Cluster:
    def __init__(self, file="prod.yaml"):
        self.starter = (STATE / file).read_text()
        # With the default, each trial that breaks a running machine would wait for ten minutes.
        self.spec = self.starter.replace("  Healing:\n", "  Healing:\n    UnhealthyFor: 45s\n")

    def seed(self, spec=None):
        remove_all_machines()
        run(LAB, "seed", timeout=300)
        on(ADDRESSES[0], "tee", "/srv/prod.yaml", text=spec or self.spec)

    def create(self, spec=None):
        self.seed(spec)
        on(ADDRESSES[0], *BOOTSTRAP, timeout=1200)
        self.connect()

    def connect(self):
        self.until_whole()

    def with_commands(self, first="true", last="true"):
        """The spec with boot commands before and after the managers' own."""
        first, last = (f"      - {{Plugin: vanilla, Properties: {{Init: [{json.dumps(it)}]}}}}\n" for it in (first, last))
        spec = replaced(self.spec, "      - Plugin: ", first + "      - Plugin: ")
        return re.sub(r"(?m)^  (Updating|Healing):", lambda it: last + it[0], spec, count=1)

    def is_whole(self):
        """Three healthy voters, both for InfraKit and for the orchestrator."""
        managers = query("node", "ls")["items"]
        check([it["role"] != "Learner" and it["status"] == "Reachable" for it in managers] == [True] * 3, f"the managers are {managers}")
        check(len(machines()) == 5, f"the machines are {machines()}")
        for group in (self.group, "workers"):
            status = query("group", "describe", group)
            check(status["ready"] == status["desired"], f"{group}: {status['waits']}")
            check({it["instance"] for it in status["slots"]} <= set(machines().values()), f"{group} has lost a machine")
        self.check_nodes()
        return True

    def until_whole(self):
        until("the cluster is whole", self.is_whole, interval=4)

    def until_replaced(self, *instances):
        """Returns how long that took."""
        began = time.monotonic()
        until(f"{instances} are gone", lambda: not set(instances) & set(machines().values()), timeout=600 * len(instances))
        self.until_whole()
        return f"{time.monotonic() - began:.0f} s"

    def lose(self, address):
        """Terminates a machine. It must be replaced, and all others must stay."""
        others = machines()
        run(LAB, "Terminate", address)
        duration = self.until_replaced(others.pop(address))
        check(others.items() <= machines().items(), f"other machines went with {address}")
        return duration


def etcd(address, method, request=None):
    pki = "/etc/kubernetes/pki/etcd"
    keys = ["--cacert", f"{pki}/ca.crt", "--cert", f"{pki}/peer.crt", "--key", f"{pki}/peer.key"]
    return json.loads(on(address, "curl", "-fsSm5", *keys, "-d", json.dumps(request or {}), f"https://127.0.0.1:2379/v3/{method}"))


def etcd_members(address):
    """This fails unless the member at the address has a quorum."""
    return etcd(address, "cluster/member/list", {"linearizable": True})["members"]


class Kubernetes(Cluster):
    group = "control-plane"

    def servers(self):
        """The addresses of the control plane."""
        return ADDRESSES

    def connect(self):
        config = until("a kubeconfig is issued", lambda: infrakit("kubeconfig", self.group, "--expires", "4h"))
        self.api = Api(json.loads(config), self.servers)
        super().connect()

    def with_setting(self, line):
        """The spec with one more property of the control plane's flavor."""
        return replaced(self.spec, "          KubeAddOns:", f"          {line}\n          KubeAddOns:")

    def writer(self):
        path = "/api/v1/namespaces/default/configmaps"
        return Writer(
            lambda: self.api.call(path, {"metadata": {"generateName": "write-"}}, timeout=3)["metadata"]["name"],
            lambda: [it["metadata"]["name"] for it in self.api.call(path)["items"]],
        )

    def check_nodes(self):
        """A Ready Node for each machine and no other Node, and one etcd cluster."""
        nodes = self.api.nodes()
        check(all(map(is_ready, nodes.values())), "not all Nodes are ready")
        check(sorted(it["status"]["addresses"][0]["address"] for it in nodes.values()) == sorted(machines()), f"the Nodes are {list(nodes)}")
        pods = self.api.call("/api/v1/namespaces/kube-system/pods?labelSelector=tier%3Dcontrol-plane")["items"]
        check([is_ready(it) for it in pods if it["spec"]["nodeName"] in nodes] == [True] * 12, "not all static pods are ready")
        voters = {(it, None) for it in nodes if it.startswith(self.group)}
        for members in map(etcd_members, self.servers()):
            check({(it.get("name"), it.get("isLearner")) for it in members} == voters, f"the etcd members are {members}")


def docker(*arguments, **options):
    return on_any("timeout", "20", "docker", *arguments, **options).strip()


class Swarm(Cluster):
    group = "managers"

    def writer(self):
        return Writer(lambda: docker("config", "create", os.urandom(8).hex(), "-", text="x"), lambda: docker("config", "ls", "--quiet").split())

    def check_nodes(self):
        states = docker("node", "ls", "--format", "{{.Status}}{{.Availability}}{{.ManagerStatus}}").split()
        check(sorted(states) == [f"ReadyActive{it}" for it in ("", "", "Leader", "Reachable", "Reachable")], f"the Swarm's nodes are {states}")
