"""A cluster without machines, whose admin invites colleagues. Each colleague has a home directory of their own."""

import subprocess
from contextlib import contextmanager

from cluster_operator import Operator, new_key
from lab import PROGRAM, TIMEOUT, Cluster
from stand_in import NAME, serving


class Colleague:
    def __init__(self, managers, name):
        self.home, self.addresses = managers.dir / f"home-{name}", ",".join(managers.addresses.values())
        self.home.mkdir(exist_ok=True)
        self.environment = {"PATH": managers.environment["PATH"], "HOME": str(self.home), "BROWSER": "true"}

    def start(self, *words, **environment):
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen([PROGRAM, *map(str, words)], env=self.environment | environment, text=True, **pipes)

    def attempt(self, *words, **environment):
        """Returns whether the command has succeeded, and its output on one line."""
        process = self.start(*words, **environment)
        output = process.communicate(timeout=TIMEOUT)[0]
        return process.returncode == 0, " ".join(output.split())

    def run(self, *words):
        """Uses the saved context, so the managers' local sockets give no rights."""
        has_succeeded, output = self.attempt("--host", "prod", *words)
        assert has_succeeded, output
        return output

    def refusal(self, *words):
        has_succeeded, output = self.attempt("--host", "prod", *words)
        assert not has_succeeded, output
        return output

    def joining(self, invitation):
        """No machine exists whose address the invitation could have."""
        return ("--host", self.addresses, "cluster", "join", invitation)


class Team(Operator):
    def set_access(self, **fields):
        self.properties["Access"] = self.properties["Access"] | fields
        assert self.change("file", {}) is None

    def invitation(self, *words):
        return self.managers.json("cluster", "invite", *words)["invitation"]

    def add(self, name, entry):
        self.set_access(Users=self.properties["Access"].get("Users", {}) | {name: entry})
        colleague = Colleague(self.managers, name)
        has_succeeded, output = colleague.attempt(*colleague.joining(self.invitation(name)))
        assert has_succeeded, output
        return colleague


@contextmanager
def running_team(size):
    with Cluster(size) as managers, serving(managers):
        properties = {
            "Swarm": {},
            "Provider": {"Plugin": NAME, "Properties": {"size": "small"}},
            "ControlPlane": {"Size": 3},
            "Workers": {"general": {"Size": 1}},
            "Access": {"SSHKey": new_key(managers.dir / "first")},
        }
        team = Team(managers, properties, allows_missing_plugins=True)
        team.create()
        yield team
        assert not managers.panics()
