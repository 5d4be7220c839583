"""Sends the most expensive requests that the limits allow, twelve at once: `deploy/bench overload [PART...]`.

Each part gets a new cluster. A request passes if it is answered or refused without a server error, no manager has used more than
1 GiB, there was no election, and a member that was lost at the same time is replaced.
"""

import json
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import Cluster, group, until

CLIENTS, CAP_MIB, MEMBERS = 12, 1024, 100_000
LOOP = "{{ range until 300 }}{{ range until 300 }}{{ end }}{{ end }}"
failed = []


def compact(value):
    return json.dumps(value, separators=(",", ":"))


class Load:
    def __init__(self, cluster):
        self.cluster = cluster
        self.clients = [cluster.client(token=cluster.token("admin", "--name", f"u{n}")["token"]) for n in range(CLIENTS)]
        self.managers = [Path(f"/proc/{cluster.processes[it].pid}") for it in cluster.addresses]
        cluster.apply(group("canary", 1, Instance={"Plugin": "simulator/net"}))

    def mib(self, field):
        return [int(re.search(rf"{field}:\s*(\d+)", (it / "status").read_text())[1]) / 1024 for it in self.managers]

    def reset_peaks(self):
        for it in self.managers:
            (it / "clear_refs").write_text("5")

    def canary(self):
        return self.cluster.json("group", "describe", "canary")["slots"][0].get("instance")

    def send(self, what, method, **body):
        def call(client):
            with client.post(f"/v1/rpc/{method}", data=data, headers={"Content-Type": "application/json"}, stream=True) as reply:
                if reply.status_code != 200:
                    return f"{reply.status_code} {compact(reply.json())[:160]}"
                for chunk in reply.iter_content(1 << 20):
                    if "Watch" in method and b"}\n" in chunk:
                        break
                return "200"

        data, term, lost = compact(body), self.cluster.json("status")["term"], self.canary()
        self.reset_peaks()
        self.cluster.run("instance", "destroy", "simulator/net", lost, "--yes")
        began = time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            replies = Counter(pool.map(call, self.clients))
        seconds = time.monotonic() - began
        until("the lost member is replaced", lambda: self.canary() not in (lost, None, ""), pause=0.3)
        peak, elections = max(self.mib("VmHWM")), self.cluster.json("status")["term"] - term
        if peak > CAP_MIB or elections or any(it.startswith("5") for it in replies):
            failed.append(f"{method}: {what}")
        print(f"| {method}: {what} | {peak:.0f} | {elections} | {seconds:.1f} | {dict(replies)} |", flush=True)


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
    for what, shape in [("a long key", {"key": "k" * 250_000}), ("deep values", {"depth": 110})]:
        load.send(f"14 MiB with {what}", "Groups.Commit", items=groups(28, wide(0, **shape)))
        load.send(f"every value differs, with {what}", "Groups.Plan", items=groups(28, wide(1, **shape)))
    load.send("small specs over large ones", "SpecFiles.Plan", text="\n---\n".join(group(f"g{n}", 0) for n in range(28)))
    load.send("a deep spec", "SpecFiles.Get", name="group/g0")
    for method in ("SpecFiles.Diff", "Rollouts.History", "Groups.Inspect"):
        load.send("a deep spec", method, group="g0")
    load.send("large specs", "Cluster.Backup")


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
    print(f"| one reader of {size >> 10} KiB of log, with 100 secrets | +{growth:.1f} | | | |")
    load.send("100 secrets", "Members.Logs", member="web/0")


if __name__ == "__main__":
    parts = {it.__name__: it for it in (plans, specs, kinds, members, variables, logs)}
    print("| request | peak MiB | elections | seconds | replies |\n|---|---|---|---|---|")
    for name in sys.argv[1:] or parts:
        with Cluster() as started:
            parts[name](Load(started))
    sys.exit(f"failed: {failed}" if failed else 0)
