"""Real managers with creations that take long."""

import pytest
from bench import spec
from fronts import Azure, Maas, OneView
from lab import Cluster, until
from plugin import Plugin
from test_driver import at, refuse


@at(Azure)
def test_a_creation_that_fails_after_a_restart_of_both_sides_is_not_recorded(front):
    vars(front.cloud.faults).update(late=("capacity",), boot=3600)
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins") as plugin:
        cluster.apply(spec(front, 1), wait=False)
        until("the machine is listed", plugin.instances)
        cluster.kill("m1")
        plugin.restart()
        cluster.start_manager("m1")
        until("the creation is resumed", lambda: len(front.changes()) > 1)
        front.cloud.faults.boot = 1
        until("the cause is shown", lambda: "out of capacity" in " ".join(cluster.attempt("why", "web").stdout.split()))
        assert "InstanceProvisioned" not in cluster.run("events")


@pytest.mark.parametrize("front", [Azure, Maas], ids=lambda it: it.KIND, indirect=True)
def test_a_group_is_destroyed_without_waiting_for_its_creations(front):
    front.cloud.faults.boot = 3600
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins") as plugin:
        cluster.apply(spec(front, 2), wait=False)
        until("the machines are listed", lambda: len(plugin.instances()) == 2)
        cluster.run("group", "destroy", "web", "--yes", "--wait", "--timeout", "60s")
        until("nothing is left", lambda: not front.cloud.own())


@at(Maas)
def test_a_blocked_step_is_shown_and_resumed_by_a_new_process(front):
    is_blocked = [True]
    refuse(front, "conflict", lambda it: is_blocked and it.query.get("op") == "deploy")
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins") as plugin:
        cluster.apply(spec(front, 1), wait=False)
        until("the cause is shown", lambda: "deploy failed" in " ".join(cluster.attempt("why", "web").stdout.split()), pause=0.5)
        plugin.restart()
        is_blocked.clear()
        cluster.apply(spec(front, 1), "--timeout", "60s")
        assert (len(front.cloud.created), [it.state for it in front.cloud.own()]) == (1, ["running"])


@at(OneView)
def test_the_creation_that_survives_a_scale_in_is_resumed(front):
    front.cloud.faults.boot = 3600
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins") as plugin:
        cluster.apply(spec(front, 2), wait=False)
        until("both are ordered", lambda: len(front.cloud.own()) == 2)
        cluster.run("group", "scale", "web", 1)
        until("the surplus is recorded", lambda: "InstanceProvisioned" in cluster.run("events"))
        plugin.restart()
        front.cloud.faults.boot = 0.2
        until("the other machine runs", lambda: [it.state for it in front.cloud.own()] == ["running"], timeout=120)
