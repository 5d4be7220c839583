import base64
import json

import pytest
from alibabacloud_ecs20140526 import models
from alibabacloud_ecs20140526.client import Client
from alibabacloud_tea_openapi.models import Config
from fronts.aliyun import Aliyun
from lab import until
from plugin import FAST_LISTINGS, Plugin
from test_contract import failure
from test_driver import refuse

FRONT = Aliyun


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    def connect(secret):
        return Client(
            Config(
                access_key_id="key",
                access_key_secret=secret,
                endpoint=front.url.removeprefix("http://"),
                protocol="http",
                no_proxy="127.0.0.1",
            )
        )

    def statuses():
        return [it.status for it in client.describe_instances(models.DescribeInstancesRequest(region_id="a")).body.instances.instance]

    client = connect(front.secret)
    request = models.RunInstancesRequest(
        region_id="a", client_token="a", instance_name="a", tag=[models.RunInstancesRequestTag(key="a b", value="ü")]
    )
    [instance] = {client.run_instances(request).body.instance_id_sets.instance_id_set[0] for _ in range(2)}
    assert plugin.wait_for(instance)["Tags"] == {"a b": "ü"}
    output = client.get_instance_console_output(
        models.GetInstanceConsoleOutputRequest(region_id="a", instance_id=instance)
    ).body.console_output
    assert base64.b64decode(output) == b"a login:\n"
    client.stop_instance(models.StopInstanceRequest(instance_id=instance))
    until("it is off", lambda: statuses() == ["Stopped"])
    client.delete_instance(models.DeleteInstanceRequest(instance_id=instance))
    until("it is gone", lambda: statuses() == [])
    with pytest.raises(Exception, match="SignatureDoesNotMatch"):
        connect("wrong").run_instances(request)


def test_the_largest_user_data_and_an_address_arrive(front, plugin):
    script = "#!/bin/sh\n" + "ÿ" * 16378 + "\n"
    instance = plugin.provision(Init=script, LogicalID="10.9.0.5")
    assert (front.cloud.own()[0].user_data, plugin.wait_for(instance)["Properties"]["Addresses"]) == (script, ["10.9.0.5"])


def test_every_kind_of_credentials(front):
    (front.directory / "oidc").write_text("oidc\n")
    oidc = {"ROLE_ARN": "a", "OIDC_PROVIDER_ARN": "b", "OIDC_TOKEN_FILE": str(front.directory / "oidc"), "ECS_METADATA_DISABLED": "true"}
    for environment in [{f"ALIBABA_CLOUD_{key}": value for key, value in oidc.items()}, {}]:
        with Plugin(front, environment=environment) as plugin:
            assert plugin.instances() == {}
    no_metadata = {"ALIBABA_CLOUD_ECS_METADATA_DISABLED": "true"}
    with Plugin(front, environment=no_metadata) as plugin:
        assert "set ALIBABA_CLOUD_ACCESS_KEY_ID" in plugin.findings()[0]["Remedy"]
        profile = {"name": "a", "mode": "AK", "access_key_id": "key", "access_key_secret": front.secret}
        (front.directory / ".aliyun").mkdir()
        (front.directory / ".aliyun/config.json").write_text(json.dumps({"current": "a", "profiles": [profile]}))
        assert plugin.instances() == {}


def test_only_the_instances_own_disks_are_released_with_it(front, plugin):
    arguments = front.properties()["CreateInstanceArgs"] | {"DataDisk": [{"Size": 40}]}
    instance = plugin.create(properties={"CreateInstanceArgs": arguments})["ID"]
    [machine] = front.cloud.own()
    front.attach_foreign_disk(machine, is_released=True)
    machine.failure = "error"
    assert "security lock" in str(failure(plugin.destroy, instance))
    machine.failure = None
    plugin.destroy(instance)
    assert list(front.disks) == ["foreign-1"]


def test_two_tiers_in_one_account_do_not_share_a_client_token(front):
    for tier, late, status in [(1, ("capacity",), "Failed"), (2, (), "Done")]:
        front.cloud.faults.late = late
        with Plugin(front, options=FAST_LISTINGS | {"namespace": f"tier={tier}"}) as plugin:
            assert plugin.create()["Status"] == status


def test_a_creation_that_began_before_an_upgrade_is_not_repeated(front):
    # Without a namespace, the client token is that of 0.4.0.
    with Plugin(front) as plugin:
        instance = plugin.provision()
    front.cloud.own()[0].tags["tier"] = "1"
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "tier=1"}) as plugin:
        assert plugin.create()["ID"] == instance
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "tier=2"}) as plugin:
        assert plugin.create()["ID"] != instance


def test_a_deletion_names_the_missing_permissions_and_waits_for_them(front, plugin):
    denied = ["ModifyDiskAttribute", "DescribeDisks"]
    refuse(front, "forbidden", lambda it: it.headers["x-acs-action"] in denied)
    instance = plugin.create()["ID"]
    front.attach_foreign_disk(front.cloud.own()[0], is_released=True)
    while denied:
        assert "add ecs:DescribeDisks and ecs:ModifyDiskAttribute" in str(failure(plugin.destroy, instance))
        denied.pop()
    plugin.destroy(instance)
    assert (front.cloud.own(), list(front.disks)) == ([], ["foreign-1"])
