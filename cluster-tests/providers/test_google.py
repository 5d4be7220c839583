import json
from urllib.parse import unquote

import httplib2
import pytest
import schemas
from front import Reply
from fronts.google import Google, discovery
from google.oauth2 import service_account
from google_auth_httplib2 import AuthorizedHttp
from googleapiclient.discovery import build_from_document
from googleapiclient.errors import HttpError
from lab import until
from plugin import Plugin, PluginError
from test_contract import failure

FRONT = Google


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    credentials = service_account.Credentials.from_service_account_info(front.service_account(), scopes=["compute"])
    http = AuthorizedHttp(credentials, httplib2.Http(proxy_info=None))
    compute = build_from_document(discovery(), http=http, client_options={"api_endpoint": f"{front.url}/compute/v1/"})
    instances, place = compute.instances(), {"project": "test", "zone": "europe-west1-b"}

    def wait(request):
        name = request.execute()["name"]
        until("it is done", lambda: compute.zoneOperations().get(operation=name, **place).execute()["status"] == "DONE")

    front.cloud.add_foreign(11)
    # As Docker's InfraKit stored tags.
    items = [
        {"key": "infrakit--group", "value": "web"},
        {"key": "infrakit-logical-id", "value": "a"},
        {"key": "startup-script", "value": "x"},
    ]
    body = {"name": "old", "disks": [{"boot": True}], "metadata": {"items": items}}
    wait(instances.insert(body=body, **place))
    with pytest.raises(HttpError, match="already exists"):
        instances.insert(body=body, **place).execute()
    names, request = [], instances.list(**place)
    while request:
        page = request.execute()
        names += [it["name"] for it in page["items"]]
        request = instances.list_next(request, page)
    assert len(names) == 12
    assert plugin.wait_for("old")["Tags"] == {"infrakit.group": "web", "infrakit.logical_id": "a"}
    wait(instances.stop(instance="old", **place))
    assert instances.get(instance="old", **place).execute()["status"] == "TERMINATED"
    wait(instances.delete(instance="old", **place))
    with pytest.raises(HttpError, match="404"):
        instances.get(instance="old", **place).execute()


def test_a_replacement_gets_the_address_and_the_disk_of_its_logical_id(front, plugin):
    disks = {"Disks": [{"Boot": True, "Image": "debian"}, {"SizeGb": 9, "ReuseExisting": True, "NameSuffix": "-data"}]}
    plugin.destroy(plugin.provision("token-1", disks, LogicalID="10.9.0.5"))
    instance = plugin.provision("token-2", disks, LogicalID="10.9.0.5", Attachments=[{"ID": "shared", "Type": "disk"}])
    assert plugin.wait_for(instance)["Properties"]["Addresses"] == ["10.9.0.5", "203.0.113.9"]
    sources = [it.get("source") for it in front.cloud.own()[0].document["disks"]]
    assert sources == [None, "zones/europe-west1-b/disks/web-10-9-0-5-data", "zones/europe-west1-b/disks/shared"]


def test_spot_gpus_and_target_pools(front, plugin):
    instance = plugin.provision(properties=front.all_properties())
    assert plugin.wait_for(instance)["Properties"]["Spot"]
    assert front.cloud.own()[0].document["guestAccelerators"][0]["acceleratorCount"] == 1
    assert [it.rsplit("/")[-1] for it in front.pool] == [instance]
    with pytest.raises(PluginError, match="there is no target pool `nosuch`"):
        plugin.provision("token-2", {"TargetPools": ["nosuch"]})
    assert len(front.cloud.created) == 1


def test_an_image_family_resolves_to_its_latest_image(front, plugin):
    def resolved(image):
        properties = front.properties() | {"Disks": [{"Boot": True, "Image": image}]}
        return plugin.call("Preflight.Resolve", Properties=properties)["Properties"]["Disks"][0]["Image"]

    assert resolved("projects/debian-cloud/global/images/family/debian-12") == "projects/debian-cloud/global/images/debian-12-v1"
    assert resolved("my-image") == "my-image"
    with pytest.raises(PluginError, match="there is no image family"):
        resolved("family/nosuch")


def test_every_kind_of_credentials(front):
    (front.directory / "oidc").write_text(json.dumps({"id_token": front.secret}))
    user = {"type": "authorized_user", "refresh_token": front.secret, "token_uri": f"{front.url}/token"}
    source = {"file": str(front.directory / "oidc"), "format": {"type": "json", "subject_token_field_name": "id_token"}}
    impersonation = {"service_account_impersonation_url": f"{front.url}/impersonate"}
    for credentials in [
        user,
        {"type": "external_account", "token_url": f"{front.url}/token", "credential_source": source} | impersonation,
        {"type": "impersonated_service_account", "source_credentials": user} | impersonation,
    ]:
        with Plugin(front, environment=front.environment(credentials) | {"GOOGLE_CLOUD_PROJECT": "test"}) as plugin:
            assert plugin.instances() == {}
    with Plugin(front, environment={"GCE_METADATA_HOST": front.url.removeprefix("http://")}) as plugin:
        assert plugin.instances() == {}
    with Plugin(front, options={"project": "test", "zone": "a"}, environment={"NO_GCE_CHECK": "true"}) as plugin:
        assert "set GOOGLE_APPLICATION_CREDENTIALS" in plugin.findings()[0]["Remedy"]


def test_workforce_credentials_and_delegates(front):
    def log_in(**credentials):
        environment = front.environment({"token_url": f"{front.url}/token"} | credentials)
        with Plugin(front, environment=environment | {"GOOGLE_CLOUD_PROJECT": "test"}) as plugin:
            assert plugin.instances() == {}
        return front.token_requests[-1]

    request = log_in(type="external_account_authorized_user", refresh_token=front.secret, client_id="a", client_secret="b")
    assert request.headers["Authorization"] == "Basic YTpi"
    (front.directory / "oidc").write_text(front.secret)
    request = log_in(type="external_account", credential_source={"file": str(front.directory / "oidc")}, workforce_pool_user_project="p")
    assert json.loads(unquote(request.form["options"])) == {"userProject": "p"}
    log_in(
        type="impersonated_service_account",
        source_credentials=front.service_account(),
        service_account_impersonation_url=f"{front.url}/impersonate",
        delegates=["middle"],
    )
    assert front.changes()[-1].json["delegates"] == ["middle"]


@pytest.mark.parametrize(("code", "shortage"), [("IP_SPACE_EXHAUSTED_WITH_DETAILS", "Capacity"), ("GPU_QUOTA_EXCEEDED", "Quota")])
def test_a_new_process_reports_the_shortage_of_a_vanished_instance(front, plugin, code, shortage):
    vars(front.cloud.faults).update(late=(code,), boot=3600)
    plugin.begin()
    plugin.restart()
    front.cloud.faults.boot = 0
    error = plugin.create()["Error"]
    assert (error["data"]["shortage"], code in error["message"], len(front.cloud.created)) == (shortage, True, 1)


def test_another_tier_in_the_zone_does_not_inherit_a_failure(front):
    for tier, late, status in [(1, ("capacity",), "Failed"), (2, (), "Done")]:
        front.cloud.faults.late = late
        with Plugin(front, options={"namespace": f"tier={tier}"}) as plugin:
            assert plugin.create()["Status"] == status


def test_the_operation_of_a_lost_reply_is_found(front, plugin):
    vars(front.cloud.faults).update(late=("capacity",), boot=3600, lose=1)
    failure(plugin.begin)
    until("the operation is looked up", lambda: any(it.path.endswith("/operations") for it in front.requests))
    vars(front.cloud.faults).update(boot=0, lose=0)
    assert plugin.create()["Error"]["data"]["shortage"] == "Capacity"
    front.check_requests(front.requests)


def test_a_target_pool_that_cannot_be_joined_fails_the_creation(front, plugin):
    front.failing["addInstance"] = "INTERNAL_ERROR"
    assert "addInstance failed" in plugin.create(properties={"TargetPools": ["pool"]})["Error"]["message"]
    front.pool_permissions.remove("compute.targetPools.addInstance")
    assert "Load Balancer Admin" in str(failure(plugin.provision, "token-2", {"TargetPools": ["pool"]}))
    assert len(front.cloud.created) == 1


def test_an_instance_with_a_local_ssd_stops(front, plugin):
    instance = plugin.create(properties={"MachineType": "c3-standard-4-lssd"})["ID"]
    plugin.call("Stop", Instance=instance)
    assert front.cloud.own()[0].state == "stopped"
    front.check_requests(front.requests)


def test_a_deletion_reports_its_obstacles_and_removes_only_own_disks(front, plugin):
    instance = plugin.create(properties={"Disks": [{"Boot": True, "Image": "debian"}, {"SizeGb": 9}]})["ID"]
    [machine] = front.cloud.own()
    front.attach_foreign_disk(machine)
    machine.document["deletionProtection"] = True
    assert "protected against deletion" in str(failure(plugin.destroy, instance))
    machine.document["deletionProtection"], front.failing["delete"] = False, "RESOURCE_IN_USE_BY_ANOTHER_RESOURCE"
    assert "RESOURCE_IN_USE" in str(failure(plugin.destroy, instance))
    front.failing.clear()
    plugin.destroy(instance)
    assert (front.cloud.own(), front.leftovers()) == ([], [])
    front.check_requests(front.requests)


def test_an_empty_user_data_item_gets_the_boot_script(front, plugin):
    plugin.provision(properties={"MetaData": {"user-data": ""}}, Init="#!/bin/sh\necho a")
    items = {it["key"]: it["value"] for it in front.cloud.own()[0].tags}
    assert (items["user-data"], "startup-script" in items) == ("#!/bin/sh\necho a", False)


def test_validation_reports_an_unknown_zone(front):
    with Plugin(front, options={"zone": "nosuch-a"}) as plugin:
        assert "option `zone`" in str(failure(plugin.call, "Validate", Properties=front.properties()))


@pytest.mark.parametrize(("name", "status"), [("running", "Running"), ("suspended", "Paused"), ("resumed", "Running")])
def test_recorded_replies(front, plugin, name, status):
    instance, operation = (schemas.load(f"recorded/google/{it}.json") for it in [f"instance-{name}", "operation-setMetadata"])
    replies = {
        "instances": {"kind": "compute#instanceList", "items": [instance]},
        instance["name"]: instance,
        "setMetadata": operation,
        operation["name"]: operation | {"status": "DONE"},
        "token": {"access_token": "dummy"},
    }

    def replay(request):
        front.requests.append(request)
        return Reply(200, replies[request.path.split("/")[-1]])

    front.answer = replay
    listed = plugin.wait_for(instance["name"], status)["Properties"]
    assert (listed["Addresses"][0], listed["Zone"]) == (instance["networkInterfaces"][0]["networkIP"], "us-central1-a")
    plugin.call("Label", Instance=instance["name"], Labels={"a": "b"})
    sent = front.changes()[-1].json
    assert sent["fingerprint"] == instance["metadata"]["fingerprint"]
    assert all(it in sent["items"] for it in instance["metadata"].get("items", []))


@pytest.mark.parametrize("is_older", [False, True])
def test_a_later_disk_that_is_named_after_the_instance_is_kept(front, plugin, is_older):
    disks = [{"SizeGb": 9}, {"Boot": True, "Image": "debian"}, {"SizeGb": 9}, {"SizeGb": 9, "NameSuffix": "-logs"}]
    instance = plugin.create(properties={"Disks": disks})["ID"]
    [machine] = front.cloud.own()
    later = {"source": f"disks/{instance}-data", "deviceName": "persistent-disk-4" if is_older else "data", "autoDelete": True}
    machine.document["attached"].append(later)
    if is_older:
        machine.tags = [it for it in machine.tags if it["key"] != "infrakit-disks"]
    plugin.call("Label", Instance=instance, Labels={"a": "b"})
    plugin.destroy(instance)
    assert (front.cloud.own(), front.leftovers(), later["autoDelete"]) == ([], [], False)
