"""The trials that damage a running Kubernetes control plane."""

import socket
import time
from functools import partial

from clusters import (
    ADDRESSES,
    LAB,
    etcd,
    etcd_members,
    infrakit,
    leader,
    machines,
    on,
    on_any,
    query,
    why,
    workers,
)
from kubernetes_api import is_ready
from kubernetes_trials import BUDGET
from support import check, repeating, replaced, run, until

ROLE = "node-role.kubernetes.io/control-plane"
PODS = "/api/v1/namespaces/default/pods"
WIPE = "mv /var/lib/etcd/member /root && pkill -KILL -x etcd"
MANIFEST, ASIDE = "/etc/kubernetes/manifests/etcd.yaml", "/etc/kubernetes/etcd.yaml"
# Without its peers, a learner cannot catch up and be promoted.
BLOCK_PEERS = "for chain in INPUT OUTPUT; do iptables -I $chain -p tcp --dport 2380 -j DROP; done; echo blocked"


def deleted_node(cluster):
    before = machines()
    name = next(it for it in cluster.api.nodes() if "10-0-2-11" in it)
    cluster.api.call(f"/api/v1/nodes/{name}", method="DELETE")
    on(ADDRESSES[1], "systemctl", "restart", "kubelet")
    node = until("the Node registers", lambda: cluster.api.nodes().get(name), interval=0.2)
    check(ROLE in [it["key"] for it in node["spec"].get("taints", [])], "the Node registered without its taint")
    until("the Node has its role", lambda: ROLE in cluster.api.nodes()[name]["metadata"]["labels"], timeout=90)
    cluster.until_whole()
    check(machines() == before, "a machine was replaced")
    return "the Node returned with its taint, and got its role back"


def wiped_founder(cluster):
    """The machine that ran `kubeadm init` loses etcd's data. It must not start an empty cluster."""
    founder, sizes = ADDRESSES[0], []
    if "prod.yaml" not in on(founder, "ls", "/srv"):
        cluster.create()
    with cluster.writer().running() as writer, repeating(lambda: sizes.append(len(etcd_members(founder))), 2):
        on(founder, "sh", "-c", WIPE)
        duration = cluster.until_replaced(machines()[founder])
    check(1 not in sizes, "the machine started a cluster of its own")
    return f"replaced after {duration}; {writer}"


def wiped_old_founder(cluster):
    """On a first machine from 0.4.0, etcd can start an empty cluster. The managers must believe the other two."""
    founder, others, writer = ADDRESSES[0], machines(), cluster.writer()
    writer.write()
    # In a young cluster, the other members may still have the whole log, and send it to the empty one.
    on(founder, "iptables", "-I", "INPUT", "-p", "tcp", "--dport", "2380", "-j", "DROP")
    on(founder, "sh", "-c", WIPE)
    until("there is a second cluster", lambda: len(etcd_members(founder)) == 1, timeout=150, interval=0.2)
    duration = cluster.until_replaced(others.pop(founder))
    check(others.items() <= machines().items(), "other machines were replaced")
    writer.check_none_lost()
    return f"only that machine was replaced, after {duration}"


def obstacles(cluster):
    """Objects that `kubeadm join` needs are deleted, and a stray learner takes etcd's only place for one."""
    until("a learner is added", lambda: etcd(ADDRESSES[0], "cluster/member/add", {"peerURLs": ["https://127.0.0.1:12380"], "isLearner": True}))
    on_any("kubectl", "--namespace=kube-system", "delete", "--wait=false", "configmap/kubelet-config", "clusterrolebinding/kubeadm:cluster-admins")
    return f"a lost machine was replaced after {cluster.lose(ADDRESSES[1])}"


def dead_webhook(cluster):
    return wait_for_webhook(cluster, {"service": {"namespace": "default", "name": "gone"}})


def hanging_webhook(cluster):
    with socket.create_server(("10.0.0.1", 0)) as silent:
        return wait_for_webhook(cluster, {"url": f"https://10.0.0.1:{silent.getsockname()[1]}"})


def wait_for_webhook(cluster, target):
    path, before = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", machines()
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    hook = {"name": "dead.lab.test", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [rule]}
    cluster.api.call(path, {"metadata": {"name": "dead"}, "webhooks": [hook | {"clientConfig": target}]})
    until("doctor names the webhook", lambda: hook["name"] in infrakit("doctor", codes=(0, 1)), timeout=60)
    infrakit("rollout", "restart", cluster.group)
    until("`why` names the webhook", lambda: hook["name"] in why(cluster.group), timeout=60)
    time.sleep(10)
    infrakit("rollout", "abort", cluster.group)
    cluster.api.call(f"{path}/dead", method="DELETE")
    check(cluster.is_whole() and machines() == before, "a machine was replaced")
    return "the rollout waited, and `why` named the webhook"


def failed_join(cluster):
    """A replacement is destroyed while it is a learner, and its own replacement must get past that learner."""
    old = machines()[ADDRESSES[2]]
    run(LAB, "Terminate", ADDRESSES[2])
    until("the replacement is cut off", lambda: machines().get(ADDRESSES[2], old) != old and on(ADDRESSES[2], "sh", "-ec", BLOCK_PEERS))
    until("there is a learner", lambda: any(it.get("isLearner") for it in etcd_members(ADDRESSES[0])), interval=0.2)
    return f"the next machine had joined after {cluster.lose(ADDRESSES[2])}"


def voting_managers():
    """Their machines' addresses."""
    return [it["address"].rpartition(":")[0] for it in query("node", "ls")["items"] if it["role"] != "Learner"]


def failed_growth(cluster):
    """While the control plane grows from one machine, the second gets a voting manager, and its etcd member stays a learner."""
    infrakit("apply", "-", text=replaced(cluster.spec, ", ".join(ADDRESSES), ADDRESSES[0]))
    until("one machine is left", lambda: machines().keys() & ADDRESSES == {ADDRESSES[0]})
    infrakit("apply", "-", text=replaced(cluster.spec, "  Healing:\n", "  Healing:\n    BootDeadline: 100s\n"))
    address = until("a second machine exists", lambda: min(machines().keys() & ADDRESSES[1:], default=None), interval=0.2)
    until("it is cut off", lambda: on(address, "sh", "-ec", BLOCK_PEERS), interval=0.2)
    until("there is a learner", lambda: any(it.get("isLearner") for it in etcd_members(ADDRESSES[0])))
    broken = machines()[address]
    until("its manager votes", lambda: address in voting_managers())
    check(machines().get(address) == broken, "the machine was replaced before its manager voted")
    duration = cluster.until_replaced(broken)
    infrakit("apply", "-", text=cluster.spec)
    return f"that machine was replaced, and the cluster was whole after {duration}"


def two_unhealthy(cluster):
    """The kubelet stops on two machines, whose managers and etcd members keep running. Healing must take one machine at a time."""
    before, survivor, managers, members = machines(), leader(), [], []
    broken = [it for it in ADDRESSES if it != survivor]

    def count_voters():
        managers.append(len(voting_managers()))
        members.append(sum(not it.get("isLearner") for it in etcd_members(survivor)))

    with cluster.writer().running() as writer, repeating(count_voters, 1):
        for address in broken:
            on(address, "systemctl", "mask", "--now", "kubelet")
        duration = cluster.until_replaced(*(before[it] for it in broken))
    check((min(managers), min(members)) == (2, 2), f"only {min(managers)} managers and {min(members)} etcd members were left")
    return f"both replaced after {duration}, one at a time; {writer}"


def blocked_rollout(cluster):
    """Without `Healing.Replace`, one machine breaks while a rollout drains another. It goes first only if it blocks that drain."""
    api, before, labels, members = cluster.api, machines(), {"app": "held"}, []

    def gone():
        return [address for address, _ in before.items() - machines().items()]

    infrakit("apply", "-", text=replaced(cluster.spec, "Replace: true", ""))
    # A budget holds the first drain.
    for name in [name for name, node in api.nodes().items() if ROLE in node["metadata"]["labels"]]:
        pod = {"nodeName": name, "terminationGracePeriodSeconds": 1, "containers": [{"name": "held", "image": "files.test/pause:1"}]}
        api.call(PODS, {"metadata": {"generateName": "held-", "labels": labels}, "spec": pod})
    api.call(BUDGET, {"metadata": {"name": "held-budget"}, "spec": {"minAvailable": 3, "selector": {"matchLabels": labels}}})
    until("the pods are ready", lambda: sum(map(is_ready, api.call(f"{PODS}?labelSelector=app%3Dheld")["items"])) == 3)
    infrakit("rollout", "restart", cluster.group)
    until("`why` names the budget", lambda: "held-budget" in why(cluster.group))
    survivor = leader()
    (broken,) = set(voting_managers()) - {survivor}
    on(broken, "systemctl", "stop", "kubelet")
    # The Node takes 50 s to turn NotReady, and a blocked drain would count after two more minutes.
    time.sleep(220)
    check(broken in voting_managers(), "a second manager left although only a budget held the drain")
    on(broken, "systemctl", "start", "kubelet")
    on(broken, "mv", MANIFEST, ASIDE)
    until("doctor reports the etcd member", lambda: "check its etcd" in infrakit("doctor", codes=(0, 1)))
    api.call(f"{BUDGET}/held-budget", method="DELETE")
    with repeating(lambda: members.append(sum(not it.get("isLearner") for it in etcd_members(survivor))), 1):
        first = until("a machine is gone", gone, timeout=600)
        check(first == [broken], f"{first} went before {broken}")
        until("a second machine is gone", lambda: len(gone()) > 1, timeout=600)
    cluster.until_replaced(*(before[it] for it in ADDRESSES))
    infrakit("rollout", "status", cluster.group, "--wait")
    infrakit("apply", "-", text=cluster.spec)
    check(min(members) == 2, f"only {min(members)} etcd members were left")
    return "the machine stayed while only its kubelet was down, and went first without its etcd; the rollout completed"


def quorum(cluster):
    """etcd stops on two machines. A rollout and an order to replace a machine must both wait."""
    before, worker = machines(), min(workers().values())
    for address in ADDRESSES[1:]:
        on(address, "mv", MANIFEST, ASIDE)
    until("doctor gives the recovery steps", lambda: "--force-new-cluster" in infrakit("doctor", codes=(0, 1)), timeout=120)
    infrakit("rollout", "restart", cluster.group)
    infrakit("instance", "replace", worker)
    until("`why` gives the reason", lambda: "no quorum" in why(cluster.group), timeout=60)
    # Long enough for the Nodes to have turned NotReady, if the API could record that.
    time.sleep(60)
    check(machines() == before, "a machine was replaced without a quorum")
    infrakit("rollout", "abort", cluster.group)
    for address in ADDRESSES[1:]:
        on(address, "mv", ASIDE, MANIFEST)
    cluster.until_replaced(worker)
    return "nothing was replaced without a quorum, doctor gave the recovery steps, and the cluster recovered"


def recover(cluster):
    """Two control-plane machines are lost together. The steps are those of docs/kubernetes.md."""
    survivor, writer = ADDRESSES[0], cluster.writer()
    writer.write()
    run(LAB, "Terminate", *ADDRESSES[1:])

    def has_forced_etcds(count):
        return on(survivor, "pgrep", "--count", "--full", "^/bin/etcd .*--force-new-cluster", codes=(0, 1)).strip() == count

    for change, has_flag in ((r"s/^\( *\)- etcd$/&\n\1- --force-new-cluster/", "1"), ("/force-new-cluster/d", "0")):
        # The kubelet would take sed's temporary file for a second manifest.
        on(survivor, "sh", "-c", 'sed "$0" $1 >$2 && mv $2 $1', change, MANIFEST, ASIDE)
        until("etcd restarts", partial(has_forced_etcds, has_flag))
        until("the API answers", lambda: etcd_members(survivor) and cluster.api.nodes())
    on(survivor, "sh", "-ec", "systemctl stop infrakit; infrakit recover --data-dir /var/lib/infrakit --yes; systemctl start infrakit", timeout=180)
    cluster.until_whole()
    writer.check_none_lost()
    return "the cluster grew back from one survivor, with its data"
