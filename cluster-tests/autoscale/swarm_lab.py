"""One Swarm manager in a container, and one InfraKit manager on the host that creates workers as containers."""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, TypeVar

HERE = Path(__file__).resolve().parent
IMAGE = "infrakit-test:node"
# The image of the tasks. Each machine creates it, and its name keeps the engines from asking a registry.
TASK_IMAGE = "localhost/busybox"
GROUP, AUTOSCALER = "workers", "autoscaler/workers"
SECURITY_OPTIONS = ["seccomp=unconfined", "apparmor=unconfined", "systempaths=unconfined"]
IMPORT_TASK_IMAGE = (
    "until docker info >/dev/null 2>&1; do sleep 0.2; done; "
    f"docker image inspect {TASK_IMAGE} >/dev/null 2>&1 || tar -C / -hc bin/busybox | docker import - {TASK_IMAGE}"
)

T = TypeVar("T")
Json = dict[str, Any]


class Failed(Exception):
    pass


def say(text: str) -> None:
    print(f"   {time.strftime('%T')} {text}", file=sys.stderr, flush=True)


def check(condition: object, what: str) -> None:
    if not condition:
        raise Failed(what)


def run(*command: str, text: str = "", timeout: float = 120, env: dict[str, str] | None = None) -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=timeout, env=env, check=False)
    check(done.returncode == 0, f"{' '.join(command)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def until(what: str, condition: Callable[[], T | None], timeout: float = 240) -> T:
    """Returns the first true result. A condition that fails is tried again."""
    deadline, last = time.monotonic() + timeout, ""
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (Failed, subprocess.TimeoutExpired) as error:
            last = f": {error}"
        time.sleep(0.5)
    raise Failed(f"timed out waiting until {what}{last}")


class Lab:
    """A machine is named by its short container ID, which is also its instance ID and its host name."""

    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.directory, self.cleanup = directory, cleanup
        self.name = f"infrakit-autoscale-{os.getpid()}"
        self.label = f"infrakit.trial={self.name}"
        # Mounted at /shared in every machine.
        self.shared = directory / "shared"
        self.shared.mkdir()
        self.socket = f"unix://{directory}/engine/docker.sock"
        self.env = {
            **os.environ,
            "INFRAKIT_HOME": str(directory / "home"),
            "INFRAKIT_PLUGINS_DIR": str(directory / "plugins"),
            "INFRAKIT_HOST": str(directory / "data/manager.sock"),
        }
        self.host_config: Json = {
            "NetworkMode": self.name,
            "Init": True,
            "CapAdd": ["ALL"],
            "CapDrop": ["SYS_RESOURCE"],
            "SecurityOpt": SECURITY_OPTIONS,
            "CgroupnsMode": "host",
            "Tmpfs": {"/run": ""},
            "Binds": [
                "/sys/fs/cgroup:/sys/fs/cgroup:rw",
                f"{self.shared}:/shared",
                f"{HERE}/swarm-machine.sh:/usr/local/sbin/machine:ro",
                f"{HERE}/nvidia-smi.sh:/usr/local/bin/nvidia-smi:ro",
            ],
        }
        # The engine's start script leaves the control groups alone if fstab has them.
        prepare = "grep -qs cgroup /etc/fstab || echo cgroup >>/etc/fstab; mkdir -p /etc/docker; "
        prepare += """[ -e /etc/docker/daemon.json ] || echo '{"oom-score-adjust": 0}' >/etc/docker/daemon.json; """
        self.command = ["sh", "-c", prepare + 'exec machine "$@"', "machine"]

        run("docker", "network", "create", "--internal", self.name)
        cleanup.callback(run, "docker", "network", "rm", self.name)
        cleanup.callback(self.remove_containers)
        self.address = self.start_swarm()
        self.cpus = int(self.swarm("info", "--format", "{{.NCPU}}"))
        self.spawn("machine-events", "docker", "events", "--format={{json .}}", f"--filter=label=infrakit.group={GROUP}")
        self.spawn("node-events", "docker", "-H", self.socket, "events", "--format={{json .}}", "--filter=type=node")
        options = ["--name=m1", f"--data-dir={directory}/data", "--listen=127.0.0.1:0", "--bootstrap"]
        options += ["--plugin=docker,swarm,vanilla,combo", f"--set=docker.namespace={self.label}", f"--set=swarm.host={self.socket}"]
        self.spawn("manager", os.environ["INFRAKIT_BIN"], "manager", "start", *options)
        until("the InfraKit manager answers", lambda: self.infrakit("group", "ls", "-o", "json"), 60)

    def start_swarm(self) -> str:
        options = [f"--name={self.name}", f"--network={self.name}", f"--label={self.label}", "--init", "--cgroupns=host"]
        options += ["--cap-add=ALL", "--cap-drop=SYS_RESOURCE", "--tmpfs=/run", "--volume=/var/lib/docker"]
        options += [f"--security-opt={it}" for it in SECURITY_OPTIONS]
        options += [f"--volume={it}" for it in [*self.host_config["Binds"], f"{self.directory}/engine:/engine"]]
        run("docker", "run", "--detach", *options, IMAGE, *self.command, "--host=unix:///engine/docker.sock")
        address = run("docker", "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.name).strip()
        until("the Swarm manager's engine answers", lambda: self.swarm("info"), 60)
        self.swarm("swarm", "init", "--advertise-addr", address, "--availability=drain")
        return address

    def spawn(self, name: str, *command: str) -> None:
        with (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.env)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)

    def remove_containers(self) -> None:
        def remove() -> bool:
            containers = run("docker", "ps", "--all", "--quiet", f"--filter=label={self.label}").split()
            if containers:
                run("docker", "rm", "--force", "--volumes", *containers)
            return not containers

        until("all containers are removed", remove)
        # The docker plugin stores the tags that change on volumes.
        for volume in run("docker", "volume", "ls", "--quiet", f"--filter=label={self.label}").split():
            run("docker", "volume", "rm", volume)

    def infrakit(self, *arguments: str, text: str = "") -> str:
        return run(os.environ["INFRAKIT_BIN"], *arguments, text=text, env=self.env)

    def swarm(self, *arguments: str) -> str:
        return run("docker", "-H", self.socket, *arguments)

    def apply(self, flavor: Json, autoscaler: Json) -> None:
        config = {"Image": IMAGE, "Cmd": self.command, "Volumes": {"/var/lib/docker": {}}}
        flavors = [
            {"Plugin": "vanilla", "Properties": {"Init": [IMPORT_TASK_IMAGE]}},
            {"Plugin": "swarm/worker", "Properties": {"SwarmJoinIP": self.address, "Capacity": {"CPU": self.cpus}, **flavor}},
        ]
        group = {
            "Allocation": {"Min": 0, "Max": 12},
            "Instance": {"Plugin": "docker", "Properties": {"Config": config, "HostConfig": self.host_config}},
            "Flavor": {"Plugin": "combo", "Properties": flavors},
            "Healing": {"UnhealthyFor": "10s", "CheckEvery": "2s"},
        }
        policy = {"Groups": [GROUP], "Max": 12, "Workloads": True, "ScaleDownDelay": "5s", **autoscaler}
        objects = [{"kind": kind, "metadata": {"name": GROUP}, "properties": it} for kind, it in [("group", group), ("autoscaler", policy)]]
        self.infrakit("apply", "--wait", "-", text="\n---\n".join(json.dumps(it) for it in objects))

    def create_service(self, name: str, *options: str) -> None:
        """Each task notes its GPUs in /shared/started-TASK, and creates /shared/stopped-TASK when it is asked to stop."""
        script = 'trap ": >/shared/stopped-$TASK; exit" TERM; echo "$DOCKER_RESOURCE_GPU" >/shared/started-$TASK; /bin/busybox sleep 9999 & wait'
        fixed = ["--detach", "--no-resolve-image", f"--name={name}", "--network=host", "--env=TASK={{.Task.ID}}"]
        fixed.append("--mount=type=bind,source=/shared,target=/shared")
        self.swarm("service", "create", *fixed, *options, TASK_IMAGE, "/bin/busybox", "sh", "-c", script)

    def tasks(self, service: str) -> list[Json]:
        ids = self.swarm("service", "ps", "--quiet", "--filter=desired-state=running", service).split()
        return list(json.loads(self.swarm("inspect", "--type=task", *ids))) if ids else []

    def running_on(self, service: str) -> list[str]:
        """The machine of each running task."""
        lines = self.swarm("service", "ps", "--filter=desired-state=running", "--format={{.CurrentState}} {{.Node}}", service)
        return [it.split()[-1] for it in lines.splitlines() if it.startswith("Running")]

    def nodes(self) -> dict[str, Json]:
        """The workers of the Swarm, by machine."""
        nodes = [json.loads(it) for it in self.swarm("node", "ls", "--filter=role=worker", "--format={{json .}}").splitlines()]
        return {it["Hostname"]: it for it in nodes}

    def machines(self, status: str | None = None) -> list[str]:
        filters = [f"--filter=label={self.label}", f"--filter=label=infrakit.group={GROUP}"]
        return run("docker", "ps", "--all", "--quiet", *filters, *([f"--filter=status={status}"] if status else [])).split()

    def events(self, source: str, action: str) -> list[Json]:
        lines = (self.directory / f"{source}-events.log").read_text().splitlines(keepends=True)
        events = [json.loads(it) for it in lines if it.startswith("{") and it.endswith("\n")]
        return [it for it in events if it["Action"] == action]

    def machine_events(self, action: str) -> list[tuple[str, float]]:
        """The machine and the time of each event. The host's engine may run the machines of other labs too."""
        events = [it for it in self.events("machine", action) if it["Actor"]["Attributes"].get("infrakit.trial") == self.name]
        return [(it["Actor"]["ID"][:12], it["timeNano"] / 1e9) for it in events]

    def report(self) -> None:
        reports: list[Callable[[], str]] = [
            lambda: self.infrakit("describe", AUTOSCALER),
            lambda: self.infrakit("why", GROUP),
            lambda: self.infrakit("events", "--last=60"),
            lambda: self.swarm("node", "ls"),
            lambda: (self.directory / "manager.log").read_text()[-3000:],
        ]
        for report in reports:
            try:
                print(report(), file=sys.stderr)
            except Failed as error:
                print(error, file=sys.stderr)


@contextmanager
def new_lab() -> Iterator[Lab]:
    with tempfile.TemporaryDirectory(prefix="infrakit-autoscale-") as directory, ExitStack() as cleanup:
        lab = Lab(Path(directory), cleanup)
        try:
            yield lab
        except Failed:
            lab.report()
            raise
        if os.environ.get("INFRAKIT_BENCH_VERBOSE"):
            lab.report()
