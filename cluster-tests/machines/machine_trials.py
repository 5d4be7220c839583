"""Runs trials in a running lab: `lab inside machine_trials.py FLAVOR [TRIAL[=TIMES]...]`.

Without names, all trials of the flavor run. A trial fails if the cluster loses data or does not recover. Times are reported, not judged.
INFRAKIT_BENCH_BASELINE may name a command that builds a cluster by other means, for comparison with `start`. It is called with `up`
and then with `down`. With INFRAKIT_BENCH_KEEP=1, the machines stay after the last trial.
"""

import sys
import traceback
from functools import partial
from pathlib import Path

import autoscaling
import common_trials as common
import kubernetes_assigned_trials as assigned
import kubernetes_boot_trials as kubernetes_boot
import kubernetes_faults as faults
import kubernetes_trials as kubernetes
import swarm_boot_trials as swarm_boot
import swarm_trials as swarm
from bad_changes import busy_bad_change, changes, survive
from clusters import LAB, STATE, Kubernetes, Swarm, machines, remove_all_machines
from support import run, say

HOST_SETTINGS = ["kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"]
HOST_SETTINGS += ["vm/overcommit_memory", "vm/panic_on_oom", "net/netfilter/nf_conntrack_max"]
COMMON = [common.memory, common.lose_worker, common.lose_leader, common.lose_each, common.rough_boot, common.roll, common.resize]
COMMON += [busy_bad_change, common.delete, common.interrupted]
SWARM = [swarm.overlays, swarm.roll_workers, swarm.removed_worker, swarm.roll_with_kill, swarm.lose_swarm_leaders, swarm.leader_leaves]
SWARM += [swarm.partition]
KUBERNETES = [kubernetes.pods, faults.wiped_founder, faults.deleted_node, faults.obstacles, faults.dead_webhook, faults.hanging_webhook]
KUBERNETES += [faults.failed_join, faults.failed_growth, faults.two_unhealthy, faults.blocked_rollout, faults.quorum, faults.recover]
KUBERNETES += [kubernetes.roll_workers, kubernetes.certificates]
KUBERNETES += [autoscaling.autoscale, autoscaling.warm_pool, kubernetes.outside, kubernetes.upgrade]
FROM_AN_EARLIER_RELEASE = [common.upgrade_by_rollout, common.upgraded_managers, faults.wiped_old_founder]
BUILD_THEIR_OWN_CLUSTER = ["start", "assigned-start", "interrupted", "outside", "upgrade", "upgraded-managers"]
# The names of the Swarm trials in 0.4.0.
ALIASES = {"killed": "interrupted", "lost": "lose-each", "seed": "lose-each", "struck": "roll-with-kill", "cut": "partition"}
ALIASES |= {"service": "roll-workers", "away": "removed-worker"}


def host_settings():
    return [path.read_text() for path in (Path("/proc/sys", it) for it in HOST_SETTINGS) if path.exists()]


def print_diagnostics(cluster):
    say("the cloud's latest errors:\n" + run("tail", "-n", "40", str(STATE / "requests")))
    status = f"infrakit why {cluster.group}; infrakit why workers; infrakit events --last 30; journalctl -u infrakit -n 15 -o cat"
    status = f"export INFRAKIT_HOST=/var/lib/infrakit/manager.sock; {status}"
    for address in machines():
        script = f"tail -n 15 /var/log/cloud-init-output.log /var/lib/infrakit-boot*/log; ! command -v infrakit || {{ {status}; }}"
        say(f"{address}:\n" + run(LAB, "on", address, "timeout", "15", "sh", "-c", script, codes=range(256)))


def by_name(trials, cluster):
    return {it.__name__.replace("_", "-"): partial(it, cluster) for it in trials}


def cluster_and_trials(flavor):
    if flavor == "kubernetes-boot":
        cluster = kubernetes_boot.StockKubernetes()
        return cluster, by_name(kubernetes_boot.TRIALS, cluster) | by_name(assigned.TRIALS, assigned.AssignedKubernetes())
    if flavor == "swarm-boot":
        cluster = swarm_boot.StockSwarm()
        return cluster, by_name(swarm_boot.TRIALS, cluster)
    cluster, own = (Kubernetes(), KUBERNETES) if flavor == "kubernetes" else (Swarm(), SWARM)
    trials = by_name([common.start, *own, *COMMON], cluster)
    trials |= {name: partial(survive, cluster, *change) for name, change in changes(cluster).items()}
    return cluster, trials


def main(flavor, *words):
    cluster, trials = cluster_and_trials(flavor)
    wanted = [it.partition("=")[::2] for it in words or trials]
    wanted = [(ALIASES.get(name, name), times) for name, times in wanted]
    trials |= by_name(FROM_AN_EARLIER_RELEASE, cluster)
    if any(name not in trials or not (times or "1").isdigit() for name, times in wanted):
        sys.exit(f"error: choose trials from {', '.join(trials)}; lose-leader=5 runs one five times")
    settings, failed, is_damaged = host_settings(), [], False
    for name in (name for name, times in wanted for _ in range(int(times or 1))):
        say(name)
        cluster = trials[name].args[0]
        try:
            if is_damaged:
                remove_all_machines()
            if name not in BUILD_THEIR_OWN_CLUSTER:
                (cluster.connect if machines() else cluster.create)()
            print(f"| {flavor} | {name} | {trials[name]()} |", flush=True)
            is_damaged = False
        except Exception:  # noqa: BLE001 - the remaining trials still run
            print(f"| {flavor} | {name} | FAILED |\n{traceback.format_exc()}", flush=True)
            print_diagnostics(cluster)
            failed, is_damaged = [*failed, name], True
    if host_settings() != settings:
        sys.exit("error: the machines changed settings of the host's kernel")
    if failed:
        sys.exit(f"error: these trials failed: {', '.join(failed)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
