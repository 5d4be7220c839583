"""Adds a pool of simulated workers to a real Kubernetes control plane, under the provider's rate limit.

A simulated worker calls the boot service with the token in its user data, registers its Node with the certificate in its boot data, and
renews its lease. It downloads nothing, runs no pod, and does not wait for a cloud controller.
"""

import base64
import json
import re
import secrets
import ssl
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from http.client import HTTPException, HTTPSConnection

from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, KUBERNETES_VERSION
from support import Failed, check, say, until
from topology import SIMULATED_SIZE, SIMULATED_TYPE

# Requests per second, their burst, and the fields that make a pool simulated.
PROVIDERS = {"aws": (2, 5, {"Type": SIMULATED_TYPE}), "digitalocean": (5000 / 3600, 10, {"Properties": {"size": SIMULATED_SIZE}})}
BOOT_SECONDS, REPORT_INTERVAL, LEASE_INTERVAL = 60, 3, 20
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


class Client(HTTPSConnection):
    def __init__(self, address, authority, credential=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=authority)
        context.check_hostname = False
        if credential:
            with tempfile.NamedTemporaryFile("w", buffering=1) as file:
                file.write(credential)
                context.load_cert_chain(file.name)
        super().__init__(address, context=context, timeout=30)

    def attempt(self, path, body, method="POST"):
        kind = "application/apply-patch+yaml" if method == "PATCH" else "application/json"
        try:
            self.request(method, path, json.dumps(body), {"Content-Type": kind})
            reply = self.getresponse()
            text = reply.read()
        except (HTTPException, OSError) as error:
            self.close()
            raise Failed(error) from error
        # An attempt that timed out may have registered the Node.
        check(reply.status < 300 or b'"AlreadyExists"' in text, f"{reply.status} {text}")
        return text

    def call(self, path, body):
        return json.loads(until(f"{path} succeeds", lambda: self.attempt(path, body), 90))


def now():
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def node_of(script, address):
    registration = json.loads(re.search(r"/kubeadm.yaml' '(.*)", script)[1])["nodeRegistration"]
    flags = {it["name"]: it["value"] for it in registration["kubeletExtraArgs"]}
    labels = dict(it.split("=") for it in flags["node-labels"].split(",")) | {"infrakit.io/boot": "finished"}
    return {
        "metadata": {"name": registration["name"], "labels": labels},
        "spec": {"providerID": flags.get("provider-id"), "taints": registration["taints"]},
        "status": {
            "addresses": [{"type": "InternalIP", "address": address}],
            "capacity": {"cpu": "1", "memory": "1Gi", "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": now(), "lastTransitionTime": now()}],
            "nodeInfo": {"kubeletVersion": f"v{KUBERNETES_VERSION}"},
        },
    }


def simulate(address, user_data, api_server, stopped):
    booted_at = time.monotonic() + BOOT_SECONDS
    token, managers, authority = re.search(r"token=(\S+) managers='([^']+)' ca='([^']+)'", user_data).groups()
    manager, credential = Client(managers.split()[0], authority), {"token": token, "caller": secrets.token_hex(16)}
    script = json.loads(manager.call("/v1/rpc/Boots.Fetch", credential)["document"])["Script"]
    node = node_of(script, address)
    while time.monotonic() < booted_at:
        manager.call("/v1/rpc/Boots.Report", {"credential": credential, "step": "install Kubernetes"})
        if stopped.wait(min(REPORT_INTERVAL, booted_at - time.monotonic())):
            return
    pem = {name: base64.b64decode(value).decode() for name, value in re.findall(r'"([a-z-]+)-data":"([^"]+)"', script)}
    api = Client(api_server, pem["certificate-authority"], f"{pem['client-certificate']}\n{pem['client-key']}\n")
    api.call("/api/v1/nodes", node)
    manager.call("/v1/rpc/Boots.Report", {"credential": credential, "finished": True})
    manager.close()
    name = node["metadata"]["name"]
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name}}
    while not stopped.wait(LEASE_INTERVAL):
        lease["spec"] = {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": now()}
        with suppress(Failed):
            api.attempt(f"{LEASES}/{name}?fieldManager=kubelet", lease, "PATCH")


def many_workers(cluster, size=500):
    check(cluster.provider in PROVIDERS and cluster.is_kubernetes, "this trial needs kubernetes, on aws or digitalocean")
    rate, burst, fields = PROVIDERS[cluster.provider]
    cluster.ensure()
    spec, earlier, workers, stopped = cluster.read(), len(ACCOUNT.simulated(0)), [], threading.Event()
    spec["Workers"]["simulated"] = {"Size": size, **fields, "Taints": ["simulated=true:NoSchedule"]}
    cluster.write(spec)
    api_server = f"{cluster.servers(CONTROL_PLANE)[0]['private']}:6443"
    ACCOUNT.limit_rate(rate, burst)
    began = time.monotonic()
    # `apply --wait` would also wait for the add-ons' pods, which a simulated Node does not run.
    script = f"infrakit apply {cluster.file} && exec infrakit -H {cluster.name} rollout status {cluster.name}-simulated --wait --timeout=30m"
    with ThreadPoolExecutor(2 * size) as pool, LAPTOP.running("sh", "-c", script) as command:
        try:
            while command.poll() is None:
                workers += [pool.submit(simulate, *it, api_server, stopped) for it in ACCOUNT.simulated(earlier + len(workers))]
                for failed in (it for it in workers if it.done()):
                    failed.result()
                time.sleep(0.2)
            seconds, requests = time.monotonic() - began, ACCOUNT.request_counts()
            command.output()
            ready = sum(it.endswith("=ready") for it in cluster.nodes(LAPTOP)) - len(cluster.servers())
            check(len(workers) == ready == size, f"{len(workers)} workers were created, and {ready} are Ready")
        finally:
            stopped.set()
            ACCOUNT.limit_rate(None, 0)
    least = max(size - burst, 0) / rate + BOOT_SECONDS
    result = f"{size} ready after {seconds:.0f} s; the rate limit and one boot allow {least:.0f} s: {seconds / least:.2f} times; {requests}"
    say(result)
    cluster.delete()
    return result
