"""Hetzner's networks, firewalls, volumes and load balancers, as resources and for ingresses."""

import json
import os
import subprocess
import time

import pytest
from cryptography.hazmat.primitives.serialization import load_ssh_public_key
from fronts.hetzner_project import HetznerProject
from hcloud import APIException, Client
from hcloud.firewalls import FirewallRule
from hcloud.load_balancers import (
    LoadBalancerHealthCheck,
    LoadBalancerService,
    LoadBalancerTarget,
)
from hcloud.networks import NetworkSubnet
from lab import Cluster, until
from plugin import FAST_LISTINGS, Plugin, PluginError
from test_contract import failure

FRONT = HetznerProject
RULE = {"direction": "in", "protocol": "tcp", "port": 22, "source_ips": ["203.0.113.7/32", "2001:DB8:0::/48"]}
PROPERTIES = {
    "network": {
        "ip_range": "10.0.0.0/16",
        "subnets": [{"ip_range": "10.0.1.0/24", "network_zone": "eu-central"}],
        "routes": [{"destination": "0.0.0.0/0", "gateway": "10.0.1.2"}],
    },
    "firewall": {"rules": [RULE, {"direction": "out", "protocol": "icmp", "destination_ips": ["0.0.0.0/0"], "description": "ping"}]},
    "placement-group": {},
    "ssh-key": {},
    "volume": {"size": 10, "location": "nbg1", "format": "ext4"},
    "load-balancer": {
        "load_balancer_type": "lb11",
        "location": "nbg1",
        "services": [{"listen_port": 6443, "health_path": "/readyz", "health_tls": True}, {"listen_port": 25}],
        "label_selector": "role=api",
    },
}
ROUTE = {"LoadBalancerPort": 80, "LoadBalancerProtocol": "HTTP", "Port": 8080, "Protocol": "HTTP", "HealthMonitorPath": "/healthz"}


def spec(kind, tags=None, token="token-1", **properties):
    return {"Properties": PROPERTIES[kind] | properties, "Tags": {"infrakit.intent": token} | (tags or {})}


def stored(front, kind):
    return list(front.resources[f"{kind.replace('-', '_')}s"].values())


def create(plugin, kind, token="token-1", **options):
    """Repeats the calls as the managers do, and returns the last state."""

    def ended():
        try:
            state = plugin.call("BeginCreation", Type=kind, Spec=spec(kind, token=token, **options))
            state = plugin.call("PollCreation", Type=kind, Instance=state["ID"], Token=token)
        except PluginError as error:
            if error.error_class != "Unsure":
                raise
            return None
        return state["Status"] != "Pending" and state

    return until(f"the creation of the {kind} has ended", ended)


def listed(plugin, kind):
    return plugin.call("DescribeInstances", Type=kind, Properties=True)["Descriptions"] or []


def drift(plugin, kind, instance, wanted):
    return plugin.call("Reconfigure.Drift", Type=kind, Instance=instance, To=wanted).get("Differences") or []


def test_the_vendors_sdk_works_with_the_fake(front):
    client = Client(front.secret, api_endpoint=f"{front.url}/v1", poll_interval=0.05)
    location, kind = (client.locations.get_by_name("nbg1"), client.server_types.get_by_name("cax11"))
    assert "nbg1" in [it.location.name for it in kind.locations]
    network = client.networks.create("a", "10.0.0.0/16", [NetworkSubnet("10.0.1.0/24", "cloud", location.network_zone)])
    firewall = client.firewalls.create("a", labels={"a": "b"}).firewall
    group = client.placement_groups.create("a", "spread").placement_group
    image = client.images.get_by_name_and_architecture("debian-13", kind.architecture)
    server = client.servers.create("a", kind, image, networks=[network], firewalls=[firewall], placement_group=group).server
    volume = client.volumes.create(10, "a", location=location)
    balancer = client.load_balancers.create("a", client.load_balancer_types.get_by_name("lb11"), location=location, network=network)
    for action in [volume.action, balancer.action, *firewall.set_rules([FirewallRule("in", "tcp", ["::/0"], "22")])]:
        action.wait_until_finished()
    volume.volume.resize(20).wait_until_finished()
    check = LoadBalancerHealthCheck("tcp", 80, 5, 5, 2)
    balancer.load_balancer.add_service(LoadBalancerService("tcp", 80, 80, False, check)).wait_until_finished()
    balancer.load_balancer.add_target(LoadBalancerTarget("server", server, use_private_ip=True)).wait_until_finished()
    assert client.load_balancers.get_by_name("a").targets[0].health_status[0].status == "healthy"
    assert [it.rules[0].port for it in client.firewalls.get_all(label_selector="a=b")] == ["22"]
    assert (client.volumes.get_by_name("a").size, front.mailed) == (20, ["a"])
    with pytest.raises(APIException, match="resource_in_use"):
        firewall.delete()
    server.delete().wait_until_finished()
    balancer.load_balancer.delete().action.wait_until_finished()
    for it in (volume.volume, firewall, group, network):
        it.delete()
    assert not any(front.inventory().values())


def test_lost_replies_and_a_restart_create_each_resource_once(front, plugin):
    vars(front.cloud.faults).update(lose=1, lag=0.2)
    first = {kind: create(plugin, kind)["ID"] for kind in PROPERTIES}
    plugin.restart()
    front.cloud.faults.shortage = "quota"
    assert load_ssh_public_key(stored(front, "ssh-key")[0]["public_key"].encode())
    for kind, instance in first.items():
        assert create(plugin, kind)["ID"] == instance
        assert failure(create, plugin, kind, "token-2").error_class == "Exhausted"
        assert [(it["ID"], it["State"]["Status"]) for it in listed(plugin, kind)] == [(instance, "Running")]
        assert drift(plugin, kind, instance, spec(kind)) == []
        assert failure(plugin.call, "Destroy", Type=kind, Instance=instance).error_class == "Unsure"
        plugin.call("Destroy", Type=kind, Instance=instance)
        assert listed(plugin, kind) == stored(front, kind) == []


@pytest.mark.parametrize(("fate", "restarts"), [("gone", False), ("stays", False), ("stays", True)])
def test_a_creation_that_fails_late_leaves_nothing(front, plugin, fate, restarts):
    front.failing = {"create_volume": fate, "create_load_balancer": fate}
    for kind in ("volume", "load-balancer"):
        assert plugin.call("BeginCreation", Type=kind, Spec=spec(kind))["Status"] == "Pending"
        if restarts:
            plugin.restart()
        assert "Action failed" in create(plugin, kind)["Error"]["message"]
        assert listed(plugin, kind) == stored(front, kind) == []


def test_a_failed_resize_keeps_the_volume(front, plugin):
    instance, front.failing = create(plugin, "volume")["ID"], {"resize_volume": "stays"}
    error = failure(plugin.call, "Reconfigure.Apply", Type="volume", Instance=instance, From=spec("volume"), To=spec("volume", size=20))
    assert "resize_volume failed" in str(error)
    plugin.restart()
    assert create(plugin, "volume") == {"Status": "Done", "ID": instance}


def test_a_deletion_that_fails_late_is_reported(front, plugin):
    instance, front.failing = (create(plugin, "load-balancer")["ID"], {"delete_load_balancer": "stays"})
    assert "delete_load_balancer failed" in str(failure(plugin.call, "Destroy", Type="load-balancer", Instance=instance))
    assert len(listed(plugin, "load-balancer")) == 1


def test_an_action_that_outlasts_its_call_is_not_repeated(front, plugin):
    instance, front.action_time = create(plugin, "firewall")["ID"], 3600
    change = {"Type": "firewall", "Instance": instance, "From": spec("firewall"), "To": spec("firewall", rules=[])}
    assert failure(plugin.call, "Reconfigure.Apply", **change).error_class == "Unsure"
    front.action_time = 0
    plugin.call("Reconfigure.Apply", **change)
    assert len(front.resource_actions) == 1


def test_rules_that_did_not_reach_a_server_are_sent_again(front, plugin):
    instance, front.failing = (create(plugin, "firewall")["ID"], {"apply_firewall": "stays"})
    plugin.create(properties={"firewalls": [instance]})
    change = {"Type": "firewall", "Instance": instance, "From": spec("firewall"), "To": spec("firewall", rules=[])}
    for _ in range(2):
        assert "apply_firewall failed" in str(failure(plugin.call, "Reconfigure.Apply", **change))


def test_another_namespace_is_neither_listed_nor_changed(front):
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "team=a/b"}) as plugin:
        instance = create(plugin, "firewall")["ID"]
        plugin.restart()
        assert len(listed(plugin, "firewall")) == 1
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "team=c"}) as plugin:
        assert listed(plugin, "firewall") == []
        for method in ("Destroy", "Label", "Reconfigure.Apply"):
            error = failure(plugin.call, method, Type="firewall", Instance=instance, From=spec("firewall"), To=spec("firewall"))
            assert "namespace" in str(error)
        assert "not created for this request" in str(failure(create, plugin, "firewall"))
    assert len(front.changes()) == 1


def test_a_resource_in_use_stays_and_a_server_waits_for_its_private_address(front, plugin):
    ids = {kind: create(plugin, kind)["ID"] for kind in ("network", "firewall", "placement-group", "volume")}
    properties = {"networks": [ids["network"]], "firewalls": [ids["firewall"]], "placement_group": ids["placement-group"]}
    front.cloud.faults.boot = 3600
    attachments = [{"ID": ids["volume"], "Type": "volume"}]
    server = plugin.provision(properties=properties | {"require_private_address": True}, Attachments=attachments)
    plugin.restart()
    assert not plugin.instances()[server]["Properties"].get("Addresses")
    front.cloud.faults.boot = 0
    assert plugin.wait_for(server)["Properties"]["Addresses"] == ["10.0.1.1", "127.77.0.1"]
    for kind, instance in ids.items():
        assert "use" in str(failure(plugin.call, "Destroy", Type=kind, Instance=instance))
        assert stored(front, kind)


def test_a_key_that_the_project_has_already_is_refused(front, plugin):
    create(plugin, "ssh-key")
    assert "same fingerprint" in str(failure(create, plugin, "ssh-key", "token-2", public_key=stored(front, "ssh-key")[0]["public_key"]))


def test_wrong_properties_name_their_field(front, plugin):
    for kind, wrong, message in [
        ("network", {"ip_range": "8.0.0.0/6"}, "ip_range: a Hetzner network cannot"),
        ("network", {"ip_range": "10.1.0.0/16"}, "subnets[0].ip_range: 10.0.1.0/24 is outside"),
        ("firewall", {"rules": [RULE | {"port": "9-1"}]}, "rules[0].port"),
        ("firewall", {"rules": [RULE | {"source_ips": ["10.0.0.1/8"]}]}, "write 10.0.0.0/8"),
        ("firewall", {"rules": [RULE | {"direction": "out"}]}, "rules[0].destination_ips"),
        ("volume", {"size": 9}, "write 10 to 10240"),
        ("volume", {"location": "mars"}, "no location `mars`"),
        ("ssh-key", {"public_key": "~/.ssh/id.pub"}, "not a public key"),
        ("placement-group", {"typo": "spread"}, "did you mean `type`"),
        ("load-balancer", {"network": "base"}, 'network: "base" is not a numeric ID'),
    ]:
        error = failure(plugin.call, "Validate", Type=kind, Properties=PROPERTIES[kind] | wrong)
        assert (error.error_class, message in str(error)) == ("InvalidSpec", True), error


def change_every_type(plugin):
    services = [{"listen_port": 6443, "destination_port": 8443}, {"listen_port": 53}]
    changes = {
        "firewall": {"rules": []},
        "volume": {"size": 20},
        "load-balancer": {"load_balancer_type": "lb21", "services": services, "label_selector": "role=other"},
    }
    for kind in PROPERTIES:
        instance = create(plugin, kind, tags={"old": "1"})["ID"]
        specs = {"Type": kind, "From": spec(kind, {"old": "1"}), "To": spec(kind, {"new": "2"}, **changes.get(kind, {}))}
        assert plugin.call("Reconfigure.Plan", **specs)["Method"] == "InPlace"
        assert (len(drift(plugin, kind, instance, specs["To"])) > 1) == (kind in changes)
        for _ in range(2):
            plugin.call("Reconfigure.Apply", Instance=instance, **specs)
        assert drift(plugin, kind, instance, specs["To"]) == []


def test_changes_in_place(front, plugin):
    change_every_type(plugin)
    assert all(stored(front, kind)[0]["labels"] == {"infrakit.intent": "token-1", "new": "2"} for kind in PROPERTIES)
    [balancer] = stored(front, "load-balancer")
    assert [it["destination_port"] for it in balancer["services"]] == [8443, 53]
    assert [it["label_selector"]["selector"] for it in balancer["targets"]] == ["role=other"]
    assert (stored(front, "firewall")[0]["rules"], stored(front, "volume")[0]["size"]) == ([], 20)
    for kind, old in [("volume", {"size": 20}), ("load-balancer", {"location": "hel1"}), ("network", {"routes": []})]:
        assert plugin.call("Reconfigure.Plan", Type=kind, From=spec(kind, **old), To=spec(kind))["Method"] == "CreateFirst"


def route_twice(plugin):
    name, server = (create(plugin, "load-balancer", "token-2", services=[])["ID"], plugin.create()["ID"])
    route = ROUTE | {"LoadBalancerProtocol": "HTTPS", "Certificate": "7"}
    for it in (ROUTE, route, route):
        plugin.call("Balancer.PutRoute", Type=name, Route=it, HealthCheck={"BackendPort": 81, "Unhealthy": 9, "Interval": 1})
        assert "404" in str(failure(plugin.call, "Balancer.Register", Type=name, Backends=[{"ID": "404"}, {"ID": server}]))
    state = plugin.call("Balancer.Describe", Type=name)
    assert (state["Routes"], state["Backends"]) == ([route], {"0": [{"ID": server, "Address": "", "State": "Serving"}]})
    for _ in range(2):
        plugin.call("Balancer.Deregister", Type=name, IDs=["404", server])
        plugin.call("Balancer.RemoveRoute", Type=name, Port=80)
    return plugin.call("Balancer.Describe", Type=name)


def test_the_calls_for_an_ingress_are_idempotent(plugin):
    state = route_twice(plugin)
    assert (state["Routes"], state["Backends"]) == ([], {"0": []})
    assert failure(plugin.call, "Balancer.Describe", Type="nosuch").error_class == "NotFound"
    for wrong in ({"Protocol": "UDP"}, {"LoadBalancerProtocol": "HTTPS", "Certificate": "site.pem"}):
        assert failure(plugin.call, "Balancer.Validate", Type="a", Route=ROUTE | wrong).error_class == "InvalidSpec"


def test_requests_and_the_fake_match_the_vendors_schema(front, plugin):
    change_every_type(plugin)
    route_twice(plugin)
    front.check_requests(front.requests)


def test_frequent_callers_cause_ever_fewer_requests(front):
    with Plugin(front, options={}) as plugin:
        name, began = create(plugin, "load-balancer")["ID"], time.monotonic()
        front.requests.clear()
        while time.monotonic() < began + 15:
            assert listed(plugin, "load-balancer")[0]["Properties"]["Addresses"] == [front.public_address(int(name))]
            plugin.call("Balancer.Describe", Type=name)
            time.sleep(0.2)
        assert len(front.requests) <= 2 * 10


def site(image="debian-12", size=20):
    network = {"network": "@depend('network/ID')@", "services": [], "label_selector": ""}
    changes = {"network": {}, "firewall": {}, "volume": {"size": size}, "load-balancer": network}
    server = {"server_type": "cpx22", "image": image} | {f"{it}s": [f"@depend('base/{it}/ID')@"] for it in ("network", "firewall")}
    group = {"Allocation": {"Size": 1}, "Instance": {"Plugin": "hetzner", "Properties": server}, "Flavor": {"Plugin": "vanilla"}}
    entry = {"L4Plugin": "hetzner/@depend('base/load-balancer/ID')@", "Routes": [ROUTE], "Backends": {"Groups": ["group/web"]}}
    resources = {kind: {"plugin": f"hetzner/{kind}", "properties": PROPERTIES[kind] | it} for kind, it in changes.items()}
    documents = [
        {"kind": "resource", "metadata": {"name": "base"}, "properties": resources},
        {"kind": "group", "metadata": {"name": "web"}, "properties": group},
        {"kind": "ingress", "metadata": {"name": "web"}, "properties": [entry], "options": {"DrainTimeout": "100ms"}},
    ]
    return "\n---\n".join(map(json.dumps, documents))


def test_managers_roll_a_group_behind_an_ingress_and_repair_drift(front):
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins"):
        cluster.apply(site(), "--timeout", "90s")
        [balancer], [firewall], [volume] = (stored(front, it) for it in ("load-balancer", "firewall", "volume"))
        assert "--allow-data-loss" in cluster.attempt("apply", "-", text=site(size=10)).stderr
        firewall["rules"][0]["source_ips"].append("0.0.0.0/0")
        message = "extra rule for tcp 22 from 0.0.0.0/0"
        until("the drift is shown", lambda: message in " ".join(cluster.run("describe", "resource/base").split()), pause=0.5)
        front.requests.clear()
        cluster.apply(site("debian-13", size=30), "--timeout", "90s")
        assert (volume["size"], len(firewall["rules"][0]["source_ips"])) == (30, 2)
        assert balancer["targets"] == [{"type": "server", "server": {"id": 2}, "use_private_ip": True}]
        steps = [it.path.split("/")[-1] for it in front.changes() if "target" in it.path or it.method == "DELETE"]
        assert steps == ["add_target", "remove_target", "1"]


def test_the_vendors_command_line_sees_the_stock_and_the_refusal(front, tmp_path):
    def hcloud(*arguments):
        environment = front.environment() | {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
        done = subprocess.run(["hcloud", *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False)
        return done.stdout + done.stderr

    assert "19.5" in hcloud("server-type", "describe", "cpx22", "--output=json")
    assert "error during placement (resource_unavailable" in hcloud("server", "create", "--name=a", "--type=cx33", "--image=3", "--location=nbg1")
