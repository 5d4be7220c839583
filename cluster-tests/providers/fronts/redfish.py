"""A rack of BMCs. A machine counts as created from when it is set to boot from the network until that is undone."""

import json
import re
import threading
import time
from base64 import b64encode
from urllib.parse import urljoin

import requests
from cloud import TRANSITION, Refusal
from front import Front, Reply, check, route
from lab import free_address

SYSTEMS = "/redfish/v1/Systems/"
POWER = {"starting": "On", "running": "On", "stopping": "PoweringOff"}
ERRORS = {"missing": 404, "invalid": 400, "conflict": 409, "outdated": 412, "throttled": 429, "unauthorized": 401}


def image(directory):
    """The prefix of an image in LinuxKit's format."""
    for name in ("kernel", "initrd.img", "cmdline"):
        if not (path := directory / f"os-{name}").exists():
            path.write_text(f"the {name}")
    return str(directory / "os")


def boot_from(url):
    """Does what iPXE does, and returns the machine's user data, if it is offered any."""
    with requests.Session() as session:
        session.trust_env = False
        script = session.get(url, timeout=10)
        script.raise_for_status()
        if not (link := re.search(r"\S+/boot-data", script.text)):
            return None
        archive = session.get(urljoin(url, link[0]), timeout=10)
        archive.raise_for_status()
    at = archive.content.index(b"infrakit/user-data\0") - 110
    size, start = int(archive.content[at + 54 : at + 62], 16), (at + 110 + len("infrakit/user-data\0") + 3) // 4 * 4
    return archive.content[start : start + size].decode()


class Redfish(Front):
    KIND, CLASS = "redfish", "B"
    SHORTAGES, IS_BARE_METAL, HAS_ADDRESSES = (), True, False

    def __init__(self, *args):
        super().__init__(*args)
        self.size, self.netboot, self.dead = 24, free_address("127.0.0.1"), set()
        # If set, the next restart shows the power as off for this many reads.
        self.restart_reads, self.dark_reads, self.resets = 0, 0, []

    def properties(self):
        return {"boot": {"prefix": image(self.directory)}}

    def adapt_starter(self, spec):
        return spec.replace("/var/lib/images/os", image(self.directory))

    def options(self):
        machines = [
            {"name": f"node{it}", "bmc": f"{self.url}{SYSTEMS}node{it}", "mac": self.mac(it), "address": f"10.1.{it >> 8}.{it & 255}"}
            for it in range(self.size)
        ]
        (self.directory / "machines.json").write_text(json.dumps(machines))
        return {
            "machines": self.directory / "machines.json",
            "dir": self.directory / "state",
            "netboot-listen": self.netboot,
            "netboot-routed": "true",
        }

    def mac(self, number):
        return f"52:54:00:00:{number >> 8:02x}:{number & 255:02x}"

    def environment(self):
        return {"REDFISH_USERNAME": "admin", "REDFISH_PASSWORD": self.secret}

    def is_authorized(self, request):
        return request.headers.get("Authorization") == "Basic " + b64encode(f"admin:{self.secret}".encode()).decode()

    def error(self, kind, message):
        return Reply(ERRORS[kind], {"error": {"code": "Base.1.0.GeneralError", "message": message}})

    def firmware(self, machine):
        time.sleep(TRANSITION)
        url = f"http://{self.netboot}/{self.mac(int(machine.name.removeprefix('node'))).replace(':', '-')}.ipxe"
        try:
            machine.user_data = boot_from(url)
        except requests.RequestException:
            self.cloud.counts["failed boots"] += 1

    @route("GET", SYSTEMS + r"(node\d+)")
    def system(self, _, name):
        if name in self.dead:
            return Reply(503, b"")
        machine = self.cloud.named(name)
        actions = {"#ComputerSystem.Reset": {"target": f"{SYSTEMS}{name}/reset"}}
        power = "Off" if self.dark_reads else POWER.get(machine and machine.state, "Off")
        self.dark_reads = max(0, self.dark_reads - 1)
        return {"@odata.etag": f'W/"{name}"', "PowerState": power, "Actions": actions}

    @route("PATCH", SYSTEMS + r"(node\d+)")
    def set_boot(self, request, name):
        if request.headers.get("If-Match") != f'W/"{name}"':
            raise Refusal("outdated")
        machine = self.cloud.named(name)
        if request.json["Boot"]["BootSourceOverrideEnabled"] == "Disabled":
            if machine:
                del self.cloud.machines[self.cloud.change(machine).number]
        elif not machine:
            self.cloud.add(name, state="stopped")
        return Reply(204)

    @route("POST", SYSTEMS + r"(node\d+)/reset")
    def reset(self, request, name):
        machine, kind = self.cloud.named(name), request.json["ResetType"]
        check(machine, "the machine would boot from its disk")
        if (kind == "On") != (machine.state == "stopped"):
            raise Refusal("conflict", "the server is already in this power state")
        self.resets.append(kind)
        if kind == "ForceRestart" and self.restart_reads:
            self.dark_reads, self.restart_reads = self.restart_reads, 0
            return Reply(204)
        self.cloud.change(machine, {"On": "starting", "ForceRestart": "restarting"}.get(kind, "stopping"))
        if machine.state == "starting":
            threading.Thread(target=self.firmware, args=[machine], daemon=True).start()
        return Reply(204)
