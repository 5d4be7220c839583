"""The trials of an autoscaled GPU pool, on a cluster with one control-plane machine. trials.py runs them."""

import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from http.client import HTTPException
from pathlib import Path

from demo import (
    ADDRESSES,
    CONTROL_PLANE,
    DEMO,
    NEW,
    Api,
    Failed,
    Object,
    check,
    infrakit,
    is_ready,
    machines,
    run,
    say,
    spec,
    stop,
    until,
)

POOL = "gpu"
GPU, GPUS_PER_MACHINE = "nvidia.com/gpu", 2
GRPCIO = "1.85.1"
PODS, DEPLOYMENTS = "/api/v1/namespaces/default/pods", "/apis/apps/v1/namespaces/default/deployments"
TIMEOUT = 240


def replaced(text: str, old: str, new: str) -> str:
    check(text.count(old) == 1, f"the demo's spec no longer has exactly one {old!r}")
    return text.replace(old, new)


def python_with_grpcio() -> str:
    venv = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), f"infrakit/python-grpcio-{GRPCIO}")
    if not (venv / "complete").exists():
        run(sys.executable, "-m", "venv", str(venv), timeout=300)
        run(str(venv / "bin/pip"), "install", "--quiet", f"grpcio=={GRPCIO}", timeout=600)
        (venv / "complete").touch()
    return str(venv / "bin/python")


def inspect(machine: str) -> Object:
    details: Object = json.loads(run("docker", "inspect", machine))[0]
    return details


def node_of(machine: str) -> str:
    return str(inspect(machine)["Config"]["Labels"]["infrakit.kubernetes.node"])


def seconds(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp).timestamp()


def running_machines() -> set[str]:
    return set(machines(POOL).values())


def ready_members() -> int:
    return next(int(it["ready"]) for it in json.loads(infrakit("group", "ls", "-o", "json"))["items"] if it["name"] == POOL)


def explanation() -> str:
    return infrakit("describe", f"autoscaler/{POOL}", codes=(0, 1, 2))


def pod_spec(gpus: int) -> Object:
    return {
        "containers": [{"name": "train", "image": "localhost/busybox:1", "resources": {"limits": {GPU: gpus}}}],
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
        self.api, self.python = api, python_with_grpcio()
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
        """Returns the machine that is created for the new pods. Docker's time of creation is just after the create call."""
        before, began = running_machines(), time.time()
        self.scale(replicas)
        machine = min(until("a machine is created", lambda: running_machines() - before, TIMEOUT, interval=0.5))
        refusals = (at for at, _, it in self.pods.events if at > began and condition(it, "PodScheduled").get("reason") == "Unschedulable")
        self.reactions.append(seconds(inspect(machine)["Created"]) - min(refusals))
        return machine

    def start_plugin(self, machine: str) -> None:
        volume = next(it["Source"] for it in inspect(machine)["Mounts"] if it["Destination"] == "/var/lib/kubelet")
        directory = Path(volume, "device-plugins")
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
def gpu_pool(**settings: object) -> Iterator[Pool]:
    """A new cluster. The settings are properties of the autoscaler."""
    control_plane, workers = spec(NEW).split("\n---\n")
    workers = replaced(replaced(workers, "name: workers", f"name: {POOL}"), "Size: 2", "{Min: 0, Max: 3}")
    declared = f"GPUs: {{Count: {GPUS_PER_MACHINE}, Model: a100}}\n          Capacity: {{CPU: 1, Memory: 1Gi}}"
    workers = replaced(workers, "Kubeadm:", f"{declared}\n          Kubeadm:")
    stop()
    with tempfile.NamedTemporaryFile("w") as file:
        print(replaced(control_plane, ", ".join(ADDRESSES), ADDRESSES[0]), file=file, flush=True)
        run(DEMO, "--file", file.name, timeout=1200)
    properties = {"Groups": [POOL], "Max": 3, "Workloads": True, "ScaleDownDelay": "5s", **settings}
    infrakit("apply", "-", text=f"{workers}\n---\nkind: autoscaler\nmetadata: {{name: {POOL}}}\nproperties: {json.dumps(properties)}\n")
    pool = Pool(Api(CONTROL_PLANE, ADDRESSES[:1]))
    try:
        yield pool
    except Failed:
        say(explanation() + infrakit("why", POOL, codes=(0, 1, 2)) + infrakit("events", "--last", "40"))
        raise
    finally:
        for plugin in pool.plugins.values():
            plugin.communicate(timeout=10)


def autoscale() -> str:
    with gpu_pool() as pool:
        api = pool.api
        api.call(PODS, {"metadata": {"name": "too-large"}, "spec": pod_spec(GPUS_PER_MACHINE + 1)})
        until("the autoscaler names the pod that fits no machine", lambda: "default/too-large" in explanation(), TIMEOUT)
        check(not running_machines(), "a machine was created for a pod that does not fit it")
        api.call(f"{PODS}/too-large", method="DELETE")

        began = time.monotonic()
        first = pool.grow(1)
        pool.start_plugin(first)
        pool.until_running(1)
        from_zero = time.monotonic() - began
        container = run("docker", "exec", first, "sh", "-c", 'cat /proc/[0-9]*/environ 2>/dev/null | tr "\\0" "\\n"')
        check("NVIDIA_VISIBLE_DEVICES=gpu" in container, "the pod got no GPU")
        check(inspect(first)["Config"]["Labels"].get("infrakit.scarce") == "true", "the machine is not tagged as scarce")
        until("the member is ready", lambda: ready_members() == 1, TIMEOUT)

        say("one GPU fails")
        began = time.monotonic()
        pool.set_healthy(first, 1)
        until("`why` reports the GPU", lambda: "offers 1 of 2 GPUs" in infrakit("why", POOL, codes=(0, 1, 2)), TIMEOUT)
        until("the member is unhealthy", lambda: ready_members() == 0, TIMEOUT)
        noticed = time.monotonic() - began
        pool.set_healthy(first, 2)
        until("the member recovers", lambda: ready_members() == 1, TIMEOUT)
        check(running_machines() == {first}, "the failure of a GPU changed the pool before Healing.UnhealthyFor")

        second = pool.grow(3)
        nodes = [node_of(first), node_of(second)]
        until("the second Node is Ready", lambda: nodes[1] in api.nodes() and is_ready(api.nodes()[nodes[1]]), TIMEOUT)
        # Long enough for several health checks and decisions.
        time.sleep(5)
        check(ready_members() == 1, "a member is ready without its GPUs")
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
        check(len({it["metadata"]["name"] for _, _, it in pool.nodes.events}) == 3, "more machines joined than were needed")
    return (
        f"unschedulable pod to created machine {' and '.join(f'{it:.2f}' for it in pool.reactions)} s (bar: 2 s); "
        f"zero to a running GPU pod {from_zero:.0f} s; a failed GPU made its member unhealthy in {noticed:.0f} s; "
        f"back to zero {to_zero:.0f} s, with a ScaleDownDelay of 5 s; both machines were drained, and one running pod was evicted"
    )


def warm_pool() -> str:
    """A worker stays stopped until its Node is silent, while another machine has its slot."""
    with gpu_pool(WarmPool=1, Max=1) as pool:
        machine = min(until("a machine is created for the pool", running_machines, TIMEOUT, interval=0.5))
        api, node = pool.api, node_of(machine)
        pool.start_plugin(machine)
        until("the machine has stopped", lambda: not inspect(machine)["State"]["Running"], TIMEOUT)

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
        until("the member is ready again", lambda: ready_members() == 1, TIMEOUT)
        check(pods[0]["spec"]["nodeName"] == node and running_machines() == {machine}, "the pod runs on another machine")
        check(node not in pool.nodes.deleted(), "the Node of the stopped machine was deleted")
    return f"the stopped worker kept its Node; zero to a running GPU pod {warm:.0f} s from the warm pool"
