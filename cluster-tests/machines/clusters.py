"""The clusters that `infrakit bootstrap` builds from the AWS starters, in a running lab."""

import re
import shlex
from pathlib import Path

from running import CONTROL_PLANE, OUTAGE, STATE, RunningCluster, disk, on
from support import run, until

LAB = str(Path(__file__).with_name("lab"))
ADDRESSES = ["10.0.1.11", "10.0.2.11", "10.0.3.11"]
# The environment points the `aws` plugin at the emulator, and disables its metadata look-up.
BOOTSTRAP = "sudo -E /srv/infrakit bootstrap"


def events():
    """What the cloud has done: the action, the instance and its address."""
    return [line.split()[1:4] for line in (STATE / "events").read_text().splitlines(keepends=True) if line.endswith("\n")]


def tags(instance):
    listed = run(LAB, "ec2", "DescribeTags", "Filter.1.Name=resource-id", f"Filter.1.Value.1={instance}")
    return dict(re.findall(r"(?s)<key>(.*?)</key>.*?<value/?>([^<]*)", listed))


def is_manager(server):
    return server["private"] in ADDRESSES or (disk(server) / "upper/var/lib/infrakit/manager.sock").exists()


class Cluster(RunningCluster):
    def __init__(self, flavor):
        self.is_kubernetes = flavor == "kubernetes"
        self.starter = (STATE / "example.yaml").read_text()
        # Fixed addresses, and no boot service.
        self.plain = (STATE / "prod.yaml").read_text()
        # With the default, each trial that breaks a running machine would wait for ten minutes.
        self.spec = self.plain.replace("  Healing:\n", "  Healing:\n    UnhealthyFor: 45s\n")

    def servers(self, pool=None):
        log = events()
        removed = {instance for action, instance, _ in log if action == "remove"}
        existing = {address: instance for _, instance, address in log if instance not in removed}
        # A rollout begins with a low address, so the highest is asked first.
        servers = [{"id": existing[it], "private": it} for it in sorted(existing, reverse=True)]
        return [it for it in servers if not pool or is_manager(it) == (pool == CONTROL_PLANE)]

    def group(self, pool):
        if pool != CONTROL_PLANE:
            return "workers"
        return CONTROL_PLANE if self.is_kubernetes else "managers"

    def infrakit(self, *arguments, **options):
        command = shlex.join(["infrakit", *arguments])
        return self.on_any(f"[ ! -e /etc/infrakit/plugins.env ] || exec runuser -u infrakit -- {command}; exec {command}", **options)

    def submit(self, spec, *options, **run_options):
        return self.infrakit("apply", "-", *options, text=spec, **run_options)

    def terminate(self, server):
        run(LAB, "Terminate", server["private"])

    def reboot(self, server):
        run(LAB, "Reboot", server["private"])

    def remove_all_machines(self):
        OUTAGE.unlink(missing_ok=True)
        until("the cloud is empty", lambda: not self.servers() or run(LAB, "Terminate", *self.addresses()), interval=3)

    def seed(self, spec):
        self.remove_all_machines()
        run(LAB, "seed", timeout=300)
        [seed] = self.servers()
        on(seed, "cat >/srv/prod.yaml", text=spec)
        return seed

    def create(self, spec):
        on(self.seed(spec), f"{BOOTSTRAP} /srv/prod.yaml", timeout=1200)
        self.connect()
