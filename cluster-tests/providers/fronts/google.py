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

ZONE = "/compute/v1/projects/test/zones/europe-west1-b"
STATUS = {"starting": "PROVISIONING", "running": "RUNNING", "stopping": "STOPPING", "stopped": "TERMINATED", "deleting": "STOPPING"}
ERRORS = {
    "missing": (404, "notFound"),
    "conflict": (409, "alreadyExists"),
    "outdated": (412, "conditionNotMet"),
    "invalid": (400, "invalid"),
    "throttled": (403, "rateLimitExceeded"),
    "unauthorized": (401, "authError"),
}
LATE_ERRORS = {"quota": "QUOTA_EXCEEDED", "capacity": "ZONE_RESOURCE_POOL_EXHAUSTED_WITH_DETAILS"}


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
    HAS_CONSOLE = HAS_SESSIONS = True

    def __init__(self, *args):
        super().__init__(*args)
        self.operations, self.disks, self.pool, self.latest_image = {}, {}, [], "debian-12-v1"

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

    def error(self, kind, message):
        status, reason = ERRORS[kind]
        return Reply(status, {"error": {"code": status, "message": message, "errors": [{"reason": reason, "message": message}]}})

    @route("POST", "/token", is_login=True)
    def token(self, request):
        form = request.form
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

    def operation(self, kind, name=None, error=None):
        name = name or f"operation-{len(self.operations)}"
        self.operations[name] = time.monotonic() + TRANSITION, kind, error
        return self.get_operation(None, name)

    @route("GET", ZONE + "/operations/(.+)")
    def get_operation(self, _, name):
        due, kind, error = self.operations[name]
        operation = {"kind": "compute#operation", "name": name, "operationType": kind, "status": "RUNNING"}
        if time.monotonic() > due:
            operation |= {"status": "DONE"} | ({"error": {"errors": [{"code": error, "message": "it cannot be done"}]}} if error else {})
        return operation

    def shown(self, machine):
        document = machine.document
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
            return self.get_operation(request, request_id)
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
        self.cloud.add(body["name"], body, items, data, "deleting" if shortage else "starting")
        for disk in [it["initializeParams"] for it in body["disks"] if "initializeParams" in it and it.get("autoDelete") is False]:
            check(disk["diskName"] not in self.disks, "the disk already exists")
            self.disks[disk["diskName"]] = disk
        return self.operation("insert", request_id, LATE_ERRORS.get(shortage))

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
        self.cloud.change(self.cloud.find(name), "deleting")
        return self.operation("delete")

    @route("POST", ZONE + "/instances/([^/]+)/(start|stop|reset)")
    def power(self, _, name, verb):
        self.cloud.change(self.cloud.find(name), {"start": "starting", "stop": "stopping", "reset": "restarting"}[verb])
        return self.operation(verb)

    @route("POST", ZONE + "/instances/([^/]+)/setMetadata")
    def set_metadata(self, request, name):
        machine = self.cloud.find(name)
        if request.json["fingerprint"] != self.shown(machine)["metadata"]["fingerprint"]:
            raise Refusal("outdated", "the fingerprint is outdated")
        self.cloud.change(machine, tags=request.json["items"])
        return self.operation("setMetadata")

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

    @route("GET", "/compute/v1/projects/test/regions/europe-west1/targetPools/pool")
    def get_pool(self, _):
        return {"kind": "compute#targetPool", "name": "pool"}

    @route("POST", "/compute/v1/projects/test/regions/europe-west1/targetPools/pool/addInstance")
    def add_to_pool(self, request):
        self.pool += [it["instance"] for it in request.json["instances"]]
        return self.operation("addInstance")
