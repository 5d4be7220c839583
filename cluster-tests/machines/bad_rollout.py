"""Checks that a control plane survives a bad change, whichever command has built it."""

import re
import time

from running import CONTROL_PLANE, POOL
from support import check, repeating, until


def survive(cluster, bad, good, cause, cost, meanwhile=None):
    """The bad spec must be refused, or its rollout must stop after it has cost `cost` machines. The pattern `cause` must be shown."""
    old = cluster.ids(CONTROL_PLANE)
    workers = cluster.ids(POOL)
    seen = set(old)
    began = time.monotonic()
    reply = cluster.submit(bad, codes=(0, 65))
    if "error[" in reply:
        check(re.search(cause, reply), f"the refusal does not name the cause: {reply}")
        cluster.submit(good)
        return "refused"

    def has_stopped():
        return len(old - cluster.ids()) > cost or "Paused" in cluster.rollout("status", CONTROL_PLANE, codes=range(5))

    with cluster.writer().running(3) as writer, repeating(lambda: seen.update(cluster.ids(CONTROL_PLANE)), 1):
        if meanwhile:
            meanwhile()
        until("the rollout stops", has_stopped, interval=4)
        check(len(old - cluster.ids()) == cost, f"the change cost the machines {old - cluster.ids()}")
        cluster.until_healthy()
    lost = old - cluster.ids()
    check((len(lost), len(seen - old)) == (cost, cost + 1), f"{lost} were destroyed, and {seen - old} created")
    check(meanwhile or workers <= cluster.ids(), "a worker was replaced")
    seconds = time.monotonic() - began
    explanation = cluster.why(CONTROL_PLANE)
    cluster.submit(good, "--wait", timeout=300)
    # `why` also shows the change itself, which must not count.
    reason = next((it.strip() for it in explanation.splitlines() if " -> " not in it and re.search(cause, it)), None)
    check(reason, f"`why` does not name the cause: {explanation}")
    return f"{cost} old machines lost; healthy after {seconds:.0f} s; {writer}; {reason}"


def disturb_bad_change(cluster):
    """Returns the `meanwhile` of `survive`. While the bad machine boots, the InfraKit leader is killed, and a new worker must join."""
    before = cluster.ids()
    workers = cluster.ids(POOL)
    # The lab's ID of a machine need not be the provider's.
    worker = cluster.describe(POOL)["slots"][0]["instance"]

    def new_voters():
        return [it for it in cluster.servers(CONTROL_PLANE) if it["id"] not in before and cluster.voters().get(it["private"]) == "Reachable"]

    def has_new_worker():
        pool = cluster.describe(POOL)
        return not workers <= cluster.ids() and pool["ready"] == pool["desired"]

    def meanwhile():
        [bad] = until("the new manager votes", new_voters)
        cluster.kill_leader()
        cluster.infrakit("instance", "replace", worker)
        until("the worker is replaced", has_new_worker)
        check(bad["id"] in cluster.ids(), "the worker joined only after the bad machine was gone")

    return meanwhile
