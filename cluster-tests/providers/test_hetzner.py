import pytest
from fronts.hetzner import Hetzner
from hcloud import APIException, Client
from hcloud.images import Image
from hcloud.server_types import ServerType
from lab import until
from test_contract import failure

FRONT = Hetzner


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin):
    servers = Client(front.secret, api_endpoint=f"{front.url}/v1").servers
    front.cloud.add_foreign(60)
    server = servers.create("a", ServerType(name="cpx22"), Image(name="debian-12"), labels={"infrakit.group": "web"}).server
    with pytest.raises(APIException, match="uniqueness_error"):
        servers.create("a", ServerType(name="cpx22"), Image(name="debian-12"))
    assert len(servers.get_all()) == 61
    assert plugin.wait_for(str(server.id))["Properties"]["Addresses"] == [server.private_net[0].ip, "2001:db8::1"]
    plugin.call("Label", Instance=str(server.id), Labels={"ip": "::1"})
    assert servers.get_by_name("a").labels == {"infrakit.group": "web", "ip": "Z3aZ3a1"}
    for page in (server.get_actions_list(sort=["id:asc"]), servers.actions.get_list(status=["success"], per_page=50)):
        assert [it.command for it in page.actions] == ["create_server", "start_server"]
    server.shutdown()
    until("it is off", lambda: servers.get_by_id(server.id).status == "off")
    server.delete()
    until("it is gone", lambda: servers.get_by_name("a") is None)


def test_an_attachment_is_a_volume(front, plugin):
    plugin.provision(Attachments=[{"ID": "42", "Type": "volume"}])
    assert front.cloud.own()[0].document["volumes"] == [42]


def test_a_new_process_reports_a_failed_start(front, plugin):
    vars(front.cloud.faults).update(late=("off",), boot=3600)
    plugin.begin()
    plugin.restart()
    front.cloud.faults.boot = 0
    assert "the action start_server failed: server is locked" in plugin.create()["Error"]["message"]


def test_a_new_process_waits_for_the_deletion_of_a_vanished_server(front, plugin):
    instance = plugin.create()["ID"]
    front.cloud.faults.deletion = 3600
    front.delete(None, instance)
    plugin.restart()
    assert failure(plugin.destroy, instance).error_class == "Unsure"


def test_refusals_keep_their_reasons(front, plugin):
    instance = plugin.create()["ID"]
    front.cloud.own()[0].document["protection"] = True
    assert "server deletion is protected" in str(failure(plugin.destroy, instance))
    details = {"fields": [{"name": "ssh_keys", "messages": ["is unknown"]}]}
    front.cloud.faults.gateway = (422, {"error": {"code": "invalid_input", "message": "invalid input", "details": details}})
    assert "invalid input (ssh_keys: is unknown)" in str(failure(plugin.provision, "token-2"))


def test_a_sold_out_type_falls_back_and_is_not_ordered_again_for_a_while(front, plugin):
    types = {"server_type": "cx23", "FallbackTypes": ["cx33", "cpx22", "cpx32"]}
    for token in "token-1", "token-2":
        plugin.provision(token, types)
    assert [it.json["server_type"] for it in front.changes()] == ["cx23", "cx33", "cpx22", "cpx22"]
    # A new process does not know what is sold out, and must still find the server of its token.
    plugin.restart()
    plugin.provision("token-1", types)
    assert len(front.cloud.own()) == 2
    front.sold_out |= {"cpx22", "cpx32"}
    assert "(out of capacity" in str(failure(plugin.provision, "token-3", types))


def test_a_type_that_fails_late_for_lack_of_capacity_is_avoided(front, plugin):
    front.cloud.faults.late = ("capacity",)
    assert plugin.create(properties={"FallbackTypes": ["cpx32"]})["Status"] == "Failed"
    front.cloud.faults.late = ()
    plugin.create("token-2", properties={"FallbackTypes": ["cpx32"]})
    assert [it.document["server_type"] for it in front.cloud.own()] == ["cpx32"]
