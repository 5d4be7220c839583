"""Trials of a self-managing Kubernetes cluster, with real kubeadm and containers as machines.

    deploy/bench kubernetes [TRIAL...]

Each trial prints what it measured, and fails if the cluster loses data or does not recover. Times are reported, not judged. Without
arguments all trials run. INFRAKIT_BENCH_BASELINE may name a command that builds the same cluster by hand, for comparison with
`start`; it is called with `up` and then with `down`. With INFRAKIT_BENCH_KEEP=1, the cluster stays after the last trial.
"""

import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

from autoscaling import POOL, autoscale, warm_pool
from demo import (
    ADDRESSES,
    CONTROL_PLANE,
    DEMO,
    NEW,
    OLD,
    WORKERS,
    Api,
    Failed,
    Writer,
    check,
    etcd_members,
    etcdctl,
    infrakit,
    is_ready,
    leader,
    machines,
    managers,
    repeating,
    run,
    say,
    spec,
    stop,
    until,
    until_whole,
)

HOST_SETTINGS = ["kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"]
HOST_SETTINGS += ["vm/overcommit_memory", "vm/panic_on_oom", "net/netfilter/nf_conntrack_max"]
BUDGET = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"


def create(version: str) -> float:
    spec(version)
    stop()
    began = time.monotonic()
    run(DEMO, "--version", version, timeout=1200)
    return time.monotonic() - began


def cluster() -> Api:
    """The cluster of the previous trial, or a new one."""
    if not machines(WORKERS):
        create(NEW)
    api = Api()
    until_whole(api)
    return api


def kill(group: str, address: str) -> None:
    run("docker", "rm", "--force", "--volumes", machines(group)[address])


def has_successor(address: str, machine: str) -> bool:
    return machines(CONTROL_PLANE).get(address, machine) != machine


def start() -> str:
    baseline = os.environ.get("INFRAKIT_BENCH_BASELINE")
    if baseline:
        stop()
        began = time.monotonic()
        run(baseline, "up", timeout=1800)
        by_hand = time.monotonic() - began
        run(baseline, "down", timeout=300)
    seconds = create(NEW)
    comparison = f", {seconds / by_hand:.2f} x the baseline's {by_hand:.0f} s" if baseline else ""
    until_whole(Api(), timeout=30)
    return f"3 + 2 Ready nodes after {seconds:.0f} s{comparison}"


def interrupted() -> str:
    """The command is killed five times. Every second time, its boot script on the first machine is killed too."""
    seed = int(os.environ.get("INFRAKIT_BENCH_SEED", random.randrange(1 << 32)))
    say(f"INFRAKIT_BENCH_SEED={seed}")
    delays = [random.Random(seed + it).uniform(1, 12) for it in range(5)]
    spec(NEW)
    stop()
    for number, delay in enumerate(delays):
        command = subprocess.Popen([DEMO], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)
        time.sleep(delay)
        check(command.poll() is None, f"the command ended with {command.returncode} before kill {number + 1}")
        os.killpg(command.pid, signal.SIGKILL)
        command.wait()
        victims = "^infrakit bootstrap" + ("|/var/lib/infrakit-bootstrap/init|^kubeadm" if number % 2 else "")
        run("docker", "exec", "infrakit-kubernetes-demo-seed", "pkill", "-KILL", "-f", victims, codes=(0, 1))
    run(DEMO, timeout=1200)
    until_whole(Api(), timeout=30)
    return f"one cluster with 3 + 2 nodes after kills at {', '.join(f'{it:.0f}' for it in delays)} s of each run"


def lose(api: Api, addresses: list[str]) -> str:
    writer, notes = Writer(api), []
    with repeating(writer.write, 0.5):
        for address in addresses:
            role = " (the leader)" if address == leader() else ""
            before, began = machines(CONTROL_PLANE)[address], time.monotonic()
            say(f"destroying {address}{role}")
            kill(CONTROL_PLANE, address)
            until("it has a successor", partial(has_successor, address, before))
            until_whole(api)
            notes.append(f"{address}{role} {time.monotonic() - began:.0f} s")
    writer.check_none_lost()
    return f"whole again after {', '.join(notes)}; none of {len(writer.names)} writes lost; longest gap {writer.longest_gap():.1f} s"


def lose_leader() -> str:
    return lose(cluster(), [leader()])


def lose_each() -> str:
    return lose(cluster(), ADDRESSES)


def lose_worker() -> str:
    api, before = cluster(), machines(WORKERS)
    nodes = set(api.nodes())
    kill(WORKERS, min(before))
    began = time.monotonic()
    until("a replacement exists", lambda: set(machines(WORKERS).values()) - set(before.values()), interval=0.1)
    replaced = time.monotonic() - began
    until("the Node is deleted", lambda: nodes - set(api.nodes()), timeout=40, interval=0.1)
    deleted = time.monotonic() - began
    until_whole(api)
    return f"the replacement existed after {replaced:.1f} s, and the old Node was gone within {deleted:.1f} s"


def ready_pods(api: Api) -> int:
    return sum(map(is_ready, api.call("/api/v1/namespaces/default/pods?labelSelector=app%3Dweb")["items"]))


def roll_workers() -> str:
    """The budget first allows no eviction, and `why` must name it."""
    api, labels = cluster(), {"app": "web"}
    container = {"name": "web", "image": "localhost/busybox:1", "readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 3}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    deployment = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    api.call("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": deployment})
    api.call(BUDGET, {"metadata": {"name": "web-budget"}, "spec": {"minAvailable": 3, "selector": {"matchLabels": labels}}})
    until("three pods are ready", lambda: ready_pods(api) == 3)
    before = set(machines(WORKERS).values())
    counts: list[int] = []
    with repeating(lambda: counts.append(ready_pods(api)), 0.2):
        infrakit("rollout", "restart", WORKERS)
        until("`why` names the budget", lambda: "web-budget" in infrakit("why", WORKERS, codes=(0, 1, 2)), timeout=300)
        check(min(counts) == 3, "a pod was evicted against its budget")
        api.call(f"{BUDGET}/web-budget", {"spec": {"minAvailable": 2}}, "PATCH")
        until("all workers are new", lambda: not before & set(machines(WORKERS).values()))
        until_whole(api)
    check(min(counts) == 2, f"the fewest ready pods were {min(counts)}")
    return f"never fewer than {min(counts)} ready pods in {len(counts)} samples; `why` named the budget"


def quorum() -> str:
    """etcd stops on two machines. A rollout and an order to replace a machine must both wait."""
    api, before = cluster(), (machines(CONTROL_PLANE), machines(WORKERS))
    manifest, aside = "/etc/kubernetes/manifests/etcd.yaml", "/etc/kubernetes/etcd.yaml"
    stopped = [before[0][it] for it in ADDRESSES[1:]]
    for machine in stopped:
        run("docker", "exec", machine, "mv", manifest, aside)
    until("doctor gives the recovery steps", lambda: "--force-new-cluster" in infrakit("doctor", codes=(0, 1)), timeout=120)
    infrakit("rollout", "restart", CONTROL_PLANE)
    infrakit("instance", "replace", min(before[1].values()))
    until("`why` gives the reason", lambda: "no quorum" in infrakit("why", CONTROL_PLANE, codes=(0, 1, 2)), timeout=60)
    # Long enough for the Nodes to have turned NotReady, if the API could record that.
    time.sleep(60)
    check((machines(CONTROL_PLANE), machines(WORKERS)) == before, "a machine was replaced without a quorum")
    infrakit("rollout", "abort", CONTROL_PLANE)
    for machine in stopped:
        run("docker", "exec", machine, "mv", aside, manifest)
    until("the worker is replaced", lambda: min(before[1].values()) not in machines(WORKERS).values())
    until_whole(api)
    return "nothing was replaced, doctor gave the recovery steps, and the cluster recovered"


def upgrade() -> str:
    new = spec(NEW)
    create(OLD)
    api = Api()
    writer = Writer(api)
    versions: list[dict[str, bool]] = []

    def sample() -> None:
        nodes = api.nodes().items()
        versions.append({name: it["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v{NEW}") for name, it in nodes})

    def upgraded(sample: dict[str, bool], group: str) -> list[bool]:
        return [is_new for name, is_new in sample.items() if name.startswith(group)]

    refused = infrakit("plan", "-", text=new.replace(f"Version: {NEW}", "Version: 1.35.0"), codes=(65,))
    check("cannot skip a minor version" in refused, refused)
    began = time.monotonic()
    with repeating(writer.write, 0.5), repeating(sample, 2):
        infrakit("apply", "-", text=new)
        until("a control-plane Node is upgraded", lambda: versions and any(upgraded(versions[-1], CONTROL_PLANE)))
        until("the next machine is being replaced", lambda: len(upgraded(versions[-1], CONTROL_PLANE)) == 2, interval=0.5)
        until("its new manager votes", lambda: sum(it["role"] != "Learner" for it in managers()) == 3, interval=0.2)
        # With one machine away, the loss of the leader's whole machine would cost etcd its quorum. So only the process is killed,
        # as often as its machine restarts it.
        victim = until("there is a leader", leader)
        say(f"killing the leader on {victim}")
        command = ["docker", "exec", machines(CONTROL_PLANE)[victim], "pkill", "-KILL", "-x", "infrakit"]
        run(*command)
        with repeating(lambda: run(*command), 0.3):
            until("another manager leads", lambda: leader() != victim)
        until("all Nodes are upgraded", lambda: list(versions[-1].values()) == [True] * 5, timeout=1800)
        until_whole(api)
        gap = writer.longest_gap()
    writer.check_none_lost()
    early = [it for it in versions if any(upgraded(it, WORKERS)) and upgraded(it, CONTROL_PLANE) != [True] * 3]
    check(not early, f"a worker was upgraded before the control plane: {early[:1]}")
    proxy = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy"
    until("kube-proxy is upgraded", lambda: f"kube-proxy:v{NEW}" in json.dumps(api.call(proxy)["spec"]), timeout=60)
    return f"{OLD} to {NEW} in {time.monotonic() - began:.0f} s; longest gap between writes {gap:.1f} s; none of {len(writer.names)} lost"


def certificates() -> str:
    """One API server gets a certificate that is near its end."""
    api, address = cluster(), ADDRESSES[1]
    old, (identity, _) = machines(CONTROL_PLANE)[address], etcd_members(address)
    renew = """cd /etc/kubernetes/pki
        openssl x509 -in apiserver.crt -CA ca.crt -CAkey ca.key -out apiserver.crt \\
            -not_before "$(date -ud '-300 days' +%Y%m%d%H%M%SZ)" -not_after "$(date -ud '+65 days' +%Y%m%d%H%M%SZ)" """
    run("docker", "exec", old, "sh", "-ec", renew)
    until("the machine is replaced", partial(has_successor, address, old))
    until_whole(api)
    check(etcd_members(address)[0] == identity, "the replacement is in another etcd cluster")
    return "a machine with 65 of 365 days left was replaced"


def failed_join() -> str:
    """A replacement is destroyed while it is a learner, and its own replacement must get past that learner."""
    api, address = cluster(), ADDRESSES[2]
    kill(CONTROL_PLANE, address)
    until("there is a learner", lambda: "isLearner" in etcdctl(ADDRESSES[0], "member", "list", "-w", "json"), interval=0.1)
    kill(CONTROL_PLANE, address)
    until_whole(api)
    return "the stale learner was removed, and the next machine joined"


def resize() -> str:
    api, whole = cluster(), spec(NEW)
    writer = Writer(api)
    with repeating(writer.write, 0.5):
        infrakit("apply", "-", text=whole.replace(", ".join(ADDRESSES), ADDRESSES[0]))
        until("one machine is left", lambda: len(machines(CONTROL_PLANE)) == len(etcd_members(ADDRESSES[0])[1]) == 1)
        until("doctor passes", lambda: infrakit("doctor"), timeout=120)
        infrakit("apply", "-", text=whole)
        until_whole(api)
    writer.check_none_lost()
    return f"from 3 control-plane machines to 1 and back; none of {len(writer.names)} writes lost"


def recover() -> str:
    """Two control-plane machines are lost together. The steps are those of docs/kubernetes.md."""
    api, survivor = cluster(), machines(CONTROL_PLANE)[ADDRESSES[0]]
    writer, manifest = Writer(api), "/etc/kubernetes/manifests/etcd.yaml"
    writer.write()
    run("docker", "rm", "--force", "--volumes", *(machines(CONTROL_PLANE)[it] for it in ADDRESSES[1:]))

    def has_forced_etcds(count: str) -> bool:
        return run("docker", "exec", survivor, "pgrep", "--count", "--full", "^etcd .*--force-new-cluster", codes=(0, 1)).strip() == count

    # The kubelet would take sed's temporary file for a second manifest.
    edit = 'sed "$0" $1 >/etc/kubernetes/etcd.yaml && mv /etc/kubernetes/etcd.yaml $1'
    for change, has_flag in ((r"s/^\( *\)- etcd$/&\n\1- --force-new-cluster/", "1"), ("/force-new-cluster/d", "0")):
        run("docker", "exec", survivor, "sh", "-c", edit, change, manifest)
        until("etcd restarts", partial(has_forced_etcds, has_flag))
        until("the API answers", lambda: etcd_members(ADDRESSES[0]) and api.nodes())
    # The machine starts its manager again after a second.
    restart = "pkill -x infrakit; pidwait -x infrakit; infrakit recover --data-dir /var/lib/infrakit --yes"
    until("the managers are recovered", lambda: run("docker", "exec", survivor, "sh", "-c", restart) is not None, timeout=60)
    until_whole(api, timeout=900)
    writer.check_none_lost()
    return "the cluster grew back from one survivor, with its data"


def outside() -> str:
    """The host bootstraps the cluster, with an RSA authority of the user's and a DNS name as the endpoint."""
    hosts = json.dumps([f"api.demo:{it}" for it in ADDRESSES])
    text = spec(NEW).replace("        Init: true", f"        ExtraHosts: {hosts}\n        Init: true")
    text = text.replace("          PodSubnet:", "          Endpoint: api.demo:6443\n          PodSubnet:")
    stop()
    network = ["--internal", "--subnet=10.214.0.0/16", "--gateway=10.214.0.1", "--ip-range=10.214.0.64/26"]
    run("docker", "network", "create", *network, "infrakit-kubernetes-demo")
    with tempfile.TemporaryDirectory() as home:
        key, secret = Path(home, "key"), Path(home, "ca.pem")
        run("openssl", "genrsa", "-traditional", "-out", str(key), "2048")
        certificate = run("openssl", "req", "-x509", "-key", str(key), "-subj", "/CN=supplied", "-days", "800")
        secret.write_text(certificate + key.read_text())
        environment = ["env", f"INFRAKIT_HOME={home}", f"INFRAKIT_PLUGINS_DIR={home}/plugins"]
        options = [f"--state-dir={home}/state", f"--secret=kubernetes.kubernetes-demo.ca={secret}", "--set=namespace=infrakit.demo=kubernetes-demo"]
        run(*environment, os.environ["INFRAKIT_BIN"], "bootstrap", "--outside", "-", *options, text=text, timeout=1200)
    until_whole(Api(), timeout=30)
    check(run("docker", "exec", min(machines(WORKERS).values()), "cat", "/etc/kubernetes/pki/ca.crt") == certificate, "the CA differs")
    stop()
    return "3 + 2 Ready nodes, with the supplied authority"


def host_settings() -> list[str]:
    return [path.read_text() for path in (Path("/proc/sys", it) for it in HOST_SETTINGS) if path.exists()]


def main() -> None:
    everything = [start, lose_worker, roll_workers, lose_each, failed_join, quorum, certificates, resize, recover, outside, interrupted, upgrade]
    everything += [autoscale, warm_pool]
    trials = {it.__name__.replace("_", "-"): it for it in [*everything, lose_leader]}
    if unknown := [it for it in sys.argv[1:] if it not in trials]:
        sys.exit(f"error: there is no trial {unknown[0]}; choose from {', '.join(trials)}")
    settings = host_settings()
    try:
        for trial in [trials[it] for it in sys.argv[1:]] or everything:
            say(trial.__name__)
            print(f"| {trial.__name__.replace('_', '-')} | {trial()} |", flush=True)
        check(host_settings() == settings, "the machines changed settings of the host's kernel")
    except Failed as error:
        for machine in [*machines(CONTROL_PLANE).values(), *machines(WORKERS).values(), *machines(POOL).values()]:
            logs = "tail -n 15 /var/lib/infrakit*/init.log /var/lib/infrakit-bootstrap/log /var/log/manager.log"
            say(run("docker", "exec", machine, "sh", "-c", logs, codes=(0, 1)))
        sys.exit(f"error: {error}")
    finally:
        if not os.environ.get("INFRAKIT_BENCH_KEEP"):
            stop()


if __name__ == "__main__":
    main()
