"""The trials of what a cluster's file cannot declare: fixed addresses, boot commands of one's own, and no boot service."""

import json
import re
import subprocess
import time
from functools import partial

from bad_rollout import disturb_bad_change, survive
from clusters import ADDRESSES, BOOTSTRAP, LAB
from kubernetes_api import is_ready
from running import (
    CONTROL_PLANE,
    OUTAGE,
    POOL,
    STATE,
    disk,
    etcd_members,
    on,
    until_stuck_as_learner,
)
from support import RANDOM, check, replaced, run, until


def interrupted(cluster):
    """The bootstrap command is killed five times. Twice, that is while the orchestrator starts, and its boot script is killed too."""
    seed = cluster.seed(cluster.spec)
    bootstrap = f"{BOOTSTRAP} /srv/prod.yaml"
    stages = ["upper/usr/bin/containerd", "docker/swarm/raft"]
    if cluster.is_kubernetes:
        stages = ["upper/var/lib/etcd/member/wal", "upper/etc/kubernetes/manifests/kube-apiserver.yaml"]
    for stage in (None, stages[0], None, stages[1], None):
        with subprocess.Popen([LAB, "on", ADDRESSES[0], *bootstrap.split()], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
            time.sleep(RANDOM.uniform(1, 2 if stage else 8))
            if stage:
                until(f"{stage} exists", (disk(seed) / stage).exists, 240, 0.1)
            check(command.poll() is None, f"the command ended with {command.returncode} before it was killed")
            script = "|/var/lib/infrakit-boot(strap/init|/)|^kubeadm" if stage else ""
            run(LAB, "on", ADDRESSES[0], "pkill", "-KILL", "-f", f"^(sudo -E )?/srv/infrakit bootstrap{script}")
    on(seed, bootstrap, timeout=1200)
    cluster.connect()
    return "one cluster with 3 + 2 machines after five kills"


def pods(cluster):
    """Pods run, and their logs can be read. Without a cloud controller, the flavor gives the Nodes their zones."""
    path = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns"
    until("CoreDNS is ready", lambda: any(map(is_ready, cluster.api.call(path)["items"])), 120)
    cluster.on_any("kubectl auth can-i get nodes --subresource=proxy --as=kube-apiserver-kubelet-client")

    def zones():
        return {it["metadata"]["labels"].get("topology.kubernetes.io/zone") for it in cluster.api.nodes().values()}

    until("the Nodes have zones", lambda: zones() == {f"us-east-1{it}" for it in "abc"}, 60)
    return "CoreDNS runs, the API server may reach the kubelets, and the Nodes are in three zones"


def lose_each(cluster):
    """Each successor takes the address of its predecessor."""
    with cluster.writer().running() as writer:
        durations = [cluster.lose(cluster.server_at(it)) for it in ADDRESSES]
    return f"healthy after {', '.join(durations)}; {writer}"


def rough_boot(cluster):
    """A replacement meets a mirror that is down and a held apt lock. Then it loses power while it installs, and while it joins."""
    OUTAGE.touch()
    new = cluster.next_server(lambda: cluster.terminate(cluster.server_at(ADDRESSES[1])))

    def until_printed(pattern):
        console = disk(new) / "upper/var/log/cloud-init-output.log"
        until(f"the console has {pattern}", lambda: re.search(pattern, console.read_text(errors="replace")), interval=0.1)

    until_printed("error: 503|Failed to fetch")
    lock = "import fcntl, time; file = open('/var/lib/apt/lists/lock', 'w'); fcntl.lockf(file, fcntl.LOCK_EX); open('/held', 'w'); time.sleep(600)"
    on(new, f'systemd-run --unit=holder python3 -c "{lock}"')
    until("the lock is held", (disk(new) / "upper/held").exists)
    OUTAGE.unlink()
    until_printed("Could not get lock")
    on(new, "systemctl stop holder")
    until_printed("Unpacking")
    cluster.reboot(new)
    data = disk(new) / ("upper/var/lib/etcd/member/wal" if cluster.is_kubernetes else "docker/swarm/raft/wal-v3-encrypted")
    until("the machine has consensus data", data.exists, interval=0.1)
    (data.parent / "witness").touch()
    cluster.reboot(new)
    cluster.until_healthy()
    check(new["id"] in cluster.ids() and (data.parent / "witness").exists(), "the machine was replaced, or its data was erased")
    return "the same machine joined, and kept its data"


def bad_command(cluster, cause, first="true", last="true", meanwhile=None):
    """The commands run before and after the control plane's own."""
    first, last = (f"      - {{Plugin: vanilla, Properties: {{Init: [{json.dumps(it)}]}}}}\n" for it in (first, last))
    spec = replaced(cluster.spec, "      - Plugin: ", first + "      - Plugin: ").replace("  Updating:\n    HealthyDeadline: 10m\n", "", 1)
    # Longer than a good machine needs, and much shorter than the starters' deadline.
    spec = replaced(spec, "  Healing:", last + "  Updating: {HealthyDeadline: 100s}\n  Healing:")
    return survive(cluster, spec, cluster.spec, cause, 1, meanwhile)


def fails_late(cluster):
    return bad_command(cluster, "mount-data-disk: not found", last="mount-data-disk")


def missing_package(cluster):
    return bad_command(cluster, "locate package contanerd", first="apt-get -qq update; apt-get install -y contanerd || exit 1")


def hangs(cluster):
    meanwhile = None if cluster.is_kubernetes else disturb_bad_change(cluster)
    return bad_command(cluster, "has not finished.*waiting for the disk", last="echo waiting for the disk; sleep infinity", meanwhile=meanwhile)


def failed_growth(cluster):
    """While the control plane grows from one machine, the second gets a voting manager, and its etcd member stays a learner."""
    cluster.submit(replaced(cluster.spec, ", ".join(ADDRESSES), ADDRESSES[0]))
    until("one machine is left", lambda: cluster.addresses(CONTROL_PLANE) == ADDRESSES[:1])
    new = cluster.next_server(lambda: cluster.submit(replaced(cluster.spec, "  Healing:\n", "  Healing:\n    BootDeadline: 100s\n")))
    until_stuck_as_learner(new, cluster.server_at(ADDRESSES[0]))
    until("its manager votes", lambda: new["private"] in cluster.voters())
    check(new["id"] in cluster.ids(), "the machine was replaced before its manager voted")
    duration = cluster.until_replaced(new["id"])
    cluster.submit(cluster.spec)
    return f"that machine was replaced, and the cluster was healthy after {duration}"


def recover(cluster):
    """Two control-plane machines are lost together. The steps are those of docs/kubernetes.md."""
    survivor = cluster.server_at(ADDRESSES[0])
    writer = cluster.writer()
    writer.write()
    run(LAB, "Terminate", *ADDRESSES[1:])

    def has_forced_etcds(count):
        return on(survivor, "pgrep --count --full '^/bin/etcd .*--force-new-cluster'", codes=(0, 1)).strip() == count

    for change, has_flag in ((r"s/^\( *\)- etcd$/&\n\1- --force-new-cluster/", "1"), ("/force-new-cluster/d", "0")):
        # The kubelet would take sed's temporary file for a second manifest.
        on(survivor, f"cd /etc/kubernetes && sed '{change}' manifests/etcd.yaml >etcd.yaml && mv etcd.yaml manifests")
        until("etcd restarts", partial(has_forced_etcds, has_flag))
        until("the API answers", lambda: etcd_members(survivor) and cluster.api.nodes())
    on(survivor, "systemctl stop infrakit && infrakit recover --data-dir /var/lib/infrakit --yes && systemctl start infrakit", timeout=180)
    cluster.until_healthy()
    writer.check_none_lost()
    return "the cluster grew back from one survivor, with its data"


def delete(cluster):
    """The steps are those of docs/swarm.md."""
    group = cluster.group(CONTROL_PLANE)
    reply = cluster.infrakit("group", "destroy", group, "--yes", codes=range(1, 100))
    check(f"delete group/{group} --orphan" in reply, reply)
    cluster.infrakit("group", "destroy", "workers", "--yes", "--wait", timeout=600)
    cluster.infrakit("delete", f"group/{group}", "--orphan", "--yes")
    run(LAB, "Terminate", *ADDRESSES)
    until("the cloud is empty", lambda: not cluster.servers(), 60)
    return "destroying the managers' group is refused, and the steps in that message leave no machine"


def upgrade_by_rollout(cluster):
    """An earlier release builds the cluster. As in docs/upgrading.md, the spec then names the current program, `infrakit-next`."""
    checksum = run("sha256sum", str(STATE / "www/infrakit-next"))[:64]
    spec = replaced(re.sub(r"sha256=\w+", f"sha256={checksum}", cluster.spec), "files.test/infrakit", "files.test/infrakit-next")
    managers = cluster.ids(CONTROL_PLANE)
    workers = cluster.ids(POOL)
    level = cluster.query("status")["featureLevel"]
    with cluster.writer().running() as writer:
        cluster.submit(spec)
        duration = cluster.until_replaced(*managers)
    until("the feature level rises", lambda: cluster.query("status")["featureLevel"] > level, 60)
    check(cluster.ids(POOL) == workers, "a worker was replaced")
    return f"all managers replaced after {duration}; {writer}"


def upgraded_managers(cluster):
    """An earlier release builds the cluster, and is upgraded in place. The spec pins no checksum, so later machines are upgraded too."""
    cluster.create(re.sub(r"sha256=\w+", "sha256=$(curl -fsS https://files.test/infrakit | sha256sum | cut -c-64)", cluster.spec))
    (STATE / "www/infrakit-next").replace(STATE / "www/infrakit")
    before = cluster.ids()
    for server in cluster.servers(CONTROL_PLANE):
        on(server, "curl -fsS https://files.test/infrakit | install /dev/stdin /usr/local/bin/infrakit && systemctl restart infrakit", timeout=180)
        cluster.until_healthy()
    until("the feature level rises", lambda: "LevelRaised" in cluster.infrakit("events"), 60)
    # Every member is checked several times.
    time.sleep(45)
    check(cluster.check_healthy() and cluster.ids() == before, "a machine was replaced")
    cluster.infrakit("doctor")
    return "healthy, and no machine replaced"


def wiped_old_founder(cluster):
    """On a first machine from 0.4.0, etcd can start an empty cluster. The managers must believe the other two."""
    founder = cluster.server_at(ADDRESSES[0])
    others = cluster.ids() - {founder["id"]}
    writer = cluster.writer()
    writer.write()
    # In a young cluster, the other members may still have the whole log, and send it to the empty one.
    on(founder, "iptables -I INPUT -p tcp --dport 2380 -j DROP && mv /var/lib/etcd/member /root && pkill -KILL -x etcd")
    until("there is a second cluster", lambda: len(etcd_members(founder)) == 1, 150, 0.2)
    duration = cluster.until_replaced(founder["id"])
    check(others <= cluster.ids(), "other machines were replaced")
    writer.check_none_lost()
    return f"only that machine was replaced, after {duration}"
