import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import schemas
from cloud import Refusal
from front import route
from fronts.openstack import IMAGE, OpenStack, id_of
from lab import until
from plugin import FAST_LISTINGS, Plugin, PluginError
from test_contract import failure
from test_slow import succeeds

FRONT = OpenStack


def named_cloud(front, **auth):
    """Writes clouds.yaml, and returns the variables that select it."""
    path, auth = front.directory / "clouds.yaml", {"auth_url": front.url, "username": "ops", "project_name": "test"} | auth
    path.write_text(json.dumps({"clouds": {"lab": {"auth": auth}}}))
    return {"OS_CLOUD": "lab", "OS_CLIENT_CONFIG_FILE": str(path), "OS_CLIENT_SECURE_FILE": str(path)}


def test_names_tags_and_properties_have_their_released_form(front, plugin):
    instance = plugin.provision(properties={"BootVolumeSize": None, "Tags": {"a/b": "c"}}, tags={"infrakit.group": "Web_1"})
    shown, [machine] = plugin.wait_for(instance)["Properties"], front.cloud.own()
    assert re.fullmatch(r"Web_1-\d+", machine.name)
    assert machine.tags == {"a:2fb": "c", "infrakit.group": "Web_1", "infrakit.intent": "token-1"}
    assert shown == {
        "Name": machine.name,
        "Image": IMAGE["id"],
        "Flavor": "m1.small",
        "HostID": "host",
        "Created": "2026-01-01T00:00:00Z",
        "Status": "ACTIVE",
        "Addresses": [machine.address],
        "Zone": "nova",
    }


def test_the_main_address_is_the_logical_id_or_else_in_the_first_network(front, plugin):
    networks = {"Networks": ["private", "backup"]}
    plain, fixed = plugin.provision(properties=networks), plugin.provision("token-2", networks, LogicalID="10.1.0.11")
    front.cloud.own()[1].document["networks"].reverse()
    plugin.restart()
    assert plugin.wait_for(plain)["Properties"]["Addresses"] == ["10.0.0.1", "192.168.9.5"]
    assert plugin.wait_for(fixed)["Properties"]["Addresses"] == ["10.1.0.11", "192.168.9.5"]


def test_an_ambiguous_network_names_the_property(plugin):
    assert "set `Networks`" in str(failure(plugin.provision, properties={"Networks": []}))


def test_variables_complete_a_named_cloud_and_never_override_it(front):
    for auth, password in [({}, front.secret), ({"password": front.secret}, "wrong")]:
        with Plugin(front, environment=named_cloud(front, **auth) | {"OS_PASSWORD": password, "OS_PROJECT_ID": "other"}) as plugin:
            assert plugin.instances() == {}


def test_a_wrong_password_is_not_repeated_and_a_corrected_one_is_used(front):
    with Plugin(front, environment=named_cloud(front, password="wrong")) as plugin:
        for _ in range(7):
            assert "check the plugin's credentials" in str(failure(plugin.instances))
            time.sleep(1)
        assert front.cloud.counts["logins"] == 1
        named_cloud(front, password=front.secret)
        until("it signs in", lambda: succeeds(plugin.instances), timeout=15)


def test_a_lock_and_a_failed_deletion_are_reported_and_a_soft_deletion_ends(front, plugin):
    instance = plugin.create()["ID"]
    [machine] = front.cloud.own()
    machine.document["locked"] = True
    assert "is locked" in str(failure(plugin.destroy, instance))
    machine.failure = "Device or resource busy"
    machine.document.update(locked=False, after_delete="failed")
    assert machine.failure in str(failure(plugin.destroy, instance))
    machine.document["after_delete"] = "reclaimable"
    plugin.destroy(instance)
    assert plugin.instances() == {}


def test_an_accepted_server_is_returned_although_nova_answers_no_lookup(front, plugin):
    def unavailable(_):
        raise Refusal("throttled")

    front.server_with, front.cloud.faults.lag = unavailable, 3600
    assert [plugin.provision()] == [id_of(it) for it in front.cloud.own()]


def test_a_burst_leaves_no_creation_unanswered_if_nova_has_one_slow_worker(front, plugin):
    add = front.cloud.add

    def slowly(*args):
        time.sleep(2)  # The front holds its lock, so other requests wait.
        return add(*args)

    def provision(token):
        try:
            return plugin.provision(token)
        except PluginError as error:
            assert error.error_class != "Unsure", error
            return None

    front.cloud.add = slowly
    with ThreadPoolExecutor(8) as pool:
        created = set(pool.map(provision, [f"token-{it}" for it in range(8)])) - {None}
    assert created and created == {id_of(it) for it in front.cloud.own()}


def test_a_server_is_not_deleted_until_its_attached_volume_can_be_kept(front, plugin):
    instance = plugin.create(properties={"BootVolumeSize": None})["ID"]
    front.attach_foreign_disk(front.cloud.own()[0])
    front.MAX_VERSION = "compute 2.79"
    assert re.search("data-1-0 would be deleted.*not supported", str(failure(plugin.destroy, instance)))
    del front.MAX_VERSION
    plugin.destroy(instance)


def test_the_volumes_that_an_image_defines_are_deleted_with_their_server(front, plugin):
    instance = plugin.create()["ID"]
    front.cloud.own()[0].document["volumes"].append({"id": "from-image", "delete_on_termination": True})
    plugin.destroy(instance)
    assert front.leftovers() == []


def test_a_failed_or_paused_server_can_be_started(front, plugin):
    instance = plugin.create()["ID"]
    for state in ["failed", "paused"]:
        front.cloud.own()[0].state = state
        plugin.call("Start", Instance=instance)
        until("it runs", lambda: front.cloud.own()[0].state == "running")


def test_a_server_in_an_unreachable_cell_stays_listed_and_is_not_changed(front):
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "env=prod"}) as plugin:
        instance = plugin.create()["ID"]
        front.is_cell_down = True
        plugin.restart()
        assert plugin.instances()[instance]["State"]["Status"] == "Unknown"
        failure(plugin.destroy, instance)
        assert len(front.changes()) == 1


class Recorded(OpenStack):
    replies = None

    def token(self):
        """Only the public compute endpoint leads to Nova."""
        reply = self.replies["keystone-catalog"]
        for service in reply["token"]["catalog"]:
            for it in service["endpoints"]:
                it["url"] = self.url + ("/v2.1" if (service["type"], it["interface"]) == ("compute", "public") else "/other")
        return reply

    @route("GET", "/v2.1/flavors")
    def flavors(self, _):
        return self.replies["flavors-detail"]

    @route("GET", "/v2.1/servers/detail")
    def list(self, _):
        return {"servers": self.replies["servers-detail"]["servers"] + self.replies["servers-detail-down-cell"]["servers"]}


@pytest.mark.parametrize("front", [Recorded], indirect=True)
def test_recorded_replies(front, plugin):
    names = ["keystone-catalog", "flavors-detail", "servers-detail", "servers-detail-down-cell"]
    front.replies = {it: schemas.load(f"recorded/openstack/{it}.json") for it in names}
    (building, unreachable), listed = front.list(None)["servers"], plugin.instances()
    assert {key: it["State"]["Status"] for key, it in listed.items()} == {building["id"]: "Starting", unreachable["id"]: "Unknown"}
    shown = listed[building["id"]]["Properties"]
    assert (shown["Name"], shown["Image"], shown["Zone"]) == (building["name"], building["image"]["id"], "nova")
    plugin.call("Validate", Properties=front.properties() | {"Flavor": "m1.xlarge"})
    assert "no flavor" in str(failure(plugin.call, "Validate", Properties=front.properties() | {"Flavor": "m2"}))
