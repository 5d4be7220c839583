"""The current program opens what a release left of a cluster. `fixtures/0.5.0/make` describes the data.

Every process runs at the time of the fixture, so its logins are valid and no backup is due. The programs contact the addresses in
the stored state, so the suite `released` runs these tests in an empty network namespace.
"""

import json
import os
import re
import subprocess
import tarfile
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import yaml
from front import Reply
from fronts.hetzner_project import HetznerProject, page_of
from lab import PROGRAM, TOP, free_address, is_listening, until
from plugin import FAST_LISTINGS

FIXTURES = ["0.5.0/swarm", "0.5.0/kubernetes"]
RECORDED_HOME = "/run/operator"
PLUGINS = ("hetzner", "vanilla", "combo", "swarm", "kubernetes")
MASK = r"HIDDEN-[0-9a-f]{16}"
# The instance, and the revision of its template.
MEMBERS = [("1", 1), ("2", 1)]


class RecordedProject(HetznerProject):
    """Lists what the fixture's provider listed, and refuses every change."""

    def answer(self, request):
        if self.is_change(request):
            self.requests.append(request)
            return self.error("quota", "the recorded project does not change")
        collection, _, number = request.path.removeprefix("/v1/").partition("/")
        path = self.directory / f"account/{collection}.json"
        if not path.exists() or not re.fullmatch(r"\d*", number):
            return super().answer(request)
        items = json.loads(path.read_text())[collection]
        if not number:
            return Reply(200, page_of(collection, items, request.query))
        return Reply(200, {collection.removesuffix("s"): next(it for it in items if it["id"] == int(number))})


class ReleasedCluster:
    def __init__(self, front, fixture):
        self.directory = front.directory
        self.home = self.directory / "laptop"
        self.address = free_address("127.0.0.1")
        with tarfile.open(TOP / f"cluster-tests/fixtures/{fixture}.tar.gz") as archive:
            for member in archive:
                member.uid, member.gid = os.getuid(), os.getgid()
                archive.extract(member, self.directory, numeric_owner=True)
        offset = int((self.directory / "time").read_text()) - int(time.time()) + 1
        self.program = [PROGRAM]
        self.environment = front.environment() | {
            # The `faketime` command fails if a killed process with the same ID has left its semaphore. The library does not.
            "LD_PRELOAD": "/usr/$LIB/faketime/libfaketime.so.1",
            "FAKETIME": f"{offset:+}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "TMPDIR": str(self.directory),
            "INFRAKIT_PLUGINS_DIR": str(self.directory / "plugins"),
            "INFRAKIT_RUNTIME_DIR": str(self.directory / "run"),
            "DOCKER_HOST": f"unix://{self.directory}/no-engine",
        }
        self.move_laptop()

    def move_laptop(self):
        """Changes only the home's path, and the control plane's addresses to that of the test's manager."""
        for path in self.home.glob(".*/**/*"):
            if path.is_file():
                text = path.read_text().replace(RECORDED_HOME, str(self.home))
                path.write_text(re.sub(r"[\d.]+:(7701|6443|22)\b", self.address, text))

    def run(self, *arguments, code=0):
        options = {"cwd": self.home, "env": self.environment, "stdin": subprocess.DEVNULL, "text": True, "timeout": 120}
        done = subprocess.run([*self.program, *arguments], capture_output=True, check=False, **options)
        assert code in (None, done.returncode), f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def json(self, *arguments):
        return json.loads(self.run("-o", "json", *arguments))

    @contextmanager
    def running(self, *arguments):
        with (self.directory / "log").open("a") as log:
            process = subprocess.Popen([*self.program, *arguments], env=self.environment, stdout=log, stderr=log)
        try:
            yield
        finally:
            process.kill()
            process.wait()

    def plugins(self):
        options = FAST_LISTINGS | {"namespace": "infrakit.part-of=prod"}
        settings = [f"--set=hetzner.{key}={value}" for key, value in options.items()]
        return self.running("plugin", "start", *PLUGINS, *settings)

    @contextmanager
    def manager(self):
        name = yaml.safe_load((self.directory / "manager.yaml").read_text())["name"]
        with self.running("manager", "start", f"--name={name}", f"--data-dir={self.directory}/manager", f"--listen={self.address}"):
            until("the manager leads", lambda: "prod-general" in self.run("group", "ls", code=None))
            yield

    def members(self):
        groups = [self.json("group", "describe", f"prod-{pool}") for pool in ("control-plane", "general")]
        assert [it["updated"] for it in groups] == [1, 1], groups
        return [(it["instance"], it["templateRevision"]) for group in groups for it in group["slots"] if it["instance"]]


@pytest.fixture
def front():
    assert not Path("/proc/self/net/route").read_text().splitlines()[1:], "this host's network is reachable; run `./deploy/test released`"
    # pytest's own directories are too long for the path of a socket.
    with tempfile.TemporaryDirectory(prefix="released-") as directory, RecordedProject(Path(directory)) as started:
        yield started
        assert not started.defects, started.defects[0]


@pytest.fixture(params=FIXTURES)
def fixture(request):
    return request.param


@pytest.fixture
def cluster(front, fixture):
    return ReleasedCluster(front, fixture)


@pytest.fixture
def running(cluster):
    with ExitStack() as stack:
        stack.callback(lambda: print((cluster.directory / "log").read_text()))
        stack.enter_context(cluster.plugins())
        for name in PLUGINS:
            until(f"{name} listens", lambda name=name: is_listening(cluster.directory / "plugins" / name))
        yield cluster


def includes(new, old):
    """A later release may add keys and list entries, and mask credentials."""
    if isinstance(new, str) and isinstance(old, str) and re.search(MASK, new):
        return bool(re.fullmatch(".+?".join(map(re.escape, re.split(MASK, new))), old, re.DOTALL))
    if isinstance(old, dict):
        return isinstance(new, dict) and all(key in new and includes(new[key], it) for key, it in old.items())
    if isinstance(old, list):
        return isinstance(new, list) and all(any(includes(candidate, it) for candidate in new) for it in old)
    return new == old


def assert_state_is_unchanged(cluster):
    lines = (cluster.directory / "outputs").read_text().splitlines()
    assert lines
    for command, old in zip(lines[::2], lines[1::2], strict=True):
        new = cluster.json(*command.split())
        assert includes(new, json.loads(old)), f"{command}\nbefore: {old}\nafter: {new}"
        if re.search(MASK, json.dumps(new)):
            # A plan compares the values behind the masks.
            (cluster.home / "spec.json").write_text(old)
            cluster.run("plan", "spec.json", "--detailed-exitcode")
    assert cluster.members() == MEMBERS


def server_changes(front):
    """Labels may change."""
    return [(it.method, it.path) for it in front.changes() if it.path.startswith("/v1/servers") and it.method != "PUT"]


def test_the_state_is_whole_and_the_unchanged_file_replaces_nothing(front, running):
    with running.manager():
        until("the feature level rises", lambda: running.json("status")["featureLevel"] > 4)
        until("the servers are listed", lambda: running.json("group", "describe", "prod-general")["observedAt"])
        assert_state_is_unchanged(running)
        running.run("plan", "prod.yaml", "--detailed-exitcode")
        running.run("apply", "prod.yaml")
    # The data directory now has entries of both releases.
    with running.manager():
        assert_state_is_unchanged(running)
    assert not server_changes(front)


def test_the_doctor_names_the_machines_whose_host_key_is_unknown(running):
    def unverified():
        findings = json.loads(running.run("-o", "json", "doctor", code=None))["items"]
        return [it for it in findings if "SSH host key" in it["what"]]

    with running.manager():
        until("the servers are listed", lambda: running.json("group", "describe", "prod-general")["observedAt"])
        # The release has stored the key of the seed, and has never connected to the worker.
        [finding] = unverified()
        assert finding["what"].startswith("group `prod-general`") and finding["what"].endswith("instances: 2")
        assert "infrakit cluster trust" in finding["remedy"]
        running.run("cluster", "trust", "prod.yaml", "2=SHA256:" + "A" * 43)
        assert unverified() == []


@pytest.mark.parametrize("fixture", FIXTURES[:1])
def test_no_command_takes_the_cluster_from_its_managers(front, running):
    with running.manager():
        until("the feature level rises", lambda: running.json("status")["featureLevel"] > 4)
        until("the servers are listed", lambda: running.json("group", "describe", "prod-general")["observedAt"])
        documents = yaml.safe_load_all(running.run("cluster", "render", "prod.yaml"))
        (running.home / "parts.yaml").write_text(yaml.safe_dump_all([it for it in documents if it["kind"] != "cluster"]))
        parts = ["resource/prod", "group/prod-control-plane", "group/prod-general"]
        running.run("delete", "cluster/prod", "--orphan", "--yes", code=65)
        running.run("delete", "cluster/prod", *parts, "--orphan", "--yes", code=65)
        running.run("apply", "parts.yaml", "--applyset", "cluster/prod", "--prune", "--yes", code=65)
        for part in parts:
            running.run("delete", part, "--orphan", "--yes", code=6)
        running.run("plan", "prod.yaml", "--detailed-exitcode")
    assert not server_changes(front)


def test_the_saved_plan_grows_the_pool(running):
    with running.manager():
        running.run("apply", "--plan", "grow.plan")
        assert running.json("group", "describe", "prod-general")["desired"] == 2
        assert running.members() == MEMBERS


def test_the_backup_is_listed_and_verified_with_the_saved_key(front, cluster):
    [backup] = (cluster.directory / "backups").iterdir()
    document = yaml.safe_load((cluster.home / "prod.yaml").read_text())
    document["properties"]["Backups"] = {"To": str(backup.parent)}
    (cluster.home / "copied.yaml").write_text(json.dumps(document))
    assert [it["name"] for it in cluster.json("cluster", "backups", "copied.yaml")["items"]] == [backup.name]
    assert f"verified {backup.name}" in cluster.run("cluster", "restore", "copied.yaml", "--dry-run")
    assert not front.changes()


@pytest.mark.parametrize("fixture", [it for it in FIXTURES if it.endswith("kubernetes")])
def test_kubectl_gets_its_saved_certificate_without_a_manager(cluster):
    [user] = yaml.safe_load((cluster.home / ".kube/config").read_text())["users"]
    credential = json.loads(cluster.run(*user["user"]["exec"]["args"]))
    assert "BEGIN CERTIFICATE" in credential["status"]["clientCertificateData"]


@pytest.mark.parametrize("fixture", FIXTURES[:1])
def test_the_clock_is_set_although_a_killed_process_has_left_its_semaphore(cluster):
    # The shell creates the semaphore for its own process ID, and `exec` leaves it behind.
    cluster.program = ["sh", "-c", 'test -e "/dev/shm/sem.faketime_sem_$$" && exec env -u FAKETIME_SHARED "$@"', "sh"]
    recorded = int((cluster.directory / "time").read_text())
    assert 0 <= int(cluster.run("date", "+%s")) - recorded < 3600
