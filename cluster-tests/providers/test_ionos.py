import ionoscloud as sdk
import pytest
from fronts.ionos import API, Ionos
from lab import until
from plugin import Plugin, PluginError
from test_contract import failure
from test_slow import succeeds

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


def test_a_deletion_survives_a_kill_and_a_new_volume_at_every_step(front, plugin):
    instance = plugin.create()["ID"]
    tags, [machine] = plugin.wait_for(instance)["Tags"], front.cloud.own()
    front.delay, front.cloud.faults.deletion = 3600, 3600
    machine.created -= 3600
    for step in range(1, 4):
        front.attach_foreign_disk(machine, "infrakit @g=db @i=another-member")
        connection = plugin.send("Destroy", Instance=instance)
        until("the step is in the queue", lambda step=step: len(front.queue) > step)
        plugin.restart()
        connection.close()
        front.attach_foreign_disk(machine)
        front.queue[step].due = 0
        assert plugin.instances()[instance]["Tags"] == tags
    front.cloud.faults.deletion = 0
    plugin.destroy(instance)
    assert (front.cloud.own(), front.leftovers(), front.cloud.lost_disks, len(front.volumes)) == ([], [], [], 6)


def test_a_volume_with_the_boot_volumes_name_blocks_the_deletion(front, plugin):
    instance = plugin.create()["ID"]
    front.attach_foreign_disk(front.cloud.own()[0], front.volumes[instance]["name"])
    assert "rename those that must be kept" in str(failure(plugin.destroy, instance))


def test_a_deletion_that_fails_in_the_queue_is_reported_and_repeated(front, plugin):
    instance = plugin.create()["ID"]
    front.volume_failure = "The storage is protected"
    assert front.volume_failure in str(failure(plugin.destroy, instance))
    front.volume_failure = None
    until("it is destroyed", lambda: succeeds(plugin.destroy, instance))
    assert (front.cloud.own(), front.volumes) == ([], {})


@pytest.mark.parametrize("fate", ["error", "gone", "off"])
def test_a_new_process_removes_the_parts_of_a_failed_creation(front, plugin, fate):
    vars(front.cloud.faults).update(late=(fate,), boot=3600)
    plugin.begin()
    plugin.restart()
    front.cloud.faults.boot = 0
    assert "during provisioning" in plugin.create()["Error"]["message"]
    assert (front.cloud.own(), front.volumes, len(front.cloud.created)) == ([], {}, 1)


def test_a_new_process_lists_the_rest_of_a_failed_creation_as_failed_and_removes_it(front, plugin):
    vars(front.cloud.faults).update(late=("error",), boot=3600)
    instance = plugin.begin()["ID"]
    plugin.kill()
    front.cloud.faults.boot = 0
    plugin.start()
    plugin.wait_for(instance, "Failed")
    assert plugin.create()["Status"] == "Failed"
    until("nothing is left", lambda: not front.cloud.own() and not front.leftovers())


def fail_unwatched(front, plugin, fate):
    """The managers do not resume the creation of a member that has become surplus. They destroy it."""
    vars(front.cloud.faults).update(late=(fate,), boot=3600)
    instance = plugin.begin()["ID"]
    plugin.wait_for(instance, "Starting")
    plugin.kill()
    front.attach_foreign_disk(front.cloud.own()[0])
    front.cloud.faults.boot = 0
    front.cloud.own()
    plugin.start()
    return instance


def test_an_unwatched_failure_is_listed_while_its_volume_exists(front, plugin):
    instance = fail_unwatched(front, plugin, "gone")
    assert plugin.wait_for(instance, "Failed")["Tags"] == plugin.spec()["Tags"]


@pytest.mark.parametrize("fate", Ionos.LATE_FAILURES)
def test_destroying_an_unwatched_failure_removes_its_volume(front, plugin, fate):
    plugin.destroy(fail_unwatched(front, plugin, fate))
    assert (front.cloud.own(), front.leftovers(), front.cloud.lost_disks, plugin.instances()) == ([], [], [], {})


@pytest.mark.parametrize("fate", ["error", "gone"])
@pytest.mark.parametrize("change", [{"name": "infrakit @g=db @i=another-member"}, {"server": 99}])
def test_the_volume_of_an_unwatched_failure_is_kept_once_someone_uses_it(front, plugin, fate, change):
    instance = fail_unwatched(front, plugin, fate)
    front.volumes[instance] |= change
    plugin.destroy(instance)
    assert (front.cloud.own(), front.leftovers()) == ([], [instance])
