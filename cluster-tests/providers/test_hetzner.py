import pytest
from fronts.hetzner import Hetzner
from hcloud import APIException, Client
from hcloud.images import Image
from hcloud.server_types import ServerType
from lab import until

FRONT = Hetzner


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    servers = Client(front.secret, api_endpoint=f"{front.url}/v1").servers
    front.cloud.add_foreign(60)
    server = servers.create("a", ServerType(name="cx23"), Image(name="debian-12"), labels={"infrakit.group": "web"}).server
    with pytest.raises(APIException, match="uniqueness_error"):
        servers.create("a", ServerType(name="cx23"), Image(name="debian-12"))
    assert len(servers.get_all()) == 61
    assert plugin.wait_for(str(server.id))["Properties"]["Addresses"] == [server.private_net[0].ip, "2001:db8::1"]
    plugin.call("Label", Instance=str(server.id), Labels={"ip": "::1"})
    assert servers.get_by_name("a").labels == {"infrakit.group": "web", "ip": "Z3aZ3a1"}
    server.shutdown()
    until("it is off", lambda: servers.get_by_id(server.id).status == "off")
    server.delete()
    until("it is gone", lambda: servers.get_by_name("a") is None)


def test_an_attachment_is_a_volume(front, plugin):
    plugin.provision(Attachments=[{"ID": "42", "Type": "volume"}])
    assert front.cloud.own()[0].document["volumes"] == [42]
