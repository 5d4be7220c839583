"""Runs the examples of docs/api.md, and gives the discovery routes to the real Prometheus and Ansible."""

import json
import re
import subprocess
import sys

import requests
from lab import TIMEOUT, TOP, Cluster, free_address, until


def blocks(page, language, address):
    text = (TOP / "docs" / page).read_text().replace("127.0.0.1:7701", address)
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def test_the_examples_run(tmp_path):
    with Cluster(1) as cluster:
        for name in ("api", "deploy"):
            (tmp_path / name).symlink_to(TOP / name)

        def run(*command, **environment):
            result = subprocess.run(command, cwd=tmp_path, env=cluster.environment | environment, capture_output=True, text=True, timeout=120, check=False)
            assert result.returncode == 0, result.stdout + result.stderr
            return result.stdout

        address = cluster.addresses["m1"]
        output = run("bash", "-euo", "pipefail", "-c", "\n".join(blocks("api.md", "sh", address)) + '\necho "$TOKEN"')
        assert '"id":"web"' in output and '"kind":"GroupCommitted"' in output
        with_requests, with_grpc = (run(sys.executable, "-c", it, TOKEN=output.split()[-1]) for it in blocks("api.md", "python", address))
        assert with_requests.splitlines()[-1] == "4 of 4 ready"
        assert with_grpc.splitlines() == ["web 4"]


def test_prometheus_and_ansible_discover_the_members(shared, tmp_path):
    address, web = shared.addresses["m1"], free_address("127.0.0.1")
    (tmp_path / "token").write_text(shared.token("viewer")["token"])
    (tmp_path / "ca.pem").write_text(shared.authority.read_text())
    [config] = [it for it in blocks("inventory.md", "yaml", address) if "http_sd_configs" in it]
    # The simulator's members have loopback addresses. None is scraped within the test.
    (tmp_path / "prometheus.yml").write_text("global: {scrape_interval: 1000h}\n" + config)
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={web}"]
    prometheus = subprocess.Popen(command, cwd=tmp_path, env=shared.environment)
    local = requests.Session()
    local.trust_env = False

    def slots():
        try:
            targets = local.get(f"http://{web}/api/v1/targets", timeout=TIMEOUT).json()["data"]["activeTargets"]
        except requests.RequestException:
            return None
        return sorted(it["labels"]["infrakit_slot"] for it in targets)

    try:
        until("Prometheus has the targets", lambda: slots() == ["0", "1", "2"])
    finally:
        prometheus.kill()
        prometheus.wait()

    [script] = [it for it in blocks("inventory.md", "sh", address) if "/v1/discovery/ansible" in it]
    (tmp_path / "members.sh").write_text(script)
    (tmp_path / "members.sh").chmod(0o755)
    environment = shared.environment | {"LC_ALL": "C.UTF-8"}
    listed = subprocess.run(["ansible-inventory", "-i", "members.sh", "--list"], cwd=tmp_path, env=environment, input=b"", capture_output=True, check=True)
    assert json.loads(listed.stdout)["web"]["hosts"] == ["web-0", "web-1", "web-2"]
