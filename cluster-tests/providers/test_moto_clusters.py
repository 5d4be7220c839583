"""The kind `cluster` on AWS, against moto. No machine boots, so a creation ends while it waits for SSH."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest
import requests
import yaml
from goldens import assert_as_recorded
from lab import PROGRAM, TOP, Cluster, until
from vendor_controllers import AwsController, Service, settings_in

DEBIAN = "136693071363"
IMAGES = {
    "ami-00000001": (DEBIAN, "debian-13-amd64-20250814-2204", "x86_64"),
    "ami-00000002": (DEBIAN, "debian-13-amd64-20251006-2257", "x86_64"),
    "ami-00000003": (DEBIAN, "debian-13-arm64-20251006-2257", "arm64"),
    "ami-00000004": ("111111111111", "debian-13-amd64-20991231-9999", "x86_64"),
}
PROVIDER = {"Plugin": "aws", "Location": "us-east-1", "Options": {"listing-lag": "3s"}}
ACCESS = {"SSHKey": "key.pub", "From": ["203.0.113.7/32"], "PublicPorts": [443]}
CONTROL_PLANE = {"Size": 3, "Type": "t3.medium"}
BALANCED = CONTROL_PLANE | {"LoadBalancer": True}
KUBERNETES = {"Version": "1.34.3"}
LISTS = {
    "ec2": {"Vpcs": "VpcId", "Subnets": "SubnetId", "InternetGateways": "InternetGatewayId", "RouteTables": "RouteTableId"}
    | {"SecurityGroups": "GroupId", "Volumes": "VolumeId"},
    "elbv2": {"LoadBalancers": "LoadBalancerArn", "TargetGroups": "TargetGroupArn"},
    "iam": {"Roles": "Arn", "InstanceProfiles": "Arn"},
}


class Account:
    """An account, and the machine of an operator who has the published policy."""

    def __init__(self, settings, home):
        self.url, self.home, self.file = settings["url"], home, home / "prod.yaml"
        self.environment = settings["environment"] | self.control("user", policies=["operator"])
        self.environment |= {"HOME": str(home), "TMPDIR": str(home), "PATH": f"{home}:{os.environ['PATH']}"}
        (home / "ssh").write_text(
            '#!/bin/sh\n[ "$1" != -V ] || { echo OpenSSH_9.2p1 >&2; exit; }\n'
            'touch "$HOME/ssh-was-tried"\necho "ssh: Connection refused" >&2\nexit 255\n'
        )
        (home / "ssh").chmod(0o755)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / "key"], check=True)
        self.write()

    def control(self, method, **params):
        with requests.Session() as session:
            session.trust_env = False
            return session.post(f"{self.url}/_test/{method}", json=params, timeout=120).json()

    def call(self, service, action, **params):
        return self.control("call", service=service, action=action, params=params)

    def listed(self, service, name):
        return self.call(service, ("list" if service == "iam" else "describe") + re.sub("([A-Z])", r"_\1", name).lower())[name]

    def machines(self):
        return [it for launch in self.call("ec2", "describe_instances")["Reservations"] for it in launch["Instances"] if is_running(it)]

    def inventory(self):
        ids = {it[key] for service, lists in LISTS.items() for name, key in lists.items() for it in self.listed(service, name)}
        ids |= {it["LoadBalancerName"] for it in self.call("elb", "describe_load_balancers")["LoadBalancerDescriptions"]}
        return {it for it in ids if "/aws-service-role/" not in it} | {it["InstanceId"] for it in self.machines()}

    def admitted(self, groups):
        found = self.call("ec2", "describe_security_groups", GroupIds=groups)["SecurityGroups"]
        return {(rule.get("FromPort"), it["CidrIp"]) for group in found for rule in group["IpPermissions"] for it in rule["IpRanges"]}

    def write(self, **fields):
        properties = {"Swarm": {}, "Provider": PROVIDER, "ControlPlane": CONTROL_PLANE, "Access": ACCESS} | fields
        if "Kubernetes" in fields:
            del properties["Swarm"]
        self.file.write_text(json.dumps({"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties}))

    def run(self, command, *options, succeeds=True):
        command = [PROGRAM, "cluster", command, self.file, *options]
        result = subprocess.run(command, env=self.environment, input="", capture_output=True, text=True, timeout=300, check=False)
        assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
        return result.stdout if succeeds else " ".join(result.stderr.split())

    def kill_when(self, command, probe, *options):
        with subprocess.Popen([PROGRAM, "cluster", command, self.file, "--yes", *options], env=self.environment) as process:
            try:
                until("the command is that far", lambda: process.poll() is not None or probe(), timeout=180, pause=0.2)
                assert process.poll() is None
            finally:
                process.kill()

    def kill_at(self, command, action, *options):
        before = self.control("counts").get(action)
        self.control("faults", hang=[action])
        self.kill_when(command, lambda: self.control("counts").get(action) != before, *options)
        self.control("faults", hang=[])

    def create_seed(self):
        self.kill_when("create", (self.home / "ssh-was-tried").exists)
        [seed] = self.machines()
        return seed


def is_running(machine):
    return machine["State"]["Name"] == "running"


def groups_of(machine):
    return [it["GroupId"] for it in machine["NetworkInterfaces"][0]["Groups"]]


@pytest.fixture(scope="module")
def moto():
    command = [os.environ["INFRAKIT_TEST_AWS"], TOP / "cluster-tests/clouds/aws.py"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield json.loads(process.stdout.readline())


@pytest.fixture
def account(moto):
    """After every test, `cluster delete` must leave the account as it was."""
    with tempfile.TemporaryDirectory(prefix="aws-") as home:
        account = Account(moto, Path(home))
        for image, (owner, name, architecture) in IMAGES.items():
            account.control("image", image=image, owner_id=owner, name=name, architecture=architecture)
        before = account.inventory()
        yield account
        account.control("faults", propagation=0, profile_lag=0, hang=[], free_plan=False)
        account.write()
        account.run("delete", "--yes")
        assert account.inventory() == before


def test_the_plans_name_the_account(account):
    for command in ("create", "delete"):
        plan = account.run(command, "--dry-run")
        assert re.search(r"^Account: \d{12} \(arn:aws:.*\), credentials from AWS_ACCESS_KEY_ID$", plan, re.MULTILINE), plan


def test_an_empty_account_gets_a_seed_although_new_ids_are_unknown_at_first(account):
    account.control("faults", propagation=1.5, profile_lag=10)
    account.write(Workers={"cheap": {"Size": 1, "Type": "t3.small", "Spot": True}})
    seed = account.create_seed()
    assert seed["ImageId"] == "ami-00000002" and seed["PublicIpAddress"]
    assert "/infrakit/us-east-1/prod/" in seed["IamInstanceProfile"]["Arn"]
    assert (seed["MetadataOptions"]["HttpTokens"], seed["MetadataOptions"]["HttpPutResponseHopLimit"]) == ("required", 1)
    assert [(it["Encrypted"], it["Size"]) for it in account.listed("ec2", "Volumes")] == [(True, 40)]
    expected = {(None, "10.0.0.0/16"), (443, "0.0.0.0/0"), (22, "203.0.113.7/32"), (7701, "203.0.113.7/32")}
    assert account.admitted(groups_of(seed)) == expected
    [routes] = [it for it in account.listed("ec2", "RouteTables") if seed["SubnetId"] in str(it["Associations"])]
    assert len(routes["Associations"]) == 3 and "igw-" in str(routes["Routes"])
    assert "AWSServiceRoleForEC2Spot" in str(account.listed("iam", "Roles"))

    before = account.inventory()
    assert "Connection refused" in account.run("create", "--yes", "--timeout", "10s", succeeds=False)
    assert account.inventory() == before


def test_the_starters_types_get_a_seed_on_the_free_plan(account):
    account.control("faults", free_plan=True)
    account.run("init", "--force", "--provider=aws", "--flavor=swarm", "--from=203.0.113.7")
    account.write(ControlPlane=yaml.safe_load(account.file.read_text())["properties"]["ControlPlane"])
    assert account.create_seed()["InstanceType"] == "c7i-flex.large"


def test_a_type_outside_the_free_plan_ends_the_creation(account):
    account.control("faults", free_plan=True)
    error = account.run("create", "--yes", succeeds=False).partition("error: ")[2]
    assert "m7i-flex.large" in error and "ControlPlane.Type" in error, error


def test_refusals_create_nothing(account):
    before = account.inventory()
    for fields, words in [
        ({"Provider": PROVIDER | {"Location": "us-east-1a"}}, "is not an AWS region"),
        ({"Provider": PROVIDER | {"Location": "af-south-1"}}, "AuthFailure"),
        ({"Provider": PROVIDER | {"Image": "ami-0000dead"}}, "is not an available image"),
        ({"Provider": PROVIDER | {"Image": "debian-99"}}, "is not an available image"),
        ({"Provider": PROVIDER | {"Image": "ami-00000003"}}, "does not have the architecture of t3.medium"),
        ({"Provider": PROVIDER | {"Network": "10.0.0.0/15"}}, "from /16 to /24"),
        ({"Provider": PROVIDER | {"Options": {"region": "eu-west-1"}}}, "Provider.Options.region"),
        ({"Workers": {"a": {"Size": 1, "Type": "t3.huge"}}}, "Workers.a.Type: `t3.huge` is not an instance type"),
        ({"ControlPlane": CONTROL_PLANE | {"Architecture": "arm64"}}, "has the architecture amd64"),
        ({"Access": ACCESS | {"From": ["2001:db8::/64"]}}, "only IPv4"),
    ]:
        account.write(**fields)
        assert words in account.run("create", "--yes", succeeds=False)
    account.write(Provider=PROVIDER | {"Location": "af-south-1"})
    assert "af-south-1 exists and is enabled" in account.run("render", succeeds=False)
    account.write()
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(account.environment, "AWS_CA_BUNDLE", "/etc/ssl/certs/ca-certificates.crt")
        assert "ca-file" not in account.run("render"), "the bundle is only for the operator's machine"
        patch.setitem(account.environment, "AWS_SECRET_ACCESS_KEY", "wrong")
        assert "does not accept the credentials" in account.run("create", "--yes", succeeds=False)
    assert account.inventory() == before


@pytest.mark.parametrize("action", ["AttachInternetGateway", "AddRoleToInstanceProfile", "ModifyLoadBalancerAttributes"])
def test_a_resource_whose_setup_was_killed_is_deleted(account, action):
    before = account.inventory()
    account.write(ControlPlane=BALANCED)
    account.kill_at("create", action)
    assert account.inventory() > before


def test_deleting_a_namesake_in_another_region_leaves_the_role(account):
    account.write(ControlPlane=BALANCED)
    account.create_seed()
    before = account.inventory()
    account.write(Provider=PROVIDER | {"Location": "eu-west-1"})
    account.run("delete", "--yes")
    assert account.inventory() == before


def test_a_policy_that_was_attached_to_the_role_does_not_block_the_deletion(account):
    account.create_seed()
    [role] = [it["RoleName"] for it in account.listed("iam", "Roles") if it["Path"].startswith("/infrakit/")]
    document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "ssm:GetParameter", "Resource": "*"}]}
    arn = account.call("iam", "create_policy", PolicyName="foreign", PolicyDocument=json.dumps(document))["Policy"]["Arn"]
    account.call("iam", "attach_role_policy", RoleName=role, PolicyArn=arn)
    account.run("delete", "--yes")
    assert account.call("iam", "get_policy", PolicyArn=arn)["Policy"]["AttachmentCount"] == 0


def test_only_the_clusters_own_load_balancers_and_volumes_are_deleted(account):
    # This has the controller's tag, but is in another VPC.
    fields = {"Name": "foreign", "Type": "network", "Tags": [{"Key": "kubernetes.io/cluster/infrakit-prod", "Value": "owned"}]}
    subnets = [it["SubnetId"] for it in account.listed("ec2", "Subnets")[:2]]
    [foreign] = account.call("elbv2", "create_load_balancer", Subnets=subnets, **fields)["LoadBalancers"]
    before = account.inventory()
    account.write(Kubernetes=KUBERNETES, ControlPlane=BALANCED)
    rendered, seed = account.run("render"), account.create_seed()
    [owner] = [it["Value"] for it in seed["Tags"] if it["Key"] == "infrakit.owner"]
    arguments, _ = settings_in(rendered, "csi-driver", "csi-controller", seed["VpcId"], owner)
    controller = AwsController(account.call, seed["InstanceId"], arguments)
    for service in (Service("classic"), Service("nlb", is_nlb=True)):
        controller.create_balancer(service, [seed["InstanceId"]])
    volume = controller.create_volume("pvc-1", "data", "us-east-1a")
    kinds = re.findall(r"aws/service-(\S+)", account.run("delete", "--dry-run"))
    assert kinds == ["classic-loadbalancer", "loadbalancer", "targetgroup", "securitygroup"]
    account.kill_at("delete", "DeleteTargetGroup")
    assert f"{volume} (data); --delete-data removes it" in account.run("delete", "--yes")
    assert account.inventory() == before | {volume}
    account.run("create", "--dry-run")
    account.run("delete", "--yes", "--delete-data")
    account.call("elbv2", "delete_load_balancer", LoadBalancerArn=foreign["LoadBalancerArn"])


def without_orchestrator(account, *options, kinds=("resource", "group", "ingress")):
    """The rendered objects, with a flavor that needs no booted machine."""
    objects = [it for it in yaml.safe_load_all(account.run("render", *options)) if it["kind"] in kinds]
    for group in (it for it in objects if it["kind"] == "group"):
        group["properties"] = {key: group["properties"][key] for key in ("Allocation", "Instance")} | {"Flavor": {"Plugin": "vanilla"}}
    return yaml.safe_dump_all(objects)


def test_the_role_has_every_action_that_the_managers_send(account):
    options = ["namespace=infrakit.part-of=prod", "iam-path=/infrakit/us-east-1/prod/", "listing-lag=2s"]
    options.append("types=" + re.search(r"ec2-instance,[\w,-]+", account.run("render"))[0])
    with Cluster(size=1) as managers:

        def start_plugin(keys):
            managers.environment = {key: it for key, it in managers.environment.items() if "AWS_" not in key} | account.environment | keys
            managers.start("aws", "plugin", "start", "aws", *(f"--set={it}" for it in options))
            managers.wait_for_plugin("aws")

        def apply(**fields):
            account.write(**fields)
            managers.apply(without_orchestrator(account), "--timeout", "120s")

        def machines():
            return {it["InstanceId"] for it in account.machines()}

        def targets():
            [group] = account.listed("elbv2", "TargetGroups")
            health = account.call("elbv2", "describe_target_health", TargetGroupArn=group["TargetGroupArn"])
            return {it["Target"]["Id"] for it in health["TargetHealthDescriptions"]}

        start_plugin({})
        apply()
        first = machines()
        [role] = [it for it in account.listed("iam", "Roles") if it["Path"].startswith("/infrakit/")]
        policy = account.call("iam", "get_role_policy", RoleName=role["RoleName"], PolicyName="control-plane")["PolicyDocument"]
        assert set(re.findall(r"'iam:(?!Get|List)(\w+)", str(policy))) == {"PassRole"}
        managers.kill("aws")
        start_plugin(account.control("user", policies=[policy]))

        access = ACCESS | {"From": ["198.51.100.0/24"], "PublicPorts": []}
        apply(ControlPlane=BALANCED, Access=access, Workers={"cheap": {"Size": 1, "Type": "t4g.small", "Spot": True}})
        [worker] = [it for it in account.machines() if it["InstanceId"] not in first]
        assert (worker["ImageId"], worker["InstanceLifecycle"]) == ("ami-00000003", "spot") and not worker.get("IamInstanceProfile")
        inside, api = (None, "10.0.0.0/16"), (7701, "198.51.100.0/24")
        assert account.admitted(groups_of(worker)) == {inside}
        assert account.admitted(groups_of(account.machines()[0])) == {inside, api, (22, "198.51.100.0/24")}
        assert account.admitted(account.listed("elbv2", "LoadBalancers")[0]["SecurityGroups"]) == {api}
        assert targets() == first
        arns = [it for it in account.inventory() if ":elasticloadbalancing:" in it]
        assert str(account.call("elbv2", "describe_tags", ResourceArns=arns)).count("infrakit.part-of") == 2

        account.call("ec2", "terminate_instances", InstanceIds=[min(first)])
        until("it is replaced", lambda: len(it := targets()) == 3 and it < machines(), timeout=120, pause=1)
        assert "not permitted" not in "".join(it.read_text() for it in managers.dir.glob("*.log"))
    # This leaves a target group without its listener. The managers had no `cluster`, so no tag says that it is unprotected.
    account.kill_at("delete", "DeleteTargetGroup", "--ignore-protection")


def test_only_a_renewal_takes_the_newest_image_and_the_file_keeps_it(account):
    def publish(day, **fields):
        account.control(
            "image", image=f"ami-000000{day}", owner_id=DEBIAN, name=f"debian-12-amd64-202601{day}", architecture="x86_64", **fields
        )

    def images():
        return sorted(it["ImageId"] for it in account.machines())

    def refusal():
        command = [PROGRAM, "instance", "validate", "aws/ec2-instance", "-"]
        return subprocess.run(
            command, env=managers.environment, input=json.dumps(properties), capture_output=True, text=True, check=False
        ).stderr

    publish(11)
    pool = {"Size": 1, "Type": "t3.small"}
    workers, kinds = pool | {"Image": "debian-12"}, ("cluster", "resource", "group")
    account.write(MaxAge="30d", ControlPlane=pool | {"Image": "ami-00000001"}, Workers={"new": workers})
    properties = {"InstanceTypes": ["t3.small"], "RunInstancesInput": {"ImageId": "ami-00000011"}}
    with Cluster(size=1) as managers:
        managers.environment = {key: it for key, it in managers.environment.items() if "AWS_" not in key} | account.environment
        options = ["namespace=infrakit.part-of=prod", "iam-path=/infrakit/us-east-1/prod/", "listing-lag=2s"]
        managers.start("aws", "plugin", "start", "aws", *(f"--set={it}" for it in options))
        managers.wait_for_plugin("aws")
        api, host = managers.client("admin"), f"--host={managers.addresses['m1']}"
        api.ok("POST", "/v1/apply", json={"text": without_orchestrator(account, kinds=kinds)})
        until("both run", lambda: images() == ["ami-00000001", "ami-00000011"], timeout=120, pause=1)
        publish(12)
        publish(13)
        account.call("ec2", "terminate_instances", InstanceIds=[it["InstanceId"] for it in account.machines()])
        until("both are healed", lambda: images() == ["ami-00000001", "ami-00000011"], timeout=120, pause=1)
        account.write(ControlPlane=pool | {"Image": "ami-00000001"}, Workers={"new": workers | {"MaxAge": "1m"}})
        api.ok("POST", "/v1/apply", json={"text": without_orchestrator(account, host, kinds=kinds)})
        until("the pool is renewed", lambda: images() == ["ami-00000001", "ami-00000013"], timeout=180, pause=1)
        account.write(ControlPlane=pool | {"Image": "ami-00000001"}, Workers={"new": workers, "later": workers})
        assert without_orchestrator(account, host).count("ami-00000013") == 2
        publish(11, state="deregistered")
        until("the withdrawal is reported", lambda: "ami-00000011" in refusal(), timeout=30, pause=2)
        [user] = [it["UserName"] for it in account.listed("iam", "Users")][-1:]
        account.call("iam", "delete_access_key", UserName=user, AccessKeyId=account.environment["AWS_ACCESS_KEY_ID"])
        account.environment |= account.control("user", policies=["operator"])
        until("the credentials are reported", lambda: "credentials" in refusal(), timeout=30, pause=2)


@pytest.mark.parametrize(
    ("name", "fields", "suffix"), [("cluster", {}, "diff"), ("kubernetes", {"Kubernetes": KUBERNETES, "MaxAge": "30d"}, "golden.yaml")]
)
def test_the_expansion_stays_the_same(account, name, fields, suffix):
    """A difference replaces the machines of existing clusters, or their role."""
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
    workers = {"cheap": {"Size": 2, "Type": "t4g.small", "Spot": True}}
    account.write(ControlPlane=BALANCED, Workers=workers, Access=ACCESS | {"SSHKey": key}, **fields)
    rendered = account.run("render")
    assert "AWS_" not in rendered.replace("AWS_REGION", "")
    not_hardened = Path(__file__).with_name(f"aws-{name}.golden.yaml").read_text()
    assert_as_recorded(rendered, Path(__file__).with_name(f"aws-{name}-hardened.{suffix}"), not_hardened)
    account.file.write_text(json.dumps(next(yaml.safe_load_all(not_hardened))))
    assert account.run("render") == not_hardened
