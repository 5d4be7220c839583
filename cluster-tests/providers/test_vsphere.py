import base64
import os
import socket
import subprocess

import pytest
from fronts.vsphere import VSphere
from lab import free_address, until
from plugin import Plugin, PluginError
from pyVim.connect import SmartConnect
from pyVmomi import vim

FRONT = VSphere


@pytest.fixture
def vcsim(tmp_path):
    program = os.environ.get("INFRAKIT_TEST_VCSIM") or pytest.skip("needs the program INFRAKIT_TEST_VCSIM")
    address = free_address("127.0.0.1")
    host, port = address.split(":")
    files = [tmp_path / "certificate", tmp_path / "key"]
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=vcsim", "-out", files[0], "-keyout", files[1]]
    subprocess.run(request, check=True, capture_output=True)

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    with subprocess.Popen([program, address, *files], env={"TMPDIR": str(tmp_path)}) as process:
        try:
            until("vcsim listens", is_listening)
            yield address, SmartConnect(host=host, port=int(port), user="me", pwd="dummy-secret", disableSslCertValidation=True).content
        finally:
            process.kill()


@pytest.mark.parametrize(
    "properties",
    [
        {"Template": "DC0_H0_VM0", "Hostname": "DC0_H0"},
        {"Template": "", "isoPath": "os.iso", "Network": "VM Network", "persistantSZ": 9, "Hostname": "", "Cluster": "DC0_C0"},
    ],
    ids=["clone", "iso"],
)
def test_a_life_cycle_in_vcsim(front, vcsim, properties):
    address, content = vcsim
    environment = {
        "GOVC_URL": address,
        "GOVC_USERNAME": "me",
        "GOVC_PASSWORD": "dummy-secret",
        "GOVC_INSECURE": "1",
        "GOVC_DATACENTER": "DC0",
    }
    properties = properties | {"Datastore": "LocalDS_0"}
    with Plugin(front, environment=environment) as plugin:
        assert plugin.instances() == {}
        instance = plugin.provision(properties=properties, Init="#!/bin/sh\necho '<&>'\n")
        assert plugin.provision(properties=properties) == instance
        [machine] = content.searchIndex.FindByInventoryPath("DC0/vm/infrakit").childEntity
        settings = {it.key: it.value for it in machine.config.extraConfig}
        assert (machine.name, base64.b64decode(settings["guestinfo.userdata"])) == (instance, b"#!/bin/sh\necho '<&>'\n")
        plugin.call("Label", Instance=instance, Labels={"a": "<b>"})
        plugin.call("Stop", Instance=instance)
        assert machine.runtime.powerState == vim.VirtualMachinePowerState.poweredOff
        plugin.call("Start", Instance=instance)
        plugin.call("Restart", Instance=instance)
        plugin.restart()
        assert plugin.wait_for(instance)["Tags"] == {"infrakit.group": "web", "infrakit.intent": "token-1", "a": "<b>"}
        plugin.destroy(instance)
        assert content.searchIndex.FindByInventoryPath("DC0/vm/infrakit").childEntity == []


def test_a_missing_datacenter_is_not_an_empty_one(front):
    with Plugin(front, options={"datacenter": "nosuch"}) as plugin, pytest.raises(PluginError, match="there is no datacenter `nosuch`"):
        plugin.instances()


def test_an_unknown_template_creates_nothing(front, plugin):
    for template in ["nosuch", "no/such"]:
        with pytest.raises(PluginError, match=f"`{template}` does not exist"):
            plugin.provision(properties={"Template": template})
    assert front.changes() == []
