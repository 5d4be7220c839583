"""Real managers and plugins on loopback addresses, and clients of their JSON API."""

import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import requests

TOP = Path(__file__).resolve().parents[2]
PROGRAM = os.environ.get("INFRAKIT_BIN", "infrakit")
TIMEOUT = 60


def until(what, probe, timeout=TIMEOUT, pause=0.05):
    deadline = time.monotonic() + timeout
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(pause)
    return result


def is_listening(path):
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


def free_address(host):
    with socket.socket() as probe:
        probe.bind((host, 0))
        return f"{host}:{probe.getsockname()[1]}"


def group(name, size=3, image="v1", **fields):
    """A spec file for a simulated group."""
    properties = {
        "Allocation": {"Size": size},
        "Instance": {"Plugin": "simulator/compute", "Properties": {"image": image}},
        "Flavor": {"Plugin": "vanilla", "Properties": {"Init": ["echo booted"]}},
    }
    return json.dumps({"kind": "group", "metadata": {"name": name}, "properties": properties | fields}, indent=2)


def events(response):
    """The (name, ID, data) of each server-sent event."""
    fields = {}
    for line in response.iter_lines(chunk_size=None, delimiter=b"\n"):
        name, _, value = line.decode().partition(": ")
        if line:
            fields[name] = value
        elif "data" in fields:
            yield fields.get("event", "message"), fields.get("id"), json.loads(fields["data"])
            fields = {}


class Client(requests.Session):
    """A client of one manager, which verifies the manager's certificate."""

    def __init__(self, address, authority, token=None):
        super().__init__()
        self.origin, self.verify, self.trust_env = f"https://{address}", str(authority), False
        if token:
            self.headers["Authorization"] = f"Bearer {token}"

    def request(self, method, url, **options):
        return super().request(method, self.origin + url, timeout=TIMEOUT, **options)

    def ok(self, method, url, **options):
        response = self.request(method, url, **options)
        assert response.status_code == 200, response.text
        return response.json()


class Cluster:
    """Each manager has its own host, so that they share no cookie."""

    def __init__(self, size=3, options=()):
        self.dir = Path(tempfile.mkdtemp(prefix="web-"))
        self.addresses = {f"m{n}": free_address(f"127.0.0.{n}") for n in range(1, size + 1)}
        self.processes, self.options = {}, options
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith("INFRAKIT_") and "proxy" not in k.lower()} | {
            "INFRAKIT_HOST": ",".join(self.addresses.values()),
            "INFRAKIT_PLUGINS_DIR": str(self.dir / "plugins"),
            "XDG_CONFIG_HOME": str(self.dir / "config"),
            "PATH": f"{Path(PROGRAM).parent}:{os.environ['PATH']}",
        }
        self.authority = self.dir / "certs/ca.pem"

    def __enter__(self):
        try:
            for name in ("faults", "states"):
                (self.dir / "lab" / name).mkdir(parents=True)
            self.start("plugins", "plugin", "start", "simulator", "vanilla", "--set", f"lab={self.dir}/lab")
            self.wait_for_plugin("vanilla")
            for name in self.addresses:
                self.start_manager(name)
                until(f"{name} votes", lambda name=name: name in self.voters())
            self.run("context", "export", self.dir / "certs")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for name in list(self.processes):
            self.kill(name)
        shutil.rmtree(self.dir)

    def start(self, name, *args):
        with (self.dir / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen([PROGRAM, *map(str, args)], env=self.environment, stdout=log, stderr=log)

    def start_manager(self, name):
        how = ["--bootstrap"] if name == "m1" else ["--join", self.addresses["m1"]]
        place = ["--name", name, "--data-dir", self.dir / name, "--listen", self.addresses[name]]
        self.start(name, "manager", "start", *place, *how, *self.options)

    def wait_for_plugin(self, name):
        until(f"{name} listens", lambda: is_listening(self.dir / "plugins" / name))

    def kill(self, name):
        process = self.processes.pop(name)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def attempt(self, *args, text=None):
        command = [PROGRAM, *map(str, args)]
        return subprocess.run(command, env=self.environment, input=text, capture_output=True, text=True, timeout=600, check=False)

    def run(self, *args, text=None):
        result = self.attempt(*args, text=text)
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def json(self, *args):
        return json.loads(self.attempt("-o", "json", *args).stdout or "{}")

    def apply(self, text, *options, wait=True):
        self.run("apply", "-", *options, *(["--wait"] if wait else []), text=text)

    def voters(self):
        return {it["name"]: it["role"] for it in self.json("status").get("nodes", []) if it["role"] != "Learner"}

    def leader(self):
        return until("a leader is elected", lambda: next((name for name, role in self.voters().items() if role == "Leader"), None))

    def follower(self):
        leader = self.leader()
        return next(name for name in self.addresses if name != leader and name in self.processes)

    def token(self, role, *options):
        """The reply has the token's `id` and its text, `token`."""
        return json.loads(self.run("-o", "json", "token", "create", "--role", role, *options))

    def client(self, role=None, manager=None, token=None):
        """By default it calls a follower, so that its calls are forwarded."""
        manager = manager or ("m1" if len(self.addresses) == 1 else self.follower())
        return Client(self.addresses[manager], self.authority, token or (role and self.token(role)["token"]))

    def link(self, *options):
        return self.run("ui", *options)

    def panics(self):
        return [line for log in self.dir.glob("*.log") for line in log.read_text().splitlines() if "panicked" in line]
