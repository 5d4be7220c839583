import packet
import pytest
import requests
from fronts.packet import Packet
from fronts.redfish import boot_from, image
from lab import free_address, until
from plugin import FAST_LISTINGS, Plugin

FRONT = Packet


def test_the_vendors_sdk_runs_a_life_cycle(front, plugin, monkeypatch):
    # The SDK has no setting for plain HTTP.
    send = requests.Session.request
    monkeypatch.setattr(
        requests.Session, "request", lambda self, method, url, **rest: send(self, method, url.replace("https:", "http:"), **rest)
    )
    manager = packet.Manager(auth_token=front.secret)
    manager.end_point = front.url.removeprefix("http://")
    device = manager.create_device("p", "a", "c3.small.x86", facility="fr2", operating_system="debian_12", tags=["infrakit.intent:b"])
    plugin.wait_for(f"{device.id}@b")
    device.power_off()
    until("it is off", lambda: [it.state for it in manager.list_devices("p")] == ["inactive"])
    device.delete()
    until("it is gone", lambda: manager.list_devices("p") == [])


def test_without_an_endpoint_the_plugin_names_the_alternatives(front):
    refusal = Plugin(front, options={"endpoint": ""}).refusal()
    assert all(it in refusal for it in ["closed on 30 June 2026", "maas", "redfish", "terraform", "--set endpoint=URL"])


def test_a_device_boots_from_the_network_and_gets_its_data_once(front):
    options = FAST_LISTINGS | {"image-dir": front.directory / "images", "netboot-listen": free_address("127.0.0.1")}
    with Plugin(front, options=options) as plugin:
        instance = plugin.provision(properties={"operating_system": "", "boot": {"prefix": image(front.directory)}}, Init="#!/bin/sh\n")
        [machine] = front.cloud.own()
        url = machine.document["ipxe_script_url"]
        assert (machine.document["operating_system"], machine.user_data, boot_from(url)) == ("custom_ipxe", "", "#!/bin/sh\n")
        assert boot_from(url) is None
        plugin.wait_for(instance)
        plugin.call("Restart", Instance=instance)
        assert boot_from(url) == "#!/bin/sh\n"
        plugin.call("Restart", Instance=instance)
        plugin.destroy(instance)
        with pytest.raises(requests.HTTPError):
            boot_from(url)
