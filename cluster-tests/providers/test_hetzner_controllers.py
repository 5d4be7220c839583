"""A Kubernetes cluster's load balancers, volumes and images at Hetzner. No machine boots, so every cluster here is a dead one."""

import pytest
import yaml
from fronts.hetzner_catalog import CATALOG
from plugin import Plugin
from test_contract import failure
from test_hetzner_clusters import KUBERNETES, LoopbackProject, Operator
from vendor_controllers import HetznerController, Service, settings_in

FRONT = LoopbackProject


def create_with_workloads(operator, uid):
    """Returns the cloud controller."""
    operator.write(**KUBERNETES)
    operator.run("render")
    front, rendered = operator.front, operator.output()
    operator.create()
    seed = front.cloud.own()[-1]
    assert seed.name == seed.tags["infrakit.kubernetes.node"]

    def program(*names):
        arguments, variables = settings_in(rendered, *names, seed.document["networks"][0], seed.tags["infrakit.owner"])
        return HetznerController(front.url, arguments, variables | {"HCLOUD_TOKEN": front.secret})

    program("csi-driver", "csi-controller").create_volume(f"pvc-{uid}", "data", "nbg1")
    controller = program("cloud-controller", "cloud-controller")
    controller.create_balancer(Service(uid), [f"hcloud://{seed.number}"])
    return controller


def test_only_the_clusters_own_load_balancers_and_volumes_are_deleted(front):
    create_with_workloads(Operator(front, "b", "prod-2"), "other")
    before, operator = front.inventory(), Operator(front)
    create_with_workloads(operator, "first")
    plan = operator.run("delete", "--dry-run")
    assert "delete hetzner/service-load-balancer afirst" in plan and "keep (data) hetzner/volume data" in plan and "other" not in plan
    assert "--delete-data removes it" in operator.run("delete", "--yes")
    with_volume = before | {"volumes": ["pvc-first", "pvc-other"]}
    assert front.inventory() == with_volume

    create_with_workloads(operator, "second")
    assert "another cluster named `prod`" in operator.run("delete", "--yes", "--delete-data", succeeds=False)
    assert front.inventory() == with_volume
    operator.run("delete", "--yes", "--delete-data")
    assert front.inventory() == before


def test_a_foreign_load_balancer_in_the_network_is_not_listed(front):
    operator = Operator(front)
    controller = create_with_workloads(operator, "own")
    network = int(controller.variables["HCLOUD_NETWORK"])
    controller.call("/load_balancers", {"name": "foreign", "load_balancer_type": "lb11", "location": "nbg1", "network": network})
    server = controller.call("/servers", front.properties() | {"name": "neighbour", "networks": [network]})["server"]
    controller.create_balancer(Service("foreign"), [f"hcloud://{server['id']}"])
    controller.create_balancer(Service("foreignidle"), [])
    plan = operator.run("delete", "--dry-run")
    assert "aown" in plan and "foreign" not in plan


def test_a_cluster_can_opt_out(front):
    operator = Operator(front)
    operator.write(Swarm=None, Kubernetes={"Version": "1.34.3", "CloudController": False})
    rendered = operator.run("render")
    assert not any(it in rendered for it in ("CloudProvider", "name_tag", "csi-driver"))


def test_a_maximum_age_changes_no_image(front):
    operator, pool = Operator(front), {"Size": 1, "Type": "cpx22", "MaxAge": "30d"}
    operator.write(Workers={"general": pool, "snapshot": pool | {"Image": "6"}})
    operator.run("render")
    groups = [it for it in yaml.safe_load_all(operator.output()) if it["kind"] == "group"]
    assert [it["properties"]["Instance"]["Properties"]["image"] for it in groups] == ["3", "3", "6"]


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"image": "6"}, "has been withdrawn"),
        ({"server_type": "cpx11"}, "not offered in nbg1"),
        ({"location": "ash"}, "not offered in ash"),
    ],
)
def test_validation_reports_what_was_withdrawn(front, monkeypatch, change, words):
    monkeypatch.setitem(CATALOG["images"][5], "status", "unavailable")
    with Plugin(front) as plugin:
        assert words in str(failure(plugin.call, "Validate", Properties=front.properties() | {"location": "nbg1"} | change))


def test_validation_reports_a_refused_token_without_rejecting_the_spec(front):
    with Plugin(front) as plugin:
        front.secret = "changed"
        error = failure(plugin.call, "Validate", Properties=front.properties())
        assert error.error_class == "Unavailable" and "credentials" in str(error)
