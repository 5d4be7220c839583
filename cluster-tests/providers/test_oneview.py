import http.client
from concurrent.futures import ThreadPoolExecutor

import pytest
from fronts.oneview import OneView
from hpeOneView.connection import connection
from hpeOneView.exceptions import HPEOneViewTaskError
from hpeOneView.oneview_client import OneViewClient
from lab import until
from plugin import PluginError
from test_slow import succeeds

FRONT = OneView


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin, monkeypatch):
    # The SDK has no setting for plain HTTP.
    monkeypatch.setattr(connection, "get_connection", lambda _: http.client.HTTPConnection(front.url.removeprefix("http://")))
    client = OneViewClient({"ip": "127.0.0.1", "api_version": 3800, "credentials": {"userName": "me", "password": front.secret}})
    front.cloud.add_foreign(110)
    body = client.server_profile_templates.get_by_name("my-template").get_new_profile()
    target = client.server_profiles.get_available_targets(serverHardwareTypeUri=body["serverHardwareTypeUri"])["targets"][-1]
    body |= {"name": "a", "description": "infrakit @i=b", "serverHardwareUri": target["serverHardwareUri"]}
    profile = client.server_profiles.create(body)
    with pytest.raises(HPEOneViewTaskError):
        client.server_profiles.create(body)
    assert len(client.server_profiles.get_all()) == 111
    hardware = client.server_hardware.get_by_uri(target["serverHardwareUri"])
    hardware.update_power_state({"powerState": "On", "powerControl": "MomentaryPress"})
    plugin.wait_for("a@b")
    hardware.update_power_state({"powerState": "Off", "powerControl": "PressAndHold"})
    profile.delete()
    until("it is gone", lambda: not client.server_profiles.get_by_name("a"))


def test_an_unknown_template_creates_nothing(front, plugin):
    for name in ["nosuch", "a' or name='my-template"]:
        with pytest.raises(PluginError, match="there is no server profile template"):
            plugin.provision(properties={"TemplateName": name})
    assert front.changes() == []


def test_concurrent_orders_choose_different_servers(front, plugin):
    front.size = 6
    with ThreadPoolExecutor(6) as pool:
        assert [it["Status"] for it in pool.map(plugin.create, [f"token-{it}" for it in range(6)])] == ["Done"] * 6


def test_short_pages_are_read_completely(front, plugin):
    front.page_limit = 3
    for number in range(8):
        front.cloud.add(f"web-{number}", tags=f"infrakit @i={number}", state="running")
    assert len(plugin.instances()) == 8


def test_a_new_process_reports_why_a_profile_failed(front, plugin):
    vars(front.cloud.faults).update(late=("error",), boot=1)
    plugin.begin()
    plugin.restart()
    assert "FirmwareInstallFailed" in plugin.create()["Error"]["message"]


def test_a_failed_deletion_is_reported(front, plugin):
    instance = plugin.create()["ID"]
    front.deletion_error = "ServerUnreachable"
    with pytest.raises(PluginError, match="ServerUnreachable"):
        plugin.destroy(instance)
    front.deletion_error = None
    plugin.destroy(instance)


def test_a_profile_is_ordered_again_if_the_one_with_its_name_has_vanished(front, plugin, monkeypatch):
    # The profile of an earlier process still has the name, and is gone before the plugin reads it.
    with monkeypatch.context() as patch:
        patch.setattr(front.cloud, "named", lambda _: True)
        plugin.begin()
    until("it is ordered again", lambda: succeeds(plugin.begin) and front.cloud.created, timeout=90, pause=1)
    assert (plugin.create()["Status"], len(front.cloud.created)) == ("Done", 1)
