"""Measures the dashboard with large clusters, and what open dashboards cost a write. `deploy/bench dashboard` runs it."""

import asyncio
import multiprocessing
import ssl
import statistics
import sys
import time

import grpc
from browser import Tab, chromium
from lab import Cluster, group
from simulated_swarm import running_swarm

RUNS = 10
DASHBOARDS = 100

# Resolves with the time at which the page first contains the text.
SHOWN_AT = """text => new Promise(done => {
    const check = () => document.body?.textContent.includes(text) && (observer.disconnect(), done(Date.now()));
    const observer = new MutationObserver(check);
    observer.observe(document, {subtree: true, childList: true, characterData: true});
    check();
})"""


def row(what, bar, seconds):
    print(f"| {what} | {bar} | median {statistics.median(seconds):.2f} s, worst {max(seconds):.2f} s |", flush=True)


def measure_page(cluster, tab, what, route, first_text, changes):
    """Each first view is a full page load, with a pause in which the leader drops what it computed for the last one."""
    api, address = cluster.client("operator"), tab.page.url.split("#")[0]
    loads, delays = [], []
    for _ in range(RUNS):
        tab.page.goto("about:blank")
        time.sleep(1.5)
        began = time.time()
        tab.page.goto(f"{address}#{route}", wait_until="commit")
        loads.append(tab.page.evaluate(SHOWN_AT, first_text) / 1000 - began)
    row(f"{what}: first view", "1 s", loads)
    for path, size, text in changes:
        time.sleep(0.7)
        began = time.time()
        api.ok("POST", path, json={"size": size})
        delays.append(tab.page.evaluate(SHOWN_AT, text) / 1000 - began)
    row(f"{what}: from a request until the page shows it", "0.5 s", delays)


def large_group(browser):
    with Cluster() as cluster:
        cluster.apply(group("web", 10_000))
        tab = Tab(browser, cluster.link())
        changes = [("/v1/groups/web/scale", 10_001 + n, f"Desired{10_001 + n:,}") for n in range(RUNS)]
        measure_page(cluster, tab, "a group of 10,000 members", "/groups/web", "of 10,000", changes)
        files = tab.page.evaluate("performance.getEntries().filter(it => it.name.includes('/ui/')).map(it => it.encodedBodySize)")
        print(f"| assets | 300 KB | {sum(files) / 1000:.0f} KB in {len(files)} files |")
        tab.context.close()


def many_groups(browser):
    with Cluster() as cluster:
        for first in range(0, 5000, 500):
            cluster.apply("\n---\n".join(group(f"g{n:04}", 1) for n in range(first, first + 500)))
        tab = Tab(browser, cluster.link())
        changes = [("/v1/groups/g0000/scale", 2 + n, f" of {2 + n}") for n in range(RUNS)]
        measure_page(cluster, tab, "5,000 groups", "/groups", "of 5,000", changes)
        tab.context.close()


def time_workloads(browser, nodes):
    """The seconds of each request, with 20 tasks on each node. The pauses keep two requests from sharing a reading."""
    with running_swarm(workers=nodes - 3, services=nodes * 2) as (operator, _):
        managers = operator.managers
        tab = Tab(browser, managers.link())
        address = tab.page.url.split("#")[0]
        changed = operator.write({"Workers": {"general": {"Size": nodes - 3, "Properties": {"size": "large"}}}})

        def open_dashboard():
            tab.page.goto(address, wait_until="commit")
            return tab.page.evaluate(SHOWN_AT, "example.org/app-0")

        requests = {
            "`get nodes`": lambda: "vm-1" in managers.run("get", "nodes"),
            "`get services`": lambda: "app-0" in managers.run("get", "services"),
            "`plan` that replaces every worker": lambda: "this evicts" in str(managers.attempt("plan", changed)),
            "the dashboard's first view": open_dashboard,
        }
        seconds = {name: [] for name in requests}
        for name, request in list(requests.items()) * RUNS:
            tab.page.goto("about:blank")
            time.sleep(0.7)
            began = time.time()
            assert request(), name
            seconds[name].append(time.time() - began)
        tab.context.close()
        return seconds


def many_workloads(browser):
    tenth, whole = time_workloads(browser, 50), time_workloads(browser, 500)
    for name, seconds in whole.items():
        row(f"500 nodes and 10,000 tasks: {name}", "1 s", seconds)
        print(f"| the same, relative to a tenth | 13 | {statistics.median(seconds) / statistics.median(tenth[name]):.1f} |")


def hold_dashboards(cluster, token, ready):
    """Reads the streams of the group page, spread over the managers. Real browsers would take the managers' two cores."""

    async def read(address, path):
        host, port = address.split(":")
        reader, writer = await asyncio.open_connection(host, port, ssl=context)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
        assert b" 200 " in await reader.readline()
        return reader, writer

    async def drain(reader):
        while await reader.read(1 << 16):
            pass
        raise AssertionError("a stream ended")

    async def main():
        addresses = list(cluster.addresses.values())
        paths = ("/v1/overview/watch", "/v1/groups/web/overview/watch?limit=50")
        streams = [await read(addresses[n % 3], path) for n in range(DASHBOARDS) for path in paths]
        ready.set()
        await asyncio.gather(*(drain(reader) for reader, _ in streams))

    context = ssl.create_default_context(cafile=cluster.authority)
    asyncio.run(main())


def write_latency(cluster, token, result):
    """The median of one client's gRPC writes. Each write is an event, so the dashboards get updates at their highest rate."""
    credentials = grpc.ssl_channel_credentials(cluster.authority.read_bytes())
    with grpc.secure_channel(cluster.addresses[cluster.leader()], credentials, [("grpc.enable_http_proxy", 0)]) as channel:
        write, times, end = channel.unary_unary("/infrakit.v1.Variables/Set"), [], time.monotonic() + 3
        while time.monotonic() < end:
            began = time.perf_counter()
            # A SetVariableRequest with the key `k` and a value of 256 bytes.
            write(b"\x12\x01k\x1a\x80\x02" + f"{len(times):0256}".encode(), metadata=[("authorization", f"Bearer {token}")])
            times.append(time.perf_counter() - began)
    result.put((statistics.median(times), statistics.quantiles(times, n=100)[-1]))


def open_dashboards():
    with Cluster() as cluster:
        cluster.apply(group("web", 50))
        token, result, pairs = cluster.token("operator")["token"], multiprocessing.Queue(), []

        def latency():
            # In a process of its own, because gRPC does not survive a fork.
            multiprocessing.Process(target=write_latency, args=(cluster, token, result)).start()
            return result.get(timeout=60)

        for _ in range(7):
            alone, ready = latency(), multiprocessing.Event()
            dashboards = multiprocessing.Process(target=hold_dashboards, args=(cluster, token, ready))
            dashboards.start()
            assert ready.wait(60)
            pairs.append((latency(), alone))
            assert dashboards.is_alive()
            dashboards.kill()
            time.sleep(1)
        for at, name in enumerate(("median", "99th percentile")):
            ratio = statistics.median(watched[at] / alone[at] for watched, alone in pairs)
            watched, alone = (1000 * statistics.median(it[at] for it in side) for side in zip(*pairs, strict=True))
            print(f"| {name} write latency with {DASHBOARDS} dashboards, ratio (7 turns) | 1.2 | {ratio:.2f} ({watched:.2f} ms to {alone:.2f} ms) |")


if __name__ == "__main__":
    parts = sys.argv[1:] or ["writes", "members", "groups", "workloads"]
    print("| what | must reach | measured |\n|---|---|---|", flush=True)
    if "writes" in parts:
        open_dashboards()
    with chromium() as started:
        if "members" in parts:
            large_group(started)
        if "groups" in parts:
            many_groups(started)
        if "workloads" in parts:
            many_workloads(started)
