import pytest
import schemas
from fronts.maas import Maas
from lab import until
from maas.client import connect
from maas.client.enum import NodeStatus, PowerState
from plugin import PluginError

FRONT = Maas


def test_the_vendors_client_runs_a_life_cycle(front, plugin):
    machines = connect(f"{front.url}/MAAS/", apikey=f"consumer:token:{front.secret}").machines
    machine = machines.allocate(cpus=2)
    machine.deploy(user_data=b"echo hello", distro_series="noble", wait=True, wait_interval=0.1)
    assert (machine.status, front.cloud.own()[0].user_data) == (NodeStatus.DEPLOYED, "echo hello")
    machine.power_off(wait=True, wait_interval=0.1)
    assert [it.power_state for it in machines.list()] == [PowerState.OFF]
    # It belongs to the same user, but to no agent.
    assert plugin.instances() == {}
    machine.release()
    until("it is free", lambda: len(machines.list()) == 0)


def test_the_vendors_sample_of_a_machine_is_read(front, plugin):
    front.sample = schemas.load("maas/machine.json")
    instance = plugin.provision()
    plugin.restart()
    properties = plugin.wait_for(instance)["Properties"]
    assert (properties["Zone"], properties["Pool"]) == (front.sample["zone"]["name"], front.sample["pool"]["name"])
    assert set(front.shown(front.cloud.own()[0])) - set(front.sample) == {"workload_annotations"}


def test_a_refused_deployment_releases_the_machine(front, plugin):
    with pytest.raises(PluginError, match="not a valid choice"):
        plugin.provision(properties={"DistroSeries": "nosuch"})
    until("it is free", lambda: not front.cloud.own())


def test_an_address_as_logical_id_names_the_machine(front, plugin):
    with pytest.raises(PluginError, match="no machine has the address 10.0.0.1"):
        plugin.provision(LogicalID="10.0.0.1")
    front.cloud.add_foreign(1)
    with pytest.raises(PluginError, match="out of capacity"):
        plugin.provision(LogicalID="10.0.0.1")
    assert front.changes()[-1].form["system_id"] == "other-0"
