"""Runs a real manager and each provider's plugin against the fake cloud. `deploy/bench providers [PART] [KIND...]` runs it."""

import json
import os
import random
import sys
import tempfile
import time
import traceback
from contextlib import contextmanager
from multiprocessing import Pool
from pathlib import Path

from fronts import FRONTS
from lab import Cluster, until
from plugin import FAST_LISTINGS, Plugin

KILLS = int(os.environ.get("INFRAKIT_TEST_KILLS", "100"))
IDLE_SIZE, IDLE_SECONDS = 500, 240


@contextmanager
def running(kind, options, hardware):
    with tempfile.TemporaryDirectory(prefix="cloud-") as directory, kind(Path(directory), 48) as front, Cluster(size=1) as cluster:
        front.size = hardware
        with Plugin(front, cluster.dir / "plugins", options) as plugin:
            yield front, cluster, plugin
        assert not front.defects, front.defects[0]
        assert not cluster.panics()


def spec(front, size, **fields):
    instance = {"Plugin": front.KIND, "Properties": front.properties()}
    properties = {"Allocation": {"Size": size}, "Instance": instance, "Flavor": {"Plugin": "vanilla", "Properties": {}}}
    return json.dumps({"kind": "group", "metadata": {"name": "web"}, "properties": properties | fields})


def is_settled(front, cluster, plugin, size):
    """Every machine at the provider runs, and is a member."""
    if [it.state for it in front.cloud.own()] != ["running"] * size:
        return False
    listed = [it for it in plugin.instances().values() if (it["Tags"] or {}).get("infrakit.group") == "web"]
    return len(listed) == size and cluster.attempt("group", "scale", "web", size, "--wait", "--timeout", "5s").returncode == 0


def kills(kind):
    """The group grows by one member before each of the first two thirds of the kills, and shrinks by one before each of the others."""
    chance, timely, peak = random.Random(48), 0, KILLS * 2 // 3
    sizes = [*range(1, peak + 1), *range(peak - 1, 2 * peak - KILLS - 1, -1)]
    # The lag includes that of the fake's changes, and of its lists.
    with running(kind, FAST_LISTINGS | {"listing-lag": "2s", "listing-interval": "500ms"}, hardware=100) as (front, cluster, plugin):
        cloud = front.cloud
        cloud.add_foreign((front.NUMBERED_PAGES or 20) - 10)
        # A member whose creation was interrupted between two steps is replaced by healing, and so many kills interrupt many.
        cluster.apply(spec(front, 0, Healing={"BootDeadline": "60s", "UnhealthyFor": "30s", "MaxUnhealthy": "100%"}))
        vars(cloud.faults).update(lose=0.2, throttle=0.02, delay=0.1, lag=1, shift=True, page_size=20)
        for number, size in enumerate(sizes):
            before, deadline = cloud.counts["changes"], time.monotonic() + 20
            until("the manager accepts the size", lambda size=size: cluster.attempt("group", "scale", "web", size).returncode == 0)
            while cloud.counts["changes"] == before and time.monotonic() < deadline:
                time.sleep(0.01)
            timely += cloud.counts["changes"] > before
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
        until("nothing is left", lambda: not cloud.own())
        # Hardware keeps its name, so a name shows a repeated token only elsewhere.
        repeated = "" if front.KIND in ("maas", "redfish", "rackhd") else len(cloud.created) - len(set(cloud.created))
        assert front.CLASS == "C" or not repeated, cloud.created
        assert cloud.touched == []
        counts = [len(sizes), timely, cloud.counts["lost"], cloud.counts["throttled"], len(cloud.created), repeated, f"{settled:.0f} s"]
        return [front.CLASS, *counts]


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
    kills: ["Class", "Kills", "Within 0.3 s of a change", "Lost replies", "Throttled", "Created", "With a repeated token", "Settled after"],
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
    parts, kinds = [it for it in PARTS if it.__name__ in words], [it for it in FRONTS if it.KIND in words]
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
