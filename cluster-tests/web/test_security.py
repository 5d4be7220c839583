"""Credentials, roles, sessions and limits."""

import http.client
import re
import socket
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from lab import TIMEOUT, Cluster, events, group, until

CSRF = {"X-Infrakit-CSRF": "1"}


def session(cluster, secret, manager=None):
    client = cluster.client(manager=manager)
    client.ok("POST", "/v1/session", json={"secret": secret})
    client.headers.update(CSRF)
    return client


def link(cluster, token, **request):
    return cluster.client(token=token["token"]).ok("POST", "/v1/rpc/Sessions.CreateLink", json=request)


def certificate(cluster, token, directory):
    cluster.run("login", cluster.addresses["m1"], "--token", token["token"], "--name", "vera", "--as", "vera")
    cluster.run("--host", "vera", "context", "export", directory)
    cluster.run("context", "rm", "vera")
    return directory / "cert.pem", directory / "key.pem"


def operations(client):
    for path, methods in client.ok("GET", "/v1/openapi.json")["paths"].items():
        for method, operation in methods.items():
            yield method.upper(), path, operation


@pytest.mark.parametrize("credential", ["bearer", "cookie", "certificate"])
def test_a_viewer_changes_nothing_through_any_route(shared, credential, tmp_path):
    token, admin = shared.token("viewer"), shared.client("admin")
    viewer = session(shared, token["token"]) if credential == "cookie" else shared.client(token=token["token"])
    if credential == "certificate":
        viewer = shared.client()
        viewer.cert = certificate(shared, token, tmp_path)
    # Each request is as harmful as it can be.
    values = {"group": "web", "slot": "0", "member": "web/0", "kind": "group", "name": "web", "key": "k", "manager": "m1", "id": token["id"]}
    values |= {"size": 0, "value": "dg==", "text": group("web", 0, "v2"), "about": "web", "order": "REPLACE", "fate": "DESTROY", "role": "LEARNER"}
    before, allowed, refused = admin.ok("GET", "/v1/status")["appliedIndex"], 0, 0
    for method, path, operation in operations(admin):
        # They change only the viewer's own sessions or need a machine's token, and other tests cover them.
        if re.search(r"Sessions/(CreateLink|Close)|Access/Login|Sessions/Open|Boots/|Agents/Sync", operation["x-grpc-method"]):
            continue
        fields = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {}).get("properties")
        body = fields and {name: values[name] for name in fields if name in values}
        with viewer.request(method, path.format(**values), json=body, stream=True) as response:
            assert (response.status_code == 403) == (operation["x-role"] != "viewer"), f"{method} {path}: {response.status_code}"
            allowed, refused = allowed + (response.status_code == 200), refused + (response.status_code == 403)
    assert allowed > 40 and refused > 40
    assert admin.ok("GET", "/v1/status")["appliedIndex"] == before


def test_every_route_but_the_logins_needs_credentials(shared):
    anonymous, public = shared.client(), set()
    for method, path, operation in operations(anonymous):
        if operation["x-role"] == "none":
            public.add(operation["x-grpc-method"].removeprefix("/infrakit.v1."))
        else:
            forged = {"infrakit-asked-as": "admin", "infrakit-forwarded": "1"}
            assert anonymous.request(method, re.sub(r"{\w+}", "x", path), headers=forged).status_code == 401, path
    assert public == {"Sessions/Open", "Access/Login", "Boots/Fetch", "Boots/FetchStep", "Boots/Report", "Agents/Sync"}


def test_only_a_current_reusable_user_token_is_a_bearer_token(shared):
    expired = shared.token("admin", "--expires", "1s")
    for token in (shared.token("manager"), shared.token("admin", "--once"), shared.token("resizer"), {"token": "rubbish"}):
        assert shared.client(token=token["token"]).get("/v1/groups").status_code == 401
    client = shared.client(token=expired["token"])
    until("the token has expired", lambda: client.get("/v1/groups").status_code == 401)


def test_a_token_for_managers_or_resizers_opens_no_session(shared):
    for role in ("manager", "resizer"):
        assert shared.client(manager="m3").post("/v1/session", json={"secret": shared.token(role)["token"]}).status_code == 401


def test_a_link_works_once_and_only_sets_a_protected_cookie(shared):
    secret = shared.link().split("#login=")[1]
    clients = [shared.client(manager=name) for name in shared.addresses]
    with ThreadPoolExecutor() as pool:
        replies = list(pool.map(lambda it: it.post("/v1/session", json={"secret": secret}), clients))
    assert sorted(it.status_code for it in replies) == [200, 401, 401]
    [reply] = [it for it in replies if it.ok]
    assert {"HttpOnly", "Secure", "SameSite=Strict"} <= set(reply.headers["Set-Cookie"].split("; "))
    assert reply.json()["credential"] == ""


def test_a_session_has_no_more_than_its_creator(shared):
    token = shared.token("operator", "--name", "olga", "--expires", "1h")
    operator = shared.client(token=token["token"])
    assert operator.post("/v1/rpc/Sessions.CreateLink", json={"role": "admin"}).status_code == 403
    browser = session(shared, link(shared, token, role="viewer")["secret"])
    identity = browser.ok("GET", "/v1/session")
    assert (identity["name"], identity["role"]) == ("user:olga", "viewer")
    assert identity["expiresMs"] <= operator.ok("GET", "/v1/session")["expiresMs"] + 1000
    assert browser.post("/v1/rpc/Sessions.CreateLink").status_code == 403


def test_a_session_ends_with_the_login_limit_of_its_token(shared):
    token = shared.token("viewer", "--login-expires", "10m")
    for secret in (token["token"], link(shared, token)["secret"]):
        assert session(shared, secret).ok("GET", "/v1/session")["expiresMs"] <= (time.time() + 601) * 1000


def test_revoking_a_token_ends_its_sessions_their_streams_and_their_unused_links(shared):
    token = shared.token("viewer")
    browser, unused = session(shared, link(shared, token)["secret"]), link(shared, token)["secret"]
    ticket = browser.ok("GET", "/v1/session")["failoverTicket"]
    stream = events(browser.get("/v1/overview/watch", stream=True))
    assert next(stream)[0] == "message"
    shared.run("token", "revoke", token["id"])
    assert [name for name, _, _ in stream][-1] == "failure"
    assert browser.get("/v1/groups").status_code == 401
    for secret in (unused, ticket):
        assert shared.client(manager="m1").post("/v1/session", json={"secret": secret}).status_code == 401


def test_logging_out_ends_a_copied_cookie_too(shared):
    browser, thief = session(shared, shared.token("viewer")["token"]), shared.client()
    thief.cookies = browser.cookies.copy()
    thief.ok("GET", "/v1/groups")
    browser.ok("DELETE", "/v1/session")
    assert not browser.cookies
    until("the copy is refused", lambda: thief.get("/v1/groups").status_code == 401)


def test_sessions_are_bounded_and_unused_links_go_first():
    with Cluster(1) as cluster:
        viewer = cluster.client("viewer")
        assert [viewer.post("/v1/rpc/Sessions.CreateLink").status_code for _ in range(11)] == [200] * 10 + [429]
        wall = session(cluster, cluster.link().split("#login=")[1])
        # The local socket has no rate limit.
        create = ["curl", "-sf", "--http2-prior-knowledge", "--unix-socket", cluster.dir / "m1/manager.sock", "-d", "{}"]
        for _ in range(110):
            subprocess.run([*create, "http://localhost/v1/rpc/Sessions.CreateLink"], env=cluster.environment, check=True, capture_output=True)
        assert sum(it["session"] for it in cluster.json("token", "ls")["items"]) == 10 + 100
        wall.ok("GET", "/v1/groups")


def test_a_token_takes_precedence_over_a_client_certificate(shared, tmp_path):
    client = shared.client("viewer")
    client.cert = certificate(shared, shared.token("admin"), tmp_path)
    assert client.ok("GET", "/v1/session")["role"] == "viewer"


@pytest.mark.parametrize("headers", [{"X-Infrakit-CSRF": None}, {"Origin": "https://other.example"}, {"Sec-Fetch-Site": "same-site"}])
def test_another_site_cannot_use_the_cookie(shared, headers):
    browser = session(shared, shared.token("operator")["token"])
    assert browser.post("/v1/groups/web/scale", json={"size": 0}, headers=headers).status_code == 403
    assert browser.ok("GET", "/v1/groups/web")["desired"] == 3


def test_a_large_body_is_refused_before_it_is_sent(shared):
    authorization = {"Authorization": f"Bearer {shared.token('operator')['token']}"}
    for path, size, headers, status in [("/v1/apply", 17 << 20, authorization, 413), ("/v1/session", 1 << 20, {}, 413), ("/v1/apply", 1 << 20, {}, 401)]:
        connection = http.client.HTTPSConnection(shared.addresses["m1"], context=ssl.create_default_context(cafile=shared.authority), timeout=10)
        connection.request("POST", path, headers=headers | {"Content-Length": str(size)})
        assert connection.getresponse().status == status
        connection.close()


def test_a_response_that_precedes_the_body_announces_the_end_of_the_connection(shared):
    for method, path, status in [("POST", "/v1/groups/web/scale", 401), ("POST", "/v1/nothing", 404), ("GET", "/v1/openapi.json", 200)]:
        connection = http.client.HTTPSConnection(shared.addresses["m1"], context=ssl.create_default_context(cafile=shared.authority), timeout=TIMEOUT)
        connection.request(method, path, headers={"Content-Length": "2"})
        response = connection.getresponse()
        assert (response.status, response.getheader("Connection")) == (status, "close")
        connection.close()
    assert "Connection" not in shared.client().get("/v1/groups").headers
    assert "Connection" not in shared.client().post("/v1/session", json={"secret": shared.token("viewer")["token"]}).headers


def test_an_http_1_0_client_is_not_told_to_keep_a_connection_that_ends(shared):
    host, port = shared.addresses["m1"].rsplit(":", 1)
    context = ssl.create_default_context(cafile=shared.authority)
    with context.wrap_socket(socket.create_connection((host, int(port)), TIMEOUT), server_hostname=host) as connection:
        connection.sendall(b"POST /v1/groups/web/scale HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\n")
        response = http.client.HTTPResponse(connection)
        response.begin()
        assert (response.status, response.getheader("Connection")) == (401, "close")


def test_failed_logins_are_limited():
    with Cluster(1) as cluster:
        client = cluster.client()
        assert [client.post("/v1/session", json={"secret": "guess"}).status_code for _ in range(12)] == [401] * 10 + [429] * 2


def test_open_streams_are_limited_for_each_user(shared):
    token = shared.token("viewer")["token"]
    # HTTP/2 would allow more streams than connections, so this takes two client addresses.
    def open_stream(source):
        context = ssl.create_default_context(cafile=shared.authority)
        connection = http.client.HTTPSConnection(shared.addresses["m1"], context=context, source_address=(source, 0), timeout=TIMEOUT)
        connection.request("GET", "/v1/overview/watch", headers={"Authorization": f"Bearer {token}"})
        return connection, connection.getresponse()

    opened = [open_stream(f"127.0.0.{8 + n % 2}") for n in range(257)]
    assert [response.status for _, response in opened] == [200] * 256 + [429]
    assert shared.client("viewer", manager="m1").get("/v1/overview/watch", stream=True).status_code == 200
    for connection, response in opened:
        response.close()
        connection.close()
    until("the streams are released", lambda: open_stream("127.0.0.8")[1].status == 200)
