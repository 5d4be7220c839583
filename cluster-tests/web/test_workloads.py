"""What the managers show and report about the nodes and services of a simulated Swarm."""

import re

from lab import TOP, until
from layout import check
from playwright.sync_api import expect
from simulated_swarm import ERROR, running_swarm


def test_the_dashboard_opens_on_the_nodes_and_services(open_tab):
    with running_swarm(workers=2, services=30) as (operator, swarm):
        swarm.schedule(30, failing=["app-7"])
        tab = open_tab(operator.managers.link())
        expect(tab.card("Nodes").get_by_role("row")).to_have_count(6)
        expect(tab.card("Services").get_by_role("row").nth(1)).to_contain_text(ERROR)
        expect(tab.card("Services")).to_contain_text("of 30")
        check(tab, "workloads")
        assert tab.errors == []
        tab.page.close()


def test_a_plan_names_what_it_evicts_and_what_has_no_room():
    with running_swarm(workers=2, services=30) as (operator, _):
        smaller = operator.plan(operator.text({"Workers": {"general": {"Size": 1}}}))
        assert "this evicts 60 replicas of `app-0`" in str(smaller) and "stays down" not in str(smaller)
        assert "stays down" in str(operator.plan(operator.text({"Workers": {"general": {"Size": 0}}})))


def test_a_short_service_is_reported_once_and_the_heartbeat_ends_with_the_orchestrator(receiver):
    def statuses(path):
        return [body["status"] for it, _, body in list(receiver.calls) if it == path and body.get("subject", "service/app-1") == "service/app-1"]

    receiver.status = 200
    hooks = {"ops": {"URL": f"{receiver.url}/ops", "After": "1s"}, "pulse": {"URL": f"{receiver.url}/pulse", "Format": "heartbeat", "Interval": "1s"}}
    with running_swarm(workers=1, services=2, Notifications=hooks) as (operator, swarm):
        managers = operator.managers
        swarm.schedule(2, failing=["app-1"])
        until("it is reported", lambda: statuses("/ops"), timeout=90)
        doctor = managers.attempt("doctor")
        assert doctor.returncode != 0 and doctor.stdout.count("runs 0 of 10") == 1 and "docker service ps" in doctor.stdout, doctor.stdout
        metrics = managers.client("viewer").get("/v1/metrics").text
        # Prometheus refuses anything after the last line.
        assert 'infrakit_service_running{service="app-1",kind="replicated"} 0' in metrics and metrics.endswith("# EOF\n")
        _, rules = (TOP / "deploy/monitoring/alerts.yaml").read_text().split("- name: infrakit-cluster")
        # These machines have no agent. The trial `adopt` checks the metric of the disks.
        assert {it for it in re.findall(r"infrakit_\w+", rules) if f"# TYPE {it} " not in metrics} == {"infrakit_node_disk_used_ratio"}
        swarm.schedule(2)
        until("its end is reported", lambda: "resolved" in statuses("/ops"))
        assert statuses("/ops") == ["firing", "resolved"]

        assert len(statuses("/pulse")) > 10
        managers.kill("swarm")
        counts = []
        until("no heartbeat has come for three seconds", lambda: counts.append(len(statuses("/pulse"))) or counts[-4:] == counts[-1:] * 4, pause=1)
