"""The trial that searches etcd's files, user data, the machines' logs and the output of commands for every secret of a cluster."""

import base64
import json
import re

from add_ons import local
from laptops import LAPTOP
from subject import CONTROL_PLANE, POOL, on
from support import check, until
from topology import STATE

# A search must find this, or it has looked in the wrong place.
CANARY = "a-value-that-is-no-secret"


def planted(version):
    names = ["webhook", "inline", "text", "local", "stored"]
    return {it: f"planted-{it}-value-{version}" for it in names} | {"short": f"sh0rt-pw-{version}"}


def with_credentials(cluster, values):
    def document(kind, name, **fields):
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}

    spec = cluster.read()
    # The lab's mirror refuses every POST.
    spec["Notifications"] = {"ops": {"URL": f"https://files.test/{values['webhook']}", "After": "1s"}}
    if cluster.is_kubernetes:
        encoded = base64.b64encode(values["local"].encode()).decode()
        spec["Kubernetes"]["AddOns"] = {
            "inline": {"Manifest": [document("Secret", "inline", stringData={"a": values["inline"], "b": values["short"]})]},
            "text": {"Manifest": json.dumps(document("Secret", "text", stringData={"a": values["text"]}), indent=2)},
            "local": local("manifests", [document("Secret", "local", data={"a": encoded}), document("ConfigMap", "canary", data={"a": CANARY})]),
        }
    return spec


def own_secrets(cluster):
    """What the provider, the cluster and the orchestrator have created."""
    variables = dict(it.split("=", 1) for it in (STATE / "environment").read_text().splitlines())
    found = [value for name, value in variables.items() if re.search("TOKEN|SECRET", name)]
    found += [it.read_text().strip() for it in LAPTOP.home.glob(".config/infrakit/backup-keys/*")]
    seed = cluster.servers(CONTROL_PLANE)[0]
    if cluster.is_kubernetes:
        # The first line of a key is mostly its format.
        return found + on(seed, "cd /etc/kubernetes/pki; for it in ca.key sa.key etcd/ca.key; do sed -n 3p $it; done").split()
    return found + on(seed, "docker swarm join-token -q worker; docker swarm join-token -q manager").split()


def forms(secret):
    """The secret, and the part of its base64 that is the same in any longer text, at each alignment."""
    encoded = [base64.b64encode(bytes(shift) + secret.encode())[4 if shift else 0 : -4] for shift in range(3)]
    return [secret.encode(), *(it for it in encoded if len(it) >= 10)]


def places(cluster):
    """Each place by its name, with its bytes."""
    for server in cluster.servers():
        disk = STATE / server["id"]
        yield f"the user data of {server['id']}", (disk / "upper/var/lib/cloud/seed/nocloud/user-data").read_bytes()
        yield f"the tags of {server['id']}", json.dumps(server["tags"]).encode()
        yield f"the journal of {server['id']}", on(server, "journalctl --all -o cat | tr -cd '\\n -~'").encode()
        for pattern in ("console", "upper/var/log/**/*", "upper/var/lib/infrakit-boot/log", "upper/var/lib/etcd/**/*", "docker/swarm/raft/**/*"):
            yield from ((str(it), it.read_bytes()) for it in disk.glob(pattern) if it.is_file() and not it.is_symlink())


def no_secrets(cluster):
    outputs = {}

    def record(*words, codes=(0,), text=""):
        output = LAPTOP.run("sh", "-c", 'exec "$@" 2>&1', "sh", "infrakit", *words, codes=codes, text=text, timeout=600)
        outputs[f"the output of command {len(outputs)}, {' '.join(words)}"] = output.encode()
        return output

    def on_cluster(*words, **options):
        return record("--host", cluster.name, *words, **options)

    first, second = planted("one"), planted("two")
    if cluster.exists():
        outputs["the output of apply"] = cluster.apply(with_credentials(cluster, first)).encode()
    else:
        cluster.init()
        cluster.write(with_credentials(cluster, first))
        created = LAPTOP.show(*cluster.creation)
        check("differs from the file" not in created, "the masks count as a difference")
        outputs["the output of create"] = created.encode()
    machines = cluster.identities()
    for command in ("plan", "diff"):
        record(command, cluster.file, "--detailed-exitcode")
    on_cluster("secret", "set", "own", text=second["stored"])

    cluster.write(with_credentials(cluster, second))
    for command in ("plan", "diff"):
        record(command, cluster.file, "--detailed-exitcode", codes=(2,))
        record(command, cluster.file, "-o=json")
    record("apply", cluster.file, "--yes", "--wait")
    control_plane, workers = f"{cluster.name}-{CONTROL_PLANE}", f"{cluster.name}-{POOL}"
    check("unchanged" in on_cluster("apply", "-", text=cluster.infrakit("get", control_plane, "--spec")), "its own spec changes a group")
    if cluster.is_kubernetes:
        for name, key, value in [("inline", "a", "inline"), ("inline", "b", "short"), ("text", "a", "text"), ("local", "a", "local")]:
            stored = cluster.client("get", f"secret/{name}", f"-o=jsonpath={{.data.{key}}}")
            check(base64.b64decode(stored).decode() == second[value], f"the Secret `{name}` lacks its value")
    check(cluster.identities() == machines, "a new credential has replaced a machine")

    on_cluster("pause", workers)
    until("the webhook fails", lambda: "`ops` fails" in on_cluster("doctor", codes=range(256)), 120, interval=5)
    on_cluster("resume", workers)
    for name in (f"cluster/{cluster.name}", control_plane, workers):
        for words in (("get", name, "--spec"), ("describe", name, "-o=json"), ("rollout", "history", name), ("get", name, "-o=yaml")):
            on_cluster(*words)
    for words in (("diff", f"cluster/{cluster.name}"), ("events",), ("status",), ("secret", "ls"), ("instance", "ls", "-o=json")):
        on_cluster(*words)
    for server in cluster.servers():
        # Not every provider has a console.
        on_cluster("logs", cluster.member(server), codes=range(256))
    record("cluster", "backup", cluster.file)

    secrets, count, has_canary = [*first.values(), *second.values(), *own_secrets(cluster)], 0, not cluster.is_kubernetes
    hits = []
    for source in (outputs.items(), places(cluster)):
        for place, content in source:
            hits += [f"{it[:24]} in {place}" for it in secrets if any(form in content for form in forms(it))]
            has_canary |= "/etcd/" in place and CANARY.encode() in content
            count += 1
    check(has_canary, "etcd's files were not searched")
    check(not hits, "found " + ", ".join(hits))
    return f"none of {len(secrets)} secrets is in any of {count} files and outputs"
