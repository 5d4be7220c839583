"""Fronts that also have the images, credentials and volumes which the pages' examples need."""

import fronts
from front import Reply, route
from fronts.aws import tag_set, tags_of
from fronts.openstack import IMAGE


class Aws(fronts.Aws):
    def __init__(self, *args):
        super().__init__(*args)
        # The names of the images that the `image` plugin has registered, and the volume of each client token.
        self.registered, self.created_volumes = {}, {}

    def look_up(self, form):
        if form.get("InstanceType.1") == "t3.nano":
            return {"instanceTypeSet": [{"instanceType": "t3.nano"}]}
        if form.get("ImageId.1", "").removeprefix("ami-") in self.registered:
            return {"imagesSet": [{"imageId": form["ImageId.1"]}]}
        return super().look_up(form)

    def CreateVolume(self, form):
        volume = {"volumeId": f"vol-{len(self.created_volumes):017x}", "status": "available", "tagSet": tag_set(tags_of(form))}
        volume |= {"availabilityZone": form["AvailabilityZone"], "size": form["Size"]}
        return self.created_volumes.setdefault(form["ClientToken"], volume)

    def DescribeVolumes(self, _):
        return {"volumeSet": list(self.created_volumes.values())}


class OpenStack(fronts.OpenStack):
    """`cirros` and `m1.tiny` are other names for the fake's image and flavor."""

    def answer(self, request):
        if request.path == "/v2.1/images" and request.query.get("name") == "cirros" and self.is_authorized(request):
            return Reply(200, {"images": [IMAGE | {"name": "cirros"}]})
        return super().answer(request)

    @route("GET", "/v2.1/flavors")
    def flavors(self, request):
        known = super().flavors(request)["flavors"]
        return {"flavors": [*known, known[0] | {"name": "m1.tiny"}]}

    @route("POST", "/v3/auth/tokens", is_login=True)
    def login(self, request):
        auth = request.json["auth"]
        if auth["identity"]["methods"] != ["application_credential"]:
            return super().login(request)
        # An application credential belongs to one project, so Keystone refuses a scope.
        is_valid = auth["identity"]["application_credential"]["secret"] == self.secret and "scope" not in auth
        return Reply(201, self.token(), {"X-Subject-Token": self.new_ticket(is_valid)})

    def token(self):
        reply = super().token()
        for service in reply["token"]["catalog"]:
            service["endpoints"][0]["region_id"] = "RegionOne"
        return reply
