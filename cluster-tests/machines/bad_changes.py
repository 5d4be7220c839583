"""Mistakes in a control plane's spec. Each must be refused, or cost at most one machine, and its cause must be named."""

import re
import time

from clusters import (
    ADDRESSES,
    STATE,
    Kubernetes,
    events,
    infrakit,
    kill_leader,
    machines,
    query,
    why,
    workers,
)
from support import check, until

# Longer than a good machine needs, and much shorter than the starters' deadline.
HEALTHY_DEADLINE = "100s"
FLAG = '[{name: profilng, value: "false"}]'


def block(port):
    return f"iptables -I INPUT -i eth0 -p tcp --dport {port} -j DROP"


def changes(cluster):
    """By name: the spec, and a pattern for the cause."""
    commands = cluster.with_commands
    common = {
        "fails-late": (commands(last="mount-data-disk"), "mount-data-disk: not found"),
        "hangs": (commands(last="echo waiting for the disk; sleep infinity"), "has not finished.*waiting for the disk"),
        "missing-package": (commands(first="apt-get -qq update; apt-get install -y contanerd || exit 1"), "locate package contanerd"),
    }
    if not isinstance(cluster, Kubernetes):
        return common | {
            "engine-flag": (commands(first="""mkdir -p /etc/docker; echo '{"debugg": true}' >/etc/docker/daemon.json"""), "debugg"),
            "swarm-port": (commands(first=block(2377)), "2377"),
            "manager-port": (commands(first=block(7701)), "7701"),
        }

    def kubeadm(settings, kind="ClusterConfiguration"):
        return cluster.with_setting(f"Kubeadm: {{{kind}: {{{settings}}}}}")

    def add_on(name):
        return cluster.spec.replace('cni.yaml"}', f'cni.yaml"}}\n            - {{Name: extra, Path: "https://files.test/{name}"}}')

    (STATE / "www/broken.yaml").write_text("apiVersion: v1\nkind: Deploymnet\nmetadata: {name: a}\n")
    return common | {
        "scheduler-flag": (kubeadm(f"scheduler: {{extraArgs: {FLAG}}}"), "kube-scheduler.*profilng"),
        "controller-flag": (kubeadm(f"controllerManager: {{extraArgs: {FLAG}}}"), "kube-controller-manager.*profilng"),
        "api-server-flag": (kubeadm(f"apiServer: {{extraArgs: {FLAG}}}"), "kube-apiserver.*profilng"),
        "etcd-flag": (kubeadm(f"etcd: {{local: {{extraArgs: {FLAG}}}}}"), "etcd.*profilng"),
        "kubelet-flag": (kubeadm(f"nodeRegistration: {{kubeletExtraArgs: {FLAG}}}", "JoinConfiguration"), "kubelet.*profilng"),
        "missing-image": (kubeadm("etcd: {local: {imageTag: missing}}"), "etcd:missing"),
        "small-quota": (kubeadm('etcd: {local: {extraArgs: [{name: quota-backend-bytes, value: "8192"}]}}'), "quota-backend-bytes"),
        "new-domain": (kubeadm("networking: {dnsDomain: corp.local}"), "dnsDomain"),
        "invalid-name": (kubeadm('apiServer: {certSANs: ["a b"]}'), "certSANs"),
        "flags-as-map": (kubeadm('apiServer: {extraArgs: {profiling: "false"}}'), "extraArgs"),
        "broken-patch": (kubeadm('etcd.yaml: "spec: ["', "Patches"), "not valid YAML"),
        "missing-add-on": (add_on("nothing.yaml"), "404"),
        "broken-add-on": (add_on("broken.yaml"), "Deploymnet"),
        "kubelet-port": (commands(first=block(10250)), "10250"),
    }


def survive(cluster, spec, cause, meanwhile=None):
    spec = spec.replace("  Updating:\n    HealthyDeadline: 10m\n", "", 1)
    spec = spec.replace("  Healing:", f"  Updating: {{HealthyDeadline: {HEALTHY_DEADLINE}}}\n  Healing:", 1)
    before, seen, began = machines(), len(events()), time.monotonic()
    reply = infrakit("apply", "-", text=spec, codes=(0, 65))
    if "error[" in reply:
        check(re.search(cause, reply), f"the refusal does not name the cause: {reply}")
        return "refused"

    def lost():
        return {before[it] for it in ADDRESSES} - set(machines().values())

    with cluster.writer().running(3) as writer:
        if meanwhile:
            meanwhile()
        until("the rollout stops", lambda: len(lost()) > 1 or "Paused" in infrakit("rollout", "status", cluster.group, codes=range(5)), interval=4)
        check(len(lost()) == 1, f"the change cost the machines {lost()}")
        cluster.until_whole()
    created = {instance for action, instance, address in events()[seen:] if action == "start" and address in ADDRESSES}
    check((len(lost()), len(created)) == (1, 2), f"{lost()} were destroyed, and {created} created")
    check(meanwhile or workers().items() <= before.items(), "a worker was replaced")
    seconds, explanation = time.monotonic() - began, why(cluster.group)
    infrakit("apply", "--wait", "-", text=cluster.spec)
    # `why` also shows the change itself, which must not count.
    reason = next((it.strip() for it in explanation.splitlines() if " -> " not in it and re.search(cause, it)), None)
    check(reason, f"`why` does not name the cause: {explanation}")
    return f"one machine; whole after {seconds:.0f} s; {writer}; {reason}"


def busy_bad_change(cluster):
    """While the bad machine boots, the InfraKit leader is killed, and a new worker must join."""
    before, worker = set(machines().values()), min(workers().values())

    def meanwhile():
        def voters():
            return {it["name"] for it in query("node", "ls")["items"] if it["role"] == "Voter"}

        until("the new manager votes", lambda: voters() & (set(machines().values()) - before))
        bad = set(machines().values()) - before
        kill_leader()
        infrakit("instance", "replace", worker)
        until("the worker is replaced", lambda: worker not in machines().values() and query("group", "describe", "workers")["ready"] == 2)
        check(bad <= set(machines().values()), "the worker joined only after the bad machine was gone")

    return survive(cluster, *changes(cluster)["controller-flag" if isinstance(cluster, Kubernetes) else "hangs"], meanwhile)
