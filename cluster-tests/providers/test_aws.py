"""What is particular to AWS."""

import json
import os
import re
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from cloud import Refusal
from fronts.aws import SUBNETS, Aws, tag_set, tags_of, volume
from lab import Cluster, until
from plugin import FAST_LISTINGS, Plugin
from test_contract import failure
from test_slow import succeeds

FRONT = Aws
TOP = Path(__file__).parents[2]


def actions(front):
    return [it.form["Action"] for it in front.changes()]


def test_the_manuals_group_falls_back_after_late_shortages(front):
    spec = re.search(r"```yaml\n(kind: group.*?)```", (TOP / "docs/plugins/aws.md").read_text(), re.DOTALL)[1]
    run = front.RunInstances

    def scarce(form):
        front.cloud.faults.late = () if (form["InstanceType"], form["SubnetId"]) == ("t3a.small", SUBNETS[1]) else ("capacity",)
        return run(form)

    front.RunInstances = scarce
    with Cluster(size=1) as cluster, Plugin(front, cluster.dir / "plugins"):
        cluster.apply(spec, "--timeout", "90s")
        until("only the members are left", lambda: [it.state for it in front.cloud.own()] == ["running"] * 3)
        assert front.cloud.failures and "InstanceLost" not in cluster.run("events")


@pytest.mark.parametrize(("fate", "words"), [("capacity", "out of capacity"), ("quota", "out of quota"), ("error", "KMS key")])
def test_a_new_process_reports_the_cause_of_a_late_failure(front, plugin, fate, words):
    front.cloud.faults.late = (fate,)
    plugin.begin()
    until("it is terminated", lambda: not front.cloud.own())
    for boot_script in ["", "echo again"]:
        plugin.restart()
        assert words in plugin.create(Init=boot_script)["Error"]["message"]
    assert len(front.cloud.created) == 1


def test_only_a_failed_member_with_a_logical_id_waits_for_its_termination(front, plugin):
    vars(front.cloud.faults).update(late=("capacity",), deletion=3600)
    bound = plugin.begin("bound", LogicalID="db")["ID"]
    assert plugin.create()["Status"] == "Failed"
    plugin.wait_for(bound, "Stopped")
    assert (list(plugin.instances()), plugin.begin("bound", LogicalID="db")["Status"]) == ([bound], "Pending")
    front.cloud.faults.deletion = 0
    assert plugin.create("bound", LogicalID="db")["Status"] == "Failed"


def test_the_token_of_a_failed_spot_instance_creates_one_on_demand_instance(front):
    """A selector gives all its choices the same token."""
    with Plugin(front, options=FAST_LISTINGS | {"types": "ec2-spot-instance,ec2-instance"}) as plugin:
        for boot_script in ["", "", "echo again"]:
            front.TYPE, front.cloud.faults.late = "ec2-spot-instance", ("capacity",)
            assert plugin.create(Init=boot_script)["Status"] == "Failed"
            front.TYPE, front.cloud.faults.late = "ec2-instance", ()
            assert plugin.create(Init=boot_script)["Status"] == "Done"
            plugin.restart()
    assert len(front.cloud.created) == 2


def test_another_tier_in_the_zone_does_not_inherit_a_failure(front):
    for tier, late, status in [(1, ("capacity",), "Failed"), (2, (), "Done")] * 2:
        front.cloud.faults.late = late
        with Plugin(front, options=FAST_LISTINGS | {"namespace": f"tier={tier}"}) as plugin:
            assert plugin.create()["Status"] == status
    assert len(front.cloud.created) == 2


def test_a_full_reservation_is_a_shortage(front, plugin):
    front.cloud.faults.shortage = "ReservationCapacityExceeded"
    assert "(out of capacity" in str(failure(plugin.provision))


def test_an_instance_that_is_gone_gets_no_request_that_the_policy_would_deny(front, plugin):
    plugin.destroy("i-0123456789abcdef0")
    assert actions(front) == []


def test_termination_protection_is_reported(front, plugin):
    protected = front.properties()["RunInstancesInput"] | {"DisableApiTermination": True}
    instance = plugin.provision(properties={"RunInstancesInput": protected})
    assert "disableApiTermination" in str(failure(plugin.destroy, instance))


def test_only_an_endangered_volume_needs_the_permission_to_keep_it(front, plugin):
    def deny(_):
        raise Refusal("denied")

    front.ModifyInstanceAttribute = deny
    instance = plugin.create()["ID"]
    front.cloud.own()[0].document["volumes"]["/dev/sdf"] = data = volume("vol-data", "01:00:00")
    assert re.search("vol-data.*ec2:ModifyInstanceAttribute is not permitted", str(failure(plugin.destroy, instance)))
    data["deleteOnTermination"] = "false"
    plugin.destroy(instance)
    assert actions(front) == ["RunInstances", "ModifyInstanceAttribute", "TerminateInstances"]


def test_a_volume_that_is_older_than_a_replaced_root_volume_is_kept(front, plugin):
    instance = plugin.create()["ID"]
    root, data = volume("vol-root", "02:00:00"), volume("vol-data", "01:00:00")
    front.cloud.own()[0].document["volumes"] = {"/dev/xvda": root, "/dev/sdf": data}
    plugin.destroy(instance)
    assert (root["deleteOnTermination"], data["deleteOnTermination"]) == ("true", "false")


@pytest.mark.parametrize(("name", "fields"), [("Vpc", {}), ("Subnet", {"VpcId": "vpc-0"})], ids=["class-c", "class-b"])
def test_a_resource_is_created_and_destroyed_although_its_list_outlasts_a_call(front, name, fields):
    kind, existing = name.lower(), []

    def create(form):
        existing.append({f"{kind}Id": f"{kind}-1", "tagSet": tag_set(tags_of(form))})
        return {kind: existing[-1]}

    front.TYPE, front.properties = f"ec2-{kind}", lambda: {f"Create{name}Input": {"CidrBlock": "10.0.0.0/16"} | fields}
    vars(front).update({f"Create{name}": create, f"Describe{name}s": lambda _: {f"{kind}Set": existing}, f"Delete{name}": lambda _: None})
    front.is_listing, front.cloud.faults.listing = lambda it: not front.is_change(it), 13
    existing.append({f"{kind}Id": f"{kind}-0", "tagSet": tag_set({"env": "prod", "infrakit.intent": "earlier"})})
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "env=prod"}) as plugin:
        until("it is listed", lambda: succeeds(plugin.instances), timeout=40)
        if name == "Vpc":
            # The managers do not repeat this call.
            assert (plugin.provision(), plugin.provision("earlier")) == ("vpc-1", "vpc-0")
        until("it is created", lambda: succeeds(plugin.provision), timeout=40)
        plugin.destroy(f"{kind}-0")
        assert actions(front) == [f"Create{name}", f"Delete{name}"]


def test_a_new_instance_that_flickers_stays_listed(front):
    with Plugin(front, options=FAST_LISTINGS | {"listing-lag": "1m"}) as plugin:
        instance = plugin.create()["ID"]
        front.cloud.faults.lag = 3600
        plugin.wait_for(instance, "Unknown")
        assert failure(plugin.destroy, instance).error_class == "Unsure"


def test_an_absence_from_the_list_is_confirmed(front, plugin):
    instance = plugin.create()["ID"]
    describe = front.DescribeInstances
    front.DescribeInstances = lambda form: describe(form) if "instance-id" in form.values() else {"reservationSet": []}
    front.cloud.own()[0].state = "stopped"
    plugin.wait_for(instance, "Stopped")


def test_a_profile_of_aws_login_looks_for_its_session(front):
    config = front.directory / "config"
    config.write_text("[default]\nlogin_session = arn:aws:iam::123456789012:user/test\n")
    environment = {
        "AWS_REGION": "eu-west-1",
        "AWS_CONFIG_FILE": str(config),
        "AWS_ENDPOINT_URL": front.url,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with Plugin(front, environment=environment) as plugin:
        message = str(failure(plugin.instances))
        assert "aws login" in message and "credentials-login" not in message, message


def test_a_type_of_class_c_is_not_duplicated_and_respects_the_namespace(front):
    vpcs = [{"vpcId": "vpc-0"}]

    def create(form):
        vpcs.append({"vpcId": f"vpc-{len(vpcs)}", "tagSet": tag_set(tags_of(form))})
        return {"vpc": vpcs[-1]}

    front.TYPE, front.properties = "ec2-vpc", lambda: {"CreateVpcInput": {"CidrBlock": "10.0.0.0/16"}}
    front.CreateVpc, front.DescribeVpcs, front.DeleteVpc = create, lambda _: {"vpcSet": vpcs}, lambda _: None
    with Plugin(front, options=FAST_LISTINGS | {"namespace": "env=prod"}) as plugin:
        for _ in range(2):
            assert plugin.create() == plugin.create() == {"Status": "Done", "ID": "vpc-1"}
            plugin.restart()
        assert "namespace" in str(failure(plugin.destroy, "vpc-0"))
        assert "namespace" in str(failure(plugin.call, "Label", Instance="vpc-0", Labels={"a": "b"}))
        plugin.destroy("vpc-1")
        assert actions(front) == ["CreateVpc", "DeleteVpc"]


@pytest.mark.parametrize(
    ("policy", "statement", "entry"),
    [
        ("instances", "ResolvePublicImages", "ssm:GetParameters"),
        ("instances", "UseInLaunches", "arn:aws:ec2:*:*:capacity-reservation/*"),
        ("instances", "KeepAttachedVolumes", "arn:aws:ec2:*:*:volume/*"),
        ("resources", "LoadBalancers", "ec2:DescribeAccountAttributes"),
        ("resources", "LoadBalancers", "ec2:GetSecurityGroupsForVpc"),
        ("operator", "Read", "ec2:GetSecurityGroupsForVpc"),
        ("control-plane", "Read", "ec2:GetSecurityGroupsForVpc"),
        ("resources", "Ingress", "ec2:DescribeInternetGateways"),
        ("resources", "AutoScalingLaunchTemplates", "ec2:RunInstances"),
        ("resources", "AutoScalingMachinesRole", "iam:PassRole"),
    ],
)
def test_the_policies_have_what_aws_checks_on_the_callers_behalf(policy, statement, entry):
    document = json.loads((TOP / f"deploy/aws/{policy}-policy.json").read_text())
    [found] = [it for it in document["Statement"] if it["Sid"] == statement]
    assert json.dumps(entry) in json.dumps(found)
    # IAM's limit for a managed policy.
    assert len(json.dumps(document, separators=(",", ":"))) <= 6144


def replay(front, action):
    """Makes the front answer with a recorded reply of AWS, and returns that reply."""
    directory = os.environ.get("INFRAKIT_TEST_SCHEMAS")
    if not directory:
        pytest.skip("needs recorded/aws in the directory INFRAKIT_TEST_SCHEMAS")
    reply = (Path(directory) / f"recorded/aws/{action}.xml").read_bytes()
    setattr(front, action, lambda _: reply)
    return ET.fromstring(reply)


def test_recorded_instances_are_listed_with_their_states_addresses_and_tags(front, plugin):
    recorded = replay(front, "DescribeInstances").findall(".//{*}instancesSet/{*}item")
    listed = plugin.instances()
    assert len(listed) == len(recorded) > 0
    for item in recorded:
        found = listed[item.findtext("{*}instanceId")]
        assert found["State"]["Status"].lower() == item.findtext("{*}instanceState/{*}name")
        assert (found["Properties"].get("Addresses") or [None])[0] == item.findtext("{*}privateIpAddress")
        tags = {it.findtext("{*}key"): it.findtext("{*}value") for it in item.iterfind("{*}tagSet/*")}
        assert (found["Tags"] or {}) == {key: value for key, value in tags.items() if not key.startswith("aws:")}


@pytest.mark.parametrize(
    ("subtype", "action", "ids"),
    [
        ("ec2-volume", "DescribeVolumes", "*/*/{*}volumeId"),
        ("ec2-securitygroup", "DescribeSecurityGroups", "*/*/{*}groupId"),
        ("ec2-subnet", "DescribeSubnets", "*/*/{*}subnetId"),
        ("ec2-routetable", "DescribeRouteTables", "*/*/{*}routeTableId"),
        ("ec2-vpc", "DescribeVpcs", "*/*/{*}vpcId"),
        ("elb-loadbalancer", "DescribeLoadBalancers", ".//{*}LoadBalancerName"),
    ],
)
def test_recorded_resources_are_listed(front, subtype, action, ids):
    recorded = {it.text for it in replay(front, action).iterfind(ids)}
    front.TYPE, front.DescribeTags = subtype, lambda _: {"DescribeTagsResult": {"TagDescriptions": []}}
    with Plugin(front) as plugin:
        assert recorded and set(plugin.instances()) == recorded


def test_a_recorded_load_balancer_has_routes_and_an_unhealthy_backend(front, plugin):
    name = replay(front, "DescribeLoadBalancers").findtext(".//{*}LoadBalancerName")
    backend = replay(front, "DescribeInstanceHealth").findtext(".//{*}InstanceId")
    classic = front.DescribeLoadBalancers

    def only_classic(form):
        if form["Version"] != "2012-06-01":
            raise Refusal("LoadBalancerNotFound")
        return classic(form)

    front.DescribeLoadBalancers = only_classic
    state = plugin.call("Balancer.Describe", Type=name)
    assert state["Routes"] and [(it["ID"], it["State"]) for it in state["Backends"]["0"]] == [(backend, "Unhealthy")]
