"""Hosts with sshd, a sudo user and no firewall. A host counts as a cluster's machine while it is claimed."""

import itertools
import re
import threading
from collections import Counter
from contextlib import suppress

from running import MACHINE
from support import run
from topology import STATE, Server, public_address

# A host that has been reset has none of these.
TRACES = ["docker/swarm/docker-state.json", "upper/etc/kubernetes/*.conf", "upper/var/lib/infrakit/*", "upper/var/lib/infrakit-boot/*"]
TRACES += ["upper/etc/systemd/system/infrakit-firewall.service", "upper/etc/systemd/system/nftables.service.d/*"]


def claim(server):
    with suppress(FileNotFoundError):
        record = (STATE / server.id / "upper/var/lib/infrakit-ssh/record").read_text()
        if record.split()[1] != "free":
            return record
    return ""


def has_firewall(server):
    """A host that is off has no table, and neither has one that has never had nft."""
    return "inet infrakit" in run(MACHINE, "exec", server.id, "sh", "-c", "nft list tables", codes=[0, 1, 127, 255])


class Account:
    def __init__(self):
        self.lock, self.hosts, self.ids = threading.Lock(), {}, (f"i-{it:012}" for it in itertools.count(1))
        self.restarts = Counter()

    def environment(self):
        return {}

    def host(self, name):
        """Starts the host unless it exists, and returns its entry for `Provider.Hosts`."""
        key = STATE / f"host-key-{name}"
        if name not in self.hosts:
            run("ssh-keygen", "-qN", "", "-C", "", "-t", "ed25519", "-f", str(key))
            files = {
                "etc/cloud/cloud-init.disabled": "",
                "etc/hostname": name,
                "etc/hosts": f"127.0.0.1 localhost {name}\n",
                "etc/passwd": (STATE.parent / "root/etc/passwd").read_text() + "deploy:x:1000:100::/home/deploy:/bin/bash\n",
                "etc/shadow": (STATE.parent / "root/etc/shadow").read_text() + "deploy:*:20000::::::\n",
                "etc/sudoers.d/deploy": "deploy ALL=(ALL) NOPASSWD: ALL\n",
                "etc/tmpfiles.d/deploy.conf": "Z /home/deploy - deploy\n",
                "etc/ssh/ssh_host_ed25519_key": key.read_text(),
                "etc/ssh/ssh_host_ed25519_key.pub": key.with_suffix(".pub").read_text(),
                "home/deploy/.ssh/authorized_keys": (STATE / "id_ed25519.pub").read_text(),
            }
            number = len(self.hosts) + 1
            self.hosts[name] = {"id": next(self.ids), "private": f"10.0.0.{number + 1}", "public": public_address(number), "files": files}
        host, host_key = self.hosts[name], key.with_suffix(".pub").read_text().strip()
        return {"name": name, "address": host["public"], "private_address": host["private"], "user": "deploy", "host_key": host_key}

    def servers(self):
        servers = [Server(network="10.0.0.0/16", tags={}, **it) for it in self.hosts.values()]
        for it in servers:
            it.tags = dict(re.findall(r'"(infrakit\.[^"]+)":"([^"]*)"', claim(it)))
            it.restarts = self.restarts[it.id]
        return servers

    def listeners(self):
        return []

    def inventory(self):
        servers = self.servers()
        used = [it.id for it in servers if any(any((STATE / it.id).glob(pattern)) for pattern in TRACES)]
        filtered = [it.id for it in servers if has_firewall(it)]
        return {"claims": [it.id for it in servers if claim(it)], "hosts with a cluster's files": used, "hosts with its firewall": filtered}

    def lose(self, server):
        """The host is installed again, with its addresses and its host key."""
        next(it for it in self.hosts.values() if it["id"] == server)["id"] = next(self.ids)

    def reboot(self, server):
        self.restarts[server] += 1

    def delay_changes(self, _):
        """A claim and a reset are slow already."""
