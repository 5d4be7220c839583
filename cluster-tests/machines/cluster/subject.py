"""The cluster under test, as its operator and its provider see it. All state is in the lab, so trials can continue on a kept cluster."""

import copy
import json
import time
from contextlib import contextmanager
from dataclasses import dataclass

import yaml
from account import ACCOUNT
from databases import Databases
from laptops import KEY, LAPTOP, OTHER_LAPTOP
from running import CONTROL_PLANE, POOL, RunningCluster, on
from support import check, repeating, until
from topology import CLUSTER_TAG, GROUP_TAG, STATE

KUBERNETES_VERSION = "1.34.3"
# The role of the database on a worker.
ORDERS = "orders"


def kubernetes(version):
    """The lab's builds have other checksums than the official ones, and it has only the nearest release of containerd."""
    files = sorted(STATE.parent.glob(f"www/release/v{version}/bin/linux/amd64/*.sha256"))
    checksums = {f"{version}/amd64/{it.stem}": it.read_text() for it in files}
    runtime = json.loads((STATE.parent / "www/runtime.json").read_text())
    return {"Version": version, "Properties": {"Install": {"Checksums": checksums, "Runtime": runtime}}}


def as_text(name, properties):
    """In the style of the manual: one line for each field, pool and host."""

    def flow(value):
        return yaml.safe_dump([value], default_flow_style=True, sort_keys=False, width=10_000)[1:-2]

    lines = ["kind: cluster", f"metadata: {{name: {name}}}", "properties:"]
    for key, value in properties.items():
        if value and (key == "Workers" or "Hosts" in value):
            lines += [f"  {key}:", *(f"    {field}: {flow(it)}" for field, it in value.items() if field != "Hosts")]
            lines += ["    Hosts:", *(f"      - {flow(it)}" for it in value["Hosts"])] if "Hosts" in value else []
        else:
            lines.append(f"  {key}: {flow(value)}")
    return "\n".join(lines) + "\n"


def changed(spec, *path, **fields):
    spec = copy.deepcopy(spec)
    section = spec
    for key in path:
        section = section[key]
    section.update(fields)
    return spec


def with_new_machines(spec, *path):
    """A change of the boot's environment replaces the pool's machines."""
    return changed(spec, *path, Flavor={"BootService": {"Environment": {"ROUND": f"r{time.time_ns()}"}}})


@dataclass
class Cluster(RunningCluster):
    provider: str
    flavor: str
    managers: int
    workers: int
    has_load_balancer: bool = False
    name: str = "prod"
    network: str | None = None

    def __post_init__(self):
        self.file, self.is_kubernetes = f"{self.name}.yaml", self.flavor == "kubernetes"
        # The provider's own. On `ssh`, each machine filters the cluster's ports.
        self.has_firewall = self.provider != "ssh"
        self.creates_network = self.provider in ("aws", "hetzner")
        self.sources = [LAPTOP.range] + ["0.0.0.0/0"] * (self.has_load_balancer and self.provider == "hetzner")
        self.creation = ("infrakit", "cluster", "create", self.file, "--yes")
        self.deletion = ("infrakit", "cluster", "delete", self.file, "--yes")
        self.account_before = STATE / f"account-before-{self.name}.json"
        self.databases = Databases(self)

    def read(self):
        return yaml.safe_load((LAPTOP.home / self.file).read_text())["properties"]

    def write(self, properties):
        for laptop in (LAPTOP, OTHER_LAPTOP):
            (laptop.home / self.file).write_text(as_text(self.name, properties))

    def hosts(self, count):
        hosts = [ACCOUNT.host(f"{self.name}-{it}") for it in range(count)]
        addresses = [it["address"] for it in hosts]
        until("the hosts have booted", lambda: LAPTOP.run("ssh-keyscan", "-t", "ed25519", *addresses).count("ssh-ed25519") == count)
        return hosts

    def init(self):
        """Writes the file, and records the account. Returns the number of lines before or after the edits, whichever is larger."""
        path = LAPTOP.home / self.file
        path.unlink(missing_ok=True)
        options = [f"--provider={self.provider}", f"--flavor={self.flavor}", f"--ssh-key={KEY}.pub"]
        LAPTOP.run("infrakit", "cluster", "init", self.file, *options, *(f"--from={it}" for it in self.sources))
        lines, spec = path.read_text().count("\n"), self.read()
        # On a Sunday morning, the window would disturb every trial.
        del spec["Maintenance"]
        spec["ControlPlane"] |= {"Size": self.managers} | ({"LoadBalancer": True} if self.has_load_balancer else {})
        spec["Workers"] = {POOL: spec["Workers"][POOL] | {"Size": self.workers}} if self.workers else {}
        if self.is_kubernetes:
            spec["Kubernetes"] |= kubernetes(KUBERNETES_VERSION)
        if self.provider == "aws":
            spec["Provider"]["Location"] = "us-east-1"
        elif self.provider == "ssh":
            spec["Provider"] |= {"Files": {"key-file": KEY}, "Hosts": self.hosts(self.managers + self.workers)}
        if self.network and self.creates_network:
            spec["Provider"]["Network"] = self.network
        self.write(spec)
        if not self.exists():
            self.account_before.write_text(json.dumps(ACCOUNT.inventory()))
        return max(lines, path.read_text().count("\n"))

    def exists(self):
        """Whether a creation has begun, and no deletion has been verified since."""
        return self.account_before.exists()

    def create(self):
        began = time.monotonic()
        LAPTOP.show(*self.creation)
        seconds = time.monotonic() - began
        self.check_whole()
        return seconds

    def ensure_created(self):
        if not self.exists():
            self.init()
            self.create()

    def ensure(self):
        self.ensure_created()
        self.ensure_database()

    def ensure_database(self):
        """It runs in the highest slot, which scale-in would otherwise remove first."""
        workers = self.servers(POOL)
        if workers and ORDERS not in self.databases.all():
            self.databases.ensure(ORDERS, max(workers, key=self.member))

    def delete(self):
        if self.exists():
            self.databases.give_up()
            LAPTOP.show(*self.deletion)
            self.check_gone()

    def check_gone(self):
        before = json.loads(self.account_before.read_text())
        # A manager that has survived would create something again.
        for pause in (0.5, 3):
            time.sleep(pause)
            check((now := ACCOUNT.inventory()) == before, f"the account had {before}, and now has {now}")
        self.account_before.unlink()
        self.databases.forget()

    def servers(self, pool=None):
        own = [it for it in ACCOUNT.servers() if it["tags"].get(CLUSTER_TAG) == self.name]
        return [it for it in own if not pool or it["tags"].get(GROUP_TAG) == self.group(pool)]

    def group(self, pool):
        return f"{self.name}-{pool}"

    def terminate(self, server):
        ACCOUNT.lose(server["id"])

    def reboot(self, server):
        ACCOUNT.reboot(server["id"])

    def identities(self, pool=None):
        """A host keeps its ID when it is claimed again, but gets another token."""
        return {(it["id"], it["tags"].get("infrakit.intent")) for it in self.servers(pool)}

    def client(self, *arguments, laptop=LAPTOP, **options):
        return laptop.run("kubectl" if self.is_kubernetes else "docker", "--context", self.name, *arguments, **options)

    def infrakit(self, *arguments, laptop=LAPTOP, **options):
        return laptop.run("infrakit", "--host", self.name, *arguments, **options)

    def member(self, server):
        """The name of the machine's member, such as prod-general/0."""
        group = server["tags"][GROUP_TAG]
        members = self.query("group", "describe", group)["slots"]
        slots = [it["slot"] for it in members if {server["private"], server["public"]} & set(it["addresses"])]
        check(slots, f"{server['private']} is not among {members}")
        return f"{group}/{slots[0]}"

    def node(self, server):
        """The name or ID of the machine's node."""
        if not self.is_kubernetes:
            return on(server, "docker info --format {{.Swarm.NodeID}}").strip()
        fields = '{.status.addresses[?(@.type=="InternalIP")].address}={.metadata.name}'
        listed = self.client("get", "nodes", "-o", f"jsonpath={{range .items[*]}}{fields} {{end}}")
        return dict(it.split("=") for it in listed.split())[server["private"]]

    def nodes(self, laptop):
        if self.is_kubernetes:
            fields = '{.status.addresses[?(@.type=="InternalIP")].address}={.status.conditions[?(@.type=="Ready")].status}'
            listed = self.client("get", "nodes", "-o", f"jsonpath={{range .items[*]}}{fields} {{end}}", laptop=laptop)
            return listed.replace("=True", "=ready").split()
        ids = self.client("node", "ls", "--quiet", laptop=laptop).split()
        address = '{{if .ManagerStatus}}{{index (split .ManagerStatus.Addr ":") 0}}{{else}}{{.Status.Addr}}{{end}}'
        return self.client("node", "inspect", "--format", address + "={{.Status.State}}", *ids, laptop=laptop).split()

    def check_whole(self, laptop=LAPTOP):
        """The provider has exactly the file's machines, and they are the ready nodes of one cluster, at their private addresses."""
        self.databases.check()
        spec, servers = self.read(), self.servers()
        wanted = sum(it.get("Size", it.get("Min")) for it in (spec["ControlPlane"], *spec["Workers"].values()))
        check(len(servers) == wanted, f"the provider has {len(servers)} machines instead of {wanted}")
        nodes, expected = sorted(self.nodes(laptop)), sorted(f"{it['private']}=ready" for it in servers)
        check(nodes == expected, f"the nodes are {nodes} instead of {expected}")
        group = json.loads(self.infrakit("group", "describe", self.group(CONTROL_PLANE), "-o", "json", laptop=laptop))
        check(group["ready"] == group["desired"], f"the control plane is not ready: {group['waits']}")
        return True

    def apply(self, spec, *options):
        self.write(spec)
        output = LAPTOP.show("infrakit", "apply", self.file, "--yes", "--wait", "--timeout=25m", *options)
        self.databases.check()
        return output

    def submit(self, spec, *options, **run_options):
        self.write(spec)
        return LAPTOP.run("infrakit", "apply", self.file, "--yes", *options, **run_options)

    @contextmanager
    def undisturbed(self):
        """No machine may be replaced, and no request to the orchestrator may fail. Yields the answers."""
        machines = self.identities()
        request = ("get", "nodes") if self.is_kubernetes else ("node", "ls")
        answers = []

        def ask():
            answers.append("timed out")
            answers[-1] = self.client(*request, codes=range(256))

        with repeating(ask, 0.5):
            yield answers
        failed = [it for it in answers if " Ready " not in it]
        check(answers and not failed and self.identities() == machines, f"a machine was replaced, or requests failed: {failed}")

    @contextmanager
    def patched(self, *path, **fields):
        """The fields must replace no machine."""
        original = self.read()
        self.apply(changed(original, *path, **fields))
        try:
            yield
        finally:
            self.submit(original)

    def healing_quickly(self, *path, unhealthy_for=45):
        """Only while it is needed, because a busy host makes members unhealthy too."""
        return self.patched(*path, Healing={"UnhealthyFor": f"{unhealthy_for}s", "CheckEvery": "3s"})

    def stopping_first(self):
        """A control-plane machine is destroyed before its successor is created, which leaves the quorum no spare voter."""
        return self.patched("ControlPlane", Updating={"MaxSurge": 0, "MaxUnavailable": 1})
