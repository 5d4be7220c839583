import json

import pytest
import schemas
from azure.core import MatchConditions
from azure.core.exceptions import HttpResponseError
from azure.core.pipeline.policies import HeadersPolicy
from azure.mgmt.compute import ComputeManagementClient
from front import Reply
from fronts.azure import GROUP, Azure, storage
from lab import until
from plugin import Plugin
from test_contract import failure
from test_driver import refuse
from test_slow import succeeds

FRONT = Azure


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    policy = HeadersPolicy({"Authorization": f"Bearer {front.new_ticket()}"})
    machines = ComputeManagementClient(object(), "sub", base_url=front.url, authentication_policy=policy).virtual_machines
    front.cloud.add_foreign(11)
    body, if_missing = {"location": "westeurope", "tags": {"infrakit.group": "web"}}, {"match_condition": MatchConditions.IfMissing}
    assert (
        machines.begin_create_or_update("my-group", "a", body, polling_interval=0.1, **if_missing).result().provisioning_state
        == "Succeeded"
    )
    with pytest.raises(HttpResponseError, match="PreconditionFailed"):
        machines.begin_create_or_update("my-group", "a", body, **if_missing)
    assert len(list(machines.list("my-group"))) == 12
    machines.begin_update("my-group", "a", {"tags": {"b": "c"}}).result()
    assert plugin.wait_for("a")["Tags"] == {"b": "c"}
    machines.begin_deallocate("my-group", "a", polling=False)
    until("it is off", lambda: list(machines.list_all(status_only="true"))[-1].instance_view.statuses[1].code == "PowerState/deallocated")
    assert "/blob/a" in machines.retrieve_boot_diagnostics_data("my-group", "a").serial_console_log_blob_uri
    machines.begin_delete("my-group", "a", polling=False)
    until("it is gone", lambda: len(list(machines.list("my-group"))) == 11)


def test_only_attached_disks_outlive_the_machine(front, plugin):
    instance = plugin.provision(properties=front.all_properties(), Attachments=[{"ID": "data", "Type": "disk"}])
    assert plugin.wait_for(instance)["Properties"]["Addresses"] == ["10.0.0.1", "203.0.113.9"]
    document = front.cloud.own()[0].document
    assert json.dumps(document).count('"deleteOption": "Delete"') == 4
    attached = {
        "lun": 1,
        "createOption": "Attach",
        "deleteOption": "Detach",
        "managedDisk": {"id": f"{GROUP}/providers/Microsoft.Compute/disks/data"},
    }
    assert document["properties"]["storageProfile"]["dataDisks"][1] == attached


def install_cli(front, first_command=""):
    (front.directory / "az").write_text(f"#!/bin/sh\n{first_command}\necho '{json.dumps({'accessToken': front.new_ticket()})}'\n")
    (front.directory / "az").chmod(0o755)
    return {"PATH": str(front.directory), "AZURE_POD_IDENTITY_AUTHORITY_HOST": front.url}


def test_every_kind_of_credentials(front):
    (front.directory / "oidc").write_text(front.secret + "\n")
    install_cli(front, 'case "$*" in *"--subscription sub") ;; *) exit 1 ;; esac')
    hosted = {"PATH": "", "AZURE_POD_IDENTITY_AUTHORITY_HOST": f"{front.url}/nosuch"}
    only_cli = {"AZURE_TOKEN_CREDENTIALS": "dev"}
    for environment in [
        front.environment() | {"AZURE_CLIENT_SECRET": "", "AZURE_FEDERATED_TOKEN_FILE": str(front.directory / "oidc")},
        {"AZURE_POD_IDENTITY_AUTHORITY_HOST": front.url},
        hosted | {"IDENTITY_ENDPOINT": f"{front.url}/msi", "IDENTITY_HEADER": front.secret},
        hosted | {"MSI_ENDPOINT": f"{front.url}/msi", "MSI_SECRET": front.secret},
        hosted | {"MSI_ENDPOINT": f"{front.url}/msi"},
        only_cli | {"PATH": str(front.directory)},
    ]:
        with Plugin(front, environment=environment) as plugin:
            assert plugin.instances() == {}
    with Plugin(front, environment=only_cli | {"PATH": ""}) as plugin:
        assert "run `az login`" in plugin.findings()[0]["Remedy"]


@pytest.mark.parametrize(("status", "words"), [(410, "HTTP status 410"), (429, "HTTP status 429"), (400, "AADSTS50076")])
def test_the_cli_is_asked_only_without_a_managed_identity_and_its_error_is_shown(front, status, words):
    front.identity_status = status
    with Plugin(front, environment=install_cli(front, "echo 'ERROR: AADSTS50076: use MFA' >&2; exit 1")) as plugin:
        assert words in str(failure(plugin.instances))


def test_a_slow_cli_outlasts_a_diagnosis(front):
    with Plugin(front, environment=install_cli(front, "/bin/sleep 4") | {"AZURE_TOKEN_CREDENTIALS": "dev"}) as plugin:
        until("the login has ended", lambda: "accepts the credentials" in plugin.findings()[0]["What"], timeout=20)


def test_a_running_machine_has_failed_only_if_its_first_boot_did(front, plugin):
    instance = plugin.create()["ID"]
    machine = front.cloud.change(front.cloud.own()[0], failure="extension")
    machine.state = "failed"
    plugin.restart()
    plugin.wait_for(instance)
    machine.failure = "error"
    assert "OSProvisioningTimedOut" in str(plugin.wait_for(instance, "Failed")["State"])
    # Release 0.4.0 let Azure name the disk, and accepted such a machine as a member.
    storage(machine)["osDisk"]["name"] = f"{instance}_OsDisk_1_{0:032x}"
    plugin.wait_for(instance)


@pytest.mark.parametrize("is_reserved", [False, True])
def test_a_failed_allocation_leaves_no_interface_or_address(front, plugin, is_reserved):
    with front.cloud.lock:
        other = front.cloud.add("other", is_foreign=True)
        other.failure = "capacity"
        front.fail_late(other)
    foreign = dict(front.orphans)
    refuse(front, "reserved", lambda it: is_reserved and it.method == "DELETE" and "/networkInterfaces/" in it.path and front.cloud.own())
    front.cloud.faults.late = ("capacity",)
    assert plugin.create(properties={"PublicIP": True})["Error"]["data"]["shortage"] == "Capacity"
    plugin.restart()
    plugin.instances()
    until("only the foreign interface is left", lambda: front.orphans == foreign and not front.cloud.own())


def test_another_tier_in_the_resource_group_does_not_wait_for_a_failed_machine(front):
    vars(front.cloud.faults).update(late=("capacity",), deletion=3600)
    with Plugin(front, options={"namespace": "tier=1"}) as plugin:
        assert (plugin.create()["Status"], front.cloud.own()[0].state) == ("Failed", "deleting")
    with Plugin(front, options={"namespace": "tier=2"}) as plugin:
        front.cloud.faults.late = ()
        result = plugin.create()
        plugin.restart()
        assert (result["Status"], plugin.create(), len(front.cloud.created)) == ("Done", result, 2)


def test_a_creation_in_a_namespace_continues_under_the_name_of_an_older_release(front):
    with Plugin(front) as plugin:
        instance = plugin.begin(tags={"tier": "1"})["ID"]
    with Plugin(front, options={"namespace": "tier=1"}) as plugin:
        assert [plugin.create()["ID"]] == front.cloud.created == [instance]


def test_a_deletion_reports_its_obstacles_and_removes_only_own_disks(front, plugin):
    instance, locks = plugin.create(properties={"DataDisks": [{"SizeGb": 9}]})["ID"], ["lock"]
    refuse(front, "locked", lambda it: locks and it.method == "DELETE")
    assert "ScopeLocked" in str(failure(plugin.destroy, instance))
    assert [it.method for it in front.changes()] == ["PUT", "DELETE"]
    locks.clear()
    front.attach_foreign_disk(front.cloud.own()[0])
    front.deletion_error = "InternalDiskManagementError"
    assert "InternalDiskManagementError" in str(failure(plugin.destroy, instance))
    front.deletion_error = None
    until("it is destroyed", lambda: succeeds(plugin.destroy, instance))
    assert (front.cloud.own(), front.leftovers()) == ([], [])


def test_power_states_are_listed_without_access_to_the_subscription(front, plugin):
    instance = plugin.create()["ID"]
    plugin.restart()
    refuse(front, "forbidden", lambda it: not it.path.startswith(GROUP))
    front.requests.clear()
    until("it was listed often", lambda: plugin.wait_for(instance) and sum(map(front.is_listing, front.requests)) > 3)
    assert [sum(key in it.query for it in front.requests) for key in ["statusOnly", "$expand"]] == [1, 1]
    plugin.call("Validate", Properties=front.properties())
    assert "Subnet" in str(failure(plugin.call, "Validate", Properties=front.properties() | {"Subnet": "net/nosuch"}))


def test_following_a_log_does_not_use_up_the_reads_of_its_machine(front, plugin):
    instance = plugin.create()["ID"]
    front.requests.clear()
    for _ in range(20):
        plugin.call("Logs", Instance=instance, Cursor="")
    assert sum(f"/virtualMachines/{instance}" in it.path for it in front.requests) == 2


def test_gallery_images_and_trusted_launch(front, plugin):
    for field, image in [
        ("id", f"{GROUP}/providers/Microsoft.Compute/galleries/g/images/i/versions/latest"),
        ("communityGalleryImageId", "/CommunityGalleries/g/Images/i/Versions/latest"),
        ("sharedGalleryImageId", "/SharedGalleries/g/Images/i"),
    ]:
        plugin.call("Validate", Properties=front.properties() | {"Image": image, "Location": "West Europe"})
        plugin.begin(field, {"Image": image, "TrustedLaunch": True})
        sent = front.changes()[-1].json["properties"]
        assert (sent["storageProfile"]["imageReference"], sent["securityProfile"]["securityType"]) == ({field: image}, "TrustedLaunch")
    assert "TrustedLaunch: true" in str(failure(plugin.begin, properties={"SecureBoot": True}))


def test_validation_refuses_the_placeholder_key_of_the_starter(front, plugin):
    properties = front.properties() | {"SSHPublicKeys": ["ssh-ed25519 AAAA... replace this"]}
    assert "SSHPublicKeys[0]" in str(failure(plugin.call, "Validate", Properties=properties))


def test_recorded_replies(front, plugin):
    names = ["virtualMachines", "networkInterfaces", "publicIPAddresses", "instanceViews", "get-with-rate-limits"]
    replies = {it: schemas.load(f"recorded/azure/{it}.json") for it in names}
    views, single = replies["instanceViews"], replies["get-with-rate-limits"]["body"]
    replies |= {"token": {"access_token": "dummy"}, single["name"]: single}
    for it in replies["virtualMachines"]["value"]:
        replies[it["name"]] = it | {"properties": it["properties"] | {"instanceView": views.get(it["name"])}}

    def replay(request):
        front.requests.append(request)
        body = replies.get(request.path.split("/")[-1])
        return Reply(200, body) if body else front.error("missing", "it was not recorded")

    front.answer = replay
    listed = plugin.instances()
    assert sorted(it["State"]["Status"] for it in listed.values()) == ["Running"] * 5 + ["Stopped"] * 4 + ["Unknown"] * 7
    assert all(it["Properties"]["Addresses"] for it in listed.values())
    plugin.call("Label", Instance=single["name"], Labels={"a": "b"})
    assert front.changes()[-1].json == {"tags": single["tags"] | {"a": "b"}}


def test_a_later_disk_that_azure_has_named_is_kept(front, plugin):
    instance = plugin.create(properties={"DataDisks": [{"SizeGb": 9}]})["ID"]
    later = {"lun": 1, "name": f"{instance}_disk3_{1:032x}", "createOption": "Empty", "deleteOption": "Delete"}
    storage(front.cloud.own()[0])["dataDisks"].append(later)
    plugin.destroy(instance)
    assert (front.cloud.own(), front.leftovers(), later["deleteOption"]) == ([], [], "Detach")


def test_the_data_disks_of_an_image_go_with_an_evicted_machine(front, plugin):
    front.image_has_data_disk = True
    front.delete(None, plugin.create()["ID"])
    until("it is gone", lambda: not plugin.instances() and not front.cloud.own())
    assert front.leftovers() == []


@pytest.mark.parametrize("refuses_updates", [False, True])
def test_a_failed_machine_is_deleted_with_the_data_disks_of_its_image_if_azure_allows(front, plugin, refuses_updates):
    front.image_has_data_disk, front.cloud.faults.late = True, ("error",)
    refuse(front, "deleting", lambda it: refuses_updates and it.method == "PATCH")
    assert plugin.create()["Status"] == "Failed"
    until("it is gone", lambda: not plugin.instances() and not front.cloud.own())
    assert bool(front.leftovers()) == refuses_updates


def test_an_upgrade_does_not_change_which_own_disks_are_deleted(front, plugin):
    instance = plugin.create()["ID"]
    profile = storage(front.cloud.own()[0])
    profile["osDisk"]["name"] = f"{instance}_disk1_{1:032x}"
    for lun, (origin, option) in enumerate([("FromImage", "Detach"), ("Empty", "Delete")]):
        profile["dataDisks"].append({"lun": lun, "name": f"{instance}_disk_{lun:032x}", "createOption": origin, "deleteOption": option})
    plugin.destroy(instance)
    assert [it.method for it in front.changes()] == ["PUT", "DELETE"]
