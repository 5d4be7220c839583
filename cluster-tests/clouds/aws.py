"""moto with signature and IAM checks, behind what EC2 does and moto does not.

That is: a ClientToken that holds within one zone and with one body, listings that lag, shortages, addresses and volumes that are in
use, and the limit on user data. It follows AWS's documentation, and was not compared with AWS itself.
"""

import base64
import contextlib
import json
import logging
import os
import re
import signal
import sys
import time
import xml.etree.ElementTree as ET
from pathlib import Path
from urllib.parse import parse_qsl

for inherited in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
    del os.environ[inherited]
ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_REGION": "us-east-1",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_CONFIG_FILE": "/dev/null",
    "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
}
os.environ.update(ISOLATED, MOTO_EC2_LOAD_DEFAULT_AMIS="false", MOTO_ENABLE_AMI_VALIDATION="1")
os.environ.update(MOTO_EC2_ENABLE_INSTANCE_TYPE_VALIDATION="1", MOTO_ENABLE_KEYPAIR_VALIDATION="1")

# moto reads its settings when it is imported.
import boto3
from faults import Layer, Request, Response, announce_and_wait, forward, free_port
from moto.ec2 import ec2_backends
from moto.ec2.models import elastic_network_interfaces
from moto.ec2.models.amis import Ami
from moto.iam.models import SERVICE_NAME_CONVERSION
from moto.server import ThreadedMotoServer

POLICIES = Path(__file__).parents[2] / "deploy" / "aws"
ENDED = ("shutting-down", "terminated")
DISABLED_REGION = "af-south-1"
SERVICE_NAME_CONVERSION.update(spot="EC2Spot", elasticloadbalancing="ElasticLoadBalancing")
# moto's own public addresses belong to real machines.
elastic_network_interfaces.random_public_ip = lambda: "127.54.{}.{}".format(*os.urandom(2))
# For a creating action: the element with the new ID, and EC2's error while that ID has not propagated.
NEW_IDS = {
    "CreateVpc": ("vpcId", "InvalidVpcID.NotFound"),
    "CreateInternetGateway": ("internetGatewayId", "InvalidInternetGatewayID.NotFound"),
    "CreateRouteTable": ("routeTableId", "InvalidRouteTableID.NotFound"),
    "CreateSubnet": ("subnetId", "InvalidSubnetID.NotFound"),
    "CreateSecurityGroup": ("groupId", "InvalidGroup.NotFound"),
}
FREE_PLAN_TYPES = ("t3.micro", "t3.small", "t4g.micro", "t4g.small", "c7i-flex.large", "m7i-flex.large")
FREE_PLAN_REFUSAL = (
    "The specified instance type is not eligible for Free Tier. For a list of Free Tier instance types, "
    "run 'describe-instance-types' with the filter 'free-tier-eligible=true'."
)


def error(status, code, message):
    body = f"<Response><Errors><Error><Code>{code}</Code><Message>{message}</Message></Error></Errors></Response>"
    return Response(status, {}, body.encode())


def field(params, name):
    return params.get(name) or params.get("NetworkInterface.1." + name)


class Aws(Layer):
    def __init__(self):
        super().__init__()
        # unavailable: patterns of offerings without capacity. quota: an instance type without quota, or True for all. stopping:
        # stopped instances are listed as still stopping. propagation: the seconds for which the IDs of a new network are unknown.
        # profile_lag: the seconds for which launches are refused, from the first that names an instance profile.
        # free_plan: only the types of the Free plan can be launched.
        self.faults.update(free_plan=False, unavailable=[], quota=False, stopping=False, propagation=0, profile_lag=0)
        self.new_ids, self.profiles = {}, {}
        self.moto = free_port()
        ThreadedMotoServer("127.0.0.1", self.moto, verbose=False).start()
        self.ec2 = ec2_backends["123456789012"]["us-east-1"]
        self.tokens, self.clients = {}, {}
        self.keys = {"AWS_ACCESS_KEY_ID": "testing", "AWS_SECRET_ACCESS_KEY": "testing"}
        everything = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
        self.keys, self.clients = self.user("admin", [everything]), {}
        forward(self.moto, Request("POST", "/moto-api/reset-auth", {"content-type": "text/plain"}, b"0"))

    def control_call(self, service, action, params):
        """Calls moto directly, as the administrator and with the vendor's SDK."""
        if service not in self.clients:
            keys = {name.lower(): value for name, value in self.keys.items()}
            self.clients[service] = boto3.client(service, endpoint_url=f"http://127.0.0.1:{self.moto}", **keys)
        with self.lock:
            return getattr(self.clients[service], action)(**params)

    def user(self, name, policies):
        self.control_call("iam", "create_user", {"UserName": name})
        for number, policy in enumerate(policies):
            document = {"UserName": name, "PolicyName": f"p{number}", "PolicyDocument": json.dumps(policy)}
            self.control_call("iam", "put_user_policy", document)
        key = self.control_call("iam", "create_access_key", {"UserName": name})["AccessKey"]
        return {"AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"]}

    def control_user(self, policies, without=()):
        """The keys of a new user with these policies or published policies. moto checks actions, but no resources or conditions."""
        documents = [json.loads((POLICIES / f"{it}-policy.json").read_text()) if isinstance(it, str) else it for it in policies]
        for document in documents:
            written = [statement["Action"] for statement in document["Statement"]]
            actions = [action for it in written for action in ([it] if isinstance(it, str) else it) if action not in without]
            document["Statement"] = [{"Effect": "Allow", "Action": actions, "Resource": "*"}]
        return self.user(f"user{time.time_ns()}", documents)

    def control_administrator(self):
        return self.keys

    def control_network(self, prefix):
        """An image, and a VPC of PREFIX.0.0/16 with a subnet in each of three zones."""

        def ec2(action, **params):
            return self.control_call("ec2", action, params)

        vpc = ec2("create_vpc", CidrBlock=f"{prefix}.0.0/16")["Vpc"]["VpcId"]
        ranges = {f"us-east-1{zone}": f"{prefix}.{64 * (number + 1)}.0/18" for number, zone in enumerate("abc")}
        subnets = [ec2("create_subnet", VpcId=vpc, CidrBlock=cidr, AvailabilityZone=zone) for zone, cidr in ranges.items()]
        return {
            "vpc": vpc,
            "subnets": [it["Subnet"]["SubnetId"] for it in subnets],
            "image": ec2("register_image", Name=f"image{time.time_ns()}", RootDeviceName="/dev/sda1")["ImageId"],
            "group": ec2("create_security_group", VpcId=vpc, GroupName="machines", Description="-")["GroupId"],
        }

    def control_image(self, image, region="us-east-1", **fields):
        """Publishes an image, also in the name of another account."""
        ec2 = ec2_backends["123456789012"][region]
        ec2.amis[image] = Ami(ec2, image, public=True, root_device_name="/dev/xvda", region_name=f"{region}a", **fields)

    def control_instances(self):
        """Every instance that was ever created, without lag."""
        with self.lock:
            return [
                {
                    "id": it.id,
                    "living": it.state not in ENDED,
                    "state": it.state,
                    "tags": {tag["key"]: tag["value"] for tag in it.get_tags()},
                    "created": self.created.get(it.id),
                }
                for it in self.ec2.all_instances()
            ]

    def action(self, request):
        target = {name.lower(): value for name, value in request.headers.items()}.get("x-amz-target")
        return target.split(".")[-1] if target else dict(parse_qsl(request.body.decode())).get("Action", "?")

    def changes(self, action):
        return not action.startswith(("Describe", "Get", "List", "Receive"))

    def throttled(self, request):
        if request.body.startswith(b"{"):
            return Response(400, {}, b'{"__type": "ThrottlingException", "message": "Rate exceeded"}')
        return error(503, "RequestLimitExceeded", "Request limit exceeded.")

    def serve(self, action, request):
        params, now = dict(parse_qsl(request.body.decode())), time.time()
        if any(f"/{DISABLED_REGION}/" in it for it in request.headers.values()):
            return error(401, "AuthFailure", "AWS was not able to validate the provided access credentials")
        for since, code in filter(None, map(self.new_ids.get, params.values())):
            if now < since + self.faults["propagation"]:
                return error(400, code, "The ID does not exist")
        profile = "DryRun" not in params and params.get("IamInstanceProfile.Name")
        if profile and 0 <= now - self.profiles.setdefault(profile, now) < self.faults["profile_lag"]:
            return error(400, "InvalidParameterValue", "Invalid IAM Instance Profile name")
        response = self.serve_propagated(action, params, request)
        if action in NEW_IDS and response.status == 200:
            element, code = NEW_IDS[action]
            self.new_ids.setdefault(ET.fromstring(response.body).findtext(".//{*}" + element), (time.time(), code))
        return response

    def serve_propagated(self, action, params, request):
        young = [value for name, value in params.items() if re.match(r"(Instance|Resource)Id\b", name) and self.is_young(value)]
        if young:
            return error(400, "InvalidInstanceID.NotFound", f"The instance ID '{young[0]}' does not exist")
        if not self.changes(action):
            response = forward(self.moto, request)
            if self.faults["stopping"]:
                response = response._replace(body=response.body.replace(b"<name>stopped<", b"<name>stopping<"))
            return self.without_young(response) if action == "DescribeInstances" and response.status == 200 else response
        # moto's changes are not thread-safe.
        with self.lock:
            if params.get("DryRun") == "true":
                return forward(self.moto, request)
            return self.once(action, params, request) if "ClientToken" in params else self.change(action, params, request)

    def without_young(self, response):
        if not self.faults["lag"]:
            return response
        root = ET.fromstring(response.body)
        for reservations in root.iterfind("{*}reservationSet"):
            for reservation in list(reservations):
                if any(self.is_young(it.text) for it in reservation.iterfind("{*}instancesSet/{*}item/{*}instanceId")):
                    reservations.remove(reservation)
        return response._replace(body=ET.tostring(root))

    def once(self, action, params, request):
        subnet = field(params, "SubnetId")
        zone = self.ec2.get_subnet(subnet).availability_zone if subnet else params.get("Placement.AvailabilityZone")
        key = (action, zone, params["ClientToken"])
        # A token is bound to its first body even if that request was refused.
        first, response = self.tokens.setdefault(key, (params, None))
        if first != params:
            self.counts["mismatches"] += 1
            return error(400, "IdempotentParameterMismatch", "Arguments on this idempotent request are inconsistent.")
        if response is None:
            response = self.run(zone, params, request) if action == "RunInstances" else forward(self.moto, request)
            self.tokens[key] = (params, response if response.status == 200 else None)
        elif action == "RunInstances" and self.ec2.get_instance(instance_of(response)).state in ENDED:
            return error(400, "IdempotentInstanceTerminated", "The client token is associated with a terminated instance.")
        return response

    def run(self, zone, params, request):
        user_data, address = (base64.b64decode(params.get("UserData", "")), field(params, "PrivateIpAddress"))
        offering = f"{params.get('InstanceMarketOptions.MarketType', 'on-demand')} {params.get('InstanceType')} {zone}"
        if len(user_data) > 16384:
            return error(400, "InvalidParameterValue", "User data is limited to 16384 bytes")
        if self.faults["free_plan"] and params.get("InstanceType") not in FREE_PLAN_TYPES:
            return error(400, "InvalidParameterCombination", FREE_PLAN_REFUSAL)
        if self.faults["quota"] in (True, params.get("InstanceType")):
            return error(400, "VcpuLimitExceeded", "You have requested more vCPU capacity than your current vCPU limit allows.")
        if any(re.search(pattern, offering) for pattern in self.faults["unavailable"]):
            return error(500, "InsufficientInstanceCapacity", f"We currently do not have sufficient capacity for {offering}.")
        if address and any(it.private_ip == address and it.state not in ENDED for it in self.ec2.all_instances()):
            return error(400, "InvalidIPAddress.InUse", f"Address {address} is in use.")
        if address and field(params, "SubnetId"):
            # moto does not free the address of a terminated instance.
            self.ec2.get_subnet(field(params, "SubnetId"))._subnet_ips.pop(address, None)
        response = forward(self.moto, request)
        if response.status == 200:
            instance = self.ec2.get_instance(instance_of(response))
            self.created[instance.id] = time.time()
        return response

    def change(self, action, params, request):
        # EC2 would refuse. The plugin should not even ask.
        if action == "AttachVolume" and self.ec2.get_volume(params["VolumeId"]).attachment:
            self.counts["attached twice"] += 1
        if action == "DeleteSecurityGroup":
            others = [it for it in self.ec2.describe_security_groups() if it.id != params["GroupId"]]
            if any(rule.source_group.get("GroupId") == params["GroupId"] for it in others for rule in it.ingress_rules):
                return error(400, "DependencyViolation", f"resource {params['GroupId']} has a dependent object")
        if action == "StopInstances" and self.ec2.get_instance(params["InstanceId.1"]).lifecycle == "spot":
            return error(400, "UnsupportedOperation", "You can't stop a Spot Instance that has a one-time request.")
        return forward(self.moto, request)


def instance_of(response):
    return re.search(rb"<instanceId>([^<]+)<", response.body)[1].decode()


def main():
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    aws = Aws()
    url = aws.listen()
    try:
        with contextlib.redirect_stdout(sys.stderr):
            announce_and_wait({"url": url, "environment": {**ISOLATED, **aws.control_user(["instances"]), "AWS_ENDPOINT_URL": url}})
    finally:
        os._exit(0)


if __name__ == "__main__":
    main()
