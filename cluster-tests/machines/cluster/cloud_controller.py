"""The trial of a cluster with a cloud controller and a CSI driver. controllers.py stands in for both. It ends by deleting the cluster."""

import json

from disasters import back_up, command, ensure_backups, lose
from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, POOL
from support import check, until
from topology import BROKEN_CONTROLLER

NODE_TAG = "infrakit.kubernetes.node"


def listed(cluster, kind):
    return json.loads(cluster.client("get", kind, "-o", "json"))["items"]


def apply(cluster, kind, name, spec, annotations=None, version="v1"):
    document = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "annotations": annotations}, "spec": spec}
    cluster.client("apply", "--server-side", "--validate=false", "-f", "-", text=json.dumps(document))


def check_nodes(cluster):
    nodes = {it["metadata"]["name"]: it for it in listed(cluster, "nodes")}
    for server in cluster.servers():
        name = server["tags"][NODE_TAG]
        spec, zone = nodes[name]["spec"], nodes[name]["metadata"]["labels"]["topology.kubernetes.io/zone"]
        expected = f"aws:///{zone}/{server['id']}" if cluster.provider == "aws" else f"hcloud://{int(server['id'][2:])}"
        check(spec["providerID"] == expected and "uninitialized" not in str(spec), f"the Node of {expected} has {spec}")
        check(cluster.provider == "aws" or name in ACCOUNT.inventory()["servers"], f"no server is named {name}")


def create_balancers_and_volume(cluster):
    for name, port, annotations in [("web", 8080, None), ("nlb", 8081, {"service.beta.kubernetes.io/aws-load-balancer-type": "nlb"})]:
        apply(cluster, "Service", name, {"type": "LoadBalancer", "ports": [{"port": port}]}, annotations)
    # The scheduler would set this for the claim's first pod.
    selected = {"volume.kubernetes.io/selected-node": cluster.servers()[0]["tags"][NODE_TAG]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    apply(cluster, "PersistentVolumeClaim", "data", claim, selected)
    until("both Services have an address", lambda: sum(bool(it["status"]["loadBalancer"]) for it in listed(cluster, "svc")) == 2, 120, 3)
    until("the claim is bound", lambda: listed(cluster, "pvc")[0]["status"]["phase"] == "Bound", 120, 3)


def check_changes(cluster):
    spec, before = cluster.read(), ACCOUNT.inventory()
    cluster.write(spec | {"Kubernetes": spec["Kubernetes"] | {"CloudController": False}})
    refusal = LAPTOP.run("sh", "-c", f"! infrakit plan {cluster.file} 2>&1")
    check("CloudController cannot change" in refusal, refusal)
    rules = [it["private_rules"] for it in cluster.servers()]
    cluster.apply(spec)
    check(ACCOUNT.inventory() == before, "the managers have touched what the controllers created")
    check([it["private_rules"] for it in cluster.servers()] == rules, "the managers have removed the controller's rules")


def wait_for_reason(cluster, reason):
    until(f"the worker reports: {reason}", lambda: reason in cluster.infrakit("why", f"{cluster.name}-{POOL}/0", "-o", "json"), 400, 3)


def check_broken_controller(cluster):
    """The new worker is not ready, and gets no successor until the controller works."""
    BROKEN_CONTROLLER.touch()
    try:
        lose(cluster.servers(POOL))
        wait_for_reason(cluster, "waiting for the cloud controller")
        waiting = cluster.identities(POOL)
        # Healing would do the same at the boot deadline.
        cluster.infrakit("instance", "replace", f"{cluster.name}-{POOL}/0")
        wait_for_reason(cluster, "a new machine would wait too")
        check(cluster.identities(POOL) == waiting, "the worker was replaced")
    finally:
        BROKEN_CONTROLLER.unlink()


def check_drain(cluster, worker):
    volume = listed(cluster, "pv")[0]
    source = {"persistentVolumeName": volume["metadata"]["name"]}
    spec = {"attacher": volume["spec"]["csi"]["driver"], "nodeName": worker["tags"][NODE_TAG], "source": source}
    apply(cluster, "VolumeAttachment", "data", spec, version="storage.k8s.io/v1")
    wait_for_reason(cluster, "to detach")
    cluster.client("delete", "volumeattachment", "data")
    until("the worker is gone", lambda: all(it["id"] != worker["id"] for it in cluster.servers()), 150)


def check_restore(cluster):
    def resources():
        """On AWS, the machines' own disks are volumes too."""
        return {kind: len(it) if kind in ("servers", "instances", "volumes") else it for kind, it in ACCOUNT.inventory().items()}

    before = resources()
    back_up(cluster)
    lose(cluster.servers(CONTROL_PLANE))
    LAPTOP.show(*command(cluster, "restore", "--yes"))
    check(resources() == before, f"the account had {before}, and now has {resources()}")


def cloud_controller(cluster):
    check(
        cluster.creates_network and cluster.is_kubernetes and cluster.workers < 2, "this trial needs kubernetes N+0 or N+1, on aws or hetzner"
    )
    ensure_backups(cluster)
    check_nodes(cluster)
    create_balancers_and_volume(cluster)
    check_changes(cluster)
    if cluster.workers:
        check_broken_controller(cluster)
        check_drain(cluster, cluster.servers(POOL)[0])
    check_restore(cluster)
    check_nodes(cluster)
    lose(cluster.servers(CONTROL_PLANE))
    LAPTOP.show(*cluster.deletion)
    before = json.loads(cluster.account_before.read_text())
    left = {kind: len(it) - len(before[kind]) for kind, it in ACCOUNT.inventory().items() if it != before[kind]}
    check(left == {"volumes": 1}, f"only the volume should remain, and not {left}")
    LAPTOP.show(*cluster.deletion, "--delete-data")
    cluster.check_gone()
    return "native IDs; a restore kept the load balancers, and a deletion removed them; the volume went only with --delete-data"
