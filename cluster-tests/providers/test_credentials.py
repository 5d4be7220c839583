"""Credentials and proxies as users have them, and the account that a plan names."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from fronts.aws import Aws
from fronts.digitalocean import DigitalOcean
from lab import PROGRAM
from plugin import Plugin
from test_contract import failure
from test_hetzner_clusters import KUBERNETES, LoopbackProject, Operator

FRONT = LoopbackProject
on_aws = pytest.mark.parametrize("front", [Aws], indirect=True)
OTHER_ACCOUNT = "[default]\naws_access_key_id = other\naws_secret_access_key = other\n"
MFA = "[profile work]\nrole_arn = arn:aws:iam::1:role/a\nsource_profile = default\nmfa_serial = arn:aws:iam::1:mfa/me\n"


def aws_plugin(front, credentials, config="", encoding="utf-8", **variables):
    """Its environment has no keys."""
    (front.directory / ".aws").mkdir(exist_ok=True)
    (front.directory / ".aws/credentials").write_bytes(credentials.format(secret=front.secret).encode(encoding))
    (front.directory / ".aws/config").write_text(config)
    environment = {key: value for key, value in front.environment().items() if "ACCESS_KEY" not in key}
    return Plugin(front, environment=environment | {"AWS_ENDPOINT_URL": front.url} | variables)


def install_aws(front, script):
    """Returns the PATH."""
    program = front.directory / "aws"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    return str(front.directory)


@on_aws
@pytest.mark.parametrize(
    "variables",
    [
        {"AWS_DEFAULT_PROFILE": "work"},
        {"AWS_PROFILE": "", "AWS_DEFAULT_PROFILE": "work\r"},
        {"AWS_PROFILE": "work", "AWS_DEFAULT_PROFILE": "default"},
    ],
)
def test_the_variables_select_the_profile_as_for_the_aws_cli(front, variables):
    with aws_plugin(front, OTHER_ACCOUNT + "[work]\naws_access_key_id = key\naws_secret_access_key = {secret}\n", **variables) as plugin:
        assert plugin.instances() == {}


@on_aws
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_file_in_the_syntax_of_the_aws_cli_is_read(front, encoding):
    text = "# Zoë\r\n  [default] mine\r\n    AWS_ACCESS_KEY_ID: key\r\n      ; old: a=b\r\n    aws_secret_access_key : {secret}"
    with aws_plugin(front, text, "[default]\ns3 =\n  max_queue_size = 1\n", encoding) as plugin:
        assert plugin.instances() == {}


@on_aws
def test_keys_in_the_environment_are_trimmed_and_precede_the_files(front):
    keys = {"AWS_ACCESS_KEY_ID": "key\r", "AWS_SECRET_ACCESS_KEY": f"{front.secret}\r\n", "AWS_REGION": "eu-west-1\r"}
    with aws_plugin(front, OTHER_ACCOUNT, "damaged", **keys) as plugin:
        assert plugin.instances() == {}


@on_aws
@pytest.mark.parametrize(
    ("credentials", "variables", "words"),
    [
        ("[default]\n\nhush", {}, ".aws/credentials: line 3"),
        ("", {"AWS_DEFAULT_PROFILE": "wrok"}, "correct AWS_DEFAULT_PROFILE"),
        (OTHER_ACCOUNT, {"AWS_ACCESS_KEY_ID": "key"}, "without AWS_SECRET_ACCESS_KEY"),
    ],
)
def test_a_mistake_is_named_and_leads_to_no_other_account(front, credentials, variables, words):
    with aws_plugin(front, credentials, **variables) as plugin:
        message = str(failure(plugin.instances))
    assert words in message and "hush" not in message, message


@on_aws
def test_the_aws_cli_is_asked_once_for_a_role_that_needs_mfa(front):
    keys = {"Version": 1, "AccessKeyId": "key", "SecretAccessKey": front.secret, "Expiration": "2999-01-01T00:00:00+00:00"}
    path = install_aws(front, f"echo \"$*\" >>\"$HOME/calls\"; echo '{json.dumps(keys)}'")
    with aws_plugin(front, OTHER_ACCOUNT, MFA, AWS_PROFILE="work", PATH=path) as plugin:
        assert plugin.instances() == {}
    assert (front.directory / "calls").read_text() == "configure export-credentials --format=process --profile=work\n"
    install_aws(front, "echo 'no code' >&2; exit 253")
    with aws_plugin(front, OTHER_ACCOUNT, MFA, AWS_PROFILE="work", PATH=path) as plugin:
        message = str(failure(plugin.instances))
    assert all(it in message for it in ("MFA", "no code", "aws sts get-caller-identity")), message


@pytest.mark.parametrize("padding", ["\n", "\r", " \r\n"])
def test_a_token_is_trimmed_and_the_plans_name_its_variable(front, padding):
    operator = Operator(front)
    operator.environment["HCLOUD_TOKEN"] += padding
    for verb in ("create", "delete"):
        plan = operator.run(verb, "--dry-run")
        assert "Account: credentials from HCLOUD_TOKEN" in plan and front.secret not in plan, plan


def test_the_active_context_of_hcloud_is_used_without_a_token(front):
    operator = Operator(front)
    token, endpoint = (operator.environment.pop(it) for it in ("HCLOUD_TOKEN", "HCLOUD_ENDPOINT"))
    config = operator.home / ".config/hcloud/cli.toml"
    config.parent.mkdir(parents=True)
    contexts = "".join(f'[[contexts]]\nname = "{name}"\ntoken = "{it}"\n' for name, it in [("home", "wrong"), ("work", token)])
    config.write_text(f'active_context = "work"\n[preferences]\nendpoint = "{endpoint}"\n{contexts}')
    assert "credentials from hcloud's context `work`" in operator.run("create", "--dry-run")
    operator.run("render")
    assert "secret://cluster.variable.HCLOUD_TOKEN" in operator.output()
    operator.environment |= {"HCLOUD_CONFIG": str(config.rename(operator.home / "other.toml")), "HCLOUD_CONTEXT": "home"}
    assert "does not accept the credentials" in operator.run("create", "--dry-run", succeeds=False)
    operator.environment["HCLOUD_CONTEXT"] = "gone"
    assert "context `gone` is not in" in operator.run("create", "--dry-run", succeeds=False)
    (operator.home / "other.toml").write_text(f'\ntoken = "{token}')
    refusal = operator.run("create", "--dry-run", succeeds=False)
    assert "at line 2" in refusal and token not in refusal
    operator.environment |= front.environment()
    assert "credentials from HCLOUD_TOKEN" in operator.run("create", "--dry-run")


@pytest.mark.parametrize("front", [DigitalOcean], indirect=True)
def test_the_plan_names_the_team_at_digitalocean(front):
    operator = Operator(front)
    provider = {"Plugin": "digitalocean", "Options": front.options(), "Properties": front.properties()}
    properties = {"Swarm": {}, "Provider": provider, "Access": {"SSHKey": f"{operator.key}.pub"}}
    (operator.home / "cluster.yaml").write_text(json.dumps({"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties}))
    assert "Account: team Platform, credentials from DIGITALOCEAN_TOKEN" in operator.run("delete", "--dry-run")


@pytest.mark.parametrize(("variable", "flavor"), [("KUBECONFIG", KUBERNETES), ("DOCKER_CONFIG", {})])
def test_a_place_for_the_login_that_cannot_be_written_is_found_before_any_change(front, variable, flavor):
    operator = Operator(front)
    operator.write(**flavor)
    # Not even root can create a file there.
    operator.environment[variable] = "/proc/self/config"
    assert "/proc/self/config" in operator.run("create", "--yes", succeeds=False)
    assert front.changes() == []


def test_a_kubeconfig_that_is_a_directory_is_named_before_any_change(front):
    operator = Operator(front)
    operator.write(**KUBERNETES)
    operator.environment["KUBECONFIG"] = str(operator.home / "bin")
    assert f"{operator.home}/bin cause: Is a directory" in operator.run("create", "--yes", succeeds=False)
    assert front.changes() == []


def test_init_asks_for_the_address_through_the_proxy(tmp_path):
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if self.path == "http://address.invalid/" else 404)
            self.end_headers()
            self.wfile.write(b"203.0.113.9\n")

    with HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.handle_request, daemon=True).start()
        command = [PROGRAM, "cluster", "init", "prod.yaml", "--provider=hetzner", "--address-service=http://address.invalid/"]
        environment = {"HOME": str(tmp_path), "http_proxy": f"http://127.0.0.1:{proxy.server_port}"}
        subprocess.run(command, cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=60)
    assert "203.0.113.9/32" in (tmp_path / "prod.yaml").read_text()
