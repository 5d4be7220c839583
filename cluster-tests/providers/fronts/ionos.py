"""IONOS Cloud, which shows a server only once its creation has left the queue."""

import base64
import time

import ionoscloud
from cloud import TRANSITION, Refusal
from front import Front, Reply, check, route

API = "/cloudapi/v6"
CENTER = API + "/datacenters/dc"
STATES = {
    "starting": ("BUSY", "NOSTATE"),
    "running": ("AVAILABLE", "RUNNING"),
    "stopping": ("BUSY", "SHUTDOWN"),
    "stopped": ("INACTIVE", "SHUTOFF"),
    "deleting": ("BUSY", "RUNNING"),
}
ERRORS = {"missing": 404, "invalid": 422, "quota": 422, "throttled": 429, "unauthorized": 401}


def leaves(value, path=()):
    if isinstance(value, dict | list):
        return {it for key, inner in (value.items() if isinstance(value, dict) else enumerate(value)) for it in leaves(inner, (*path, key))}
    return {(path, value)}


class Ionos(Front):
    KIND, CLASS, NUMBERED_PAGES = "ionos", "C", 100

    def __init__(self, *args):
        super().__init__(*args)
        # The creations: when each leaves the queue, its server, and the reason of its failure.
        self.queue, self.delay = [], TRANSITION / 2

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
            model = client._ApiClient__deserialize(request.json, "Server" if request.method == "POST" else "VolumeProperties")
            assert leaves(request.json) <= leaves(client.sanitize_for_serialization(model))
        assert [it.method for it in bodies] == ["POST", "PATCH"]

    def error(self, kind, message):
        message = "The requested cores would exhaust your contract limit" if kind == "quota" else message
        return Reply(ERRORS[kind], {"httpStatus": ERRORS[kind], "messages": [{"errorCode": "100", "message": message}]})

    def shown(self, machine):
        state, power = STATES[machine.state]
        names = machine.tags or {"volumes": "disk", "nics": None}
        parts = {kind: {"items": [{"id": str(machine.number), "properties": {"name": name}}]} for kind, name in names.items()}
        parts["nics"]["items"][0]["properties"] |= {"lan": 1, "ips": [machine.address]}
        return {
            "id": str(machine.number),
            "metadata": {"state": state},
            "properties": {"name": machine.name, "vmState": power},
            "entities": parts,
        }

    def is_shown(self, machine):
        return time.monotonic() - machine.created > self.delay

    def server_with(self, number):
        if not self.is_shown(machine := self.cloud.find(number=number)):
            raise Refusal("missing")
        return machine

    def accepted(self, body=None, machine=None, failure=None):
        self.queue.append((time.monotonic() + self.delay, machine, failure))
        return Reply(202, body, {"Location": f"{self.url}{API}/requests/{len(self.queue) - 1}/status"})

    @route("POST", CENTER + "/servers")
    def create(self, request):
        self.cloud.refuse_if_short("quota")
        if self.cloud.faults.shortage:
            return self.accepted({"id": "0", "properties": {}}, failure="There are not enough resources in this location")
        body = request.json
        parts = {kind: body["entities"][kind]["items"][0]["properties"] for kind in ("volumes", "nics")}
        check(all(len(it.get("name", "")) <= 255 for it in parts.values()), "a name is too long")
        data = base64.b64decode(parts["volumes"].get("userData", "")).decode()
        machine = self.cloud.add(body["properties"]["name"], body, {kind: it.get("name") for kind, it in parts.items()}, data)
        return self.accepted(self.shown(machine), machine)

    @route("GET", API + r"/requests/(\d+)/status")
    def status(self, _, number):
        due, _, failure = self.queue[int(number)]
        return {"metadata": {"status": "QUEUED" if time.monotonic() < due else "FAILED" if failure else "DONE", "message": failure}}

    @route("GET", API + "/requests")
    def requests_in_queue(self, request):
        query = request.query
        found = [
            it
            for due, it, _ in self.queue
            if it and time.monotonic() < due and query["filter.body"] in it.name and query["filter.status"] == "QUEUED"
        ]
        targets = [[{"target": {"id": "0", "type": "volume"}}, {"target": {"id": str(it.number), "type": "server"}}] for it in found]
        return {"items": [{"properties": {}, "metadata": {"requestStatus": {"metadata": {"targets": it}}}} for it in targets]}

    @route("GET", CENTER + "/servers")
    def list(self, request):
        query = request.query
        found = [it for it in self.cloud.listed() if self.is_shown(it) and query.get("filter.name", "") in it.name]
        return {"items": [self.shown(it) for it in found[int(query.get("offset", 0)) :][: int(query.get("limit", 1000))]]}

    @route("GET", CENTER + r"/servers/(\d+)")
    def get(self, _, number):
        return self.shown(self.server_with(number))

    @route("PATCH", CENTER + r"/(?:servers/\d+/)?(volumes|nics)/(\d+)")
    def rename(self, request, kind, number):
        machine = self.server_with(number)
        self.cloud.change(machine, tags=machine.tags | {kind: request.json["name"]})
        return self.accepted({"id": number, "properties": request.json})

    @route("DELETE", CENTER + r"/servers/(\d+)")
    def delete(self, request, number):
        assert request.query.get("deleteVolumes", "").lower() == "true"
        self.cloud.change(self.server_with(number), "deleting")
        return self.accepted()

    @route("POST", CENTER + r"/servers/(\d+)/(start|stop|reboot)")
    def power(self, _, number, verb):
        self.cloud.change(self.server_with(number), {"start": "starting", "stop": "stopping", "reboot": "restarting"}[verb])
        return self.accepted()
