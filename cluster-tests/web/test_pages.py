"""Every page in an empty, a healthy and a failing cluster: accessibility, layout, and text that stays text."""

import json
from pathlib import Path
from urllib.parse import quote

from lab import TOP, Cluster, group
from layout import check
from markup_plugin import MARKUP
from playwright.sync_api import expect

GENERAL = ["/", "/groups", "/objects", "/graph", "/plan", "/cluster", "/access/secrets", "/access/tokens", "/events"]
RESOURCES = """
kind: resource
metadata: {name: network}
properties:
  vpc: {plugin: simulator/net}
  public: {plugin: simulator/net, properties: {in: "@depend('vpc/ID')@"}}
  private: {plugin: simulator/net, properties: {in: "@depend('vpc/ID')@"}}
  gateway: {plugin: simulator/net, properties: {from: "@depend('private/ID')@", to: "@depend('public/ID')@"}}
"""


def check_all(tab, state, routes):
    for route in routes:
        tab.go(route)
        check(tab, state + route)


def test_every_page_is_accessible_and_fits_its_window(cluster, open_tab):
    check(open_tab(f"https://{cluster.addresses['m1']}/ui/"), "login")
    tab = open_tab(cluster.link("--address", cluster.addresses["m2"]))
    check_all(tab, "empty", GENERAL)

    for example in ("stack", "autoscaler"):
        cluster.apply((TOP / f"deploy/examples/{example}.yaml").read_text())
    cluster.apply(RESOURCES)
    cluster.apply(group("web", 5))
    cluster.apply(group("web", 5, "v2"), "--note", "new image")
    of_group = ["/groups/web", "/groups/web/rollout", "/groups/web/members/0"]
    objects = ["/objects/ingress/shop", "/objects/resource/network", "/objects/autoscaler/workers"]
    check_all(tab, "healthy", ["/", "/groups", "/objects", "/graph", *of_group, *objects])
    tab.go("/objects/resource/network")
    expect(tab.main.locator(".node", has_text="gateway")).to_contain_text("uses private, public")
    tab.plan(group("web", 5, "v3"))
    tab.shows("replace")
    check(tab, "healthy/planned")
    tab.press("Apply")
    check(tab, "healthy/dialog")
    tab.page.keyboard.press("Escape")

    broken = {"Plugin": "simulator/compute", "Properties": {"image": "v3", "simulator_state": "failed 1"}}
    cluster.apply(group("web", 5, Instance=broken), wait=False)
    cluster.kill("m3")
    tab.go("/")
    tab.shows("attention and 1 manager is unreachable")
    tab.shows("Open the rollout")
    check_all(tab, "failing", ["/", "/groups", "/cluster", "/events", *of_group])
    tab.plan("kind: group\nmetadata: {name: web}\nproperties:\n  Allocation: {Sise: 3}\n")
    tab.shows("Line 4")
    check(tab, "failing/planned")
    assert tab.errors == []

    tab.go("/groups/web")
    cluster.kill("m1")
    tab.shows("The cluster has no leader")
    check(tab, "stale/group")
    tab.page.get_by_role("link", name="Check the cluster").click()
    tab.shows("No leader for")
    check(tab, "stale/cluster")


def test_markup_in_every_field_is_shown_as_text(open_tab):
    def spec(name, properties, **fields):
        return group(name, 1, Instance={"Plugin": "markup", "Properties": properties}, **fields)

    with Cluster(1) as cluster:
        cluster.environment["MARKUP_DIR"] = str(cluster.dir)
        cluster.start("markup", "plugin", "start", "exec:markup", "--set", f"program={Path(__file__).with_name('markup_plugin.py')}")
        cluster.wait_for_plugin("markup")
        cluster.apply(spec("web", {"image": f"image{MARKUP}"}, Allocation={"LogicalIDs": [f"slot{MARKUP}"]}), "--note", f"note{MARKUP}")
        cluster.apply(spec("broken", {"fails": True}), wait=False)
        resources = {"kind": "resource", "metadata": {"name": "base"}, "properties": {f"net{MARKUP}": {"plugin": "simulator/net"}}}
        cluster.apply(json.dumps(resources))
        tab = open_tab(cluster.link())
        dialogs = []
        tab.page.on("dialog", lambda it: dialogs.append(it.message))

        def shows(*prefixes):
            for prefix in prefixes:
                tab.shows(prefix + MARKUP)
            expect(tab.page.locator(".injected")).to_have_count(0)

        for route, prefixes in {
            "/groups": ["failed "],
            "/groups/broken": ["failed "],
            "/groups/web": ["slot", "id", "zone", "image"],
            "/graph": [],
            "/groups/web/rollout": ["note", "image"],
            f"/groups/web/members/slot{quote(MARKUP)}": ["slot", "id", "zone", "log "],
            "/objects/resource/base": ["net"],
            "/events?object=web": ["note", "slot", "id"],
            "/cluster": ["failed "],
            f"/groups/url{quote(MARKUP)}": ["url"],
        }.items():
            tab.go(route)
            shows(*prefixes)
        tab.plan(spec("new", {"invalid": True}))
        shows("invalid ")
        tab.plan(spec("new", {}, **{f"key{MARKUP}": 1}))
        shows("key")
        tab.go(f"/groups/web/members/slot{quote(MARKUP)}")
        tab.press("Protect")
        expect(tab.page.get_by_role("dialog")).to_contain_text(f"infrakit instance protect 'web/slot{MARKUP}'")
        assert dialogs == []
        assert [it for it in tab.errors if "status of 404" not in it] == []
