"""The trials of backups, of restoring one, and of recovering a quorum."""

import json
import re
import shutil
import time
from functools import partial

import storage
from add_ons import DEAD_WEBHOOK, local, published, with_add_ons
from laptops import LAPTOP
from life_cycle import add_earlier_entries
from subject import ACCOUNT, CONTROL_PLANE, POOL, on, with_new_machines
from support import check, repeating, until
from topology import STATE

IMAGE = "busybox:1.37"


def command(cluster, verb, *options):
    return "infrakit", "cluster", verb, cluster.file, *options


def ensure_backups(cluster):
    """Returns the seconds that the creation took, if there was one."""
    backups = {"Backups": storage.start()}
    if cluster.exists():
        before = cluster.identities()
        cluster.apply(cluster.read() | backups)
        check(cluster.identities() == before, "the field Backups has replaced a machine")
        return None
    cluster.init()
    cluster.write(cluster.read() | backups)
    return cluster.create()


def back_up(cluster):
    return json.loads(LAPTOP.run(*command(cluster, "backup", "-o", "json"), timeout=900))


def create_secret(cluster, name):
    if cluster.is_kubernetes:
        cluster.client("create", "secret", "generic", name, f"--from-literal=value={name}")
    else:
        cluster.client("secret", "create", name, "-", text=name)


def list_secrets(cluster):
    return cluster.client("get", "secrets") if cluster.is_kubernetes else cluster.client("secret", "ls")


def plant(cluster):
    """Stores a new name in the orchestrator, with a workload, and in the managers."""
    name = f"mark-{time.time_ns()}"
    create_secret(cluster, name)
    if cluster.is_kubernetes:
        cluster.client("create", "deployment", name, f"--image={IMAGE}", "--", "sleep", "99999")
    else:
        script = f"grep {name} /run/secrets/{name} && sleep 99999"
        cluster.client("service", "create", "-d", f"--name={name}", f"--secret={name}", "--no-resolve-image", IMAGE, "sh", "-c", script)
    cluster.infrakit("var", "set", name, "planted")
    return name


def check_marks(cluster, kept, lost=None):
    for listed in (list_secrets(cluster), cluster.infrakit("var", "ls")):
        check(kept in listed and not (lost and lost in listed), f"expected {kept} and not {lost} in: {listed}")
    # The status in a backup says that the workload runs, so this looks at the machines.
    find = f"docker ps -q -f name={kept}"
    if cluster.is_kubernetes:
        find = f"grep -lsz HOSTNAME={kept} /proc/[0-9]*/environ || :"
    until("the workload runs", lambda: any(on(it, find) for it in cluster.servers()), 180, 2)


def lose(servers):
    for it in servers:
        ACCOUNT.lose(it["id"])
    until("the machines are gone", lambda: not any((STATE / it["id"] / "rootfs").exists() for it in servers))


def check_refusals(cluster, name):
    whole, before = storage.read(name), ACCOUNT.inventory()
    (LAPTOP.home / "damaged").write_bytes(whole[:-100] + bytes([whole[-100] ^ 1]) + whole[-99:])
    (LAPTOP.home / "short").write_bytes(whole[:-21])
    (LAPTOP.home / "wrong.key").write_text("ab" * 32)
    (LAPTOP.home / "wrong.key").chmod(0o600)
    for options, words in [
        (["--force", "--from=./damaged"], "it is damaged"),
        (["--force", "--from=./short"], "truncated"),
        (["--force", "--key-file=wrong.key"], "needs the key"),
        ([f"--from={name}"], "still has machines"),
    ]:
        error = LAPTOP.show(*command(cluster, "restore", "--yes", *options), succeeds=False)
        check(words in error and ACCOUNT.inventory() == before, f"{options}: {error}")


def restore(cluster):
    """Every machine is destroyed, and the operator has only the file, the SSH key and the backup key."""
    creation, kept = ensure_backups(cluster), plant(cluster)
    # Unlike a workload, this change causes no later one.
    check_marks(cluster, kept)
    time.sleep(5)
    create_secret(cluster, "last-change")
    name = back_up(cluster)["name"]
    lost = plant(cluster)
    check_refusals(cluster, name)
    key = max((LAPTOP.home / ".config/infrakit/backup-keys").glob(f"{cluster.name}-*.key"), key=lambda it: it.stat().st_mtime).read_text()
    LAPTOP.wipe()
    add_earlier_entries()
    (LAPTOP.home / "backup.key").write_text(key)
    (LAPTOP.home / "backup.key").chmod(0o600)
    lose(cluster.servers())
    advice = LAPTOP.show(*command(cluster, "login"), succeeds=False)
    check("cluster restore" in advice, f"the failed login does not lead to a restore: {advice}")
    began = time.monotonic()
    LAPTOP.show(*command(cluster, "restore", "--yes", "--key-file=backup.key"))
    seconds = time.monotonic() - began
    check_marks(cluster, kept, lost)
    check("last-change" in list_secrets(cluster), "the last change before the backup is lost")
    cluster.client(*(("delete", "secret") if cluster.is_kubernetes else ("secret", "rm")), "last-change")
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return f"restored in {seconds:.0f} s" + (f", {seconds / creation:.2f} times the creation's {creation:.0f} s" if creation else "")


def local_backups(cluster):
    """Without a bucket, each control-plane machine keeps backups, and a restore takes one from the only survivor."""

    def listed():
        return json.loads(LAPTOP.run(*command(cluster, "backups", "-o", "json")))["items"]

    def has_listed_backup(server):
        return set(on(server, "ls /var/lib/infrakit-backups").split()) & {it["name"] for it in listed()}

    cluster.ensure()
    if "Backups" in (original := cluster.read()):
        cluster.write({key: it for key, it in original.items() if key != "Backups"})
        check("Backups.To" in LAPTOP.show("infrakit", "apply", cluster.file, succeeds=False), "the bucket was removed unasked")
        LAPTOP.show("infrakit", "apply", cluster.file, "--yes")
    # Machines that take a backup in the same second give it the same name, which is listed once.
    for server in cluster.servers(CONTROL_PLANE):
        until(f"{server['private']} has a backup", partial(has_listed_backup, server), 420, 5)
    check("no copy of the backups is outside the cluster" in cluster.doctor(), "the doctor does not miss a bucket")
    local = cluster.read()
    for directory in ("/var/tmp", "/srv"):
        cluster.write(local | {"Backups": {"To": directory}})
        error = LAPTOP.show("infrakit", "apply", cluster.file, succeeds=False)
        check("would be lost with their machine" in error, error)
    cluster.write(local)
    *others, survivor = cluster.servers(CONTROL_PLANE)
    if not cluster.is_kubernetes:
        on(survivor, "docker swarm update --autolock=true")
        error = LAPTOP.show(*command(cluster, "backup"), succeeds=False)
        check("--autolock=false" in error and "bucket" not in error, error)
        on(survivor, "docker swarm update --autolock=false")
    kept = plant(cluster)
    back_up(cluster)
    lost = plant(cluster)
    lose(others)
    on(survivor, "systemctl stop infrakit")
    check(listed(), "the backups are not listed without the managers")
    output = LAPTOP.show(*command(cluster, "restore", "--yes", "--force"))
    check("begins a new history" not in output, "the restored cluster counts as a copy")
    check_marks(cluster, kept, lost)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return "each machine keeps backups, and the survivor's latest one was restored"


def roll_back(cluster):
    """Restores over a running cluster, and kills the command after each of its steps."""
    ensure_backups(cluster)
    cluster.ensure_database()
    kept, name = plant(cluster), back_up(cluster)["name"]
    lost, workers, old = plant(cluster), cluster.identities(POOL), cluster.identities(CONTROL_PLANE)
    discarded = back_up(cluster)["name"]
    restoring = command(cluster, "restore", "--yes", "--force", f"--from={name}")
    steps = ["creating the first machine", "created the first", "uploading the backup", "has the state"]
    # Without a spare host, the old control plane has to go first.
    steps.insert(0 if cluster.provider == "ssh" else 3, "deleting")
    for step in steps:
        with LAPTOP.running(*restoring) as process:
            until(step, lambda step=step, process=process: step in "".join(process.lines) or process.poll() is not None, interval=0.05)
            check(process.poll() is None, f"the restore has ended before: {step}")
            process.kill()
        if step == "uploading the backup" and cluster.provider != "ssh":
            check(old <= cluster.identities(), "the old control plane has gone before its successor was ready")
            check_marks(cluster, lost)
        if step == "created the first":
            check("is unfinished" in LAPTOP.show(*cluster.creation, succeeds=False), "a creation would lose the data")
    restored = LAPTOP.show(*restoring)
    latest = re.search(r"verified (\S+),", LAPTOP.show(*command(cluster, "restore", "--dry-run")))[1]
    check(latest > discarded and "wrote and verified" in restored, f"a plain restore would bring back the discarded data of {latest}")
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check_marks(cluster, kept, lost)
    check(cluster.identities(POOL) == workers and not old & cluster.identities(), "a worker is gone, or an old manager remains")
    return f"restored through {len(steps)} kills, and the workers have stayed"


def restore_with_data(cluster):
    """A control-plane machine holds a database, and a protected worker with a volume is newer than the backup."""
    ensure_backups(cluster)
    holder, original = cluster.servers(CONTROL_PLANE)[0], cluster.read()
    cluster.databases.ensure("certificates", holder)
    name = back_up(cluster)["name"]
    spec = original | {"Workers": original["Workers"] | {"late": original["ControlPlane"] | {"Size": 1}}}
    if cluster.provider == "ssh":
        spec["Provider"] = spec["Provider"] | {"Hosts": cluster.hosts(len(spec["Provider"]["Hosts"]) + 1)}
    cluster.apply(spec)
    [late] = cluster.servers("late")
    cluster.databases.ensure("late", late)
    cluster.infrakit("instance", "protect", cluster.member(late))

    restoring, before = command(cluster, "restore", "--yes", "--force", f"--from={name}"), ACCOUNT.inventory()
    refused = {"neither in the backup nor in the file": {"Workers": original["Workers"]}}
    if cluster.provider == "ssh" and not cluster.is_kubernetes:
        refused["needs the Version of the backup"] = {"Swarm": {"Version": "99"}}
    for words, change in refused.items():
        cluster.write(spec | change)
        error = LAPTOP.show(*restoring, succeeds=False)
        check(words in error and ACCOUNT.inventory() == before, error)
    cluster.write(spec)

    output = LAPTOP.show(*restoring)
    database = cluster.databases["certificates"]
    check(database.name in output and "last backup is" in output, "the plan does not name the volume, or no last backup was taken")
    cluster.databases.check()
    # The backup has neither the worker's node nor its workload.
    check("since-backup" in cluster.infrakit("describe", f"{cluster.name}-late"), "the managers take the newer worker for empty")
    cluster.databases.pin(cluster.databases["late"], late)
    check("is protected" in LAPTOP.show(*cluster.deletion, succeeds=False), "the worker has lost its protection")
    cluster.infrakit("instance", "unprotect", cluster.member(late))
    if cluster.provider != "ssh":
        retired = re.search(r"to retire: (\S+)", output)[1]
        active = on(holder, "systemctl is-active infrakit kubelet; docker node ls -q 2>/dev/null", codes=range(256)).split()
        check(set(active) == {"inactive"}, f"the retired machine still runs the old cluster: {active}")
        LAPTOP.show("infrakit", "--host", cluster.name, "instance", "destroy", retired, "--yes", "--keep-size", succeeds=False)
        cluster.databases.give_up("certificates")
        cluster.infrakit("instance", "destroy", retired, "--yes", "--allow-data-loss")
    elif cluster.is_kubernetes:
        cluster.databases.pin(database, holder)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return "the old control plane's volume has stayed, and the newer worker has joined again"


def undelete(cluster):
    ensure_backups(cluster)
    kept, name = plant(cluster), back_up(cluster)["name"]
    cluster.databases.give_up()
    LAPTOP.show(*cluster.deletion)
    read_only = f"INFRAKIT_BACKUP_ACCESS_KEY_ID={storage.READ_ONLY_KEY_ID}"
    restored = LAPTOP.show("env", read_only, *command(cluster, "restore", "--yes", f"--from={name}"))
    check("cannot back up the restored cluster" in restored, "a restore with a read-only key has not warned")
    LAPTOP.show(*command(cluster, "update-credentials"))
    back_up(cluster)
    check_marks(cluster, kept)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return "a deleted cluster is back, with a new network"


def recover(cluster):
    check(cluster.managers >= 3, "this trial needs a control plane of 3")
    cluster.ensure()
    kept, before = plant(cluster), cluster.identities()
    check("nothing is repaired" in LAPTOP.show(*command(cluster, "recover", "--yes")), "a working cluster was repaired")
    lose(cluster.servers(CONTROL_PLANE)[:-1])
    began = time.monotonic()
    LAPTOP.show(*command(cluster, "recover", "--yes"))
    seconds = time.monotonic() - began
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check_marks(cluster, kept)
    check(len(before - cluster.identities()) == cluster.managers - 1, "a surviving machine was replaced")
    return f"{cluster.managers} healthy voters with the survivor's data after {seconds:.0f} s"


def named_survivor(cluster):
    """Two control-plane machines have stopped working, but the provider still lists them."""
    check(cluster.managers >= 3 and not cluster.is_kubernetes, "this trial needs a Swarm with a control plane of 3")
    cluster.ensure()
    kept, [*broken, survivor] = plant(cluster), cluster.servers(CONTROL_PLANE)
    for it in broken:
        on(it, "systemctl stop infrakit && systemctl mask --now docker.socket docker")
    time.sleep(30)  # The survivor's Swarm keeps its leader until the election timeout.
    before, refusal = ACCOUNT.inventory(), LAPTOP.show(*command(cluster, "recover", "--yes"), succeeds=False)
    check("--survivor is required" in refusal and ACCOUNT.inventory() == before, refusal)
    check(refusal.count("Docker does not respond") == len(broken), refusal)
    [named] = re.findall(r"(\S+): it has the cluster's data", refusal)
    LAPTOP.show(*command(cluster, "recover", "--yes", f"--survivor={named}"))
    until("the cluster is whole", cluster.check_whole, 180, 3)
    check_marks(cluster, kept)
    ids = {it["id"] for it in cluster.servers()}
    check(survivor["id"] in ids and not ids & {it["id"] for it in broken}, "other machines than the broken ones were destroyed")
    return "the named machine's data is kept, and the others are replaced"


def backups(cluster):
    """The schedule, retention, a deleted backup, and a rollout while the storage refuses the access key."""
    ensure_backups(cluster)
    original, first = cluster.read(), back_up(cluster)["name"]
    cluster.apply(original | {"Backups": original["Backups"] | {"Interval": "1m", "Keep": 1, "KeepDays": 0}})
    until("a scheduled backup has replaced the earlier one", lambda: first not in storage.names(), 120)
    for name in storage.names():
        storage.remove(name)
    until("a new backup replaces the deleted one", storage.names, 120)
    until("the doctor reports the deletion", lambda: "has disappeared" in cluster.doctor(), 60)
    cluster.apply(original)
    cluster.infrakit("secret", "set", "cluster.backup.secret-access-key", text="no-longer-valid")
    names, machines = storage.names(), cluster.identities()
    changed = with_new_machines(original, "ControlPlane")
    cluster.write(changed)
    LAPTOP.show("infrakit", "apply", cluster.file)
    until("the doctor reports it", lambda: "the backup fails" in cluster.doctor(), 60)
    until("the rollout waits", lambda: "a backup has to succeed" in cluster.why(CONTROL_PLANE), 60)
    LAPTOP.show(*command(cluster, "backup"), succeeds=False)
    check((storage.names(), cluster.identities()) == (names, machines), "a backup or a machine has changed")
    LAPTOP.show(*command(cluster, "update-credentials"))
    until("the rollout begins", lambda: cluster.identities() != machines, 120, 0.2)
    check(len(storage.names()) > len(names), "the rollout has begun without a backup")
    cluster.apply(changed)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    LAPTOP.show(*command(cluster, "backups"))
    return "backups follow their schedule, a failure is reported, and a rollout waits for a new backup"


def large_backup(cluster, megabytes=1000):
    check(cluster.is_kubernetes and cluster.managers == 1, "this trial needs Kubernetes with a control plane of 1")
    ensure_backups(cluster)
    [server], names = cluster.servers(CONTROL_PLANE), storage.names()
    shutil.copy(STATE.parent / "tools/usr/bin/etcdctl", STATE / server["id"] / "rootfs/srv")
    put = "head -c 1000000 /dev/urandom | /srv/etcdctl --cacert ca.crt --cert peer.crt --key peer.key --command-timeout 1m put /filler/$n"
    on(server, f"cd /etc/kubernetes/pki/etcd && for n in $(seq {megabytes}); do {put} || exit; done", timeout=900)
    with LAPTOP.running(*command(cluster, "backup")) as process:
        until("the upload has begun", storage.unfinished, interval=0.1)
        time.sleep(1)
        on(server, "pkill -KILL -f 'take-backup take$'")
        process.output(succeeds=False)
    check(storage.names() == names, "the killed upload has left an object")

    def kibibytes(pattern, field):
        status = on(server, f"for it in $(pgrep -f '{pattern}'); do cat /proc/$it/status || :; done")
        return sum(map(int, re.findall(rf"{field}:\s+(\d+)", status)))

    peaks, began, before = [], time.monotonic(), kibibytes("^/usr/bin/infrakit", "RssAnon")
    with repeating(lambda: peaks.append((kibibytes("take-backup take$", "VmHWM"), kibibytes("^/usr/bin/infrakit", "RssAnon") - before)), 0.3):
        size = back_up(cluster)["bytes"]
    check(not storage.unfinished(), "the parts of the killed upload remain")
    own, total = (max(it) / 1024 for it in zip(*peaks, strict=True))
    memory = f"peak resident memory {own:.0f} MiB with the program's code; all InfraKit processes' heaps grew by {total:.0f} MiB"
    return f"{size / 1e9:.2f} GB in {time.monotonic() - began:.0f} s; {memory}; a killed upload left no object"


def dead_webhook(cluster):
    """Restores a backup whose admission webhook refuses every write, and whose add-ons' URL and local file are gone."""
    ensure_backups(cluster)
    original, add_on = cluster.read(), published([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "vanishing"}}])
    lost = local("lost", [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "lost"}}])
    cluster.apply(with_add_ons(cluster, vanishing=add_on, lost=lost))
    (LAPTOP.home / "lost").rename(LAPTOP.home / f"lost-{time.time_ns()}")
    (STATE / "www" / add_on["SHA256"]).unlink()
    everything = {key: ["*"] for key in ("apiGroups", "apiVersions", "operations", "resources")}
    webhook, name = DEAD_WEBHOOK["webhooks"][0] | {"rules": [everything]}, "validatingwebhookconfiguration/dead"
    cluster.client("create", "-f-", text=json.dumps(DEAD_WEBHOOK | {"webhooks": [webhook]}))
    before, backup = cluster.client("get", name, "-o=jsonpath={.webhooks}"), back_up(cluster)["name"]
    output = LAPTOP.show(*command(cluster, "restore", "--yes", "--force", f"--from={backup}"))
    check("trying the snapshot" in output, "a working control plane was destroyed without a trial")
    check(cluster.client("get", name, "-o=jsonpath={.webhooks}") == before, "the webhook has changed")
    cluster.client("delete", name)
    cluster.client("get", "configmap/vanishing")
    cluster.client("delete", "configmap/lost")
    until("the backup's manifest is applied", lambda: cluster.client("get", "configmap/lost"), 120)
    cluster.apply(original)
    until("the cluster is whole", cluster.check_whole, 180, 3)
    return "restored, and the webhook is as it was"
