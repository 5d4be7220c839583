"""The trials of deploy/examples/aws-swarm.yaml: the boot service, and managers with assigned addresses."""

import json
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from clusters import (
    ADDRESSES,
    BOOTSTRAP,
    LAB,
    STATE,
    Swarm,
    docker,
    infrakit,
    kill_leader,
    machines,
    on,
    query,
    remove_all_machines,
    tags,
    why,
)
from support import check, repeating, replaced, run, say, until

BOOT = "upper/var/lib/infrakit-boot"
COMMAND = [*BOOTSTRAP, "--secret=cloud=/srv/key"]
CREDENTIAL = "dummy-credential '\"$HOME %h \\ `id`"
OTHER_PROGRAM = "usr/lib/infrakit/programs/infrakit-arm64"
IS_DEBIAN_12 = (STATE.parent / "root/etc/debian_version").read_text().startswith("12.")
MACHINE = str(Path(LAB).with_name("machine"))
OUTAGE = STATE / "mirror-is-down"


class StockSwarm(Swarm):
    def __init__(self) -> None:
        super().__init__("example.yaml")
        if IS_DEBIAN_12:
            self.starter = self.starter.replace('"26.1"', '"20.10"')
        secrets = '          Environment: {AWS_SECRET_ACCESS_KEY: "secret://cloud"}\n          Files: {key: "secret://cloud"}\n'
        self.spec = replaced(self.starter, "        Manager:\n", f"        Manager:\n{secrets}")

    def seed(self, spec: str | None = None) -> None:
        super().seed(spec)
        for path, text in (("srv/key", CREDENTIAL), (OTHER_PROGRAM, "arm64")):
            on(ADDRESSES[0], "install", "-D", "/dev/stdin", f"/{path}", text=text)

    def create(self, spec: str | None = None) -> None:
        self.seed(spec)
        on(ADDRESSES[0], *COMMAND, timeout=1200)
        self.connect()


def members(group: str) -> dict[str, str]:
    return {address: it for address, it in machines().items() if tags(it).get("infrakit.group") == group}


def boot_log(instance: str) -> str:
    return (STATE / instance / BOOT / "log").read_text(errors="replace")


def next_machine(*command: str, text: str = "") -> tuple[str, str]:
    """Runs a command, and returns the address and the ID of the machine that it creates."""
    before = machines().items()
    infrakit(*command, text=text)
    return until("a machine is created", lambda: machines().items() - before, interval=0.1).pop()


def cut_power(address: str, instance: str) -> None:
    """The cloud alone would be too slow to hit a short step."""
    run(MACHINE, "stop", instance)
    run(LAB, "Reboot", address)


def start(cluster: StockSwarm) -> str:
    began = time.monotonic()
    cluster.create()
    return f"3 + 2 ready machines after {time.monotonic() - began:.0f} s"


def interrupted(cluster: StockSwarm) -> str:
    """The bootstrap gets a wrong instance, a wrong option and a wrong version. Then the seed loses power in each step."""
    cluster.seed()
    address, instance = machines().popitem()
    for spec, options, message in [
        (cluster.spec, ["--instance=i-0"], "does not list `i-0`"),
        (replaced(cluster.spec, "aws.types", "aws.typo"), [], "Manager.Options.aws.typo"),
        (replaced(cluster.spec, 'Version: "', 'Version: "1.'), [], "change Engine.Version"),
    ]:
        reply = on(address, *("-" if it.endswith(".yaml") else it for it in COMMAND), *options, text=spec, codes=range(1, 100))
        say(reply)
        check(message in reply, reply)
    for stage in ("upper/usr/bin/containerd", "docker/swarm/raft", "upper/var/lib/infrakit/manager.sock"):
        with subprocess.Popen([LAB, "on", address, *COMMAND]):
            until(f"{stage} exists", (STATE / instance / stage).exists, timeout=240, interval=0.02)
            cut_power(address, instance)
        until("the seed has booted", lambda: on(address, "systemctl", "is-active", "multi-user.target"))
    on(address, *COMMAND, timeout=1200)
    cluster.connect()
    return "one cluster with 3 + 2 machines after three errors and three power cuts"


def reinstall(cluster: StockSwarm) -> str:
    """The commands of an upgrade in docs/managers.md, with the same release."""
    before = machines()
    for address in members("managers"):
        on(address, "install", "/var/lib/infrakit-boot/infrakit", "/usr/bin/infrakit")
        on(address, "systemctl", "restart", "infrakit-plugins", "infrakit")
        cluster.until_whole()
    check(machines() == before, "a machine was replaced")
    infrakit("doctor")
    return "healthy, and no machine replaced"


def outside(cluster: StockSwarm) -> str:
    """The temporary manager leaves before the first machine has reported the end of its boot."""
    remove_all_machines()
    environment = (STATE.parent / "root/etc/environment").read_text().split()
    with tempfile.TemporaryDirectory() as home:
        Path(home, "key").write_text(CREDENTIAL)
        program = [
            "env",
            "-i",
            "PATH=/usr/bin:/bin",
            f"HOME={home}",
            f"INFRAKIT_RUNTIME_DIR={home}",
            *environment,
            str(STATE / "www/infrakit"),
        ]
        options = ["--outside", "--advertise=10.0.0.1:7701", f"--state-dir={home}/state", f"--secret=cloud={home}/key"]
        say(run(*program, "bootstrap", "-", *options, f"--set=swarm.host=unix://{home}/none", text=cluster.spec, timeout=900))
    cluster.connect()
    return "3 + 2 ready machines, and the temporary manager has left"


def secrecy(_: StockSwarm) -> str:
    texts, sizes, managers = [infrakit("events")], [], members("managers")
    for address, instance in machines().items():
        user_data = (STATE / instance / "upper/var/lib/cloud/seed/nocloud/user-data").read_text()
        sizes.append(len(user_data))
        texts += [
            user_data,
            str(tags(instance)),
            boot_log(instance),
            on(address, "sh", "-c", "journalctl -o cat; cat /var/log/cloud-init*"),
        ]
        files = on(address, "sh", "-c", "grep -rls dummy-credential /etc /var/lib/infrakit-boot* | xargs -r stat -c %a:%n").split()
        check(
            sorted(files) == (["600:/etc/infrakit/plugins.env", "640:/etc/infrakit/files/key"] if address in managers else []), str(files)
        )
    for address in managers:
        environment = on(address, "sh", "-c", "cat /proc/$(systemctl show -p MainPID --value infrakit-plugins)/environ")
        check(f"AWS_SECRET_ACCESS_KEY={CREDENTIAL}" in environment.split("\0"), "the plugins lack the credential")
    found = re.findall("PRIVATE KEY|SWMTKN-1|dummy-credential", "".join(texts))
    check(not found and max(sizes) < 4096, f"found {found}; the user data has {sizes} bytes")
    return f"no key, Swarm token or credential in user data (at most {max(sizes)} bytes), tags, events or logs"


def check_overlay(first: str, second: str) -> None:
    """Containers on two machines find each other by name, which needs the nodes' gossip."""
    docker("network", "create", "--driver=overlay", "--attachable", "trial")
    on(first, "docker", "run", "--detach", "--name=peer", "--network=trial", "files.test/pause:1")
    ping = "for n in $(seq 20); do ping -c 1 -W 1 peer && exit; sleep 1; done; exit 1"
    on(second, "docker", "run", "--rm", "--network=trial", "--entrypoint=sh", "files.test/pause:1", "-c", ping, timeout=120)
    on(first, "docker", "rm", "--force", "peer")
    until("the network is removed", lambda: docker("network", "rm", "trial"), timeout=60)


def roll(cluster: StockSwarm) -> str:
    """Every manager gets a new address. One worker is off throughout, and the other has a power cut afterwards. Both must find them."""
    old, workers = members("managers"), members("workers")
    present, absent = sorted(workers)
    nodes = docker("node", "ls", "--quiet", "--filter=role=worker")
    infrakit("instance", "protect", workers[absent])
    run(MACHINE, "stop", workers[absent])  # Healing would start a machine that the cloud reports as stopped.
    own: list[int] = []
    swarms: list[int] = []

    def sample() -> None:
        own.append(sum(it["role"] != "Learner" and it["status"] == "Reachable" for it in query("node", "ls")["items"]))
        swarms.append(len(re.findall("Leader|Reachable", docker("node", "ls", "--format", "{{.ManagerStatus}}"))))

    with cluster.writer().running(2) as writer, repeating(sample, 0.5):
        began = time.monotonic()
        infrakit("rollout", "restart", "managers")
        until("the managers are replaced", lambda: not old.items() & machines().items(), timeout=1800)
        duration = time.monotonic() - began
    check(min(own + swarms) >= 3, f"InfraKit's voters were {own}, and the Swarm's {swarms}")
    new = members("managers")
    check(len({it.split(".")[2] for it in new}) == 3, f"the managers {new} are not in three zones")
    check(all((STATE / it / "upper" / OTHER_PROGRAM).exists() for it in new.values()), "the program for arm64 was lost")
    began = time.monotonic()
    run(LAB, "Reboot", absent)
    cluster.until_whole()
    returned = time.monotonic() - began
    infrakit("instance", "unprotect", workers[absent])
    check_overlay(present, absent)
    run(LAB, "Reboot", present)
    time.sleep(30)  # The Swarm needs that long to notice a node that does not return.
    cluster.until_whole()
    check(members("workers") == workers, "a worker was replaced")
    check(docker("node", "ls", "--quiet", "--filter=role=worker") == nodes, "a worker has a new node")
    restarts = [on(it, "journalctl", "-u", "infrakit-reconnect").count("restarting Docker") for it in (present, absent)]
    # The cloud may give a new manager the address of an old one.
    check(restarts == [0, 0 if old.keys() & new.keys() else 1], f"Docker's restarts on the two workers were {restarts}")
    check(not any(on(it, "ss", "-Hltn", "sport = :2377") for it in workers), "a connected worker still listens")
    return (
        f"all replaced after {duration:.0f} s; at least 3 voters in {len(own)} + {len(swarms)} samples; no worker replaced; "
        f"the absent worker is healthy {returned:.0f} s after its start; {writer}"
    )


def lose_seed(cluster: StockSwarm) -> str:
    """The seed's node has neither a link that follows from its slot, nor an address that its successor takes."""
    if ADDRESSES[0] not in machines():
        cluster.create()
    return f"replaced, and no stale node, after {cluster.lose(ADDRESSES[0])}"


def at_each_step(cluster: StockSwarm, fault: Callable[[str, str], object]) -> str:
    """Replaces a manager. The mirror is down, except between the installation's first failure and its end."""
    old = min(members("managers").values())
    OUTAGE.touch()
    address, new = next_machine("instance", "replace", old)
    disk = STATE / new

    def strike(step: str, has_begun: Callable[[], object]) -> None:
        until(f"`{step}` runs", has_begun, interval=0.02, timeout=300)
        fault(address, new)
        say(f"fault at `{step}`")

    strike("download infrakit", (disk / BOOT / "new").exists)
    until("`why` shows the outage", lambda: re.search("(?s)install.Docker.*(503|failed to)", why("managers")))
    # The last step is otherwise too short to be hit.
    on(address, "tee", "/var/lib/infrakit-boot/report-trial", text="test -e /released")
    OUTAGE.unlink()
    strike("install Docker", lambda: "Unpacking" in boot_log(new))
    strike("join the Swarm", (disk / "docker/swarm/raft/wal-v3-encrypted").exists)
    OUTAGE.touch()
    strike("start the manager", lambda: any((disk / "upper/var/lib/infrakit").iterdir()))
    strike("finish", lambda: "step `finish`" in boot_log(new))
    until("the last step is released", lambda: not on(address, "touch", "/released"))
    duration = cluster.until_replaced(old)
    OUTAGE.unlink()
    check(machines().get(address) == new, "the machine was replaced")
    return (
        f"the same machine joined once, {duration} after the fifth fault; its steps: {', '.join(re.findall('step `(.*)`', boot_log(new)))}"
    )


def power_cuts(cluster: StockSwarm) -> str:
    return at_each_step(cluster, cut_power)


def leader_kills(cluster: StockSwarm) -> str:
    def kill(address: str, _: str) -> None:
        # The step continues, but the next one does not begin.
        signal = ["systemctl", "kill", "--kill-whom=main", "infrakit-boot", "--signal"]
        on(address, *signal, "STOP")
        kill_leader()
        on(address, *signal, "CONT")

    return at_each_step(cluster, kill)


@contextmanager
def extra_worker(cluster: StockSwarm, engine: dict[str, object], environment: dict[str, str]) -> Iterator[tuple[str, str]]:
    spec = replaced(replaced(cluster.spec.split("---\n")[1], "name: workers", "name: extra"), "Size: 2", "Size: 1")
    spec = replaced(spec, "{}", json.dumps({"Environment": environment}))
    spec = re.sub(r"\{Version: .*}", lambda _: json.dumps(engine), spec)
    yield next_machine("apply", "-", text=spec)
    infrakit("group", "destroy", "extra", "--yes", "--wait", timeout=300)


def missing_version(cluster: StockSwarm) -> str:
    with extra_worker(cluster, {"Version": "1.2"}, {}) as (_, instance):
        until("the step fails", lambda: "exit status" in boot_log(instance), interval=0.05)
        began = time.monotonic()
        until("`why` has the cause", lambda: re.search("`install Docker` failed.*Engine.Version", " ".join(why("extra").split())), 60, 0.2)
        return f"`why` names the step and the cause after {time.monotonic() - began:.1f} s"


def mirror_and_proxy(cluster: StockSwarm) -> str:
    host = min(members("workers"))
    on(host, "apt-get", "install", "-qy", "tinyproxy-bin")
    on(host, "tee", "/srv/proxy.conf", text="Port 3128\n")
    on(host, "systemd-run", "--unit=proxy", "tinyproxy", "-dc", "/srv/proxy.conf")
    sources = "Types: deb\nURIs: https://files.test/debian\nSuites: ./\nSigned-By: /etc/apt/keyrings/lab.asc"
    engine: dict[str, object] = {"AptSources": sources, "Config": {"registry-mirrors": ["https://files.test"]}}
    with extra_worker(cluster, engine, {"https_proxy": f"http://{host}:3128"}) as (address, _):
        until("the worker is ready", lambda: query("group", "describe", "extra")["ready"], interval=3)
        check("_debian_._Packages" in on(address, "ls", "/var/lib/apt/lists"), "apt has used the image's sources")
        by_apt = on(host, "journalctl", "-u", "proxy").count("CONNECT files.test")
        on(address, "docker", "pull", "pause:1")
        check(0 < by_apt < on(host, "journalctl", "-u", "proxy").count("CONNECT files.test"), "the proxy was not used")
        packages = ["containerd", "docker.io"] if IS_DEBIAN_12 else ["containerd", "docker-cli", "docker.io"]
        check(on(address, "apt-mark", "showhold").split() == packages, "the packages are not held")
    on(host, "systemctl", "stop", "proxy")
    return "apt and Docker use the mirrors through the proxy, and the packages are held"


def bad_option(cluster: StockSwarm) -> str:
    """A manager whose plugins cannot start must not take the place of one that works."""
    before = machines()
    # `apply` checks the names of options, but only the plugin checks their values.
    next_machine("apply", "-", text=replaced(cluster.spec, "aws.types: ec2-instance", "aws.types: typo"))
    until("`why` has the cause", lambda: re.search("`start the manager` failed.*unknown type `typo`", " ".join(why("managers").split())), 300)
    infrakit("apply", "-", text=cluster.spec)
    cluster.until_whole()
    check(machines() == before, "a machine was replaced")
    return "`why` names the step and the option, and the old managers stay"


TRIALS = [start, secrecy, missing_version, reinstall, roll, power_cuts, leader_kills, mirror_and_proxy, bad_option]
TRIALS += [interrupted, lose_seed, outside]
