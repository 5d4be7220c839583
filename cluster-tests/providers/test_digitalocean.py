import pytest
from azure.core.exceptions import HttpResponseError
from fronts.digitalocean import ERRORS, DigitalOcean
from lab import until
from plugin import PluginError
from pydo import Client
from test_contract import failure
from test_hetzner_clusters import Operator

FRONT = DigitalOcean


def firewall_spec(port, tags=None):
    rule = {"protocol": "tcp", "ports": port, "sources": {"addresses": ["203.0.113.7/32"], "tags": ["nodes"]}}
    return {"Properties": {"droplet_tags": ["web"], "inbound_rules": [rule]}, "Tags": tags or {}}


def firewalls(plugin):
    return {it["ID"]: it["Tags"] for it in plugin.call("DescribeInstances", Type="firewall")["Descriptions"] or []}


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    client, plain = Client(front.secret, endpoint=front.url), {"enforce_https": False}
    # As Docker's InfraKit stored tags.
    body = front.properties() | {"name": "old", "ssh_keys": [5], "tags": ["infrakit::group:web", "infrakit::config_hash:abc", "infrakit-logical-id:a"]}
    number = client.droplets.create(body, **plain)["droplet"]["id"]
    assert plugin.wait_for(str(number))["Tags"] == {"infrakit.group": "web", "infrakit.config_hash": "abc", "infrakit.logical_id": "a"}
    client.tags.create({"name": "a:b"}, **plain)
    client.tags.assign_resources("a:b", {"resources": [{"resource_id": str(number), "resource_type": "droplet"}]}, **plain)
    client.droplet_actions.post(number, {"type": "shutdown"}, **plain)
    until("it is off", lambda: client.droplets.get(number, **plain)["droplet"]["status"] == "off")
    assert ["a:b" in it["tags"] for it in client.droplets.list(**plain)["droplets"]] == [True]
    client.droplets.destroy(number, **plain)
    until("it is gone", lambda: client.droplets.list(**plain)["meta"]["total"] == 0)
    with pytest.raises(HttpResponseError):
        Client("wrong", endpoint=front.url).droplets.list(**plain)


def test_a_gpu_droplet_is_listed_and_found_again(front, plugin):
    instance = plugin.provision(properties={"size": "gpu-h100x1-80gb"})
    plugin.restart()
    assert plugin.provision(properties={"size": "gpu-h100x1-80gb"}) == instance
    plugin.restart()
    plugin.wait_for(instance)


def test_a_tokens_tag_is_deleted_with_its_last_droplet(front, plugin):
    first = plugin.provision()
    plugin.wait_for(first)
    [original] = front.cloud.own()
    duplicate = front.cloud.add(original.name, original.document, list(original.tags))
    plugin.destroy(first)
    assert plugin.wait_for(str(duplicate.number))["Tags"]["infrakit.intent"] == "token-1"
    plugin.destroy(str(duplicate.number))
    assert list(front.tags) == ["infrakit::group:web"]


def test_an_unknown_ssh_key_creates_nothing(front, plugin):
    with pytest.raises(PluginError, match="there is no SSH key `nosuch`"):
        plugin.provision(properties={"SSHKeyNames": ["nosuch"]})
    assert front.changes() == []


def test_each_wording_of_a_lack_of_capacity_is_known(front, plugin, monkeypatch):
    front.cloud.faults.shortage = "capacity"
    for message in ["This size is unavailable.", "Region is not available"]:
        monkeypatch.setitem(ERRORS, "capacity", (422, "unprocessable_entity", message))
        assert "(out of capacity" in str(failure(plugin.provision))


def test_a_new_process_reports_a_failed_creation(front, plugin):
    vars(front.cloud.faults).update(late=("off",), boot=3600)
    plugin.begin()
    plugin.restart()
    front.cloud.faults.boot = 0
    assert "`errored`" in plugin.create()["Error"]["message"]


def test_valid_values_that_are_not_listed_are_accepted(front, plugin):
    plugin.call("Validate", Properties=front.properties() | {"region": "nyc", "size": "gpu-h100x8-640gb-contracted"})


def test_a_droplet_without_a_key_gets_one_that_nobody_has(front, plugin):
    front.ssh_keys[0]["name"] = "infrakit-no-password"
    plugin.provision()
    plugin.restart()
    plugin.provision("token-2", {"image": "ubuntu-24-04-x64"})
    assert [it.document["ssh_keys"] for it in front.cloud.own()] == [[6], [6]]
    assert (len(front.ssh_keys), front.mailed) == (2, [])


def test_a_token_without_the_scopes_for_keys_orders_what_it_can(front, plugin):
    front.has_key_scopes = False
    assert "give the token the scopes" in str(failure(plugin.provision))
    plugin.provision("token-2", {"image": "ubuntu-24-04-x64"})


@pytest.mark.parametrize("variable", ["DIGITALOCEAN_TOKEN", "DIGITALOCEAN_ACCESS_TOKEN", "INFRAKIT_DIGITALOCEAN_ACCESS_TOKEN"])
def test_the_starter_has_a_price_and_its_managers_get_the_token_under_any_name(front, variable):
    operator = Operator(front)
    token = operator.environment.pop("DIGITALOCEAN_TOKEN")
    operator.environment |= {"INFRAKIT_DIGITALOCEAN_ACCESS_TOKEN": "outranked", variable: token, "DIGITALOCEAN_API_URL": front.url}
    operator.run("init", "--force", "--provider=digitalocean", "--flavor=swarm", "--from=203.0.113.7", f"--ssh-key={operator.key}.pub")
    assert "120.00 USD a month" in operator.run("create", "--dry-run")
    rendered = operator.run("render")
    assert "secret://cluster.variable.DIGITALOCEAN_TOKEN" in rendered and "ACCESS_TOKEN" not in rendered


def test_a_firewall_keeps_its_identity_through_restarts_and_changes(front, plugin):
    client, plain = Client(front.secret, endpoint=front.url), {"enforce_https": False}
    tags = {"infrakit.group": "resource.prod.firewall", "infrakit.intent": "token-1"}
    instance = plugin.call("Provision", Type="firewall", Spec=firewall_spec("22", tags))["ID"]
    plugin.restart()
    assert plugin.call("Provision", Type="firewall", Spec=firewall_spec("22", tags))["ID"] == instance
    plugin.call("Label", Type="firewall", Instance=instance, Labels={"team": "a"})
    change = {"Type": "firewall", "Instance": instance, "From": firewall_spec("22"), "To": firewall_spec("443")}
    assert "the rule for tcp 22 from 203.0.113.7 is not declared" in plugin.call("Reconfigure.Drift", **change)["Differences"]
    plugin.call("Reconfigure.Apply", **change)
    assert not plugin.call("Reconfigure.Drift", **change)
    plugin.restart()
    assert firewalls(plugin) == {instance: tags | {"team": "a"}}

    [stored] = client.firewalls.list(**plain)["firewalls"]
    assert (stored["tags"], [it["ports"] for it in stored["inbound_rules"]]) == (["web"], ["443"])
    outbound = {it["protocol"]: (it["ports"], it["destinations"]["addresses"]) for it in stored["outbound_rules"]}
    assert outbound == dict.fromkeys(["tcp", "udp", "icmp"], ("0", ["0.0.0.0/0", "::/0"]))
    plugin.call("Destroy", Type="firewall", Instance=instance)
    assert not front.firewalls and "infrakit::intent:token-1" not in front.tags


def test_a_firewall_of_another_namespace_is_neither_listed_nor_changed(front, plugin):
    instance = plugin.call("Provision", Type="firewall", Spec=firewall_spec("22"))["ID"]
    plugin.options["namespace"] = "infrakit.part-of=prod"
    plugin.restart()
    assert firewalls(plugin) == {}
    for method in ("Reconfigure.Apply", "Destroy"):
        with pytest.raises(PluginError, match="namespace"):
            plugin.call(method, Type="firewall", Instance=instance, To=firewall_spec("443"))
    assert front.firewalls[instance]["inbound_rules"][0]["ports"] == "22"


def test_a_token_without_the_scopes_for_firewalls_lists_none_and_creates_none(front, plugin):
    front.has_firewall_scopes = False
    assert firewalls(plugin) == {}
    with pytest.raises(PluginError, match="not authorized"):
        plugin.call("Provision", Type="firewall", Spec=firewall_spec("22"))
