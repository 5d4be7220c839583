"""Each rule for changing a cluster, through its file, a saved plan and the JSON API. No provider runs, so nothing is created."""

import json
import subprocess
import time

import pytest
from lab import Cluster, until

OTHER_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
BUCKET = {"To": "s3://example/prod", "Endpoint": "http://127.0.0.1:9"}
KUBERNETES = {"Swarm": None, "Kubernetes": {"Version": "1.34.3"}}
PATHS = ["file", "plan", "api"]


class Operator:
    """Has a cluster's file, and one manager that stores that cluster."""

    def __init__(self, managers):
        self.managers, self.home, self.api = managers, managers.dir, managers.client("operator")
        managers.environment["HOME"] = str(self.home)
        managers.environment.pop("SSH_AUTH_SOCK", None)
        self.resolved = {}
        self.properties = {
            "Swarm": {},
            "Provider": {"Plugin": "exec", "Properties": {"size": "small"}},
            "ControlPlane": {"Size": 3},
            "Access": {"SSHKey": self.new_key("first")},
        }

    def new_key(self, name):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.home / name], check=True)
        return f"{self.home / name}.pub"

    def write(self, fields, name="prod"):
        properties = {key: it for key, it in (self.properties | fields).items() if it is not None}
        document = {"kind": "cluster", "metadata": {"name": name}, "properties": properties, "options": {"Resolved": self.resolved}}
        (self.home / "prod.yaml").write_text(json.dumps(document))
        return self.home / "prod.yaml"

    def render(self, fields, name="prod"):
        """Without the managers, whose cluster the command would check the file against."""
        host = self.managers.environment.pop("INFRAKIT_HOST")
        try:
            return self.managers.run("cluster", "render", self.write(fields, name))
        finally:
            self.managers.environment["INFRAKIT_HOST"] = host

    def post(self, text, confirm=()):
        request = {"text": text, "allowMissingPlugins": True, "applySet": "cluster/prod", "confirm": list(confirm)}
        reply = self.api.post("/v1/apply", json=request)
        return None if reply.status_code == 200 else reply.text

    def create(self, **fields):
        self.properties |= fields
        assert self.post(self.render({})) is None

    def stored(self):
        return [self.api.ok("GET", f"/v1/objects/{it}/spec.json") for it in ("cluster/prod", "group/prod-control-plane")]

    def command(self, *words):
        result = self.managers.attempt(*words, text="")
        return result.stdout + result.stderr if result.returncode else None

    def change(self, path, fields, *options):
        """Returns the error, if the change is refused."""
        if path == "api":
            return self.post(self.render(fields), options)
        file = [self.write(fields), "--allow-missing-plugins"]
        if path == "file":
            return self.command("apply", *file, *options)
        plan = self.home / "plan"
        return self.command("plan", *file, "--out", plan, "--force") or self.command("apply", "--plan", plan, *options)

    def refuses(self, fields, words, paths=PATHS):
        before = self.stored()
        for path in paths:
            error = self.change(path, fields)
            assert error and words in error, f"{path}: {error}"
            assert self.stored() == before

    def saved_keys(self):
        return list(self.home.glob("config/infrakit/backup-keys/prod-*.key"))


@pytest.fixture
def operator():
    with Cluster(1) as managers:
        yield Operator(managers)
        assert not managers.panics()


def test_fixed_fields_hold(operator):
    operator.create()
    provider = operator.properties["Provider"]
    operator.refuses({"Swarm": {"AddressPool": "10.64.0.0/12"}}, "Swarm.AddressPool cannot change")
    operator.refuses({"Swarm": {"Properties": {"AddressPool": "10.64.0.0/12"}}}, "Swarm.AddressPool cannot change")
    operator.refuses({"Provider": provider | {"Plugin": "digitalocean"}}, "Provider.Plugin cannot change")
    operator.refuses(KUBERNETES, "the orchestrator cannot change")
    assert "already run cluster/prod" in operator.post(operator.render({}, "other"))


def test_the_network_is_fixed_without_a_firewall_on_the_machines(operator):
    operator.resolved = {"Layout": "1"}
    operator.create()
    operator.refuses({"Provider": operator.properties["Provider"] | {"Network": "10.8.0.0/16"}}, "Provider.Network cannot change")


def test_a_new_network_must_reach_the_firewalls_on_the_machines(operator):
    operator.create()
    changed = {"Provider": operator.properties["Provider"] | {"Network": "10.8.0.0/16"}}
    operator.refuses(changed, "the firewalls of the running machines need the new addresses", ["api"])
    assert operator.change("file", changed) is None


def test_managers_that_have_lost_their_cluster_name_a_way_back(operator):
    """Before feature level 5, `delete cluster/prod --orphan` left this state."""
    assert "cluster login" in operator.change("file", {})
    record = operator.home / "config/infrakit/clusters/prod/cluster.json"
    record.parent.mkdir(parents=True, exist_ok=True)
    record.write_text(json.dumps({"id": operator.managers.json("status")["cluster"]}))
    error = operator.change("file", {})
    assert "no longer store cluster/prod" in error
    assert "cluster login" not in error and "cluster create" not in error
    (operator.home / "rendered.yaml").write_text(operator.render({}))
    assert operator.command("apply", operator.home / "rendered.yaml", "--applyset", "cluster/prod", "--allow-missing-plugins") is None
    assert operator.change("file", {}) is None


def test_the_ranges_and_the_cni_of_kubernetes_hold(operator):
    operator.create(**KUBERNETES)
    for field, value in {"PodSubnet": "10.64.0.0/14", "ServiceSubnet": "10.97.0.0/16", "CNI": "none"}.items():
        operator.refuses({"Kubernetes": {"Version": "1.34.3", field: value}}, f"Kubernetes.{field} cannot change")


def test_the_pools_cannot_outgrow_the_pod_range(operator):
    operator.create(Swarm=None, Kubernetes={"Version": "1.34.3", "PodSubnet": "10.42.0.0/21"}, Workers={"general": {"Size": 3}})
    operator.refuses({"Workers": {"general": {"Max": 4}}}, "has room for 8 Nodes")
    assert "has room for 8 Nodes" in operator.command("scale", "prod-general", "4")
    assert operator.change("file", {"Workers": {"general": {"Size": 2}}}) is None


def test_a_local_manifest_is_planned_by_field_and_a_saved_plan_carries_it(operator):
    manifest, plan = operator.home / "shop.yaml", operator.home / "plan"
    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: shop}, data: {release: old}}"
    manifest.write_text(text)
    operator.create(Swarm=None, Kubernetes={"Version": "1.34.3", "AddOns": {"shop": {"Manifest": "shop.yaml"}}})
    manifest.write_text(text.replace("old", "new"))
    file = operator.write({})
    assert 'data.release: "old" -> "new"' in operator.managers.run("plan", file, "--allow-missing-plugins", "--out", plan)
    assert "release: new" in operator.managers.run("diff", file)
    manifest.unlink()
    assert "Kubernetes.AddOns.shop.Manifest: cannot read" in operator.change("file", {})
    assert operator.command("apply", "--plan", plan) is None
    manifest.write_text(text.replace("old", "new"))
    assert operator.managers.run("diff", file) == ""


def test_the_group_alone_cannot_change_the_address_pool(operator):
    operator.create()
    before = operator.stored()
    text = json.dumps(before[1]).replace("10.192.0.0/12", "10.64.0.0/12")
    (operator.home / "group.json").write_text(text)
    file, plan = [operator.home / "group.json", "--allow-missing-plugins"], operator.home / "plan"
    for error in (
        operator.post(text),
        operator.command("apply", *file),
        operator.command("plan", *file, "--out", plan) or operator.command("apply", "--plan", plan),
    ):
        assert "Swarm.AddressPool cannot change" in error
    assert operator.stored() == before


@pytest.mark.parametrize("path", PATHS)
def test_a_risky_change_needs_a_confirmation(operator, path):
    operator.create(Backups=BUCKET)
    operator.managers.run("backup", "--export-key", operator.home / "key")
    for fields, words, code in [
        ({"ControlPlane": {"Size": 1}}, "one control-plane machine", "single-control-plane"),
        ({"Backups": None}, "without Backups.To", "remove-backup-storage"),
    ]:
        operator.refuses(fields, words, [path])
        before = operator.stored()
        assert operator.change(path, fields, code if path == "api" else "--yes") is None
        assert operator.stored() != before
        operator.properties |= fields


def test_a_new_ssh_key_must_be_the_operators(operator):
    operator.create()
    operator.refuses({"Access": {"SSHKey": OTHER_KEY}}, "Access.SSHKey")
    assert "cannot confirm" in operator.change("api", {"Access": {"SSHKey": OTHER_KEY}}, "ssh-key-checked")
    for path in ("file", "plan"):
        assert operator.change(path, {"Access": {"SSHKey": operator.new_key(f"for-{path}")}}) is None


def test_only_the_file_changes_the_hosts(operator):
    login = {"port": 9, "user": "root", "host_key": OTHER_KEY}
    hosts = [{"name": f"node{n}", "address": f"127.0.0.{n}", "private_address": f"192.0.2.{n}"} | login for n in range(1, 5)]
    provider = {"Plugin": "ssh", "Files": {"key-file": str(operator.home / "first")}}
    for name in ("key-file", "hosts"):
        operator.managers.run("secret", "set", f"cluster.file.{name}", text="planted")
    # With this, the provider does not log in to the hosts.
    operator.resolved = {"ssh.hosts-checked": "true"}
    operator.create(Provider=provider | {"Hosts": hosts[:3]})
    operator.refuses({"Provider": provider | {"Hosts": hosts}}, "Provider.Hosts", ["plan", "api"])
    assert operator.change("file", {"Provider": provider | {"Hosts": hosts}}) is None


def test_a_new_storage_is_checked(operator):
    operator.create()
    operator.refuses({"Backups": BUCKET}, "Backups.To")
    operator.refuses({"Backups": {"To": "/var/tmp"}}, "Backups.To")
    operator.refuses({"Backups": {"To": "/srv/backups"}}, "Backups.To")


@pytest.mark.parametrize("path", ["file", "plan"])
def test_backups_begin_only_with_a_saved_key(operator, path):
    operator.create(Backups="none")
    operator.refuses({"Backups": None}, "backup key", ["api"])
    assert operator.change(path, {"Backups": None}) is None
    assert operator.saved_keys()


@pytest.mark.parametrize("path", PATHS)
def test_an_unchanged_file_needs_nothing(operator, path):
    operator.create(Backups={"To": "/var/tmp"}, ControlPlane={"Size": 1})
    assert operator.change(path, {}) is None


def test_the_doctor_reports_backups_that_are_at_risk(operator):
    def reports(words):
        until(words, lambda: words in operator.managers.attempt("doctor").stdout)

    operator.create(Backups={"To": "/backups"})
    reports("the backup key exists only on the managers")
    last = {"name": "a.backup", "location": "/backups", "atMs": 1, "bytes": 1, "revision": 1}
    now = int(time.time() * 1000)
    for fields, words in [
        ({"missing": {"name": "a.backup", "atMs": now}}, "a.backup has disappeared"),
        ({"foreign": {"name": "b.backup", "atMs": now}}, "has written b.backup"),
        ({"localDirectory": "/backups"}, "no copy of the backups is outside the cluster"),
    ]:
        operator.managers.run("var", "set", "infrakit.last-backup", json.dumps(last | fields))
        reports(words)
