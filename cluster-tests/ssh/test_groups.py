"""Groups of real managers, with the real flavors. The first manager runs beside the tests, in the lab's network."""

import json
import os
import subprocess
from contextlib import contextmanager

from hosts import INSTALL, KEY, STATE, SshPlugin
from support import Failed, run, until

# The stripped program, which the hosts download faster.
PROGRAM = str(STATE / "www/infrakit")
# A reset keeps system users, and directories that other software shares.
CONTENTS = """dpkg-query -Wf '${Package} ${Status}\n'; ls /sys/class/net; cat /etc/hosts; ps -eo comm | grep -E 'kube|etcd|pause|shim' || :
    find /etc /opt /usr/local /usr/bin /lib/systemd /var/lib/{docker,containerd,kubelet,etcd,infrakit*} ! -type d ! -path '*-ssh/*' || :"""


def group(allocation, flavor, properties, **more):
    spec = {"Allocation": allocation, "Instance": {"Plugin": "ssh"}, "Flavor": {"Plugin": flavor, "Properties": properties}} | more
    return json.dumps({"kind": "group", "metadata": {"name": "nodes"}, "properties": spec})


class Cluster:
    def __init__(self, plugin, directory):
        self.plugin, self.directory = plugin, directory

    def run(self, *arguments, **options):
        return run(PROGRAM, "--host", str(self.directory / "manager.sock"), *arguments, timeout=700, **options)

    def apply(self, *arguments, **more):
        self.run("apply", "-", "--wait", "--timeout", "6m", text=group(*arguments, **more))

    def destroy(self):
        self.run("group", "destroy", "nodes", "--yes", "--wait", "--timeout", "3m")
        assert not self.plugin.listed()


@contextmanager
def cluster(directory, hosts, *options):
    with SshPlugin(directory, hosts, {"abandon-after": "5s"}) as plugin, (directory / "manager.log").open("w") as log:
        it = Cluster(plugin, directory / "data")
        command = [PROGRAM, "manager", "start", "--name=first", "--bootstrap", "--listen=10.0.0.1:7701", f"--data-dir={it.directory}"]
        with subprocess.Popen([*command, *options], env=plugin.environment, stdout=log, stderr=log) as manager:
            try:
                until("the manager answers", lambda: it.run("status"), 60)
                yield it
            except Failed:
                print(it.run("why", "nodes", codes=range(9)))
                raise
            finally:
                manager.kill()


@contextmanager
def unchanged(host):
    before = set(host.sh(CONTENTS).splitlines())
    yield
    changed = before ^ set(host.sh(CONTENTS).splitlines())
    assert not changed, "\n".join(sorted(changed))


def test_a_rollout_uses_a_spare_host_and_otherwise_replaces_in_place(take, tmp_path):
    hosts = take(3)
    instance = {"Plugin": "ssh", "Properties": {"Reset": ["date '+%s.%N -' >>/srv/times"]}}
    with cluster(tmp_path, hosts, "--plugin=vanilla") as it:

        def apply(size, version):
            for host in hosts:
                host.sh(": >/srv/times")
            properties = {"Init": ["date '+%s.%N +' >>/srv/times", f"# {version}"]}
            it.apply({"Size": size}, "vanilla", properties, Instance=instance, Updating={"Duration": "3s"})
            return "".join(line[-1] for line in sorted(line for host in hosts for line in host.sh("cat /srv/times").splitlines()))

        assert [apply(2, 1), apply(2, 2), apply(3, 2), apply(3, 3)] == ["++", "+-+-", "+", "-+-+-+"]


def test_a_dead_host_is_healed_after_a_restart_of_the_plugin(take, tmp_path):
    hosts = take(3)
    with cluster(tmp_path, hosts, "--plugin=vanilla") as it:
        it.apply({"Size": 2}, "vanilla", {"Health": {"TCP": "{IP}:22", "Grace": "1s"}}, Healing={"UnhealthyFor": "5s"})
        lost = min(it.plugin.listed())
        with next(host for host in hosts if lost.startswith(host.name)).unreachable():
            it.plugin.restart()
            assert lost in it.plugin.listed()
            until("the member is replaced", lambda: lost not in it.plugin.listed() and len(it.plugin.listed()) == 2, 180)


def test_managers_under_the_packaged_units_replace_their_own_host(take, tmp_path):
    *hosts, jump = take(3)
    declared = [it.declaration(jump={"address": jump.address, "host_key": jump.host_key}) for it in hosts]
    manager = {
        "Files": {"ssh-key": "secret://ssh-key", "hosts.yaml": "secret://hosts"},
        "Options": {"ssh.key-file": "/etc/infrakit/files/ssh-key", "ssh.hosts": "/etc/infrakit/files/hosts.yaml"},
    }
    infrakit = ["env", f"INFRAKIT_HOME={tmp_path}/home", f"XDG_CONFIG_HOME={tmp_path}/config", PROGRAM]
    secrets = [f"--secret=ssh-key={KEY}", f"--secret=hosts={tmp_path}/hosts.json"]
    with unchanged(hosts[0]), unchanged(hosts[1]), SshPlugin(tmp_path, declared) as observer:
        options = ["--outside", "--advertise=10.0.0.1:7701", f"--state-dir={tmp_path}/state", "--timeout=4m", *secrets]
        run(*infrakit, "bootstrap", "-", *options, text=group({"Size": 1}, "vanilla", {"BootService": {"Manager": manager}}), timeout=300)
        [first] = observer.listed()
        run(*infrakit, "rollout", "restart", "nodes")
        until("the first host is released", lambda: first not in observer.listed(), 300)
        [second] = observer.listed()
        observer.release(second)


@contextmanager
def swarm_worker(directory, host, leader):
    """Makes the host a worker of a new Swarm, and releases it."""
    leader.sh(f"{INSTALL} docker.io docker-cli; docker swarm init --default-addr-pool 10.192.0.0/12")
    process = json.loads(run("runc", "--root", str(STATE / "runc"), "state", f"{os.environ['CLOUD']}-{leader.id}"))["pid"]
    try:
        with cluster(directory, [host], "--plugin=swarm", f"--set=swarm.host=unix:///proc/{process}/root/run/docker.sock") as it:
            it.apply({"Size": 1}, "swarm/worker", {"SwarmJoinIP": leader.address, "BootService": {}})
            assert leader.sh("docker node ls --format '{{.Status}}'").split() == ["Ready"] * 2
            yield it
            it.destroy()
    finally:
        leader.sh("docker swarm leave --force")


def join_swarm(directory, host, leader):
    with swarm_worker(directory, host, leader):
        pass


def test_a_swarm_worker_refuses_a_missing_version_and_gives_its_task_time_to_stop(take, tmp_path):
    host, leader = take(2)
    with swarm_worker(tmp_path, host, leader) as it:
        spec = group({"Size": 1}, "swarm/worker", {"SwarmJoinIP": leader.address, "BootService": {}, "Engine": {"Version": "99"}})
        assert "apt has no docker.io 99" in it.run("apply", "-", text=spec, codes=[65])
        # The flush outlasts both the flavor's default timeout and the managers' patience with a drain.
        task = 'trap "sleep 80; touch /out/flushed; exit" TERM; touch /out/started; while sleep 1; do :; done'
        host.sh("mkdir /run/out")
        leader.sh(f"""docker service create -d --no-resolve-image --constraint node.role==worker --stop-grace-period 3m \
            --mount type=bind,source=/run/out,target=/out --entrypoint sh busybox:1.37 -c '{task}'""")
        until("the task runs", lambda: host.has("/run/out/started"), 120)
    assert host.has("/run/out/flushed")


def found_kubernetes(directory, host):
    network = {"Name": "network", "Path": "https://files.test/cni.yaml"}
    properties = {"KubeClusterID": directory.name, "Version": "1.34.3", "BootService": {}, "KubeAddOns": [network]}
    # The lab's programs are not Kubernetes' own builds.
    sums = STATE.parent.glob("www/release/v1.34.3/bin/linux/amd64/*.sha256")
    properties["Install"] = {"Checksums": {f"1.34.3/amd64/{it.stem}": it.read_text() for it in sums}}
    with cluster(directory, [host], "--plugin=kubernetes") as it:
        it.apply({"LogicalIDs": [host.address]}, "kubernetes/manager", properties)
        host.sh("kubectl -n kube-system rollout status deployment/coredns --timeout 2m")
        spec = group({"LogicalIDs": [host.address]}, "kubernetes/manager", properties | {"Version": "1.34.99", "Install": {}})
        assert "cannot download v1.34.99" in it.run("plan", "-", text=spec, codes=[65])
        it.destroy()


def test_a_released_host_joins_other_clusters(take, tmp_path):
    host, leader = take(2)
    with unchanged(host):
        found_kubernetes(tmp_path / "one", host)
    with unchanged(host):
        join_swarm(tmp_path / "two", host, leader)
    with unchanged(host):
        found_kubernetes(tmp_path / "three", host)


def test_a_docker_engine_from_before_the_claim_keeps_its_data_and_settings(take, tmp_path):
    _, leader, host = take(3)
    settings = '{"labels": ["own=1"]}'
    host.sh(f"{INSTALL} docker.io docker-cli; docker volume create own; echo '{settings}' >/etc/docker/daemon.json")
    for name in "one", "two":
        join_swarm(tmp_path / name, host, leader)
        assert host.sh("docker volume ls -q; cat /etc/docker/daemon.json") == f"own\n{settings}"
