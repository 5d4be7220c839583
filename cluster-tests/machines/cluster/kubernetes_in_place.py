"""The trials in which Kubernetes gets a new release, or a kubelet setting, on the running machines."""

import json
import time
from contextlib import contextmanager

from databases import IMAGE
from hardening import ENCRYPTED, stored_secrets
from laptops import LAPTOP
from subject import CONTROL_PLANE, KUBERNETES_VERSION, POOL, changed, kubernetes, on
from support import check, repeating, until
from topology import STATE

OLD_VERSION = "1.33.4"
OLD_PATCH = "1.34.0"
SERVE = "mkdir -p /tmp/www && echo site >/tmp/www/index.html && exec httpd -f -p 8080 -h /tmp/www"


def site():
    """Two replicas on different machines, one of which may be on the control plane."""
    labels = {"app": "replicated"}
    container = {
        "name": "site",
        "image": IMAGE,
        "command": ["sh", "-c", SERVE],
        "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1},
    }
    apart = {"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}
    pod = {
        # httpd ignores SIGTERM as process 1, so it serves until kube-proxy has dropped it.
        "terminationGracePeriodSeconds": 5,
        "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}],
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}},
        "containers": [container],
    }
    deployment = {"replicas": 2, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    kinds = [("apps/v1", "Deployment", deployment), ("v1", "Service", {"selector": labels, "ports": [{"port": 8080}]})]
    items = [{"apiVersion": version, "kind": kind, "metadata": {"name": "replicated"}, "spec": spec} for version, kind, spec in kinds]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


@contextmanager
def serving(cluster):
    """No request to a replicated Service may fail. Yields the answers."""
    cluster.client("create", "--validate=false", "--filename=-", text=site())
    cluster.client("rollout", "status", "deployment/replicated", timeout=300)
    address = cluster.client("get", "service", "replicated", "-o", "jsonpath={.spec.clusterIP}")
    client = cluster.servers(POOL)[0]
    request = f"curl -sS -m 10 --noproxy '*' http://{address}:8080/ 2>&1"
    until("the Service answers", lambda: on(client, request) == "site\n", 60)
    answers = []

    def ask():
        answers.append("timed out")
        answers[-1] = on(client, request, codes=range(256))

    with repeating(ask, 0.5):
        yield answers
    failed = [it for it in answers if it != "site\n"]
    check(answers and not failed, f"{len(failed)} of {len(answers)} requests failed: {failed[:3]}")
    cluster.client("delete", "--wait=false", "deployment,service", "replicated")


def with_kubelet(spec, **settings):
    return changed(spec, "Workers", POOL, Flavor={"Kubeadm": {"KubeletConfiguration": settings}})


def seconds_to_apply(cluster, spec):
    began = time.monotonic()
    cluster.apply(spec)
    return time.monotonic() - began


def check_max_pods(cluster, expected):
    for server in cluster.servers(POOL):
        request = ("get", "node", cluster.node(server), "-o", "jsonpath={.status.capacity.pods}")
        until(f"the Node has room for {expected} pods", lambda request=request: cluster.client(*request) == str(expected), 60)


def check_control_plane(cluster):
    """kubeadm has written the manifests again, and must have kept what was changed in them after the boot."""
    for number, server in enumerate(cluster.servers(CONTROL_PLANE)):
        on(server, f"kubectl --server https://{server['private']}:6443 create secret generic after-{number} --from-literal=a=b")
        values = stored_secrets(server)
        check(values and all(it.startswith(ENCRYPTED) for it in values), "etcd has a Secret in plain text")
        manifests = on(server, "cat /etc/kubernetes/manifests/*.yaml")
        for text in (f"kube-apiserver:v{KUBERNETES_VERSION}", "--initial-cluster-state=existing", "--kubelet-certificate-authority=/"):
            check(text in manifests, f"the static pods of {server['private']} lack {text}")


def check_rejected_setting(cluster, spec):
    """The kubelet refuses to start with the setting, so the machine must return to its earlier configuration."""
    cluster.write(with_kubelet(spec, maxPods=60, featureGates={"NoSuchGate": True}))
    output = LAPTOP.show("infrakit", "apply", cluster.file, "--yes", "--wait", "--timeout=10m", succeeds=False)
    check("NoSuchGate" in output, "the failure does not name the setting")
    check_max_pods(cluster, 50)
    cluster.apply(spec)


def create_old(cluster):
    """Returns the spec with the current version."""
    check(cluster.is_kubernetes and cluster.workers, "this trial needs Kubernetes and a worker")
    cluster.delete()
    cluster.init()
    new = cluster.read()
    cluster.write(changed(new, "Kubernetes", **kubernetes(OLD_VERSION)))
    cluster.create()
    cluster.client("create", "secret", "generic", "before", "--from-literal=password=swordfish")
    cluster.ensure_database()
    return new


def kubernetes_in_place(cluster):
    new = create_old(cluster)
    machines = cluster.identities()
    tuned = with_kubelet(new, maxPods=50)
    with serving(cluster) as answers:
        upgrade_seconds = seconds_to_apply(cluster, new)
        setting_seconds = seconds_to_apply(cluster, tuned)
    versions = set(cluster.client("get", "nodes", "-o", "jsonpath={..kubeletVersion}").split())
    check(versions == {f"v{KUBERNETES_VERSION}"}, f"the nodes have {versions}")
    check_max_pods(cluster, 50)
    check_control_plane(cluster)
    cluster.client("get", "secret", "before")
    check_rejected_setting(cluster, tuned)
    until("the cluster is whole", cluster.check_whole, 120, 3)
    check(cluster.identities() == machines, "a machine was replaced")
    return f"upgraded in {upgrade_seconds:.0f} s, a kubelet setting in {setting_seconds:.0f} s; none of {len(answers)} requests failed"


def patch_releases(cluster):
    """The managers follow the download site. They hold a release back until its downtime is allowed."""
    check(cluster.is_kubernetes and cluster.managers == cluster.workers == 1, "this trial needs Kubernetes on 1+1 machines")
    cluster.delete()
    cluster.init()
    settings = kubernetes(KUBERNETES_VERSION) | {"Version": "1.34"}
    settings["Properties"]["Install"]["Checksums"] |= kubernetes(OLD_PATCH)["Properties"]["Install"]["Checksums"]
    spec = changed(cluster.read(), "Kubernetes", **settings)
    cluster.write(spec)
    stable = STATE / "www/stable-1.34.txt"
    stable.parent.mkdir(exist_ok=True)
    stable.write_text(f"v{OLD_PATCH}\n")
    cluster.create()
    stable.unlink()
    cluster.ensure_database()
    machines = cluster.identities()

    def versions():
        return set(cluster.client("get", "nodes", "-o", "jsonpath={..kubeletVersion}").split())

    def until_held(reason):
        until(f"the release is held: {reason}", lambda: reason in " ".join(cluster.doctor().split()), 300, 2)
        check(versions() == {f"v{OLD_PATCH}"}, f"the nodes have {versions()}")

    spec["Maintenance"] = {"Windows": ["00:00-24:00"], "KubernetesPatches": True}
    cluster.submit(spec)
    until_held(f"{KUBERNETES_VERSION} is held back: the change means downtime")
    spec["Maintenance"]["AllowDowntime"] = True
    cluster.submit(spec)
    until("the nodes have the new release", lambda: versions() == {f"v{KUBERNETES_VERSION}"}, 900, 3)
    until("the cluster is whole", cluster.check_whole, 120, 3)
    cluster.apply(spec)
    check(versions() == {f"v{KUBERNETES_VERSION}"} and cluster.identities() == machines, "the file has undone the update")
    return f"{OLD_PATCH} became {KUBERNETES_VERSION} on the same machines, after the consent to downtime"


def kubernetes_by_hand(cluster):
    """kubeadm's documented steps for each node in turn. The cluster no longer matches its file afterwards."""
    create_old(cluster)

    def install(server, *programs):
        for name in programs:
            url = f"https://dl.k8s.io/release/v{KUBERNETES_VERSION}/bin/linux/amd64/{name}"
            on(server, f"curl -fsSLo /tmp/{name} {url} && install /tmp/{name} /usr/local/bin/")

    def upgrade(server, is_first):
        node = cluster.node(server)
        install(server, "kubeadm")
        # That check waits for the pause image to exit, which the lab's never does.
        action = f"apply --yes --ignore-preflight-errors=CreateJob v{KUBERNETES_VERSION}" if is_first else "node"
        on(server, f"kubeadm upgrade {action}", timeout=900)
        until("the node is drained", lambda: cluster.client("drain", "--ignore-daemonsets", "--delete-emptydir-data", node, timeout=300))
        install(server, "kubelet", "kubectl")
        on(server, "systemctl daemon-reload && systemctl restart kubelet")
        until("the kubelet is back", lambda: KUBERNETES_VERSION in cluster.client("get", "node", node, "-o", "jsonpath={..kubeletVersion}"))
        until("the node is schedulable", lambda: cluster.client("uncordon", node))
        until("the site has recovered", lambda: cluster.client("rollout", "status", "deployment/replicated", timeout=300))

    with serving(cluster):
        began = time.monotonic()
        for number, server in enumerate(cluster.servers(CONTROL_PLANE) + cluster.servers(POOL)):
            upgrade(server, number == 0)
        seconds = time.monotonic() - began
    cluster.delete()
    return f"{seconds:.0f} s"
