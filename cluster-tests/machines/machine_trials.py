"""Runs the trials that need `infrakit bootstrap`, in a running lab: `lab inside machine_trials.py FLAVOR [TRIAL...]`.

Without names, all trials of the flavor run. The first failure ends the run. Times are reported, not judged.
"""

import sys

import autoscaling
import plain_trials as plain
import starter_trials as starters
from clusters import Cluster
from running import CONTROL_PLANE, STATE, on
from support import host_unchanged, run, say

COMMON = [plain.interrupted, plain.lose_each, plain.rough_boot, plain.fails_late, plain.missing_package, plain.hangs]
COMMON += [plain.delete, starters.starter, starters.outside]
KUBERNETES = [plain.pods, plain.failed_growth, plain.recover, autoscaling.autoscale, autoscaling.warm_pool, starters.grow_and_upgrade]
FROM_AN_EARLIER_RELEASE = [plain.upgrade_by_rollout, plain.upgraded_managers, plain.wiped_old_founder]
BUILD_THEIR_OWN_CLUSTER = [plain.interrupted, plain.upgraded_managers, starters.starter, starters.outside, starters.grow_and_upgrade]


def print_diagnostics(cluster):
    say("the cloud's latest errors:\n" + run("tail", "-n", "40", str(STATE / "requests")))
    status = f"infrakit why {cluster.group(CONTROL_PLANE)}; infrakit why workers; infrakit events --last 30"
    status = f"export INFRAKIT_HOST=/var/lib/infrakit/manager.sock; {status}; journalctl -u infrakit -n 15 -o cat"
    script = f"tail -n 15 /var/log/cloud-init-output.log /var/lib/infrakit-boot*/log; ! command -v infrakit || {{ {status}; }}"
    for server in cluster.servers():
        say(f"{server['private']}:\n" + on(server, "timeout 15 sh", text=script, codes=range(256)))


def by_name(trials):
    return {it.__name__.replace("_", "-"): it for it in trials}


def main(flavor, *names):
    cluster = Cluster(flavor)
    defaults = by_name(KUBERNETES * cluster.is_kubernetes + COMMON)
    trials = defaults | by_name(FROM_AN_EARLIER_RELEASE)
    if not trials.keys() >= set(names):
        sys.exit(f"error: choose trials from {', '.join(trials)}")
    for name in names or defaults:
        say(name)
        result = "FAILED"
        try:
            if trials[name] not in BUILD_THEIR_OWN_CLUSTER and not cluster.servers():
                cluster.create(cluster.spec)
            result = trials[name](cluster)
        except Exception:
            print_diagnostics(cluster)
            raise
        finally:
            print(f"| {flavor} | {name} | {result} |", flush=True)


if __name__ == "__main__":
    with host_unchanged():
        main(*sys.argv[1:])
