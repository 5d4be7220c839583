"""The pages of clusters, ingresses and autoscalers, and the graph of their relations."""

import json
import re
import time

import pytest
from lab import Cluster, events, group, until
from layout import check
from markup_plugin import MARKUP
from playwright.sync_api import expect
from stand_in import NAME, serving

IN_NETWORK = {"Plugin": NAME, "Properties": {"image": "shop:1.4", "network": "@depend('base/net/ID')@"}}


def document(kind, name, properties, **options):
    return json.dumps({"kind": kind, "metadata": {"name": name}, "properties": properties} | ({"options": options} if options else {}))


BASE = document("resource", "base", {"net": {"plugin": "simulator/net"}})
ROUTE = {"LoadBalancerPort": 80, "LoadBalancerProtocol": "http", "Port": 8080, "Protocol": "http"}
INGRESS = document("ingress", "shop", [{"L4Plugin": NAME, "Routes": [ROUTE], "Backends": {"Groups": ["group/shop"]}}], SyncInterval="1s")


@pytest.fixture
def cluster():
    with Cluster(1) as started:
        yield started
        assert started.panics() == []


@pytest.fixture
def stand_in(cluster):
    with serving(cluster) as server:
        yield server


@pytest.fixture
def tab(cluster, open_tab):
    opened = open_tab(cluster.link())
    yield opened
    assert [it for it in opened.errors if not re.search("status of 40[09]", it)] == []


def declare(cluster, *documents, **fields):
    cluster.client("operator").ok("POST", "/v1/apply", json={"text": f"[{','.join(documents)}]"} | fields)


def test_a_group_is_healthy_only_while_its_route_serves(cluster, stand_in, tab):
    declare(cluster, BASE, group("shop", 2, Instance=IN_NETWORK), INGRESS, group("other", 1))
    tab.shows("Everything is healthy")
    tab.go("/cluster")
    tab.shows("2 of 2 groups have converged")
    tab.go("/groups/shop")
    for text in ("shop:1.4", "ingress/shop", "resource/base"):
        expect(tab.card("Details")).to_contain_text(text)

    stand_in.unhealthy = {"vm-1"}
    expect(tab.state).to_have_text("Route degraded")
    stand_in.unhealthy = {"vm-1", "vm-2"}
    expect(tab.state).to_have_text("Route down")
    check(tab, "route/group")
    for route in ("/", "/groups/shop/rollout", "/objects/resource/base", "/graph", "/groups"):
        tab.go(route)
        tab.shows("Route down")
    tab.main.get_by_role("link", name="Needs action 1").click()
    expect(tab.main.locator("tbody .name")).to_have_text(["shop"])
    tab.main.get_by_role("link", name="shop", exact=True).click()
    tab.main.get_by_role("link", name="Open ingress/shop").click()
    expect(tab.card("Backends")).to_contain_text("127.0.1.2")
    check(tab, "route/ingress")
    tab.card("Backends").get_by_role("link", name="shop/1").click()
    tab.shows("Timeline")

    tab.go("/groups/shop")
    stand_in.unhealthy, stand_in.balancer_error = set(), f"error {MARKUP}"
    expect(tab.state).to_have_text("Route unknown")
    tab.shows(f"error {MARKUP}")
    check(tab, "route/unknown")
    stand_in.balancer_error = None
    expect(tab.state).to_have_text("Converged")
    cluster.run("pause", "ingress/shop")
    expect(tab.state).to_have_text("Route unknown")
    tab.go("/objects/ingress/shop")
    tab.act("Resume", "infrakit resume ingress/shop")
    expect(tab.state).to_have_text("Converged")


def test_an_autoscaler_plots_its_signal_and_takes_new_limits(cluster, stand_in, tab):
    query = f'sum(queue_length{{name="{MARKUP}"}})'
    metric = {"URL": stand_in.url, "Query": query, "TargetPerMember": 10, "Interval": "200ms"}
    spec = {"Groups": ["jobs"], "min": 1, "max": 4, "Prometheus": [metric]}
    stand_in.load = 12.5
    declare(cluster, group("jobs", Allocation={"Min": 1, "Max": 9}), document("autoscaler", "jobs", spec), applySet="batch")
    tab.go("/groups/jobs")
    tab.shows("autoscaler/jobs")
    tab.press("Scale")
    tab.dialog.get_by_role("link", name="change its limits").click()
    tab.shows(query)
    tab.shows("size 2")
    stand_in.load = 70
    tab.shows("size 4")

    tab.press("Change limits")
    expect(tab.dialog).to_contain_text("allows 9 members")
    tab.dialog.get_by_label("Maximum").fill("0")
    tab.page.keyboard.press("Enter")
    expect(tab.dialog).to_contain_text("is above Max")
    tab.dialog.get_by_label("Maximum").fill("6")
    tab.page.keyboard.press("Enter")
    tab.shows("size 6")
    # The history outlasts the new revision.
    expect(tab.main.get_by_role("img", name="value from 12.5 to 70")).to_be_visible()
    assert cluster.client("viewer").ok("GET", "/v1/objects/autoscaler/jobs")["applySet"] == "batch"
    check(tab, "autoscaler")
    stand_in.load = None
    tab.shows("value no data")

    tab.press("Change limits")
    declare(cluster, document("autoscaler", "jobs", spec | {"Prometheus": [metric | {"Query": "up"}]}), applySet="batch")
    tab.page.keyboard.press("Enter")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("revision")
    tab.page.keyboard.press("Escape")
    expect(tab.main.get_by_role("img", name="value has no data")).to_be_visible()


def test_a_cluster_shows_its_pools_boots_add_ons_and_backup(cluster, stand_in, tab):
    spec = {
        "Kubernetes": {"Version": "1.34.3"},
        "Provider": {"Plugin": "simulator", "Location": "fsn1"},
        "ControlPlane": {"Type": "cx23"},
        "Workers": {"general": {"Min": 2, "Max": 2, "Type": "cx33"}, "batch": {"Size": 2, "Type": f"type{MARKUP}"}},
        "Access": {"SSHKey": "key.pub"},
        "Backups": {"To": "/backups"},
    }
    stand_in.add_ons = [{"Name": "flannel", "Ready": True, "Message": "applied"}, {"Name": "csi", "Message": f"waits {MARKUP}"}]
    declare(
        cluster,
        document("cluster", "prod", spec, Groups=["prod-control-plane", "prod-general", "prod-batch"]),
        BASE,
        group("prod-control-plane", Instance=IN_NETWORK, Flavor={"Plugin": NAME}),
        group("prod-general", 2, Instance=IN_NETWORK),
        group("prod-batch", 2, Instance=IN_NETWORK, Flavor={"Plugin": "vanilla", "Properties": {"BootService": {}}}, Healing={"Replace": False}),
        document("autoscaler", "prod-general", {"Groups": ["prod-general"], "Min": 2, "Max": 2}),
    )
    tab.page.get_by_role("link", name="Cluster", exact=True).click()
    expect(tab.card("Backups")).to_contain_text("none yet")
    last = {"name": f"file{MARKUP}", "location": "/backups", "atMs": int(time.time() * 1000), "bytes": 5 << 20, "revision": 1}
    cluster.run("var", "set", "infrakit.last-backup", json.dumps(last))
    until("both machines exist", lambda: len(stand_in.boot_tokens) == 2)
    for token, report in zip(stand_in.boot_tokens, [{"step": "packages"}, {"step": "join", "failed": True, "output": f"log {MARKUP}\n"}]):
        cluster.client().ok("POST", "/v1/rpc/Boots.Report", json={"credential": {"token": token, "caller": "c" * 64}} | report)

    version = cluster.client("viewer").ok("GET", "/v1/status")["version"]
    for title, texts in {
        "Machines that are not ready": ["boot step packages is running", "Boot failed", "boot step join failed", f"log {MARKUP}"],
        "Control plane": ["cx23", "3 of 3 ready", "Leader"],
        "Worker pools": ["cx33autoscaled, 2 to 2", "0 of 2 ready", f"type{MARKUP}"],
        "Add-ons": ["flannel", f"waits {MARKUP}"],
        "Versions": ["1.34.3", f"{version} on 1 manager"],
        "Backups": ["5.0 MiB", f"file{MARKUP}"],
        "Relations": ["autoscaler", "uses resource/base"],
    }.items():
        for text in texts:
            expect(tab.card(title)).to_contain_text(text)
    check(tab, "cluster")


def test_a_large_graph_is_bounded_and_begins_with_its_problems(cluster, stand_in, tab):
    many = [group(f"g{n}", 0, Instance=IN_NETWORK) for n in range(250)]
    declare(cluster, BASE, INGRESS, group("shop", 1, Instance=IN_NETWORK), *many)
    tab.shows("Everything is healthy")
    cluster.run("group", "pause", "shop")
    tab.shows("needs attention")
    with cluster.client("viewer").get("/v1/overview/watch?related&limit=3", stream=True) as response:
        _, _, first = next(events(response))
    assert first["matching"] == 253
    assert [(it["user"], it["used"], it["parts"]) for it in first["relations"]] == [("group/shop", "resource/base", ["net"]), ("ingress/shop", "group/shop", [])]
    # The shared network does not bring its other users into a group's neighbourhood.
    for route, count in {"/graph": 120, "/graph?search=g249": 2, "/objects/resource/base": 120, "/groups/shop": 3}.items():
        tab.go(route)
        expect(tab.main.locator(".node")).to_have_count(count)
        if count > 2:
            expect(tab.main.locator(".node", has_text="Paused")).to_have_count(1)
    tab.act("Resume group", "infrakit group resume shop")
    expect(tab.state).to_have_text("Converged")
