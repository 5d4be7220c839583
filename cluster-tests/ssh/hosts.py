"""Lab machines with sshd and without cloud-init. Each has its own root filesystem and namespaces, so a reset touches nothing else."""

import json
import os
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

from plugin import Plugin, PluginError
from support import Failed, run, until

MACHINE = str(Path(__file__).parents[1] / "machines/machine")
STATE = Path(os.environ["LAB"], os.environ["CLOUD"])
KEY = STATE / "key"
INSTALL = "apt-get -qq update; DEBIAN_FRONTEND=noninteractive apt-get -qq install -y"


def new_key(path):
    if not path.exists():
        run("ssh-keygen", "-qN", "", "-t", "ed25519", "-f", str(path))
    return path.with_suffix(".pub").read_text()


def build_package(name, relation):
    """A script that builds and installs an empty package."""
    control = f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: lab\nDescription: lab\n{relation}"
    return f"cd /run; mkdir -p {name}/DEBIAN; echo '{control}' >{name}/DEBIAN/control; dpkg-deb -b {name}; dpkg -i {name}.deb"


class Host:
    def __init__(self, number):
        self.name, self.address, self.id = f"h{number}", f"10.0.9.{number}", f"i-ssh-host-{number:02}"
        if not (STATE / self.id).exists():
            self.install()
        self.host_key = self.sh("cat /etc/ssh/ssh_host_ed25519_key.pub")

    def install(self):
        cloud = STATE / self.id / "upper/etc/cloud"
        cloud.mkdir(parents=True)
        (cloud / "cloud-init.disabled").touch()
        (cloud.parent / "hostname").write_text(self.name)
        (cloud.parent / "hosts").write_text(f"127.0.0.1 localhost {self.name}\n")
        self.power_cycle()
        self.sh(f"""apt-get -qq update; ssh-keygen -A
            echo '{new_key(KEY)}' >/etc/ssh/keys
            printf 'AuthorizedKeysFile /etc/ssh/keys\nPerSourcePenalties no\n' >/etc/ssh/sshd_config.d/lab.conf
            useradd -m deploy; useradd -m prompted
            printf 'deploy ALL=NOPASSWD: ALL\nprompted ALL=ALL\n' >/etc/sudoers.d/lab
            systemctl restart ssh""")

    def sh(self, script, **options):
        return run(MACHINE, "exec", self.id, "bash", "-ec", script, timeout=300, **options).strip()

    def has(self, path):
        return self.sh(f"[ ! -e '{path}' ] || echo yes") == "yes"

    def is_on(self):
        state = run("runc", "--root", str(STATE / "runc"), "state", f"{STATE.name}-{self.id}")
        return json.loads(state)["status"] == "running"

    def power_cycle(self):
        run(MACHINE, "start", self.id, self.address)
        until(f"{self.name} has booted", lambda: self.sh("systemctl is-active multi-user.target"), 120)

    def remove(self):
        run(MACHINE, "remove", self.id)

    def declaration(self, **changes):
        return {"name": self.name, "address": self.address, "user": "deploy", "host_key": self.host_key} | changes

    @contextmanager
    def unreachable(self):
        self.sh("iptables -I INPUT -p tcp -j DROP")
        try:
            yield
        finally:
            self.sh("iptables -D INPUT -p tcp -j DROP")


def eventually(what, call, timeout=120):
    """Repeats a plugin call until its result is true."""

    def attempt():
        try:
            return call()
        except PluginError as error:
            raise Failed(error) from error

    return until(what, attempt, timeout, 0.3)


class SshPlugin(Plugin):
    def __init__(self, directory, hosts, options=None):
        directory.mkdir(exist_ok=True)
        file = directory / "hosts.json"
        file.write_text(json.dumps([it.declaration() if isinstance(it, Host) else it for it in hosts]))
        front = SimpleNamespace(KIND="ssh", TYPE="", directory=directory, options=dict, properties=dict)
        super().__init__(front, options={"hosts": file, "key-file": KEY} | (options or {}), environment={"SHELL": "/usr/sbin/nologin"})

    def claim(self, *arguments, **spec):
        return eventually("a host is claimed", lambda: self.provision(*arguments, **spec))

    def release(self, instance):
        eventually(f"{instance} is destroyed", lambda: not self.destroy(instance))

    def listed(self):
        return eventually("the hosts are listed", lambda: [self.instances()])[0]
