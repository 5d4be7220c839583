"""Mistakes in the control plane's settings. Each must be refused, or cost no old machine, and its cause must be named."""

from bad_rollout import disturb_bad_change, survive
from subject import changed
from support import check, say
from topology import STATE

# Longer than a good machine needs, and much shorter than the default.
HEALTHY_DEADLINE = "3m"
# The step `start the manager` prints the manager's errors when it gives up, after five minutes.
LONGER_DEADLINES = {"manager-port": "7m"}
FLAG = [{"name": "profilng", "value": "false"}]


def kubeadm(kind="ClusterConfiguration", **settings):
    return {"Flavor": {"Kubeadm": {kind: settings}}}


def add_on(name):
    return {"Flavor": {"KubeAddOns": [{"Name": "extra", "Path": f"https://files.test/{name}"}]}}


def blocking(cluster, port):
    script = f"#!/bin/sh\niptables -I INPUT ! -i lo -p tcp --dport {port} -j DROP\n"
    return {"Properties": {"RunInstancesInput": {"UserData": script}} if cluster.provider == "aws" else {"user_data": script}}


def changes(cluster):
    """By name: the fields of `ControlPlane`, and a pattern for the cause."""
    if not cluster.is_kubernetes:
        # `apply` checks the names of options, but only the plugin checks their values.
        option = {"Flavor": {"BootService": {"Manager": {"Options": {"aws.types": "typo"}}}}}
        # Without the change of the environment, the setting would be tried in place.
        engine = {"Engine": {"Config": {"debugg": True}}, "BootService": {"Environment": {"ROUND": "engine-flag"}}}
        return {
            "engine-flag": ({"Flavor": engine}, "debugg"),
            "swarm-port": (blocking(cluster, 2377), "2377"),
            "manager-port": (blocking(cluster, 7701), "7701"),
        } | ({"plugin-option": (option, "unknown type `typo`")} if cluster.provider == "aws" else {})
    (STATE / "www").mkdir(exist_ok=True)
    (STATE / "www/broken.yaml").write_text("apiVersion: v1\nkind: Deploymnet\nmetadata: {name: a}\n")
    return {
        "scheduler-flag": (kubeadm(scheduler={"extraArgs": FLAG}), "kube-scheduler.*profilng"),
        "controller-flag": (kubeadm(controllerManager={"extraArgs": FLAG}), "kube-controller-manager.*profilng"),
        "api-server-flag": (kubeadm(apiServer={"extraArgs": FLAG}), "kube-apiserver.*profilng"),
        "etcd-flag": (kubeadm(etcd={"local": {"extraArgs": FLAG}}), "etcd.*profilng"),
        "kubelet-flag": (kubeadm("JoinConfiguration", nodeRegistration={"kubeletExtraArgs": FLAG}), "kubelet.*profilng"),
        "missing-image": (kubeadm(etcd={"local": {"imageTag": "missing"}}), "etcd:missing"),
        "small-quota": (kubeadm(etcd={"local": {"extraArgs": [{"name": "quota-backend-bytes", "value": "8192"}]}}), "quota-backend-bytes"),
        "new-domain": (kubeadm(networking={"dnsDomain": "corp.local"}), "dnsDomain"),
        "invalid-name": (kubeadm(apiServer={"certSANs": ["a b"]}), "certSANs"),
        "flags-as-map": (kubeadm(apiServer={"extraArgs": {"profiling": "false"}}), "extraArgs"),
        "broken-patch": (kubeadm("Patches", **{"etcd.yaml": "spec: ["}), "not valid YAML"),
        "missing-add-on": (add_on("nothing.yaml"), "404"),
        "broken-add-on": (add_on("broken.yaml"), "Deploymnet"),
        "kubelet-port": (blocking(cluster, 10250), "10250"),
    }


def try_change(cluster, name, cost=0, meanwhile=None):
    say(f"bad change {name}")
    good = cluster.read()
    fields, cause = changes(cluster)[name]
    updating = good["ControlPlane"].get("Updating", {}) | {"HealthyDeadline": LONGER_DEADLINES.get(name, HEALTHY_DEADLINE)}
    return survive(cluster, changed(good, "ControlPlane", Updating=updating, **fields), good, cause, cost, meanwhile)


def bad_changes(cluster, selection=None):
    names = selection.split(",") if selection else changes(cluster)
    check(changes(cluster).keys() >= set(names), f"choose changes from {', '.join(changes(cluster))}")
    return "; ".join(f"{it}: {try_change(cluster, it)}" for it in names)


def busy_bad_change(cluster):
    """The old machine goes first, so the bad one is a third of the control plane."""
    check(cluster.is_kubernetes, "this trial needs Kubernetes")
    with cluster.stopping_first():
        return try_change(cluster, "controller-flag", 1, disturb_bad_change(cluster))


TRIALS = [bad_changes, busy_bad_change]
