"""A whole project of Hetzner Cloud: servers, and the resources that they refer to.

An action takes effect only when it ends, locks its resource until then, and can fail. Public addresses are loopback addresses.
"""

import base64
import copy
import hashlib
import ipaddress
import itertools
import re
import time

import schemas
from cloud import TRANSITION, Refusal
from front import Reply, check, route

from .hetzner import ERRORS, Hetzner, valid
from .hetzner_catalog import CATALOG, CREATED, DEPRECATION

COLLECTIONS = ("networks", "firewalls", "placement_groups", "ssh_keys", "volumes", "load_balancers")
RESOURCES = f"/v1/({'|'.join(COLLECTIONS)})"
WITH_ACTIONS = "/v1/(firewalls|volumes|load_balancers)"
UNPROTECTED = {"protection": {"delete": False}}


def refuse_if(condition, code):
    if condition:
        raise Refusal(code, code.replace("_", " "))


def pick(items, reference, what):
    found = [it for it in items if str(reference) in (str(it["id"]), it["name"])]
    check(found, f"{what} {reference} not found")
    return found[0]


def is_selected(labels, selector):
    terms = [it.partition("=") for it in selector.split(",") if it]
    return all(labels.get(key) == value if sign else key in labels for key, sign, value in terms)


def page_of(collection, items, query):
    filters = {key: query[key] for key in ("name", "type", "architecture", "status") if key in query}
    found = [it for it in items if filters.items() <= it.items() and is_selected(it.get("labels"), query.get("label_selector", ""))]
    found.sort(key=lambda it: it["id"], reverse=query.get("sort") == "id:desc")
    page, size = int(query.get("page", 1)), min(int(query.get("per_page", 25)), 50)
    pagination = {"page": page, "per_page": size, "total_entries": len(found), "next_page": page + 1 if page * size < len(found) else None}
    return {collection: found[(page - 1) * size :][:size], "meta": {"pagination": pagination}}


def cidr(text):
    check("/" in text, f"{text} is not a range")
    try:
        return ipaddress.ip_network(text)
    except ValueError as error:
        raise Refusal("invalid", str(error)) from error


def stored_rules(rules):
    """The API fills in the absent fields, and has its own spelling and order of ranges."""
    check(len(rules) <= 50, "too many rules")
    for rule in rules:
        check(bool(rule.get("port")) == (rule["protocol"] in ("tcp", "udp")), "only tcp and udp have a port, and need one")
        check(rule.get("source_ips" if rule["direction"] == "in" else "destination_ips"), "a rule needs a range")
    sides = ("source_ips", "destination_ips")
    return [
        {"port": None, "description": None} | rule | {side: [str(cidr(it)) for it in reversed(rule.get(side, []))] for side in sides}
        for rule in rules
    ]


def stored_service(service):
    health = service["health_check"]
    check(1 <= health["retries"] <= 5 and 3 <= health["interval"] <= 60, "invalid input in field 'health_check'")
    check(1 <= health["timeout"] <= health["interval"], "invalid input in field 'health_check'")
    check((service["protocol"] == "https") == bool(service.get("http", {}).get("certificates")), "only https has certificates")
    if health["protocol"] == "http":
        health["http"] = {"response": "", "status_codes": ["2??", "3??"], "tls": False} | health["http"]
    if service["protocol"] != "tcp":
        defaults = {"certificates": [], "cookie_lifetime": 300, "cookie_name": "HCLBSTICKY", "redirect_http": False}
        service["http"] = defaults | {"sticky_sessions": False} | service.get("http", {})
    return service


def same_targets(balancer, target):
    return [it for it in balancer["targets"] if it.get(target["type"]) == target[target["type"]]]


class HetznerProject(Hetzner):
    def __init__(self, *args):
        super().__init__(*args)
        self.resources, self.created_at = {it: {} for it in COLLECTIONS}, {}
        self.resource_ids, self.resource_actions, self.pending = (itertools.count(1001), {}, [])
        # How long an action takes, and the commands that fail. With "gone", the failure removes the resource.
        self.action_time, self.failing = TRANSITION, {}
        # The servers whose root password Hetzner has sent by mail, and those that fail the load balancers' checks.
        self.mailed, self.unhealthy = [], set()

    def public_address(self, number):
        return f"127.77.{number >> 8}.{number & 255}"

    def private_address(self, network):
        used = {it.document["private_ip"] for it in self.servers_with("networks", network["id"])}
        used |= {net["ip"] for it in self.resources["load_balancers"].values() for net in it["private_net"]}
        subnet = network["subnets"][0]
        return next(str(it) for it in cidr(subnet["ip_range"]).hosts() if str(it) not in {*used, subnet["gateway"]})

    def inbound_rules(self, machine):
        """The rules for a server's public interface. None if it has no firewall, so that everything is allowed."""
        firewalls = [self.resources["firewalls"][it["firewall"]] for it in machine.document.get("firewalls", [])]
        return [rule for it in firewalls for rule in it["rules"] if rule["direction"] == "in"] if firewalls else None

    def backends(self, balancer):
        return [machine for target in balancer["targets"] for machine in self.servers_of(target)]

    def inventory(self):
        with self.cloud.lock:
            names = {collection: sorted(it["name"] for it in items.values()) for collection, items in self.resources.items()}
            return names | {"servers": sorted(it.name for it in self.cloud.own())}

    def servers_with(self, field, value):
        return [it for it in self.cloud.machines.values() if value in it.document.get(field, [])]

    def servers_of(self, target):
        machines = [it for it in self.cloud.machines.values() if it.state != "deleting"]
        if target["type"] == "label_selector":
            return [it for it in machines if is_selected(it.tags or {}, target["label_selector"]["selector"])]
        return [it for it in machines if target.get("server") == {"id": it.number}]

    def check_requests(self, requests):
        """Also checks the resources as the fake shows them."""
        for_servers = [it for it in requests if re.match("/v1/(servers|actions)", it.path)]
        if any(it.body for it in for_servers):
            super().check_requests(for_servers)
        # The description lacks the list of prices.
        others = [it for it in requests if it not in for_servers and it.path != "/v1/pricing"]
        schemas.check_openapi("hetzner/openapi-resources.json", others, "/v1")
        document = schemas.load("hetzner/openapi-resources.json")
        shown = {name: [self.view(name, it) for it in items.values()] for name, items in self.resources.items()}
        for name, items in (shown | {it: CATALOG[it] for it in ("locations", "server_types", "images")}).items():
            schema = document["paths"][f"/{name}/{{id}}"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
            for item in items:
                schemas.validate(document, schema, {name[:-1]: item})

    def error(self, kind, message):
        return super().error(kind, message) if kind in ERRORS else Reply(422, {"error": {"code": kind, "message": message, "details": {}}})

    def admit(self, request):
        while self.pending and self.pending[0][0] + self.action_time <= time.monotonic():
            _, action, effect = self.pending.pop(0)
            failure, [resource] = (self.failing.get(action["command"]), action["resources"])
            error = failure and {"code": "action_failed", "message": "Action failed"}
            action.update(status="error" if failure else "success", error=error, progress=100, finished=CREATED)
            if failure == "gone":
                del self.resources[f"{resource['type']}s"][resource["id"]]
            elif not failure:
                effect()
        super().admit(request)

    def start(self, command, kind, item, effect=lambda: None):
        number = 1_000_000 + len(self.resource_actions)
        action = {"id": number, "command": command, "status": "running", "resources": [{"id": item["id"], "type": kind}]}
        action |= {"error": None, "progress": 0, "started": CREATED, "finished": None}
        self.resource_actions[number] = action
        self.pending.append((time.monotonic(), action, effect))
        return dict(action)

    def resource(self, collection, number):
        if int(number) not in self.resources[collection]:
            raise Refusal("missing", f"{collection[:-1]} not found")
        return self.resources[collection][int(number)]

    def idle(self, collection, number):
        refuse_if(any(action["resources"][0]["id"] == int(number) for _, action, _ in self.pending), "locked")
        return self.resource(collection, number)

    def view(self, collection, item):
        """A resource with its users. A server counts until its deletion has ended."""
        item, number = copy.deepcopy(item), item["id"]
        if collection == "networks":
            item["servers"] = [it.number for it in self.servers_with("networks", number)]
            balancers = self.resources["load_balancers"].values()
            item["load_balancers"] = [it["id"] for it in balancers for net in it["private_net"] if net["network"] == number]
        elif collection == "firewalls":
            servers = self.servers_with("firewalls", {"firewall": number})
            item["applied_to"] = [{"type": "server", "server": {"id": it.number}} for it in servers]
        elif collection == "placement_groups":
            item["servers"] = [it.number for it in self.cloud.machines.values() if it.document.get("placement_group") == number]
        elif collection == "volumes":
            item["server"] = next((it.number for it in self.servers_with("volumes", number)), None)
        elif collection == "load_balancers":
            item["targets"] = [shown for it in item["targets"] for shown in self.shown_targets(item, it)]
        return item

    def shown_targets(self, balancer, target):
        def health(is_healthy):
            status = "healthy" if is_healthy else "unhealthy"
            return {"health_status": [{"listen_port": it["listen_port"], "status": status} for it in balancer["services"]]}

        servers = [
            {"type": "server", "server": {"id": it.number}, "use_private_ip": target["use_private_ip"]}
            | health(it.state == "running" and it.number not in self.unhealthy)
            for it in self.servers_of(target)
        ]
        return {"server": servers, "ip": [target | health(True)], "label_selector": [target | {"targets": servers}]}[target["type"]]

    def attach(self, number, location):
        network = self.view("networks", pick(self.resources["networks"].values(), number, "network"))
        refuse_if(all(it["network_zone"] != location["network_zone"] for it in network["subnets"]), "no_subnet_available")
        refuse_if(len(network["servers"] + network["load_balancers"]) >= 100, "quota")
        return {"network": number, "ip": self.private_address(network)}

    def shown(self, machine):
        """A new server has its public address before its private one."""
        server, document = super().shown(machine), machine.document
        networks = document.get("networks", [])[:1] if server["status"] != "initializing" and "private_ip" in document else []
        server["private_net"] = [server["private_net"][0] | {"network": it, "ip": document["private_ip"]} for it in networks]
        address = {"id": 1, "blocked": False, "dns_ptr": "", "ip": document.get("public_ip")}
        server["public_net"] |= {"ipv4": address if address["ip"] else None, "ipv6": None}
        server["public_net"]["firewalls"] = [{"id": it["firewall"], "status": "applied"} for it in document.get("firewalls", [])]
        for field, choices in [("server_type", CATALOG["server_types"]), ("image", CATALOG["images"])]:
            server[field] = next((it for it in choices if document.get(field) in (it["name"], it["id"], str(it["id"]))), None)
        server["placement_group"] = self.resources["placement_groups"].get(document.get("placement_group"))
        return server | {"location": pick(CATALOG["locations"], document.get("location", "fsn1"), "location")}

    @route("POST", "/v1/servers")
    def create(self, request):
        body = request.json
        location = pick(CATALOG["locations"], body.get("location", "fsn1"), "location")
        kind = self.with_stock(pick(CATALOG["server_types"], body["server_type"], "server type"))
        check(any(it["id"] == location["id"] and not it["deprecation"] for it in kind["locations"]), "unsupported location for server type")
        pick([it for it in CATALOG["images"] if it["architecture"] == kind["architecture"]], body["image"], "image")
        references = {it: body.get(it, []) for it in ("ssh_keys", "volumes")}
        for collection, items in (references | {"firewalls": [it["firewall"] for it in body.get("firewalls", [])]}).items():
            for it in items:
                pick(self.resources[collection].values(), it, collection[:-1])
        if "placement_group" in body:
            group = pick(self.resources["placement_groups"].values(), body["placement_group"], "placement group")
            refuse_if(len(self.view("placement_groups", group)["servers"]) >= 10, "placement_error")
        addresses = {"private_ip": self.attach(body["networks"][0], location)["ip"]} if body.get("networks") else {}
        reply = super().create(request)
        machine = self.cloud.named(body["name"])
        machine.document |= addresses | {"public_ip": self.public_address(machine.number)}
        if not body.get("ssh_keys"):
            self.mailed.append(machine.name)
        return Reply(201, reply.body | {"server": self.shown(machine)})

    @route("GET", rf"/v1/({'|'.join(CATALOG)})(?:/(\d+))?")
    def reference(self, request, kind, number):
        items = [self.with_stock(it) for it in CATALOG[kind]] if kind == "server_types" else CATALOG[kind]
        if not number:
            return page_of(kind, items, request.query)
        refuse_if(all(it["id"] != int(number) for it in items), "missing")
        return {kind[:-1]: pick(items, number, kind)}

    def with_stock(self, kind):
        flags = dict.fromkeys(["available", "recommended"], False) if kind["name"] in self.sold_out else {}
        flags |= {"deprecation": DEPRECATION} if kind["name"] in self.retired else {}
        return kind | {"locations": [it | flags for it in kind["locations"]]}

    @route("GET", "/v1/pricing")
    def pricing(self, _):
        return {"pricing": {"currency": "EUR", "vat_rate": "19.000000"}}

    @route("GET", r"/v1(?:/firewalls|/volumes|/load_balancers)?/actions/(\d+)")
    def action(self, request, number):
        found = self.resource_actions.get(int(number))
        return {"action": dict(found)} if found else super().action(request, number)

    @route("GET", rf"{WITH_ACTIONS}/(\d+)/actions")
    def list_resource_actions(self, request, collection, number):
        number = self.resource(collection, number)["id"]
        return page_of("actions", [dict(it) for it in self.resource_actions.values() if it["resources"][0]["id"] == number], request.query)

    @route("GET", RESOURCES)
    def list_resources(self, request, collection):
        newest = time.monotonic() - self.cloud.faults.lag
        listed = [self.view(collection, it) for it in self.resources[collection].values() if self.created_at[it["id"]] <= newest]
        return page_of(collection, listed, request.query)

    @route("GET", rf"{RESOURCES}/(\d+)")
    def get_resource(self, _, collection, number):
        return {collection[:-1]: self.view(collection, self.resource(collection, number))}

    @route("PUT", rf"{RESOURCES}/(\d+)")
    def update_resource(self, request, collection, number):
        self.resource(collection, number)["labels"] = valid(request.json["labels"])
        return self.get_resource(request, collection, number)

    # `delete_resource` has that route.
    delete_volume = None

    @route("DELETE", rf"{RESOURCES}/(\d+)")
    def delete_resource(self, _, collection, number):
        item = self.view(collection, self.idle(collection, number))
        refuse_if(item.get("protection", {}).get("delete"), "protected")
        if collection == "load_balancers":
            action = self.start("delete_load_balancer", "load_balancer", item, lambda: self.resources[collection].pop(item["id"]))
            return {"action": action}
        if collection == "networks":
            for machine in self.servers_with("networks", item["id"]):
                machine.document["networks"].remove(item["id"])
            for balancer in item["load_balancers"]:
                self.resources["load_balancers"][balancer]["private_net"] = []
        else:
            refuse_if(any(item.get(it) for it in ("applied_to", "server", "servers")), "resource_in_use")
        del self.resources[collection][item["id"]]
        return Reply(204)

    @route("POST", RESOURCES)
    def create_resource(self, request, collection):
        self.cloud.refuse_if_short("quota")
        body, kind = request.json, collection[:-1]
        if any(it["name"] == body["name"] for it in self.resources[collection].values()):
            raise Refusal("conflict", "name is already used")
        item = {"id": next(self.resource_ids), "name": body["name"], "labels": valid(body.get("labels", {})), "created": CREATED}
        actions = getattr(self, f"new_{kind}")(item, body) or {}
        self.resources[collection][item["id"]], self.created_at[item["id"]] = (item, time.monotonic())
        return Reply(201, {kind: self.view(collection, item)} | actions)

    def new_network(self, item, body):
        whole, subnets = cidr(body["ip_range"]), body.get("subnets", [])
        check(whole.is_private and whole.prefixlen <= 24, "the range must be private, and at least a /24")
        check(all(cidr(it["ip_range"]).subnet_of(whole) for it in subnets), "a subnet is outside the network")
        check({it["network_zone"] for it in subnets} <= {it["network_zone"] for it in CATALOG["locations"]}, "unknown network zone")
        item |= UNPROTECTED | {"ip_range": str(whole), "routes": [], "expose_routes_to_vswitch": False}
        item["subnets"] = [it | {"gateway": str(whole[1])} for it in subnets]

    def new_firewall(self, item, body):
        item["rules"] = stored_rules(body.get("rules", []))
        return {"actions": []}

    def new_placement_group(self, item, body):
        item["type"] = body["type"]

    def new_ssh_key(self, item, body):
        algorithm, encoded = body["public_key"].split()[:2]
        blob = base64.b64decode(encoded)
        check(blob[4:].startswith(algorithm.encode()), "invalid input in field 'public_key'")
        item |= {"public_key": body["public_key"], "fingerprint": hashlib.md5(blob, usedforsecurity=False).digest().hex(":")}
        if any(it["fingerprint"] == item["fingerprint"] for it in self.resources["ssh_keys"].values()):
            raise Refusal("conflict", "SSH key with the same fingerprint already exists")

    def new_volume(self, item, body):
        check(10 <= body["size"] <= 10_240 and len(body["name"]) <= 64, "invalid size or name")
        item |= UNPROTECTED | {"size": body["size"], "format": body.get("format"), "status": "creating"}
        item["location"] = pick(CATALOG["locations"], body["location"], "location")
        item["linux_device"] = f"/dev/disk/by-id/scsi-0HC_Volume_{item['id']}"
        return {"action": self.start("create_volume", "volume", item, lambda: item.update(status="available")), "next_actions": []}

    def new_load_balancer(self, item, body):
        item |= UNPROTECTED | {"algorithm": {"type": "round_robin"}, "included_traffic": 0, "ingoing_traffic": 0, "outgoing_traffic": 0}
        item["load_balancer_type"] = pick(CATALOG["load_balancer_types"], body["load_balancer_type"], "type")
        item["location"] = pick(CATALOG["locations"], body["location"], "location")
        item["private_net"] = [self.attach(body["network"], item["location"])] if "network" in body else []
        item["public_net"] = {"enabled": body.get("public_interface", True)} | {
            it: {"ip": None, "dns_ptr": None} for it in ("ipv4", "ipv6")
        }
        item |= {"services": [], "targets": []}
        for service in body.get("services", []):
            self.add_service(item, service)()
        for target in body.get("targets", []):
            self.add_target(item, target)()

        def finish():
            item["public_net"]["ipv4"]["ip"] = self.public_address(item["id"])

        return {"action": self.start("create_load_balancer", "load_balancer", item, finish)}

    @route("POST", r"/v1/firewalls/(\d+)/actions/set_rules")
    def set_rules(self, request, number):
        """The API shows the rules before the servers have them."""
        item = self.idle("firewalls", number)
        item["rules"] = stored_rules(request.json["rules"])
        commands = ["set_firewall_rules"] + ["apply_firewall"] * len(self.view("firewalls", item)["applied_to"])
        return Reply(201, {"actions": [self.start(it, "firewall", item) for it in commands]})

    @route("POST", r"/v1/volumes/(\d+)/actions/resize")
    def resize(self, request, number):
        item, size = self.idle("volumes", number), request.json["size"]
        check(size > item["size"], "the size must be larger than the current one")
        return Reply(201, {"action": self.start("resize_volume", "volume", item, lambda: item.update(size=size))})

    @route("POST", r"/v1/load_balancers/(\d+)/actions/((?:add|update|delete)_service|(?:add|remove)_target|change_type|attach_to_network)")
    def change_balancer(self, request, number, command):
        """The method of each command checks the request, and returns its effect."""
        item = self.idle("load_balancers", number)
        return Reply(201, {"action": self.start(command, "load_balancer", item, getattr(self, command)(item, request.json))})

    def service_at(self, item, body):
        found = [it for it in item["services"] if it["listen_port"] == body["listen_port"]]
        refuse_if(not found, "missing")
        return found[0]

    def add_service(self, item, body):
        refuse_if(any(it["listen_port"] == body["listen_port"] for it in item["services"]), "source_port_already_used")
        refuse_if(len(item["services"]) >= item["load_balancer_type"]["max_services"], "quota")
        service = stored_service(body)
        return lambda: item["services"].append(service)

    def update_service(self, item, body):
        old, new = self.service_at(item, body), stored_service(body)
        return lambda: old.update(new)

    def delete_service(self, item, body):
        service = self.service_at(item, body)
        return lambda: item["services"].remove(service)

    def add_target(self, item, body):
        refuse_if(same_targets(item, body), "target_already_defined")
        refuse_if(len(self.backends(item)) >= item["load_balancer_type"]["max_targets"], "quota")
        server = body["type"] == "server" and self.server_with(body["server"]["id"])
        if body.setdefault("use_private_ip", False):
            refuse_if(not item["private_net"], "load_balancer_not_attached_to_network")
            network = item["private_net"][0]["network"]
            refuse_if(server and network not in server.document.get("networks", []), "server_not_attached_to_network")
        return lambda: item["targets"].append(body)

    def remove_target(self, item, body):
        found = same_targets(item, body)
        check(found, "target not found")
        return lambda: item["targets"].remove(found[0])

    def change_type(self, item, body):
        kind = pick(CATALOG["load_balancer_types"], body["load_balancer_type"], "type")
        refuse_if(len(item["services"]) > kind["max_services"], "invalid_load_balancer_type")
        return lambda: item.update(load_balancer_type=kind)

    def attach_to_network(self, item, body):
        refuse_if(item["private_net"], "load_balancer_already_attached")
        attachment = self.attach(body["network"], item["location"])
        return lambda: item["private_net"].append(attachment)
