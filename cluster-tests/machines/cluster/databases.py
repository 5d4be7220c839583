"""Databases on the machines' own disks, and the rule that every trial checks.

An acknowledged row disappears only if the provider has lost its machine, or if the trial has given the database up. A database
never continues on a second volume. The check reads the disks directly, so it also works while a machine is unreachable.
"""

import json
import secrets
from contextlib import suppress
from dataclasses import asdict, dataclass
from subprocess import TimeoutExpired

from account import ACCOUNT
from acknowledgements import PORT, acknowledged
from running import on
from support import Failed, until
from topology import INTERNET, STATE

IMAGE = "busybox:1.37"
# The random part tells two rows with the same number apart.
APPEND = f"""touch /data/rows
while :; do
    count=`wc -l </data/rows`
    row="`expr $count + 1` $RANDOM$RANDOM"
    echo "$row" >>/data/rows && echo "$0 $row" | nc -w 2 {INTERNET} {PORT}
    sleep 2
done"""


class DataLost(Exception):
    """Not a `Failed`, because `until` must not try again."""


@dataclass
class Database:
    # Also the name of its volume. It is unique, because a host may keep the volumes of an earlier cluster.
    name: str
    # The ID of the machine with its volume.
    server: str

    def copies(self):
        """The rows on each disk that has some."""
        found = {}
        for pattern in (f"i-*/docker/volumes/{self.name}/_data/rows", f"i-*/upper/srv/{self.name}/rows"):
            for path in STATE.glob(pattern):
                with suppress(FileNotFoundError):
                    found[path.relative_to(STATE).parts[0]] = path.read_text().splitlines()
        return found

    def check(self):
        """Returns the number of acknowledged rows."""
        rows = acknowledged(self.name)
        copies = self.copies()
        numbers = {it.split()[0] for it in rows}
        if missing := set(rows) - set(copies.get(self.server, [])):
            raise DataLost(f"{self.server} lacks {len(missing)} of {len(rows)} acknowledged rows of {self.name}; copies: {list(copies)}")
        if len(copies) > 1 or len(numbers) < len(rows):
            raise DataLost(f"{self.name} has forked: {len(rows) - len(numbers)} row numbers were used twice; copies: {list(copies)}")
        return len(rows)

    def until_serving(self, timeout=300):
        before = len(acknowledged(self.name))
        until(f"{self.name} acknowledges a row", lambda: self.check() > before, timeout)


def kubernetes_objects(name, node):
    """As local-path and OpenEBS LocalPV create them."""
    storage = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local"}
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    volume = storage | {
        "capacity": {"storage": "1Gi"},
        "local": {"path": f"/srv/{name}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
    }
    claim = storage | {"volumeName": name, "resources": {"requests": {"storage": "1Gi"}}}
    mounts = [{"name": "data", "mountPath": "/data"}]
    pod = {
        "hostNetwork": True,
        "terminationGracePeriodSeconds": 1,
        "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        "containers": [{"name": "database", "image": IMAGE, "command": ["sh", "-c", APPEND, name], "volumeMounts": mounts}],
    }
    stateful_set = {"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}}
    kinds = [("v1", "PersistentVolume", volume), ("v1", "PersistentVolumeClaim", claim), ("apps/v1", "StatefulSet", stateful_set)]
    items = [{"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec} for version, kind, spec in kinds]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


class Databases:
    """The databases of one cluster, by their role."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.path = STATE / f"databases-{cluster.name}.json"

    def all(self):
        if not self.path.exists():
            return {}
        lost = ACCOUNT.lost()
        return {role: Database(**it) for role, it in json.loads(self.path.read_text()).items() if it["server"] not in lost}

    def __getitem__(self, role):
        return self.all()[role]

    def save(self, databases):
        self.path.write_text(json.dumps({role: asdict(it) for role, it in databases.items()}))

    def ensure(self, role, server):
        """Unless the database exists, starts it pinned to this machine."""
        if role not in self.all():
            database = Database(f"{role}-{secrets.token_hex(2)}", server["id"])
            self.pin(database, server)
            database.until_serving()
            self.save(self.all() | {role: database})

    def pin(self, database, server):
        """Starts the database on the machine's node. That is also what an operator does after the machine has joined afresh."""
        client, name = self.cluster.client, database.name
        node = self.cluster.node(server)
        if self.cluster.is_kubernetes:
            on(server, f"mkdir -p /srv/{name}")
            client("delete", "--ignore-not-found", "statefulset,pvc,pv", name, timeout=180)
            client("create", "--validate=false", "--filename=-", text=kubernetes_objects(name, node))
            return
        client("node", "update", f"--label-add={name}=true", node)
        if not client("service", "ls", "--quiet", f"--filter=name={name}"):
            self.create_service(name, f"--constraint=node.labels.{name}==true")

    def create_service(self, name, *options):
        mount = f"--mount=source={name},target=/data"
        common = ("--detach", f"--name={name}", "--no-resolve-image", "--stop-signal=KILL", mount)
        self.cluster.client("service", "create", *common, *options, IMAGE, "sh", "-c", APPEND, name)

    def start_unpinned(self, role):
        """Swarm chooses the machine, and may start the service on any other with an empty volume."""
        database = Database(f"{role}-{secrets.token_hex(2)}", "")
        self.create_service(database.name)
        until(f"{database.name} acknowledges a row", lambda: acknowledged(database.name), 300)
        [database.server] = database.copies()
        self.save(self.all() | {role: database})

    def give_up(self, *roles):
        """The trial consents to the loss of these databases, or of all. Their rows must exist until now."""
        self.check()
        # A rollout waits for a service that has lost its machine.
        for it in (it for role, it in self.all().items() if not roles or role in roles):
            stop = ("scale", "--replicas=0", f"statefulset/{it.name}") if self.cluster.is_kubernetes else ("service", "scale", "--detach", f"{it.name}=0")
            with suppress(Failed, TimeoutExpired):
                self.cluster.client(*stop, timeout=20)
        self.save({role: it for role, it in self.all().items() if roles and role not in roles})

    def forget(self):
        self.path.unlink(missing_ok=True)

    def check(self):
        return sum(it.check() for it in self.all().values())

    def until_serving(self):
        for it in self.all().values():
            it.until_serving()
        return self.check()
