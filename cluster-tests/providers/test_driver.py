"""The shared driver in rare sequences, each with a provider at which the sequence can occur."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from cloud import Refusal
from front import Reply
from fronts import (
    Azure,
    DigitalOcean,
    Hetzner,
    Maas,
    Packet,
    Redfish,
    SakuraCloud,
    VSphere,
)
from lab import until
from plugin import PluginError
from test_contract import failure


def at(kind):
    return pytest.mark.parametrize("front", [kind], ids=[kind.KIND], indirect=True)


def refuse(front, kind, condition):
    """Makes the front refuse the requests for which the condition holds."""
    admit = front.admit

    def refusing(request):
        admit(request)
        if condition(request):
            raise Refusal(kind)

    front.admit = refusing


@at(SakuraCloud)
def test_a_failure_after_the_id_was_returned_is_listed_with_its_reason(front, plugin):
    returned = []
    refuse(front, "conflict", lambda it: it.path.endswith("/power") and not returned)
    instance = plugin.provision()
    front.cloud.faults.shortage = "capacity"
    returned.append(instance)
    assert "hosts_runs_out" in str(plugin.wait_for(instance, "Failed")["State"])
    plugin.destroy(instance)
    assert (front.cloud.own(), front.disks) == ([], {})


@at(SakuraCloud)
def test_a_creation_continues_after_a_lost_reply_without_another_call(front, plugin):
    front.cloud.faults.lose = 1
    assert failure(plugin.provision).error_class == "Unsure"
    plugin.wait_for("1")
    assert (len(front.cloud.created), len(front.disks)) == (1, 1)


@at(SakuraCloud)
def test_a_creation_continues_after_its_caller_has_gone(front, plugin):
    is_gone = threading.Event()
    refuse(front, "invalid", lambda it: it.path == "/server" and it.method == "POST" and not is_gone.wait(30))
    connection = plugin.send("Provision", Spec={"Properties": front.properties(), "Tags": {"infrakit.intent": "a"}})
    until("the request has arrived", front.changes)
    connection.close()
    plugin.call("Validate", Properties=front.properties())
    is_gone.set()
    plugin.wait_for("1")


@at(VSphere)
def test_a_failure_after_the_call_is_reported_once_and_orders_nothing(front, plugin):
    front.cloud.faults.shortage, is_slow = "capacity", [True]
    refuse(front, "invalid", lambda it: is_slow and b">task-" in it.body)
    assert failure(plugin.provision).error_class == "Unsure"
    is_slow.clear()
    until("the failure is noticed", lambda: "cannot create the machine" in plugin.log.read_text())
    front.cloud.faults.shortage = None
    assert (failure(plugin.provision).error_class, front.cloud.created) == ("Exhausted", [])
    plugin.wait_for(plugin.provision())


@at(VSphere)
def test_a_repeated_call_waits_for_the_outcome_of_the_first_order(front, plugin):
    front.cloud.faults.shortage, is_slow = "capacity", [True]
    refuse(front, "invalid", lambda it: is_slow and b">task-" in it.body)
    assert failure(plugin.provision).error_class == "Unsure"
    front.cloud.faults.shortage = None
    assert (failure(plugin.provision).error_class, front.cloud.created) == ("Unsure", [])
    is_slow.clear()
    until("the failure is noticed", lambda: "cannot create the machine" in plugin.log.read_text())
    assert (failure(plugin.provision).error_class, front.cloud.created) == ("Exhausted", [])
    plugin.wait_for(plugin.provision())


@at(VSphere)
def test_an_order_that_the_provider_has_lost_is_placed_again(front, plugin):
    front.cloud.faults.shortage = "capacity"
    refuse(front, "invalid", lambda it: b">task-0<" in it.body)
    assert failure(plugin.provision).error_class == "Unsure"
    front.cloud.faults.shortage = None

    def provision():
        with suppress(PluginError):
            return plugin.provision()

    plugin.wait_for(until("the order is placed again", provision, timeout=120))
    assert len(front.cloud.created) == 1


@at(Maas)
def test_a_destroyed_machine_gets_no_further_step(front, plugin):
    refuse(front, "conflict", lambda it: it.query.get("op") == "deploy")
    with ThreadPoolExecutor() as pool:
        creation = pool.submit(plugin.provision)
        [instance] = until("it is listed", plugin.instances)
        front.cloud.faults.delay = 0.5
        plugin.destroy(instance)
        assert isinstance(creation.exception(), PluginError)
    assert front.changes()[-1].query["op"] == "release"


@at(Azure)
def test_a_conflict_about_something_else_ends_as_a_refusal(front, plugin):
    refuse(front, "deleting", lambda it: it.method == "PUT")
    assert failure(plugin.provision).error_class == "Unsure"
    until("it is refused", lambda: failure(plugin.provision).error_class == "Internal", pause=1)


@at(Azure)
def test_a_failed_update_without_a_power_state_is_not_a_failed_machine(front, plugin):
    instance = plugin.provision()
    shown = front.shown
    front.shown = lambda machine, has_view=False: shown(machine) | {"properties": {"provisioningState": "Failed"}}
    plugin.wait_for(instance, "Unknown")


@at(VSphere)
def test_a_member_stays_listed_without_its_tags_or_its_folder(front, plugin):
    instance = plugin.provision()
    plugin.wait_for(instance)
    front.cloud.own()[0].tags = None
    assert plugin.wait_for(instance, "Unknown")["Tags"]["infrakit.group"] == "web"
    front.FindByInventoryPath = lambda _, inventoryPath: None if "infrakit" in inventoryPath else front.paths.get(inventoryPath)
    until("the listing fails", lambda: any("has disappeared" in it["What"] for it in plugin.findings()))
    assert failure(plugin.destroy, instance).error_class == "Unavailable"


@at(Hetzner)
def test_a_refusal_to_show_a_deleted_machine_does_not_block_listings(front, plugin):
    plugin.wait_for(plugin.provision())
    refuse(front, "invalid", lambda it: it.path == "/v1/servers/1")
    front.cloud.machines.clear()
    until("it is no longer listed", lambda: plugin.instances() == {})


@at(DigitalOcean)
def test_a_change_that_is_refused_halfway_is_unsure(front, plugin):
    instance = plugin.provision()
    plugin.wait_for(instance)
    refuse(front, "invalid", lambda it: it.method == "DELETE")
    assert failure(plugin.call, "Label", Instance=instance, Labels={"infrakit.group": "db"}).error_class == "Unsure"


@at(Redfish)
def test_a_refused_restart_leaves_the_member_running(front, plugin):
    instance = plugin.provision()
    plugin.wait_for(instance)
    refuse(front, "invalid", lambda it: it.method == "POST")
    failure(plugin.call, "Restart", Instance=instance)
    plugin.restart()
    assert plugin.instances()[instance]["State"]["Status"] == "Running"


@at(Packet)
def test_a_new_machine_that_is_not_shown_yet_does_not_count_as_destroyed(front, plugin):
    plugin.options = plugin.options | {"listing-lag": "1m"}
    plugin.restart()
    instance = plugin.provision()
    refuse(front, "missing", lambda it: it.path == "/devices/1")
    assert "does not show the new machine" in str(failure(plugin.destroy, instance))


@at(Packet)
def test_the_conformance_tests_repeat_a_call_that_is_throttled_beyond_its_deadline(front, plugin):
    error, delays = front.error, [15]
    refuse(front, "throttled", lambda it: delays and it.method == "POST")
    front.error = lambda kind, message: Reply(429, {}, {"Retry-After": delays.pop()}) if kind == "throttled" else error(kind, message)
    result = plugin.conformance()
    assert (result.returncode, delays) == (0, []), result.stdout
