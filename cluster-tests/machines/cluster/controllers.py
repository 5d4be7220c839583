"""Acts for the containers of ../cloud-stand-in, with their settings and their service accounts.

It initializes Nodes, deletes those of lost machines, and creates load balancers and volumes. It never updates or deletes those, and
attaches no volume.
"""

import json
import ssl
import threading
import time
import traceback
from contextlib import closing, suppress
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kubernetes_api import is_ready
from network_policies import enforce_policies
from support import check
from topology import BROKEN_CONTROLLER, CLUSTER_TAG, GROUP_TAG, INTERNET, STATE
from vendor_controllers import Service, require

TAINT, ZONE = "node.cloudprovider.kubernetes.io/uninitialized", "topology.kubernetes.io/zone"
# The seconds for which one report of a container counts, and the shortest pause between two passes.
REPORT_LIFETIME, INTERVAL = 15, 2
# In place of a leader election.
LEADER = threading.Lock()


def client(server, token):
    """Calls the API server on this machine."""
    tls = ssl.create_default_context(cafile=STATE / server.id / "upper/etc/kubernetes/pki/ca.crt")

    def call(path, method="GET", body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
        with closing(HTTPSConnection(server.private, 6443, timeout=10, source_address=(INTERNET, 0), context=tls)) as connection:
            connection.request(method, path if path.startswith("/") else f"/api/v1/{path}", body and json.dumps(body), headers)
            reply = connection.getresponse()
            document = json.load(reply)
        check(reply.status < 300, f"{method} {path}: {document.get('message')}")
        return document

    return call


def reconcile_node(kube, vendor, node):
    metadata, taints = node["metadata"], node["spec"].get("taints", [])
    path, others = f"nodes/{metadata['name']}", [it for it in taints if it["key"] != TAINT]
    if others == taints and is_ready(node):
        return
    if not (found := vendor.describe(node["spec"]["providerID"])):
        kube(path, "DELETE")
    elif others != taints:
        (zone, addresses), own = found, metadata["annotations"]["alpha.kubernetes.io/provided-node-ip"]
        require(own in addresses, f"the provider does not know the kubelet's address {own}")
        kube(
            path,
            "PATCH",
            {"metadata": {"resourceVersion": metadata["resourceVersion"], "labels": {ZONE: zone}}, "spec": {"taints": others}},
        )
        kube(f"{path}/status", "PATCH", {"status": {"addresses": [{"type": "InternalIP", "address": own}]}})


def run_controller(kube, vendor):
    vendor.check_settings()
    if BROKEN_CONTROLLER.exists():
        return
    # The simulated workers have no ID.
    nodes = [it for it in kube("nodes")["items"] if "providerID" in it["spec"]]
    for node in nodes:
        reconcile_node(kube, vendor, node)
    targets = [it for it in nodes if "node.kubernetes.io/exclude-from-external-load-balancers" not in it["metadata"]["labels"]]
    for it in kube("services")["items"]:
        if it["spec"]["type"] == "LoadBalancer" and not it["status"]["loadBalancer"]:
            metadata, port = it["metadata"], it["spec"]["ports"][0]
            is_nlb = metadata.get("annotations", {}).get("service.beta.kubernetes.io/aws-load-balancer-type") == "nlb"
            service = Service(metadata["uid"], "{namespace}/{name}".format(**metadata), port["port"], port["nodePort"], is_nlb)
            vendor.create_balancer(service, [node["spec"]["providerID"] for node in targets])
            status = {"loadBalancer": {"ingress": [{"hostname": f"{service.balancer_name}.test"}]}}
            kube("namespaces/{namespace}/services/{name}/status".format(**metadata), "PATCH", {"status": status})


def run_driver(kube, vendor):
    for claim in kube("persistentvolumeclaims")["items"]:
        metadata, spec = claim["metadata"], claim["spec"]
        name, annotations = f"pvc-{metadata['uid']}", metadata.get("annotations", {})
        is_wanted = annotations.get("volume.kubernetes.io/storage-provisioner") == vendor.DRIVER and "volumeName" not in spec
        if is_wanted and not kube(f"persistentvolumes?fieldSelector=metadata.name={name}")["items"]:
            zone = kube(f"nodes/{annotations['volume.kubernetes.io/selected-node']}")["metadata"]["labels"][ZONE]
            volume = {it: spec[it] for it in ("accessModes", "storageClassName")} | {
                "capacity": spec["resources"]["requests"],
                "claimRef": {it: metadata[it] for it in ("namespace", "name", "uid")},
                "csi": {"driver": vendor.DRIVER, "volumeHandle": vendor.create_volume(name, metadata["name"], zone)},
            }
            kube("persistentvolumes", "POST", {"metadata": {"name": name}, "spec": volume})


class Container(BaseHTTPRequestHandler):
    def do_POST(self):
        report, problem = {}, ""
        for line in self.rfile.read(int(self.headers["Content-Length"])).decode().splitlines():
            key, _, value = line.partition(" ")
            report.setdefault(key, []).append(value)
        try:
            if report["program"][0].endswith("cloud-controller-manager"):
                self.repeat(run_controller, report)
            elif report["argument"][0] in ("controller", "-controller"):
                self.repeat(run_driver, report)
            elif report["argument"][0] == "/bin/netpol":
                self.enforce(report)
            else:
                time.sleep(4 * REPORT_LIFETIME)
        except (KeyError, ValueError):
            problem = traceback.format_exc()
        except Exception:  # noqa: BLE001 # The real programs also retry when an API fails.
            traceback.print_exc(limit=-1)
            time.sleep(INTERVAL)
        with suppress(OSError):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(problem.encode())

    def enforce(self, report):
        with self.server.account.lock:
            servers = list(self.server.account.servers())
        own = next(it for it in servers if self.client_address[0] in (it.private, it.public))
        group = f"{own.tags.get(CLUSTER_TAG)}-control-plane"
        # A machine that is down must not be asked every time.
        control_plane = [it for it in servers if it.tags.get(GROUP_TAG) == group]
        kube = client(control_plane[int(time.monotonic()) % len(control_plane)], report["token"][0])
        for _ in range(3):
            enforce_policies(kube, own)
            time.sleep(REPORT_LIFETIME / 3)

    def repeat(self, action, report):
        account, end = self.server.account, time.monotonic() + REPORT_LIFETIME
        with account.lock:
            server = next(it for it in account.servers() if self.client_address[0] in (it.private, it.public))
            vendor = account.controller(server, report["argument"], dict(it.split("=", 1) for it in report["variable"]))
        kube = client(server, report["token"][0])
        while (began := time.monotonic()) < end:
            with LEADER:
                action(kube, vendor)
            # Listing hundreds of Nodes must not take much of the lab's CPU.
            time.sleep(min(INTERVAL + 10 * (time.monotonic() - began), REPORT_LIFETIME))


def start_controllers(account):
    server = ThreadingHTTPServer((INTERNET, 21002), Container)
    server.account = account
    threading.Thread(target=server.serve_forever, daemon=True).start()
