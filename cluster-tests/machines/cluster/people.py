"""The trials `people` and `pipeline`: colleagues and a pipeline get access, and lose it."""

import shutil
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from kubernetes_in_place import create_old
from laptops import LAPTOP, OTHER_LAPTOP
from subject import CONTROL_PLANE, KUBERNETES_VERSION, POOL, changed, on
from support import check, until
from swarm_updates import is_upgraded, upgraded_spec

ANY = range(256)
HOST_POD = ["run", "host", "--image=none", "--dry-run=server", '--overrides={"spec":{"hostPID":true}}']
ROLES = {
    "admin": {"Role": "admin"},
    "operator": {"Role": "operator"},
    "viewer": {"Role": "viewer"},
    "shop-operator": {"Role": "operator", "Namespaces": ["shop"]},
    "shop-viewer": {"Role": "viewer", "Namespaces": ["shop"]},
}
# The table in docs/people.md.
KUBECTL = [
    (["get", "nodes"], ROLES),
    (["get", "pods", "-n", "shop"], ROLES),
    (["get", "pods", "-n", "kube-system"], ["admin", "operator", "viewer"]),
    (["get", "secrets", "-n", "shop"], ["admin", "shop-operator"]),
    (["run", "plain", "--image=none", "--dry-run=server", "-n", "shop"], ["admin", "shop-operator"]),
    ([*HOST_POD, "-n", "shop"], []),
    ([*HOST_POD, "-n", "default"], ["admin"]),
    (["get", "secrets", "-n", "kube-system"], ["admin"]),
    (["label", "namespace", "shop", "a=b", "--dry-run=server"], ["admin"]),
    (["create", "rolebinding", "own", "--clusterrole=view", "--user=a", "--dry-run=server", "-n", "shop"], ["admin"]),
]


class Person:
    """Has a home directory on the other laptop, and neither the provider's credentials nor the cluster's key."""

    def __init__(self, name):
        self.name, self.home = name, OTHER_LAPTOP.home / name
        shutil.rmtree(self.home, ignore_errors=True)
        # ssh reads the configuration in the account's home directory, which therefore is the admin's.
        home = "$HOME" if name == "admin" else f"$HOME/{name}"
        variables = f'PATH="$PATH" HOME="{home}" XDG_CONFIG_HOME="$HOME/{name}" KUBECONFIG="$HOME/{name}/kubeconfig"'
        self.prefix = ("sh", "-c", f'exec env -i {variables} "$@"', "sh")

    def run(self, *command, **options):
        return OTHER_LAPTOP.run(*self.prefix, *command, **options)

    def may(self, *command):
        return self.run("sh", "-c", '"$@" >/dev/null 2>&1 && echo yes', "sh", *command, codes=ANY).strip() == "yes"

    def join(self, cluster):
        self.run("infrakit", "cluster", "join", cluster.infrakit("cluster", "invite", self.name).split()[-1])


def own_key():
    """Replaces the key that the other laptop shares with the first."""
    OTHER_LAPTOP.run("sh", "-c", "[ -e shared-key ] || { mkdir shared-key; mv .ssh/id_ed25519* shared-key; ssh-keygen -qN '' -t ed25519 -f .ssh/own; }")
    return (OTHER_LAPTOP.home / ".ssh/own.pub").read_text()


def with_users(cluster, spec, users):
    return changed(spec, "Access", Users=users, From=[*cluster.sources, OTHER_LAPTOP.range])


def check_roles(cluster, people):
    member = f"{cluster.group(CONTROL_PLANE)}/0"
    table = [(["infrakit", "status"], people), (["infrakit", "ssh", member, "true"], ["admin"])]
    table.append((["infrakit", "scale", cluster.group(POOL), str(cluster.workers)], ["admin", "operator"]))
    if cluster.is_kubernetes:
        table += [(["kubectl", *words], allowed) for words, allowed in KUBECTL]
    else:
        table.append((orchestrator_command(cluster), ["admin"]))
    for command, allowed in table:
        may = [name for name, person in people.items() if person.may(*command)]
        check(may == [it for it in people if it in allowed], f"{may} may run {command}")
    return len(table) * len(people)


def kubectl_ratio(cluster, admin):
    """Against the certificate of `infrakit kubeconfig`, in turns."""
    admin.run("infrakit", "kubeconfig", cluster.group(CONTROL_PLANE), "--file", "admin/static")
    script = """for _ in $(seq 31); do for config in "$KUBECONFIG" admin/static; do
        began=$(date +%s%N); kubectl --kubeconfig "$config" get nodes >/dev/null || exit; echo $(($(date +%s%N) - began)); done; done"""
    times = [int(it) / 1e6 for it in admin.run("sh", "-c", script).split()]
    own, static = statistics.median(times[::2]), statistics.median(times[1::2])
    return f"`kubectl get nodes` takes {own:.0f} ms against {static:.0f} ms ({own / static:.2f}x)"


def check_without_managers(cluster, admin):
    servers = cluster.servers(CONTROL_PLANE)
    tasks = "ctr -n k8s.io tasks list | awk '/RUNNING/ {print $1, $2}' | sort" if cluster.is_kubernetes else "docker ps -q"
    before = [on(it, tasks) for it in cluster.servers()]
    for server in servers:
        on(server, "systemctl stop infrakit")
    try:
        # The saved endpoint is due for renewal.
        admin.run("sh", "-c", """sed -i 's/"renewed_at":[0-9]*/"renewed_at":1/' "$XDG_CONFIG_HOME"/infrakit/clusters/prod/endpoint.json""")
        check(admin.may(*orchestrator_command(cluster)), "an admin cannot use the orchestrator without the managers")
        check(admin.may("infrakit", "ssh", f"{cluster.group(CONTROL_PLANE)}/0", "true"), "an admin has no SSH without the managers")
        check([on(it, tasks) for it in cluster.servers()] == before, "a container was restarted")
    finally:
        for server in servers:
            on(server, "systemctl start infrakit")
    cluster.infrakit("wait", "-f", cluster.file, "--timeout=3m")


def orchestrator_command(cluster):
    return ["kubectl", "get", "nodes"] if cluster.is_kubernetes else ["docker", "--context", cluster.name, "node", "ls"]


def seconds_until_refused(cluster, person, spec, kills_leader):
    """From the end of `apply`, until new commands are refused and open ones have ended."""
    member, ssh_config = f"{cluster.group(POOL)}/0", f"{person.name}/infrakit/clusters/prod/ssh_control-plane_0"
    stream = ["kubectl", "get", "nodes", "--watch"] if cluster.is_kubernetes else ["docker", "--context", cluster.name, "events", "--since=1"]
    streams = {"an open stream": stream, "an open shell": ["infrakit", "ssh", member, "echo in; sleep 600"], "open events": ["infrakit", "events", "--follow"]}
    commands = {stream[0]: orchestrator_command(cluster), "SSH": ["ssh", "-F", ssh_config, "infrakit-machine", "true"], "InfraKit": ["infrakit", "token", "ls"]}
    # After the refused logins of an earlier removal, sshd drops this address for a while.
    until("every command works before the removal", lambda: all(person.may(*it) for it in commands.values()), 120, 5)
    leader = cluster.leader() if kills_leader else None
    with ExitStack() as stack, ThreadPoolExecutor(6) as pool:
        running = {name: stack.enter_context(OTHER_LAPTOP.running(*person.prefix, *it)) for name, it in streams.items()}
        bystander = stack.enter_context(LAPTOP.running("infrakit", "--host", cluster.name, "ssh", member, "echo in; sleep 600"))
        until("the sessions are open", lambda: all(it.lines for it in (*running.values(), bystander)))
        cluster.submit(spec)
        began = time.monotonic()
        if leader:
            on(leader, "systemctl kill -s KILL infrakit")

        def seconds_until(what, has_ended):
            until(f"{what} has ended", has_ended, 60, interval=0.1)
            return time.monotonic() - began

        ends = {name: (lambda it=it: it.poll() is not None) for name, it in running.items()}
        ends |= {name: (lambda it=it: not person.may(*it)) for name, it in commands.items()}
        seconds = dict(zip(ends, pool.map(seconds_until, ends, ends.values()), strict=True))
        check(bystander.poll() is None, "another admin's SSH session has ended")
    cluster.infrakit("wait", "-f", cluster.file, "--timeout=3m")
    check(not any(person.may(*it) for it in commands.values()), "a command works again")
    return ", ".join(f"{name} {it:.1f} s" for name, it in seconds.items())


def people(cluster):
    check(cluster.workers, "this trial needs a worker")
    cluster.ensure_created()
    original, machines = cluster.read(), cluster.identities()
    users = {name: it for name, it in ROLES.items() if cluster.is_kubernetes or "Namespaces" not in it}
    users["admin"] = users["admin"] | {"SSHKey": own_key()}
    cluster.apply(with_users(cluster, original, users))
    team = {name: Person(name) for name in users}
    for person in team.values():
        person.join(cluster)
    check(not list(OTHER_LAPTOP.home.glob("*/infrakit/backup-keys")), "someone has got the backup key unasked")
    results = [f"{check_roles(cluster, team)} combinations of a role and a command are as documented"]
    if cluster.is_kubernetes:
        results.append(kubectl_ratio(cluster, team["admin"]))
        cluster.infrakit("cluster", "invite", "shop-operator", "--kubeconfig", "issued")
        shutil.move(LAPTOP.home / "issued", OTHER_LAPTOP.home / "issued")
        OTHER_LAPTOP.run("kubectl", "--kubeconfig", "issued", "-n", "shop", "create", "configmap", f"c{time.time_ns()}")
        logs = [on(it, "grep -m 1 user:shop-operator: /var/log/kubernetes-audit/audit.log", codes=ANY) for it in cluster.servers(CONTROL_PLANE)]
        check(any(logs), "the audit log lacks the name")
    check_without_managers(cluster, team["admin"])
    results.append("refused after: " + seconds_until_refused(cluster, team["admin"], with_users(cluster, original, {}), False))
    check(not cluster.is_kubernetes or not team["viewer"].may("kubectl", "--kubeconfig", "issued", "get", "nodes"), "the issued kubeconfig works")
    if cluster.managers > 1:
        cluster.apply(with_users(cluster, original, users))
        team["admin"].join(cluster)
        results.append("with a leader kill: " + seconds_until_refused(cluster, team["admin"], with_users(cluster, original, {}), True))
    # The shared key becomes that of the first laptop's user.
    founder = {"founder": {"Role": "admin", "SSHKey": (LAPTOP.home / ".ssh/id_ed25519.pub").read_text()}}
    cluster.apply(changed(original, Access={"Users": founder, "From": cluster.sources}))
    LAPTOP.run("infrakit", "cluster", "login", cluster.file)
    cluster.infrakit("token", "revoke", "--unnamed")
    check([it["logins"] for it in cluster.query("cluster", "users")["items"]] == [1], "the login is not the founder's")
    check(cluster.check_whole() and cluster.identities() == machines, "a machine was replaced")
    OTHER_LAPTOP.run("sh", "-c", "mv shared-key/* .ssh; rm -r shared-key .ssh/own*")
    return "; ".join(results)


def pipeline(cluster):
    """Knows only the managers' addresses and a token, and has no provider's credentials."""
    upgraded = create_old(cluster) if cluster.is_kubernetes else upgraded_spec(cluster)
    sources = [*cluster.sources, OTHER_LAPTOP.range]
    cluster.apply(changed(cluster.read(), "Access", From=sources))
    upgraded = changed(upgraded, "Access", From=sources)
    before, runner = cluster.identities(CONTROL_PLANE), Person("runner")
    hosts = ",".join(f"{it['public']}:7701" for it in cluster.servers(CONTROL_PLANE))
    token = cluster.infrakit("token", "create", "--role", "operator", "--name", "ci", "-o", "name").split()[-1]
    variables = ("env", f"INFRAKIT_HOST={hosts}", f"INFRAKIT_TOKEN={token}")

    def seconds_to_apply(spec):
        cluster.write(spec)
        began = time.monotonic()
        OTHER_LAPTOP.show(*runner.prefix, *variables, "infrakit", "apply", cluster.file, "--yes", "--wait", "--timeout=20m")
        return time.monotonic() - began

    upgrade = seconds_to_apply(upgraded)
    for it in cluster.servers():
        check(KUBERNETES_VERSION in on(it, "kubelet --version") if cluster.is_kubernetes else is_upgraded(it), "a machine is not upgraded")
    replacement = seconds_to_apply(changed(upgraded, "ControlPlane", Type=upgraded["ControlPlane"]["Type"][::-1]))
    check(not before & cluster.identities(CONTROL_PLANE), "the control plane was not replaced")
    LAPTOP.run("infrakit", "cluster", "login", cluster.file)
    cluster.check_whole()
    return f"upgraded the cluster in {upgrade:.0f} s, and replaced the control plane in {replacement:.0f} s"
