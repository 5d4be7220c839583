import json
import subprocess
import sys

import pytest
import requests
from fronts.redfish import Redfish, boot_from
from lab import free_address, until
from plugin import FAST_LISTINGS, Plugin, PluginError

FRONT = Redfish


def test_a_life_cycle_in_sushy_tools(front):
    address, session = free_address("127.0.0.1"), requests.Session()
    session.trust_env = False
    (front.directory / "sushy.conf").write_text(f"SUSHY_EMULATOR_STATE_DIR = {str(front.directory)!r}")
    command = [sys.executable, "-m", "sushy_tools.emulator.main", "--fake", "--config", front.directory / "sushy.conf", "-i", "127.0.0.1"]

    def get(path):
        try:
            return session.get(f"http://{address}{path}", timeout=10).json()
        except requests.ConnectionError:
            return None

    with subprocess.Popen(
        [*command, "-p", address.split(":")[1]], env={"TMPDIR": str(front.directory)}, stderr=subprocess.DEVNULL
    ) as process:
        try:
            path = until("the emulator listens", lambda: get("/redfish/v1/Systems"))["Members"][0]["@odata.id"]
            (front.directory / "one.json").write_text(json.dumps([{"name": "one", "bmc": f"http://{address}{path}", "mac": front.mac(0)}]))
            with Plugin(front, options=FAST_LISTINGS | {"machines": front.directory / "one.json"}) as plugin:
                instance = plugin.provision(Init="#!/bin/sh\n")
                until("it has power", lambda: get(path)["PowerState"] == "On")
                assert get(path)["Boot"]["BootSourceOverrideTarget"] == "Pxe"
                plugin.wait_for(instance, "Starting")
                assert boot_from(f"http://{front.netboot}/52-54-00-00-00-00.ipxe") == "#!/bin/sh\n"
                plugin.wait_for(instance)
                plugin.call("Restart", Instance=instance)

                def is_destroyed():
                    try:
                        return plugin.destroy(instance) is None
                    except PluginError as error:
                        assert error.error_class == "Unsure", error

                until("it is destroyed", is_destroyed)
                assert (get(path)["PowerState"], get(path)["Boot"]["BootSourceOverrideTarget"]) == ("Off", "None")
        finally:
            process.kill()


def test_a_machine_is_not_released_in_the_middle_of_a_restart(front):
    front.size, front.restart_reads = 1, 3
    with Plugin(front) as plugin:
        instance = plugin.provision()
        plugin.wait_for(instance)
        plugin.call("Restart", Instance=instance)
        plugin.destroy(instance)
        assert front.resets == ["On", "ForceRestart", "ForceOff"]


def test_a_dead_bmc_is_skipped_and_does_not_hide_its_member(front):
    front.size, front.dead = 3, {"node0"}
    with Plugin(front) as plugin:
        instances = [plugin.provision(f"token-{it}") for it in range(2)]
        front.dead = {instances[0].split("@")[0]}
        plugin.wait_for(instances[0], "Unknown")
        plugin.wait_for(instances[1])
        assert plugin.provision("token-2") == "node0@token-2"
        with pytest.raises(PluginError, match="out of capacity"):
            plugin.provision("token-3")


def test_a_logical_id_does_not_take_a_machine_of_another_pool(front, plugin):
    with pytest.raises(PluginError, match="is declared with the pool ``"):
        plugin.provision(properties={"pool": "workers"}, LogicalID="node1")


def test_a_missing_image_claims_no_machine(front, plugin):
    with pytest.raises(PluginError, match="nosuch"):
        plugin.provision(properties={"boot": {"prefix": str(front.directory / "nosuch")}})
    assert (plugin.instances(), front.changes()) == ({}, [])


@pytest.mark.parametrize(
    ("machines", "words"),
    [
        ("- {name: a, bmc: 'https://a', mac: b}", "is not the URL of a system"),
        ("- {name: a, bmc: 'https://a/redfish/1', mac: b}\n- {name: c, bmc: 'https://a/redfish/1/', mac: d}", "declare each machine once"),
        ("- {name: a, bmc: 'https://a/redfish/1', mac: b, colour: red}", "unknown field `colour`"),
    ],
)
def test_a_wrong_declaration_stops_the_start(front, machines, words):
    (front.directory / "wrong.yaml").write_text(machines)
    assert words in Plugin(front, options={"machines": front.directory / "wrong.yaml"}).refusal()
