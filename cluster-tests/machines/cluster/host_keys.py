"""The trial of SSH host keys: a first login needs no confirmation, and a server with another key gets nothing."""

import base64
import json
import shutil
from contextlib import contextmanager

from laptops import LAPTOP
from subject import CONTROL_PLANE, POOL, on
from support import check, until
from topology import GROUP_TAG

# A colleague on the same laptop, who has never connected.
COLLEAGUE = ("env", "XDG_CONFIG_HOME=/run/operator/colleague", "DOCKER_CONFIG=/run/operator/colleague/docker")
REPLACE = "mkdir /var/tmp/keys; mv /etc/ssh/ssh_host_* /var/tmp/keys; ssh-keygen -A; systemctl restart ssh"
PUT_BACK = "mv /var/tmp/keys/* /etc/ssh; rmdir /var/tmp/keys; systemctl restart ssh"


def fingerprint(server):
    return on(server, "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub").split()[1]


def slot_of(cluster, server):
    slots = json.loads(cluster.infrakit("group", "describe", server["tags"][GROUP_TAG], "-o", "json"))["slots"]
    return next(it for it in slots if server["private"] in it["addresses"])


def entry(cluster, server):
    """The argument of `cluster trust` for the key that the machine has now."""
    return f"{slot_of(cluster, server)['instance']}={fingerprint(server)}"


@contextmanager
def colleague():
    config = LAPTOP.home / ".ssh/config"
    earlier = config.read_text()
    try:
        yield
    finally:
        config.write_text(earlier)
        shutil.rmtree(LAPTOP.home / "colleague", ignore_errors=True)


@contextmanager
def replaced_key(server):
    on(server, REPLACE)
    try:
        yield
    finally:
        on(server, PUT_BACK)


def host_keys(cluster):
    check(cluster.provider != "ssh" and cluster.managers == 1 and cluster.workers, "this trial needs 1+1 machines of a cloud")
    cluster.ensure()
    [manager], worker = cluster.servers(CONTROL_PLANE), cluster.servers(POOL)[0]
    for it in (manager, worker):
        digest = base64.b32decode(it["tags"]["infrakit.host-key"].upper() + "====")
        check(f"SHA256:{base64.b64encode(digest).decode()}" == f"{fingerprint(it)}=", f"{it['private']} does not have the key in its tag")
        line = on(it, "sed -n 4p /etc/ssh/ssh_host_ed25519_key").strip()
        check(not on(it, f"grep -rlF '{line}' /var/lib/cloud /var/lib/infrakit-boot", codes=[0, 1]), "the user data or the log has the key")

    def command(verb, *arguments):
        return (*COLLEAGUE, "infrakit", "cluster", verb, cluster.file, *arguments)

    def is_refused(server, *arguments):
        return entry(cluster, server) in LAPTOP.show(*arguments, succeeds=False)

    shell = (*COLLEAGUE, "infrakit", "--host", cluster.name, "ssh", cluster.member(worker), "true")
    docker = (*COLLEAGUE, "docker", "--context", cluster.name, "node", "ls")
    instance = slot_of(cluster, manager)["instance"]
    with colleague():
        on(manager, "systemctl stop infrakit")
        try:
            check(instance in LAPTOP.show(*command("backups")).split(), "without a manager, the machine's backups are not listed")
        finally:
            on(manager, "systemctl start infrakit")
        until("the manager is back", cluster.check_whole)
        LAPTOP.show(*command("login"))
        LAPTOP.show(*shell)

        with replaced_key(worker):
            check(is_refused(worker, *shell), "the refusal does not name the worker's key")
            LAPTOP.show(*command("trust", f"{instance}={fingerprint(worker)}"))
            check(is_refused(worker, *shell), "a key that was confirmed for another machine counts")
            LAPTOP.show(*command("trust", entry(cluster, worker)))
            LAPTOP.show(*shell)

        with replaced_key(manager):
            refused = [shell, command("login"), command("update-credentials"), command("recover", "--yes")]
            for it in refused + [docker] * (not cluster.is_kubernetes):
                check(is_refused(manager, *it), f"{it} does not name the key that it has refused")
            LAPTOP.show(*command("trust", entry(cluster, manager)))
            for it in [docker] * (not cluster.is_kubernetes) + [command("login")]:
                LAPTOP.show(*it)
    return "a first login verifies the keys, also without a manager; a replaced key is refused until it is confirmed"
