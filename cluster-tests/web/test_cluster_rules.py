"""Each rule for changing a cluster, through its file, a saved plan and the JSON API. No flavor runs, so nothing is created."""

import json
import socket
import time

import pytest
from cluster_operator import API_PATHS, OTHER_KEY, PATHS, Operator, new_key
from lab import Cluster, until
from stand_in import NAME, serving

KUBERNETES = {"Swarm": None, "Kubernetes": {"Version": "1.34.3"}}


@pytest.fixture
def operator():
    with Cluster(1) as managers, serving(managers):
        properties = {
            "Swarm": {},
            "Provider": {"Plugin": NAME, "Properties": {"size": "small"}},
            "ControlPlane": {"Size": 3},
            "Access": {"SSHKey": new_key(managers.dir / "first")},
        }
        yield Operator(managers, properties, allows_missing_plugins=True)
        assert not managers.panics()


@pytest.fixture
def closed_port():
    """A port that refuses connections on every local address."""
    with socket.socket() as reserved:
        reserved.bind(("", 0))
        yield reserved.getsockname()[1]


@pytest.fixture
def bucket(closed_port):
    return {"To": "s3://example/prod", "Endpoint": f"http://127.0.0.1:{closed_port}"}


def test_fixed_fields_hold(operator):
    operator.create()
    provider = operator.properties["Provider"]
    operator.refuses({"Swarm": {"AddressPool": "10.64.0.0/12"}}, "Swarm.AddressPool cannot change")
    operator.refuses({"Swarm": {"Properties": {"AddressPool": "10.64.0.0/12"}}}, "Swarm.AddressPool cannot change")
    operator.refuses({"Provider": provider | {"Plugin": "digitalocean"}}, "Provider.Plugin cannot change")
    operator.refuses(KUBERNETES, "the orchestrator cannot change")
    assert "already run cluster/prod" in operator.post(operator.render({}, "other"), applySet="cluster/prod")


def test_the_network_is_fixed_without_a_firewall_on_the_machines(operator):
    operator.resolved = {"Layout": "1"}
    operator.create()
    operator.refuses({"Provider": operator.properties["Provider"] | {"Network": "10.8.0.0/16"}}, "Provider.Network cannot change")


def test_a_new_network_must_reach_the_firewalls_on_the_machines(operator):
    operator.create()
    changed = {"Provider": operator.properties["Provider"] | {"Network": "10.8.0.0/16"}}
    operator.refuses(changed, "the firewalls of the running machines need the new addresses", API_PATHS)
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
    text = json.dumps(operator.spec("group/prod-control-plane")).replace("10.192.0.0/12", "10.64.0.0/12")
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
def test_a_risky_change_needs_a_confirmation(operator, bucket, path):
    operator.create(Backups=bucket)
    operator.managers.run("backup", "--export-key", operator.home / "key")
    for fields, words in [
        ({"ControlPlane": {"Size": 1}}, "one control-plane machine"),
        ({"Backups": None}, "without Backups.To"),
    ]:
        operator.refuses(fields, words, [path])
        before = operator.stored()
        assert operator.change(path, fields, accepts=True) is None
        assert operator.stored() != before
        operator.properties |= fields


def test_a_new_ssh_key_must_be_the_operators(operator):
    operator.create()
    operator.refuses({"Access": {"SSHKey": OTHER_KEY}}, "Access.SSHKey")
    assert "cannot confirm" in operator.post(operator.text({"Access": {"SSHKey": OTHER_KEY}}), confirm=["ssh-key-checked"])
    for path in ("file", "plan"):
        assert operator.change(path, {"Access": {"SSHKey": new_key(operator.home / f"for-{path}")}}) is None


@pytest.mark.parametrize("path", ["file", "plan"])
def test_only_the_command_line_changes_the_hosts(operator, closed_port, path):
    login = {"port": closed_port, "user": "root", "host_key": OTHER_KEY}
    hosts = [{"name": f"node{n}", "address": f"127.0.0.{n}", "private_address": f"192.0.2.{n}"} | login for n in range(1, 5)]
    provider = {"Plugin": "ssh", "Files": {"key-file": str(operator.home / "first")}}
    for name in ("key-file", "hosts"):
        operator.managers.run("secret", "set", f"cluster.file.{name}", text="planted")
    # With this, the provider does not log in to the hosts.
    operator.resolved = {"ssh.hosts-checked": "true"}
    operator.create(Provider=provider | {"Hosts": hosts[:3]})
    # The leader asks the provider's plugin for the layout.
    (operator.home / "hosts.json").write_text(json.dumps(hosts[:3]))
    operator.managers.start("ssh", "plugin", "start", "ssh", f"--set=hosts={operator.home}/hosts.json", f"--set=key-file={operator.home}/first")
    operator.managers.wait_for_plugin("ssh")
    operator.refuses({"Provider": provider | {"Hosts": hosts}}, "Provider.Hosts", API_PATHS)
    assert operator.change(path, {"Provider": provider | {"Hosts": hosts}}) is None
    assert operator.spec("cluster/prod")["properties"]["Provider"]["Hosts"] == hosts


def test_a_new_storage_is_checked(operator, bucket):
    operator.create()
    operator.refuses({"Backups": bucket}, "Backups.To")
    operator.refuses({"Backups": {"To": "/var/tmp"}}, "Backups.To")
    operator.refuses({"Backups": {"To": "/srv/backups"}}, "Backups.To")


@pytest.mark.parametrize("path", ["file", "plan"])
def test_backups_begin_only_with_a_saved_key(operator, path):
    operator.create(Backups="none")
    operator.refuses({"Backups": None}, "backup key", API_PATHS)
    assert operator.change(path, {"Backups": None}) is None
    assert list(operator.home.glob("config/infrakit/backup-keys/prod-*.key"))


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
