"""Alibaba Cloud ECS. The vendor's SDK checks every signature."""

import base64
import hashlib
import json
import re
from types import SimpleNamespace

import schemas
from alibabacloud_tea_openapi.utils import Utils
from cloud import Refusal
from front import Front, Reply, check, route

STATUS = {"starting": "Starting", "running": "Running", "stopping": "Stopping", "stopped": "Stopped", "deleting": "Stopping"}
ERRORS = {
    "missing": (404, "InvalidInstanceId.NotFound"),
    "invalid": (400, "InvalidParameter"),
    "conflict": (400, "IdempotentParameterMismatch"),
    "busy": (403, "IncorrectInstanceStatus"),
    "quota": (403, "QuotaExceed.ElasticQuota"),
    "capacity": (403, "OperationDenied.NoStock"),
    "throttled": (400, "Throttling.User"),
    "unauthorized": (400, "SignatureDoesNotMatch"),
}


def tags_of(query):
    tags = {value: query.get(key.replace("Key", "Value"), "") for key, value in query.items() if re.fullmatch(r"Tag\.\d+\.Key", key)}
    check(
        len(tags) <= 20 and not any(len(it) > 128 or re.search("https?://|^acs:", it) for it in [*tags, *tags.values()]),
        "a tag is not valid",
    )
    return tags


class Aliyun(Front):
    KIND, CLASS = "aliyun", "A"
    HAS_CONSOLE = True

    def __init__(self, *args):
        super().__init__(*args)
        self.tokens = {}

    def properties(self):
        return {
            "CreateInstanceArgs": {"ImageId": "debian", "InstanceType": "ecs.g6.large", "VSwitchId": "vsw-1", "SecurityGroupId": "sg-1"}
        }

    def all_properties(self):
        texts = [
            "ZoneId",
            "InstanceName",
            "Description",
            "KeyPairName",
            "Password",
            "RamRoleName",
            "ResourceGroupId",
            "InternetChargeType",
            "IoOptimized",
            "SpotStrategy",
        ]
        disk = {"Size": 40, "Category": "cloud_essd", "DiskName": "a", "Description": "b"}
        others = {"InternetMaxBandwidthIn": 1, "InternetMaxBandwidthOut": 1, "SpotPriceLimit": 0.5, "SystemDisk": disk}
        others |= {
            "DataDisk": [disk | {"SnapshotId": "s", "DeleteWithInstance": False}],
            "RegionId": "cn-hangzhou",
            "InstanceChargeType": "PostPaid",
        }
        return {
            "CreateInstanceArgs": self.properties()["CreateInstanceArgs"] | dict.fromkeys(texts, "a b*~ü+") | others,
            "Tags": {"url": "https://a"},
        }

    def options(self):
        return {"endpoint": self.url, "region": "cn-hangzhou", "sts-endpoint": f"{self.url}/sts", "metadata-endpoint": self.url}

    def environment(self):
        return {
            "ALIBABA_CLOUD_ACCESS_KEY_ID": "key",
            "ALIBABA_CLOUD_ACCESS_KEY_SECRET": self.secret,
            "ALIBABA_CLOUD_ECS_METADATA_DISABLED": "true",
        }

    def check_requests(self, requests):
        document = schemas.load("aliyun/ecs-requests.json")
        # The description lacks this action, which the test with the SDK covers.
        for request in [it for it in requests if it.headers["x-acs-action"] != "GetInstanceConsoleOutput"]:
            parameters = document[request.headers["x-acs-action"]]["parameters"]
            known = {it["name"] for it in parameters} | {
                f"{it['name']}.{inner['name']}" for it in parameters for inner in it.get("sub_parameters", [])
            }
            given = {re.sub(r"\.\d+", "", it) for it in request.query | request.form}
            assert given <= known
            assert {it["name"] for it in parameters if it["required"]} <= {it.split(".")[0] for it in given}

    def is_change(self, request):
        return not request.headers.get("x-acs-action", "Get").startswith(("Describe", "Get"))

    def is_authorized(self, request):
        given = request.headers.get("Authorization", "")
        signed = re.search("SignedHeaders=(.*?),|$", given)[1] or ""
        headers = {
            name.lower(): value
            for name, value in request.headers.items()
            if name.lower().startswith(("x-acs-", "host")) or name.lower() in signed
        }
        key = "temporary" if headers.get("x-acs-security-token") == "session" else "key"
        canonical = SimpleNamespace(method=request.method, pathname=request.path, query=request.query, headers=headers)
        return given == Utils.get_authorization(canonical, "ACS3-HMAC-SHA256", hashlib.sha256(request.body).hexdigest(), key, self.secret)

    def error(self, kind, message):
        status, code = ERRORS[kind]
        return Reply(status, {"RequestId": "a", "Code": code, "Message": message})

    def temporary_key(self):
        return {"AccessKeyId": "temporary", "AccessKeySecret": self.secret, "SecurityToken": "session"}

    @route("POST", "/sts/", is_login=True)
    def assume_role(self, request):
        check((request.query["Action"], request.form["OIDCToken"]) == ("AssumeRoleWithOIDC", "oidc"), "the token is not valid")
        return {"Credentials": self.temporary_key()}

    @route("PUT", "/latest/api/token", is_login=True)
    def metadata_session(self, _):
        return b"metadata"

    @route("GET", "/latest/meta-data/ram/security-credentials/(role)?", is_login=True)
    def role(self, request, role):
        check(request.headers["X-aliyun-ecs-metadata-token"] == "metadata", "the token is missing")
        return self.temporary_key() if role else b"role"

    def machine(self, instance, *states):
        machine = self.cloud.find(number=instance.removeprefix("i-"))
        if states and machine.state not in states:
            raise Refusal("busy", "the current status does not support this operation")
        return machine

    def shown(self, machine):
        tags = [{"TagKey": key, "TagValue": value} for key, value in (machine.tags or {}).items()]
        addresses = {"PrivateIpAddress": {"IpAddress": [machine.document.get("PrivateIpAddress", machine.address)]}}
        return {
            "InstanceId": f"i-{machine.number}",
            "InstanceName": machine.name,
            "Status": STATUS[machine.state],
            "VpcAttributes": addresses,
        } | ({"Tags": {"Tag": tags}} if tags else {})

    def run(self, query):
        token = query["ClientToken"]
        if token not in self.tokens:
            self.cloud.refuse_if_short("quota", "capacity")
            machine = self.cloud.add(query["InstanceName"], query, tags_of(query), base64.b64decode(query.get("UserData", "")).decode())
            self.tokens[token] = query, f"i-{machine.number}"
        if self.tokens[token][0] != query:
            raise Refusal("conflict", "the request has other parameters")
        return {"InstanceIdSets": {"InstanceIdSet": [self.tokens[token][1]]}}

    def describe(self, query):
        found = None
        if "InstanceIds" in query:
            found = [it for it in self.cloud.machines.values() if f"i-{it.number}" in json.loads(query["InstanceIds"])]
        elif "InstanceName" in query:
            found = [it for it in self.cloud.machines.values() if query["InstanceName"] in it.name]
        page, marker = self.cloud.page_after(query.get("NextToken"), query.get("MaxResults", 10), found)
        return {"Instances": {"Instance": [self.shown(it) for it in page]}, "NextToken": marker or ""}

    @route("POST", "/")
    def call(self, request):
        query = request.query | request.form
        match request.headers["x-acs-action"]:
            case "RunInstances":
                return self.run(query)
            case "DescribeInstances":
                return self.describe(query)
            case "GetInstanceConsoleOutput":
                return {"ConsoleOutput": base64.b64encode(f"{self.machine(query['InstanceId']).name} login:\n".encode()).decode()}
            case "TagResources":
                machine = self.machine(query["ResourceId.1"])
                self.cloud.change(machine, tags=(machine.tags or {}) | tags_of(query))
            case "DeleteInstance":
                self.cloud.change(
                    self.machine(query["InstanceId"], "stopped", *["running"] * (query.get("Force", "").lower() == "true")), "deleting"
                )
            case "StartInstance":
                self.cloud.change(self.machine(query["InstanceId"], "stopped"), "starting")
            case action:
                self.cloud.change(
                    self.machine(query["InstanceId"], "running"), {"StopInstance": "stopping", "RebootInstance": "restarting"}[action]
                )
        return {"RequestId": "a"}
