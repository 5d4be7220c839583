"""Sends the most expensive requests that the limits allow, twelve at once: `deploy/bench overload [PART...]`.

Each part gets a new cluster. A request passes if it is answered or refused without a server error, no manager has used more than
1 GiB, there was no election, and a member that was lost at the same time is replaced.
"""

import json
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import requests
from lab import Cluster, free_address, group, until

CLIENTS, CAP_MIB, MEMBERS = 12, 1024, 100_000
LOOP = "{{ range until 300 }}{{ range until 300 }}{{ end }}{{ end }}"
failed = []


def compact(value):
    return json.dumps(value, separators=(",", ":"))


class Load:
    def __init__(self, cluster):
        self.cluster = cluster
        self.clients = [cluster.client(token=cluster.token("admin", "--name", f"u{n}")["token"]) for n in range(CLIENTS)]
        cluster.apply(group("canary", 1, Instance={"Plugin": "simulator/net"}))

    @property
    def managers(self):
        return [Path(f"/proc/{self.cluster.processes[it].pid}") for it in self.cluster.addresses]

    def mib(self, field):
        return [int(re.search(rf"{field}:\s*(\d+)", (it / "status").read_text())[1]) / 1024 for it in self.managers]

    def reset_peaks(self):
        for it in self.managers:
            (it / "clear_refs").write_text("5")

    def canary(self):
        return self.cluster.json("group", "describe", "canary")["slots"][0].get("instance")

    def seconds_to_heal(self, calls):
        """Loses a member when the calls are well under way."""
        lost = until("there is a member", self.canary)
        wait(calls, timeout=2)
        self.cluster.run("instance", "destroy", "simulator/net", lost, "--yes")
        began = time.monotonic()
        until("the lost member is replaced", lambda: self.canary() not in (lost, None, ""), pause=0.3)
        return time.monotonic() - began

    def send(self, what, method, **body):
        def call(client):
            with client.post(f"/v1/rpc/{method}", data=data, headers={"Content-Type": "application/json"}, stream=True) as reply:
                if reply.status_code != 200:
                    return f"{reply.status_code} {compact(reply.json())[:160]}"
                for chunk in reply.iter_content(1 << 20):
                    if "Watch" in method and b"}\n" in chunk:
                        break
                return "200"

        data = compact(body)
        self.measure(f"{method}: {what}", call)

    def measure(self, what, call):
        term = self.cluster.json("status")["term"]
        self.reset_peaks()
        began = time.monotonic()
        with ThreadPoolExecutor(CLIENTS + 1) as pool:
            calls = [pool.submit(call, it) for it in self.clients]
            healing = pool.submit(self.seconds_to_heal, calls)
            replies = Counter(it.result() for it in calls)
            seconds = time.monotonic() - began
        peak, elections = max(self.mib("VmHWM")), self.cluster.json("status")["term"] - term
        if peak > CAP_MIB or elections or any(it.startswith("5") for it in replies):
            failed.append(what)
        print(f"| {what} | {peak:.0f} | {elections} | {seconds:.1f} | {healing.result():.1f} | {dict(replies)} |", flush=True)


def groups(count, properties, size=0):
    parts = {"instance": {"plugin": "simulator/compute", "properties": compact(properties)}, "flavor": {"plugin": "vanilla", "properties": "{}"}}
    return [{"spec": {"id": f"g{n}", "size": size} | parts} for n in range(count)]


def objects(kind, count, properties):
    return [{"name": f"{kind}/o{n}", "properties": compact(properties)} for n in range(count)]


def wide(item, key="k", depth=0):
    """Nearly 512 KiB of small values."""
    value = [item] * ((500_000 - len(key)) // (len(compact(item)) + 1))
    for _ in range(depth):
        value = {"a": value}
    return {key: value}


def plans(load):
    load.send("the largest groups", "Groups.Plan", items=groups(100, {}, MEMBERS))
    load.send("15,000 groups", "Groups.Plan", items=groups(15_000, {}, 1))
    load.send("16 MiB of small maps", "Groups.Plan", items=groups(24, wide({"": 0})))
    load.send("a long key above many values", "SpecFiles.Plan", text=compact(json.loads(group("g", 0, wide(0, "k" * 250_000)))))
    load.send("one object of 12 MiB", "Objects.Plan", objects=objects("pool", 1, [wide({"": 0})] * 24))
    script = {"plugin": "vanilla", "properties": compact({"InitScriptTemplateURL": "str://{{ repeat 15000000 `x` }}"})}
    load.send("scripts of 15 MB", "Groups.Plan", items=[{"spec": it["spec"] | {"flavor": script}} for it in groups(8, {})])
    aliases = "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(9))
    load.send("nested aliases", "SpecFiles.Plan", text="a0: &a0 x\n" + aliases)
    for count in (20_000, 190_000):
        load.send(f"{count:,} names", "Objects.Delete", names=[f"pool/p{n}" for n in range(count)])
    load.send("1,000 plugins", "Members.List", plugins=[f"p{n}" for n in range(1000)])


def specs(load):
    load.send("14 MiB with 110 levels", "Groups.Commit", items=groups(28, wide(0, depth=110)))
    for what, count, shape in [
        ("14 MiB with a long key", 28, {"key": "k" * 250_000}),
        ("14 MiB with 7 levels", 28, {"depth": 7}),
        ("1 MiB with 110 levels", 2, {"depth": 110}),
    ]:
        load.send(what, "Groups.Commit", items=groups(count, wide(0, **shape)))
        load.send(f"every value differs, in {what}", "Groups.Plan", items=groups(count, wide(1, **shape)))
    load.send("small specs over large ones", "SpecFiles.Plan", text="\n---\n".join(group(f"g{n}", 0) for n in range(28)))
    load.send("a deep spec", "SpecFiles.Get", name="group/g0")
    for method in ("SpecFiles.Diff", "Rollouts.History", "Groups.Inspect"):
        load.send("a deep spec", method, group="g0")
    load.send("large specs", "Cluster.Backup")


def renames(load):
    def resource(**metadata):
        return compact({"kind": "resource", "metadata": metadata, "properties": {"a": {"plugin": "simulator/disk"}}})

    for name, count, depth in [("flat", 7, 0), ("deep", 28, 110)]:
        load.cluster.apply(resource(name=name))
        for it in groups(count, wide(0, depth=depth) | {"disk": f"@depend('{name}/a/ID')@"}):
            load.clients[0].ok("POST", "/v1/rpc/Groups.Commit", json={"items": [it]})
        text = "\n---\n".join([resource(name=f"new-{name}", renamedFrom=name), *(group(f"g{n}", 0) for n in range(count))])
        for method in ("SpecFiles.Plan", "SpecFiles.Apply"):
            load.send(f"a rename in {count} {name} specs", method, text=text)


def terraform(load):
    cluster = load.cluster
    for name in cluster.addresses:
        address = free_address(f"127.0.0.{name[1:]}")
        cluster.kill(name)
        cluster.options = ("--mux", address)
        cluster.start_manager(name)

    def call(method, data=None):
        with requests.Session() as session, suppress(requests.ConnectionError):
            session.trust_env = False
            return str(session.request(method, f"http://{address}/state/a", data=data, timeout=60).status_code)
        return "503 no connection"

    until("the backend answers", lambda: call("GET") == "404")
    state = compact({"a": [n % 1000 for n in range(4_000_000)]})
    load.measure("Terraform's backend: writing 15 MiB", lambda _: call("POST", state))
    load.measure("Terraform's backend: reading 15 MiB", lambda _: call("GET"))


def kinds(load):
    disk = {"Plugin": "simulator/disk"}
    observer = disk | {"KeySelector": LOOP + "{{ .ID }}"}
    routes = [{"LoadBalancerPort": n, "Port": n, "Protocol": "tcp", "LoadBalancerProtocol": "tcp"} for n in range(1, 5000)]
    schedules = [{"Start": "* * 29 2 *", "End": "0 0 29 2 *", "Min": 1, "TimeZone": "Australia/Lord_Howe"}] * 20
    load.cluster.apply("\n---\n".join(group(f"g{n}", 0) for n in range(500)), wait=False)
    scalers = [{"name": f"autoscaler/o{n}", "properties": compact({"Groups": [f"g{n}"], "Max": 1, "Schedules": schedules})} for n in range(500)]
    large = disk | {"Properties": {"a": "{{ repeat 400000 `x` }}"}}
    load.send("50,000 resources", "Objects.Plan", objects=objects("resource", 100, {f"r{n}": disk for n in range(500)}))
    load.send("pools of small maps", "Objects.Plan", objects=objects("pool", 3, disk | {"Properties": wide({"": 0})}))
    for what, specs in [
        ("resources with large output", objects("resource", 100, {f"r{n}": large for n in range(500)})),
        ("pools with loops", objects("pool", 9000, disk | {"Count": 1, "Init": LOOP})),
        ("an ingress with 5,000 routes", objects("ingress", 1, [{"L4Plugin": "simulator/lb1", "Routes": routes, "Backends": {"Groups": ["group/g0"]}}])),
        ("500 autoscalers with rare schedules", scalers),
        ("an enrollment with large entries", objects("enrollment", 1, {"List": [{"ID": str(n)} for n in range(9000)], "Instance": large})),
        ("inventories with loops", objects("inventory", 10, {f"c{n}": [observer] for n in range(2000)})),
        ("collectors with loops", objects("gc", 10, {"Model": "swarm", "InstanceObserver": observer, "NodeObserver": observer | {"Plugin": "simulator/net"}})),
    ]:
        load.send(what, "Objects.Apply", objects=specs)


def members(load):
    load.cluster.apply(group("big", MEMBERS), "--timeout", "10m")
    what = f"{MEMBERS:,} members"
    for method in ("Groups.Describe", "Groups.Instances", "Groups.Watch", "Overviews.WatchGroup", "Rollouts.Status"):
        load.send(what, method, group="big")
    for method in ("Members.List", "Discovery.Ansible", "Diagnostics.Diagnose", "Cluster.Backup"):
        load.send(what, method)
    load.send(what, "Members.Describe", member="big/0")
    load.send(what, "Diagnostics.Explain", about="big")
    load.send(what, "SpecFiles.Plan", text=group("big", MEMBERS, "v2"))


def variables(load):
    for batch in range(3):
        load.send("14 MiB", "Variables.Change", changes=[{"key": f"{batch}-{n}", "value": "x" * 65_000} for n in range(220)])
    load.send("41 MiB", "Variables.List")


def logs(load):
    for n in range(100):
        load.cluster.run("secret", "set", f"s{n}", text=f"password-{n}-" * 4)
    lines = [f"[{n}] curl 'http://h/a%20b?x=1&amp;y={n}' -d \"{{\\\"a\\\": 1}}\" # Starting the service" for n in range(3400)]
    load.cluster.apply(group("web", 1, Flavor={"Plugin": "vanilla", "Properties": {"Init": lines}}))
    load.clients[0].ok("GET", "/v1/groups/web")
    load.reset_peaks()
    before = load.mib("VmRSS")
    size = len(load.clients[0].ok("GET", "/v1/groups/web/members/0/logs")["text"])
    growth = max(peak - it for peak, it in zip(load.mib("VmHWM"), before, strict=True))
    print(f"| one reader of {size >> 10} KiB of log, with 100 secrets | +{growth:.1f} | | | | |")
    load.send("100 secrets", "Members.Logs", member="web/0")


if __name__ == "__main__":
    parts = {it.__name__: it for it in (plans, specs, renames, kinds, members, variables, terraform, logs)}
    print("| request | peak MiB | elections | seconds | seconds to heal | replies |\n|---|---|---|---|---|---|")
    for name in sys.argv[1:] or parts:
        with Cluster() as started:
            parts[name](Load(started))
    sys.exit(f"failed: {failed}" if failed else 0)
