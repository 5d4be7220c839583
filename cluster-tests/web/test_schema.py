"""Generates requests from the served OpenAPI document, and checks the replies against it."""

import json
import os
import re
import subprocess

import jsonschema_rs
from lab import TOP, Cluster, events, group

EXAMPLES = os.environ.get("INFRAKIT_TEST_EXAMPLES", "5")
CHECKS = ["not_a_server_error", "status_code_conformance", "content_type_conformance", "response_schema_conformance"]
# Real names reach more code than generated ones.
CONFIG = """
[dictionaries.groups]
values = ["web"]
[dictionaries.slots]
values = ["0"]
[dictionaries.members]
values = ["web/0"]
[dictionaries.managers]
values = ["m1"]
[parameters]
"path.group" = {dictionary = "groups", probability = 0.8}
"body.group" = {dictionary = "groups", probability = 0.8}
"path.slot" = {dictionary = "slots", probability = 0.8}
"body.member" = {dictionary = "members", probability = 0.8}
"path.manager" = {dictionary = "managers", probability = 0.8}
"""


def test_no_request_gets_a_server_error_or_a_reply_outside_the_schema(tmp_path):
    with Cluster(1) as cluster:
        cluster.apply(group("web") + "\n---\n" + (TOP / "deploy/examples/stack.yaml").read_text())
        # A generated size must not create thousands of instances.
        cluster.run("var", "set", "infrakit/max-instances", "50")
        token = cluster.token("admin")["token"]
        api = cluster.client(token=token)
        paths = api.ok("GET", "/v1/openapi.json")["paths"]
        # Streams do not end, so the next test covers them.
        operations = [it["operationId"] for methods in paths.values() for it in methods.values() if not is_stream(it)]
        (tmp_path / "schemathesis.toml").write_text(CONFIG)

        def run(selected):
            command = ["schemathesis", "run", f"{api.origin}/v1/openapi.json", "--header", f"Authorization: Bearer {token}"]
            command += ["--tls-verify", cluster.authority, "--checks", ",".join(CHECKS), "--max-examples", EXAMPLES, "--seed", "1"]
            command += ["--phases", "fuzzing", "--suppress-health-check", "all"]
            command += [word for name in selected for word in ("--include-operation-id", name)]
            result = subprocess.run(command, cwd=tmp_path, env=cluster.environment, capture_output=True, text=True, check=False)
            print(result.stdout)
            assert result.returncode == 0, result.stderr
            assert f"Tested: {len(selected)}" in result.stdout

        # Schemathesis reuses IDs from replies, so it would revoke its own token. The other calls remove what the rest needs.
        last = [it for it in operations if re.search("RevokeToken|RotateAuthority|Destroy|Free|Delete", it)]
        run([it for it in operations if it not in last])
        api.ok("GET", "/v1/groups")
        run(last)
        assert cluster.panics() == []


def is_stream(operation):
    return "text/event-stream" in operation["responses"]["200"]["content"]


def test_the_messages_of_streams_match_the_schema(shared):
    api = shared.client("admin")
    document = api.ok("GET", "/v1/openapi.json")
    assert document == json.loads((TOP / "docs/reference/openapi.json").read_text())
    streams = [(method, path, it) for path, methods in document["paths"].items() for method, it in methods.items() if is_stream(it)]
    assert len(streams) > 8
    for method, path, operation in streams:
        fields = operation["requestBody"]["content"]["application/json"]["schema"]["properties"] if method == "post" else {}
        query = {"group": "web"} if "group" in fields else {}
        with api.request(method, path.format(group="web"), params=query | ({"limit": 5} if "verview" in path else {}), stream=True) as response:
            name, _, data = next(events(response))
        schema = operation["responses"]["200"]["content"]["text/event-stream"]["x-data"]
        assert name == "message", path
        jsonschema_rs.validate(schema | {"components": document["components"]}, data)
