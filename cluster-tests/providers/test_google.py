import json

import httplib2
import pytest
from fronts.google import Google, discovery
from google.oauth2 import service_account
from google_auth_httplib2 import AuthorizedHttp
from googleapiclient.discovery import build_from_document
from googleapiclient.errors import HttpError
from lab import until
from plugin import Plugin, PluginError

FRONT = Google


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    credentials = service_account.Credentials.from_service_account_info(front.service_account(), scopes=["compute"])
    http = AuthorizedHttp(credentials, httplib2.Http(proxy_info=None))
    compute = build_from_document(discovery(), http=http, client_options={"api_endpoint": f"{front.url}/compute/v1/"})
    instances, place = compute.instances(), {"project": "test", "zone": "europe-west1-b"}

    def wait(request):
        name = request.execute()["name"]
        until("it is done", lambda: compute.zoneOperations().get(operation=name, **place).execute()["status"] == "DONE")

    front.cloud.add_foreign(11)
    # As Docker's InfraKit stored tags.
    items = [
        {"key": "infrakit--group", "value": "web"},
        {"key": "infrakit-logical-id", "value": "a"},
        {"key": "startup-script", "value": "x"},
    ]
    body = {"name": "old", "disks": [{"boot": True}], "metadata": {"items": items}}
    wait(instances.insert(body=body, **place))
    with pytest.raises(HttpError, match="already exists"):
        instances.insert(body=body, **place).execute()
    names, request = [], instances.list(**place)
    while request:
        page = request.execute()
        names += [it["name"] for it in page["items"]]
        request = instances.list_next(request, page)
    assert len(names) == 12
    assert plugin.wait_for("old")["Tags"] == {"infrakit.group": "web", "infrakit.logical_id": "a"}
    wait(instances.stop(instance="old", **place))
    assert instances.get(instance="old", **place).execute()["status"] == "TERMINATED"
    wait(instances.delete(instance="old", **place))
    with pytest.raises(HttpError, match="404"):
        instances.get(instance="old", **place).execute()


def test_a_replacement_gets_the_address_and_the_disk_of_its_logical_id(front, plugin):
    disks = {"Disks": [{"Boot": True, "Image": "debian"}, {"SizeGb": 9, "ReuseExisting": True, "NameSuffix": "-data"}]}
    plugin.destroy(plugin.provision("token-1", disks, LogicalID="10.9.0.5"))
    instance = plugin.provision("token-2", disks, LogicalID="10.9.0.5", Attachments=[{"ID": "shared", "Type": "disk"}])
    assert plugin.wait_for(instance)["Properties"]["Addresses"] == ["10.9.0.5", "203.0.113.9"]
    sources = [it.get("source") for it in front.cloud.own()[0].document["disks"]]
    assert sources == [None, "zones/europe-west1-b/disks/web-10-9-0-5-data", "zones/europe-west1-b/disks/shared"]


def test_spot_gpus_and_target_pools(front, plugin):
    instance = plugin.provision(properties=front.all_properties())
    assert plugin.wait_for(instance)["Properties"]["Spot"]
    assert front.cloud.own()[0].document["guestAccelerators"][0]["acceleratorCount"] == 1
    assert [it.rsplit("/")[-1] for it in front.pool] == [instance]
    with pytest.raises(PluginError, match="there is no target pool `nosuch`"):
        plugin.provision("token-2", {"TargetPools": ["nosuch"]})
    assert len(front.cloud.created) == 1


def test_an_image_family_resolves_to_its_latest_image(front, plugin):
    def resolved(image):
        properties = front.properties() | {"Disks": [{"Boot": True, "Image": image}]}
        return plugin.call("Preflight.Resolve", Properties=properties)["Properties"]["Disks"][0]["Image"]

    assert resolved("projects/debian-cloud/global/images/family/debian-12") == "projects/debian-cloud/global/images/debian-12-v1"
    assert resolved("my-image") == "my-image"
    with pytest.raises(PluginError, match="there is no image family"):
        resolved("family/nosuch")


def test_every_kind_of_credentials(front):
    (front.directory / "oidc").write_text(json.dumps({"id_token": front.secret}))
    user = {"type": "authorized_user", "refresh_token": front.secret, "token_uri": f"{front.url}/token"}
    source = {"file": str(front.directory / "oidc"), "format": {"type": "json", "subject_token_field_name": "id_token"}}
    impersonation = {"service_account_impersonation_url": f"{front.url}/impersonate"}
    for credentials in [
        user,
        {"type": "external_account", "token_url": f"{front.url}/token", "credential_source": source} | impersonation,
        {"type": "impersonated_service_account", "source_credentials": user} | impersonation,
    ]:
        with Plugin(front, environment=front.environment(credentials) | {"GOOGLE_CLOUD_PROJECT": "test"}) as plugin:
            assert plugin.instances() == {}
    with Plugin(front, environment={"GCE_METADATA_HOST": front.url.removeprefix("http://")}) as plugin:
        assert plugin.instances() == {}
    with Plugin(front, options={"project": "test", "zone": "a"}, environment={"NO_GCE_CHECK": "true"}) as plugin:
        assert "set GOOGLE_APPLICATION_CREDENTIALS" in plugin.findings()[0]["Remedy"]
