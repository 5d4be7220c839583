"""Tries what only a real kernel shows, on machines that `vms up` has prepared: `trials.py swarm|kubernetes WORKERS [STEP...]`.

After each step, a service's virtual address must answer from every node, and the database behind it must have all rows that it has
ever served. The first failure ends the run. Times are reported, not judged.
"""

import json
import os
import sys
import time
from pathlib import Path

from support import check, run, say, until

VMS, LAB = Path(os.environ["VMS"]), Path(os.environ["LAB"])
STATE = VMS / os.environ["CLOUD"]
SLOW = int(os.environ["SLOW"])
KUBERNETES_VERSION = "1.34.3"
IMAGE = "busybox:1.37"
# It serves a row only after that row is on the disk.
DATABASE = "httpd -p 8080 -h /tmp; while :; do date +%s$RANDOM >>/data/rows; sync /data/rows; cp /data/rows /tmp/new; mv /tmp/new /tmp/rows; sleep 5; done"


def vms(*arguments, timeout=300, **options):
    return run(str(Path(__file__).with_name("vms")), *map(str, arguments), timeout=timeout, **options)


def infrakit(*arguments):
    output = vms("laptop", "sh", "-c", 'env "$@" 2>&1', "-", *arguments, timeout=7500)
    say(output)
    return output


class Swarm:
    proof = "through a virtual IP; the routing mesh works"

    @property
    def settings(self):
        return {"Swarm": {}}

    def deploy(self, manager, holder):
        create = "docker service create -qd --no-resolve-image --network own --stop-signal KILL --entrypoint sh"
        database = f"--name database --constraint node.hostname==vm{holder} --mount source=data,target=/data -p 8080:8080"
        vms("on", manager, f"docker network create -d overlay own && {create} {database} {IMAGE} -c '{DATABASE}'")
        vms("on", manager, f"{create} --name client --mode global {IMAGE} -c 'sleep 999999'")

    def read(self, machine):
        """Through the routing mesh, and then from a task through the virtual IP."""
        task = "docker exec $(docker ps -qf name=client) wget -qO- -T 9 http://database:8080/rows"
        return vms("on", machine, f"curl -fsS -m 9 -o /dev/null http://10.0.0.1{machine}:8080/rows && {task}")

    def check_kernel(self, machine):
        setting = "nsenter --net=/run/docker/netns/ingress_sbox cat /proc/sys/net/ipv4/vs/expire_nodest_conn"
        check(vms("on", machine, setting).strip() == "1", "Docker has not set up IPVS for the routing mesh")


class Kubernetes:
    proof = "resolved"

    @property
    def settings(self):
        """kubeadm insists on two CPUs, and the lab's builds have other checksums. The rest is for the emulator's speed."""
        sums = LAB.glob(f"www/release/v{KUBERNETES_VERSION}/bin/linux/amd64/*.sha256")
        install = {
            "Checksums": {f"{KUBERNETES_VERSION}/amd64/{it.stem}": it.read_text() for it in sums},
            "Runtime": json.loads((LAB / "www/runtime.json").read_text()),
        }
        alone = {"extraArgs": [{"name": "leader-elect", "value": "false"}]}
        timeouts = {"controlPlaneComponentHealthCheck": "20m", "kubernetesAPICall": "5m"}
        kubeadm = {
            "ClusterConfiguration": {"controllerManager": alone, "scheduler": alone},
            "InitConfiguration": {"nodeRegistration": {"ignorePreflightErrors": ["NumCPU"]}, "timeouts": timeouts},
        }
        return {"Kubernetes": {"Version": KUBERNETES_VERSION, "Properties": {"Install": install, "Kubeadm": kubeadm}}}

    def deploy(self, manager, _):
        labels = {"app": "database"}
        container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", DATABASE], "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
        volume = {"name": "data", "hostPath": {"path": "/srv/data", "type": "DirectoryOrCreate"}}
        pod = {"metadata": {"labels": labels}, "spec": {"containers": [container], "volumes": [volume], "terminationGracePeriodSeconds": 1}}
        specs = [
            ("apps/v1", "Deployment", {"selector": {"matchLabels": labels}, "template": pod}),
            ("v1", "Service", {"selector": labels, "clusterIP": "10.96.0.80", "ports": [{"port": 8080}]}),
        ]
        items = [{"apiVersion": version, "kind": kind, "metadata": {"name": "database"}, "spec": spec} for version, kind, spec in specs]
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        vms("on", manager, "kubectl --kubeconfig /etc/kubernetes/admin.conf apply --validate=false -f -", text=manifest)

    def read(self, machine):
        return vms("on", machine, "curl -fsS -m 9 http://10.96.0.80:8080/rows")

    def check_kernel(self, machine):
        facts = vms("on", machine, "swapon --noheadings; ctr version | grep Version:").split()
        check(len(facts) == 4 and facts[3].lstrip("v").startswith("2."), f"the machine has swap, or no containerd 2: {facts}")


class Cluster:
    def __init__(self, flavor, workers):
        self.flavor, self.machines = flavor, range(1, workers + 2)
        self.served = STATE / "served-rows"

    def write_file(self):
        key = (VMS / "host-key.pub").read_text().strip()
        hosts = [{"name": f"vm{it}", "address": f"10.0.0.1{it}", "user": "deploy", "host_key": key} for it in self.machines]
        hosts[0]["pool"] = "control-plane"
        properties = self.flavor.settings | {
            "Provider": {"Plugin": "ssh", "Files": {"key-file": "~/.ssh/key"}, "Hosts": hosts},
            "ControlPlane": {"Size": 1},
            "Workers": {"general": {"Size": len(hosts) - 1}} if hosts[1:] else {},
            "Access": {"SSHKey": "~/.ssh/key.pub", "From": ["10.0.0.1"]},
        }
        (STATE / "home/prod.yaml").write_text(json.dumps({"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties}))

    def boot_ids(self):
        return [until(f"vm{it} answers", lambda it=it: vms("on", it, "cat /proc/sys/kernel/random/boot_id"), 900, 5) for it in self.machines]

    def check_serving(self):
        """Returns the number of rows."""
        for machine in self.machines:
            before = self.served.read_text() if self.served.exists() else ""

            def has_new_row(machine=machine, before=before):
                rows = self.flavor.read(machine)
                return rows if rows != before else None

            rows = until(f"the database answers from vm{machine}", has_new_row, 400 * SLOW, 15)
            check(rows.startswith(before), "the database has lost rows that it had served")
            self.served.write_text(rows)
            self.flavor.check_kernel(machine)
            limit = int(vms("on", machine, "cat /proc/sys/fs/inotify/max_user_instances"))
            check(limit >= 8192, f"vm{machine} allows {limit} inotify instances")
        until("the cluster has converged", lambda: vms("laptop", "infrakit", "wait", "-f", "prod.yaml", "--timeout=20s") or True, 400 * SLOW, 15)
        return len(rows.splitlines())


def create(cluster):
    for it in cluster.machines:
        vms("boot", it)
    cluster.boot_ids()
    cluster.write_file()
    check(cluster.flavor.proof in infrakit("infrakit", "cluster", "create", "prod.yaml", "--yes", "--timeout=2h"), "the test workload has used no virtual address")
    cluster.flavor.deploy(1, cluster.machines[-1])


def reboot(cluster):
    before = cluster.boot_ids()
    for it in cluster.machines:
        vms("on", it, "systemctl --no-block reboot", codes=(0, 255))
    until("all machines have rebooted", lambda: not set(before) & set(cluster.boot_ids()), 1800, 15)


def power_cut(cluster):
    """The router boots more slowly than the servers. Debian 13 takes a link-local address meanwhile, and starts its services."""
    for it in cluster.machines:
        vms("cut", it)
    vms("dhcp", "off")
    for it in cluster.machines:
        vms("boot", it)
    until("all machines have booted", lambda: all("login:" in (STATE / f"vm{it}.log").read_text(errors="replace") for it in cluster.machines), 1800)
    time.sleep(25 * SLOW)
    vms("dhcp", "on")


def upgrade(_):
    (STATE / "home/infrakit-amd64").write_bytes((STATE / "bin/infrakit").read_bytes() + b"another build")
    infrakit("INFRAKIT_PROGRAMS_DIR=.", "infrakit", "cluster", "upgrade", "prod.yaml", "--yes")


def delete(cluster):
    infrakit("infrakit", "cluster", "delete", "prod.yaml", "--yes")
    for it in cluster.machines:
        left = vms("on", it, "command -v dockerd containerd kubelet infrakit; systemctl list-units --no-legend 'infrakit*' 'containerd*'; true")
        check(not left.strip(), f"vm{it} still has {left}")
    rows = vms("on", cluster.machines[-1], "cat /var/lib/docker/volumes/data/_data/rows /srv/data/rows 2>/dev/null; true")
    check(rows.startswith(cluster.served.read_text()), "the reset has removed the database")


STEPS = {it.__name__.replace("_", "-"): it for it in (create, reboot, power_cut, upgrade, delete)}


def main(flavor, workers, *names):
    cluster = Cluster({"swarm": Swarm, "kubernetes": Kubernetes}[flavor](), int(workers))
    for name in names or STEPS:
        say(name)
        began, result = time.monotonic(), "FAILED"
        try:
            STEPS[name](cluster)
            rows = "the volume stays" if name == "delete" else f"every node reaches all {cluster.check_serving()} rows"
            result = f"{rows}; {time.monotonic() - began:.0f} s"
        finally:
            print(f"| {os.environ['DEBIAN']} | {flavor} | 1+{workers} | {name} | {result} |", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
