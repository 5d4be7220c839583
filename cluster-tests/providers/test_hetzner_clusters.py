"""`infrakit cluster` against the fake. Its servers do not boot, so a creation gets as far as the first login by SSH."""

import json
import os
import random
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml
from fronts.hetzner_project import HetznerProject
from goldens import assert_as_recorded
from lab import PROGRAM, until
from plugin import FAST_LISTINGS, Plugin
from test_hetzner_resources import create

# Each further seed kills the commands at other points.
SEEDS = range(int(os.environ.get("INFRAKIT_TEST_SEEDS", "1")))
ONE_CLUSTER = {"networks": 1, "firewalls": 2, "placement_groups": 1, "ssh_keys": 1, "volumes": 0, "load_balancers": 1, "servers": 1}
KUBERNETES = {"Swarm": None, "Kubernetes": {"Version": "1.34.3"}}
SSH = '#!/bin/sh\n: >"$HOME/login"\necho "Connection refused" >&2\nexit 255\n'


class LoopbackProject(HetznerProject):
    """Has no address that leads away from this host, and can kill a command while its request takes effect."""

    on_change = None

    def private_address(self, _):
        return f"127.78.0.{self.cloud.last_number + 1}"

    def admit(self, request):
        super().admit(request)
        if self.on_change and self.is_change(request):
            self.on_change()

    def counts(self):
        return {collection: len(names) for collection, names in self.inventory().items()}


FRONT = LoopbackProject


class Operator:
    """A user with a separate home directory. All operators of a test have the same SSH key."""

    def __init__(self, front, user="a", name="prod"):
        self.front, self.name, self.home, self.key = (front, name, front.directory / user, front.directory / "key")
        (self.home / "bin").mkdir(parents=True)
        (self.home / "bin/ssh").write_text(SSH)
        (self.home / "bin/ssh").chmod(0o755)
        if not self.key.exists():
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key], check=True)
        self.environment = front.environment() | {
            "PATH": f"{self.home}/bin:{os.environ['PATH']}",
            "HOME": str(self.home),
            "TMPDIR": str(self.home),
            "XDG_CONFIG_HOME": str(self.home / "config"),
            "DOCKER_HOST": f"unix://{self.home}/no-engine",
            # Nothing listens there, so Kubernetes' download site is unreachable.
            "HTTPS_PROXY": "http://127.0.0.1:1",
            "NO_PROXY": "127.0.0.1",
        }
        self.write()

    def write(self, **changes):
        properties = {
            "Swarm": {},
            "Provider": {"Plugin": "hetzner", "Location": "nbg1", "Options": FAST_LISTINGS | {"listing-interval": "500ms"}},
            "ControlPlane": {"Type": "cpx32", "LoadBalancer": True},
            "Workers": {"general": {"Size": 2, "Type": "cpx22"}},
            "Access": {"SSHKey": f"{self.key}.pub", "From": ["0.0.0.0/0"], "PublicPorts": [443]},
        }
        for key, change in changes.items():
            old = properties.pop(key, {})
            if change is not None:
                properties[key] = old | change
        (self.home / "cluster.yaml").write_text(json.dumps({"kind": "cluster", "metadata": {"name": self.name}, "properties": properties}))

    def output(self):
        return (self.home / "output").read_text()

    @contextmanager
    def running(self, verb, *flags):
        (self.home / "login").unlink(missing_ok=True)
        with (self.home / "output").open("w") as log:
            command = [PROGRAM, "cluster", verb, "cluster.yaml", *flags]
            process = subprocess.Popen(command, cwd=self.home, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            yield process
        finally:
            process.kill()
            process.wait()
            print(self.output())
        assert "panicked" not in self.output()

    def run(self, verb, *flags, succeeds=True):
        with self.running(verb, *flags) as process:
            assert (process.wait(timeout=180) == 0) == succeeds
        return " ".join(self.output().split())

    def reaches_ssh(self, process):
        until("the command logs in or ends", lambda: (self.home / "login").exists() or process.poll() is not None, timeout=180)
        return process.poll() is None

    def create(self):
        with self.running("create", "--yes") as process:
            assert self.reaches_ssh(process)

    def interrupt(self, verb, chance):
        """Kills the command during or soon after one of its first changes, unless it gets to its end."""
        remaining, delay, reached = ([chance.randint(1, 4)], chance.choice([0, chance.random() / 2]), threading.Event())

        def count():
            remaining[0] -= 1
            if remaining[0] == 0:
                if not delay:
                    process.kill()
                reached.set()

        def has_ended():
            return process.poll() is not None or (verb == "create" and (self.home / "login").exists())

        with self.running(verb, "--yes") as process:
            self.front.on_change = count
            until("the change arrives", lambda: reached.is_set() or has_ended(), timeout=180)
            time.sleep(delay)
        self.front.on_change = None
        assert process.returncode in (0, -9)


def open_ports(front):
    [seed] = front.cloud.own()
    return {it["port"]: sorted(it["source_ips"]) for it in front.inbound_rules(seed)}


def test_a_refusal_names_the_choices_and_creates_nothing(front):
    operator, types = Operator(front), "choose one of cax11, cpx12, cpx22, cpx32, cx23, cx33"
    for changes, *messages in [
        ({"Provider": {"Location": "nbg"}}, "Provider.Location", "ash, fsn1, hel1, nbg1"),
        ({"Provider": {"Location": "ash"}}, "`cpx32` is not offered in ash", "choose one of cpx11"),
        ({"ControlPlane": {"Type": "cx99"}}, "ControlPlane.Type", types),
        ({"ControlPlane": {"Type": "cpx11"}}, "deprecated in nbg1", types),
        ({"ControlPlane": {"Type": ["cpx22", "cx99"]}}, "ControlPlane.Type", types),
        ({"ControlPlane": {"Type": ["cpx22", "cax11"]}}, "`cax11` does not have the architecture of the first type"),
        ({"ControlPlane": {"Type": ["cpx22", "cpx22"]}}, "has `cpx22` twice"),
        ({"ControlPlane": {"Type": []}}, "ControlPlane.Type: `hetzner` needs this field"),
        (KUBERNETES | {"ControlPlane": {"Type": ["cpx22", "cpx12"]}}, "`cpx12` has one core"),
        ({"ControlPlane": {"Architecture": "arm64"}}, "the Type has the architecture amd64"),
        (KUBERNETES | {"ControlPlane": {"Type": "cpx12"}}, "kubeadm needs two"),
        ({"Provider": {"Image": "debian-3"}}, "Provider.Image", "debian-12, debian-13, ubuntu-24.04"),
        ({"Workers": {"arm": {"Size": 1, "Type": "cax11", "Image": "6"}}}, "Workers.arm.Image", "no image `6` for arm64"),
        ({"Workers": {"more": {"Max": 95, "Type": "cpx22"}}}, "limited to 100", "can grow to 101"),
        ({"Provider": {"Network": "100.64.0.0/16"}}, "Provider.Network"),
        ({"Provider": {"Options": {"token": front.secret}}}, "Provider.Options"),
        ({"Provider": {"Properties": {"firewals": []}}}, "did you mean `firewalls`"),
        ({"ControlPlane": {"Flavor": {"Bogus": 1}}}, "cluster.yaml: Bogus of `prod-control-plane`: unknown field"),
        ({"Backups": {"To": "backups", "Keep": 0, "Interval": "5s"}}, "Backups.To", "Backups.Keep", "from 1m to 24h"),
        ({"Access": {"From": ["203.0.113.7/32"]}}, "ControlPlane.LoadBalancer", "regardless of Access.From", "add 0.0.0.0/0"),
        ({"Backups": {"To": "s3://example/../prod"}}, "Backups.To"),
        ({"Backups": {"To": "s3://example", "Endpoint": "http://127.0.0.1:1"}}, "set INFRAKIT_BACKUP_ACCESS_KEY_ID"),
        ({"Notifications": {"ops": {"URL": "hooks", "Format": "mail"}}}, "Notifications.ops.URL", "json, slack"),
    ]:
        operator.write(**changes)
        output = operator.run("create", "--yes", "--timeout=1s", succeeds=False)
        assert all(it in output for it in messages), output
    operator.write()
    assert "admits 0.0.0.0/0 to SSH and the APIs" in operator.run("create", "--dry-run")
    operator.environment["HCLOUD_TOKEN"] = "wrong"
    assert "credentials are not valid" in operator.run("create", "--yes", succeeds=False)
    assert front.changes() == []


def test_another_machine_updates_the_firewall_and_deletes_all_but_the_data(front):
    first, second = (Operator(front, it, "the-longest-name-yet") for it in "ab")
    first.create()
    assert (front.counts(), front.mailed) == (ONE_CLUSTER, [])
    public = {"443": ["0.0.0.0/0", "::/0"]}
    assert open_ports(front) == public | {it: ["0.0.0.0/0"] for it in ("22", "7701")}
    [balancer], [seed] = front.resources["load_balancers"].values(), front.cloud.own()
    assert front.backends(balancer) == [seed]
    assert seed.document["placement_group"] in front.resources["placement_groups"]
    assert front.secret not in seed.user_data
    assert "timed out waiting for SSH" in first.run("create", "--yes", "--timeout=1s", succeeds=False)
    assert "exists" in second.run("create", "--yes", succeeds=False)

    labels = [dict(it["labels"]) for it in front.resources["firewalls"].values()]
    # The type of a running cluster may have been deprecated since.
    second.write(Access={"From": ["198.51.100.0/24"]}, ControlPlane={"Type": "cpx11"})
    assert "updated the firewall" in second.run("login", "--update-firewall", succeeds=False)
    assert open_ports(front) == public | {it: ["198.51.100.0/24"] for it in ("22", "7701")}
    assert [it["labels"] for it in front.resources["firewalls"].values()] == labels

    with Plugin(front, options=FAST_LISTINGS | {"namespace": f"infrakit.part-of={first.name}"}) as plugin:
        seed.document["volumes"] = [int(create(plugin, "volume")["ID"])]
    assert "--delete-data removes it" in second.run("delete", "--yes")
    assert front.counts() == dict.fromkeys(ONE_CLUSTER, 0) | {"volumes": 1}
    second.run("delete", "--yes", "--delete-data")
    assert not any(front.counts().values())
    if "INFRAKIT_TEST_SCHEMAS" in os.environ:
        front.check_requests(front.requests)


@pytest.mark.parametrize("seed", SEEDS)
def test_killed_commands_continue_and_leave_another_cluster_alone(front, seed):
    Operator(front, "b", "prod-2").create()
    front.cloud.add_foreign(2)
    before, operator, chance = ((front.inventory(), json.dumps(front.resources)), Operator(front), random.Random(seed))
    for _ in range(3):
        operator.interrupt("create", chance)
    operator.create()
    assert front.counts() == {collection: 2 * count for collection, count in ONE_CLUSTER.items()}
    assert len(front.cloud.created) == 2
    for _ in range(2):
        operator.interrupt("delete", chance)
    operator.run("delete", "--yes")
    assert (front.inventory(), json.dumps(front.resources)) == before
    operator.interrupt("create", chance)
    operator.run("delete", "--yes")
    assert (front.inventory(), json.dumps(front.resources)) == before


def test_one_of_two_concurrent_creations_remains(front):
    first, second = Operator(front, "a"), Operator(front, "b")
    # Neither command sees the other before both have passed their checks.
    vars(front.cloud.faults).update(lag=3600, boot=3600)
    with first.running("create", "--yes") as one, second.running("create", "--yes") as other:
        until("both have begun", lambda: front.counts()["networks"] == 2)
        vars(front.cloud.faults).update(lag=0, boot=0)
        # Both may log in, because a seed boots while its command looks for a rival.
        until("one withdraws", lambda: one.poll() is not None or other.poll() is not None, timeout=180)
        assert first.reaches_ssh(one) != second.reaches_ssh(other)
    assert "another command is creating" in first.output() + second.output()
    assert front.counts() == ONE_CLUSTER
    labels = [it["labels"] for items in front.resources.values() for it in items.values()]
    assert {it["infrakit.owner"] for it in labels} == {front.cloud.own()[0].tags["infrakit.owner"]}


def test_another_project_is_not_mistaken_for_that_of_an_unfinished_attempt(front):
    operator = Operator(front)
    operator.create()
    before = front.inventory()
    with LoopbackProject(front.directory) as other:
        operator.environment |= other.environment()
        operator.write(Provider={"Location": "fsn1"})
        output = operator.run("create", "--yes", "--timeout=1s", succeeds=False)
        assert "Provider has changed" in output and "nbg1" in output
        assert other.changes() == []

        operator.write()
        Operator(other, "b").create()
        with operator.running("delete", "--yes") as process:
            assert process.wait(timeout=180) == 5
        assert "another cluster named `prod` exists" in operator.output()
        assert other.counts() == ONE_CLUSTER
        operator.run("delete", "--yes")
        assert not any(other.counts().values())
    assert front.inventory() == before


def test_a_cluster_in_another_location_is_another_cluster(front):
    Operator(front, "b").create()
    operator = Operator(front)
    listed = operator.run("delete", "--dry-run")
    assert re.search(r"prod-control-plane \d+ nbg1 \d+s ago", listed), listed
    operator.write(Provider={"Location": "hel1"})
    for verb in ("create", "delete"):
        output = operator.run(verb, "--yes", succeeds=False)
        assert "exists in nbg1" in output and "cluster delete" not in output
    assert front.counts() == ONE_CLUSTER


def test_without_managers_the_tags_decide_whether_a_cluster_is_protected(front):
    Operator(front, "b").create()
    operator, [seed] = Operator(front), front.cloud.own()
    assert seed.tags["infrakit.protection"] == "none"
    operator.run("delete", "--dry-run")
    # The managers of 0.5.0 write no tag.
    del seed.tags["infrakit.protection"]
    assert "cannot check whether" in operator.run("delete", "--yes", succeeds=False)
    seed.tags["infrakit.protection"] = "other"
    assert "is protected" in operator.run("delete", "--yes", succeeds=False)
    assert front.counts() == ONE_CLUSTER
    operator.run("delete", "--yes", "--ignore-protection")
    assert not any(front.counts().values())


def test_nothing_is_deleted_while_the_provider_has_locked_a_part(front):
    operator = Operator(front)
    operator.create()
    [seed], [network] = front.cloud.own(), front.resources["networks"].values()
    for document, number in [(seed.document, seed.number), (network, network["id"])]:
        document["protection"] = {"delete": True}
        output = operator.run("delete", "--yes", succeeds=False)
        assert "own deletion protection" in output and f" {number} (" in output
        assert front.counts() == ONE_CLUSTER
        document["protection"] = {}


def test_a_deletion_outlasts_an_outage_of_the_api(front):
    operator = Operator(front)
    operator.create()
    with operator.running("delete", "--yes") as process:
        until("the server is gone", lambda: not front.cloud.own(), timeout=180)
        front.cloud.faults.gateway = (503, "Service Unavailable")
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(timeout=15)
        front.cloud.faults.gateway = None
        assert process.wait(timeout=180) == 0
    assert not any(front.counts().values())


def test_a_server_that_has_lost_its_label_is_named(front):
    operator = Operator(front)
    operator.create()
    [seed] = front.cloud.own()
    del seed.tags["infrakit.part-of"]
    assert f"still used by the servers {seed.number}" in operator.run("delete", "--yes", "--timeout=15s", succeeds=False)


def test_a_namesake_that_appears_during_the_deletion_is_not_deleted(front):
    operator = Operator(front)
    operator.create()
    operator.write(Provider={"Options": FAST_LISTINGS | {"listing-interval": "500ms", "listing-lag": "30s"}})
    with operator.running("delete", "--yes") as process:
        until("the deletion waits", lambda: not any(front.counts().values()), timeout=180)
        Operator(front, "b").create()
        process.wait(timeout=180)
    assert front.counts() == ONE_CLUSTER


def test_a_namesake_without_a_machine_is_not_deleted(front):
    operator = Operator(front)
    operator.create()
    with LoopbackProject(front.directory) as other:
        with Operator(other, "b").running("create", "--yes") as colleague:
            other.on_change = colleague.kill
            until("it has a resource", lambda: any(other.counts().values()), timeout=180)
        before = other.counts()
        assert before["servers"] == 0
        operator.environment |= other.environment()
        with operator.running("delete", "--yes") as process:
            assert process.wait(timeout=180) == 5
        assert all(other.counts()[kind] >= count for kind, count in before.items())


@pytest.mark.parametrize(("flavor", "changes", "suffix"), [("swarm", {}, "diff"), ("kubernetes", KUBERNETES, "yaml")])
def test_a_new_cluster_expands_as_recorded(front, flavor, changes, suffix):
    """Another expansion would replace the machines of existing clusters."""
    operator = Operator(front)
    earlier = Path(__file__).parent / f"golden/hetzner-{flavor}.yaml"
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB"
    workers = {"general": {"Size": 2, "Type": "cx23"}, "arm": {"Max": 5, "Type": "cax11"}}
    operator.write(Provider={"Options": {}}, ControlPlane={"Type": "cx33"}, Access={"SSHKey": key}, Workers=workers, **changes)
    operator.run("render")
    assert_as_recorded(operator.output(), earlier.with_name(f"hetzner-{flavor}-hardened.{suffix}"), earlier.read_text())


@pytest.mark.parametrize("flavor", ["swarm", "kubernetes"])
def test_a_stored_cluster_that_is_not_hardened_keeps_its_expansion(front, flavor):
    operator = Operator(front)
    documents = list(yaml.safe_load_all((Path(__file__).parent / f"golden/hetzner-{flavor}.yaml").read_text()))
    (operator.home / "cluster.yaml").write_text(json.dumps(documents[0]))
    operator.run("render")
    assert list(yaml.safe_load_all(operator.output())) == documents
