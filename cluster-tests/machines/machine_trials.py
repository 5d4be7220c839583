"""Trials on machines with systemd and cloud-init, in a running lab: `lab inside machine_trials.py FLAVOR [TRIAL...]`.

Without names, all trials of the flavor run. Times are reported, not judged.
"""

import json
import re
import sys
import time
from functools import partial

from bad_changes import changes, survive
from clusters import (
    ADDRESSES,
    LAB,
    STATE,
    Kubernetes,
    Swarm,
    console,
    infrakit,
    machines,
    on,
    on_any,
)
from demo import Failed, check, is_ready, run, say, until

ROLE = "node-role.kubernetes.io/control-plane"


def pods(cluster):
    """Pods run, and their logs can be read. The Nodes have their zones."""
    path = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns"
    until("CoreDNS is ready", lambda: any(map(is_ready, cluster.api.call(path)["items"])), timeout=120)
    on_any("kubectl", "auth", "can-i", "get", "nodes", "--subresource=proxy", "--as=kube-apiserver-kubelet-client")

    def zones():
        return {it["metadata"]["labels"].get("topology.kubernetes.io/zone") for it in cluster.api.nodes().values()}

    until("the Nodes have zones", lambda: zones() == {f"us-east-1{it}" for it in "abc"}, timeout=60)
    return "CoreDNS runs, the API server may reach the kubelets, and the Nodes are in three zones"


def deleted_node(cluster):
    before = machines()
    name = next(it for it in cluster.api.nodes() if "10-0-2-11" in it)
    cluster.api.call(f"/api/v1/nodes/{name}", method="DELETE")
    on(ADDRESSES[1], "systemctl", "restart", "kubelet")
    node = until("the Node registers", lambda: cluster.api.nodes().get(name), interval=0.2)
    check(ROLE in [it["key"] for it in node["spec"].get("taints", [])], "the Node registered without its taint")
    until("the Node has its role", lambda: ROLE in cluster.api.nodes()[name]["metadata"]["labels"], timeout=90)
    cluster.until_whole()
    check(machines() == before, "a machine was replaced")
    return "the Node returned with its taint, and got its role back"


def overlays(_):
    ingress = json.loads(on_any("docker", "network", "inspect", "ingress"))[0]
    subnet, mtu = ingress["IPAM"]["Config"][0]["Subnet"], ingress["Options"].get("com.docker.network.driver.mtu")
    check(subnet.startswith("10.192.") and mtu == "1450", f"ingress is {ingress}")
    on_any("docker", "network", "create", "--driver=overlay", "--attachable", "trial")
    probe = f"cat /sys/class/net/eth0/mtu && ping -c 1 {ADDRESSES[0]} >/dev/null"
    inner = on_any("docker", "run", "--rm", "--network=trial", "--entrypoint=sh", "files.test/pause:1", "-c", probe).strip()
    on_any("docker", "network", "rm", "trial")
    check(inner == "1400", f"the overlay's MTU is {inner}")
    return f"ingress has {subnet}; a container has the MTU {inner}, and reaches the first subnet"


def destroy(cluster):
    reply = infrakit("group", "destroy", cluster.group, "--yes", codes=range(1, 100))
    check(f"group free {cluster.group}" in reply, reply)
    return "destroying the managers' group is refused, with the way forward"


def rough_boot(cluster):
    """A replacement meets a mirror that is down and a held apt lock. Then it loses power while it installs, and while it joins."""
    address, outage = ADDRESSES[1], STATE / "mirror-is-down"
    old = machines()[address]
    outage.touch()
    run(LAB, "Terminate", address)
    until("the replacement meets the outage", lambda: machines().get(address, old) != old and re.search("error: 503|Failed to fetch", console(address)))
    new = machines()[address]
    lock = "import fcntl, time; file = open('/var/lib/apt/lists/lock', 'w'); fcntl.lockf(file, fcntl.LOCK_EX); open('/held', 'w'); time.sleep(600)"
    on(address, "systemd-run", "--unit=holder", "python3", "-c", lock)
    until("the lock is held", (STATE / new / "upper/held").exists)
    outage.unlink()
    until("apt meets the lock", lambda: "Could not get lock" in console(address))
    on(address, "systemctl", "stop", "holder")
    until("packages are being unpacked", lambda: "Unpacking" in console(address), interval=0.1)
    run(LAB, "Reboot", address)
    data = STATE / new / ("upper/var/lib/etcd/member/wal" if isinstance(cluster, Kubernetes) else "docker/swarm/raft/wal-v3-encrypted")
    until("the machine has consensus data", data.exists, interval=0.1)
    (data.parent / "witness").touch()
    run(LAB, "Reboot", address)
    cluster.until_whole()
    check(machines()[address] == new and (data.parent / "witness").exists(), "the machine was replaced, or its data was erased")
    return "the same machine joined, and kept its data"


def upgraded_managers(cluster):
    """For a lab that an earlier release has built. The current program is in the cloud's directory as `infrakit-next`."""
    before = machines()
    install = "curl -fsS https://files.test/infrakit-next | install /dev/stdin /usr/local/bin/infrakit && systemctl restart infrakit"
    for address in ADDRESSES:
        on(address, "sh", "-c", install, timeout=180)
        cluster.until_whole()
    until("the feature level rises", lambda: "LevelRaised" in infrakit("events"), timeout=60)
    # Every member is checked several times.
    time.sleep(45)
    check(cluster.is_whole() and machines() == before, "a machine was replaced")
    infrakit("doctor")
    return "healthy, and no machine replaced"


def main(flavor, *names):
    began = time.monotonic()
    cluster = {"kubernetes": Kubernetes, "swarm": Swarm}[flavor]()
    cluster.until_whole()
    print(f"| {flavor} | start | whole after {time.monotonic() - began:.0f} s |", flush=True)
    own = [pods, deleted_node] if flavor == "kubernetes" else [overlays]
    trials = {it.__name__.replace("_", "-"): partial(it, cluster) for it in [*own, destroy, rough_boot]}
    trials |= {name: partial(survive, cluster, *change) for name, change in changes(cluster).items()}
    names = names or list(trials)
    trials["upgraded-managers"] = partial(upgraded_managers, cluster)
    check(set(names) <= set(trials), f"choose trials from: {', '.join(trials)}")
    failed = []
    for name in names:
        say(name)
        try:
            print(f"| {flavor} | {name} | {trials[name]()} |", flush=True)
        except Failed as error:
            failed.append(name)
            print(f"| {flavor} | {name} | FAILED: {error} |", flush=True)
            cluster.is_whole()
    check(not failed, f"these trials failed: {', '.join(failed)}")


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except Failed as failure:
        for log in STATE.glob("i-*/upper/var/log/cloud-init-output.log"):
            say(f"{log}:\n{log.read_text(errors='replace')[-1500:]}")
        sys.exit(f"error: {failure}")
