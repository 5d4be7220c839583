"""The trials of what an agent does for the managers: it delivers their credentials and hosts, takes their backups, and finds them again."""

import json

from laptops import KEY, LAPTOP
from subject import CONTROL_PLANE, POOL, changed, on
from support import check, until

MANAGERS = "/var/lib/infrakit-boot/managers"


def new_credentials(cluster):
    """A new key reaches every manager's plugin. A value with which the plugin cannot start is rolled back."""
    check(cluster.provider == "ssh", "this trial needs the provider ssh")
    cluster.ensure()
    original, managers = cluster.read(), cluster.servers(CONTROL_PLANE)
    update = ("infrakit", "cluster", "update-credentials", cluster.file)

    def plugins():
        return [on(it, "systemctl show -p MainPID --value infrakit-plugins") for it in managers]

    def files(name):
        return {on(it, f"runuser -u infrakit -- cat /etc/infrakit/files/{name}") for it in managers}

    before, hosts = plugins(), files("hosts")
    LAPTOP.show(*update)
    check(plugins() == before, "unchanged credentials have restarted the plugins")
    # The same key with another comment, so that the hosts accept it.
    LAPTOP.run("sh", "-c", f"cp {KEY} .ssh/renewed && ssh-keygen -qc -C renewed -f .ssh/renewed")
    cluster.write(changed(original, "Provider", Files={"key-file": "~/.ssh/renewed"}))
    LAPTOP.show(*update)
    check(files("key-file") == {(LAPTOP.home / ".ssh/renewed").read_text()}, "a manager has the old key")
    check(not set(plugins()) & set(before), "a plugin still runs with the old key")
    cluster.write(original)
    cluster.infrakit("secret", "set", "cluster.file.hosts", text="no list")
    until("the doctor reports the broken value", lambda: "the plugins do not start" in cluster.doctor(), 90)
    check(files("hosts") == hosts, "the broken value has stayed")
    until("the leader distrusts its plugin's hosts", lambda: "current Provider.Hosts" in cluster.why(POOL), 60)
    LAPTOP.show(*update)
    until("the doctor is content", lambda: "the plugins do not start" not in cluster.doctor(), 60)
    cluster.check_whole()
    return "the plugins have restarted only for a new key, and a broken value was rolled back"


def pool_with_own_host(cluster):
    """One change adds a host and the pool that it belongs to. The host is then removed again."""
    check(cluster.provider == "ssh", "this trial needs the provider ssh")
    cluster.ensure()
    original, before = cluster.read(), cluster.identities()
    *hosts, new = cluster.hosts(len(original["Provider"]["Hosts"]) + 1)
    spec = changed(original, "Provider", Hosts=[*hosts, new | {"pool": "extra"}])
    cluster.apply(changed(spec, "Workers", extra={"Size": 1}))
    until("the cluster is whole", cluster.check_whole, 60)
    cluster.apply(changed(original, "Provider", Hosts=[*hosts, new]))
    until("the host is free", lambda: cluster.identities() == before, 300)
    cluster.apply(original)
    for server in cluster.servers(CONTROL_PLANE):
        until("the plugin has lost the host", lambda server=server: new["name"] not in on(server, "cat /etc/infrakit/files/hosts"), 30)
    return "a pool and its host were added by one apply"


def scheduled_backup(cluster):
    """No command asks for these backups."""
    cluster.ensure()

    def last_backup():
        return json.loads(cluster.infrakit("var", "get", "infrakit.last-backup"))["name"]

    first = last_backup()
    cluster.infrakit("var", "rm", "infrakit.last-backup")
    until("the leader has ordered a backup", lambda: last_backup() != first, 60)
    check(not any(on(it, "systemctl list-sockets --all | grep infrakit-backup || :") for it in cluster.servers()), "a socket remains")
    check("backup fails" not in cluster.doctor(), "the backups fail")
    return "the agent has taken the backup that the leader ordered"


def lost_managers(cluster):
    """A worker's agent knows only an address at which no manager listens, as after the replacement of all of them."""
    cluster.ensure()
    worker = cluster.servers(POOL)[0]
    known = sorted(on(worker, f"cat {MANAGERS}").split())
    on(worker, f"systemctl stop infrakit-agent && echo {worker['private']}:7701 >{MANAGERS} && systemctl start infrakit-agent")
    until("the agent knows the managers again", lambda: sorted(on(worker, f"cat {MANAGERS}").split()) == known, 240, 2)
    return "the agent has found the managers through its node's connection"


TRIALS = [new_credentials, pool_with_own_host, scheduled_backup, lost_managers]
