"""The trials of what nodes keep: labels that were set by hand, and a Swarm's images on a full disk."""

import json
import time

from databases import IMAGE
from subject import KUBERNETES_VERSION, POOL, changed, on
from support import check, until

# The lab's registry serves both.
UNUSED, NAMED = f"registry.k8s.io/kubectl:v{KUBERNETES_VERSION}", "registry.k8s.io/pause:3.10"
BUILT = "built-here:1"


def inherited_labels(cluster):
    """A successor gets the label when it is created first, when it is created afterwards, and when the machine was lost."""
    check(cluster.workers > 1, "this trial needs two workers")
    cluster.ensure()
    cluster.connect()
    original = cluster.read()

    def labels(server):
        if cluster.is_kubernetes:
            return json.loads(cluster.client("get", "node", cluster.node(server), "-o", "jsonpath={.metadata.labels}"))
        return json.loads(cluster.docker("node", "inspect", "--format={{json .Spec.Labels}}", cluster.node(server)))

    def successor(server, action):
        new = cluster.next_server(action)
        cluster.until_replaced(server["id"])
        return next(it for it in cluster.servers(POOL) if it["id"] == new["id"])

    def replace(server, *options):
        return successor(server, lambda: cluster.infrakit("instance", "replace", cluster.member(server), *options))

    empty, *_, holder = sorted(cluster.servers(POOL), key=cluster.member)
    for it in (empty, holder):
        node = cluster.node(it)
        cluster.client(*(("label", "node", node, "edge=yes") if cluster.is_kubernetes else ("node", "update", "--label-add=edge=yes", node)))
    empty = replace(empty)
    cluster.apply(changed(original, "Workers", POOL, Updating={"MaxSurge": 0, "MaxUnavailable": 1}))
    empty = replace(empty)
    empty = successor(empty, lambda: cluster.terminate(empty))
    until("the third successor has the label", lambda: labels(empty).get("edge") == "yes", 30)
    cluster.databases.give_up()
    check("edge" not in labels(replace(holder, "--allow-data-loss")), "the successor of a machine with data has its label")
    notes = ("get", "configmaps", "-A", "-l", "infrakit.io/labels-of", "-o", "name") if cluster.is_kubernetes else ("config", "ls", "--quiet")
    check(not cluster.client(*notes).strip(), "a note with labels is left")
    cluster.apply(original)
    return "kept through three replacements"


def full_disk(cluster):
    """Docker's data moves to a small file system for good, so the cluster is deleted afterwards."""
    check(not cluster.is_kubernetes and cluster.workers, "this trial needs a Swarm with a worker")
    cluster.ensure_created()
    server = cluster.servers(POOL)[0]
    on(server, "systemctl stop docker.socket docker && mount -t tmpfs -o size=400m none /var/lib/docker && systemctl start docker")
    on(server, f"for it in {IMAGE} {NAMED} {UNUSED}; do docker pull -q $it; done; tar -cT /dev/null | docker import - {BUILT}")
    on(server, f"docker volume create unused && docker create --name stopped {IMAGE} true")
    cluster.docker("service", "create", "--detach", "--name=idle", "--no-resolve-image", "--replicas=0", NAMED)
    # The leader reads the services again after a minute.
    time.sleep(60)
    on(server, "cat /dev/zero >/var/lib/docker/fill; truncate -s -1M /var/lib/docker/fill")

    def images():
        # The agent does its upkeep when it starts.
        on(server, "systemctl reset-failed infrakit-agent; systemctl restart infrakit-agent; sleep 5")
        return set(on(server, "docker image ls --format {{.Repository}}:{{.Tag}}").split())

    until("the unused image is removed", lambda: UNUSED not in images(), 120)
    check(images() == {IMAGE, NAMED, BUILT}, f"the node has the images {images()}")
    on(server, "docker volume inspect unused && docker container inspect stopped")
    cluster.delete()
    return "only the unused image is removed"


TRIALS = [inherited_labels, full_disk]
