import ionoscloud as sdk
import pytest
from fronts.ionos import API, Ionos
from lab import until
from plugin import Plugin, PluginError

FRONT = Ionos


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    client = sdk.ApiClient(sdk.Configuration(host=front.url + API, token=front.secret))
    servers = sdk.ServersApi(client)
    volumes = sdk.AttachedVolumes(items=[sdk.Volume(properties=sdk.VolumeProperties(name="infrakit @g=web", size=9))])
    nics = sdk.Nics(items=[sdk.Nic(properties=sdk.NicProperties(lan=1))])
    front.delay = 2
    body = sdk.Server(properties=sdk.ServerProperties(name="a"), entities=sdk.ServerEntities(volumes=volumes, nics=nics))
    server, _, headers = servers.datacenters_servers_post_with_http_info("dc", body)
    [queued] = sdk.RequestsApi(client).requests_get(filter_status="QUEUED", filter_body="a").items
    assert queued.metadata.request_status.metadata.targets[1].target.id == server.id
    client.wait_for_completion(headers["Location"].split("/")[-2], initial_wait=0.2)
    assert plugin.wait_for(server.id)["Tags"] == {"infrakit.group": "web"}
    servers.datacenters_servers_stop_post("dc", server.id)
    until("it is off", lambda: servers.datacenters_servers_find_by_id("dc", server.id).properties.vm_state == "SHUTOFF")
    servers.datacenters_servers_delete("dc", server.id, delete_volumes=True)
    until("it is gone", lambda: servers.datacenters_servers_get("dc").items == [])


def test_a_server_in_the_queue_is_not_ordered_again(front, plugin):
    front.delay = 3600
    for _ in range(2):
        with pytest.raises(PluginError, match="still running"):
            plugin.provision()
        plugin.restart()
    assert len(front.cloud.created) == 1


def test_the_old_name_takes_the_old_properties(front):
    front.KIND = "oneandone"
    front.properties = lambda: {"Appliance": "ubuntu:24.04", "FixedServerSize": "XL", "Password": "a", "FirewallID": ""}
    with Plugin(front) as plugin:
        plugin.provision()
        assert front.cloud.own()[0].document["properties"]["ram"] == 4096
        with pytest.raises(PluginError, match="--set datacenter=ID"):
            plugin.provision("token-2", {"Datacenter": "US"})
