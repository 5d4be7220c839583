"""Hetzner Cloud, where a new server is off before it starts, and a deleted one vanishes before its action ends."""

import re
import time

import schemas
from cloud import Refusal
from front import Front, Reply, check, route

from .hetzner_catalog import SOLD_OUT

STATUS = {"starting": "initializing", "running": "running", "stopping": "stopping", "stopped": "off"}
ERRORS = {
    "missing": (404, "not_found"),
    "invalid": (400, "invalid_input"),
    "conflict": (409, "uniqueness_error"),
    "protected": (423, "protected"),
    "locked": (423, "locked"),
    "quota": (403, "resource_limit_exceeded"),
    "capacity": (412, "resource_unavailable"),
    "read-only": (403, "token_readonly"),
    "throttled": (429, "rate_limit_exceeded"),
    "unauthorized": (401, "unauthorized"),
}
# The action that fails, with its code and message.
FAILURES = {
    "capacity": ("create_server", "resource_unavailable", "error during placement"),
    "gone": ("create_server", "action_failed", "Action failed"),
    "off": ("start_server", "unknown_error", "server is locked"),
}


def valid(labels):
    """A key may have a prefix, as in `hcloud-ccm/service-uid`."""
    for text in [*(part for key in labels for part in key.split("/", 1)), *filter(None, labels.values())]:
        check(re.fullmatch(r"[a-zA-Z0-9]([\w.-]{0,61}[a-zA-Z0-9])?", text, re.ASCII), "a label is not valid")
    return labels


class Hetzner(Front):
    KIND, CLASS, RATE, NUMBERED_PAGES = "hetzner", "B", 1, 50
    LATE_FAILURES, DELETES_SLOWLY = ("capacity", "gone", "off"), True
    UNKNOWN_REFERENCES = ({"image": "nosuch"}, {"image": "404"}, {"server_type": "nosuch"}, {"location": "nosuch"}, {"networks": [1, 404]})

    def __init__(self, *args):
        super().__init__(*args)
        # The command and the server of each action.
        self.actions = []
        self.sold_out = set(SOLD_OUT)
        self.retired = set()

    def properties(self):
        return {"server_type": "cpx22", "image": "debian-12"}

    def all_properties(self):
        return {
            "location": "fsn1",
            "FallbackTypes": ["cpx32"],
            "name_prefix": "a",
            "ssh_keys": ["ops"],
            "networks": [1],
            "firewalls": [2],
            "placement_group": 3,
            "public_net": {"enable_ipv4": False},
        }

    def environment(self):
        return {"HCLOUD_TOKEN": self.secret, "HCLOUD_ENDPOINT": f"{self.url}/v1"}

    def check_requests(self, requests):
        # The description lacks the lists of actions, which the test with the SDK covers.
        requests = [it for it in requests if not re.fullmatch(r"/v1/servers(/\d+)?/actions", it.path)]
        token_checks = [it for it in requests if it.path == "/v1/locations"]
        schemas.check_openapi("hetzner/openapi-resources.json", token_checks, "/v1", only_reads=True)
        schemas.check_openapi("hetzner/openapi.json", [it for it in requests if it not in token_checks], "/v1")

    def error(self, kind, message):
        status, code = ERRORS[kind]
        return Reply(status, {"error": {"code": code, "message": message, "details": {}}})

    def shown(self, machine):
        is_built = machine.state == "starting" and time.monotonic() - machine.since > self.cloud.faults.boot / 2
        address = {"id": 1, "blocked": False, "dns_ptr": []}
        return {
            "id": machine.number,
            "name": machine.name,
            "status": "off" if is_built else STATUS[machine.state],
            "volumes": machine.document.get("volumes", []),
            "labels": machine.tags or {},
            "protection": dict.fromkeys(("delete", "rebuild"), bool(machine.document.get("protection"))),
            "location": {"id": 1, "name": "fsn1"},
            "private_net": [{"network": 1, "ip": machine.address, "alias_ips": [], "mac_address": "86:00:ff:2a:7d:e1"}],
            "public_net": {"ipv4": None, "ipv6": address | {"ip": "2001:db8::/64"}, "floating_ips": []},
        }

    def is_listing(self, request):
        return request.path == "/v1/servers" and request.query.get("page") == "1"

    def fail_late(self, machine):
        machine.state = "stopped"
        if machine.failure != "off":
            del self.cloud.machines[machine.number]

    def attach_foreign_disk(self, machine):
        """Deleting a server only detaches its volumes."""
        machine.document.setdefault("volumes", []).append(machine.number)

    def begin(self, command, machine):
        self.actions.append((command, machine))
        return self.action(None, len(self.actions))["action"]

    def server_with(self, number):
        if (machine := self.cloud.find(number=number)).state == "deleting":
            raise Refusal("missing", "server not found")
        return machine

    def unlocked(self, number):
        machine = self.server_with(number)
        if machine.state not in ("running", "stopped"):
            raise Refusal("locked", "an action is running")
        return machine

    @route("POST", "/v1/servers")
    def create(self, request):
        self.cloud.refuse_if_short("quota", "capacity")
        body = request.json
        if body["server_type"] in self.sold_out:
            raise Refusal("capacity", "error during placement")
        if self.cloud.named(body["name"]):
            raise Refusal("conflict", "server name is already used")
        machine = self.cloud.add(body["name"], body, valid(body.get("labels", {})), body.get("user_data"))
        first, second = self.begin("create_server", machine), self.begin("start_server", machine)
        return Reply(201, {"server": self.shown(machine), "action": first, "next_actions": [second], "root_password": None})

    @route("GET", "/v1/servers")
    def list(self, request):
        query = request.query
        found = [it for it in self.cloud.listed() if query.get("name", it.name) == it.name and it.state != "deleting"]
        page, size = int(query.get("page", 1)), min(int(query.get("per_page", 25)), 50)
        pagination = {
            "page": page,
            "per_page": size,
            "total_entries": len(found),
            "next_page": page + 1 if page * size < len(found) else None,
        }
        return {"servers": [self.shown(it) for it in found[(page - 1) * size :][:size]], "meta": {"pagination": pagination}}

    @route("GET", r"/v1/servers/(\d+)")
    def get(self, _, number):
        return {"server": self.shown(self.server_with(number))}

    @route("PUT", r"/v1/servers/(\d+)")
    def update(self, request, number):
        return {"server": self.shown(self.cloud.change(self.server_with(number), tags=valid(request.json["labels"])))}

    @route("DELETE", r"/v1/servers/(\d+)")
    def delete(self, _, number):
        if (machine := self.unlocked(number)).document.get("protection"):
            raise Refusal("protected", "server deletion is protected")
        return {"action": self.begin("delete_server", self.cloud.change(machine, "deleting"))}

    @route("POST", r"/v1/servers/(\d+)/actions/(poweron|shutdown|reset)")
    def act(self, _, number, action):
        self.cloud.change(self.unlocked(number), {"poweron": "starting", "shutdown": "stopping", "reset": "restarting"}[action])
        return Reply(201, {"action": self.begin("start_server" if action == "poweron" else f"{action}_server", self.server_with(number))})

    @route("GET", r"/v1/actions/(\d+)")
    def action(self, _, number):
        command, machine = self.actions[int(number) - 1]
        failed, code, message = FAILURES.get(machine.failure, [None] * 3)
        error = {"code": code, "message": message} if command == failed else None
        state = {"delete_server": "deleting", "shutdown_server": "stopping"}.get(command, "starting")
        status = "running" if machine.state == state and machine.number in self.cloud.machines else "error" if error else "success"
        resources = [{"id": machine.number, "type": "server"}]
        return {"action": {"id": int(number), "command": command, "status": status, "resources": resources, "error": error}}

    @route("GET", r"/v1/servers(?:/(\d+))?/actions")
    def list_actions(self, request, number):
        query, server = request.query, number and self.server_with(number)
        found = [self.action(None, at)["action"] for at, (_, it) in enumerate(self.actions, 1) if not server or it is server]
        found = [it for it in found if query.get("status", it["status"]) == it["status"]]
        return {"actions": found[:: -1 if query.get("sort") == "id:desc" else 1][: int(query.get("per_page", 25))]}

    @route("GET", r"/v1/(image|server_type|location|network)s(?:/(\d+))?")
    def reference(self, request, kind, number):
        if number == "404":
            raise Refusal("missing", f"{kind} not found")
        name = request.query.get("name")
        return {kind: {"id": int(number)}} if number else {f"{kind}s": [{"id": 1, "name": name}] * (name != "nosuch")}

    @route("DELETE", r"/v1/volumes/(\d+)")
    def delete_volume(self, _, number):
        self.cloud.lost_disks.append(number)
        return Reply(204)
