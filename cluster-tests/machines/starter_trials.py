"""The trials of `infrakit bootstrap` with the starters in deploy/examples. Each builds its own cluster, and removes it."""

import json
import re
import subprocess
import tempfile
from pathlib import Path

from clusters import ADDRESSES, BOOTSTRAP, LAB, tags
from running import CONTROL_PLANE, OUTAGE, POOL, STATE, boot_log, disk, on
from support import check, replaced, run, say, until

OLD, NEW = "1.33.4", "1.34.3"
CREDENTIAL = "dummy-credential '\"$HOME %h \\ `id`"
SECRETS = r"PRIVATE KEY|LS0tLS1CRUdJTi|token\W+[a-z0-9]{6}\.[a-z0-9]{16}|SWMTKN-1|dummy-credential"
OTHER_PROGRAM = "/usr/lib/infrakit/programs/infrakit-arm64"
USER_DATA = "upper/var/lib/cloud/seed/nocloud/user-data"


def swarm_spec(cluster):
    secrets = '          Environment: {AWS_SECRET_ACCESS_KEY: "secret://cloud"}\n          Files: {key: "secret://cloud"}\n'
    spec = replaced(cluster.starter, "        Manager:\n", f"        Manager:\n{secrets}")
    is_debian_12 = (STATE.parent / "root/etc/debian_version").read_text().startswith("12.")
    return spec.replace('"26.1"', '"20.10"') if is_debian_12 else spec


def kubernetes_spec(cluster):
    """The lab's programs are not Kubernetes' own builds, so the built-in checksums do not match them."""
    files = sorted(STATE.parent.glob("www/release/v*/bin/linux/amd64/*.sha256"))
    install = {"Checksums": {f"{it.parents[3].name[1:]}/amd64/{it.stem}": it.read_text() for it in files}}
    spec = cluster.starter.replace("      BootService:", f"      Install: {json.dumps(install)}\n      BootService:")
    # Only the mirrors are exempt from this dead proxy, so the boot fails if a call to the API uses it.
    environment = json.dumps({"https_proxy": "http://lab:dummy-credential@127.0.0.1:1", "no_proxy": ".test,.io"})
    return replaced(spec, "        Manager:", f"        Environment: {environment}\n        Manager:")


def check_secrecy(cluster):
    texts = [cluster.infrakit("events"), str(cluster.api.call("/api/v1/pods")) if cluster.is_kubernetes else ""]
    sizes = []
    for server in cluster.servers():
        user_data = (disk(server) / USER_DATA).read_text()
        sizes.append(len(user_data))
        texts += [user_data, str(tags(server["id"])), boot_log(server), on(server, "journalctl -o cat; cat /var/log/cloud-init*")]
        if cluster.is_kubernetes:
            on(server, f"grep -rlIE '{SECRETS}' /var/lib/infrakit-boot", codes=(1,))
    found = re.findall(SECRETS, "".join(texts))
    check(not found and max(sizes) < 4096, f"found {found}; the user data has {sizes} bytes")
    return f"no key, token or credential in user data (at most {max(sizes)} bytes), tags, events or logs"


def bootstrap_swarm(cluster):
    """The command gets a wrong instance, a wrong option and a wrong version. Then the seed loses power in each step."""
    spec = swarm_spec(cluster)
    seed = cluster.seed(spec)
    command = f"{BOOTSTRAP} --secret=cloud=/srv/key"
    for path, text in (("/srv/key", CREDENTIAL), (OTHER_PROGRAM, "arm64")):
        on(seed, f"install -D /dev/stdin {path}", text=text)
    for text, option, message in [
        (spec, "--instance=i-0", "does not list `i-0`"),
        (replaced(spec, "aws.types", "aws.typo"), "", "Manager.Options.aws.typo"),
        (replaced(spec, 'Version: "', 'Version: "1.'), "", "change Engine.Version"),
    ]:
        reply = on(seed, f"{command} - {option}", text=text, codes=range(1, 100))
        check(message in reply, reply)
    for stage in ("upper/usr/bin/containerd", "docker/swarm/raft", "upper/var/lib/infrakit/manager.sock"):
        with subprocess.Popen([LAB, "on", seed["private"], *command.split(), "/srv/prod.yaml"]):
            until(f"{stage} exists", (disk(seed) / stage).exists, 240, 0.02)
            cluster.cut_power(seed)
        until("the seed has booted", lambda: on(seed, "systemctl is-active multi-user.target"))
    on(seed, f"{command} /srv/prod.yaml", timeout=1200)
    cluster.connect()
    search = "grep -rls dummy-credential /etc /var/lib/infrakit-boot* | xargs -r stat -c %a:%n | sort"
    check(not any(on(it, search) for it in cluster.servers(POOL)), "a worker has the credential")
    for server in cluster.servers(CONTROL_PLANE):
        files = on(server, search).split()
        check(files == ["600:/etc/infrakit/plugins.env", "640:/etc/infrakit/files/key"], f"the credential is in {files}")
        environment = on(server, "cat /proc/$(systemctl show -p MainPID --value infrakit-plugins)/environ")
        check(f"AWS_SECRET_ACCESS_KEY={CREDENTIAL}" in environment.split("\0"), "the plugins lack the credential")
        on(server, f"test -e {OTHER_PROGRAM}")


def starter(cluster):
    """The managers are then installed again, with the commands of an upgrade in docs/managers.md."""
    if cluster.is_kubernetes:
        cluster.create(kubernetes_spec(cluster))
    else:
        bootstrap_swarm(cluster)
    secrecy = check_secrecy(cluster)
    before = cluster.ids()
    for server in cluster.servers(CONTROL_PLANE):
        on(server, "install /var/lib/infrakit-boot/infrakit /usr/bin/infrakit && systemctl restart infrakit-plugins infrakit")
        cluster.until_healthy()
    check(cluster.ids() == before, "a machine was replaced")
    if not cluster.is_kubernetes:
        # On a busy host, the check of the permissions times out.
        until("doctor passes", lambda: cluster.infrakit("doctor"), 180, 5)
    cluster.remove_all_machines()
    return f"3 + 2 ready machines; {secrecy}"


def grow_and_upgrade(cluster):
    """With fixed addresses. The second machine finds the registry down, and loses power when it is an etcd member."""
    spec = replaced(kubernetes_spec(cluster), "Size: 3", f"LogicalIDs: [{', '.join(ADDRESSES)}]")
    alone = replaced(spec, ", ".join(ADDRESSES), ADDRESSES[0]).replace(f"Version: {NEW}", f"Version: {OLD}")
    cluster.create(replaced(alone, "Size: 2", "Size: 0"))
    old = cluster.ids()
    new = cluster.next_server(lambda: cluster.submit(replaced(spec, "Size: 2", "Size: 1")))
    until("containerd is configured", lambda: "step `configure containerd`" in boot_log(new), interval=0.05)
    OUTAGE.touch()
    until("a pull fails", lambda: "failed to pull image" in boot_log(new), interval=0.05)
    OUTAGE.unlink()
    until("etcd has data", (disk(new) / "upper/var/lib/etcd/member/wal").exists, interval=0.1)
    cluster.reboot(new)
    duration = cluster.until_replaced(*old)
    check(new["id"] in cluster.ids(), "the second machine was replaced")
    check(not any("step `kubeadm init`" in boot_log(it) for it in cluster.servers()), "kubeadm init ran again")
    check(all(NEW in it["status"]["nodeInfo"]["kubeletVersion"] for it in cluster.api.nodes().values()), "a Node has the old version")
    secrecy = check_secrecy(cluster)
    cluster.remove_all_machines()
    return f"from one voter with {OLD} to three with {NEW}, {duration} after the power cut; {secrecy}"


def outside(cluster):
    """A laptop bootstraps the cluster. On a Swarm, its temporary manager leaves before the first machine has reported the end of its boot.

    Kubernetes has no boot service, and a DNS name as its endpoint. Its RSA authority makes the user data need compression.
    """
    cluster.remove_all_machines()
    with tempfile.TemporaryDirectory() as home:
        secret = Path(home, "secret")
        if cluster.is_kubernetes:
            run("openssl", "genrsa", "-traditional", "-out", str(secret), "2048")
            certificate = run("openssl", "req", "-x509", "-key", str(secret), "-subj", "/CN=supplied", "-days", "800")
            secret.write_text(certificate + secret.read_text())
            spec = replaced(cluster.spec, "KubeAddOns:", "Endpoint: api.test:6443\n          KubeAddOns:")
            options = [f"--secret=kubernetes.prod.ca={secret}", "--set=namespace=infrakit.cluster=prod", "--timeout=15m"]
        else:
            secret.write_text(CREDENTIAL)
            spec = swarm_spec(cluster)
            options = [f"--secret=cloud={secret}", "--advertise=10.0.0.1:7701", f"--set=swarm.host=unix://{home}/none"]
        folders = [f"{it}={home}" for it in ("HOME", "INFRAKIT_HOME", "INFRAKIT_RUNTIME_DIR")] + [f"INFRAKIT_PLUGINS_DIR={home}/plugins"]
        emulator = (STATE.parent / "root/etc/environment").read_text().split()
        program = ["env", "-i", "PATH=/usr/bin:/bin", *folders, *emulator, str(STATE / "www/infrakit")]
        say(run(*program, "bootstrap", "--outside", "-", f"--state-dir={home}/state", *options, text=spec, timeout=1200))
    cluster.connect()
    if cluster.is_kubernetes:
        check(on(cluster.servers(POOL)[0], "cat /etc/kubernetes/pki/ca.crt") == certificate, "the CA differs")
        check(any((disk(it) / USER_DATA).read_bytes().startswith(b"\x1f\x8b") for it in cluster.servers()), "no user data was compressed")
    cluster.remove_all_machines()
    return "3 + 2 ready machines, and the temporary manager has left"
