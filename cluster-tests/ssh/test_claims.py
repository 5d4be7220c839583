"""Claims across crashes, outages and competing processes."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby

import pytest
from hosts import SshPlugin, eventually
from plugin import PluginError


def host_of(instance, hosts):
    return next(it for it in hosts if instance.startswith(f"{it.name}@"))


def test_the_plugin_has_class_a(take, tmp_path):
    with SshPlugin(tmp_path, take(6)) as plugin:
        plugin.listed()
        result = plugin.conformance()
        print(result.stdout)
        assert result.returncode == 0 and "class A" in result.stdout, result.stderr


def test_100_kills_claim_no_host_twice(take, tmp_path):
    hosts, tokens, interrupted = take(3), [], 0

    def spec(token):
        return {"token": token, "Init": f"echo {token} >>/srv/history", "properties": {"Reset": ["echo reset >>/srv/history"]}}

    def kill_during(connection, seconds):
        time.sleep(random.uniform(0, seconds))
        victim.restart()
        with connection.sock:
            try:
                return not connection.sock.recv(1)
            except ConnectionResetError:
                return True

    for host in hosts:
        host.sh(": >/srv/history")
    with SshPlugin(tmp_path / "a", hosts) as victim, SshPlugin(tmp_path / "b", hosts) as rival, ThreadPoolExecutor() as threads:
        for number in range(50):
            # In every other round, the second process races with the same token.
            own, other = f"a{number}", f"{'ab'[number % 2]}{number}"
            tokens += {own, other}
            victim.listed()
            racing = threads.submit(rival.claim, **spec(other))
            interrupted += kill_during(victim.send("Provision", Spec=victim.spec(**spec(own))), 0.3)
            instances = {victim.claim(**spec(own)), racing.result()}
            assert set(victim.listed()) == instances and len(instances) == len({own, other})
            for instance in instances:
                eventually("the script has run", lambda it=instance: host_of(it, hosts).has("/var/lib/infrakit-ssh/member/boot.exit"))
            interrupted += kill_during(victim.send("Destroy", Instance=min(instances)), 0.6)
            list(threads.map(victim.release, instances))
    booted = []
    for host in hosts:
        tenants = [list(lines) for is_reset, lines in groupby(host.sh("cat /srv/history").split(), "reset".__eq__) if not is_reset]
        assert all(len(it) == 1 for it in tenants), tenants
        booted += [it[0] for it in tenants]
    assert sorted(booted) == sorted(tokens)
    print(f"{len(tokens)} tokens; {interrupted} of 100 kills came before the reply")
    assert interrupted > 25


def test_an_unreachable_member_survives_a_restart_and_is_reset_when_it_returns(take, tmp_path):
    hosts = take(3)
    with SshPlugin(tmp_path, hosts, {"abandon-after": "10s"}) as plugin:
        instance = plugin.claim("one", Init="touch /srv/used", properties={"Reset": ["rm /srv/used"]})
        host = host_of(instance, hosts)
        with host.unreachable():
            plugin.restart()
            member = plugin.listed()[instance]
            assert (member["State"]["Status"], member["Tags"]["infrakit.intent"]) == ("Unknown", "one")
            assert pytest.raises(PluginError, plugin.provision, "one").value.error_class == "Unsure"
            assert pytest.raises(PluginError, plugin.destroy, instance).value.error_class == "Unsure"
            successor = plugin.claim("two")
            assert set(plugin.listed()) == {instance, successor}
            plugin.release(instance)
            plugin.restart()
            assert set(plugin.listed()) == {successor} and host.has("/srv/used")
        assert host_of(plugin.claim("three", LogicalID=host.address), hosts) is host
        assert not host.has("/srv/used")


def test_too_few_hosts_give_no_listing(take, tmp_path):
    hosts = take(3)
    with hosts[0].unreachable(), hosts[1].unreachable(), SshPlugin(tmp_path, hosts) as plugin:
        for call in plugin.instances, plugin.provision:
            with pytest.raises(PluginError, match="only 1 of 3 hosts"):
                call()


def test_a_late_destroy_misses_the_successor(take, tmp_path):
    with SshPlugin(tmp_path, take(1)) as plugin:
        old = plugin.claim("one")
        plugin.release(old)
        new = plugin.claim("two")
        plugin.destroy(old)
        assert plugin.listed()[new]["State"]["Status"] == "Running"


def test_members_spread_over_zones_and_stay_in_their_pool(take, tmp_path):
    a, b, c, d = take(4)
    declared = [a.declaration(zone="x"), b.declaration(zone="x"), c.declaration(zone="y"), d.declaration(pool="other")]
    with SshPlugin(tmp_path, declared) as plugin:
        for slot in "01":
            plugin.claim(slot, tags={"infrakit.slot": slot})
        assert {it["Properties"]["Zone"] for it in plugin.listed().values()} == {"x", "y"}
        plugin.claim("2")
        assert pytest.raises(PluginError, plugin.provision, "3").value.error_class == "Exhausted"
        for wrong in {"LogicalID": d.name}, {"properties": {"Pool": "none"}}, {"Init": "#cloud-config"}:
            assert pytest.raises(PluginError, plugin.provision, "4", **wrong).value.error_class == "InvalidSpec"


def test_a_failed_script_is_reported_with_its_log(take, tmp_path):
    text = "it's \"$HOME\" `x` \\n ü\ninfrakit-end 0"
    with SshPlugin(tmp_path, take(1)) as plugin:
        instance = plugin.claim(Init=f"cat <<'END'\n{text}\nEND\nexit 3", tags={"text": text})
        member = plugin.wait_for(instance, "Failed")
        assert (member["State"]["ExitCode"], member["Tags"]["text"]) == (3, text)
        assert plugin.call("Logs", Instance=instance)["Text"] == text + "\n"
