import http.client

import pytest
from fronts.oneview import OneView
from hpeOneView.connection import connection
from hpeOneView.exceptions import HPEOneViewTaskError
from hpeOneView.oneview_client import OneViewClient
from lab import until
from plugin import PluginError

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
