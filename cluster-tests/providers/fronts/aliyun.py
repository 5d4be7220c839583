"""Alibaba Cloud ECS. The vendor's SDK checks every signature."""

import base64
import hashlib
import json
import re
import time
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
    "forbidden": (403, "Forbidden.RAM"),
    "dry run": (400, "DryRunOperation"),
    "ImageId": (404, "InvalidImageId.NotFound"),
    "InstanceType": (400, "InvalidInstanceType.ValueNotSupported"),
    "VSwitchId": (404, "InvalidVSwitchId.NotFound"),
    "SecurityGroupId": (400, "InvalidSecurityGroupId.NotFound"),
}
ARGUMENTS = {"ImageId": "debian", "InstanceType": "ecs.g6.large", "VSwitchId": "vsw-1", "SecurityGroupId": "sg-1"}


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
    LATE_FAILURES, DELETES_SLOWLY = ("capacity", "error", "gone"), True
    UNKNOWN_REFERENCES = tuple({"CreateInstanceArgs": ARGUMENTS | {it: "nosuch"}} for it in ARGUMENTS)

    def __init__(self, *args):
        super().__init__(*args)
        self.tokens, self.disks = {}, {}

    def properties(self):
        return {"CreateInstanceArgs": dict(ARGUMENTS)}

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
        return "DryRun" not in request.query and not request.headers.get("x-acs-action", "Get").startswith(("Describe", "Get"))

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

    def is_listing(self, request):
        return request.headers["x-acs-action"] == "DescribeInstances" and not {"InstanceIds", "InstanceName", "NextToken"} & set(
            request.query
        )

    def fail_late(self, machine):
        super().fail_late(machine)
        machine.state = "stopped"

    def add_disk(self, prefix, machine, is_released, **fields):
        key = f"{prefix}-{machine.number}"
        self.disks[key] = fields | {
            "DiskId": key,
            "InstanceId": f"i-{machine.number}",
            "Category": "cloud_essd",
            "DeleteWithInstance": is_released,
        }

    def disks_of(self, instance):
        return [it for it in self.disks.values() if it["InstanceId"] == instance]

    def attach_foreign_disk(self, machine, is_released=False):
        self.add_disk("foreign", machine, is_released)

    def leftovers(self):
        return [key for key in list(self.disks) if key.startswith("own-") and int(key[4:]) not in self.cloud.machines]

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
        # A new instance is stopped before it starts.
        is_built = (
            machine.state == "starting" and 0.3 * self.cloud.faults.boot < time.monotonic() - machine.created < 0.7 * self.cloud.faults.boot
        )
        addresses = {"PrivateIpAddress": {"IpAddress": [machine.document.get("PrivateIpAddress", machine.address)]}}
        return {
            "InstanceId": f"i-{machine.number}",
            "InstanceName": machine.name,
            "Status": "Stopped" if is_built else STATUS[machine.state],
            "OperationLocks": {"LockReason": [{"LockReason": "security"}] * (machine.failure == "error")},
            "VpcAttributes": addresses,
        } | ({"Tags": {"Tag": tags}} if tags else {})

    def run(self, query):
        if unknown := next((it for it in ARGUMENTS if query.get(it) == "nosuch"), None):
            raise Refusal(unknown, f"The specified {unknown} does not exist.")
        if query.get("DryRun") == "true":
            raise Refusal("dry run", "Request validation has been passed with DryRun flag set.")
        token = query["ClientToken"]
        if token not in self.tokens:
            self.cloud.refuse_if_short("quota", "capacity")
            machine = self.cloud.add(query["InstanceName"], query, tags_of(query), base64.b64decode(query.get("UserData", "")).decode())
            if "DataDisk.1.Size" in query:
                self.add_disk("own", machine, query.get("DataDisk.1.DeleteWithInstance") != "false", Tags=self.shown(machine)["Tags"])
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
                for disk in [it["DiskId"] for it in self.disks_of(query["InstanceId"]) if it["DeleteWithInstance"]]:
                    del self.disks[disk]
                    if disk.startswith("foreign"):
                        self.cloud.lost_disks.append(disk)
            case "DescribeDisks":
                return {"Disks": {"Disk": self.disks_of(query["InstanceId"])}}
            case "ModifyDiskAttribute":
                self.disks[query["DiskId"]]["DeleteWithInstance"] = query["DeleteWithInstance"] == "true"
            case "StartInstance":
                if self.machine(query["InstanceId"], "stopped").failure == "capacity":
                    raise Refusal("capacity", "The requested resource is sold out in the specified zone.")
                self.cloud.change(self.machine(query["InstanceId"], "stopped"), "starting")
            case action:
                self.cloud.change(
                    self.machine(query["InstanceId"], "running"), {"StopInstance": "stopping", "RebootInstance": "restarting"}[action]
                )
        return {"RequestId": "a"}
