"""Access.Users, through real managers. The trial `people` covers kubectl, Docker and SSH."""

import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cluster_operator import OTHER_KEY, PATHS, new_key
from lab import until
from team import Colleague, running_team

ALLOW = "--allow-missing-plugins"


@pytest.fixture
def team():
    with running_team(1) as running:
        yield running


def test_removing_an_admin_ends_all_of_their_access_also_across_a_leader_change():
    with running_team(3) as team:
        managers = team.managers
        ann = team.add("ann", "admin")
        team.set_access(Users={"ann": "admin", "bob": "viewer"})
        token = ann.run("token", "create", "--role", "admin", "--expires", "never", "-o", "name")
        unused = ann.run("cluster", "invite", "bob", "-o", "name").split()[-1]
        ann.run("backup", "--export-key", ann.home / "key")
        stream = ann.start("--host", "prod", "events", "--follow")
        assert stream.stdout.readline()
        team.set_access(Users={"bob": "viewer"})
        managers.kill(managers.leader())
        assert stream.wait(30) != 0
        assert "revoked" in ann.refusal("status")
        assert managers.client(token=token).get("/v1/groups").status_code in (401, 403)
        bob = Colleague(managers, "bob")
        assert "new invitation" in bob.attempt(*bob.joining(unused))[1]
        events = managers.run("events")
        assert any("BackupKeyExported" in it and "user:ann" in it for it in events.splitlines()), events
        assert "user `ann` was removed" in events


def test_an_invitation_works_once_and_expires(team):
    team.set_access(Users={"ann": "viewer"})
    invitation, ann, other = team.invitation("ann"), Colleague(team.managers, "ann"), Colleague(team.managers, "other")
    for _ in range(2):
        assert "as ann, with the role viewer" in ann.attempt(*ann.joining(invitation))[1]
    assert "already been used" in other.attempt(*other.joining(invitation))[1]
    assert not list(ann.home.rglob("*.key"))
    short = team.invitation("ann", "--expires", "1ms")
    assert "expired" in other.attempt(*other.joining(short))[1]
    assert "has no user `bob`" in team.command("cluster", "invite", "bob")
    assert "cluster invite ann" in team.command("token", "create", "--role", "admin", "--name", "ann")


def test_access_ends_at_its_expiry_without_a_change(team):
    ann = team.add("ann", "admin")
    token = team.managers.client(token=ann.run("token", "create", "--role", "viewer", "-o", "name"))
    token.ok("GET", "/v1/groups")
    end = datetime.now(UTC) + timedelta(seconds=4)
    team.set_access(Users={"ann": {"Role": "admin", "Expires": end.isoformat()}})
    time.sleep(max(0, end.timestamp() - time.time()))
    assert "expired" in ann.refusal("status") or "revoked" in ann.refusal("status")
    assert token.get("/v1/groups").status_code in (401, 403)


def test_each_role_may_do_what_the_manual_says(team):
    people = {role: team.add(role, role) for role in ("viewer", "operator", "admin")}
    table = [
        (("status",), "viewer"),
        (("scale", "prod-general", "1"), "operator"),
        (("pause", "prod-general"), "operator"),
        (("resume", "prod-general"), "operator"),
        (("apply", team.write({}), ALLOW), "operator"),
        (("secret", "set", "a", "--file", team.write({})), "admin"),
        (("var", "set", "a", "b"), "admin"),
        (("token", "create", "--role", "viewer"), "admin"),
        (("cluster", "invite", "viewer"), "admin"),
        (("cluster", "users"), "admin"),
        (("backup", "--export-key", team.home / "key"), "admin"),
    ]
    for words, lowest in table:
        for role, person in people.items():
            is_allowed = list(people).index(role) >= list(people).index(lowest)
            has_succeeded, output = person.attempt("--host", "prod", *words)
            assert has_succeeded == is_allowed and (is_allowed or "role" in output), f"{role}, {words}: {output}"


def test_an_operator_from_the_file_cannot_raise_itself(team):
    ann = team.add("ann", "operator")
    access, before = team.properties["Access"], team.stored()
    script = {"BootService": {"Environment": {"A": "b"}}}
    for fields, named in [
        ({"Access": access | {"Users": {"ann": "admin"}}}, "Access.Users.ann"),
        ({"Access": access | {"SSHKey": OTHER_KEY}}, "Access.SSHKey"),
        ({"Node": {"Files": {"/etc/cron.d/a": {"Content": "a"}}}}, "Node"),
        ({"ControlPlane": {"Size": 3, "Flavor": script}}, "ControlPlane"),
        ({"Workers": {"new": {"Size": 1, "Flavor": script}}}, "Workers"),
    ]:
        assert f"only an admin may change {named}" in ann.refusal("apply", team.write(fields), ALLOW, "--yes")
    rendered = team.managers.run("cluster", "render", team.write({}))
    (team.home / "edited.yaml").write_text(rendered.replace("Replace: true", "Replace: false"))
    assert "other specs" in ann.refusal("apply", team.home / "edited.yaml", "--applyset", "cluster/prod", ALLOW)
    (team.home / "group.yaml").write_text(next(it for it in rendered.split("\n---\n") if it.startswith("kind: group")))
    assert "admin" in ann.refusal("apply", team.home / "group.yaml", ALLOW)
    assert team.stored() == before
    resized = team.write({"Workers": {"general": {"Size": 2, "Labels": {"a": "b"}}, "more": {"Size": 1}}})
    ann.run("plan", resized, ALLOW, "--out", ann.home / "plan")
    ann.run("apply", "--plan", ann.home / "plan")
    assert team.managers.json("group", "describe", "prod-general")["desired"] == 2


def test_an_operators_token_may_remove_a_user_but_add_none(team):
    team.set_access(Users={"ann": "viewer"})
    access = team.properties["Access"]
    for users in ({"ann": "operator"}, {"ann": "viewer", "bob": "viewer"}):
        team.refuses({"Access": access | {"Users": users}}, "only an admin may add", ["curl", "rendered"])
    assert team.change("curl", {"Access": access | {"Users": {}}}) is None


def test_the_last_admin_with_a_key_stays(team):
    key = Path(new_key(team.home / "second")).read_text()
    first = Path(team.properties["Access"]["SSHKey"]).read_text()
    assert "also in Access.SSHKey" in team.change("file", {"Access": team.properties["Access"] | {"Users": {"ann": {"Role": "admin", "SSHKey": first}}}})
    (team.home / ".ssh").mkdir()
    for name in ("second", "second.pub"):
        (team.home / name).rename(team.home / ".ssh" / name)
    team.properties["Access"] = {}
    team.set_access(Users={"ann": {"Role": "admin", "SSHKey": key}})
    for entry in ("admin", {"Role": "admin", "SSHKey": key, "Expires": "2100-01-01"}):
        team.refuses({"Access": {"Users": {"ann": entry}}}, "no admin would have an SSH key", [it for it in PATHS if it != "rendered"])
    team.refuses({"Access": {"Users": {"ann": {"Role": "admin", "SSHKey": OTHER_KEY}}}}, "no usable private key", ["file"])


def test_one_command_revokes_the_logins_that_belong_to_nobody(team):
    managers, ann = team.managers, team.add("ann", "admin")
    unnamed, named = managers.token("admin"), managers.token("viewer", "--name", "ci")
    assert unnamed["id"] in ann.run("cluster", "users")
    ann.run("token", "revoke", "--unnamed")
    assert managers.client(token=unnamed["token"]).get("/v1/groups").status_code in (401, 403)
    managers.client(token=named["token"]).ok("GET", "/v1/groups")
    assert "belong to no user: " not in ann.run("cluster", "users")


def test_the_managers_certificates_get_the_stable_address(team):
    assert team.change("file", {"ControlPlane": {"Size": 3, "Address": "localhost"}}) is None
    port = team.managers.addresses["m1"].split(":")[1]
    team.api.origin = f"https://localhost:{port}"

    def verifies():
        try:
            return team.api.ok("GET", "/v1/groups")
        except OSError:
            return None

    until("the certificate has the name", verifies)
