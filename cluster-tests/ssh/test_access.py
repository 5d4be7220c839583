"""Logins, host keys and the hosts file."""

from contextlib import nullcontext

import pytest
from hosts import KEY, STATE, SshPlugin, new_key
from plugin import PluginError
from support import until


def login(host, **changes):
    return {key: value for key, value in host.declaration(**changes).items() if key != "name"}


@pytest.mark.parametrize("through_jump", [False, True])
@pytest.mark.parametrize("error", ["key was refused", "host key has changed", "sudo needs a password", "timed out", "no connection"])
def test_each_failure_has_its_own_error(take, tmp_path, error, through_jump):
    host, jump = take(2)
    changes = {
        "key was refused": {"user": "unknown"},
        "host key has changed": {"host_key": jump.host_key},
        "sudo needs a password": {"user": "prompted"},
        "no connection": {"port": 2222},
    }.get(error, {})
    declared = host.declaration(jump=login(jump) if through_jump else None, **changes)
    outage = host.unreachable() if error == "timed out" else nullcontext()
    with outage, SshPlugin(tmp_path, [declared]) as plugin:
        with pytest.raises(PluginError, match=f"`h1`: .*{error}"):
            plugin.provision()
        assert error in plugin.findings()[1]["What"]


@pytest.mark.parametrize("mistake", ["user", "sudo", "host_key", "cut host_key", "port"])
def test_a_listing_says_whether_a_retry_can_help(take, tmp_path, mistake):
    host, other = take(2)
    changes = {
        "user": {"user": "unknown"},
        "sudo": {"user": "prompted"},
        "host_key": {"host_key": other.host_key},
        "cut host_key": {"host_key": host.host_key[:60]},
        "port": {"port": 2222},
    }[mistake]
    with SshPlugin(tmp_path, [host.declaration(**changes)]) as plugin:

        def error_class():
            return pytest.raises(PluginError, plugin.instances).value.error_class

        assert error_class() == ("Unsure" if mistake == "port" else "InvalidSpec")
        until("a lasting outage is no longer taken for a slow listing", lambda: error_class() != "Unsure", 30)


def test_a_private_key_from_windows_and_a_line_of_known_hosts(take, tmp_path):
    host, jump = take(2)
    key = tmp_path / "key"
    key.write_text(KEY.read_text().strip(), encoding="utf-8-sig", newline="\r\n")
    declared = host.declaration(host_key=f"{host.address} {host.host_key}", jump=login(jump))
    with SshPlugin(tmp_path, [declared], {"key-file": key}) as plugin:
        plugin.release(plugin.claim())


def test_a_timeout_behind_a_jump_host_is_recognised_under_nohup(take, tmp_path):
    class UnderNohup(SshPlugin):
        def command(self):
            return ["nohup", *super().command()]

    host, jump = take(2)
    plugin = UnderNohup(tmp_path, [host.declaration(jump=login(jump))])
    with host.unreachable(), plugin, pytest.raises(PluginError, match="the connection timed out"):
        plugin.provision()


def test_a_host_behind_a_jump_host_with_pinned_keys_of_any_type(take, tmp_path):
    host, jump = take(2)
    rsa = host.sh("cat /etc/ssh/ssh_host_rsa_key.pub")
    with SshPlugin(tmp_path, [host.declaration(user="root", host_key=rsa, jump=login(jump))]) as plugin:
        plugin.claim()
        assert jump.address in host.sh("ss -Htn sport = 22")
    with SshPlugin(tmp_path, [host.declaration(jump=login(jump, host_key=host.host_key))]) as plugin:
        assert "update jump.host_key" in pytest.raises(PluginError, plugin.provision).value.args[0]


def test_a_jump_host_without_forwarding_has_its_own_error(take, scratch_host, tmp_path):
    [host] = take(1)
    scratch_host.sh("echo AllowTcpForwarding no >>/etc/ssh/sshd_config.d/lab.conf; systemctl restart ssh")
    with SshPlugin(tmp_path, [host.declaration(jump=login(scratch_host))]) as plugin, pytest.raises(PluginError, match="AllowTcpForwarding"):
        plugin.provision()


def test_a_domain_user_whose_login_shell_prints_text_and_has_no_posix_syntax(scratch_host, tmp_path):
    shell = '#!/usr/bin/python3\nimport os, sys\nos.write(1, b"record of logins"); words = sys.argv[2].split(); os.execvp(words[0], words)'
    scratch_host.sh(f"""echo '{shell}' | install /dev/stdin /usr/bin/other-shell; usermod -s /usr/bin/other-shell deploy
        sed -i 's/^deploy/&@corp.test/' /etc/passwd /etc/shadow /etc/sudoers.d/lab""")
    with SshPlugin(tmp_path, [scratch_host.declaration(user="deploy@corp.test")]) as plugin:
        plugin.release(plugin.claim())


@pytest.mark.parametrize("field", ["name", "address", "user", "host_key", "port", "private_address", "colour"])
def test_a_wrong_declaration_names_its_field(tmp_path, field):
    host = {"name": "h1", "address": "10.0.9.1", "host_key": new_key(STATE / "other"), field: "-o x"}
    assert field in SshPlugin(tmp_path, [host]).refusal().partition("hosts.json")[2]


def test_a_host_under_two_names_is_claimed_once(take, tmp_path):
    host, jump = take(2)
    with SshPlugin(tmp_path, [host, host.declaration(name="again", jump=login(jump))]) as plugin:
        instance = plugin.claim("one")
        with pytest.raises(PluginError, match="claimed under the name"):
            plugin.provision("two")
        plugin.release(instance)
