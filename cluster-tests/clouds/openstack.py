"""Real Keystone and Nova, with the fault layer in front of Nova. `--prepare` only builds the database that each run copies."""

import contextlib
import grp
import json
import os
import pwd
import re
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from faults import Layer, Request, Response, announce_and_wait, forward, free_port

TEMPLATE = Path(sys.prefix) / "keystone-template"
PLACEHOLDER = "http://127.0.0.1:1/v3"
USER = {"name": "admin", "domain": {"id": "default"}, "password": "dummy"}
SCOPE = {"project": {"name": "admin", "domain": {"id": "default"}}}


def configure(directory):
    keys = "".join(f"[{section}]\nkey_repository={directory}/keys\n" for section in ("fernet_tokens", "fernet_receipts", "credential"))
    path = directory / "keystone.conf"
    path.write_text(f"[database]\nconnection=sqlite:///{directory}/keystone.db\n[identity]\npassword_hash_rounds=4\n{keys}")
    return path


def prepare():
    work = Path(tempfile.mkdtemp(dir=sys.prefix))
    owner = ["--keystone-user", pwd.getpwuid(os.getuid()).pw_name, "--keystone-group", grp.getgrgid(os.getgid()).gr_name]
    bootstrap = ["--bootstrap-password", "dummy", "--bootstrap-region-id", "RegionOne", "--bootstrap-public-url", PLACEHOLDER]
    for command in (["db_sync"], ["fernet_setup", *owner], ["bootstrap", *bootstrap]):
        subprocess.run([f"{sys.prefix}/bin/keystone-manage", "--config-file", configure(work), *command], check=True, capture_output=True)
    work.rename(TEMPLATE)


class OpenStack(Layer):
    def __init__(self, directory):
        super().__init__()
        self.ports, self.token = {"keystone": free_port(), "nova": free_port()}, ""
        self.auth_url = f"http://127.0.0.1:{self.ports['keystone']}/v3"
        shutil.copytree(TEMPLATE, directory, dirs_exist_ok=True)
        with contextlib.closing(sqlite3.connect(directory / "keystone.db")) as database, database:
            database.execute("UPDATE endpoint SET url = ?", [self.auth_url])
            (project,) = database.execute("SELECT id FROM project WHERE name = 'admin'").fetchone()
        environment = {"PATH": os.environ["PATH"], "OS_KEYSTONE_CONFIG_FILES": configure(directory), "TMPDIR": directory}
        environment.update(OS_NOVA_DISABLE_EVENTLET_PATCHING="true", PAGE_SIZE=os.environ.get("PAGE_SIZE", "5"))
        self.services = []
        for name, more in (("keystone", []), ("nova", [self.auth_url, project])):
            command = [sys.executable, "-P", Path(__file__).with_name("openstack_services.py"), name, str(self.ports[name]), *more]
            with (directory / f"{name}.log").open("w") as log:
                self.services.append(subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=log, stderr=log))
        for (name, port), process in zip(self.ports.items(), self.services):
            while not answers(port):
                if process.poll() is not None:
                    sys.exit((directory / f"{name}.log").read_text()[-4000:])
                time.sleep(0.2)
        login = {"auth": {"identity": {"methods": ["password"], "password": {"user": USER}}, "scope": SCOPE}}
        response = self.send("keystone", "POST", "/auth/tokens", login)
        self.token, self.login = response.headers["X-Subject-Token"], json.loads(response.body)["token"]

    def send(self, service, method, path, body=None):
        headers = {"content-type": "application/json", "x-auth-token": self.token, "openstack-api-version": "compute 2.69"}
        prefix = {"keystone": "/v3", "nova": "/v2.1"}[service]
        return forward(self.ports[service], Request(method, prefix + path, headers, body and json.dumps(body).encode()))

    def control_call(self, service, method, path, body=None):
        """Calls a service directly, as the administrator."""
        response = self.send(service, method, path.format(user=self.login["user"]["id"], project=self.login["project"]["id"]), body)
        assert response.status < 300, response
        return json.loads(response.body or "null")

    def control_instances(self):
        """The living servers, without lag."""
        servers, query = [], ""
        while page := self.control_call("nova", "GET", "/servers/detail" + query)["servers"]:
            servers, query = servers + page, "?marker=" + page[-1]["id"]
        return [{"id": it["id"], "living": True, "state": it["status"], "tags": it["metadata"]} for it in servers]

    def register(self, url):
        service = self.control_call("keystone", "POST", "/services", {"service": {"type": "compute", "name": "nova"}})["service"]
        endpoint = {"service_id": service["id"], "interface": "public", "region_id": "RegionOne", "url": url + "/v2.1"}
        self.control_call("keystone", "POST", "/endpoints", {"endpoint": endpoint})

    def action(self, request):
        return request.method + " " + re.sub(r"/[0-9a-f-]{36}", "/ID", request.path.split("?")[0].removeprefix("/v2.1"))

    def changes(self, action):
        return not action.startswith("GET")

    def throttled(self, request):
        return Response(429, {"retry-after": "1"}, b"Too Many Requests")

    def serve(self, action, request):
        response = forward(self.ports["nova"], request)
        if action == "POST /servers" and response.status == 202:
            self.created[json.loads(response.body)["server"]["id"]] = time.time()
        if action == "GET /servers/detail" and response.status == 200:
            page = json.loads(response.body)
            page["servers"] = [it for it in page["servers"] if not self.is_young(it["id"])]
            return response._replace(body=json.dumps(page).encode())
        return response


def answers(port):
    try:
        return forward(port, Request("GET", "/", {}, None))
    except ConnectionError:
        return None


def main():
    if not TEMPLATE.exists():
        prepare()
    if sys.argv[1:] == ["--prepare"]:
        return
    with tempfile.TemporaryDirectory() as directory:
        cloud = OpenStack(Path(directory))
        url = cloud.listen()
        cloud.register(url)
        credentials = {"OS_AUTH_URL": cloud.auth_url, "OS_USERNAME": "admin", "OS_PASSWORD": "dummy", "OS_PROJECT_NAME": "admin"}
        announce_and_wait({"url": url, "environment": credentials})
        for process in cloud.services:
            process.kill()
            process.wait()


main()
