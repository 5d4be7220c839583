"""MAAS, with as many free machines as are asked for. It does not show the agent name of a machine."""

import base64
import email
import re

from cloud import Refusal
from front import Front, Reply, check, route

API = "/MAAS/api/2.0"
STATUS = {"allocated": (10, "Allocated"), "starting": (9, "Deploying"), "deleting": (12, "Releasing")}
ERRORS = {"missing": 404, "invalid": 400, "conflict": 409, "capacity": 409, "busy": 503, "throttled": 429, "unauthorized": 401}


def fields(request):
    if not request.headers.get("Content-Type", "").startswith("multipart"):
        return request.form
    message = email.message_from_bytes(f"Content-Type: {request.headers['Content-Type']}\n\n".encode() + request.body)
    return {
        it.get_param("name", header="content-disposition"): it.get_payload(decode=True).decode()
        for it in message.walk()
        if it.get("content-disposition")
    }


class Maas(Front):
    KIND, CLASS = "maas", "C"
    SHORTAGES, IS_BARE_METAL = ("capacity",), True

    def __init__(self, *args):
        super().__init__(*args)
        # The fields of a machine that the plugin does not read.
        self.sample, self.nonces = {}, set()

    def properties(self):
        return {"DistroSeries": "noble"}

    def environment(self):
        return {"MAAS_API_URL": f"{self.url}/MAAS/", "MAAS_API_KEY": f"consumer:token:{self.secret}"}

    def is_authorized(self, request):
        given = dict(re.findall(r'oauth_(\w+)="(.*?)"', request.headers.get("Authorization", "")))
        is_new = given.get("nonce") not in self.nonces
        self.nonces.add(given.get("nonce"))
        return is_new and [given.get(it) for it in ("signature_method", "token", "signature")] == [
            "PLAINTEXT",
            "token",
            f"%26{self.secret}",
        ]

    def error(self, kind, message):
        return Reply(ERRORS[kind], ("No available machine matches constraints" if kind == "capacity" else message).encode())

    def shown(self, machine):
        status, name = STATUS.get(machine.state, (6, "Deployed"))
        return self.sample | {
            "system_id": machine.name,
            "hostname": machine.name,
            "status": status,
            "status_name": name,
            "power_state": "off" if machine.state in ("allocated", "stopped") else "on",
            "ip_addresses": [machine.address],
            "workload_annotations": machine.tags or {},
        }

    @route("GET", API + "/describe/", is_login=True)
    def describe(self, _):
        def handler(name, path, params, operations):
            actions = [{"name": it, "method": "POST", "op": it, "restful": False, "doc": ""} for it in operations]
            actions.append({"name": "read", "method": "GET", "op": None, "restful": True, "doc": ""})
            return {
                "name": name,
                "anon": None,
                "auth": {"name": name, "doc": "", "uri": self.url + API + path, "params": params, "actions": actions},
            }

        one = handler("MachineHandler", "/machines/{system_id}/", ["system_id"], ["deploy", "release", "power_on", "power_off"])
        return {"resources": [handler("MachinesHandler", "/machines/", [], ["allocate"]), one]}

    @route("GET", API + "/machines/")
    def list(self, request):
        query = request.query
        found = [it for it in self.cloud.machines.values() if query.get("id", it.name) == it.name]
        return [self.shown(it) for it in found if "agent_name" not in query or query["agent_name"] == it.document.get("agent_name")]

    @route("GET", API + "/machines/([^/]+)/")
    def get(self, _, name):
        return self.shown(self.cloud.find(name))

    @route("POST", API + "/machines/")
    def allocate(self, request):
        check(request.query["op"] == "allocate", "the operation is unknown")
        self.cloud.refuse_if_short("capacity")
        given = fields(request)
        name = given.get("system_id") or self.cloud.first_free("node")
        if self.cloud.named(name):
            raise Refusal("capacity")
        return self.shown(self.cloud.add(name, given, {}, state="allocated"))

    @route("POST", API + "/machines/([^/]+)/")
    def operate(self, request, name):
        machine, given = self.cloud.find(name), fields(request)
        match request.query["op"], machine.state:
            case "set_workload_annotations", _:
                check(all(re.fullmatch(r"[\w.-]+", it) for it in given), "a key is not valid")
                self.cloud.change(machine, tags=machine.tags | given)
            case "deploy", "allocated":
                check(given.get("distro_series", "noble") == "noble", "distro_series is not a valid choice")
                self.cloud.change(machine, "starting", user_data=base64.b64decode(given.get("user_data", "")).decode())
            case "release", _:
                self.cloud.change(machine, "deleting")
            case _, "stopping":
                raise Refusal("busy", "Unable to change power state: another action is already in progress")
            case "power_off", "running":
                self.cloud.change(machine, "stopping", document=machine.document | {"stop_mode": given.get("stop_mode")})
            case "power_on", "stopped":
                self.cloud.change(machine, "restarting" if machine.document["stop_mode"] == "hard" else "starting")
            case _:
                raise Refusal("conflict", "the machine is in another state")
        return self.shown(machine)
