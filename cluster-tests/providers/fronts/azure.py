"""Azure Resource Manager, with its token endpoints. It changes the case of resource IDs, and reports a lack of capacity late."""

import base64
import re
from urllib.parse import urlencode

import schemas
from cloud import Refusal
from front import Front, Reply, check, route

GROUP = "/subscriptions/sub/resourceGroups/my-group"
MACHINES = "/providers/Microsoft.Compute/virtualMachines"
NETWORK = GROUP + "/providers/Microsoft.Network"
STATES = {
    "starting": ("Creating", "starting"),
    "running": ("Succeeded", "running"),
    "stopping": ("Updating", "deallocating"),
    "stopped": ("Succeeded", "deallocated"),
    "deleting": ("Deleting", "running"),
    "failed": ("Failed", None),
}
ERRORS = {
    "missing": (404, "ResourceNotFound"),
    "invalid": (400, "InvalidParameter"),
    "conflict": (412, "PreconditionFailed"),
    "deleting": (409, "OperationNotAllowed"),
    "quota": (409, "OperationNotAllowed"),
    "throttled": (429, "TooManyRequests"),
    "unauthorized": (401, "ExpiredAuthenticationToken"),
}


def valid(tags):
    check(
        len(tags) <= 50 and not any(re.search(r"[<>%&\\?/]", key) or len(value) > 256 for key, value in tags.items()),
        "the tags are not valid",
    )
    return {key.lower().strip(): value.strip() for key, value in tags.items()}


class Azure(Front):
    KIND, CLASS, RATE = "azure", "B", 5
    HAS_CONSOLE = HAS_SESSIONS = True

    def properties(self):
        return {
            "Location": "westeurope",
            "Size": "Standard_B2s",
            "Image": "a:b:c:1",
            "Subnet": "net/default",
            "SSHPublicKeys": ["ssh-ed25519 A"],
        }

    def all_properties(self):
        disk = {"SizeGb": 40, "Type": "Premium_LRS"}
        return {
            "Zone": "1",
            "PublicIP": True,
            "SecurityGroup": "web",
            "Identities": ["id"],
            "Spot": True,
            "MaxPrice": 0.1,
            "OSDisk": disk,
            "DataDisks": [disk],
        }

    def options(self):
        return {"endpoint": self.url, "subscription": "sub", "resource-group": "my-group"}

    def environment(self):
        return {
            "AZURE_AUTHORITY_HOST": self.url,
            "AZURE_TENANT_ID": "tenant",
            "AZURE_CLIENT_ID": "client",
            "AZURE_CLIENT_SECRET": self.secret,
        }

    def check_requests(self, requests):
        document = schemas.load("azure/virtual-machine.schema.json")
        [creation] = [it for it in requests if it.method == "PUT"]
        # The schema describes a resource of a template.
        resource = {"name": "a", "type": "Microsoft.Compute/virtualMachines", "apiVersion": "2026-03-01"} | creation.json
        schemas.validate(document, document["resourceDefinitions"]["virtualMachines"], resource)

    def is_change(self, request):
        return super().is_change(request) and "retrieve" not in request.path

    def error(self, kind, message):
        status, code = ERRORS[kind]
        message = (
            "Operation could not be completed as it results in exceeding approved Total Regional Cores quota."
            if kind == "quota"
            else message
        )
        return Reply(status, {"error": {"code": code, "message": message}})

    @route("POST", "/tenant/oauth2/v2.0/token", is_login=True)
    def token(self, request):
        form = request.form
        check(form["grant_type"] == "client_credentials" and form["scope"] == f"{self.url}/.default", "the grant is not valid")
        return {"access_token": self.new_ticket(form.get("client_secret", form.get("client_assertion")) == self.secret), "expires_in": 3599}

    @route("GET", "/metadata/identity/oauth2/token", is_login=True)
    def managed_identity(self, request):
        check(request.headers["Metadata"] == "true" and request.query["resource"] == self.url, "the request is not valid")
        return {"access_token": self.new_ticket(), "expires_in": "3599", "resource": self.url, "token_type": "Bearer"}

    def shown(self, machine, has_view=False):
        state, power = STATES[machine.state]
        statuses = [
            {"code": f"PowerState/{power}"}
            if power
            else {"code": "ProvisioningState/failed/ZonalAllocationFailed", "message": "no capacity"}
        ]
        properties = {
            "provisioningState": state,
            "networkProfile": {"networkInterfaces": [{"id": f"{NETWORK}/networkInterfaces/{machine.name}"}]},
        }
        properties |= {"instanceView": {"statuses": statuses}} if has_view else {}
        return {
            "id": f"{GROUP}{MACHINES}/{machine.name}",
            "name": machine.name,
            "location": "westeurope",
            "tags": machine.tags or {},
            "properties": properties,
        }

    def network_resource(self, kind, machine):
        configuration = {"privateIPAddress": machine.address}
        if "publicIPAddressConfiguration" in str(machine.document):
            configuration["publicIPAddress"] = {"id": f"{NETWORK}/publicIPAddresses/{machine.name}"}
        properties = {"ipConfigurations": [{"properties": configuration}]} if kind == "networkInterfaces" else {"ipAddress": "203.0.113.9"}
        return {"id": f"{NETWORK}/{kind}/{machine.name}".upper(), "properties": properties}

    def page(self, request, size, show):
        page, marker = self.cloud.page_after(request.query.get("$skiptoken"), size)
        link = {"nextLink": f"{self.url}{request.path}?{urlencode(request.query | {'$skiptoken': marker})}"} if marker else {}
        return {"value": [show(it) for it in page]} | link

    def alive(self, name):
        machine = self.cloud.find(name)
        if machine.state == "deleting":
            raise Refusal("deleting", "the machine is marked for deletion")
        return machine

    @route("PUT", GROUP + MACHINES + "/([^/]+)")
    def create(self, request, name):
        self.cloud.refuse_if_short("quota")
        if self.cloud.named(name):
            check(request.headers["If-None-Match"] == "*", "changing property 'customData' is not allowed")
            raise Refusal("conflict", "the precondition failed")
        body = request.json
        data = base64.b64decode(body.get("properties", {}).get("osProfile", {}).get("customData", "")).decode()
        machine = self.cloud.add(name, body, valid(body.get("tags", {})), data)
        reply = Reply(201, self.shown(machine))
        machine.state = "failed" if self.cloud.faults.shortage else machine.state
        return reply

    @route("GET", GROUP + MACHINES)
    def list(self, request):
        return self.page(request, 50, self.shown)

    @route("GET", "/subscriptions/sub" + MACHINES)
    def list_states(self, request):
        has_view = request.query.get("statusOnly") == "true"
        return self.page(request, 50, lambda it: self.shown(it, has_view) | {"tags": None, "id": f"{GROUP.upper()}{MACHINES}/{it.name}"})

    @route("GET", NETWORK + "/(networkInterfaces|publicIPAddresses)(?:/(.+))?")
    def network(self, request, kind, name):
        return (
            self.network_resource(kind, self.cloud.find(name))
            if name
            else self.page(request, 1000, lambda it: self.network_resource(kind, it))
        )

    @route("GET", GROUP + MACHINES + "/([^/]+)")
    def get(self, request, name):
        return self.shown(self.cloud.find(name), request.query.get("$expand") == "instanceView")

    @route("PATCH", GROUP + MACHINES + "/([^/]+)")
    def update(self, request, name):
        return self.shown(self.cloud.change(self.alive(name), tags=valid(request.json["tags"])))

    @route("DELETE", GROUP + MACHINES + "/([^/]+)")
    def delete(self, _, name):
        if machine := self.cloud.named(name):
            self.cloud.change(machine, "deleting")
        return Reply(202 if machine else 204)

    @route("POST", GROUP + MACHINES + "/([^/]+)/(start|deallocate|restart)")
    def power(self, _, name, verb):
        self.cloud.change(self.alive(name), {"start": "starting", "deallocate": "stopping", "restart": "restarting"}[verb])
        return Reply(202)

    @route("POST", GROUP + MACHINES + "/([^/]+)/retrieveBootDiagnosticsData")
    def diagnostics(self, _, name):
        return {"serialConsoleLogBlobUri": f"{self.url}/blob/{name}?sig=a"}

    @route("GET", "/blob/(.+)", is_login=True)
    def blob(self, request, name):
        check("Authorization" not in request.headers, "the storage account got the token")
        return f"{name} login:\n".encode()
