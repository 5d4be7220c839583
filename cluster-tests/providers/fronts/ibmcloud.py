"""IBM Cloud VPC, which reports a lack of capacity late, and gives such an instance no volume."""

import re

import ibm_vpc.vpc_v1 as sdk
from cloud import Refusal
from front import Front, Reply, check, route

ERRORS = {
    "missing": (404, "not_found"),
    "invalid": (400, "bad_field"),
    "conflict": (400, "validation_unique_failed"),
    "outdated": (412, "precondition_failed"),
    "quota": (400, "over_quota"),
    "throttled": (429, "too_many_requests"),
    "unauthorized": (401, "not_authorized"),
}


def valid(tags):
    check(all(re.fullmatch(r"[\w .:-]{1,128}", it, re.ASCII) for it in tags), "a tag is not valid")
    return [it.lower() for it in tags]


class IbmCloud(Front):
    KIND, CLASS = "ibmcloud", "B"
    HAS_SESSIONS = True

    def properties(self):
        return {"Profile": "bx2-2x8", "Image": "r010-a", "Zone": "eu-de-1", "Subnet": "02b7-a"}

    def all_properties(self):
        return {"Keys": ["k"], "SecurityGroups": ["s"], "ResourceGroup": "g", "NamePrefix": "a", "BootVolumeSize": 120, "Spot": True}

    def options(self):
        return {"endpoint": f"{self.url}/v1"}

    def environment(self):
        return {"IBMCLOUD_API_KEY": self.secret, "IBMCLOUD_IAM_API_ENDPOINT": self.url}

    def check_requests(self, requests):
        """The SDK's models drop what they do not know."""
        models = {
            "POST /v1/instances": sdk.InstancePrototypeInstanceByImageInstanceByImageInstanceByNetworkInterface,
            "PATCH /v1/volumes/1": sdk.VolumePatch,
        }
        checked = [(it.json, models[key]) for it in requests if (key := f"{it.method} {it.path}") in models]
        assert [model.from_dict(body).to_dict() == body for body, model in checked] == [True, True]

    def admit(self, request):
        super().admit(request)
        check("version" in request.query and request.query.get("generation") == "2", "the version is missing")

    def error(self, kind, message):
        status, code = ERRORS[kind]
        return Reply(status, {"errors": [{"code": code, "message": message}], "trace": "a"})

    @route("POST", "/identity/token", is_login=True)
    def token(self, request):
        form = request.form
        proof = form["apikey" if form["grant_type"] == "urn:ibm:params:oauth:grant-type:apikey" else "cr_token"]
        return {"access_token": self.new_ticket(proof == self.secret), "expires_in": 3600}

    def shown(self, kind, machine):
        if kind == "volumes":
            return {"id": str(machine.number), "user_tags": machine.tags or []}
        address = machine.document.get("primary_network_interface", {}).get("primary_ip", {"address": machine.address})["address"]
        return {
            "id": f"02b7_{machine.number}",
            "name": machine.name,
            "status": machine.state,
            "status_reasons": [{"code": "cannot_start_capacity", "message": "no capacity"}] * (machine.state == "failed"),
            "boot_volume_attachment": {} if machine.state == "failed" else {"volume": {"id": str(machine.number)}},
            "primary_network_interface": {"primary_ip": {"address": "0.0.0.0" if machine.state == "starting" else address}},
        }

    @route("POST", "/v1/instances")
    def create(self, request):
        self.cloud.refuse_if_short("quota")
        body = request.json
        if self.cloud.named(body["name"]):
            raise Refusal("conflict", "Provided Name is not unique")
        machine = self.cloud.add(body["name"], body, valid(body["boot_volume_attachment"]["volume"]["user_tags"]), body.get("user_data"))
        reply = Reply(201, self.shown("instances", machine))
        machine.state = "failed" if self.cloud.faults.shortage else machine.state
        return reply

    @route("GET", "/v1/(instances|volumes)")
    def list(self, request, kind):
        query = request.query
        page, marker = self.cloud.page_after(
            query.get("start"), query.get("limit", 50), [it for it in self.cloud.listed() if query.get("name", it.name) == it.name]
        )
        return {kind: [self.shown(kind, it) for it in page]} | (
            {"next": {"href": f"{self.url}/v1/{kind}?limit=5&start={marker}"}} if marker else {}
        )

    @route("GET", r"/v1/(instances|volumes)/(?:02b7_)?(\d+)")
    def get(self, _, kind, number):
        machine = self.cloud.find(number=number)
        return Reply(200, self.shown(kind, machine), {"ETag": f'W/"{hash(str(machine.tags))}"'})

    @route("PATCH", r"/v1/volumes/(\d+)")
    def update(self, request, number):
        machine = self.cloud.find(number=number)
        if request.headers["If-Match"] != f'W/"{hash(str(machine.tags))}"':
            raise Refusal("outdated")
        return self.shown("volumes", self.cloud.change(machine, tags=valid(request.json["user_tags"])))

    @route("DELETE", r"/v1/instances/02b7_(\d+)")
    def delete(self, _, number):
        self.cloud.change(self.cloud.find(number=number), "deleting")
        return Reply(202)

    @route("POST", r"/v1/instances/02b7_(\d+)/actions")
    def act(self, request, number):
        self.cloud.change(
            self.cloud.find(number=number), {"start": "starting", "stop": "stopping", "reboot": "restarting"}[request.json["type"]]
        )
        return Reply(201, request.json)
