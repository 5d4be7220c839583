"""Hetzner Cloud."""

import re

import schemas
from cloud import Refusal
from front import Front, Reply, check, route

STATUS = {"starting": "initializing", "running": "running", "stopping": "stopping", "stopped": "off", "deleting": "deleting"}
ERRORS = {
    "missing": (404, "not_found"),
    "invalid": (400, "invalid_input"),
    "conflict": (409, "uniqueness_error"),
    "locked": (423, "locked"),
    "quota": (403, "resource_limit_exceeded"),
    "capacity": (412, "resource_unavailable"),
    "throttled": (429, "rate_limit_exceeded"),
    "unauthorized": (401, "unauthorized"),
}
ACTION = {"id": 1, "command": "a", "status": "success", "progress": 100, "resources": [], "error": None}


def valid(labels):
    for text in [*labels, *filter(None, labels.values())]:
        check(re.fullmatch(r"[a-zA-Z0-9]([\w.-]{0,61}[a-zA-Z0-9])?", text, re.ASCII), "a label is not valid")
    return labels


class Hetzner(Front):
    KIND, CLASS, RATE, NUMBERED_PAGES = "hetzner", "B", 1, 50

    def properties(self):
        return {"server_type": "cx23", "image": "debian-12"}

    def all_properties(self):
        return {
            "location": "fsn1",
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
        schemas.check_openapi("hetzner/openapi.json", requests, "/v1")

    def error(self, kind, message):
        status, code = ERRORS[kind]
        return Reply(status, {"error": {"code": code, "message": message, "details": {}}})

    def shown(self, machine):
        address = {"id": 1, "blocked": False, "dns_ptr": []}
        return {
            "id": machine.number,
            "name": machine.name,
            "status": STATUS[machine.state],
            "labels": machine.tags or {},
            "location": {"id": 1, "name": "fsn1"},
            "private_net": [{"network": 1, "ip": machine.address, "alias_ips": [], "mac_address": "86:00:ff:2a:7d:e1"}],
            "public_net": {"ipv4": None, "ipv6": address | {"ip": "2001:db8::/64"}, "floating_ips": []},
        }

    def unlocked(self, number):
        machine = self.cloud.find(number=number)
        if machine.state not in ("running", "stopped"):
            raise Refusal("locked", "an action is running")
        return machine

    @route("POST", "/v1/servers")
    def create(self, request):
        self.cloud.refuse_if_short("quota", "capacity")
        body = request.json
        if self.cloud.named(body["name"]):
            raise Refusal("conflict", "server name is already used")
        machine = self.cloud.add(body["name"], body, valid(body.get("labels", {})), body.get("user_data"))
        return Reply(201, {"server": self.shown(machine), "action": ACTION, "next_actions": [], "root_password": None})

    @route("GET", "/v1/servers")
    def list(self, request):
        query = request.query
        found = [it for it in self.cloud.listed() if query.get("name", it.name) == it.name]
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
        return {"server": self.shown(self.cloud.find(number=number))}

    @route("PUT", r"/v1/servers/(\d+)")
    def update(self, request, number):
        return {"server": self.shown(self.cloud.change(self.cloud.find(number=number), tags=valid(request.json["labels"])))}

    @route("DELETE", r"/v1/servers/(\d+)")
    def delete(self, _, number):
        self.cloud.change(self.unlocked(number), "deleting")
        return {"action": ACTION}

    @route("POST", r"/v1/servers/(\d+)/actions/(poweron|shutdown|reset)")
    def act(self, _, number, action):
        self.cloud.change(self.unlocked(number), {"poweron": "starting", "shutdown": "stopping", "reset": "restarting"}[action])
        return Reply(201, {"action": ACTION})
