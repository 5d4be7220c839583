"""The clusters of the AWS starters in a running lab, as their operator sees them."""

import json
import os
import re
from pathlib import Path

from demo import Api, Failed, Writer, check, is_ready, run, until

LAB = str(Path(__file__).with_name("lab"))
STATE = Path(os.environ["LAB"], os.environ.get("CLOUD", "lab"))
ADDRESSES = ["10.0.1.11", "10.0.2.11", "10.0.3.11"]


def on(address, *command, **options):
    return run(LAB, "on", address, *command, **options)


def on_any(*command, **options):
    """A rollout begins with a low address, so the highest is asked first."""
    failures = []
    for address in reversed(ADDRESSES):
        try:
            return on(address, *command, **options)
        except Failed as error:
            failures.append(error)
    raise failures[0]


def infrakit(*arguments, **options):
    return on_any("infrakit", *arguments, **options)


def query(*arguments):
    return json.loads(infrakit(*arguments, "-o", "json"))


def events():
    """What the cloud has done: the action, the instance and its address."""
    return [line.split()[1:4] for line in (STATE / "events").read_text().splitlines()]


def machines():
    """The existing instances, by address."""
    log = events()
    removed = {instance for action, instance, _ in log if action == "remove"}
    return {address: instance for _, instance, address in log if instance not in removed}


def console(address):
    return (STATE / machines().get(address, "none") / "upper/var/log/cloud-init-output.log").read_text(errors="replace")


class Cluster:
    def __init__(self):
        self.spec = (STATE / "prod.yaml").read_text()
        if not machines():
            run(LAB, "seed", timeout=300)
            on(ADDRESSES[0], "sudo", "/srv/infrakit", "bootstrap", "/srv/prod.yaml", timeout=1200)

    def with_setting(self, line):
        """The spec with one more property of the managers' flavor."""
        return self.spec.replace("          KubeAddOns:", f"          {line}\n          KubeAddOns:", 1)

    def with_commands(self, first="true", last="true"):
        """The spec with boot commands before and after the managers' own."""
        first, last = (f"      - {{Plugin: vanilla, Properties: {{Init: [{json.dumps(it)}]}}}}\n" for it in (first, last))
        spec = self.spec.replace("      - Plugin: ", first + "      - Plugin: ", 1)
        return re.sub(r"(?m)^  (Updating|Healing):", lambda it: last + it[0], spec, count=1)

    def is_whole(self):
        """Three healthy voters, both for InfraKit and for the orchestrator."""
        managers = query("node", "ls")["items"]
        check([it["role"] != "Learner" and it["status"] == "Reachable" for it in managers] == [True] * 3, f"the managers are {managers}")
        for group in (self.group, "workers"):
            status = query("group", "describe", group)
            check(status["ready"] == status["desired"], f"{group}: {status['waiting']}")
            check({it["instance"] for it in status["slots"]} <= set(machines().values()), f"{group} has lost a machine")
        self.check_voters()
        return True

    def until_whole(self):
        until("the cluster is whole", self.is_whole, interval=4)


class Kubernetes(Cluster):
    group = "control-plane"

    def __init__(self):
        super().__init__()
        self.api = Api(self.group, ADDRESSES, infrakit)

    def writer(self):
        return Writer(self.api)

    def check_voters(self):
        pods = self.api.call("/api/v1/namespaces/kube-system/pods?labelSelector=tier%3Dcontrol-plane")["items"]
        check([is_ready(it) for it in pods] == [True] * 12, "not all static pods are ready")
        pki = "/etc/kubernetes/pki/etcd"
        keys = ["--cacert", f"{pki}/ca.crt", "--cert", f"{pki}/peer.crt", "--key", f"{pki}/peer.key"]
        url = "https://127.0.0.1:2379/v3/cluster/member/list"
        members = json.loads(on_any("curl", "-fsS", *keys, "-d", "{}", url))["members"]
        check([it.get("isLearner") for it in members] == [None] * 3, f"the etcd members are {members}")


class Swarm(Cluster):
    group = "managers"

    def writer(self):
        return SwarmWriter()

    def check_voters(self):
        states = on_any("docker", "node", "ls", "--format", "{{.ManagerStatus}}").split()
        check(sorted(states) == ["Leader", "Reachable", "Reachable"], f"the Swarm's managers are {states}")


class SwarmWriter:
    """Creates configs, and remembers which ones the Swarm acknowledged."""

    def __init__(self):
        self.names = []

    def write(self):
        self.names.append(on_any("timeout", "20", "docker", "config", "create", os.urandom(8).hex(), "-", text="x").strip())

    def check_none_lost(self):
        stored = set(on_any("docker", "config", "ls", "--quiet").split())
        check(self.names and stored >= set(self.names), f"acknowledged writes were lost: {set(self.names) - stored}")
