"""The trials `rotate` and `old-backup`: `cluster rotate` under traffic and kills, and a restore from before it."""

import base64
import json
import time

import kubernetes_in_place
import swarm_updates
from disasters import back_up, check_marks, command, ensure_backups, lose, plant
from hardening import check_logs, stored_secrets
from laptops import LAPTOP
from subject import CONTROL_PLANE, POOL, changed, on
from support import RANDOM, check, until

ANY = range(256)
OLD = "/var/tmp/old-keys"
CURL = "curl -sk -m 5 --noproxy '*' -o /dev/null -w '%{http_code}'"
LEGACY_TOKEN = {
    "apiVersion": "v1",
    "kind": "Secret",
    "type": "kubernetes.io/service-account-token",
    "metadata": {"name": "legacy", "annotations": {"kubernetes.io/service-account.name": "default"}},
}
KUBERNETES_STAGES = ["trusting Kubernetes", "switching to Kubernetes", "refusing Kubernetes"]


def legacy_token(cluster):
    return base64.b64decode(cluster.client("get", "secret", "legacy", "-o", "jsonpath={.data.token}")).decode()


def certificate(name):
    return f"--cert {OLD}/{name}.crt --key {OLD}/{name}.key"


def kubernetes_probes(cluster, server):
    """Commands that print 200 while a credential that was copied from `server` works."""
    cluster.client("delete", "secret", "legacy", "--ignore-not-found")
    cluster.client("create", "--validate=false", "--filename=-", text=json.dumps(LEGACY_TOKEN))
    tokens = {"a pod's token": cluster.client("create", "token", "default", "--duration=5h").strip()}
    tokens["a token in a Secret"] = until("the Secret has a token", lambda: legacy_token(cluster), 30)
    on(server, f"rm -rf {OLD}; cp -a /etc/kubernetes/pki {OLD}; cp -L /var/lib/kubelet/pki/kubelet-client-current.pem {OLD}/node.pem")
    probes = {}
    for it in cluster.servers(CONTROL_PLANE):
        api, etcd = f"https://{it['private']}:6443/api", f"https://{it['private']}:2379/version"
        requests = {name: f"-H 'Authorization: Bearer {token}' {api}" for name, token in tokens.items()}
        requests["a node's certificate"] = f"--cert {OLD}/node.pem {api}"
        requests["the front proxy's certificate"] = f"{certificate('front-proxy-client')} -H 'X-Remote-User: a' {api}"
        requests["etcd's certificate"] = f"{certificate('apiserver-etcd-client')} {etcd}"
        probes |= {f"{name} at {it['private']}": f"{CURL} {request}" for name, request in requests.items()}
    for it in cluster.servers():
        probes[f"the kubelet at {it['private']}"] = f"{CURL} {certificate('apiserver-kubelet-client')} https://{it['private']}:10250/pods"
    return probes


def swarm_probes(cluster, server):
    on(server, f"rm -rf {OLD}; cp -a /var/lib/docker/swarm/certificates {OLD}; sed -i '/: /d; /^$/d' {OLD}/swarm-node.key")
    probes = {}
    for role in ("worker", "manager"):
        token = cluster.client("swarm", "join-token", "-q", role).strip()
        probes[f"the {role}s' token"] = f'[ "$(docker swarm join-token -q {role})" != {token} ] || printf 200'
    for it in cluster.servers(CONTROL_PLANE):
        # A refused certificate ends the handshake. Otherwise the gRPC server answers.
        request = f"--http2 --tls-max 1.2 {certificate('swarm-node')} -H 'Content-Type: application/grpc' -d '' https://{it['private']}:2377/a/b"
        probes[f"a manager's certificate at {it['private']}"] = f"{CURL} {request}"
    return probes


def accepted(cluster, server, probes, token):
    names = [name for name, probe in probes.items() if on(server, probe, codes=ANY).strip() == "200"]
    login = f'INFRAKIT_TOKEN={token} XDG_CONFIG_HOME=$(mktemp -d) infrakit -H {server["public"]}:7701 status >/dev/null 2>&1 && echo yes'
    return names + ["InfraKit's token"] * (LAPTOP.run("sh", "-c", login, codes=ANY).strip() == "yes")


def kill_at(cluster, text, longest_delay):
    """Kills the command, the leading manager and the agents, a moment after the command has printed the text."""
    with LAPTOP.running(*command(cluster, "rotate", "--yes")) as process:
        until(f"the command prints `{text}`", lambda: process.poll() is not None or any(text in it for it in process.lines), 1500, 0.02)
        check(process.poll() is None, f"the command has ended before `{text}`")
        time.sleep(RANDOM.uniform(0, longest_delay))
        process.kill()
    for server in cluster.servers():
        on(server, "systemctl kill -s KILL infrakit-agent; systemctl reset-failed infrakit-agent", codes=ANY)
    # The saved login may have ended, so a manager's own socket names the leader.
    server, script = cluster.servers(CONTROL_PLANE)[0], "infrakit -H /var/lib/infrakit/manager.sock manager ls -o json"
    [leader] = until("there is a leader", lambda: [it for it in json.loads(on(server, script))["items"] if it["role"] == "Leader"], 60)
    on(cluster.server_at(leader["address"].rpartition(":")[0]), "systemctl kill -s KILL infrakit; systemctl reset-failed infrakit")


def check_kubernetes(cluster, server):
    stored = stored_secrets(server)
    check(stored and all(it.startswith(b"k8s:enc:secretbox:v1:infrakit-") for it in stored), "a Secret still has the old key")
    answer = on(server, f"{CURL} -H 'Authorization: Bearer {legacy_token(cluster)}' https://{server['private']}:6443/api")
    check(answer == "200", f"the Secret's new token gets {answer}")
    old = on(server, f"sed -n 2,3p {OLD}/ca.crt").split()[1]
    check(old not in cluster.client("get", "configmaps", "-A", "-o", "yaml"), "a ConfigMap still has the old CA")
    check_logs(cluster)


def rotate(cluster):
    check(cluster.workers, "this trial needs a worker")
    ensure_backups(cluster)
    server, machines = cluster.servers(CONTROL_PLANE)[0], cluster.identities()
    probes = (kubernetes_probes if cluster.is_kubernetes else swarm_probes)(cluster, server)
    token = cluster.infrakit("token", "create", "--role", "viewer", "-o", "name").strip()
    refused = {*probes, "InfraKit's token"} - set(accepted(cluster, server, probes, token))
    check(not refused, f"these are refused before the rotation: {refused}")
    phases = [("a restore needs the key", 0), ("replacing InfraKit's CA", 1)]
    phases += [(it, 60) for it in KUBERNETES_STAGES] if cluster.is_kubernetes else [("replacing the Swarm's CA", 1)]
    with (kubernetes_in_place if cluster.is_kubernetes else swarm_updates).serving(cluster) as answers:
        began = time.monotonic()
        for text, longest_delay in phases:
            kill_at(cluster, text, longest_delay)
        LAPTOP.show(*command(cluster, "rotate", "--yes"))
        seconds = time.monotonic() - began
    check(not (still := accepted(cluster, server, probes, token)), f"these still work: {still}")
    check(cluster.identities() == machines, "a machine was replaced")
    if cluster.is_kubernetes:
        check_kubernetes(cluster, server)
    spec = cluster.read()
    cluster.apply(changed(spec, "Workers", POOL, Size=cluster.workers + 1))
    until("the new worker is ready", cluster.check_whole, 120, 3)
    cluster.apply(spec)
    return f"{seconds:.0f} s with {len(phases)} kills; none of {len(answers)} requests failed; {len(probes) + 1} old credentials are refused"


def old_backup(cluster):
    """A backup from before the rotation needs its own key, and restores when every machine is lost."""
    ensure_backups(cluster)
    keys = LAPTOP.home / ".config/infrakit/backup-keys"
    kept, old_keys = plant(cluster), set(keys.iterdir())
    name = back_up(cluster)["name"]
    LAPTOP.show(*command(cluster, "rotate", "--yes"))
    lose(cluster.servers())
    newest = max(old_keys, key=lambda it: it.stat().st_mtime).relative_to(LAPTOP.home)
    refusal = LAPTOP.show(*command(cluster, "restore", "--yes", f"--key-file={newest}"), succeeds=False)
    check("cannot restore" in refusal, "the old key is not refused for the latest backup")
    LAPTOP.show(*command(cluster, "restore", "--yes", f"--from={name}"))
    check_marks(cluster, kept)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return "the old key opens only the old backup, which restores"
