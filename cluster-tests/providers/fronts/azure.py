"""Azure Resource Manager, with its token endpoints. It changes the case of resource IDs, and reports a lack of capacity late."""

import base64
import copy
import re
import time
from urllib.parse import urlencode

import schemas
from cloud import Refusal
from front import Front, Reply, check, route

GROUP = "/subscriptions/sub/resourceGroups/my-group"
MACHINES = "/providers/Microsoft.Compute/virtualMachines"
NETWORK = GROUP + "/providers/Microsoft.Network"
LOCATIONS = "/subscriptions/sub/providers/Microsoft.Compute/locations"
STATES = {
    "starting": ("Creating", "running"),
    "running": ("Succeeded", "running"),
    "stopping": ("Updating", "deallocating"),
    "stopped": ("Succeeded", "deallocated"),
    "deleting": ("Deleting", "running"),
    "failed": ("Failed", None),
}
# The error code and the power state. A machine whose operating system was not set up keeps running.
FAILURES = {
    "capacity": ("ZonalAllocationFailed", None),
    "error": ("OSProvisioningTimedOut", "running"),
    "off": ("InternalExecutionError", "stopped"),
    "extension": ("VMExtensionProvisioningError", "running"),
}
ERRORS = {
    "locked": (409, "ScopeLocked"),
    "forbidden": (403, "AuthorizationFailed"),
    "location": (400, "NoRegisteredProviderFound"),
    "reserved": (400, "NicReservedForAnotherVm"),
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


def storage(machine):
    profile = machine.document.setdefault("properties", {}).setdefault("storageProfile", {})
    profile.setdefault("dataDisks", [])
    return profile


def part_name(machine):
    return f"{machine.name}-0a1b2c3d"


def part_kinds(machine):
    return ["networkInterfaces"] + ["publicIPAddresses"] * ("publicIPAddressConfiguration" in str(machine.document))


class Azure(Front):
    KIND, CLASS, RATE = "azure", "B", 5
    HAS_CONSOLE = HAS_SESSIONS = DELETES_SLOWLY = True
    LATE_FAILURES = ("capacity", "error", "off", "gone")
    UNKNOWN_REFERENCES = (
        {"Size": "nosuch"},
        {"Location": "nosuch"},
        {"Image": "a:b:c:9"},
        {"Image": "a:b:nosuch:latest"},
        {"Image": "/CommunityGalleries/g/Images/nosuch/Versions/latest"},
        {"Subnet": "net/nosuch"},
        {"SecurityGroup": "nosuch"},
    )

    def __init__(self, *args):
        super().__init__(*args)
        # The machines whose interface or address is not attached to them, by the kind and name of that part.
        self.orphans, self.part_tags = {}, {}
        self.own_disks, self.deletion_error, self.identity_status = [], None, 200
        self.image_has_data_disk = False

    def adapt_starter(self, spec):
        return spec.replace("AAAA... replace this", "A")

    def is_listing(self, request):
        return request.path == GROUP + MACHINES and "$skiptoken" not in request.query

    def fail_late(self, machine):
        super().fail_late(machine)
        machine.state = "failed"
        # Azure does not document what a failed allocation leaves behind, so this assumes the worst.
        if machine.failure == "capacity":
            self.orphans |= {(kind, part_name(machine)): machine for kind in part_kinds(machine)}

    def leftovers(self):
        parts = [*self.orphans.items(), *((disk["name"], it) for disk, it in self.own_disks if disk.get("deleteOption") != "Delete")]
        return [name for name, machine in parts if machine.number not in self.cloud.machines]

    def attach_foreign_disk(self, machine):
        disks = storage(machine)["dataDisks"]
        for origin in ["Attach", "Empty"] * (machine.state != "deleting"):
            disks.append({"lun": len(disks), "name": f"foreign-{len(disks)}", "createOption": origin, "deleteOption": "Delete"})

    def properties(self):
        return {
            "Location": "westeurope",
            "Size": "Standard_D2s_v3",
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
            "TrustedLaunch": True,
            "SecureBoot": True,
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
        if self.identity_status != 200:
            return Reply(self.identity_status, {"error": "no token"})
        return {"access_token": self.new_ticket(), "expires_in": "3599", "resource": self.url, "token_type": "Bearer"}

    @route("GET", "/msi", is_login=True)
    @route("POST", "/msi", is_login=True)
    def hosted_identity(self, request):
        check((request.query | request.form)["resource"] == self.url, "the resource is not valid")
        header, value = {
            "2019-08-01": ("X-IDENTITY-HEADER", self.secret),
            "2017-09-01": ("secret", self.secret),
            None: ("Metadata", "true"),
        }[request.query.get("api-version")]
        return {"access_token": self.new_ticket(request.headers[header] == value), "expires_on": str(int(time.time()) + 3599)}

    @route("GET", LOCATIONS + "/([^/]+)/vmSizes")
    def sizes(self, _, location):
        if location != "westeurope":
            raise Refusal("location", f"No registered resource provider found for location '{location}'")
        return {"value": [{"name": "Standard_D2s_v5"}, {"name": "Standard_D2s_v3"}]}

    @route("GET", LOCATIONS + "/westeurope/publishers/a/artifacttypes/vmimage/offers/b/skus/c/versions(/1)?")
    @route("GET", LOCATIONS + "/westeurope/publishers/Debian/artifacttypes/vmimage/offers/debian-12/skus/12-gen2/versions(/1)?")
    def image(self, _, version):
        return {"name": "1"} if version else [{"name": "1"}]

    @route("GET", f"(?i){LOCATIONS}/westeurope/(?:community|shared)Galleries/g/images/i")
    @route("GET", GROUP + "/providers/Microsoft.Compute/galleries/g/images/i")
    @route("GET", NETWORK + "/(?:virtualNetworks/(?:net|my-network)/subnets/default|networkSecurityGroups/web)")
    def reference(self, request):
        return {"id": request.path}

    def shown(self, machine, has_view=False):
        state, power = STATES[machine.state]
        statuses = [{"code": f"ProvisioningState/{state.lower()}"}]
        if machine.state == "failed":
            code, power = FAILURES[machine.failure]
            statuses = [{"code": f"ProvisioningState/failed/{code}", "message": "it cannot be done"}]
        statuses += [{"code": f"PowerState/{power}"}] if power else []
        interfaces = [] if machine.failure == "capacity" else [{"id": f"{NETWORK}/networkInterfaces/{part_name(machine)}"}]
        properties = {
            "provisioningState": state,
            "networkProfile": {"networkInterfaces": interfaces},
            "storageProfile": copy.deepcopy(storage(machine)),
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
        name, is_attached = part_name(machine), machine.failure != "capacity"
        if "publicIPAddresses" in part_kinds(machine):
            configuration["publicIPAddress"] = {"id": f"{NETWORK}/publicIPAddresses/{name}"}
        if kind == "networkInterfaces":
            properties = {"ipConfigurations": [{"properties": configuration}]}
            properties |= {"virtualMachine": {"id": f"{GROUP}{MACHINES}/{machine.name}"}} if is_attached else {}
        else:
            properties = {"ipAddress": "203.0.113.9"}
            if is_attached or ("networkInterfaces", name) in self.orphans:
                properties["ipConfiguration"] = {"id": f"{NETWORK}/networkInterfaces/{name}/ipConfigurations/primary"}
        return {"id": f"{NETWORK.upper()}/{kind}/{name}", "name": name, "tags": self.part_tags.get((kind, name)), "properties": properties}

    def page(self, request, size, show, machines=None):
        page, marker = self.cloud.page_after(request.query.get("$skiptoken"), size, machines)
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
        machine.fate = self.cloud.faults.shortage or machine.fate
        if self.image_has_data_disk:
            storage(machine)["dataDisks"].append({"lun": 0, "createOption": "FromImage", "deleteOption": "Detach"})
        for at, disk in enumerate([storage(machine).get("osDisk", {}), *storage(machine)["dataDisks"]]):
            if disk.get("createOption") in ("FromImage", "Empty"):
                disk.setdefault("name", f"{name}_disk{at + 1}_{machine.number:032x}")
                self.own_disks.append((disk, machine))
        return Reply(201, self.shown(machine))

    @route("GET", GROUP + MACHINES)
    def list(self, request):
        return self.page(request, 50, self.shown)

    @route("GET", "/subscriptions/sub" + MACHINES)
    def list_states(self, request):
        has_view = request.query.get("statusOnly") == "true"
        return self.page(request, 50, lambda it: self.shown(it, has_view) | {"tags": None, "id": f"{GROUP.upper()}{MACHINES}/{it.name}"})

    @route("GET", NETWORK + "/(networkInterfaces|publicIPAddresses)(?:/(.+))?")
    def network(self, request, kind, name):
        if name:
            return self.network_resource(kind, self.cloud.find(name.rsplit("-", 1)[0]))
        machines = [it for it in self.cloud.listed() if it.failure != "capacity" and kind in part_kinds(it)]
        machines += [it for (own_kind, _), it in self.orphans.items() if own_kind == kind]
        return self.page(request, 1000, lambda it: self.network_resource(kind, it), sorted(machines, key=lambda it: it.number))

    @route("PATCH", f"(?i){NETWORK}/(networkInterfaces|publicIPAddresses)/(.+)")
    def tag_part(self, request, kind, name):
        self.part_tags[kind, name] = request.json["tags"]
        return request.json

    @route("DELETE", f"(?i){NETWORK}/(networkInterfaces|publicIPAddresses)/(.+)")
    def delete_part(self, _, kind, name):
        check(kind == "networkInterfaces" or ("networkInterfaces", name) not in self.orphans, "the address is in use")
        check(self.orphans.pop((kind, name), None), "the resource is in use")
        return Reply(202)

    @route("GET", GROUP + MACHINES + "/([^/]+)")
    def get(self, request, name):
        return self.shown(self.cloud.find(name), request.query.get("$expand") == "instanceView")

    @route("PATCH", GROUP + MACHINES + "/([^/]+)")
    def update(self, request, name):
        machine, body = self.alive(name), request.json
        if "properties" in body:
            for disk, changed in zip(storage(machine)["dataDisks"], body["properties"]["storageProfile"]["dataDisks"], strict=False):
                disk.update(changed)
        return self.shown(self.cloud.change(machine, tags=valid(body.get("tags", machine.tags))))

    @route("DELETE", GROUP + MACHINES + "/([^/]+)")
    def delete(self, _, name):
        if not (machine := self.cloud.named(name)):
            return Reply(204)
        if not self.deletion_error:
            self.cloud.change(machine, "deleting")
            foreign = [it for it in storage(machine)["dataDisks"] if it.get("name", "").startswith("foreign-")]
            self.cloud.lost_disks += [it for it in foreign if it["deleteOption"] == "Delete"]
        operation = f"{LOCATIONS}/westeurope/operations/{machine.number}-{self.deletion_error or ''}"
        return Reply(202, None, {"Azure-AsyncOperation": self.url + operation})

    @route("GET", LOCATIONS + "/westeurope/operations/([0-9]+)-(.*)")
    def deletion(self, _, number, error):
        if error:
            return {"status": "Failed", "error": {"code": error, "message": "it cannot be done"}}
        return {"status": "InProgress" if int(number) in self.cloud.machines else "Succeeded"}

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
