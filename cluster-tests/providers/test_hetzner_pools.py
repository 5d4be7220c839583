"""Real managers change the pools of a cluster at the fake. A stand-in is the flavor, because the servers do not boot."""

import base64
import json
from contextlib import contextmanager

import pytest
from cluster_operator import Operator, new_key
from lab import Cluster
from plugin import FAST_LISTINGS, Plugin
from pool_changes import WITHOUT_MANAGERS, Pools
from stand_in import serving
from test_hetzner_clusters import LoopbackProject

FRONT = LoopbackProject
SMALL = {"Size": 1, "Type": "cpx22"}


@contextmanager
def running_cluster(front, key):
    properties = {
        "Swarm": {},
        "Provider": {"Plugin": "hetzner", "Location": "nbg1", "Options": FAST_LISTINGS},
        "ControlPlane": {"Type": "cpx32"} | WITHOUT_MANAGERS,
        "Workers": {"batch": SMALL, "general": SMALL},
        "Access": {"SSHKey": key, "From": ["198.51.100.0/24"]},
    }

    def machines():
        return [(it.number, it.tags, it.user_data) for it in front.cloud.own()]

    options = FAST_LISTINGS | {"namespace": "infrakit.part-of=prod"}
    with Cluster(1) as managers, Plugin(front, managers.dir / "plugins", options), serving(managers, "combo"):
        managers.environment |= front.environment()
        operator = Operator(managers, properties)
        operator.create()
        pools = Pools(operator, machines)
        pools.settled()
        yield pools
        assert managers.panics() == []


@pytest.fixture
def pools(front):
    with running_cluster(front, new_key(front.directory / "key")) as started:
        yield started


def test_every_client_changes_a_pool_with_the_same_result_and_refusals(front):
    key = new_key(front.directory / "key")
    histories = {}
    for path in ("file", "plan", "curl"):
        with LoopbackProject(front.directory) as project, running_cluster(project, key) as pools:
            # The cluster has no pool of this type yet, so the provider has to resolve it.
            histories[path] = pools.go_through_changes(path, {"Type": "cpx12"}, unsupported=("Spot", True))
            assert project.defects == []
    assert histories["plan"] == histories["file"]
    assert histories["curl"] == histories["file"]


def test_an_unchanged_file_plans_nothing(pools):
    operator = pools.operator
    assert operator.command("plan", operator.write({}), "--detailed-exitcode") is None
    plan = operator.plan(operator.text({}))
    assert plan["problems"] == plan["diffs"] == plan["needs"] == plan["pruned"]["items"] == []
    assert {it["name"]: it["unchanged"] for it in plan["objects"]} == {"cluster/prod": True, "resource/prod": True}
    assert [it["actions"] for it in plan["groups"]] == [[], [], []]


def test_a_plan_from_before_a_colleagues_change_does_not_remove_the_colleagues_pool(pools):
    operator = pools.operator
    grown = {"Workers": {"batch": SMALL, "general": SMALL | {"Size": 2}}}
    assert operator.save_plan(grown) is None
    digest = operator.plan(operator.text(grown))["planDigest"]
    pools.change("curl", "extra", SMALL)
    before = operator.stored()
    assert "cluster/prod" in operator.command("apply", "--plan", operator.home / "plan", "--yes")
    assert "the plan is out of date" in operator.post(operator.text(grown), planDigest=digest)
    assert operator.stored() == before


def test_an_apply_stores_its_secrets_and_its_objects_or_neither(front, pools):
    operator = pools.operator
    operator.managers.run("backup", "--export-key", operator.home / "backup.key")
    properties = operator.properties | {
        "Backups": {"To": "s3://example/prod", "Endpoint": front.url},
        "Workers": operator.properties["Workers"] | {"extra": SMALL},
    }
    request = {"objects": [{"name": "cluster/prod", "properties": json.dumps(properties)}]}
    _, plan = operator.curl("/v1/rpc/Objects.Plan", request)
    needs = {it["code"]: it for it in plan["needs"]}
    assert {code: it["metBy"] for code, it in needs.items()} == {"backup-storage-checked": "client", "access-key-stored": "secret"}
    secrets = dict.fromkeys(needs["access-key-stored"]["secrets"], base64.b64encode(b"planted").decode())
    complete = request | {"secrets": secrets, "confirm": ["backup-storage-checked"]}

    before = operator.stored()
    for flaw, words in [
        ({"confirm": []}, needs["backup-storage-checked"]["reason"]),
        ({"secrets": {}}, needs["access-key-stored"]["reason"]),
        ({"ifRevisions": {"cluster/prod": 7}}, "revision"),
    ]:
        has_succeeded, error = operator.curl("/v1/rpc/Objects.Apply", complete | flaw)
        assert not has_succeeded and words in error["message"] + error["cause"], error
        assert operator.stored() == before
    has_succeeded, reply = operator.curl("/v1/rpc/Objects.Apply", complete)
    assert has_succeeded, reply
    assert operator.stored().keys() - before.keys() == {"group/prod-extra", *(f"secret/{it}" for it in secrets)}


def test_a_type_that_was_retired_since_its_first_use_is_named_when_a_pool_needs_it(front, pools):
    operator = pools.operator
    front.retired.add(SMALL["Type"])

    def warnings(verb, fields):
        result = operator.managers.attempt(verb, operator.write(fields), text="")
        assert result.returncode == 0, result.stderr
        return " ".join(result.stderr.split())

    assert "no longer offered" not in warnings("apply", {"Backups": {"Keep": 3}})
    workers = operator.properties["Workers"] | {"new": SMALL}
    for verb in ("plan", "apply"):
        assert "Workers.new.Type: cpx22 is no longer offered in nbg1; the provider lists these" in warnings(verb, {"Workers": workers})
