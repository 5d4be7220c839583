"""The trials of `cluster drill`."""

import json
import signal
from xml.etree import ElementTree

import storage
from laptops import LAPTOP
from subject import ACCOUNT, POOL, Cluster
from support import check, until

QUICK = {"UnhealthyFor": "20s", "CheckEvery": "3s"}


def write_file(cluster, healing):
    """Returns the command. The file's own cluster may be running."""
    if not cluster.exists():
        cluster.init()
    spec = cluster.read() | {"Backups": storage.start()}
    spec["Workers"][POOL]["Healing"] = healing
    (LAPTOP.home / "drilled.yaml").write_text(json.dumps({"kind": "cluster", "metadata": {"name": cluster.name}, "properties": spec}))
    if not cluster.servers():
        cluster.account_before.unlink()
    command = ["infrakit", "cluster", "drill", "drilled.yaml", "--yes", "--junit=drill.xml", "-o=json"]
    if cluster.provider == "ssh":
        (LAPTOP.home / "spare.yaml").write_text(json.dumps(spec["Provider"]["Hosts"]))
        command.append("--spare-hosts=spare.yaml")
        check("of a host of cluster" in LAPTOP.show(*command, succeeds=False), "the drill takes the cluster's own hosts")
        spare = Cluster("ssh", cluster.flavor, 0, 0, name="spare").hosts(cluster.managers + cluster.workers + 1)
        (LAPTOP.home / "spare.yaml").write_text(json.dumps(spare))
    return command


def run_drill(command, succeeds, meanwhile=lambda _: None):
    """Returns the report's steps by name."""
    before = ACCOUNT.inventory()
    with LAPTOP.running("sh", "-c", 'exec "$@" >drill.json', "sh", *command) as process:
        meanwhile(process)
        output = process.output(3600, succeeds)
    text, xml = ((LAPTOP.home / f"drill.{it}").read_text() for it in ("json", "xml"))
    report = json.loads(text)
    steps = {it["name"]: it for it in report["steps"]}
    check(report["passed"] == succeeds and steps["delete"]["result"] == "passed", text)
    failed = [it.get("name") for it in ElementTree.fromstring(xml).findall("testcase[failure]")]
    check(failed == [name for name, it in steps.items() if it["result"] == "failed"], f"the two reports differ: {xml}")
    check(storage.SECRET not in output + text + xml, "the drill shows a secret")
    check((now := ACCOUNT.inventory()) == before, f"the account had {before}, and now has {now}")
    files = [it for it in LAPTOP.home.glob(".*/**/*") if it.is_file()]
    left = [it for it in files if report["copy"] in str(it) + it.read_text(errors="replace")]
    left += [it for it in storage.names() if report["copy"] in it]
    check(not left, f"these remain: {left}")
    return steps


def drill(cluster):
    steps = run_drill(write_file(cluster, QUICK), succeeds=True)
    skipped = [name for name, it in steps.items() if it["result"] == "skipped"]
    expected = ["network-policy"] * (not cluster.is_kubernetes) + ["kill-leader"] * (cluster.managers == 1)
    check(skipped == expected, f"it has skipped {skipped}")
    unchecked = [name for name, it in steps.items() if name not in skipped and "the local volume has" not in it["message"]]
    check(unchecked == ["check", "destroy-control-plane", "delete"], f"the local volume was not checked after {unchecked}")
    times = ", ".join(f"{name} {it['seconds']} s" for name, it in steps.items() if name not in skipped)
    return f"passed with {sum(it.get('writes', 0) for it in steps.values())} writes: {times}"


def failing_drills(cluster):
    command = write_file(cluster, QUICK | {"Replace": False, "Start": False})
    step = run_drill([*command, "--step-timeout=4m"], succeeds=False)["kill-worker"]
    check(step["result"] == "failed" and "the worker is replaced" in step["message"], f"without healing: {step}")

    def interrupt(process):
        until("the copy has a machine", lambda: any("created the first machine" in it for it in process.lines))
        process.send_signal(signal.SIGINT)
        check(process.wait(600) == 130, "Ctrl-C has another exit code")

    check(run_drill(command, False, interrupt)["create"]["message"] == "interrupted", "the report lacks the interruption")
    document = json.loads((LAPTOP.home / "drilled.yaml").read_text())
    del document["properties"]["Backups"]
    (LAPTOP.home / "drilled.yaml").write_text(json.dumps(document))
    LAPTOP.show(*command, succeeds=False)
    check("no backup leaves the cluster" in (LAPTOP.home / "drill.xml").read_text(), "the report lacks the missing backups")
    return "fails without healing, without backups and at Ctrl-C, and leaves nothing"
