"""Serves one provider's API, and makes the lab's machines and packet filters follow its state. `lab account` starts this.

The module PROVIDER_account has a class `Account`, with `lock`, `environment`, `servers`, `listeners`, `inventory`, `lose`,
`reboot` and `delay_changes`. The trials call its methods by XML-RPC.
"""

import importlib
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from xmlrpc.server import SimpleXMLRPCServer

from acknowledgements import start_recorder
from controllers import start_controllers
from mirror import start_mirror
from router import Router
from running import MACHINE
from support import run
from topology import CONTROL, INTERNET, STATE

RESOLVER = {"etc/systemd/resolved.conf.d/routed.conf": f"[Resolve]\nDNS=\nDNS={INTERNET}\n"}
# The machines share the host's file system, whose free percentage says nothing about the room that they need.
KUBELET_THRESHOLDS = {
    "usr/local/lib/systemd/system/kubelet.service.d/lab.conf": "[Service]\nExecStartPre=sh /usr/local/lib/lab-thresholds\n",
    "usr/local/lib/lab-thresholds": """config=/var/lib/kubelet/config.yaml
[ -s $config ] && ! grep -q ^evictionHard $config || exit 0
printf '%s\\n' 'evictionHard: {nodefs.available: 1Gi}' 'imageGCHighThresholdPercent: 100' >>$config
""",
}
DIGESTS = Path(__file__).parents[3] / "plugins/kit/blueprint/src/cloud_controller/digests.txt"
# No stand-in has the vendor's digest, so the mirror cannot serve a pinned image. The kubelet finds a local image by its name alone.
PINNED_IMAGES = {
    "usr/local/lib/systemd/system/kubelet.service.d/pinned.conf": "[Service]\nExecStartPre=-sh /usr/local/lib/lab-pinned-images\n",
    "usr/local/lib/lab-digests": DIGESTS.read_text(),
    "usr/local/lib/lab-pinned-images": """grep -q cloud-provider=external /etc/systemd/system/kubelet.service.d/10-kubeadm.conf || exit 0
[ -e /etc/kubernetes/pki/ca.key ] || only=csi-driver
images() { ctr -n k8s.io images "$@"; }
present=$(images ls -q)
grep "^registry.*${only:-}" /usr/local/lib/lab-digests | while IFS=@ read -r image digest; do
    case $present in *"$digest"*) continue ;; esac
    case $present in *"${image%:*}:lab"*) ;; *) images pull "${image%:*}:lab" >/dev/null && present="$present ${image%:*}:lab" ;; esac
    images tag "${image%:*}:lab" "${image%:*}@$digest"
done
""",
}


def act(verb, server):
    sys.stdout.write(f"{time.strftime('%T')} {verb} {server.id} {server.private} {server.public}\n")
    sys.stdout.flush()
    if verb == "start" and not (STATE / server.id).exists():
        for path, text in (RESOLVER | KUBELET_THRESHOLDS | PINNED_IMAGES | server.files).items():
            file = STATE / server.id / "upper" / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o600 if path.endswith("_key") else 0o644)
    second = [server.public, server.network] if server.network else []
    run(MACHINE, verb, server.id, server.private, INTERNET, *second, text=server.user_data, timeout=300)


def has_rebooted(server):
    """A reboot from within ends the container's first process. So does a power cut, but `machine stop` first removes `powered`."""
    with suppress(FileNotFoundError):
        process = json.loads((STATE / "runc" / f"{STATE.name}-{server.id}" / "state.json").read_text())["init_process_pid"]
        return not Path(f"/proc/{process}/exe").exists() and (STATE / server.id / "powered").exists()
    return False


class Control(SimpleXMLRPCServer):
    def __init__(self, account):
        super().__init__(CONTROL, logRequests=False, allow_none=True)
        self.account = account
        self.lost = []

    def _dispatch(self, method, params):
        """The method `lost` lists the machines that `lose` has taken."""
        if method == "lost":
            return self.lost
        if method == "lose":
            self.lost += params
        with self.account.lock:
            return getattr(self.account, method)(*params)


def main(provider):
    account, router, known = importlib.import_module(f"{provider}_account").Account(), Router(), {}
    start_mirror(INTERNET)
    start_recorder()
    start_controllers(account)
    threading.Thread(target=Control(account).serve_forever, daemon=True).start()
    (STATE / "environment").write_text("".join(f"{name}={value}\n" for name, value in account.environment().items()))
    while not time.sleep(0.2):
        rebooted = {it.id for it in known.values() if has_rebooted(it)}
        with account.lock:
            for server in rebooted and rebooted & {it.id for it in account.servers()}:
                account.reboot(server)
            servers, listeners = {it.id: it for it in account.servers()}, account.listeners()
        router.follow(servers.values(), listeners)
        power = {it.id: (it.is_running, it.restarts) for it in known.values()}
        changed = [it for it in servers.values() if power.get(it.id, (False, 0)) != (it.is_running, it.restarts)]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it: act("remove", it), [known[it] for it in known.keys() - servers]))
            list(pool.map(lambda it: act("start" if it.is_running else "stop", it), changed))
        known = servers


if __name__ == "__main__":
    main(sys.argv[1])
