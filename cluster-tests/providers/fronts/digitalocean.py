"""DigitalOcean, which applies the tags of a new Droplet late, and omits GPU Droplets from the plain list."""

import re
import time
import uuid

import schemas
from cloud import TRANSITION, Refusal
from front import Front, Reply, check, route

STATUS = {"starting": "new", "running": "active", "stopping": "active", "stopped": "off", "deleting": "active", "archived": "archive"}
ERRORS = {
    "missing": (404, "not_found", None),
    "invalid": (422, "unprocessable_entity", None),
    "forbidden": (403, "forbidden", "You are not authorized to perform this operation"),
    "conflict": (422, "unprocessable_entity", "Droplet already has a pending event."),
    "duplicate": (409, "conflict", "duplicate name"),
    "quota": (422, "unprocessable_entity", "creating this/these droplet(s) will exceed your droplet limit"),
    "capacity": (422, "unprocessable_entity", "Size is not available in this region."),
    "throttled": (429, "too_many_requests", None),
    "unauthorized": (401, "Unauthorized", None),
}
REGIONS = ["fra1", "nyc3"]
SIZES = [
    {"slug": f"s-{cores}vcpu-{memory}gb", "available": True, "regions": REGIONS, "vcpus": cores, "memory": memory * 1024, "price_monthly": price}
    for cores, memory, price in [(1, 1, 6), (2, 2, 18), (2, 4, 24)]
]


def rules_of(firewall):
    """Each rule, with its sources or destinations."""
    sides = {"inbound_rules": "sources", "outbound_rules": "destinations"}
    return [(rule, rule[side]) for key, side in sides.items() for rule in firewall[key]]


def tag_lists(firewall):
    return [firewall["tags"], *(peers.get("tags", []) for _, peers in rules_of(firewall))]


class DigitalOcean(Front):
    KIND, CLASS, RATE, NUMBERED_PAGES = "digitalocean", "C", 5000 / 3600, 200
    LATE_FAILURES, DELETES_SLOWLY = ("error", "gone", "off"), True
    UNKNOWN_REFERENCES = ({"image": "nosuch"}, {"region": "fra9"}, {"size": "s-nosuch"}, {"vpc_uuid": "nosuch"})

    def __init__(self, *args):
        super().__init__(*args)
        # The first spelling of each tag, by its lower case.
        self.tags = {}
        # The Droplet of each creation's action, and the Droplets that stay visible after their end.
        self.actions, self.archive = {}, {}
        self.ssh_keys = [{"id": 5, "name": "ops", "public_key": "ssh-ed25519 A"}]
        self.has_key_scopes = self.has_firewall_scopes = True
        self.firewalls = {}
        # The Droplets whose root password DigitalOcean has sent by mail.
        self.mailed = []

    def properties(self):
        return {"region": "fra1", "size": "s-1vcpu-1gb", "image": "debian-12-x64"}

    def all_properties(self):
        flags = dict.fromkeys(["backups", "ipv6", "private_networking", "monitoring"], True)
        return flags | {
            "image": {"ID": 7},
            "NamePrefix": "a",
            "SSHKeyNames": ["ops"],
            "ssh_keys": ["3b:16"],
            "vpc_uuid": "v",
            "volumes": ["x"],
            "tags": ["Web"],
        }

    def options(self):
        return {"endpoint": self.url}

    def environment(self):
        return {"DIGITALOCEAN_TOKEN": self.secret}

    def check_requests(self, requests):
        schemas.check_openapi("digitalocean/openapi.json", requests)

    def is_change(self, request):
        """The tests of all providers count the changes of machines."""
        return super().is_change(request) and request.path != "/v2/account/keys"

    def is_listing(self, request):
        return request.query.get("type") == "gpus" and "name" not in request.query

    def fail_late(self, machine):
        super().fail_late(machine)
        if machine.failure == "error":
            machine.state, self.archive[machine.number] = "archived", self.cloud.machines.pop(machine.number)

    def attach_foreign_disk(self, machine):
        """Deleting a Droplet only detaches its volumes."""
        machine.document.setdefault("volumes", []).append(f"data-{machine.number}")

    def error(self, kind, message):
        status, code, own = ERRORS[kind]
        return Reply(status, {"id": code, "message": own or message})

    def shown(self, machine):
        networks = [{"type": "public", "ip_address": "203.0.113.9"}, {"type": "private", "ip_address": machine.address}]
        return {
            "id": machine.number,
            "name": machine.name,
            "status": STATUS[machine.state],
            "size_slug": machine.document.get("size", "s"),
            "volume_ids": machine.document.get("volumes", []),
            "region": {"slug": "fra1"},
            "networks": {"v4": networks if machine.state != "starting" else [], "v6": []},
            "tags": (machine.tags or []) if time.monotonic() - machine.created > TRANSITION / 2 else [],
        }

    def tag(self, name):
        check(re.fullmatch(r"[\w:-]{1,255}", name, re.ASCII), "the tag is not valid")
        return self.tags.setdefault(name.lower(), name)

    def known_tag(self, name):
        if name.lower() not in self.tags:
            raise Refusal("missing")
        return self.tag(name)

    def idle(self, number):
        machine = self.cloud.find(number=number)
        if machine.state not in ("running", "stopped"):
            raise Refusal("conflict")
        return machine

    @route("GET", "/v2/account")
    def account(self, _):
        return {"account": {"email": "me@example.com", "team": {"name": "Platform"}}}

    @route("GET", "/v2/account/keys")
    def keys(self, _):
        if not self.has_key_scopes:
            raise Refusal("forbidden")
        return {"ssh_keys": self.ssh_keys, "meta": {"total": len(self.ssh_keys)}}

    @route("POST", "/v2/account/keys")
    def add_key(self, request):
        key = request.json | {"id": 5 + len(self.ssh_keys)}
        check(all(it["public_key"] != key["public_key"] for it in self.ssh_keys), "SSH Key is already in use on your account")
        self.ssh_keys.append(key)
        return Reply(201, {"ssh_key": key})

    @route("POST", "/v2/droplets")
    def create(self, request):
        self.cloud.refuse_if_short("quota", "capacity")
        body = request.json
        if not body.get("ssh_keys"):
            check(str(body["image"]).startswith("ubuntu-"), "The image for this droplet does not use root passwords, please use an SSH key.")
            self.mailed.append(body["name"])
        machine = self.cloud.add(body["name"], body, [self.tag(it) for it in body.get("tags", [])], body.get("user_data"))
        self.actions[machine.number] = machine
        return Reply(202, {"droplet": self.shown(machine), "links": {"actions": [{"id": machine.number, "rel": "create"}]}})

    @route("GET", "/v2/droplets")
    def list(self, request):
        query, has_gpus = request.query, request.query.get("type") == "gpus"
        found = [
            it
            for it in [*self.cloud.listed(), *self.archive.values()]
            if it.document.get("size", "").startswith("gpu-") == has_gpus and query.get("name", it.name) == it.name
        ]
        size = min(int(query.get("per_page", 20)), 200)
        page = found[(int(query.get("page", 1)) - 1) * size :][:size]
        return {"droplets": [self.shown(it) for it in page], "links": {}, "meta": {"total": len(found)}}

    @route("GET", r"/v2/droplets/(\d+)")
    def get(self, _, number):
        return {"droplet": self.shown(self.archive.get(int(number)) or self.cloud.find(number=number))}

    @route("DELETE", r"/v2/droplets/(\d+)")
    def delete(self, _, number):
        self.cloud.change(self.idle(number), "deleting")
        return Reply(204)

    @route("POST", r"/v2/droplets/(\d+)/actions")
    def act(self, request, number):
        action = request.json["type"]
        self.cloud.change(self.idle(number), {"power_on": "starting", "shutdown": "stopping", "power_cycle": "restarting"}[action])
        return Reply(201, {"action": {"id": 1, "status": "in-progress", "type": action}})

    @route("POST", "/v2/tags")
    def create_tag(self, request):
        return Reply(201, {"tag": {"name": self.tag(request.json["name"])}})

    @route("GET", "/v2/tags/([^/]+)")
    def get_tag(self, _, name):
        name = self.known_tag(name)
        return {"tag": {"name": name, "resources": {"count": sum(name in (it.tags or []) for it in self.cloud.machines.values())}}}

    @route("DELETE", "/v2/tags/([^/]+)")
    def delete_tag(self, _, name):
        name = self.tags.pop(self.known_tag(name).lower())
        for machine in [it for it in self.cloud.machines.values() if name in (it.tags or [])]:
            self.cloud.change(machine, tags=[it for it in machine.tags if it != name])
        for tags in (it for firewall in self.firewalls.values() for it in tag_lists(firewall) if name in it):
            tags.remove(name)
        return Reply(204)

    @route("POST", "/v2/tags/([^/]+)/resources")
    @route("DELETE", "/v2/tags/([^/]+)/resources")
    def attach(self, request, name):
        name, machine = self.known_tag(name), self.cloud.find(number=request.json["resources"][0]["resource_id"])
        self.cloud.change(machine, tags=[it for it in machine.tags or [] if it != name] + [name] * (request.method == "POST"))
        return Reply(204)

    def firewalls_of(self, machine):
        return [it for it in self.firewalls.values() if set(it["tags"]) & set(self.shown(machine)["tags"])]

    def visible_firewalls(self):
        if not self.has_firewall_scopes:
            raise Refusal("forbidden")
        return self.firewalls

    def store_firewall(self, key, body):
        """An update resets every field that it lacks."""
        lists = {it: body.get(it) or [] for it in ("tags", "droplet_ids", "inbound_rules", "outbound_rules")}
        firewall = {"id": key, "name": body["name"], "status": "succeeded", "pending_changes": []} | lists
        if any(it["name"] == body["name"] and it["id"] != key for it in self.visible_firewalls().values()):
            raise Refusal("duplicate")
        check(re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9.-]{1,63}", body["name"]), "invalid name")
        check(1 <= len(rules_of(firewall)) <= 50 and len(firewall["tags"]) <= 5, "must have 1 to 50 rules, and no more than 5 tags")
        for rule, peers in rules_of(firewall):
            check(rule["protocol"] in ("tcp", "udp", "icmp") and re.fullmatch(r"\d+(-\d+)?", rule["ports"]), "invalid port range")
            check(any(peers.values()), "a rule needs a source or a destination")
            rule.setdefault("action", "allow")
        for name in (it for tags in tag_lists(firewall) for it in tags):
            check(name.lower() in self.tags, f"tag {name} does not exist")
        self.firewalls[key] = firewall
        return {"firewall": firewall | {"status": "waiting"}}

    @route("POST", "/v2/firewalls")
    def create_firewall(self, request):
        return Reply(202, self.store_firewall(str(uuid.uuid4()), request.json))

    @route("GET", "/v2/firewalls")
    def list_firewalls(self, request):
        found, size = [*self.visible_firewalls().values()], min(int(request.query.get("per_page", 20)), 200)
        return {"firewalls": found[(int(request.query.get("page", 1)) - 1) * size :][:size], "links": {}, "meta": {"total": len(found)}}

    @route("GET", "/v2/firewalls/([^/]+)")
    def get_firewall(self, _, key):
        if key not in self.visible_firewalls():
            raise Refusal("missing")
        return {"firewall": self.firewalls[key]}

    @route("PUT", "/v2/firewalls/([^/]+)")
    def update_firewall(self, request, key):
        self.get_firewall(request, key)
        return self.store_firewall(key, request.json)

    @route("DELETE", "/v2/firewalls/([^/]+)")
    def delete_firewall(self, request, key):
        self.get_firewall(request, key)
        del self.firewalls[key]
        return Reply(204)

    @route("GET", r"/v2/actions/(\d+)")
    def action(self, _, number):
        machine = self.actions[int(number)]
        status = "errored" if machine.failure else "in-progress" if machine.state == "starting" else "completed"
        return {"action": {"id": machine.number, "type": "create", "status": status}}

    @route("GET", r"/v2/droplets/(\d+)/actions")
    def list_actions(self, request, number):
        self.get(request, number)
        return {"actions": [self.action(request, number)["action"]], "meta": {"total": 1}}

    @route("GET", "/v2/(image|vpc)s/([^/]+)")
    def reference(self, _, kind, key):
        if key == "nosuch":
            raise Refusal("missing")
        return {kind: {"id": key}}

    @route("GET", "/v2/(regions|sizes)")
    def catalog(self, _, kind):
        items = [{"slug": it, "available": True} for it in REGIONS] if kind == "regions" else SIZES
        return {kind: items, "meta": {"total": len(items)}}

    @route("DELETE", "/v2/volumes/([^/]+)")
    @route("DELETE", r"/v2/droplets/(\d+)/destroy_with_associated_resources/dangerous")
    def delete_volume(self, _, key):
        self.cloud.lost_disks.append(key)
        return Reply(204)
