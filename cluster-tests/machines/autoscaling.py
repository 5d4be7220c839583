"""The trials of an autoscaled Kubernetes pool with stand-in GPUs. A cluster's file cannot set `ScaleDownDelay` or `WarmPool`."""

import json
import os
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from http.client import HTTPException
from pathlib import Path

from clusters import ADDRESSES, events, tags
from kubernetes_api import Api, Object, is_ready
from running import STATE, on
from support import Failed, check, replaced, say, until

POOL = "gpu"
GPU, GPUS_PER_MACHINE = "nvidia.com/gpu", 2
PODS, DEPLOYMENTS = "/api/v1/namespaces/default/pods", "/apis/apps/v1/namespaces/default/deployments"
TIMEOUT = 240


def node_of(machine: str) -> str:
    return tags(machine)["infrakit.kubernetes.node"]


@cache
def is_in_pool(machine: str) -> bool:
    return tags(machine).get("infrakit.group") == POOL


def running_machines() -> set[str]:
    latest = {instance: action for action, instance, _ in events()}
    return {it for it, action in latest.items() if action == "start" and is_in_pool(it)}


def ready_members(cluster) -> int:
    return next(int(it["ready"]) for it in cluster.query("group", "ls")["items"] if it["name"] == POOL)


def explanation(cluster) -> str:
    return cluster.infrakit("describe", f"autoscaler/{POOL}", codes=(0, 1, 2))


def why(cluster) -> str:
    return cluster.infrakit("why", POOL, codes=(0, 1, 2))


def pod_spec(gpus: int) -> Object:
    return {
        "containers": [{"name": "train", "image": "files.test/pause:1", "resources": {"limits": {GPU: gpus}}}],
        "nodeSelector": {"nvidia.com/gpu.product": "a100"},
        "tolerations": [{"key": GPU, "operator": "Exists"}],
    }


def condition(item: Object, kind: str) -> Object:
    return next((it for it in item["status"].get("conditions", []) if it["type"] == kind), {})


class History:
    """Records every version of the objects at a path, with the time at which it arrived."""

    def __init__(self, api: Api, path: str) -> None:
        self.events: list[tuple[float, str, Object]] = []
        self.stream = api.opener.open(f"https://{ADDRESSES[0]}:6443{path}?watch=true&timeoutSeconds=3600", timeout=3600)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        # The stream breaks when the cluster is removed.
        with suppress(OSError, HTTPException, ValueError):
            for event in map(json.loads, self.stream):
                self.events.append((time.time(), event["type"], event["object"]))

    def deleted(self) -> dict[str, Object]:
        return {it["metadata"]["name"]: it for _, kind, it in self.events if kind == "DELETED"}


class Pool:
    """A GPU pool with its autoscaler, its device plugins, and a Deployment whose pods need one GPU each."""

    def __init__(self, api: Api) -> None:
        self.api, self.python = api, os.environ["INFRAKIT_TEST_GRPCIO"]
        # The API server refuses pods until the controller manager has created their service account.
        until("pods can be created", lambda: api.call("/api/v1/namespaces/default/serviceaccounts")["items"], TIMEOUT)
        self.pods, self.nodes = History(api, PODS), History(api, "/api/v1/nodes")
        self.plugins: dict[str, subprocess.Popen[str]] = {}
        self.reactions: list[float] = []
        labels = {"app": "train"}
        deployment = {"replicas": 0, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod_spec(1)}}
        api.call(DEPLOYMENTS, {"metadata": {"name": "train"}, "spec": deployment})

    def scale(self, replicas: int) -> None:
        say(f"scaling to {replicas} pods")
        self.api.call(f"{DEPLOYMENTS}/train", {"spec": {"replicas": replicas}}, "PATCH")

    def until_running(self, replicas: int) -> list[Object]:
        def running() -> list[Object] | None:
            pods: list[Object] = self.api.call(PODS)["items"]
            return pods if len(pods) == replicas and all(map(is_ready, pods)) else None

        return until(f"{replicas} pods run", running, TIMEOUT, interval=0.2)

    def grow(self, replicas: int) -> str:
        """Returns the machine that is created for the new pods."""
        before, began = running_machines(), time.time()
        self.scale(replicas)
        machine = min(until("a machine is created", lambda: running_machines() - before, TIMEOUT, interval=0.1))
        refusals = (at for at, _, it in self.pods.events if at > began and condition(it, "PodScheduled").get("reason") == "Unschedulable")
        self.reactions.append(time.time() - min(refusals))
        return machine

    def start_plugin(self, machine: str) -> None:
        directory = STATE / machine / "kubelet/device-plugins"
        until("the kubelet starts", directory.exists, TIMEOUT, interval=0.1)
        command = [self.python, "-B", str(Path(__file__).with_name("device_plugin.py")), str(directory), str(GPUS_PER_MACHINE)]
        self.plugins[machine] = subprocess.Popen(command, stdin=subprocess.PIPE, text=True)

    def set_healthy(self, machine: str, gpus: int) -> None:
        print(gpus, file=self.plugins[machine].stdin, flush=True)

    def check_drained(self, node: str) -> int:
        """Returns how many pods were evicted. Only a machine that still runs can report that a container has exited by itself."""
        last = until(f"the Node {node} is deleted", lambda: self.nodes.deleted().get(node), TIMEOUT)
        check(last["spec"].get("unschedulable") and "infrakit.io/drained" in last["metadata"]["annotations"], f"{node} was not drained")
        pods = {it["metadata"]["name"]: it for _, _, it in self.pods.events if it["spec"].get("nodeName") == node}
        check(pods and pods.keys() <= self.pods.deleted().keys(), f"pods are left on {node}")
        for name, pod in pods.items():
            state = pod["status"]["containerStatuses"][0]["state"]
            check(state.get("terminated", {}).get("reason") in ("Completed", "Error"), f"the pod {name} went with its machine: {state}")
            check(state["terminated"]["exitCode"] != 137, f"the pod {name} was killed")
        return sum(condition(it, "DisruptionTarget").get("reason") == "EvictionByEvictionAPI" for it in pods.values())


@contextmanager
def gpu_pool(cluster, **settings: object) -> Iterator[Pool]:
    """The settings are properties of the autoscaler."""
    workers = cluster.plain.split("\n---\n")[1]
    workers = replaced(replaced(workers, "name: workers", f"name: {POOL}"), "Size: 2", "{Min: 0, Max: 3}")
    declared = f"GPUs: {{Count: {GPUS_PER_MACHINE}, Model: a100}}\n          Capacity: {{CPU: 1, Memory: 1Gi}}"
    workers = replaced(workers, "KubeClusterID:", f"{declared}\n          KubeClusterID:")
    properties = {"Groups": [POOL], "Max": 3, "Workloads": True, "ScaleDownDelay": "5s", **settings}
    cluster.infrakit("apply", "-", text=f"{workers}\n---\nkind: autoscaler\nmetadata: {{name: {POOL}}}\nproperties: {json.dumps(properties)}\n")
    pool = Pool(cluster.api)
    try:
        yield pool
    except Failed:
        say(explanation(cluster) + why(cluster) + cluster.infrakit("events", "--last", "40"))
        raise
    finally:
        for plugin in pool.plugins.values():
            plugin.communicate(timeout=10)
        cluster.api.call(f"{DEPLOYMENTS}/train", method="DELETE")
        for kind in ("autoscaler", "group"):
            cluster.infrakit("delete", f"{kind}/{POOL}", "--yes", "--wait", timeout=TIMEOUT)


def autoscale(cluster) -> str:
    with gpu_pool(cluster) as pool:
        api = pool.api
        api.call(PODS, {"metadata": {"name": "too-large"}, "spec": pod_spec(GPUS_PER_MACHINE + 1)})
        until("the autoscaler names the pod that fits no machine", lambda: "default/too-large" in explanation(cluster), TIMEOUT)
        check(not running_machines(), "a machine was created for a pod that does not fit it")
        api.call(f"{PODS}/too-large", method="DELETE")

        began = time.monotonic()
        first = pool.grow(1)
        pool.start_plugin(first)
        pool.until_running(1)
        from_zero = time.monotonic() - began
        container = on({"id": first}, 'cat /proc/[0-9]*/environ 2>/dev/null | tr "\\0" "\\n"')
        check("NVIDIA_VISIBLE_DEVICES=gpu" in container, "the pod got no GPU")
        check(tags(first).get("infrakit.scarce") == "true", "the machine is not tagged as scarce")
        until("the member is ready", lambda: ready_members(cluster) == 1, TIMEOUT)

        say("one GPU fails")
        began = time.monotonic()
        pool.set_healthy(first, 1)
        until("`why` reports the GPU", lambda: "offers 1 of 2 GPUs" in why(cluster), TIMEOUT)
        until("the member is unhealthy", lambda: ready_members(cluster) == 0, TIMEOUT)
        noticed = time.monotonic() - began
        pool.set_healthy(first, 2)
        until("the member recovers", lambda: ready_members(cluster) == 1, TIMEOUT)
        check(running_machines() == {first}, "the failure of a GPU changed the pool before Healing.UnhealthyFor")

        second = pool.grow(3)
        nodes = [node_of(first), node_of(second)]
        until("the second Node is Ready", lambda: nodes[1] in api.nodes() and is_ready(api.nodes()[nodes[1]]), TIMEOUT)
        # Long enough for several health checks and decisions.
        time.sleep(5)
        check(ready_members(cluster) == 1, "a member is ready without its GPUs")
        check(running_machines() == {first, second}, "the pool changed while a machine waited for its GPUs")
        pool.start_plugin(second)
        pool.until_running(3)

        # A ReplicaSet removes a pod from the fuller Node. The autoscaler must then move one of the other two.
        pool.scale(2)
        until("one machine is left", lambda: len(running_machines()) == 1, TIMEOUT)
        pool.until_running(2)

        began = time.monotonic()
        pool.scale(0)
        until("no machine is left", lambda: not running_machines(), TIMEOUT, interval=0.5)
        to_zero = time.monotonic() - began
        evicted = sum(map(pool.check_drained, nodes))
        check(evicted == 1, f"{evicted} pods were evicted")
        check(len({it["metadata"]["name"] for _, _, it in pool.nodes.events}) == 5 + 2, "more machines joined than were needed")
    return (
        f"unschedulable pod to created machine {' and '.join(f'{it:.2f}' for it in pool.reactions)} s (bar: 2 s); "
        f"zero to a running GPU pod {from_zero:.0f} s; a failed GPU made its member unhealthy in {noticed:.0f} s; "
        f"back to zero {to_zero:.0f} s, with a ScaleDownDelay of 5 s; both machines were drained, and one running pod was evicted"
    )


def warm_pool(cluster) -> str:
    """A worker stays stopped until its Node is silent, while another machine has its slot."""
    with gpu_pool(cluster, WarmPool=1, Max=1) as pool:
        machine = min(until("a machine is created for the pool", running_machines, TIMEOUT, interval=0.5))
        api, node = pool.api, node_of(machine)
        pool.start_plugin(machine)
        until("the machine has stopped", lambda: machine not in running_machines(), TIMEOUT)

        # The autoscaler would start the stopped machine rather than create one, so the successor is only a Node. It counts as
        # Ready for some 50 s after each report, and the flavor looks for stale Nodes every 15 s.
        until("the Node is silent", lambda: condition(api.nodes()[node], "Ready")["status"] == "Unknown", TIMEOUT)
        labels = {key: api.nodes()[node]["metadata"]["labels"][key] for key in ("infrakit.io/group", "infrakit.io/slot")}
        for name, status in (("stale", "Unknown"), ("successor", "True")):
            conditions = [{"type": "Ready", "status": status}]
            api.call("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {"conditions": conditions}})
            # Times of creation are whole seconds.
            time.sleep(1.1)
        until("the flavor deletes a stale Node of the same slot", lambda: "stale" not in api.nodes(), TIMEOUT)
        api.call("/api/v1/nodes/successor", method="DELETE")

        began = time.monotonic()
        pool.scale(1)
        pods = pool.until_running(1)
        warm = time.monotonic() - began
        until("the member is ready again", lambda: ready_members(cluster) == 1, TIMEOUT)
        check(pods[0]["spec"]["nodeName"] == node and running_machines() == {machine}, "the pod runs on another machine")
        check(node not in pool.nodes.deleted(), "the Node of the stopped machine was deleted")
    return f"the stopped worker kept its Node; zero to a running GPU pod {warm:.0f} s from the warm pool"
