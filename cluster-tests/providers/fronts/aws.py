"""Amazon EC2's instances, following its API reference. The other services of the plugin are tested against moto."""

import base64
import hashlib
import hmac
import re
import time
from xml.sax.saxutils import escape

from cloud import Refusal
from front import Front, Reply, check, route

IMAGE, SUBNETS = "ami-0123456789abcdef0", ["subnet-0123456789abcdef0", "subnet-0123456789abcdef1"]
IMAGE_DEVICES = ("/dev/xvda", "/dev/sdb")
STATES = {"starting": "pending", "deleting": "shutting-down"}
ERRORS = {
    "missing": (400, "InvalidInstanceID.NotFound"),
    "invalid": (400, "InvalidParameterValue"),
    "conflict": (400, "IdempotentParameterMismatch"),
    "quota": (400, "VcpuLimitExceeded"),
    "capacity": (500, "InsufficientInstanceCapacity"),
    "throttled": (503, "RequestLimitExceeded"),
    "unauthorized": (401, "AuthFailure"),
    "denied": (403, "UnauthorizedOperation"),
    "dry run": (412, "DryRunOperation"),
}
REASONS = {
    "capacity": "Server.InsufficientInstanceCapacity: Insufficient capacity to satisfy instance request",
    "quota": "Client.VolumeLimitExceeded: Volume limit exceeded",
    "error": "Client.InternalError: Client error on launch",
    None: "Client.UserInitiatedShutdown: User initiated shutdown",
}
# For each action: the parameter, the list in the reply, the error code, and what exists.
CATALOG = {
    "DescribeImages": ("ImageId", "imagesSet", "InvalidAMIID.NotFound", [IMAGE]),
    "DescribeInstanceTypes": ("InstanceType", "instanceTypeSet", "InvalidInstanceType", ["t3.small", "t3a.small"]),
    "DescribeSubnets": ("SubnetId", "subnetSet", "InvalidSubnetID.NotFound", SUBNETS),
    "DescribeSecurityGroups": ("GroupId", "securityGroupInfo", "InvalidGroup.NotFound", ["sg-0123456789abcdef0"]),
}


def xml(value):
    if isinstance(value, dict):
        return "".join(f"<{name}>{xml(it)}</{name}>" for name, it in value.items())
    return "".join(xml({"item": it}) for it in value) if isinstance(value, list) else escape(str(value))


def values(form, prefix):
    return [value for key, value in form.items() if re.fullmatch(rf"{prefix}\.\d+", key)]


def tags_of(form):
    return {value: form.get(key.removesuffix("Key") + "Value", "") for key, value in form.items() if re.search(r"Tag\.\d+\.Key$", key)}


def tag_set(tags):
    return [{"key": key, "value": value} for key, value in (tags or {}).items()]


def id_of(machine):
    return f"i-{machine.number:017x}"


def volume(name, attached):
    return {"volumeId": name, "status": "attached", "attachTime": f"2026-01-01T{attached}.000Z", "deleteOnTermination": "true"}


class Aws(Front):
    KIND, TYPE, CLASS = "aws", "ec2-instance", "A"
    # The plugin has a rate for each action.
    LACKS_OPTIONS = ("rate-limit",)
    RATE = 20
    HAS_CONSOLE, DELETES_SLOWLY = True, True
    LATE_FAILURES = ("capacity", "error", "gone")
    UNKNOWN_REFERENCES = ({"RunInstancesInput": {"ImageId": "ami-0bad"}}, {"InstanceTypes": ["t3.nosuch"]}, {"Subnets": ["subnet-0bad"]})

    def __init__(self, *args):
        super().__init__(*args)
        # The machine of each zone and client token. EC2 still shows it after its termination.
        self.launched = {}

    def properties(self):
        return {"RunInstancesInput": {"ImageId": IMAGE}, "InstanceTypes": ["t3.small"], "Subnets": SUBNETS[:1]}

    def options(self):
        return {"endpoint": self.url, "types": self.TYPE}

    def environment(self):
        return {
            "AWS_ACCESS_KEY_ID": "key",
            "AWS_SECRET_ACCESS_KEY": self.secret,
            "AWS_REGION": "eu-west-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
        }

    def is_change(self, request):
        return not request.form.get("Action", "Get").startswith(("Describe", "Get")) and "DryRun" not in request.form

    def is_listing(self, request):
        return "instance-state-name" in request.form.values() and "NextToken" not in request.form

    def is_authorized(self, request):
        """Signature Version 4."""
        given = re.search(r"Credential=key/(.*), SignedHeaders=(.*), Signature=(.*)", request.headers.get("Authorization", ""))
        if not given:
            return False
        scope, names, signature = given.groups()
        headers = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
        canonical = f"POST\n/\n\n{headers}\n{names}\n{hashlib.sha256(request.body).hexdigest()}"
        text = f"AWS4-HMAC-SHA256\n{request.headers['X-Amz-Date']}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        key = f"AWS4{self.secret}".encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        return key.hex() == signature

    def error(self, kind, message):
        status, code = ERRORS.get(kind, (400, kind))
        return Reply(status, xml({"Response": {"Errors": {"Error": {"Code": code, "Message": message}}}}).encode())

    def fail_late(self, machine):
        self.cloud.change(machine, "deleting")
        if machine.failure == "gone":
            del self.cloud.machines[machine.number]

    def attach_foreign_disk(self, machine):
        volumes = machine.document["volumes"]
        volumes[f"/dev/xvdb{chr(ord('a') + len(volumes))}"] = volume(f"vol-foreign{len(volumes)}", "00:00:30")

    def leftovers(self):
        ended = [it.document["volumes"] for it in self.launched.values() if self.state(it) == "terminated"]
        return [volumes[name] for volumes in ended for name in IMAGE_DEVICES if volumes[name]["deleteOnTermination"] == "false"]

    def state(self, machine):
        return STATES.get(machine.state, machine.state) if machine.number in self.cloud.machines else "terminated"

    def shown(self, machine):
        state, form = self.state(machine), machine.document.get("form", {})
        shown = {"instanceId": id_of(machine), "instanceState": {"name": state}, "instanceType": form.get("InstanceType", "t3.small")}
        if state in ("shutting-down", "terminated"):
            reason = REASONS[machine.failure]
            shown["stateReason"] = {"code": reason.split(":")[0], "message": reason}
        if state != "terminated":
            shown["blockDeviceMapping"] = [{"deviceName": name, "ebs": it} for name, it in machine.document.get("volumes", {}).items()]
            shown["networkInterfaceSet"] = [{"attachment": {"deviceIndex": 0, "attachTime": "2026-01-01T00:00:00.000Z"}}]
            # The launch time is that of the latest start.
            shown |= {"rootDeviceName": IMAGE_DEVICES[0], "launchTime": "2026-02-01T00:00:00.000Z"}
            shown |= {"privateIpAddress": form.get("PrivateIpAddress", machine.address), "subnetId": form.get("SubnetId", SUBNETS[0])}
        return shown | {"tagSet": tag_set(machine.tags)}

    def machine(self, instance, *states):
        """A policy that allows changes by tag denies them for an instance that is gone."""
        machine = next((it for it in self.cloud.machines.values() if id_of(it) == instance), None)
        if not machine:
            raise Refusal("denied", "You are not authorized to perform this operation.")
        if time.monotonic() - machine.created < self.cloud.faults.lag:
            raise Refusal("missing", f"The instance ID '{instance}' does not exist")
        if states and machine.state not in states:
            raise Refusal("IncorrectInstanceState", "The instance is not in a state that allows this.")
        return machine

    @route("POST", "/")
    def call(self, request):
        if request.headers["X-Amz-Target"] == "AmazonSSM.GetParameter":
            return {"Parameter": {"Value": IMAGE}}
        form, action = request.form, request.form["Action"]
        if form.get("DryRun") == "true":
            raise Refusal("dry run", "Request would have succeeded, but DryRun flag is set.")
        reply = getattr(self, action, self.look_up)(form)
        return reply if isinstance(reply, bytes) else xml({f"{action}Response": reply or {"return": "true"}}).encode()

    def look_up(self, form):
        parameter, field, code, known = CATALOG[form["Action"]]
        [wanted] = values(form, parameter)
        if wanted not in known:
            raise Refusal(code, f"'{wanted}' does not exist")
        return {field: [{parameter[0].lower() + parameter[1:]: wanted}]}

    def GetCallerIdentity(self, _):
        return {"GetCallerIdentityResult": {"Account": "123456789012", "Arn": "arn:aws:iam::123456789012:user/test"}}

    def RunInstances(self, form):
        key, tags = (form.get("SubnetId"), form["ClientToken"]), tags_of(form)
        if key not in self.launched:
            self.cloud.refuse_if_short("quota", "capacity", "ReservationCapacityExceeded")
            user_data = base64.b64decode(form.get("UserData", ""))
            check(len(user_data) <= 16384, "User data is limited to 16384 bytes")
            volumes = {name: volume(f"vol-{at}", f"00:00:0{5 + at}") for at, name in enumerate(IMAGE_DEVICES)}
            self.launched[key] = self.cloud.add(tags["infrakit.intent"], {"form": form, "volumes": volumes}, tags, user_data.decode())
        machine = self.launched[key]
        if machine.document["form"] != form:
            raise Refusal("conflict", "Arguments on this idempotent request are inconsistent.")
        if self.state(machine) == "terminated":
            raise Refusal("IdempotentInstanceTerminated", "The client token is associated with a terminated instance.")
        return {"instancesSet": [self.shown(machine) | {"tagSet": []}]}

    def DescribeInstances(self, form):
        filters = {name: values(form, key.removesuffix("Name") + "Value") for key, name in form.items() if key.endswith(".Name")}
        check(sum(map(len, filters.values())) <= 200, "The maximum number of filter values specified on a single call is 200")

        def matches(machine):
            fields = {"instance-id": [id_of(machine)], "instance-state-name": [self.state(machine)], "tag-key": machine.tags or {}}
            fields |= {f"tag:{key}": [value] for key, value in (machine.tags or {}).items()}
            return all(any(it in wanted for it in fields.get(name, [])) for name, wanted in filters.items())

        ended = [it for it in self.launched.values() if self.state(it) == "terminated" and it.failure != "gone"]
        found = sorted(filter(matches, self.cloud.listed() + ended), key=lambda it: it.number)
        page, marker = self.cloud.page_after(form.get("NextToken"), form.get("MaxResults", 1000), found)
        return {"reservationSet": [{"instancesSet": [self.shown(it)]} for it in page]} | ({"nextToken": marker} if marker else {})

    def CreateTags(self, form):
        machine = self.machine(form["ResourceId.1"])
        self.cloud.change(machine, tags=(machine.tags or {}) | tags_of(form))

    def TerminateInstances(self, form):
        machine = self.machine(form["InstanceId.1"])
        if machine.document.get("form", {}).get("DisableApiTermination") == "true":
            raise Refusal("OperationNotPermitted", "The instance may not be terminated. Modify its 'disableApiTermination' attribute.")
        self.cloud.change(machine, "deleting")
        volumes = machine.document.get("volumes", {})
        self.cloud.lost_disks += [it for name, it in volumes.items() if name not in IMAGE_DEVICES and it["deleteOnTermination"] == "true"]

    def ModifyInstanceAttribute(self, form):
        found = self.machine(form["InstanceId"]).document["volumes"].get(form["BlockDeviceMapping.1.DeviceName"])
        check(found and form.get("BlockDeviceMapping.1.Ebs.VolumeId") in (None, found["volumeId"]), "No device is currently mapped there")
        found["deleteOnTermination"] = form["BlockDeviceMapping.1.Ebs.DeleteOnTermination"]

    def StopInstances(self, form):
        machine = self.machine(form["InstanceId.1"], "running", "stopping", "stopped")
        self.cloud.change(machine, "stopping" if machine.state == "running" else None)

    def StartInstances(self, form):
        machine = self.machine(form["InstanceId.1"], "stopped", "starting", "running")
        self.cloud.change(machine, "starting" if machine.state == "stopped" else None)

    def RebootInstances(self, form):
        machine = self.machine(form["InstanceId.1"], "running")
        self.cloud.change(machine, restarts=machine.restarts + 1)

    def GetConsoleOutput(self, form):
        return {"output": base64.b64encode(f"{self.machine(form['InstanceId']).name} login:\n".encode()).decode()}
