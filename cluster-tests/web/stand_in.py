"""One loopback server that stands in for machines, a flavor with add-ons, a load balancer and Prometheus. Tests set its attributes."""

import itertools
import json
import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NAME = "stand-in"


def boot_tokens_in(user_data):
    return re.findall(r"^token=(\S+)", user_data, re.MULTILINE)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.reply(self.answer(self.rfile.read(int(self.headers["Content-Length"]))))

    def answer(self, body):
        with self.server.lock:
            return json.dumps(self.server.query() if self.path == "/api/v1/query" else self.server.call(json.loads(body))).encode()

    def reply(self, reply):
        self.send_response(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def log_message(self, *_):
        pass


class StandIn(ThreadingHTTPServer):
    request_queue_size = 128
    handler = Handler
    interfaces = ("Instance/0.6.1", "Start/0.1.0", "Flavor/0.1.1", "Scopes/0.1.0", "Balancer/0.1.0", "Workloads/0.1.0")

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.handler)
        self.url, self.lock, self.numbers = f"http://127.0.0.1:{self.server_port}", threading.Lock(), itertools.count(1)
        self.instances, self.routes, self.backends, self.user_data = {}, {}, {}, {}
        self.load, self.add_ons, self.unhealthy, self.balancer_error = 0, [], set(), None

    @property
    def boot_tokens(self):
        with self.lock:
            return boot_tokens_in("\n".join(self.user_data.values()))

    def machines(self):
        with self.lock:
            return [(it["ID"], it["Tags"], self.user_data[it["ID"]]) for it in self.instances.values()]

    def query(self):
        return {"status": "success", "data": {"resultType": "vector", "result": [] if self.load is None else [{"value": [0, str(self.load)]}]}}

    def call(self, request):
        method, reply = request["method"], {"jsonrpc": "2.0", "id": request["id"]}
        if self.balancer_error and method.startswith("Balancer."):
            return reply | {"error": {"code": -32000, "message": self.balancer_error}}
        return reply | {"result": self.result(method, request.get("params")) or {"OK": True}}

    def result(self, method, params):
        match method:
            case "Handshake.Hello":
                return {"Objects": {it: [{"Name": "."}] for it in self.interfaces}}
            case "Instance.Provision":
                number, spec = next(self.numbers), params["Spec"]
                address = f"127.0.{1 + number // 256}.{number % 256}"
                self.instances[f"vm-{number}"] = {"ID": f"vm-{number}", "Tags": spec["Tags"], "Properties": {"Addresses": [address]}}
                self.user_data[f"vm-{number}"] = spec.get("Init", "")
                return {"ID": f"vm-{number}"}
            case "Instance.DescribeInstances":
                return {"Descriptions": [it for it in self.instances.values() if (params.get("Tags") or {}).items() <= it["Tags"].items()]}
            case "Instance.Destroy":
                self.instances.pop(params["Instance"], None)
            case "Flavor.Prepare":
                return {"Spec": params["Spec"]}
            case "Flavor.Healthy":
                return {"Health": 1}
            case "Flavor.Workloads":
                return {"Template": {}, "Nodes": [], "Pending": [], "Services": []}
            case "Flavor.Scopes":
                return {"Scopes": [{"Name": f"{NAME}.scope", "Summary": {}}]}
            case "Flavor.Review":
                return {"Review": {"AddOns": self.add_ons}}
            case "Balancer.PutRoute":
                self.routes[params["Route"]["LoadBalancerPort"]] = params["Route"]
            case "Balancer.Register":
                self.backends |= {it["ID"]: it for it in params["Backends"]}
            case "Balancer.Deregister":
                self.backends = {name: it for name, it in self.backends.items() if name not in params["IDs"]}
            case "Balancer.Describe":
                backends = [it | {"State": "Unhealthy" if name in self.unhealthy else "Serving"} for name, it in self.backends.items()]
                return {"Routes": list(self.routes.values()), "Backends": dict.fromkeys(self.routes, backends), "ReportsDraining": True}
        return None


@contextmanager
def serving(cluster, *names, kind=StandIn):
    """Serves as the plugins with these names, or else as `NAME`."""
    with kind() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for name in names or [NAME]:
            (cluster.dir / f"plugins/{name}.listen").write_text(server.url.replace("http", "tcp"))
        # A cluster's file can name only a provider that is installed.
        (cluster.dir / f"infrakit-plugin-{NAME}").touch()
        cluster.environment["PATH"] += f":{cluster.dir}"
        try:
            yield server
        finally:
            server.shutdown()
