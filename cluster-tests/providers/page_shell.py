"""Runs printed commands against a front, and keeps them from reaching any other host."""

import json
import re
import shlex
import shutil
import subprocess
from contextlib import contextmanager

import yaml
from certificates import certificate
from fronts.aws import IMAGE
from lab import PROGRAM, is_listening, until

# Another flag could name a host or a directory, so review it before you add it.
FLAGS = {"--set", "--provider", "--flavor", "--image", "--properties", "--wait", "--listen", "--bootstrap", "--name", "--data-dir"}
HOST = re.compile(r"://(?:[^/@\s]*@)?([^/:\s\"']*)|\b(\d+\.\d+\.\d+\.\d+)\b")


def check_hosts(text):
    hosts = {"".join(it) for it in HOST.findall(text.replace("netboot-listen=0.0.0.0:", ""))} - {"127.0.0.1"}
    assert not hosts, f"`{text}` could reach {hosts}; replace the address in `Shell.fill`"


def check_command(words):
    flags = {it.split("=")[0] for it in words if it.startswith("-")} - FLAGS
    assert not flags, f"{flags} could reach another host; see FLAGS"
    check_hosts(" ".join(words))


def check_spec(text):
    """The proxy does not apply to health checks, to a Docker Engine or to link-local addresses."""
    found = re.search(r'"(Health|Docker)":|169\.254\.|fd00:ec2', json.dumps(list(yaml.safe_load_all(text)), default=str))
    assert not found, f"a spec with {found[0]} could reach another host"


def wait_for(process, log, what, condition):
    def holds():
        assert process.poll() is None and not re.search("^error", log.read_text(), re.MULTILINE), log.read_text()
        return condition()

    until(what, holds, timeout=120)


class Shell:
    """A new user's terminal. It has the front's addresses, but only the credentials and options that a command sets."""

    def __init__(self, front, files, proxy, address):
        self.front, self.home, self.files, self.count = front, front.directory, files, 0
        self.address, self.variables = address, front.environment() | self.placeholders()
        self.environment = {key: value for key, value in self.variables.items() if front.url in value} | {
            # Neither a vendor's CLI nor a Docker Engine exists at these paths.
            "PATH": str(self.home / "bin"),
            "DOCKER_HOST": f"unix://{self.home}/docker.sock",
            "HOME": str(self.home),
            "TMPDIR": str(self.home),
            "INFRAKIT_HOST": self.address,
            "INFRAKIT_PLUGINS_DIR": str(self.home / "plugins"),
            "ALL_PROXY": proxy,
            # Requests to a metadata service use no proxy.
            "AWS_EC2_METADATA_DISABLED": "true",
            "NO_GCE_CHECK": "true",
            "ALIBABA_CLOUD_ECS_METADATA_DISABLED": "true",
            "AZURE_POD_IDENTITY_AUTHORITY_HOST": front.url,
        }

    def placeholders(self):
        """The values of variables that a page sets, and that the front passes in another way."""
        return {
            "google": {"GOOGLE_CLOUD_PROJECT": "test"},
            "azure": {"AZURE_SUBSCRIPTION_ID": "sub"},
            "vsphere": {"GOVC_URL": self.front.url, "GOVC_USERNAME": "me@vsphere.local", "GOVC_PASSWORD": self.front.secret},
        }.get(self.front.KIND, {})

    def log_in(self):
        """Provides the credentials that a page leaves to a vendor's CLI or to another page."""
        if self.front.KIND == "google":
            (directory := self.home / ".config/gcloud").mkdir(parents=True)
            shutil.copy(self.variables["GOOGLE_APPLICATION_CREDENTIALS"], directory / "application_default_credentials.json")
        elif self.front.KIND in ("azure", "image"):
            self.environment |= self.front.environment()

    def prepare(self, words):
        if words[0] == "export":
            self.environment |= {name: self.variables[name] for name, _, _ in (it.partition("=") for it in words[1:])}
        else:
            self.run(words)
            self.write_spec(getattr(self.front, "adapt_starter", str)(self.spec()))

    def spec(self):
        return (self.home / "web.yaml").read_text()

    def write_spec(self, text, file="web.yaml"):
        check_spec(text)
        (self.home / file).write_text(text)

    def printed_file(self, name):
        return re.sub(r"https?://[^/\s]+", self.front.url, self.files[name]).replace("…", self.front.secret)

    def fill(self, word):
        """Replaces an address, a system directory or a placeholder, or writes the file that the word names."""
        options = self.front.options()
        match word.split("=", 1):
            case ["endpoint", _]:
                return f"endpoint={options.get('endpoint', self.front.url)}"
            case ["netboot-listen", address]:
                return f"netboot-listen={address.split(':')[0]}:{self.front.netboot.split(':')[1]}"
            case [key, "ID" | "my-datacenter-id" | "PROJECT" | "my-images"]:
                return f"{key}={options[key]}"
            case ["machines", file]:
                # The page declares fewer machines than the starter needs.
                printed = self.printed_file("machines.yaml")
                names = [it["name"] for it in yaml.safe_load(printed)]
                others = [it for it in json.loads(options["machines"].read_text()) if it["name"] not in names]
                (self.home / file).write_text(printed.replace("/Systems/1", "/Systems/node1") + yaml.safe_dump(others))
            case ["cloud", _]:
                certificate(self.home / "ca.pem")
                (self.home / "clouds.yaml").write_text(self.printed_file("clouds.yaml").replace("/etc/openstack", str(self.home)))
                # Otherwise the plugin would look in /etc/openstack.
                (self.home / "secure.yaml").write_text("clouds: {}")
            case ["ca-file", file]:
                certificate(self.home / file)
            case [key, path] if path.startswith("/"):
                return f"{key}={self.home}{path}"
        return word.replace("ami-…", IMAGE)

    def redirect(self, words):
        """Points a command that starts the plugin to the front. A loopback client has no MAC address, so it counts as routed."""
        words = [self.fill(it) for it in words]
        added = [f"{key}={value}" for key, value in self.front.options().items() if key.endswith("endpoint") or key == "netboot-routed"]
        return words + [f"--set={it}" for it in added if it not in words]

    def run(self, words, timeout=120):
        with self.running(words) as (process, log):
            assert process.wait(timeout=timeout) == 0, log.read_text()
            return log.read_text()

    @contextmanager
    def running(self, words):
        check_command(words)
        self.count += 1
        log, command = self.home / f"{self.count}.log", [shutil.which(PROGRAM), *words[1:]]
        with log.open("w") as file:
            process = subprocess.Popen(command, cwd=self.home, env=self.environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        try:
            yield process, log
        finally:
            process.kill()
            process.wait()
            print(f"$ {shlex.join(words)}\n{log.read_text()}")

    @contextmanager
    def plugins(self, words):
        sockets = [self.home / "plugins" / it for it in words[3:] if it.isalpha()]
        with self.running(words) as started:
            wait_for(*started, "the plugins listen", lambda: all(map(is_listening, sockets)))
            yield

    @contextmanager
    def manager(self):
        with self.running(f"infrakit manager start --bootstrap --name m1 --data-dir m1 --listen {self.address}".split()) as (process, log):
            wait_for(process, log, "the manager listens", lambda: self.address in log.read_text())
            yield

    def starter_commands(self):
        """`dev`, `plugin start`, and then the commands for a cluster."""
        return [shlex.split(it.replace("FILE", "web.yaml")) for it in re.findall(r"(?:  |`)(infrakit [^`\n]+)", self.spec())]
