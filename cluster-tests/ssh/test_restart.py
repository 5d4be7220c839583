"""A restart starts a stopped container runtime, and otherwise reboots."""

import pytest
from hosts import SshPlugin, eventually
from plugin import PluginError


def test_a_restart_reboots_unless_starting_the_runtime_helps(scratch_host, tmp_path):
    host = scratch_host
    unit = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=test ! -e /run/broken\n[Install]\nWantedBy=multi-user.target"
    host.sh(f"echo '{unit}' >/etc/systemd/system/docker.service; systemctl enable --now docker")
    with SshPlugin(tmp_path, [host]) as plugin:
        instance = plugin.claim(Init="echo booted >>/srv/boots")
        assert plugin.listed()[instance]["Tags"]["infrakit.keeps-volumes"] == "true"
        for fault, reboots in ("systemctl stop docker", False), ("systemctl stop docker; touch /run/broken", True), (":", True):
            host.sh(f"touch /run/same-boot; {fault}")
            plugin.call("Restart", Instance=instance)
            if reboots:
                assert plugin.listed()[instance]["State"]["Status"] == "Unknown"
                # A lab machine ends where a real one would start again.
                eventually("the host has shut down", lambda: not host.is_on())
                host.power_cycle()
            eventually("the member runs again", lambda: plugin.instances()[instance]["State"]["Status"] == "Running")
            eventually("the runtime is active", lambda: host.sh("systemctl is-active docker"))
            assert host.has("/run/same-boot") != reboots, fault
        assert host.sh("cat /srv/boots") == "booted"


def test_the_restart_of_an_unreachable_host_is_known_not_to_have_happened(take, tmp_path):
    hosts = take(3)
    with SshPlugin(tmp_path, hosts) as plugin:
        instance = plugin.claim(LogicalID=hosts[0].name)
        with hosts[0].unreachable():
            assert pytest.raises(PluginError, plugin.call, "Restart", Instance=instance).value.error_class == "Unavailable"
            assert plugin.listed()[instance]["State"]["Status"] == "Unknown"
