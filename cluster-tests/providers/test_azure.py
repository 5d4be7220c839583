import json

import pytest
from azure.core import MatchConditions
from azure.core.exceptions import HttpResponseError
from azure.core.pipeline.policies import HeadersPolicy
from azure.mgmt.compute import ComputeManagementClient
from fronts.azure import GROUP, Azure
from lab import until
from plugin import Plugin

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
    until("it is off", lambda: list(machines.list_all(status_only="true"))[-1].instance_view.statuses[0].code == "PowerState/deallocated")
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


def test_every_kind_of_credentials(front):
    (front.directory / "oidc").write_text(front.secret + "\n")
    (front.directory / "az").write_text(f"#!/bin/sh\necho '{json.dumps({'accessToken': front.new_ticket()})}'\n")
    (front.directory / "az").chmod(0o755)
    only_cli = {"AZURE_TOKEN_CREDENTIALS": "dev"}
    for environment in [
        front.environment() | {"AZURE_CLIENT_SECRET": "", "AZURE_FEDERATED_TOKEN_FILE": str(front.directory / "oidc")},
        {"AZURE_POD_IDENTITY_AUTHORITY_HOST": front.url},
        only_cli | {"PATH": str(front.directory)},
    ]:
        with Plugin(front, environment=environment) as plugin:
            assert plugin.instances() == {}
    with Plugin(front, environment=only_cli | {"PATH": ""}) as plugin:
        assert "run `az login`" in plugin.findings()[0]["Remedy"]
