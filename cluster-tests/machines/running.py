"""What the trials do to a running cluster, whether `cluster create` or `bootstrap` has built it.

A server is a dictionary with the machine's `id` and its `private` address.
"""

import json
import os
import shlex
import time
from abc import ABC, abstractmethod
from pathlib import Path

from kubernetes_api import Api, is_ready
from support import Failed, Writer, check, repeating, run, until

STATE = Path(os.environ["LAB"], os.environ.get("CLOUD", "lab"))
MACHINE = str(Path(__file__).with_name("machine"))
# While this file exists, the mirror answers every request with 503.
OUTAGE = STATE / "mirror-is-down"
CONTROL_PLANE, POOL = "control-plane", "general"


def on(server, script, **options):
    return run(MACHINE, "exec", server["id"], "sh", "-c", script, **options)


def disk(server):
    return STATE / server["id"]


def boot_log(server):
    return (disk(server) / "upper/var/lib/infrakit-boot/log").read_text(errors="replace")


def power_off(server):
    """The provider does not know of this power cut, so `Healing.Start` leaves the machine off."""
    run(MACHINE, "stop", server["id"])


def etcd(server, method, request=None):
    curl = f"curl -fsSm5 --cacert ca.crt --cert peer.crt --key peer.key -d @- https://127.0.0.1:2379/v3/{method}"
    return json.loads(on(server, f"cd /etc/kubernetes/pki/etcd && {curl}", text=json.dumps(request or {})))


def etcd_members(server):
    """This fails unless the server's member has a quorum."""
    return etcd(server, "cluster/member/list", {"linearizable": True})["members"]


def until_stuck_as_learner(new, voter):
    """Without its peers, the new machine's etcd member cannot catch up and be promoted."""
    rules = "iptables -I INPUT -p tcp --dport 2380 -j DROP && iptables -I OUTPUT -p tcp --dport 2380 -j DROP"
    until("the new machine is cut off", lambda: not on(new, rules), interval=0.2)
    until("there is a learner", lambda: any(it.get("isLearner") for it in etcd_members(voter)), interval=0.2)


class RunningCluster(ABC):
    is_kubernetes: bool
    # The Kubernetes API, after `connect`.
    api: Api

    @abstractmethod
    def servers(self, pool=None): ...

    @abstractmethod
    def group(self, pool): ...

    @abstractmethod
    def infrakit(self, *arguments, **options): ...

    @abstractmethod
    def submit(self, spec, *options, **run_options):
        """Applies the spec, without waiting for its rollout."""

    @abstractmethod
    def terminate(self, server): ...

    @abstractmethod
    def reboot(self, server): ...

    def ids(self, pool=None):
        return {it["id"] for it in self.servers(pool)}

    def addresses(self, pool=None):
        return sorted(it["private"] for it in self.servers(pool))

    def server_at(self, address):
        found = [it for it in self.servers() if it["private"] == address]
        check(found, f"no machine has the address {address}")
        return found[0]

    def next_server(self, action):
        """Returns the first machine that the provider creates after the action."""
        before = self.ids()
        action()

        def created():
            return [it for it in self.servers() if it["id"] not in before and disk(it).exists()]

        return until("a machine is created", created, interval=0.1)[0]

    def cut_power(self, server):
        """The provider alone would be too slow to hit a short step."""
        power_off(server)
        self.reboot(server)

    def on_any(self, script, **options):
        """Runs the script on the first control-plane machine where it succeeds."""
        failure = Failed("the control plane has no machine")
        for server in self.servers(CONTROL_PLANE):
            try:
                return on(server, script, **options)
            except Failed as error:
                failure = error
        raise failure

    def docker(self, *arguments, **options):
        return self.on_any(shlex.join(["timeout", "20", "docker", *arguments]), **options).strip()

    def query(self, *arguments):
        return json.loads(self.infrakit(*arguments, "-o", "json"))

    def describe(self, pool):
        return self.query("group", "describe", self.group(pool))

    def why(self, pool, *options):
        return self.infrakit("why", self.group(pool), *options, codes=range(9))

    def doctor(self):
        return self.infrakit("doctor", codes=range(9))

    def rollout(self, verb, pool, *options, **run_options):
        return self.infrakit("rollout", verb, self.group(pool), *options, **run_options)

    def voters(self):
        """The status of each voting manager, by its machine's address."""
        managers = self.query("node", "ls")["items"]
        return {it["address"].rpartition(":")[0]: it["status"] for it in managers if it["role"] != "Learner"}

    def leader(self):
        """The machine of the leading manager."""
        [leader] = until("there is a leader", lambda: [it for it in self.query("node", "ls")["items"] if it["role"] == "Leader"], 60)
        return self.server_at(leader["address"].rpartition(":")[0])

    def followers(self):
        leader = self.leader()
        return [it for it in self.servers(CONTROL_PLANE) if it["id"] != leader["id"]]

    def kill_leader(self):
        """Kills the leading manager's process, as often as systemd restarts it, until another manager leads."""
        victim = self.leader()
        with repeating(lambda: on(victim, "systemctl kill --signal=KILL infrakit"), 0.3):
            until("another manager leads", lambda: self.leader()["id"] != victim["id"], 60)
        # So many kills can exceed the unit's limit of restarts.
        on(victim, "systemctl reset-failed infrakit; systemctl --no-block start infrakit")

    def connect(self):
        if self.is_kubernetes:
            config = until("a kubeconfig is issued", lambda: self.infrakit("kubeconfig", self.group(CONTROL_PLANE), "--expires", "4h"))
            self.api = Api(json.loads(config), lambda: self.addresses(CONTROL_PLANE))
        self.until_healthy()

    def writer(self):
        """Writes to the orchestrator."""
        if not self.is_kubernetes:
            return Writer(
                lambda: self.docker("config", "create", os.urandom(8).hex(), "-", text="x"),
                lambda: self.docker("config", "ls", "--quiet").split(),
            )
        path = "/api/v1/namespaces/default/configmaps"
        return Writer(
            lambda: self.api.call(path, {"metadata": {"generateName": "write-"}}, timeout=3)["metadata"]["name"],
            lambda: [it["metadata"]["name"] for it in self.api.call(path)["items"]],
        )

    def check_healthy(self):
        """Every group is ready, and each control-plane machine votes, both for InfraKit and for the orchestrator."""
        managers = self.query("node", "ls")["items"]
        found = sorted((it["address"].rpartition(":")[0], it["role"] != "Learner", it["status"]) for it in managers)
        check(found == [(it, True, "Reachable") for it in self.addresses(CONTROL_PLANE)], f"the managers are {found}")
        names = [it["name"] for it in self.query("group", "ls")["items"]]
        groups = [self.query("group", "describe", it) for it in names if not it.startswith("resource.")]
        check(all(it["ready"] == it["desired"] for it in groups), f"the groups wait for {[it['waits'] for it in groups]}")
        check(len(self.servers()) == sum(it["desired"] for it in groups), f"the machines are {self.addresses()}")
        if self.is_kubernetes:
            self.check_kubernetes()
        else:
            self.check_swarm()
        return True

    def check_swarm(self):
        states = self.docker("node", "ls", "--format", "{{.Status}}{{.Availability}}{{.ManagerStatus}}").split()
        managers = ["Leader"] + ["Reachable"] * (len(self.servers(CONTROL_PLANE)) - 1)
        roles = [""] * (len(self.servers()) - len(managers)) + managers
        check(sorted(states) == [f"ReadyActive{it}" for it in roles], f"the Swarm's nodes are {states}")

    def check_kubernetes(self):
        """A Ready Node for each machine and no other Node, and one etcd cluster."""
        nodes = self.api.nodes()
        check(all(map(is_ready, nodes.values())), "not all Nodes are ready")
        addresses = {name: it["status"]["addresses"][0]["address"] for name, it in nodes.items()}
        check(sorted(addresses.values()) == self.addresses(), f"the Nodes are {addresses}")
        control_plane = self.addresses(CONTROL_PLANE)
        pods = self.api.call("/api/v1/namespaces/kube-system/pods?labelSelector=tier%3Dcontrol-plane")["items"]
        are_ready = [is_ready(it) for it in pods if it["spec"]["nodeName"] in nodes]
        check(are_ready == [True] * 4 * len(control_plane), "not all static pods are ready")
        voters = {(name, None) for name, address in addresses.items() if address in control_plane}
        for members in map(etcd_members, self.servers(CONTROL_PLANE)):
            check({(it.get("name"), it.get("isLearner")) for it in members} == voters, f"the etcd members are {members}")

    def until_healthy(self):
        until("the cluster is healthy", self.check_healthy, interval=4)

    def until_replaced(self, *ids):
        """Returns how long that took."""
        began = time.monotonic()
        # A context learns the addresses of new managers only while it is used.
        until(f"{ids} are gone", lambda: self.voters() and not set(ids) & self.ids(), 600 * len(ids), 3)
        self.until_healthy()
        return f"{time.monotonic() - began:.0f} s"

    def lose(self, server):
        """Terminates a machine. It must be replaced, and all others must stay."""
        others = self.ids() - {server["id"]}
        self.terminate(server)
        duration = self.until_replaced(server["id"])
        check(others <= self.ids(), f"other machines went with {server['private']}")
        return duration
