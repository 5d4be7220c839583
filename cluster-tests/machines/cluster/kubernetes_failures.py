"""The trials that damage a running Kubernetes cluster."""

import json
import re
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection

from kubernetes_api import is_ready
from running import (
    CONTROL_PLANE,
    POOL,
    boot_log,
    disk,
    etcd,
    etcd_members,
    on,
    until_stuck_as_learner,
)
from support import check, repeating, until
from topology import INTERNET

ROLE = "node-role.kubernetes.io/control-plane"
IMAGE = "files.test/pause:1"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
STOP_ETCD = "mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes"
START_ETCD = "mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests"


def is_healthy_voter(server):
    """Only a voter that is in contact with a quorum answers this request."""
    pki = disk(server) / "upper/etc/kubernetes/pki/etcd"
    try:
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(pki / "peer.crt", pki / "peer.key")
        with closing(HTTPSConnection(server["private"], 2379, timeout=10, context=tls)) as connection:
            # etcd rejects the reads that are in flight when its leader hands over.
            for _ in range(2):
                connection.request("POST", "/v3/cluster/member/list", '{"linearizable": true}')
                reply = json.load(connection.getresponse())
                if "leader changed" not in reply.get("message", ""):
                    break
    except (OSError, ValueError, HTTPException):
        return False
    return any(it["ID"] == reply["header"]["member_id"] and not it.get("isLearner") for it in reply.get("members", []))


def healthy_voters(cluster):
    with ThreadPoolExecutor() as pool:
        return sum(pool.map(is_healthy_voter, cluster.servers(CONTROL_PLANE)))


def etcd_voters(server):
    return sum(not it.get("isLearner") for it in etcd_members(server))


def founders(cluster):
    return [it for it in cluster.servers(CONTROL_PLANE) if "step `kubeadm init`" in boot_log(it)]


def ready_pods(cluster, app):
    return sum(map(is_ready, cluster.api.call(f"{PODS}?labelSelector=app%3D{app}")["items"]))


def forbid_evictions(cluster, app):
    """Creates a budget for the application's three pods."""
    cluster.api.call(BUDGETS, {"metadata": {"name": f"{app}-budget"}, "spec": {"minAvailable": 3, "selector": {"matchLabels": {"app": app}}}})
    until("three pods are ready", lambda: ready_pods(cluster, app) == 3)


def check_proxies(cluster):
    for server in cluster.servers():
        known = re.findall(r"server \S+ (.*):6443", on(server, "cat /etc/kubernetes/infrakit/haproxy.cfg"))
        check(sorted(known) == cluster.addresses(CONTROL_PLANE), f"the proxy of {server['private']} has {known}")
    return True


@contextmanager
def workers_following(cluster, present, _absent):
    """Around a rollout of the control plane. The proxy of the worker that is present does not follow at first."""
    old = cluster.servers(CONTROL_PLANE)
    node = cluster.api.node_at(present["private"])
    ready = []

    def release_proxy():
        until("the rollout waits for the proxy", lambda: f"proxy of the Node {node}" in str(cluster.describe(CONTROL_PLANE)["waits"]), interval=5)
        check(all(map(is_healthy_voter, old)), "a voter has left")
        on(present, "systemctl start kubernetes-proxy-update")

    on(present, "systemctl stop kubernetes-proxy-update")
    with repeating(lambda: ready.append(is_ready(cluster.api.call(f"/api/v1/nodes/{node}", timeout=3))), 2):
        yield release_proxy
    check(ready and all(ready), f"the worker was not Ready in {ready.count(False)} samples")
    check(not founders(cluster), "kubeadm init ran again")
    until("every proxy has the new machines", lambda: check_proxies(cluster), 120)
    listed = set(re.findall(r"https://(.*):6443", cluster.infrakit("kubeconfig", cluster.group(CONTROL_PLANE))))
    new = [{it["private"], it["public"]} for it in cluster.servers(CONTROL_PLANE)]
    check(listed <= set().union(*new) and all(listed & it for it in new), f"a new kubeconfig has {listed}")


def roll_workers(cluster):
    """The budget first allows no eviction, and `why` must name it."""
    labels = {"app": "web"}
    container = {"name": "web", "image": IMAGE, "readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 3}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    cluster.api.call(DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}})
    forbid_evictions(cluster, "web")
    before = cluster.ids(POOL)
    counts = []
    with repeating(lambda: counts.append(ready_pods(cluster, "web")), 0.2):
        cluster.rollout("restart", POOL)
        until("`why` names the budget", lambda: "web-budget" in cluster.why(POOL))
        check(min(counts) == 3, "a pod was evicted against its budget")
        cluster.api.call(f"{BUDGETS}/web-budget", {"spec": {"minAvailable": 2}}, "PATCH")
        cluster.until_replaced(*before)
    cluster.api.call(f"{DEPLOYMENTS}/web", method="DELETE")
    cluster.api.call(f"{BUDGETS}/web-budget", method="DELETE")
    check(min(counts) == 2, f"the fewest ready pods were {min(counts)}")
    return f"never fewer than {min(counts)} ready pods in {len(counts)} samples; `why` named the budget"


def certificates(cluster):
    """Two API servers get a certificate that is near its end. Their machines must stay, and have all certificates renewed."""
    shorten = """set -e; cd /etc/kubernetes/pki
        for name in apiserver-kubelet-client:ca etcd/peer:etcd/ca apiserver:ca; do
            openssl x509 -in "${name%:*}.crt" -CA "${name#*:}.crt" -CAkey "${name#*:}.key" -out new.crt \\
                -not_before "$(date -ud '-300 days' +%Y%m%d%H%M%SZ)" -not_after "$(date -ud '+65 days' +%Y%m%d%H%M%SZ)"
            mv new.crt "${name%:*}.crt"
        done"""
    expiring = """set -e; cd /etc/kubernetes/pki
        for file in *.crt etcd/*.crt; do openssl x509 -in "$file" -noout -checkend $((360 * 86400)) >/dev/null || echo "$file"; done"""
    attempts = "/api/v1/namespaces/kube-system/pods?fieldSelector=metadata.name%3Dinfrakit-renew-certificates"
    before = cluster.ids()
    shortened = cluster.servers(CONTROL_PLANE)[:2]
    with cluster.writer().running() as writer:
        for server in shortened:
            on(server, shorten)
        until("the certificates are renewed", lambda: not any(on(it, expiring) for it in shortened), 300)
        until("the renewal has ended", lambda: not cluster.api.call(attempts)["items"], 120)
        cluster.until_healthy()
    check(cluster.ids() == before, "a machine was replaced")
    return f"{len(shortened)} machines with 65 of 365 days left were renewed in place; {writer}"


def deleted_node(cluster):
    before = cluster.ids()
    server = cluster.servers(CONTROL_PLANE)[-1]
    name = cluster.api.node_at(server["private"])
    cluster.api.call(f"/api/v1/nodes/{name}", method="DELETE")
    on(server, "systemctl restart kubelet")
    node = until("the Node registers", lambda: cluster.api.nodes().get(name), interval=0.2)
    check(ROLE in [it["key"] for it in node["spec"].get("taints", [])], "the Node registered without its taint")
    until("the Node has its role", lambda: ROLE in cluster.api.nodes()[name]["metadata"]["labels"], 90)
    cluster.until_healthy()
    check(cluster.ids() == before, "a machine was replaced")
    return "the Node returned with its taint, and got its role back"


def wiped_founder(cluster):
    """The machine that ran `kubeadm init` loses etcd's data. It must not start an empty cluster."""
    check(founders(cluster), "this trial needs the cluster's first machine, so run it first")
    [founder] = founders(cluster)
    sizes = []

    def count_members():
        sizes.append(len(etcd_members(founder)))

    with cluster.healing_quickly("ControlPlane"), cluster.writer().running() as writer, repeating(count_members, 2):
        on(founder, "mv /var/lib/etcd/member /root && pkill -KILL -x etcd")
        duration = cluster.until_replaced(founder["id"])
    check(1 not in sizes, "the machine started a cluster of its own")
    return f"replaced after {duration}; {writer}"


def obstacles(cluster):
    """Objects that `kubeadm join` needs are deleted, and a stray learner takes etcd's only place for one."""
    first, second, *_ = cluster.servers(CONTROL_PLANE)
    until("a learner is added", lambda: etcd(first, "cluster/member/add", {"peerURLs": ["https://127.0.0.1:12380"], "isLearner": True}))
    on(first, "kubectl --namespace=kube-system delete --wait=false configmap/kubelet-config clusterrolebinding/kubeadm:cluster-admins")
    duration = cluster.lose(second)
    until("every proxy has the new machine", lambda: check_proxies(cluster), 120)
    return f"a lost machine was replaced after {duration}"


def wait_for_webhook(cluster, target):
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    hook = {"name": "dead.lab.test", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [rule]}
    cluster.api.call(path, {"metadata": {"name": "dead"}, "webhooks": [hook | {"clientConfig": target}]})
    until("doctor names the webhook", lambda: hook["name"] in cluster.doctor(), 60)
    cluster.rollout("restart", CONTROL_PLANE)
    until("`why` names the webhook", lambda: hook["name"] in cluster.why(CONTROL_PLANE), 120)
    time.sleep(10)
    cluster.rollout("abort", CONTROL_PLANE)
    cluster.api.call(f"{path}/dead", method="DELETE")
    cluster.check_healthy()


def blocking_webhooks(cluster):
    """One webhook refuses connections, and the next never answers."""
    before = cluster.ids()
    with cluster.stopping_first(), socket.create_server((INTERNET, 0)) as silent:
        wait_for_webhook(cluster, {"service": {"namespace": "default", "name": "gone"}})
        wait_for_webhook(cluster, {"url": f"https://{INTERNET}:{silent.getsockname()[1]}"})
    check(cluster.ids() == before, "a machine was replaced")
    return "the rollouts waited, and `why` named the webhook"


def failed_join(cluster):
    """A replacement is destroyed while it is a learner, and its own replacement must get past that learner."""
    first, second, *_ = cluster.servers(CONTROL_PLANE)
    new = cluster.next_server(lambda: cluster.terminate(second))
    until_stuck_as_learner(new, first)
    return f"the next machine had joined after {cluster.lose(new)}"


def two_unhealthy(cluster):
    """The kubelet stops on two machines, whose managers and etcd members keep running. Healing must take one machine at a time."""
    survivor = cluster.leader()
    broken = cluster.followers()
    counts = []

    def count_voters():
        counts.append(len(cluster.voters()))
        counts.append(etcd_voters(survivor))

    with cluster.stopping_first(), cluster.healing_quickly("ControlPlane"), cluster.writer().running() as writer, repeating(count_voters, 1):
        for server in broken:
            on(server, "systemctl disable --now kubelet")
        duration = cluster.until_replaced(*(it["id"] for it in broken))
    check(min(counts) == 2, f"the fewest managers or etcd members were {min(counts)}")
    return f"both replaced after {duration}, one at a time; {writer}"


def hold_drains(cluster):
    for server in cluster.servers(CONTROL_PLANE):
        pod = {"nodeName": cluster.api.node_at(server["private"]), "terminationGracePeriodSeconds": 1, "containers": [{"name": "held", "image": IMAGE}]}
        cluster.api.call(PODS, {"metadata": {"generateName": "held-", "labels": {"app": "held"}}, "spec": pod})
    forbid_evictions(cluster, "held")


def blocked_rollout(cluster):
    """Without `Healing.Replace`, one machine breaks while a rollout drains another. It goes first only if it blocks that drain."""
    before = cluster.ids(CONTROL_PLANE)
    members = []
    # Null removes the cluster's default. With an explicit `false`, the rollout could not take the broken machine first.
    with cluster.stopping_first(), cluster.patched("ControlPlane", Healing={"Replace": None, "UnhealthyFor": "45s"}):
        hold_drains(cluster)
        cluster.rollout("restart", CONTROL_PLANE)
        until("`why` names the budget", lambda: "held-budget" in cluster.why(CONTROL_PLANE))
        survivor = cluster.leader()
        [broken] = [it for it in cluster.followers() if it["private"] in cluster.voters()]
        on(broken, "systemctl stop kubelet")
        # The Node takes 50 s to turn NotReady, and a blocked drain would count after two more minutes.
        time.sleep(220)
        check(broken["private"] in cluster.voters(), "a second manager left although only a budget held the drain")
        on(broken, f"systemctl start kubelet && {STOP_ETCD}")
        until("doctor reports the etcd member", lambda: "check its etcd" in cluster.doctor())
        cluster.api.call(f"{BUDGETS}/held-budget", method="DELETE")
        with repeating(lambda: members.append(etcd_voters(survivor)), 1):
            first = until("a machine is gone", lambda: before - cluster.ids())
            check(first == {broken["id"]}, f"{first} went before {broken['id']}")
            until("a second machine is gone", lambda: len(before - cluster.ids()) > 1)
        cluster.until_replaced(*before)
        cluster.rollout("status", CONTROL_PLANE, "--wait")
    check(min(members) == 2, f"only {min(members)} etcd members were left")
    return "the machine stayed while only its kubelet was down, and went first without its etcd; the rollout completed"


def quorum(cluster):
    """etcd stops on two machines. A rollout and an order to replace a machine must both wait."""
    before = cluster.ids()
    worker = cluster.servers(POOL)[0]
    member = cluster.member(worker)
    broken = cluster.servers(CONTROL_PLANE)[1:]
    with cluster.stopping_first():
        for server in broken:
            on(server, STOP_ETCD)
        until("doctor gives the recovery steps", lambda: "--force-new-cluster" in cluster.doctor(), 120)
        cluster.rollout("restart", CONTROL_PLANE)
        # Without the API, the flavor cannot report that the worker has no volume.
        cluster.infrakit("instance", "replace", member, "--allow-data-loss")
        until("`why` gives the reason", lambda: "no quorum" in cluster.why(CONTROL_PLANE), 60)
        # Long enough for the Nodes to have turned NotReady, if the API could record that.
        time.sleep(60)
        check(cluster.ids() == before, "a machine was replaced without a quorum")
        cluster.rollout("abort", CONTROL_PLANE)
        for server in broken:
            on(server, START_ETCD)
        cluster.until_replaced(worker["id"])
    return "nothing was replaced without a quorum, doctor gave the recovery steps, and the cluster recovered"


TRIALS = [wiped_founder, deleted_node, certificates, obstacles, blocking_webhooks, failed_join, two_unhealthy, blocked_rollout, quorum]
