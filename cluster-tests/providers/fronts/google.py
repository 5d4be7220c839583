"""Google Compute Engine, with its token endpoint and its metadata server."""

import functools
import json
import re
import time
from pathlib import Path

import googleapiclient
from cloud import TRANSITION, Refusal
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from front import Front, Reply, check, route
from google.auth import jwt

PROJECT = "/compute/v1/projects/test"
ZONE, REGION = PROJECT + "/zones/europe-west1-b", PROJECT + "/regions/europe-west1"
STATUS = {"starting": "PROVISIONING", "running": "RUNNING", "stopping": "STOPPING", "stopped": "TERMINATED", "deleting": "STOPPING"}
ERRORS = {
    "missing": (404, "notFound"),
    "conflict": (409, "alreadyExists"),
    "outdated": (412, "conditionNotMet"),
    "invalid": (400, "invalid"),
    "busy": (400, "resourceNotReady"),
    "forbidden": (403, "forbidden"),
    "throttled": (403, "rateLimitExceeded"),
    "unauthorized": (401, "authError"),
}
LATE_ERRORS = {"quota": "QUOTA_EXCEEDED", "capacity": "ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS", "error": "INTERNAL_ERROR", "gone": None}


@functools.cache
def key():
    return rsa.generate_private_key(65537, 2048)


@functools.cache
def discovery():
    return json.loads((Path(googleapiclient.__file__).parent / "discovery_cache/documents/compute.v1.json").read_text())


def check_value(schema, value, path):
    """Against a schema of the discovery document."""
    schema = discovery()["schemas"][schema["$ref"]] if "$ref" in schema else schema
    assert isinstance(value, {"object": dict, "array": list, "string": str, "boolean": bool, "integer": int}[schema["type"]]), path
    if isinstance(value, dict):
        for name, inner in value.items():
            check_value(schema.get("additionalProperties") or schema["properties"][name], inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            check_value(schema["items"], inner, path)
    else:
        assert value in schema.get("enum", [value]) and re.fullmatch(schema.get("pattern", "(?s).*"), str(value)), path


class Google(Front):
    KIND, CLASS, RATE = "google", "A", 25
    HAS_CONSOLE = HAS_SESSIONS = DELETES_SLOWLY = True
    LATE_FAILURES = ("capacity", "error", "gone")
    UNKNOWN_REFERENCES = (
        {"MachineType": "nosuch"},
        {"Disks": [{"Boot": True, "Image": "nosuch"}]},
        {"Network": "https://www.googleapis.com/compute/v1/projects/host/global/networks/nosuch"},
        {"Subnetwork": "nosuch"},
        {"Accelerators": [{"Type": "nosuch", "Count": 1}]},
    )

    def __init__(self, *args):
        super().__init__(*args)
        self.operations, self.disks, self.pool, self.latest_image = {}, {}, [], "debian-12-v1"
        self.pool_permissions = {"compute.targetPools.get", "compute.targetPools.addInstance"}
        # The error codes with which operations fail, by their type.
        self.failing = {}
        # The disks that should go with their instance, each with that instance.
        self.own_disks, self.token_requests = [], []

    def properties(self):
        return {"MachineType": "e2-small", "Disks": [{"Boot": True, "Image": "debian"}]}

    def all_properties(self):
        return {
            "NamePrefix": "Web_Server",
            "Description": "a",
            "Network": "n",
            "Subnetwork": "s",
            "Tags": ["http"],
            "Labels": {"team": "a"},
            "Scopes": ["compute"],
            "Spot": True,
            "Connect": True,
            "TargetPools": ["pool"],
            "MetaData": {"a": "b"},
            "Accelerators": [{"Type": "nvidia-l4", "Count": 1}],
            "Disks": [{"SizeGb": 9, "Type": "pd-ssd", "ReuseExisting": True, "Mode": "READ_WRITE"}, {"Boot": True, "Image": "debian"}],
        }

    def options(self):
        return {"endpoint": f"{self.url}/compute/v1"}

    def service_account(self):
        pem = key().private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return {
            "type": "service_account",
            "project_id": "test",
            "private_key_id": self.secret,
            "private_key": pem.decode(),
            "client_email": "infrakit@test.invalid",
            "token_uri": f"{self.url}/token",
        }

    def environment(self, credentials=None):
        path = self.directory / "google.json"
        path.write_text(json.dumps(credentials or self.service_account()))
        return {"GOOGLE_APPLICATION_CREDENTIALS": str(path), "CLOUDSDK_COMPUTE_ZONE": "europe-west1-b", "NO_GCE_CHECK": "true"}

    def check_requests(self, requests):
        methods = [it for resource in discovery()["resources"].values() for it in resource["methods"].values()]
        for request in requests:
            [method] = [
                it
                for it in methods
                if it["httpMethod"] == request.method
                and re.fullmatch("/compute/v1/" + re.sub(r"\{.*?\}", "[^/]+", it["path"]), request.path)
            ]
            assert set(request.query) <= set(method["parameters"]), request
            if request.body:
                check_value(method["request"], request.json, method["id"])

    def is_change(self, request):
        return super().is_change(request) and not request.path.endswith("/testIamPermissions")

    def is_listing(self, request):
        return (request.method, request.path) == ("GET", ZONE + "/instances") and "pageToken" not in request.query

    def fail_late(self, machine):
        """The instance disappears, and only its operation has the cause."""
        del self.cloud.machines[machine.number]

    def is_gone(self, machine):
        return machine.number not in self.cloud.machines

    def leftovers(self):
        return [disk["source"] for machine, disk in self.own_disks if self.is_gone(machine) and not disk["autoDelete"]]

    def attach_foreign_disk(self, machine):
        disks = machine.document.setdefault("attached", [])
        name = f"foreign-{machine.number}-{len(disks)}"
        source = f"{self.url}{ZONE}/disks/{machine.name}-{name}-data"
        if machine.state != "deleting":
            disks.append({"type": "PERSISTENT", "source": source, "deviceName": name, "autoDelete": True})

    def error(self, kind, message):
        status, reason = ERRORS[kind]
        return Reply(status, {"error": {"code": status, "message": message, "errors": [{"reason": reason, "message": message}]}})

    @route("POST", "/token", is_login=True)
    def token(self, request):
        form = request.form
        self.token_requests.append(request)
        proof = form.get("refresh_token") or form.get("subject_token")
        if "assertion" in form:
            public = key().public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
            check(jwt.decode(form["assertion"], certs=public)["iss"] == "infrakit@test.invalid", "the issuer is unknown")
            proof = jwt.decode_header(form["assertion"])["kid"]
        return {"access_token": self.new_ticket(proof == self.secret), "expires_in": 3599, "token_type": "Bearer"}

    @route("POST", "/impersonate")
    def impersonate(self, _):
        self.tickets.clear()
        return {"accessToken": self.new_ticket()}

    @route("GET", "/computeMetadata/v1/(.*)", is_login=True)
    def metadata(self, request, path):
        check(request.headers["Metadata-Flavor"] == "Google", "the header is missing")
        values = {"project/project-id": b"test", "instance/zone": b"projects/1/zones/europe-west1-b"}
        return values.get(path) or {"access_token": self.new_ticket(), "expires_in": 3599}

    def operation(self, kind, machine, name=None, has_ended=None):
        name, due = name or f"operation-{len(self.operations)}", time.monotonic() + TRANSITION
        fields = {"kind": "compute#operation", "name": name, "operationType": kind, "status": "RUNNING"}
        fields["targetLink"] = f"{self.url}{ZONE}/instances/{machine.name}"
        fields |= {"region": self.url + REGION} if kind == "addInstance" else {"zone": self.url + ZONE}
        self.operations[name] = fields, machine, has_ended or (lambda: time.monotonic() > due), self.failing.get(kind)
        return dict(fields)

    def current_operation(self, name):
        fields, machine, has_ended, error = self.operations[name]
        if fields["operationType"] == "insert":
            error = LATE_ERRORS.get(machine.failure, machine.failure)
        if has_ended():
            fields |= {"status": "DONE"} | ({"error": {"errors": [{"code": error, "message": "it cannot be done"}]}} if error else {})
        return dict(fields)

    @route("GET", PROJECT + "/(zone|region)s/europe-west1(?:-b)?/operations/(.+)")
    def get_operation(self, _, scope, name):
        if name not in self.operations or scope not in self.operations[name][0]:
            raise Refusal("missing")
        return self.current_operation(name)

    @route("GET", ZONE + "/operations")
    def list_operations(self, request):
        field, pattern = request.query["filter"].split(" eq ")
        found = [it for it in map(self.current_operation, self.operations) if "zone" in it and re.fullmatch(pattern, it[field])]
        return {"kind": "compute#operationList"} | ({"items": found} if found else {})

    def attach_disks(self, machine):
        attached = machine.document["attached"] = []
        for at, disk in enumerate(machine.document["disks"]):
            name = disk.get("source", disk.get("initializeParams", {}).get("diskName", machine.name)).split("/")[-1]
            fields = {key: disk.get(key, False) for key in ("boot", "autoDelete")}
            device = disk.get("deviceName", f"persistent-disk-{at}")
            attached.append(fields | {"type": "PERSISTENT", "source": f"{self.url}{ZONE}/disks/{name}", "deviceName": device})
        self.own_disks += [(machine, it) for it in attached if it["autoDelete"]]
        if machine.document.get("machineType", "").endswith("-lssd"):
            attached.append({"type": "SCRATCH", "deviceName": "local-ssd-0", "autoDelete": True})

    def shown(self, machine):
        document = dict(machine.document)
        document["disks"] = document.pop("attached", [])
        address = document.get("networkInterfaces", [{}])[0].get("networkIP", machine.address)
        return document | {
            "kind": "compute#instance",
            "name": machine.name,
            "status": STATUS[machine.state],
            "zone": self.url + ZONE,
            "selfLink": f"{self.url}{ZONE}/instances/{machine.name}",
            "networkInterfaces": [{"networkIP": address, "accessConfigs": [{"natIP": "203.0.113.9"}]}],
            "metadata": {"fingerprint": str(hash(str(machine.tags))), "items": machine.tags or []},
        }

    @route("POST", ZONE + "/instances")
    def insert(self, request):
        body, request_id = request.json, request.query.get("requestId")
        if request_id in self.operations:
            return self.current_operation(request_id)
        check(re.fullmatch("[a-z]([-a-z0-9]{0,61}[a-z0-9])?", body["name"]), "the name is not valid")
        scheduling = body.get("scheduling", {})
        if scheduling.get("provisioningModel") == "SPOT" or scheduling.get("preemptible"):
            check(not scheduling.get("automaticRestart"), "a preemptible instance cannot restart automatically")
        check(
            not body.get("guestAccelerators") or scheduling.get("onHostMaintenance") == "TERMINATE", "an instance with GPUs cannot migrate"
        )
        check(body["disks"][0].get("boot"), "the first disk must be the boot disk")
        if self.cloud.named(body["name"]):
            raise Refusal("conflict", "the resource already exists")
        items = body.get("metadata", {}).get("items", [])
        data = next((it["value"] for it in items if it["key"] in ("startup-script", "user-data")), "")
        shortage = self.cloud.faults.shortage
        machine = self.cloud.add(body["name"], body, items, data)
        machine.fate = shortage or machine.fate
        self.attach_disks(machine)
        for disk in [it["initializeParams"] for it in body["disks"] if "initializeParams" in it and it.get("autoDelete") is False]:
            check(disk["diskName"] not in self.disks, "the disk already exists")
            self.disks[disk["diskName"]] = disk
        return self.operation("insert", machine, request_id, lambda: machine.state != "starting" or self.is_gone(machine))

    @route("GET", ZONE + "/instances")
    def list(self, request):
        page, marker = self.cloud.page_after(request.query.get("pageToken"), request.query.get("maxResults", 500))
        fields = {"kind": "compute#instanceList", "items": [self.shown(it) for it in page], "nextPageToken": marker}
        return {name: value for name, value in fields.items() if value}

    @route("GET", ZONE + "/instances/([^/]+)")
    def get(self, _, name):
        return self.shown(self.cloud.find(name))

    @route("DELETE", ZONE + "/instances/([^/]+)")
    def delete(self, _, name):
        machine = self.cloud.find(name)
        check(not machine.document.get("deletionProtection"), "Resource cannot be deleted if it's protected against deletion.")
        if "delete" in self.failing:
            return self.operation("delete", machine)
        self.cloud.change(machine, "deleting")
        self.cloud.lost_disks += [it for it in self.shown(machine)["disks"] if it["autoDelete"] and it["deviceName"].startswith("foreign-")]
        return self.operation("delete", machine, has_ended=lambda: self.is_gone(machine))

    @route("POST", ZONE + "/instances/([^/]+)/setDiskAutoDelete")
    def set_auto_delete(self, request, name):
        machine = self.cloud.change(self.cloud.find(name))
        [disk] = [it for it in machine.document["attached"] if it["deviceName"] == request.query["deviceName"]]
        disk["autoDelete"] = json.loads(request.query["autoDelete"])
        return self.operation("setDiskAutoDelete", machine)

    @route("POST", ZONE + "/instances/([^/]+)/(start|stop|reset)")
    def power(self, request, name, verb):
        machine = self.cloud.find(name)
        if verb == "stop" and any(it["type"] == "SCRATCH" for it in self.shown(machine)["disks"]):
            check("discardLocalSsd" in request.query, "an instance with a Local SSD needs a value for discardLocalSsd")
        self.cloud.change(machine, {"start": "starting", "stop": "stopping", "reset": "restarting"}[verb])
        return self.operation(verb, machine)

    @route("POST", ZONE + "/instances/([^/]+)/setMetadata")
    def set_metadata(self, request, name):
        machine = self.cloud.find(name)
        if request.json["fingerprint"] != self.shown(machine)["metadata"]["fingerprint"]:
            raise Refusal("outdated", "the fingerprint is outdated")
        self.cloud.change(machine, tags=request.json["items"])
        return self.operation("setMetadata", machine)

    @route("GET", ZONE + "/instances/([^/]+)/serialPort")
    def console(self, _, name):
        return {"kind": "compute#serialPortOutput", "contents": f"{self.cloud.find(name).name} login:\n"}

    @route("GET", ZONE + "/disks/(.+)")
    def disk(self, _, name):
        if name not in self.disks:
            raise Refusal("missing")
        return {"kind": "compute#disk", "name": name}

    @route("GET", "/compute/v1/projects/debian-cloud/global/images/family/debian-12")
    def family(self, _):
        return {"kind": "compute#image", "name": self.latest_image}

    @route("GET", "/compute/v1/projects/debian-cloud/global/images/(debian-12-v[0-9]+)")
    @route("GET", PROJECT + "/global/images/(debian)")
    @route("GET", PROJECT + "/global/networks/(default|n)")
    @route("GET", REGION + "/subnetworks/(s)")
    @route("GET", ZONE + "/acceleratorTypes/(nvidia-l4)")
    def reference(self, _, name):
        return {"name": name}

    @route("GET", PROJECT + "/zones/([^/]+)/machineTypes/(e2-small|e2-medium)")
    def machine_type(self, _, zone, name):
        check(zone == "europe-west1-b", f"Invalid value for field 'zone': '{zone}'. Unknown zone.")
        return {"kind": "compute#machineType", "name": name}

    @route("GET", REGION + "/targetPools/pool")
    def get_pool(self, _):
        return {"kind": "compute#targetPool", "name": "pool", "instances": self.pool}

    @route("POST", REGION + "/targetPools/pool/testIamPermissions")
    def permissions(self, request):
        return {"permissions": [it for it in request.json["permissions"] if it in self.pool_permissions]}

    @route("POST", REGION + "/targetPools/pool/addInstance")
    def add_to_pool(self, request):
        if "compute.targetPools.addInstance" not in self.pool_permissions:
            raise Refusal("forbidden", "Required 'compute.targetPools.addInstance' permission")
        [link] = [it["instance"] for it in request.json["instances"]]
        machine = self.cloud.find(link.split("/")[-1])
        if machine.state == "starting":
            raise Refusal("busy", "the instance is not ready")
        if "addInstance" not in self.failing:
            self.pool.append(link)
        return self.operation("addInstance", machine)
