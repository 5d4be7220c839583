"""A cluster whose machines are simulated. The real Swarm flavor reads its workloads from a stand-in for Docker's API."""

import http.client
import json
import socket
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

from cluster_operator import Operator, new_key
from lab import Cluster, is_listening, until
from pool_changes import CONTROL_PLANE, WITHOUT_MANAGERS, Pools
from stand_in import NAME, Handler, StandIn, serving

LONG_AGO = "2020-01-01T00:00:00.000000000Z"
TIMES = {"Version": {"Index": 10}, "CreatedAt": LONG_AGO, "UpdatedAt": LONG_AGO}
REPLICAS = 10
ERROR = "task: non-zero exit (1) <b>"


class DockerHandler(Handler):
    def do_GET(self):
        self.reply(self.server.documents[urlsplit(self.path).path.rsplit("/", 1)[1]])

    def handle(self):
        # The flavor, or the manager, may be killed during a call.
        with suppress(ConnectionError):
            super().handle()

    def answer(self, body):
        if b'"Flavor.Workloads"' not in body:
            return super().answer(body)
        request = json.loads(body)
        [child] = [it for it in request["params"]["Properties"] if it["Plugin"].startswith("swarm/")]
        request["params"] |= {"Type": child["Plugin"].removeprefix("swarm/"), "Properties": child["Properties"]}
        plugin = http.client.HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as plugin.sock:
            plugin.sock.connect(str(self.server.flavor))
            plugin.request("POST", "/", json.dumps(request), {"Content-Type": "application/json"})
            return plugin.getresponse().read()


def node(machine):
    is_manager, [address] = machine["Tags"]["infrakit.group"] == CONTROL_PLANE, machine["Properties"]["Addresses"]
    description = {
        "Hostname": machine["ID"],
        "Platform": {"Architecture": "x86_64", "OS": "linux"},
        "Resources": {"NanoCPUs": 8 * 10**9, "MemoryBytes": 32 << 30},
        "Engine": {"EngineVersion": "28.5.1", "Plugins": [{"Type": "Log", "Name": f"driver-{n}"} for n in range(15)]},
        "TLSInfo": {"TrustRoot": "A" * 600, "CertIssuerSubject": "B" * 30, "CertIssuerPublicKey": "C" * 120},
    }
    return TIMES | {
        "ID": machine["ID"],
        "Spec": {"Labels": {"disk": "ssd"}, "Role": "manager" if is_manager else "worker", "Availability": "active"},
        "Description": description,
        "Status": {"State": "ready", "Addr": address},
        "ManagerStatus": {"Reachability": "reachable", "Addr": f"{address}:2377"} if is_manager else None,
    }


def template(name):
    container = {"Image": f"example.org/{name}:1@sha256:{'0' * 64}", "Env": [f"SETTING_{n}=value" for n in range(10)], "Isolation": "default"}
    return {"ContainerSpec": container, "Resources": {"Reservations": {"NanoCPUs": 10**8, "MemoryBytes": 1 << 28}}, "Placement": {}}


class SimulatedSwarm(StandIn):
    handler = DockerHandler

    def __init__(self):
        super().__init__()
        self.flavor, self.documents = None, {"version": b'{"ApiVersion": "1.51"}'}
        self.schedule(0)

    def result(self, method, params):
        result = super().result(method, params)
        if method == "Instance.Provision":
            self.instances[result["ID"]]["Tags"]["infrakit.swarm.node"] = result["ID"]
        return result

    def schedule(self, services, failing=()):
        """Spreads the tasks of `app-0`, `app-1` and so on over the machines. The services in `failing` run none."""
        with self.lock:
            nodes = [node(it) for it in self.instances.values()]
        names = [f"app-{n}" for n in range(services)]

        def task(number):
            name = names[number // REPLICAS]
            status = {"State": "failed", "Err": ERROR} if name in failing else {"State": "running", "ContainerStatus": {"ContainerID": "c" * 64}}
            place = {"ID": f"task-{number}", "ServiceID": name, "Slot": number % REPLICAS + 1, "NodeID": nodes[number % len(nodes)]["ID"]}
            return TIMES | place | {"Spec": template(name), "DesiredState": "running", "Status": status | {"Timestamp": LONG_AGO}}

        specs = [{"Name": it, "TaskTemplate": template(it), "Mode": {"Replicated": {"Replicas": REPLICAS}}} for it in names]
        lists = {
            "nodes": nodes,
            "services": [TIMES | {"ID": it["Name"], "Spec": it} for it in specs],
            "tasks": [task(n) for n in range(services * REPLICAS)],
        }
        self.documents |= {name: json.dumps(it).encode() for name, it in lists.items()}


@contextmanager
def running_swarm(workers, services, **fields):
    """Yields the `Operator` and the `SimulatedSwarm`."""
    with Cluster(1) as managers, serving(managers, NAME, "combo", kind=SimulatedSwarm) as swarm:
        swarm.flavor = managers.dir / "plugins/swarm"
        managers.start("swarm", "plugin", "start", "swarm", "--set", f"host={swarm.url.replace('http', 'tcp')}")
        until("the flavor listens", lambda: is_listening(swarm.flavor))
        properties = {
            "Swarm": {},
            "Provider": {"Plugin": NAME, "Properties": {"size": "small"}},
            "ControlPlane": {"Size": 3} | WITHOUT_MANAGERS,
            "Workers": {"general": {"Size": workers}},
            "Access": {"SSHKey": new_key(managers.dir / "key")},
            "Backups": "none",
        }
        operator = Operator(managers, properties | fields)
        operator.create()
        Pools(operator, swarm.machines).settled()
        swarm.schedule(services)
        until("the managers see the services", lambda: len(json.loads(managers.run("-o", "json", "get", "services"))["items"]) == services)
        yield operator, swarm
        assert managers.panics() == []
