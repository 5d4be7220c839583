"""Validates every spec in the manual. A fragment is first merged into a whole spec."""

import os
import re
import subprocess
import textwrap
from pathlib import Path

import pytest
import yaml

TOP = Path(__file__).parents[2]
INSTANCE = {"Plugin": "hetzner", "Properties": {"server_type": "cx23", "image": "debian-13"}}
GROUP = {"Allocation": {"Size": 3}, "Instance": INSTANCE, "Flavor": {"Plugin": "vanilla"}}
CLUSTER = {"Kubernetes": {"Version": "1.34.3"}, "Provider": {"Plugin": "digitalocean"}, "Access": {"SSHKey": "key.pub"}}
# The first keys of other files than specs: a manager's options, Terraform's import file, and the files of other programs.
OTHER_FILES = {"name", "Group", "containers", "hostAliases", "scrape_configs", "clouds"}


def spec(kind, properties):
    return {"kind": kind, "metadata": {"name": "example"}, "properties": properties}


def with_plugin(part, plugin, properties):
    return spec("group", GROUP | {part: {"Plugin": plugin, "Properties": properties}})


# By the first key of a fragment.
COMPLETIONS = {
    "metadata": lambda it: spec("group", GROUP) | it,
    "Allocation Instance Flavor Updating Healing": lambda it: spec("group", GROUP | it),
    "Kubernetes Provider Backups Notifications MaxAge Workers": lambda it: spec("cluster", CLUSTER | it),
    "Swarm": lambda it: spec("cluster", CLUSTER | {"Kubernetes": None} | it),
    "Prometheus": lambda it: spec("autoscaler", {"Groups": ["web"], "Min": 1, "Max": 99} | it),
    "BootService InitScriptTemplateURL": lambda it: with_plugin("Flavor", "vanilla", it),
    "HostConfig": lambda it: with_plugin("Instance", "docker", {"Config": {"Image": "nginx"}} | it),
    "config": lambda it: with_plugin("Instance", "incus", {"source": {"type": "image", "alias": "debian"}} | it),
    "hcloud_server": lambda it: with_plugin("Instance", "terraform", {"resource": it}),
}


def pages(top):
    return [top / "README.md", *sorted(top.glob("docs/**/*.md"))]


def blocks(top):
    """Yields the place, the first key and the text of each spec or fragment."""
    for page in pages(top):
        text = page.read_text()
        for block in re.finditer(r"^ *```yaml\n(.*?)^ *```", text, re.MULTILINE | re.DOTALL):
            key, line = re.search(r"^[ -]*(\w+):", block[1], re.MULTILINE)[1], text.count("\n", 0, block.start()) + 1
            if key not in OTHER_FILES:
                yield f"{page.relative_to(top)}:{line}", key, textwrap.dedent(block[1])


def whole_spec(key, text):
    text = text.replace("SHA256: …", "SHA256: " + "a" * 64)
    text = re.sub("AAAA…", lambda it: f"AAAAC3NzaC1lZDI1NTE5AAAAIA{it.start():042}", text)
    if key != "kind":
        [complete] = [function for keys, function in COMPLETIONS.items() if key in keys.split()]
        text = yaml.safe_dump(complete(yaml.safe_load(text)))
    return text


@pytest.mark.parametrize(("key", "text"), [pytest.param(key, text, id=place) for place, key, text in blocks(TOP)])
def test_the_spec_is_valid(key, text, tmp_path):
    text = whole_spec(key, text)
    for folder in re.findall(r"Manifest: (\./\S+)", text):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "shop.yaml").write_text("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
    command = [os.environ["INFRAKIT_BIN"], "validate", "-"]
    options = {"cwd": tmp_path, "env": {"HOME": str(tmp_path)}, "capture_output": True, "text": True, "timeout": 60}
    result = subprocess.run(command, input=text, check=False, **options)
    assert result.returncode == 0 and "warning" not in result.stderr, result.stdout + result.stderr
