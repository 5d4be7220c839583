"""Runs a real manager and each provider's plugin against the fake cloud. `deploy/bench providers [PART] [KIND...]` runs it."""

import json
import os
import random
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import contextmanager
from itertools import pairwise
from multiprocessing import Pool
from pathlib import Path

from fronts import FRONTS, Hetzner, Packet
from lab import Cluster, until
from plugin import FAST_LISTINGS, Plugin, plugin_name

KILLS = int(os.environ.get("INFRAKIT_TEST_KILLS", "100"))
IDLE_SIZE, IDLE_SECONDS = 500, 240
FAILURE_SECONDS, LISTING_SECONDS = 100, 60


@contextmanager
def running(kind, options, hardware):
    with tempfile.TemporaryDirectory(prefix="cloud-") as directory, kind(Path(directory), 48) as front, Cluster(size=1) as cluster:
        front.size = hardware
        with Plugin(front, cluster.dir / "plugins", options) as plugin:
            try:
                yield front, cluster, plugin
            except AssertionError as error:
                machines = [(it.name, it.state) for it in front.cloud.own()]
                error.add_note(f"machines: {machines}\nleftovers: {front.leftovers()}\n{cluster.attempt('why', 'web').stdout}")
                raise
        assert not front.defects, front.defects[0]
        assert not cluster.panics()


def instance_of(front):
    return {"Plugin": plugin_name(front), "Properties": front.properties()}


def spec(front, size, **fields):
    properties = {"Allocation": {"Size": size}, "Instance": instance_of(front), "Flavor": {"Plugin": "vanilla", "Properties": {}}}
    return json.dumps({"kind": "group", "metadata": {"name": "web"}, "properties": properties | fields})


def is_settled(front, cluster, plugin, size):
    """Every machine at the provider runs, and is a member."""
    if [it.state for it in front.cloud.own()] != ["running"] * size:
        return False
    listed = [it for it in plugin.instances().values() if (it["Tags"] or {}).get("infrakit.group") == "web"]
    return len(listed) == size and cluster.attempt("group", "scale", "web", size, "--wait", "--timeout", "5s").returncode == 0


def attach_disks(front, done):
    """Attaches a foreign disk to every second machine once it runs, as a CSI driver would."""
    with front.cloud.lock:
        for machine in front.cloud.own():
            if hasattr(front, "attach_foreign_disk") and machine.state == "running" and machine.number % 2 and machine.number not in done:
                front.attach_foreign_disk(machine)
                done.add(machine.number)


def kills(kind):
    """The group grows by one member before each of the first two thirds of the kills, and shrinks by one before each of the others."""
    chance, timely, peak = random.Random(48), 0, KILLS * 2 // 3
    sizes = [*range(1, peak + 1), *range(peak - 1, 2 * peak - KILLS - 1, -1)]
    # The lag includes that of the fake's changes, and of its lists.
    with running(kind, FAST_LISTINGS | {"listing-lag": "2s", "listing-interval": "500ms"}, hardware=100) as (front, cluster, plugin):
        cloud, with_disk = front.cloud, set()
        cloud.add_foreign((front.NUMBERED_PAGES or 20) - 10)
        cluster.apply(spec(front, 0))
        vars(cloud.faults).update(late=front.LATE_FAILURES, late_share=0.15, boot=8, deletion=3)
        vars(cloud.faults).update(lose=0.2, throttle=0.02, delay=0.1, lag=1, shift=True, page_size=20)
        for number, size in enumerate(sizes):
            before, deadline = cloud.counts["changes"], time.monotonic() + 20
            until("the manager accepts the size", lambda size=size: cluster.attempt("group", "scale", "web", size).returncode == 0)
            while cloud.counts["changes"] == before and time.monotonic() < deadline:
                time.sleep(0.01)
            timely += cloud.counts["changes"] > before
            attach_disks(front, with_disk)
            time.sleep(chance.uniform(0, 0.3))
            if number % 3:
                plugin.restart()
            else:
                cluster.kill("m1")
                cluster.start_manager("m1")
        vars(cloud.faults).update(lose=0, throttle=0)
        began = time.monotonic()
        until("the group has settled", lambda: is_settled(front, cluster, plugin, sizes[-1]), timeout=900, pause=1)
        settled = time.monotonic() - began
        cluster.run("group", "destroy", "web", "--yes", "--wait")
        until("nothing is left", lambda: not cloud.own() and not front.leftovers())
        # Hardware keeps its name, so a name shows a repeated token only elsewhere. A new process may retry a failed creation.
        survivors = Counter(cloud.created) - Counter(it.name for it, _ in cloud.failures)
        assert front.CLASS == "C" or front.KIND == "redfish" or max(survivors.values()) == 1, survivors
        assert (cloud.touched, cloud.lost_disks) == ([], [])
        counts = [len(sizes), timely, cloud.counts["lost"], len(cloud.created), len(cloud.failures), len(with_disk)]
        return [front.CLASS, *counts, f"{settled:.0f} s"]


def fallback(kind):
    """The first tier of a selector runs out of capacity after it has accepted a machine. Both plugins have their default settings."""
    if "capacity" not in kind.LATE_FAILURES:
        return ["no such failures"]
    with (
        running(kind, {}, hardware=3) as (front, cluster, _),
        (Packet if kind is Hetzner else Hetzner)(front.directory) as second,
        Plugin(second, cluster.dir / "plugins", {}),
    ):
        vars(front.cloud.faults).update(late=("capacity",), boot=FAILURE_SECONDS)
        tiers = {it["Plugin"]: it["Properties"] for it in map(instance_of, [front, second])}
        cluster.start("selector", "plugin", "start", "selector", f"--set=tiered={';'.join(tiers)}")
        cluster.wait_for_plugin("selector")
        cluster.apply(spec(front, 1, Instance={"Plugin": "selector/tiered", "Properties": tiers}), "--timeout", "5m")
        until("the failed machine is gone", lambda: not front.cloud.own() and not front.leftovers())
        [(_, failed_at)], [machine] = front.cloud.failures, second.cloud.own()
        assert cluster.run("events").count("InstanceProvisioned") == 1
        return [f"{machine.created - failed_at:.1f} s"]


def slow(kind):
    """Every listing takes a minute. The plugin and the group have their default settings."""
    with running(kind, {}, hardware=4) as (front, cluster, _):
        cloud, times = front.cloud, [time.monotonic()]
        cloud.faults.listing = LISTING_SECONDS

        def converge(created, **fields):
            cluster.apply(spec(front, 2, **fields), wait=False)
            until(f"{created} machines were created", lambda: len(cloud.created) >= created, timeout=900, pause=1)
            cluster.apply(spec(front, 2, **fields), "--timeout", "9m")
            until("only the members are left", lambda: [it.state for it in cloud.own()] == ["running"] * 2)
            assert len(cloud.created) == created, cloud.created
            times.append(time.monotonic())

        converge(2)
        with cloud.lock:
            # Hardware does not vanish. A member that is off is replaced after `Healing.UnhealthyFor`.
            machine = cloud.change(cloud.own()[0], "stopped" if front.IS_BARE_METAL else "deleting")
            if front.KIND == "rackhd":
                # RackHD does not know a node's power, so here an operator takes the node away.
                front.set_tags(machine.name, [])
        converge(3)
        converge(5, Flavor={"Plugin": "vanilla", "Properties": {"Tags": {"version": "2"}}})
        return [f"{after - before:.0f} s" for before, after in pairwise(times)]


def idle(kind):
    with running(
        kind, FAST_LISTINGS | {"listing-interval": "2s", "listing-lag": "5s"}, hardware=IDLE_SIZE * (1 if kind.KIND == "redfish" else 2)
    ) as (front, cluster, plugin):
        front.cloud.faults.page_size = 1000
        cluster.apply(spec(front, IDLE_SIZE), wait=False)
        until("all are ready", lambda: is_settled(front, cluster, plugin, IDLE_SIZE), timeout=1500, pause=2)
        # From here on, the plugin has its default settings.
        plugin.options = front.options()
        plugin.restart()
        plugin.instances()
        time.sleep(20)
        before = len(front.requests)
        time.sleep(IDLE_SECONDS)
        rate = (len(front.requests) - before) / IDLE_SECONDS
        assert rate > 0 and is_settled(front, cluster, plugin, IDLE_SIZE)
        return [f"{rate:.2f}", f"{front.RATE:.3g}" if front.RATE else "none", f"{rate / front.RATE:.1%}" if front.RATE else ""]


PARTS = {
    kills: ["Class", "Kills", "Within 0.3 s of a change", "Lost replies", "Created", "Failed late", "Foreign disks", "Settled after"],
    fallback: ["From the failure to the order in the next tier"],
    slow: ["Created", "Healed", "Rolled"],
    idle: ["Requests per second", "Documented limit", "Share"],
}


def measure(job):
    part, kind = job
    try:
        return kind.KIND, part(kind)
    except Exception:  # noqa: BLE001 - the other providers go on
        traceback.print_exc()
        return kind.KIND, None


def main(words):
    parts, kinds = ([it for it in PARTS if it.__name__ in words], [it for it in FRONTS if it.KIND in words])
    if len(parts + kinds) != len(set(words)):
        sys.exit(f"choose from: {' '.join([it.__name__ for it in PARTS] + [it.KIND for it in FRONTS])}")
    failures = 0
    for part in parts or PARTS:
        print(f"\n| Plugin | {' | '.join(PARTS[part])} |\n|---|{'---|' * len(PARTS[part])}", flush=True)
        with Pool(int(os.environ.get("INFRAKIT_BENCH_JOBS", "5"))) as pool:
            for kind, cells in pool.imap_unordered(measure, [(part, it) for it in kinds or FRONTS]):
                print(f"| `{kind}` | {' | '.join(map(str, cells or ['FAILED']))} |", flush=True)
                failures += cells is None
    return failures


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
