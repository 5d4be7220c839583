"""Kills `cluster create` and `cluster delete`, and runs them again. Machines are expensive, so one creation takes many kills."""

import os
import random
import re
import signal
import time
from collections import Counter

from laptops import LAPTOP
from subject import ACCOUNT, CONTROL_PLANE, Cluster, on
from support import SEED, check, say, until

HAND_OVER = "handing over"
TIMEOUT = 1800


class Killer:
    """Half of the runs end at a random time. The others end soon after something new, which spreads the kills over all phases."""

    def __init__(self, command, chance, max_seconds):
        self.command, self.chance, self.max_seconds = command, chance, max_seconds
        # The number of kills by the last line of output.
        self.kills = Counter()

    def until_done(self, is_far_enough=lambda: False):
        seen = set()
        while not is_far_enough() and self.run_once(seen):
            pass

    def run_once(self, seen):
        """Returns whether the command was killed."""
        began, account, read, last = time.monotonic(), ACCOUNT.inventory(), 0, ""
        due = began + self.chance.choice([self.chance.uniform(0.2, self.max_seconds), 2 * TIMEOUT])
        delay, repeats_hand_over = self.chance.random() ** 3, self.chance.random() < 0.4
        # Without its group, the command leaves its children running.
        kill = self.chance.choice([os.kill, os.killpg])
        with LAPTOP.running(*self.command) as process:
            while process.poll() is None:
                now, new = time.monotonic(), [re.sub(r"\S*\d\S*", "N", " ".join(it.split())) for it in process.lines[read:]]
                read, last = read + len(new), new[-1] if new else last
                if set(new) - seen or ACCOUNT.inventory() != account or (repeats_hand_over and HAND_OVER in last):
                    due = min(due, now + delay)
                seen.update(new)
                check(now < began + TIMEOUT, f"the command hangs after: {last}")
                if now >= due:
                    kill(process.pid, signal.SIGKILL)
                    break
                time.sleep(0.03)
            if process.wait() != -signal.SIGKILL:
                process.output()
                return False
        self.kills[last] += 1
        say(f"kill {self.kills.total()} of `{self.command[2]}`, after {time.monotonic() - began:.2f} s")
        return True

    def at_hand_over(self):
        return sum(count for line, count in self.kills.items() if HAND_OVER in line)

    def __str__(self):
        return f"`{self.command[2]}` killed {self.kills.total()} times, after {len(self.kills)} different lines"


def counts():
    return Counter({kind: len(names) for kind, names in ACCOUNT.inventory().items()})


def kills(cluster, points=30):
    chance = random.Random(SEED)
    # Its name begins with the other's, so a selection by prefix would hit it.
    neighbour = Cluster(cluster.provider, "swarm", 1, 0, name=f"{cluster.name}-b", network="10.1.0.0/16")
    cluster.delete()
    neighbour.ensure()
    # Otherwise all resources go within a moment, and no change would take effect after its caller was killed.
    ACCOUNT.delay_changes(1.5)
    untouched, alone = neighbour.servers(), counts()
    creating, deleting, whole, partial = Killer(cluster.creation, chance, 8), Killer(cluster.deletion, chance, 4), 0, 0
    while (is_whole := creating.kills.total() < points or not creating.at_hand_over()) or deleting.kills.total() < points:
        check(whole + partial < points + 3, f"too few kills: {creating}, {creating.at_hand_over()} at the hand-over; {deleting}")
        cluster.init()
        if is_whole:
            creating.until_done()
            cluster.check_whole()
            now, whole = counts(), whole + 1
            # Every cluster has the same number of these, whatever its size.
            for kind in ("networks", "firewalls", "vpcs", "subnets", "internet_gateways", "route_tables", "roles", "instance profiles"):
                check(now[kind] == 2 * alone[kind], f"two clusters have {now[kind]} {kind}, and one has {alone[kind]}")
        else:
            creating.until_done(cluster.servers)
            partial += 1
        deleting.until_done()
        cluster.check_gone()
        check(neighbour.servers() == untouched, "the second cluster's machine or firewall has changed")
    ACCOUNT.delay_changes(0)
    neighbour.check_whole()
    neighbour.delete()
    return (
        f"seed {SEED}: {creating}, {creating.at_hand_over()} times at the hand-over; {deleting}; {whole} whole and {partial} half-created "
        "clusters, no duplicate, nothing left, and the second cluster untouched"
    )


def interrupted_delete(cluster):
    """The provider refuses every change, so each signal arrives while the managers are stopped and no machine has gone."""
    check(cluster.provider == "hetzner", "this trial needs the provider hetzner")
    cluster.ensure()
    before = cluster.identities()

    def managers():
        return {on(it, "systemctl is-active infrakit", codes=range(9)).strip() for it in cluster.servers(CONTROL_PLANE)}

    ACCOUNT.refuse_changes(True)
    check("read and write" in LAPTOP.show("infrakit", "cluster", "update-credentials", cluster.file, succeeds=False), "it is read-only")
    for number, seconds in [(signal.SIGINT, 15), (signal.SIGTERM, 15), (signal.SIGKILL, 120)]:
        with LAPTOP.running(*cluster.deletion) as process:
            until("the deletion begins", lambda process=process: "deleting" in "".join(process.lines), 120, 0.1)
            check(managers() == {"inactive"}, "the managers still run")
            os.killpg(process.pid, number)
            process.wait(120)
        until(f"the managers run after {number.name}", lambda: managers() == {"active"}, seconds)
        until("the cluster is whole", cluster.check_whole, 180, 3)
    ACCOUNT.refuse_changes(False)
    check(cluster.identities() == before, "a machine has changed")
    return "the managers run again after SIGINT, SIGTERM and SIGKILL"
