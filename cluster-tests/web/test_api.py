"""The JSON API: routes, status codes, paging, plans and streams."""

import itertools
import socket
import subprocess

import pytest
from lab import TIMEOUT, Cluster, events, group, until

YAML = {"Content-Type": "application/yaml"}


@pytest.fixture(scope="module")
def api(shared):
    return shared.client("operator")


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "text"),
    [
        ("GET", "/v1/groups/nothing", None, 404, "nothing"),
        ("GET", "/v1/groups/nothing/watch", None, 404, "nothing"),
        ("GET", "/v1/objects/group/nothing", None, 404, "nothing"),
        ("GET", "/v1/autoscalers/nothing/overview", None, 404, "autoscaler/nothing"),
        ("GET", "/v1/overview/watch?health=green", None, 400, "Healthy"),
        ("GET", "/v1/nothing", None, 404, "openapi.json"),
        ("PUT", "/v1/groups/web", None, 405, "no route"),
        ("GET", "/v1/groups?pagesize=1", None, 400, "pageSize"),
        ("GET", "/v1/groups?pageToken=x", None, 400, "page token"),
        ("GET", "/v1/tokens", None, 403, "admin"),
        ("POST", "/v1/groups/web/scale", b"{}", 400, "`size` is required"),
        ("POST", "/v1/groups/web/scale", b'{"size": "many"}', 400, "`size` is not valid"),
        ("POST", "/v1/groups/web/scale", b'{"size": 4, "ifRevision": 9}', 409, "revision"),
        ("POST", "/v1/groups/web/scale", b"[" * 100_000, 400, "JSON"),
        ("POST", "/v1/apply", b"kind: group", 400, "application/yaml"),
    ],
    ids=lambda it: str(it)[:30],
)
def test_an_error_has_its_status_code_and_says_what_is_wrong(api, method, path, body, status, text):
    response = api.request(method, path, data=body)
    assert (response.status_code, text in response.text) == (status, True), response.text
    assert set(response.json()) == {"code", "message", "cause", "remedy"}
    assert api.ok("GET", "/v1/groups/web")["desired"] == 3


def test_plain_http_is_told_to_use_https(shared):
    host, port = shared.addresses["m1"].split(":")
    with socket.create_connection((host, int(port)), timeout=TIMEOUT) as connection:
        connection.sendall(b"GET /v1/groups HTTP/1.1\r\nHost: m1\r\n\r\n")
        assert b"use https://" in connection.recv(1000)


def test_the_local_socket_serves_json_without_a_token(shared):
    command = ["curl", "-sf", "--http2-prior-knowledge", "--unix-socket", shared.dir / "m2/manager.sock", "http://localhost/v1/session"]
    assert '"role":"admin"' in subprocess.check_output(command, text=True, env=shared.environment, timeout=TIMEOUT)


def test_pages_together_are_the_whole_list(shared, api):
    pool = "kind: pool\nmetadata: {{name: p{}}}\nproperties: {{plugin: simulator/disk, count: 0}}\n"
    shared.apply("---\n".join(pool.format(n) for n in range(5)))
    for path, key in [("/v1/groups", "groups"), ("/v1/groups/web", "slots"), ("/v1/objects", "objects"), ("/v1/events", "events")]:
        whole, found, token = api.ok("GET", path, params={"pageSize": 1000})[key], [], None
        while token != "":
            page = api.ok("GET", path, params={"pageSize": 2, "pageToken": token})
            found, token = found + page[key], page["nextPageToken"]

        def names(items):
            return [it.get("id") or it.get("name") or (it.get("index"), it["slot"]) for it in items]

        assert len(whole) > 2 and names(found)[-len(whole) :] == names(whole), path


def test_a_request_with_the_same_idempotency_key_takes_effect_once(shared, api):
    shared.apply(group("once", 0))
    restarts = [api.ok("POST", "/v1/groups/once/rollout/restart", headers={"Idempotency-Key": key}) for key in "aab"]
    assert [it["committed"][0]["revision"] for it in restarts] == [2, 2, 3]


def test_a_plan_reports_problems_at_their_lines(api):
    def problems(text):
        plan = api.ok("POST", "/v1/plan", data=text, headers=YAML)
        assert plan["planDigest"] == ""
        return [(text.splitlines()[it["line"] - 1], it["what"]) for it in plan["problems"]]

    [(line, _)] = problems(group("new", size=-1))
    assert '"Size": -1' in line
    [(_, what)] = problems(group("new", Instance={"Plugin": "absent"}))
    assert "`absent` does not answer" in what


@pytest.mark.parametrize("extra", ["", "\n---\nkind: pool\nmetadata: {name: extra}\nproperties: {plugin: simulator/disk, count: 0}\n"])
def test_a_plan_digest_applies_that_plan_and_no_other(shared, api, extra):
    name = f"planned-{len(extra)}"
    shared.apply(group(name))
    text = group(name, image="v2") + extra

    def plan():
        return api.ok("POST", "/v1/plan", json={"text": text})

    def apply(digest, text=text):
        return api.post("/v1/apply", json={"text": text, "planDigest": digest}, headers={"Idempotency-Key": "k"}).status_code

    stale = plan()
    assert "-      image: v1\n+      image: v2" in stale["diffs"][0]["diff"]
    assert apply(stale["planDigest"], text.replace("v2", "v3")) == 409
    old = api.ok("GET", f"/v1/groups/{name}")["slots"][0]["instance"]
    api.ok("POST", f"/v1/groups/{name}/members/0/replace")
    until("it is replaced", lambda: (it := api.ok("GET", f"/v1/groups/{name}"))["converged"] and old not in str(it["slots"]))
    assert apply(stale["planDigest"]) == 409
    assert api.ok("GET", f"/v1/groups/{name}")["revision"] == 1
    digest = plan()["planDigest"]
    assert [apply(digest), apply(digest)] == [200, 200]
    assert api.ok("GET", f"/v1/groups/{name}")["revision"] == 2


def test_why_and_doctor_agree_with_the_command_line(shared, api):
    for about in ("web", "web/1"):
        printed, served = shared.json("why", about), api.ok("GET", "/v1/why", params={"about": about})
        assert printed["summary"] == served["summary"]
        assert [it["message"] for it in printed["links"]] == [it["message"] for it in served["steps"]] != []
    host = ["--host", shared.environment["INFRAKIT_HOST"]]
    until("both agree", lambda: shared.json(*host, "doctor")["items"] == api.ok("GET", "/v1/doctor")["findings"])


def test_an_event_stream_resumes_after_any_event(api):
    def retained(last_id=None):
        response = api.post("/v1/rpc/Cluster.Events", json={"group": "web"}, headers={"Last-Event-ID": last_id}, stream=True)
        return list(events(response))

    whole = retained()
    assert whole[-1][0] == "end" and any(it[1].endswith(".2") for it in whole[:-1]), "no log entry has two events"
    for at, (_, last_id, _) in enumerate(whole[:-1]):
        assert retained(last_id) == whole[at + 1 :]


def test_streams_continue_across_a_leader_change(cluster):
    cluster.apply(group("web"))
    api = cluster.client("operator")
    watch, log = (events(api.get(path, stream=True)) for path in ("/v1/groups/web/watch", "/v1/events/stream?group=web"))
    assert next(watch)[2]["desired"] == 3
    cluster.kill(cluster.leader())
    until("the change is accepted", lambda: api.post("/v1/groups/web/scale", json={"size": 4}).status_code == 200)
    names = [name for name, _, _ in itertools.takewhile(lambda it: it[2].get("ready") != 4, watch)]
    assert "unavailable" in names and "failure" not in names
    retained = [it for it in events(api.post("/v1/rpc/Cluster.Events", json={"group": "web"}, stream=True)) if it[0] == "message"]
    assert list(itertools.islice(log, len(retained))) == retained


def test_doctor_works_without_a_leader(cluster):
    api = cluster.client("viewer", manager="m3")
    api.ok("GET", "/v1/session")
    cluster.kill("m1")
    cluster.kill("m2")
    until("it reports the outage", lambda: "no leader for" in api.get("/v1/doctor").text)
    assert api.get("/v1/groups").status_code == 503


def test_http_clients_get_the_operators_certificate_and_its_renewal(tmp_path):
    def issue(name):
        files = ["-keyout", tmp_path / "key.pem", "-out", tmp_path / "cert.pem", "-subj", f"/CN={name}"]
        options = ["-x509", "-newkey", "rsa:2048", "-nodes", "-addext", "subjectAltName=IP:127.0.0.1"]
        subprocess.run(["openssl", "req", *options, *files], check=True, capture_output=True)

    issue("first")
    files = ["--tls-cert", tmp_path / "cert.pem", "--tls-key", tmp_path / "key.pem"]
    with Cluster(2, [*files, "--tls-name", "lb.example"]) as cluster:
        for name in ("first", "second"):
            issue(name)
            api = cluster.client("viewer", manager="m1")
            api.verify = str(tmp_path / "cert.pem")
            assert api.ok("GET", "/v1/groups")["groups"] == []
        grpc = ["-connect", cluster.addresses["m1"], "-alpn", "h2", "-CAfile", cluster.authority, "-verify_hostname", "lb.example"]
        assert b"Verification: OK" in subprocess.run(["openssl", "s_client", *grpc], input=b"", capture_output=True, check=False).stdout
        (tmp_path / "key.pem").write_text("no key")
        refused = cluster.attempt("manager", "start", "--check", "--name", "m", "--data-dir", tmp_path / "m", "--bootstrap", *files)
        assert (refused.returncode, "key.pem" in refused.stderr) == (64, True), refused.stderr


def test_collections_and_specs_are_at_the_paths_that_one_would_guess(shared, api):
    shared.apply(group("guessed", 2))
    assert sorted(it["name"] for it in api.ok("GET", "/v1/managers")["managers"]) == ["m1", "m2", "m3"]
    assert [it["slot"] for it in api.ok("GET", "/v1/groups/guessed/members")["slots"]] == ["0", "1"]
    assert api.ok("GET", "/v1/objects/group/guessed")["state"] == "Converged"
    assert api.ok("GET", "/v1/objects/group/guessed/spec.json")["properties"]["Allocation"] == {"Size": 2}
