"""Drives and inspects the cluster of deploy/kubernetes-demo from the host."""

import base64
import json
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any, TypeVar

DEMO = str(Path(__file__).resolve().parents[2] / "deploy/kubernetes-demo")
ADDRESSES = ["10.214.0.11", "10.214.0.12", "10.214.0.13"]
CONTROL_PLANE, WORKERS = "control-plane", "workers"
OLD, NEW = "1.33.4", "1.34.3"

T = TypeVar("T")
Object = dict[str, Any]


class Failed(Exception):
    pass


def say(text: str) -> None:
    print(f"   {time.strftime('%T')} {text}", file=sys.stderr, flush=True)


def check(condition: object, what: str) -> None:
    if not condition:
        raise Failed(what)


def run(*command: str, text: str = "", timeout: float = 60, codes: Sequence[int] = (0,)) -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=timeout, check=False)
    check(done.returncode in codes, f"{' '.join(command)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout if done.returncode == 0 else done.stdout + done.stderr


def until(what: str, condition: Callable[[], T | None], timeout: float = 600, interval: float = 1) -> T:
    """Returns the first true result. A condition that fails is tried again."""
    deadline = time.monotonic() + timeout
    last: object = None
    while time.monotonic() < deadline:
        try:
            last = result = condition()
            if result:
                return result
        except (Failed, OSError, subprocess.TimeoutExpired) as error:
            last = error
        time.sleep(interval)
    raise Failed(f"timed out waiting until {what}: {last}")


def spec(version: str) -> str:
    return run(DEMO, "--spec", version, timeout=1800)


def stop() -> None:
    run(DEMO, "--stop", timeout=300)


def infrakit(*arguments: str, **options: Any) -> str:
    return run(DEMO, "--", "infrakit", *arguments, **options)


def machines(group: str) -> dict[str, str]:
    """The running containers of a group, by address."""
    labels = ["--filter=label=infrakit.demo=kubernetes-demo", f"--filter=label=infrakit.group={group}"]
    ids = run("docker", "ps", "--quiet", *labels).split()
    address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}} {{printf \"%.12s\" .Id}}"
    lines = run("docker", "inspect", "--format", address, *ids).splitlines() if ids else []
    return dict(line.split(" ") for line in lines)


def managers() -> Any:
    return json.loads(infrakit("node", "ls", "-o", "json"))["items"]


def leader() -> str:
    """The address of the InfraKit leader."""
    addresses: list[str] = [it["address"].split(":")[0] for it in managers() if it["role"] == "Leader"]
    check(addresses, "there is no leader")
    return addresses[0]


def etcdctl(address: str, *arguments: str) -> str:
    pki = "/etc/kubernetes/pki/etcd"
    keys = [f"--cacert={pki}/ca.crt", f"--cert={pki}/peer.crt", f"--key={pki}/peer.key"]
    return run("docker", "exec", machines(CONTROL_PLANE).get(address, "none"), "etcdctl", *keys, *arguments)


def etcd_members(address: str) -> tuple[int, list[str]]:
    """The cluster's ID and its voters, as one member sees them. This fails unless all members are healthy."""
    etcdctl(address, "endpoint", "health", "--cluster")
    listed = json.loads(etcdctl(address, "member", "list", "-w", "json"))
    return listed["header"]["cluster_id"], sorted(it.get("name", "") for it in listed["members"] if not it.get("isLearner"))


class Api:
    """The Kubernetes API, with credentials from `infrakit kubeconfig`. Like a load balancer, it moves on from a server that fails."""

    def __init__(self, group: str = WORKERS, addresses: Sequence[str] = ADDRESSES, cli: Callable[..., str] = infrakit) -> None:
        config = json.loads(until("a kubeconfig is issued", lambda: cli("kubeconfig", group, "--expires", "4h")))
        user = config["users"][0]["user"]
        self.tls = ssl.create_default_context(
            cadata=base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"]).decode()
        )
        with tempfile.NamedTemporaryFile() as file:
            file.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
            file.flush()
            self.tls.load_cert_chain(file.name)
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))
        self.addresses, self.current = addresses, 0

    def call(self, path: str, body: object = None, method: str | None = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body).encode()
        for _ in self.addresses:
            server = self.current
            request = urllib.request.Request(f"https://{self.addresses[server]}:6443{path}", data, {"Content-Type": kind}, method=method)
            try:
                with self.opener.open(request, timeout=3) as response:
                    return json.load(response)
            except (OSError, ValueError) as error:
                last, self.current = error, (server + 1) % len(self.addresses)
        raise Failed(f"{path}: {last}")

    def nodes(self) -> dict[str, Object]:
        return {it["metadata"]["name"]: it for it in self.call("/api/v1/nodes")["items"]}


def is_ready(item: Object) -> bool:
    conditions = item["status"].get("conditions", [])
    return "deletionTimestamp" not in item["metadata"] and any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)


def is_whole(api: Api) -> bool:
    """Exactly one cluster, with a Ready Node for each of 3 + 2 machines and no other Node, and three healthy etcd members."""
    groups = json.loads(infrakit("group", "ls", "-o", "json"))["items"]
    check([it["converged"] for it in groups] == [True, True], f"the groups have not converged: {[it['waiting'] for it in groups]}")
    nodes, control_plane, workers = api.nodes(), machines(CONTROL_PLANE), machines(WORKERS)
    check((len(control_plane), len(workers)) == (3, 2), f"the machines are {control_plane} and {workers}")
    addresses = sorted(it["status"]["addresses"][0]["address"] for it in nodes.values())
    check(addresses == sorted([*control_plane, *workers]) and all(map(is_ready, nodes.values())), f"the Nodes are {list(nodes)}")
    views = [etcd_members(it) for it in ADDRESSES]
    names = sorted(it for it in nodes if it.startswith(CONTROL_PLANE))
    check(all(it == (views[0][0], names) for it in views), f"the etcd members are {views}")
    return True


def until_whole(api: Api, timeout: float = 600) -> None:
    until("the cluster is whole", lambda: is_whole(api), timeout, interval=3)


@contextmanager
def repeating(action: Callable[[], object], interval: float) -> Iterator[None]:
    stopped = threading.Event()

    def loop() -> None:
        while not stopped.wait(interval):
            try:
                action()
            except Failed:
                pass

    thread = threading.Thread(target=loop)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


class Writer:
    """Creates ConfigMaps, and remembers which ones the API acknowledged, and when."""

    PATH = "/api/v1/namespaces/default/configmaps"

    def __init__(self, api: Api) -> None:
        self.api, self.times = api, [time.monotonic()]
        self.names: list[str] = []

    def write(self) -> None:
        self.names.append(self.api.call(self.PATH, {"metadata": {"generateName": "write-"}})["metadata"]["name"])
        self.times.append(time.monotonic())

    def longest_gap(self) -> float:
        times = [*self.times, time.monotonic()]
        return max(after - before for before, after in pairwise(times))

    def check_none_lost(self) -> None:
        stored = {it["metadata"]["name"] for it in self.api.call(self.PATH)["items"]}
        check(self.names and stored >= set(self.names), f"acknowledged writes were lost: {set(self.names) - stored}")
