"""A provider's plugin must work through `selector` as it does directly."""

import json
import re
import subprocess
from collections import defaultdict
from contextlib import contextmanager

import pytest
from cloud import TRANSITION, Refusal
from front import Front, Reply
from fronts import Hetzner
from lab import PROGRAM, Cluster, group, until
from plugin import Plugin, plugin_name
from test_contract import failure, for_each

FRONT = Hetzner
FULL = {
    "message": "the zone is full " * 40,
    "data": {"class": "Exhausted", "shortage": "Capacity"},
}
BROKEN = {"message": "the disk broke", "data": {"class": "Internal"}}
INVALID = {"message": "too much boot data", "data": {"class": "InvalidSpec"}}
PENDING = {"Status": "Pending", "ID": "i-1"}


class Selector(Plugin):
    """Runs in the plugin directory of a front, and passes that front's properties to every choice."""

    def __init__(self, front, rule, choices, options=None):
        super().__init__(front, environment={})
        self.rule, self.options = rule, {rule: choices} | (options or {})
        self.socket = self.socket.with_name("selector")

    def command(self):
        return [
            PROGRAM,
            "plugin",
            "start",
            "selector",
            *(f"--set={key}={value}" for key, value in self.options.items()),
        ]

    def send(self, method, **params):
        return super().send(method, **params | {"Type": self.rule})

    def spec(self, *args, **fields):
        spec = super().spec(*args, **fields)
        return spec | {"Properties": {"default": spec["Properties"]}}

    def conformance(self):
        command = [
            PROGRAM,
            "plugin",
            "test",
            f"selector/{self.rule}",
            "--properties",
            json.dumps(self.spec()["Properties"]),
        ]
        return subprocess.run(
            command,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )


class Scripted(Front):
    """An instance plugin of class C. `replies` has the result or the error of each method."""

    def __init__(self, directory, name, *extensions):
        super().__init__(directory)
        objects = {
            it: [{"Name": "."}]
            for it in ["Instance/0.6.1", *(f"{it}/0.1.0" for it in extensions)]
        }
        self.replies = {
            "Hello": {"Objects": objects},
            "DescribeInstances": {"Descriptions": []},
            "Provision": {"ID": "i-1"},
        }
        self.replies |= {"BeginCreation": PENDING, "PollCreation": PENDING}
        self.calls = defaultdict(list)
        (directory / "plugins").mkdir(exist_ok=True)
        (directory / "plugins" / f"{name}.listen").write_text(f"{self.url}/")

    def fail(self, error):
        self.replies["BeginCreation"] = self.replies["PollCreation"] = {
            "Status": "Failed",
            "Error": error,
        }

    def list_token(self):
        self.replies["DescribeInstances"] = {
            "Descriptions": [{"ID": "i-1", "Tags": {"infrakit.intent": "token-1"}}]
        }

    def answer(self, request):
        if request.method != "POST":
            return Reply(404)
        method = request.json["method"].split(".")[1]
        self.calls[method].append(request.json["params"])
        reply = self.replies.get(method, {})
        return Reply(
            200,
            {
                "jsonrpc": "2.0",
                "id": request.json["id"],
                "error" if "message" in reply else "result": reply,
            },
        )


@contextmanager
def scripted(front, rule="tiered", options=None):
    extensions = ("Creation", "Preflight", "Reconfigure")
    with (
        Scripted(front.directory, "a", *extensions) as a,
        Scripted(front.directory, "b", *extensions) as b,
        Selector(front, rule, "a;b", options) as selector,
    ):
        yield selector, a, b


def interfaces(plugin, subtype):
    """The interfaces that apply to one type, each with its settings."""
    names = {
        key: {it["Name"] for it in objects}
        for key, objects in plugin.call("Handshake.Hello")["Objects"].items()
    }
    settings = {
        key: {
            it
            for it in names[key]
            if it.startswith(("lag=", "interval=", "lists-within="))
        }
        for key in names
    }
    return {
        key: settings[key]
        for key in names
        if settings[key] or names[key] & {".", subtype} or key.startswith("Event/")
    }


def assert_no_interface_is_lost(plugin, selector):
    direct, wrapped = interfaces(plugin, plugin.front.TYPE), interfaces(selector, "spread")
    # These are not instance interfaces, and a cluster cannot have `selector` as its provider.
    expected = {
        key: it
        for key, it in direct.items()
        if not key.startswith(("Balancer/", "Blueprint/", "L4/"))
    }
    assert {key: wrapped.get(key) for key in expected} == expected
    for key in ("Stop/0.1.0", "Creation/0.1.0", "Data/0.1.0"):
        assert (key in wrapped) == (key in direct)


@for_each()
def test_interfaces_conformance_and_stopping(front, plugin):
    # The suite creates about 30 machines in turn. Its direct run in `test_contract.py` has the delays and the faults.
    vars(front.cloud.faults).update(boot=0, deletion=0)
    with Selector(front, "spread", plugin_name(front)) as selector:
        assert_no_interface_is_lost(plugin, selector)
        result = selector.conformance()
        assert result.returncode == 0, result.stdout + result.stderr
        assert "ok    PollCreation reports completion" in result.stdout
        assert (
            "skip  a repeated token" if front.CLASS == "C" else "class A:"
        ) in result.stdout
        until("nothing is left", lambda: not front.cloud.own())
        if front.HAS_POWER:
            front.cloud.faults.boot = TRANSITION
            selector.call("Stop", Instance=selector.create()["ID"])
            assert [it.state for it in front.cloud.own()] == ["stopped"]


@pytest.mark.parametrize(
    ("limit", "failed"), [(10, []), (4, ["concurrent calls do not interfere"])]
)
def test_conformance_needs_few_machines_and_frees_them_after_a_failed_check(
    front, plugin, limit, failed
):
    def refuse_above_limit(*_):
        if len(front.cloud.own()) >= limit:
            raise Refusal("quota")

    front.cloud.refuse_if_short = refuse_above_limit
    output = plugin.conformance().stdout
    assert re.findall(r"^FAIL +([^:]+)", output, re.MULTILINE) == failed, output
    assert f"checked with only {limit} of 12" in output
    assert front.cloud.own() == []


@pytest.mark.parametrize("rule", ["tiered", "spread"])
@for_each(lambda it: it.KIND in ("google", "azure"))
def test_a_late_shortage_moves_the_member_to_the_next_choice(front, rule):
    # Longer than `Instance.Provision` waits.
    vars(front.cloud.faults).update(late=("capacity",), boot=8)
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins"):
        cluster.start(
            "selector",
            "plugin",
            "start",
            "selector",
            f"--set={rule}={plugin_name(front)};simulator/compute",
        )
        cluster.wait_for_plugin("selector")
        instance = {
            "Plugin": f"selector/{rule}",
            "Properties": {plugin_name(front): front.properties(), "default": {}},
        }
        cluster.apply(group("web", 2, Instance=instance), "--timeout=90s")
        assert cluster.run("group", "describe", "web").count("simulator/compute::") >= 2
        assert (
            len(front.cloud.created)
            == len(front.cloud.failures)
            == (2 if rule == "tiered" else 1)
        )
        assert "InstanceLost" not in cluster.run("events")
        until(
            "nothing is left", lambda: not front.cloud.own() and not front.leftovers()
        )


def test_an_unlisted_creation_stays_in_its_tier_until_it_fails(front):
    with scripted(front) as (selector, a, b):
        a.replies["BeginCreation"] = FULL
        assert selector.begin()["ID"] == "b::i-1"
        a.replies["BeginCreation"] = PENDING
        assert selector.begin()["ID"] == "b::i-1"
        selector.restart()
        assert selector.call(
            "PollCreation", Instance="b::i-1", Token="token-1"
        ) == PENDING | {"ID": "b::i-1"}
        b.replies["BeginCreation"] = BROKEN
        failure(selector.begin)
        assert len(a.calls["BeginCreation"]) == 1
        b.fail(FULL)
        assert selector.begin()["ID"] == "a::i-1"


def test_a_failure_ends_the_doubt_about_its_tier_and_keeps_its_shortage(front):
    with scripted(front) as (selector, a, b):
        a.replies["BeginCreation"] = {"message": "timed out"}
        assert failure(selector.begin).error_class == "Unsure"
        a.fail(FULL)
        assert selector.begin()["ID"] == "b::i-1"
        b.fail(BROKEN)
        result = selector.begin()
        assert (result["Status"], result["Error"]["data"].get("shortage")) == (
            "Failed",
            "Capacity",
        )
        assert (
            "a: the zone is full" in result["Error"]["message"]
            and "b: the disk broke" in result["Error"]["message"]
        )
        assert selector.begin() == result


def test_a_listed_creation_is_resumed_even_if_a_failed_one_is_still_listed(front):
    with scripted(front) as (selector, a, b):
        b.list_token()
        assert selector.begin() == PENDING | {"ID": "b::i-1"}
        a.list_token()
        a.fail(FULL)
        selector.restart()
        assert selector.begin() == PENDING | {"ID": "b::i-1"}


def test_a_choice_without_the_extension_gets_provision(front):
    with Scripted(front.directory, "old"), Selector(front, "tiered", "old") as selector:
        assert "Creation/0.1.0" not in interfaces(selector, "tiered")
        assert selector.begin() == {"Status": "Done", "ID": "old::i-1"}


@pytest.mark.parametrize("options", [{}, {"pin-images": "true"}])
def test_images_are_pinned_only_on_request_and_never_partly(front, options):
    written = {"default": {"image": "latest"}}
    with scripted(front, "spread", options) as (selector, a, b):
        a.replies["Resolve"] = {"Properties": {"image": "v7"}}
        resolved = selector.call("Preflight.Resolve", Properties=written)["Properties"]
        assert resolved == written | ({"a": {"image": "v7"}} if options else {})
        assert (
            selector.call("Preflight.Resolve", Properties=resolved)["Properties"]
            == resolved
        )
        if options:
            b.replies["Resolve"] = BROKEN
            failure(selector.call, "Preflight.Resolve", Properties=written)


def test_the_choices_check_a_prepared_spec_and_a_missing_choice_is_diagnosed(front):
    with scripted(front, "spread") as (selector, a, _):
        a.replies["Check"] = INVALID
        assert (
            str(failure(selector.call, "Preflight.Check", Spec=selector.spec()))
            == "a: too much boot data"
        )
        assert a.calls["Check"][0]["Spec"]["Properties"] == front.properties()
        selector.call("Preflight.Check", Spec=selector.spec(LogicalID="10.0.0.1"))
        (front.directory / "plugins/a.listen").unlink()
        selector.call("Preflight.Check", Spec=selector.spec())
        [finding] = selector.findings()
        assert "`a` does not answer" in finding["What"]


def test_a_resource_changes_in_place_if_all_choices_can_do_that(front):
    with scripted(front, "spread") as (selector, a, b):
        change = {
            "Instance": "b::i-1",
            "From": selector.spec(),
            "To": selector.spec(properties={"size": 2}),
        }
        for plugin, method in [(a, "DestroyFirst"), (b, "InPlace")]:
            plugin.replies["Plan"] = {"Method": "InPlace"}
            assert selector.call("Reconfigure.Plan", **change) == {"Method": method}
        selector.call("Reconfigure.Apply", **change)
        assert [
            (it["Instance"], it["To"]["Properties"]["size"]) for it in b.calls["Apply"]
        ] == [("i-1", 2)]
        b.replies["Drift"] = {"Differences": ["size is 3"]}
        assert selector.call("Reconfigure.Drift", **change) == b.replies["Drift"]
