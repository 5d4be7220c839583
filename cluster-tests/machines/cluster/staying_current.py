"""The trials of `MaxAge`, and of the check whether a replacement could boot."""

import time

from running import OUTAGE
from subject import ACCOUNT, CONTROL_PLANE, POOL, on
from support import check, until


def max_age(cluster):
    cluster.delete()
    cluster.init()
    spec = cluster.read() | {"MaxAge": "30d"}
    cluster.write(spec)
    cluster.create()
    control_plane, old = cluster.identities(CONTROL_PLANE), cluster.identities(POOL)
    reboots = sum(it["restarts"] for it in ACCOUNT.servers())
    spec["Workers"][POOL]["MaxAge"], began = "1m", time.monotonic()
    cluster.write(spec)
    cluster.infrakit("apply", cluster.file)
    until("the renewal has begun", lambda: "max-age" in cluster.infrakit("rollout", "history", f"{cluster.name}-{POOL}"))
    del spec["Workers"][POOL]["MaxAge"]
    cluster.apply(spec)
    until("the cluster is whole", cluster.check_whole, 120)
    check(not old & cluster.identities() and control_plane <= cluster.identities(), "other machines than the old ones were replaced")
    if cluster.provider == "ssh":
        check(sum(it["restarts"] for it in ACCOUNT.servers()) == reboots + cluster.workers, "a host was not rebooted exactly once")
        for it in cluster.servers(POOL):
            on(it, "grep 'upgrading the packages' /var/lib/infrakit-ssh/member/log")
    return f"the workers were renewed in {time.monotonic() - began:.0f} s"


def doctor(cluster):
    good, bad = ["its plugins still accept", "package repositories"], ["may fail to install its packages"]
    if cluster.is_kubernetes:
        good += ["the mirror has Kubernetes", "has the images of Kubernetes"]
        bad += ["may fail to download", "may fail to pull"]
    cluster.ensure()
    healthy = cluster.infrakit("doctor", codes=range(256))
    check(all(it in healthy for it in good), healthy)
    OUTAGE.touch()
    try:
        broken = cluster.infrakit("doctor", codes=(1,))
    finally:
        OUTAGE.unlink()
    check(all(it in broken for it in bad), broken)
    return "reports a mirror that is down"
