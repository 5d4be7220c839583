"""Access.OIDC with a real issuer: Vault, whose identity tokens stand for those of a CI system."""

import base64
import json
import os
import re
import subprocess
from urllib.parse import parse_qsl, urlsplit

import pytest
import requests
from lab import TIMEOUT, free_address, until
from team import Colleague, running_team

GROUPS = '{"groups": {{identity.entity.groups.names}}}'


class Vault:
    def __init__(self, address):
        self.url, self.session = f"http://{address}/v1", requests.Session()
        self.session.trust_env = False

    def call(self, path, body=None, token="root", **options):
        method = "GET" if body is None else "POST"
        response = self.session.request(method, f"{self.url}/{path}", json=body, headers={"X-Vault-Token": token}, timeout=TIMEOUT, **options)
        assert response.ok, response.text
        return response.json() if response.text else {}

    def is_up(self):
        try:
            return self.call("identity/oidc/provider/default")
        except (OSError, AssertionError):
            return False

    def set_up(self):
        self.call("sys/auth/userpass", {"type": "userpass"})
        self.call("sys/policies/acl/tokens", {"policy": 'path "identity/oidc/token/*" { capabilities = ["read"] }'})
        self.call("identity/oidc/scope/groups", {"template": GROUPS})
        self.call("identity/oidc/provider/default", {"scopes_supported": ["groups"], "allowed_client_ids": ["*"]})
        uris = ["http://localhost:8000", "http://localhost:18000"]
        self.call("identity/oidc/client/infrakit", {"client_type": "public", "redirect_uris": uris, "assignments": ["allow_all"]})
        self.client_id = self.call("identity/oidc/client/infrakit")["data"]["client_id"]
        self.call("identity/oidc/key/ci", {"algorithm": "ES256", "allowed_client_ids": ["*"]})
        for role in ("prod", "staging"):
            self.call(f"identity/oidc/role/{role}", {"key": "ci", "client_id": role, "template": '{"groups": "deployers"}'})

    def user(self, name, group=None):
        """Returns the user's Vault token, and the subject of their ID tokens."""
        self.call(f"auth/userpass/users/{name}", {"password": "dummy", "token_policies": ["tokens"]})
        login = self.call(f"auth/userpass/login/{name}", {"password": "dummy"})["auth"]
        if group:
            self.call("identity/group", {"name": group, "member_entity_ids": [login["entity_id"]]})
        return login["client_token"], login["entity_id"]

    def id_token(self, audience, token):
        return self.call(f"identity/oidc/token/{audience}", token=token)["data"]["token"]

    def browse(self, url, token):
        """Does what Vault's login page does."""
        query = dict(parse_qsl(urlsplit(url).query))
        answer = self.call("identity/oidc/provider/default/authorize", token=token, params=query)
        self.session.get(query["redirect_uri"], params=answer | {"state": "another"}, timeout=TIMEOUT)
        self.session.get(query["redirect_uri"], params=answer, timeout=TIMEOUT)


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    address = free_address("127.0.0.1")
    command = ["vault", "server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token", f"-dev-listen-address={address}"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path_factory.mktemp("vault"))}
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            server = Vault(address)
            until("Vault answers", server.is_up)
            server.set_up()
            yield server
        finally:
            process.kill()


@pytest.fixture
def team():
    with running_team(1) as running:
        yield running


def test_a_person_logs_in_with_a_browser_and_has_the_role_of_their_group(vault, team):
    issuer = {"Issuer": f"{vault.url}/identity/oidc/provider/default", "ClientID": vault.client_id, "Scopes": ["groups"]}
    team.set_access(OIDC=issuer | {"Groups": {"platform": "admin"}})
    invitation = team.invitation("--oidc")

    def join(name, group):
        person = Colleague(team.managers, name)
        process = person.start(*person.joining(invitation))
        vault.browse(re.search(r"http\S+", process.stdout.readline())[0], vault.user(name, group)[0])
        return person, process.communicate(timeout=TIMEOUT)[0]

    assert "has no role in this cluster" in join("bob", "sales")[1]
    ann, output = join("ann", "platform")
    assert "with the role admin" in output
    assert "this ends with its owner's access" in ann.run("token", "create", "--role", "viewer", "--expires", "never")
    assert "oidc:" in ann.run("cluster", "users")
    team.set_access(OIDC=issuer | {"Groups": {"others": "admin"}})
    assert "revoked" in ann.refusal("status")
    assert all(not it["owner"] for it in team.managers.json("token", "ls")["items"])


def test_a_pipeline_logs_in_with_its_own_token(vault, team):
    token, subject = vault.user("pipeline")
    issuer = {"Issuer": f"{vault.url}/identity/oidc", "ClientID": "prod"}
    team.set_access(OIDC=[issuer | {"Subjects": {subject: "operator"}, "Groups": {"deployers": "viewer"}}])
    invitation, pipeline = team.invitation("--oidc"), Colleague(team.managers, "pipeline")

    def join(id_token):
        return pipeline.attempt(*pipeline.joining(invitation), INFRAKIT_OIDC_TOKEN=id_token)[1]

    good, other = vault.id_token("prod", token), vault.id_token("prod", vault.user("other")[0])
    header, claims, _ = good.split(".")
    unsigned = base64.urlsafe_b64encode(json.dumps({"alg": "HS256"}).encode()).decode().rstrip("=")
    for id_token, words in [
        ("", "INFRAKIT_OIDC_TOKEN"),
        ("text", "not a signed JWT"),
        (vault.id_token("staging", token), "the ClientID `staging`"),
        (f"{header}.{claims}.{other.split('.')[2]}", "none of the issuer's keys"),
        (f"{unsigned}.{claims}.AAAA", "shared secret"),
    ]:
        assert words in join(id_token)
    assert "with the role viewer" in join(other), "a single group is not a list"
    vault.call("identity/oidc/key/ci/rotate", {})
    vault.call("identity/oidc/key/ci/rotate", {})
    assert f"as oidc:{subject}, with the role operator" in join(vault.id_token("prod", token) + "\n")
    pipeline.run("apply", team.write({"Workers": {"general": {"Size": 2}}}), "--allow-missing-plugins")
    assert f"user:oidc:{subject}" in team.managers.run("events")


def test_an_issuer_that_cannot_be_used_is_named(vault, team):
    token, _ = vault.user("early")
    team.set_access(OIDC={"Issuer": f"{vault.url}/identity/oidc/", "ClientID": "prod", "Groups": {"deployers": "viewer"}})
    person = Colleague(team.managers, "early")
    joining = person.joining(team.invitation("--oidc"))
    assert f"no entry with the Issuer `{vault.url}/identity/oidc`" in person.attempt(*joining, INFRAKIT_OIDC_TOKEN=vault.id_token("prod", token))[1]
    assert "write exactly that" in person.attempt(*joining)[1]
