"""Keystone and Nova, after Nova's source. Nova accepts a server before it looks for a host, and reports failures as the status ERROR."""

import base64
import re
import uuid

from cloud import Refusal
from front import Front, Reply, check, route

# The status and the task.
STATES = {
    "starting": ("BUILD", "spawning"),
    "running": ("ACTIVE", None),
    "stopping": ("ACTIVE", "powering-off"),
    "stopped": ("SHUTOFF", None),
    "deleting": ("ACTIVE", "deleting"),
    "failed": ("ERROR", None),
    "paused": ("PAUSED", None),
    "reclaimable": ("SOFT_DELETED", None),
}
FAULTS = {
    "capacity": "No valid host was found. There are not enough hosts available.",
    "error": "Build of instance aborted: Failed to allocate the network(s), not rescheduling.",
}
ERRORS = {
    "missing": (404, "itemNotFound"),
    "invalid": (400, "badRequest"),
    "conflict": (409, "conflictingRequest"),
    "version": (406, "computeFault"),
    "quota": (403, "forbidden"),
    "throttled": (429, "overLimit"),
    "unauthorized": (401, "error"),
}
IMAGE = {"id": str(uuid.UUID(int=1 << 100)), "name": "debian-12"}
NETWORKS = {str(uuid.UUID(int=2 << 100)): "private", str(uuid.UUID(int=3 << 100)): "backup"}
SERVER = "/v2.1/servers/([0-9a-f-]{36})"


def id_of(machine):
    return str(uuid.UUID(int=machine.number))


def is_foreign(volume):
    return volume["id"].startswith("data-")


def valid(metadata):
    for key, value in metadata.items():
        check(re.fullmatch(r"[a-zA-Z0-9_:. -]{1,255}", key) and len(value) <= 255, "Invalid input for field/attribute metadata.")
    return metadata


class OpenStack(Front):
    KIND, CLASS, HAS_SESSIONS, HAS_CONSOLE = "openstack", "C", True, True
    MAX_VERSION = "compute 2.96"
    LATE_FAILURES, DELETES_SLOWLY = ("capacity", "error", "gone"), True
    UNKNOWN_REFERENCES = (
        {"Image": "nosuch"},
        {"Image": str(uuid.UUID(int=0))},
        {"Flavor": "nosuch"},
        {"Networks": ["private", "nosuch"]},
        {"KeyName": "nosuch"},
        {"AvailabilityZone": "nosuch"},
    )

    def __init__(self, *args):
        super().__init__(*args)
        self.is_cell_down, self.kept_boot_volumes = False, []

    def properties(self):
        return {"Image": "debian-12", "Flavor": "m1.small", "Networks": ["private"], "BootVolumeSize": 10, "AvailabilityZone": "nova"}

    def environment(self):
        return {"OS_AUTH_URL": f"{self.url}/v3", "OS_USERNAME": "ops", "OS_PASSWORD": self.secret, "OS_PROJECT_NAME": "test"}

    def is_authorized(self, request):
        return request.headers.get("X-Auth-Token") in self.tickets

    def is_listing(self, request):
        return request.path == "/v2.1/servers/detail" and not request.query

    def error(self, kind, message):
        status, name = ERRORS[kind]
        message = "Quota exceeded for cores: Requested 1, but already used 20 of 20 cores" if kind == "quota" else message
        return Reply(status, {name: {"code": status, "message": message}})

    def attach_foreign_disk(self, machine):
        volumes = machine.document["volumes"]
        volumes.append({"id": f"data-{machine.number}-{len(volumes)}", "delete_on_termination": True})

    def leftovers(self):
        return self.kept_boot_volumes

    def server_with(self, server_id):
        return self.cloud.find(number=uuid.UUID(server_id).int)

    def unlocked(self, server_id, *states):
        machine = self.server_with(server_id)
        if machine.document.get("locked"):
            raise Refusal("conflict", f"Instance {server_id} is locked")
        if states and machine.state not in states:
            raise Refusal("conflict", f"Cannot change instance {server_id} while it is {machine.state}")
        return machine

    def shown(self, machine):
        if self.is_cell_down:
            return {"id": id_of(machine), "status": "UNKNOWN"}
        document, addresses = machine.document, {}
        status, task = machine.state == "starting" and document.get("transition") or STATES[machine.state]
        # In the order of the interfaces.
        for network in document.get("networks", []) * (status not in ("BUILD", "ERROR")):
            name = NETWORKS[network["uuid"]]
            address = network.get("fixed_ip", machine.address if name == "private" else "192.168.9.5")
            addresses[name] = [{"addr": address, "version": 4, "OS-EXT-IPS:type": "fixed"}]
        return {
            "id": id_of(machine),
            "name": machine.name,
            "status": status,
            "created": "2026-01-01T00:00:00Z",
            "metadata": machine.tags or {},
            "hostId": "" if "capacity" in (machine.fate, machine.failure) else "host",
            "image": {"id": document["imageRef"]} if "imageRef" in document else "",
            "flavor": {"original_name": "m1.small"},
            "addresses": addresses,
            "OS-EXT-STS:task_state": task,
            "OS-EXT-AZ:availability_zone": "nova",
            "os-extended-volumes:volumes_attached": document.get("volumes", []),
        } | ({"fault": {"code": 500, "message": FAULTS.get(machine.failure, machine.failure)}} if status == "ERROR" else {})

    def token(self):
        endpoint = {"interface": "public", "region_id": "one", "url": f"{self.url}/v2.1"}
        return {"token": {"catalog": [{"type": "compute", "endpoints": [endpoint]}]}}

    @route("POST", "/v3/auth/tokens", is_login=True)
    def login(self, request):
        self.cloud.counts["logins"] += 1
        auth = request.json["auth"]
        is_valid = auth["identity"]["password"]["user"]["password"] == self.secret and auth["scope"]["project"].get("name") == "test"
        return Reply(201, self.token(), {"X-Subject-Token": self.new_ticket(is_valid)})

    @route("GET", "/v2.1/(images|os-networks)(?:/(.+))?")
    def proxy(self, request, kind, image):
        if request.headers["OpenStack-API-Version"] > "compute 2.35" or image not in (None, IMAGE["id"]):
            raise Refusal("missing", "The resource could not be found.")
        if kind == "os-networks":
            return {"networks": [{"id": key, "label": name} for key, name in NETWORKS.items()]}
        return {"image": IMAGE} if image else {"images": [IMAGE] * (request.query["name"] == IMAGE["name"])}

    @route("GET", "/v2.1/flavors")
    def flavors(self, _):
        return {"flavors": [{"id": "2", "name": "m1.small"}]}

    @route("GET", "/v2.1/os-keypairs")
    def key_pairs(self, _):
        return {"keypairs": [{"keypair": {"name": "ops"}}]}

    @route("GET", "/v2.1/os-availability-zone")
    def zones(self, _):
        return {"availabilityZoneInfo": [{"zoneName": "nova", "zoneState": {"available": True}, "hosts": None}]}

    @route("POST", "/v2.1/servers")
    def create(self, request):
        body = request.json["server"]
        if body["networks"] == "auto":
            raise Refusal("conflict", "Multiple possible networks found, use a Network ID to be more specific.")
        used = [it.get("fixed_ip") for other in self.cloud.own() for it in other.document["networks"]]
        check(body["networks"][0].get("fixed_ip", "") not in used, "Fixed IP address is already in use on instance.")
        check(body["flavorRef"] == "2" and None not in body.values() and len(body.get("user_data", "")) <= 65535, "Invalid input.")
        self.cloud.refuse_if_short("quota")
        disks = body.get("block_device_mapping_v2", [])
        body["volumes"] = [{"id": "boot", "delete_on_termination": it.get("delete_on_termination", False)} for it in disks]
        machine = self.cloud.add(body["name"], body, valid(body["metadata"]), base64.b64decode(body.get("user_data", "")).decode())
        if self.cloud.faults.shortage == "capacity":
            machine.fate = "capacity"
        return Reply(202, {"server": {"id": id_of(machine), "adminPass": "generated"}})

    @route("GET", "/v2.1/servers/detail")
    def list(self, request):
        """The newest come first, and every full page links to another. Any parameter hides the servers of an unreachable cell."""
        query, size = request.query, self.cloud.faults.page_size
        below = uuid.UUID(query.get("marker", "f" * 32)).int
        found = [it for it in reversed(self.cloud.listed()) if it.number < below and re.search(query.get("name", ""), it.name)]
        page = [] if self.is_cell_down and query else [self.shown(it) for it in found if it.state != "reclaimable"][:size]
        if len(page) < size:
            return {"servers": page}
        return {"servers": page, "servers_links": [{"rel": "next", "href": f"{self.url}/behind-a-proxy?marker={page[-1]['id']}"}]}

    @route("GET", SERVER)
    def get(self, _, server_id):
        return {"server": self.shown(self.server_with(server_id))}

    @route("POST", SERVER + "/metadata")
    def update(self, request, server_id):
        machine = self.unlocked(server_id, "running", "stopping", "stopped", "paused")
        return {"metadata": self.cloud.change(machine, tags=(machine.tags or {}) | valid(request.json["metadata"])).tags}

    @route("GET", SERVER + "/os-volume_attachments")
    def attachments(self, _, server_id):
        """Nova promises no order."""
        document = self.server_with(server_id).document
        volumes = enumerate(document["volumes"], ord("b" if "imageRef" in document else "a"))
        return {"volumeAttachments": [{"volumeId": it["id"], "device": f"/dev/vd{chr(letter)}"} for letter, it in volumes][::-1]}

    @route("PUT", SERVER + "/os-volume_attachments/(.+)")
    def update_attachment(self, request, server_id, volume_id):
        version, wanted = request.headers["OpenStack-API-Version"], request.json["volumeAttachment"]
        if version > self.MAX_VERSION:
            raise Refusal("version", f"Version {version.split()[1]} is not supported by the API.")
        check(version >= "compute 2.85" and wanted["volumeId"] == volume_id, "Invalid input for field/attribute volumeAttachment.")
        [volume] = [it for it in self.server_with(server_id).document["volumes"] if it["id"] == volume_id]
        volume["delete_on_termination"] = wanted["delete_on_termination"]
        return Reply(202)

    @route("GET", SERVER + "/os-instance-actions")
    def actions(self, _, server_id):
        attached = [{"action": "attach_volume"} for it in self.server_with(server_id).document["volumes"] if is_foreign(it)]
        return {"instanceActions": [*attached, {"action": "create"}]}

    @route("DELETE", SERVER)
    def delete(self, _, server_id):
        machine = self.unlocked(server_id)
        self.cloud.change(machine, machine.document.get("after_delete", "deleting"))
        volumes = machine.document.get("volumes", [])
        self.kept_boot_volumes += [it for it in volumes if not is_foreign(it) and not it["delete_on_termination"]]
        self.cloud.lost_disks += [it for it in volumes if is_foreign(it) and it["delete_on_termination"]]
        return Reply(204)

    @route("POST", SERVER + "/action")
    def act(self, request, server_id):
        [(action, arguments)] = request.json.items()
        if action == "os-getConsoleOutput":
            return {"output": f"{self.server_with(server_id).name} login:\n"}
        allowed, state, transition = {
            "os-start": (["stopped"], "starting", ("SHUTOFF", "powering-on")),
            "os-stop": (["running", "failed"], "stopping", None),
            "unpause": (["paused"], "starting", ("PAUSED", "unpausing")),
            "SOFT": (["running"], "restarting", ("REBOOT", "rebooting")),
            "HARD": (["running", "stopped", "paused", "failed"], "restarting", ("HARD_REBOOT", "rebooting_hard")),
        }[arguments["type"] if action == "reboot" else action]
        self.cloud.change(self.unlocked(server_id, *allowed), state).document["transition"] = transition
        return Reply(202)
