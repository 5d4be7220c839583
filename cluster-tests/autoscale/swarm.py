"""Trials of the autoscaler on a real Docker Swarm, with containers as machines.

    INFRAKIT_BIN=PATH python3 -B cluster-tests/autoscale/swarm.py [latency|burst|gpu|warm]...

Each trial starts its own Swarm, prints what it measured, and fails on wrong behavior. Times are reported, not judged. Without
arguments all trials run. INFRAKIT_BENCH_VERBOSE=1 prints InfraKit's events after each trial.
"""

import math
import os
import random
import signal
import statistics
import sys
import time
from datetime import datetime

from swarm_lab import (
    AUTOSCALER,
    GROUP,
    HERE,
    IMAGE,
    Failed,
    Lab,
    check,
    new_lab,
    run,
    say,
    until,
)


def seconds(timestamp: str) -> float:
    return datetime.fromisoformat(timestamp).timestamp()


def until_running(lab: Lab, service: str, count: int) -> list[str]:
    def running() -> list[str]:
        machines = lab.running_on(service)
        return machines if len(machines) == count else []

    return until(f"{count} tasks of {service} run", running, timeout=400)


def until_empty(lab: Lab) -> None:
    until("no machine and no worker node is left", lambda: not lab.machines() and not lab.nodes())


def check_drained_first(lab: Lab) -> int:
    """Compares the events of the Swarm with those of the engine that runs the machines. Both have the host's clock."""

    def attributes(action: str) -> list[tuple[dict[str, str], float]]:
        return [(it["Actor"]["Attributes"], it["timeNano"] / 1e9) for it in lab.events("node", action)]

    created = dict(lab.machine_events("create"))
    until("every machine's end is recorded", lambda: dict(lab.machine_events("destroy")).keys() == created.keys(), 10)
    drained = {it.get("name"): at for it, at in attributes("update") if it.get("availability.new") == "drain"}
    removed = {it.get("name"): at for it, at in attributes("remove")}
    signalled = dict(lab.machine_events("kill"))
    for machine in created:
        times = [it.get(machine) for it in (drained, removed, signalled)]
        known = [it for it in times if it is not None]
        check(sorted(known) == times, f"{machine} was not drained, removed and stopped in this order: {times}")
    for started in lab.shared.glob("started-*"):
        check(started.with_name(started.name.replace("started", "stopped", 1)).exists(), f"no SIGTERM followed {started.name}")
    return len(created)


def latency(lab: Lab) -> str:
    """Each task needs a machine of its own. The first one grows the group from zero."""
    lab.apply({}, {})
    lab.create_service("too-large", f"--reserve-cpu={lab.cpus + 1}")
    lab.create_service("elsewhere", "--constraint=engine.labels.pool==other")
    lab.create_service("web", "--replicas=0", f"--reserve-cpu={lab.cpus}", "--constraint=node.platform.os==Linux")
    until("the autoscaler reports a task that fits no machine", lambda: "too-large" in lab.infrakit("describe", AUTOSCALER), 30)
    check(not lab.machines(), "a machine was created for a task that does not fit it")
    delays = []
    for count in range(1, 6):
        # The autoscaler polls once a second, so the task should appear at any moment of that second.
        time.sleep(random.random())
        lab.swarm("service", "scale", "--detach", f"web={count}")
        until_running(lab, "web", count)
        machines = lab.machines()
        check(len(machines) == count, f"{len(machines)} machines for {count} tasks")
        created = max(map(seconds, run("docker", "inspect", "--format={{.Created}}", *machines).split()))
        delays.append(created - max(seconds(it["CreatedAt"]) for it in lab.tasks("web")))
    return (
        f"from a new task to the create call: median {statistics.median(delays):.2f} s, "
        f"maximum {max(delays):.2f} s of {len(delays)} (bar: 2 s)"
    )


def burst(lab: Lab) -> str:
    tasks, per_machine = 100, 13
    needed = math.ceil(tasks / per_machine)
    lab.apply({}, {})
    began = time.monotonic()
    lab.create_service("web", f"--replicas={tasks}", f"--reserve-cpu={lab.cpus * 1000 // per_machine / 1000}")
    until_running(lab, "web", tasks)
    took = time.monotonic() - began
    lab.swarm("service", "rm", "web")
    until_empty(lab)
    created = check_drained_first(lab)
    check(created <= needed + 1, f"{created} machines were created, and {needed} are needed")
    return f"{created} machines created, {needed} needed (bar: {needed + 1}); all {tasks} tasks ran after {took:.0f} s"


def gpu(lab: Lab) -> str:
    def check_has_gpus(machine: str) -> None:
        [task] = lab.tasks("train")
        note = lab.shared / f"started-{task['ID']}"
        given = until("the task has noted its GPUs", lambda: note.exists() and note.read_text().strip(), 30)
        check(sorted(str(given).split(",")) == [f"GPU-{machine}-0", f"GPU-{machine}-1"], f"the task got {given}")

    lab.apply({"GPUs": {"Count": 2, "Model": "a100"}}, {})
    began = time.monotonic()
    lab.create_service("train", "--generic-resource=GPU=2", "--constraint=engine.labels.gpu.model==A100")
    [first] = until_running(lab, "train", 1)
    to_running = time.monotonic() - began
    check_has_gpus(first)
    check(run("docker", "inspect", '--format={{index .Config.Labels "infrakit.scarce"}}', first).strip() == "true", "no scarce tag")
    until("the member is ready", lambda: "InstanceReady" in lab.infrakit("events", GROUP))

    say(f"a GPU of {first} fails")
    began = time.monotonic()
    (lab.shared / f"failed-{first}").touch()
    until("the member is unhealthy", lambda: "InstanceUnhealthy" in lab.infrakit("events", GROUP))
    to_unhealthy = time.monotonic() - began
    [second] = until("the task runs on another machine", lambda: [it for it in lab.running_on("train") if it != first], 400)
    to_moved = time.monotonic() - began
    check_has_gpus(second)
    until("the failed machine is destroyed", lambda: first not in lab.machines())
    joined = min(it["timeNano"] / 1e9 for it in lab.events("node", "update") if it["Actor"]["Attributes"].get("name") == second)
    check(joined < dict(lab.machine_events("die"))[first], "the failed machine was given back before its successor had joined")

    began = time.monotonic()
    lab.swarm("service", "rm", "train")
    until_empty(lab)
    to_zero = time.monotonic() - began
    return (
        f"zero to a running task {to_running:.0f} s; failed GPU to unhealthy {to_unhealthy:.0f} s, and to the task running elsewhere "
        f"{to_moved:.0f} s; back to zero {to_zero:.0f} s; all {check_drained_first(lab)} machines drained before they were destroyed"
    )


def warm(lab: Lab) -> str:
    def scale(count: int) -> float:
        began = time.monotonic()
        lab.swarm("service", "scale", "--detach", f"web={count}")
        until_running(lab, "web", count)
        return time.monotonic() - began

    lab.apply({}, {"WarmPool": 1})
    lab.create_service("web", "--replicas=0", f"--reserve-cpu={lab.cpus}")
    [machine] = until("the pool has a stopped machine", lambda: lab.machines("exited"))
    node = until("its node is down", lambda: [it for it in [lab.nodes()[machine]] if it["Status"] == "Down"])[0]
    check(node["Availability"] == "Drain", f"the stopped node was not drained: {node}")

    started = scale(1)
    check(lab.running_on("web") == [machine], "the task does not run on the machine of the warm pool")
    check(lab.nodes()[machine]["ID"] == node["ID"], "the machine joined as a new node")
    second_boot = until("the boot script has run again", lambda: run("docker", "exec", machine, "grep", "^exit", "/var/log/second-boot.log"))
    check(second_boot.strip() == "exit 0", f"the second run of the boot script ended with {second_boot}")

    [stopped] = until("the pool is filled again", lambda: lab.machines("exited"))
    until("its node is down", lambda: lab.nodes()[stopped]["Status"] == "Down")
    scale(2)
    check(sorted(lab.running_on("web")) == sorted([machine, stopped]), "the second stopped machine was not used")

    lab.swarm("service", "rm", "web")
    until("one machine is left, and it is stopped", lambda: len(lab.machines()) == 1 and lab.machines("exited"))
    lab.apply({}, {"WarmPool": 0})
    until_empty(lab)
    return f"a task runs after {started:.0f} s on a machine from the warm pool"


TRIALS = {it.__name__: it for it in (latency, burst, gpu, warm)}


def main(names: list[str]) -> int:
    if not os.environ.get("INFRAKIT_BIN") or any(it not in TRIALS for it in names):
        print(__doc__, file=sys.stderr)
        return 2
    # An exit runs the cleanup.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    run(str(HERE.parents[1] / "deploy/machine-image"), IMAGE, "iptables", "busybox-static", "docker.io", timeout=1800)
    status = 0
    for name in names or TRIALS:
        say(f"trial {name}")
        try:
            with new_lab() as lab:
                print(f"{name}: {TRIALS[name](lab)}", flush=True)
        except Failed as error:
            print(f"{name}: FAILED: {error}", flush=True)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
