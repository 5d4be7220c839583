"""The trials of a Kubernetes cluster's ordinary life: pods, drains, certificates, upgrades, and bootstrapping from outside."""

import json
import tempfile
import time
from pathlib import Path

from clusters import (
    ADDRESSES,
    STATE,
    infrakit,
    kill_leader,
    machines,
    on,
    on_any,
    query,
    remove_all_machines,
    why,
    workers,
)
from kubernetes_api import is_ready
from support import check, repeating, run, until

OLD, NEW = "1.33.4", "1.34.3"
BUDGET = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"


def pods(cluster):
    """Pods run, and their logs can be read. The Nodes have their zones."""
    path = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns"
    until("CoreDNS is ready", lambda: any(map(is_ready, cluster.api.call(path)["items"])), timeout=120)
    on_any("kubectl", "auth", "can-i", "get", "nodes", "--subresource=proxy", "--as=kube-apiserver-kubelet-client")

    def zones():
        return {it["metadata"]["labels"].get("topology.kubernetes.io/zone") for it in cluster.api.nodes().values()}

    until("the Nodes have zones", lambda: zones() == {f"us-east-1{it}" for it in "abc"}, timeout=60)
    return "CoreDNS runs, the API server may reach the kubelets, and the Nodes are in three zones"


def ready_pods(api):
    return sum(map(is_ready, api.call("/api/v1/namespaces/default/pods?labelSelector=app%3Dweb")["items"]))


def roll_workers(cluster):
    """The budget first allows no eviction, and `why` must name it."""
    api, labels = cluster.api, {"app": "web"}
    container = {"name": "web", "image": "files.test/pause:1", "readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 3}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    deployment = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    api.call("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": deployment})
    api.call(BUDGET, {"metadata": {"name": "web-budget"}, "spec": {"minAvailable": 3, "selector": {"matchLabels": labels}}})
    until("three pods are ready", lambda: ready_pods(api) == 3)
    before = workers().values()
    counts: list[int] = []
    with repeating(lambda: counts.append(ready_pods(api)), 0.2):
        infrakit("rollout", "restart", "workers")
        until("`why` names the budget", lambda: "web-budget" in why("workers"), timeout=300)
        check(min(counts) == 3, "a pod was evicted against its budget")
        api.call(f"{BUDGET}/web-budget", {"spec": {"minAvailable": 2}}, "PATCH")
        cluster.until_replaced(*before)
    api.call("/apis/apps/v1/namespaces/default/deployments/web", method="DELETE")
    api.call(f"{BUDGET}/web-budget", method="DELETE")
    check(min(counts) == 2, f"the fewest ready pods were {min(counts)}")
    return f"never fewer than {min(counts)} ready pods in {len(counts)} samples; `why` named the budget"


def certificates(cluster):
    """Two API servers get a certificate that is near its end. Their machines must stay, and have all certificates renewed."""
    shorten = """cd /etc/kubernetes/pki
        for name in apiserver-kubelet-client:ca etcd/peer:etcd/ca apiserver:ca; do
            openssl x509 -in "${name%:*}.crt" -CA "${name#*:}.crt" -CAkey "${name#*:}.key" -out new.crt \\
                -not_before "$(date -ud '-300 days' +%Y%m%d%H%M%SZ)" -not_after "$(date -ud '+65 days' +%Y%m%d%H%M%SZ)"
            mv new.crt "${name%:*}.crt"
        done"""
    are_renewed = """cd /etc/kubernetes/pki
        for file in *.crt etcd/*.crt; do openssl x509 -in "$file" -noout -checkend $((360 * 86400)) >/dev/null || echo "$file"; done"""
    attempts = "/api/v1/namespaces/kube-system/pods?fieldSelector=metadata.name%3Dinfrakit-renew-certificates"
    before, shortened = machines(), ADDRESSES[:2]
    with cluster.writer().running() as writer:
        for address in shortened:
            on(address, "sh", "-ec", shorten)
        until("the certificates are renewed", lambda: not any(on(it, "sh", "-ec", are_renewed) for it in shortened), timeout=300)
        until("the renewal has ended", lambda: not cluster.api.call(attempts)["items"], timeout=120)
        cluster.until_whole()
    check(machines() == before, "a machine was replaced")
    return f"two machines with 65 of 365 days left were renewed in place; {writer}"


def upgrade(cluster):
    cluster.create(cluster.spec.replace(NEW, OLD))
    api, versions = cluster.api, []

    def sample():
        versions.append({name: it["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v{NEW}") for name, it in api.nodes().items()})

    def upgraded(sample, group):
        return [is_new for name, is_new in sample.items() if name.startswith(group)]

    refused = infrakit("plan", "-", text=cluster.spec.replace(NEW, "1.35.0"), codes=(65,))
    check("cannot skip a minor version" in refused, refused)
    began = time.monotonic()
    with cluster.writer().running() as writer, repeating(sample, 2):
        infrakit("apply", "-", text=cluster.spec)
        until("a control-plane Node is upgraded", lambda: versions and any(upgraded(versions[-1], cluster.group)))
        until("the next machine is being replaced", lambda: len(upgraded(versions[-1], cluster.group)) == 2, interval=0.5)
        until("its new manager votes", lambda: sum(it["role"] != "Learner" for it in query("node", "ls")["items"]) == 3)
        # With one machine away, the loss of the leader's whole machine would cost etcd its quorum.
        kill_leader()
        until("all Nodes are upgraded", lambda: list(versions[-1].values()) == [True] * 5, timeout=1800)
        cluster.until_whole()
    early = [it for it in versions if any(upgraded(it, "workers")) and upgraded(it, cluster.group) != [True] * 3]
    check(not early, f"a worker was upgraded before the control plane: {early[:1]}")
    proxy = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy"
    until("kube-proxy is upgraded", lambda: f"kube-proxy:v{NEW}" in json.dumps(api.call(proxy)["spec"]), timeout=60)
    return f"{OLD} to {NEW} in {time.monotonic() - began:.0f} s; {writer}"


def outside(cluster):
    """A laptop bootstraps the cluster, with a DNS name as the endpoint. Its RSA authority makes the user data need compression."""
    remove_all_machines()
    with tempfile.TemporaryDirectory() as home:
        key, secret = Path(home, "key"), Path(home, "ca.pem")
        run("openssl", "genrsa", "-traditional", "-out", str(key), "2048")
        certificate = run("openssl", "req", "-x509", "-key", str(key), "-subj", "/CN=supplied", "-days", "800")
        secret.write_text(certificate + key.read_text())
        emulator = (STATE.parent / "root/etc/environment").read_text().split()
        program = ["env", "-i", f"HOME={home}", f"INFRAKIT_HOME={home}", f"INFRAKIT_PLUGINS_DIR={home}/plugins", *emulator, str(STATE / "www/infrakit")]
        options = [f"--state-dir={home}/state", f"--secret=kubernetes.prod.ca={secret}", "--set=namespace=infrakit.cluster=prod"]
        run(*program, "bootstrap", "--outside", "-", "--timeout=15m", *options, text=cluster.with_setting("Endpoint: api.test:6443"), timeout=1200)
    cluster.connect()
    check(on(min(workers()), "cat", "/etc/kubernetes/pki/ca.crt") == certificate, "the CA differs")
    user_data = [STATE / it / "upper/var/lib/cloud/seed/nocloud/user-data" for it in machines().values()]
    check(any(it.read_bytes().startswith(b"\x1f\x8b") for it in user_data), "no user data was compressed")
    remove_all_machines()
    return "3 + 2 Ready nodes, with the supplied authority"
