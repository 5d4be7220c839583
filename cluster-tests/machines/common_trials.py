"""The trials that apply to both flavors."""

import os
import random
import re
import subprocess
import time

from clusters import (
    ADDRESSES,
    BOOTSTRAP,
    LAB,
    STATE,
    Kubernetes,
    console,
    infrakit,
    leader,
    machines,
    on,
    query,
    workers,
)
from support import Writer, check, replaced, run, until

RANDOM = random.Random(int(os.environ.get("INFRAKIT_BENCH_SEED", "1")))


def start(cluster):
    baseline = os.environ.get("INFRAKIT_BENCH_BASELINE_SECONDS")
    cluster.seed()
    began = time.monotonic()
    on(ADDRESSES[0], *BOOTSTRAP, timeout=1200)
    cluster.connect()
    seconds = time.monotonic() - began
    comparison = f", {seconds / max(int(baseline), 1):.2f} x the baseline's {baseline} s" if baseline else ""
    return f"3 + 2 ready machines after {seconds:.0f} s{comparison}"


def interrupted(cluster):
    """The bootstrap command is killed five times. Twice, that is while the orchestrator starts, and its boot script is killed too."""
    cluster.seed()
    disk = STATE / machines()[ADDRESSES[0]]
    stages = ["upper/usr/bin/containerd", "docker/swarm/raft"]
    if isinstance(cluster, Kubernetes):
        stages = ["upper/var/lib/etcd/member/wal", "upper/etc/kubernetes/manifests/kube-apiserver.yaml"]
    for stage in (None, stages[0], None, stages[1], None):
        with subprocess.Popen([LAB, "on", ADDRESSES[0], *BOOTSTRAP], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
            time.sleep(RANDOM.uniform(1, 2 if stage else 8))
            if stage:
                until(f"{stage} exists", (disk / stage).exists, timeout=240, interval=0.1)
            check(command.poll() is None, f"the command ended with {command.returncode} before it was killed")
            script = "|/var/lib/infrakit-boot(strap/init|/)|^kubeadm" if stage else ""
            on(ADDRESSES[0], "pkill", "-KILL", "-f", f"^(sudo -E )?/srv/infrakit bootstrap{script}")
    on(ADDRESSES[0], *BOOTSTRAP, timeout=1200)
    cluster.connect()
    return "one cluster with 3 + 2 machines after five kills"


def lose_leader(cluster):
    with cluster.writer().running() as writer:
        duration = cluster.lose(leader())
    return f"whole after {duration}; {writer}"


def lose_each(cluster):
    with cluster.writer().running() as writer:
        durations = [cluster.lose(it) for it in ADDRESSES]
    return f"whole after {', '.join(durations)}; {writer}"


def lose_worker(cluster):
    return f"replaced, and no stale node, after {cluster.lose(min(workers()))}"


def roll(cluster, meanwhile=lambda: None):
    """A good change replaces all three voters, while both InfraKit and the orchestrator take writes."""

    def set_variable():
        key = os.urandom(8).hex()
        infrakit("var", "set", key, "x")
        return key

    before, own = machines(), Writer(set_variable, lambda: [it["key"] for it in query("var", "ls")["items"]])
    with cluster.writer().running() as writer, own.running(0.5):
        infrakit("rollout", "restart", cluster.group)
        meanwhile()
        duration = cluster.until_replaced(*(before[it] for it in ADDRESSES))
    return f"all replaced after {duration}; orchestrator: {writer}; InfraKit: {own}"


def resize(cluster):
    with cluster.writer().running() as writer:
        infrakit("apply", "-", text=replaced(cluster.spec, ", ".join(ADDRESSES), ADDRESSES[0]))
        until("one voter is left", lambda: machines().keys() & ADDRESSES == {ADDRESSES[0]})
        until("doctor passes", lambda: infrakit("doctor"), timeout=120)
        infrakit("apply", "-", text=cluster.spec)
        cluster.until_whole()
    return f"from 3 voters to 1 and back; {writer}"


def memory(_):
    reports = [on(it, "sh", "-c", "cat /proc/$(pidof -s infrakit)/smaps_rollup") for it in ADDRESSES]
    resident, own = (max(int(re.search(rf"{key}: +(\d+)", it)[1]) for it in reports) // 1024 for key in ("Rss", "Anonymous"))
    return f"at most {resident} MiB resident on a manager, of which {own} MiB are not the program's pages"


def delete(cluster):
    """The steps are those of docs/swarm.md."""
    reply = infrakit("group", "destroy", cluster.group, "--yes", codes=range(1, 100))
    check(f"delete group/{cluster.group} --orphan" in reply, reply)
    infrakit("group", "destroy", "workers", "--yes", "--wait", timeout=600)
    infrakit("delete", f"group/{cluster.group}", "--orphan", "--yes")
    run(LAB, "Terminate", *ADDRESSES)
    until("the cloud is empty", lambda: not machines(), timeout=60)
    return "destroying the managers' group is refused, and the steps in that message leave no machine"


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


def upgrade_by_rollout(cluster):
    """An earlier release builds the cluster. As in docs/upgrading.md, the spec then names the current program, `infrakit-next`."""
    checksum, before = run("sha256sum", str(STATE / "www/infrakit-next"))[:64], machines()
    spec = replaced(re.sub(r"sha256=\w+", f"sha256={checksum}", cluster.spec), "files.test/infrakit", "files.test/infrakit-next")
    level = query("status")["featureLevel"]
    with cluster.writer().running() as writer:
        infrakit("apply", "-", text=spec)
        duration = cluster.until_replaced(*(before[it] for it in ADDRESSES))
    until("the feature level rises", lambda: query("status")["featureLevel"] > level, timeout=60)
    check(workers().items() <= before.items(), "a worker was replaced")
    return f"all managers replaced after {duration}; {writer}"


def upgraded_managers(cluster):
    """An earlier release builds the cluster, and is upgraded in place. The spec pins no checksum, so later machines are upgraded too."""
    cluster.create(re.sub(r"sha256=\w+", "sha256=$(curl -fsS https://files.test/infrakit | sha256sum | cut -c-64)", cluster.spec))
    (STATE / "www/infrakit-next").replace(STATE / "www/infrakit")
    before = machines()
    install = "curl -fsS https://files.test/infrakit | install /dev/stdin /usr/local/bin/infrakit && systemctl restart infrakit"
    for address in ADDRESSES:
        on(address, "sh", "-c", install, timeout=180)
        cluster.until_whole()
    until("the feature level rises", lambda: "LevelRaised" in infrakit("events"), timeout=60)
    # Every member is checked several times.
    time.sleep(45)
    check(cluster.is_whole() and machines() == before, "a machine was replaced")
    infrakit("doctor")
    return "healthy, and no machine replaced"
