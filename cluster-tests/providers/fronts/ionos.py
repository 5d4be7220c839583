"""IONOS Cloud, which shows a server only once its creation has left the queue."""

import base64
import time
from dataclasses import dataclass, field
from uuid import uuid4

import ionoscloud
from cloud import TRANSITION, Refusal
from front import Front, Reply, check, route

API = "/cloudapi/v6"
CENTER = API + "/datacenters/[^/]+"
STATES = {
    "starting": ("BUSY", "NOSTATE"),
    "running": ("AVAILABLE", "RUNNING"),
    "stopping": ("BUSY", "SHUTDOWN"),
    "stopped": ("INACTIVE", "SHUTOFF"),
    "deleting": ("BUSY", "RUNNING"),
    "failed": ("AVAILABLE", "NOSTATE"),
}
NO_CAPACITY = "There are not enough resources in this location"
ERRORS = {"missing": 404, "invalid": 422, "quota": 422, "throttled": 429, "unauthorized": 401}


def leaves(value, path=()):
    if isinstance(value, dict | list):
        return {it for key, inner in (value.items() if isinstance(value, dict) else enumerate(value)) for it in leaves(inner, (*path, key))}
    return {(path, value)}


@dataclass
class Change:
    """A request in the queue. Its effect takes place when it leaves the queue."""

    request: object
    due: float
    effect: object = None
    targets: dict = field(default_factory=dict)
    failure: str | None = None
    new_machine: object = None


class Ionos(Front):
    KIND, CLASS, NUMBERED_PAGES = "ionos", "C", 100
    LATE_FAILURES, DELETES_SLOWLY = ("capacity", "error", "gone", "off"), True
    UNKNOWN_REFERENCES = ({"Image": "debian:1"}, {"Image": "nosuch"})

    def __init__(self, *args):
        super().__init__(*args)
        self.queue, self.delay = [], TRANSITION / 2
        # The volumes by ID, and the reason for which the queue fails their deletion.
        self.volumes, self.volume_failure = {}, None

    def properties(self):
        return {"Image": "debian:12"}

    def all_properties(self):
        return {
            "Image": "a-b",
            "FixedServerSize": "L",
            "Cores": 3,
            "DiskType": "HDD",
            "AvailabilityZone": "ZONE_1",
            "LAN": 2,
            "Password": "a",
            "SSHKey": "b",
        }

    def options(self):
        return {"datacenter": "dc"}

    def environment(self):
        return {"IONOS_TOKEN": self.secret, "IONOS_API_URL": self.url + API}

    def check_requests(self, requests):
        """The SDK's models drop what they do not know, add defaults, and refuse values that are not allowed."""
        client, bodies = ionoscloud.ApiClient(), [it for it in requests if it.body]
        for request in bodies:
            patched = "VolumeProperties" if "/volumes/" in request.path else "ServerProperties"
            model = client._ApiClient__deserialize(request.json, "Server" if request.method == "POST" else patched)
            assert leaves(request.json) <= leaves(client.sanitize_for_serialization(model))
        assert [it.method for it in bodies] == ["POST", "PATCH", "PATCH"]

    def error(self, kind, message):
        message = "The requested cores would exhaust your contract limit" if kind == "quota" else message
        return Reply(ERRORS[kind], {"httpStatus": ERRORS[kind], "messages": [{"errorCode": "100", "message": message}]})

    def is_listing(self, request):
        return request.query.get("offset") == "0"

    def admit(self, request):
        for change in [it for it in self.queue if it.effect and not it.failure and it.due < time.monotonic()]:
            change.effect()
            change.effect = None
        super().admit(request)

    def fail_late(self, machine):
        """A creation is not atomic: it can leave nothing, only the volume, or both parts, joined or not."""
        creation = next(it for it in self.queue if it.new_machine is machine)
        creation.failure = NO_CAPACITY if machine.failure == "capacity" else "An error occurred during provisioning"
        super().fail_late(machine)
        if machine.failure == "capacity":
            del self.cloud.machines[machine.number], self.volumes[str(machine.number)]
        elif machine.failure != "off":
            self.volumes[str(machine.number)]["server"] = None

    def attach_foreign_disk(self, machine, name="infrakit data"):
        self.volumes[f"data-{uuid4()}"] = {"name": name, "server": machine.number}

    def leftovers(self):
        with self.cloud.lock:
            return [key for key in self.volumes if key.isdigit() and int(key) not in self.cloud.machines]

    def volumes_of(self, machine):
        """The order is not defined, so the boot volume comes last."""
        return [key for key, it in reversed(self.volumes.items()) if it["server"] == machine.number]

    def remove_volume(self, key):
        if self.volumes.pop(key, None) and not key.isdigit():
            self.cloud.lost_disks.append(key)

    def shown(self, machine):
        (state, power), key = STATES[machine.state], str(machine.number)
        volumes = self.volumes_of(machine)
        interface = {"id": key, "properties": {"name": machine.tags, "lan": 1, "ips": [machine.address]}}
        return {
            "id": key,
            "metadata": {"state": state},
            "properties": {"name": machine.name, "vmState": power, "bootVolume": {"id": key} if key in volumes else None},
            "entities": {"volumes": {"items": [self.volume(None, it) for it in volumes]}, "nics": {"items": [interface]}},
        }

    def is_shown(self, machine):
        return time.monotonic() - machine.created > self.delay

    def server_with(self, number):
        if not self.is_shown(machine := self.cloud.find(number=number)):
            raise Refusal("missing")
        return machine

    def accepted(self, request, body=None, **change):
        self.queue.append(Change(request, time.monotonic() + self.delay, **change))
        return Reply(202, body, {"Location": f"{self.url}{API}/requests/{len(self.queue) - 1}/status"})

    def status_of(self, change):
        status = "RUNNING" if change.new_machine and change.new_machine.state == "starting" else "DONE"
        status = "QUEUED" if time.monotonic() < change.due else "FAILED" if change.failure else status
        targets = [{"target": {"id": key, "type": kind}} for kind, key in change.targets.items()]
        return {"metadata": {"status": status, "message": change.failure, "targets": targets}}

    @route("GET", API + "/(?:datacenters|images|snapshots)/([^/]+)")
    def reference(self, _, key):
        if key == "nosuch":
            raise Refusal("missing", "Resource does not exist")
        return {"id": key, "properties": {"location": "de/fra"}}

    @route("GET", API + "/locations/de/fra")
    def location(self, _):
        return {"id": "de/fra", "properties": {"imageAliases": ["debian:12", "debian:13", "debian:latest", "ubuntu:24.04"]}}

    @route("POST", CENTER + "/servers")
    def create(self, request):
        self.cloud.refuse_if_short("quota")
        if self.cloud.faults.shortage:
            return self.accepted(request, {"id": "0", "properties": {}}, targets={"server": "0"}, failure=NO_CAPACITY)
        body = request.json
        volume, interface = (body["entities"][kind]["items"][0]["properties"] for kind in ("volumes", "nics"))
        check(all(len(it.get("name", "")) <= 255 for it in (volume, interface)), "a name is too long")
        data = base64.b64decode(volume.get("userData", "")).decode()
        machine = self.cloud.add(body["properties"]["name"], body, interface.get("name"), data)
        self.volumes[key := str(machine.number)] = {"name": volume.get("name"), "server": machine.number}
        return self.accepted(request, self.shown(machine), targets={"volume": key, "server": key}, new_machine=machine)

    @route("GET", API + r"/requests/(\d+)/status")
    def status(self, _, number):
        return self.status_of(self.queue[int(number)])

    @route("GET", API + "/requests")
    def requests_in_queue(self, request):
        query = request.query
        found = [(it.request, self.status_of(it)) for it in self.queue if query["filter.body"].encode() in it.request.body]
        return {
            "items": [
                {"properties": {"url": self.url + it.path, "body": it.body.decode()}, "metadata": {"requestStatus": status}}
                for it, status in found
                if status["metadata"]["status"] == query["filter.status"] and query.get("filter.method", "") in it.method
            ]
        }

    @route("GET", CENTER + "/servers")
    def list(self, request):
        query = request.query
        found = [it for it in self.cloud.listed() if self.is_shown(it) and query.get("filter.name", "") in it.name]
        return {"items": [self.shown(it) for it in found[int(query.get("offset", 0)) :][: int(query.get("limit", 1000))]]}

    @route("GET", CENTER + r"/servers/(\d+)")
    def get(self, _, number):
        return self.shown(self.server_with(number))

    @route("GET", CENTER + "/volumes/([^/]+)")
    def volume(self, _, key):
        if key not in self.volumes:
            raise Refusal("missing", "Resource does not exist")
        server = self.volumes[key]["server"]
        return {"id": key, "properties": {"name": self.volumes[key]["name"], "bootServer": server and str(server)}}

    @route("PATCH", CENTER + "/volumes/([^/]+)")
    def rename_volume(self, request, key):
        self.volume(request, key)
        self.cloud.change(self.server_with(self.volumes[key]["server"]))
        self.volumes[key] |= request.json
        return self.accepted(request, self.volume(request, key))

    @route("PATCH", CENTER + r"/servers/(\d+)/nics/\d+")
    def rename_interface(self, request, number):
        self.cloud.change(self.server_with(number), tags=request.json["name"])
        return self.accepted(request, {"id": number, "properties": request.json})

    @route("PATCH", CENTER + r"/servers/(\d+)")
    def rename(self, request, number):
        machine = self.server_with(number)
        return self.accepted(request, self.shown(machine), effect=lambda: self.cloud.change(machine, name=request.json["name"]))

    @route("DELETE", CENTER + "/volumes/([^/]+)")
    def delete_volume(self, request, key):
        self.volume(request, key)
        return self.accepted(request, effect=lambda: self.remove_volume(key), failure=self.volume_failure)

    @route("DELETE", CENTER + r"/servers/(\d+)")
    def delete(self, request, number):
        machine = self.cloud.change(self.server_with(number), "deleting")
        with_volumes = request.query.get("deleteVolumes", "").lower() == "true"
        return self.accepted(request, effect=lambda: [self.remove_volume(it) for it in self.volumes_of(machine) if with_volumes])

    @route("POST", CENTER + r"/servers/(\d+)/(start|stop|reboot)")
    def power(self, request, number, verb):
        self.cloud.change(self.server_with(number), {"start": "starting", "stop": "stopping", "reboot": "restarting"}[verb])
        return self.accepted(request)
