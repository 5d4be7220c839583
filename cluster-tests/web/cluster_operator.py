"""A user who changes a cluster through each client of the managers. No machine boots, so the first spec is a rendered cluster."""

import json
import subprocess

from lab import TIMEOUT

OTHER_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
# The JSON API gets either the file as it is, or the output of `cluster render`.
API_PATHS = ["curl", "rendered"]
PATHS = ["file", "plan", *API_PATHS]


def new_key(path):
    """Returns the path of the public key."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return f"{path}.pub"


class Operator:
    """Has a cluster's file, and one manager that stores that cluster.

    `fields` replace top-level properties of the file, and `None` removes one. The methods that change something return the error if
    the change is refused.
    """

    def __init__(self, managers, properties, allows_missing_plugins=False):
        self.managers = managers
        self.properties = properties
        self.resolved = {}
        self.home = managers.dir
        self.api = managers.client("operator")
        self.allows_missing_plugins = allows_missing_plugins
        managers.environment["HOME"] = str(self.home)
        managers.environment.pop("SSH_AUTH_SOCK", None)

    def text(self, fields, name="prod", **rest):
        properties = {key: it for key, it in (self.properties | fields).items() if it is not None}
        return json.dumps({"kind": "cluster", "metadata": {"name": name}, "properties": properties} | rest, indent=2)

    def write(self, fields, name="prod", **rest):
        (self.home / "prod.yaml").write_text(self.text(fields, name, **rest))
        return self.home / "prod.yaml"

    def render(self, fields, name="prod"):
        """Without the managers, whose cluster the command would check the file against."""
        host = self.managers.environment.pop("INFRAKIT_HOST")
        try:
            return self.managers.run("cluster", "render", self.write(fields, name, options={"Resolved": self.resolved}))
        finally:
            self.managers.environment["INFRAKIT_HOST"] = host

    def create(self, **fields):
        self.properties |= fields
        error = self.post(self.render({}), applySet="cluster/prod")
        assert error is None, error

    def curl(self, route, request):
        """Returns whether the call has succeeded, and its reply."""
        login = ["--cacert", self.managers.authority, "-H", f"Authorization: {self.api.headers['Authorization']}"]
        command = ["curl", "--disable", "-sS", "--fail-with-body", *login, "--json", "@-", self.api.origin + route]
        options = {"env": self.managers.environment, "capture_output": True, "text": True, "timeout": TIMEOUT}
        result = subprocess.run(command, input=json.dumps(request), check=False, **options)
        assert result.stdout, result.stderr
        return result.returncode == 0, json.loads(result.stdout)

    def plan(self, text):
        has_succeeded, reply = self.curl("/v1/plan", {"text": text, "allowMissingPlugins": self.allows_missing_plugins})
        assert has_succeeded, reply
        return reply

    def post(self, text, **request):
        has_succeeded, reply = self.curl("/v1/apply", {"text": text, "allowMissingPlugins": self.allows_missing_plugins} | request)
        return None if has_succeeded else "\n".join(reply[it] for it in ("message", "cause", "remedy"))

    def command(self, *words):
        result = self.managers.attempt(*words, text="")
        return result.stdout + result.stderr if result.returncode else None

    def file_arguments(self, fields):
        return [self.write(fields), *(["--allow-missing-plugins"] if self.allows_missing_plugins else [])]

    def save_plan(self, fields):
        return self.command("plan", *self.file_arguments(fields), "--out", self.home / "plan", "--force")

    def change(self, path, fields, accepts=False):
        """With `accepts`, the user gives every confirmation that the client asks for."""
        yes = ["--yes"] if accepts else []
        match path:
            case "file":
                return self.command("apply", *self.file_arguments(fields), *yes)
            case "plan":
                return self.save_plan(fields) or self.command("apply", "--plan", self.home / "plan", *yes)
            case "curl":
                return self.post(self.text(fields), **self.consent(self.text(fields)) if accepts else {})
            case "rendered":
                text = self.render(fields)
                return self.post(text, applySet="cluster/prod", confirm=self.consent(text)["confirm"] if accepts else [])
        raise ValueError(path)

    def consent(self, text):
        """The fields with which an apply accepts the plan for `text`."""
        plan = self.plan(text)
        return {"planDigest": plan["planDigest"], "confirm": [it["code"] for it in plan["needs"] if it["metBy"] == "user"]}

    def spec(self, name):
        return self.api.ok("GET", f"/v1/objects/{name}/spec.json")

    def stored(self):
        """The revision, the apply set and the spec of every group and object, and when each secret was set."""
        names = [it["name"] for it in self.api.ok("GET", "/v1/objects")["objects"]]
        names += [f"group/{it['id']}" for it in self.api.ok("GET", "/v1/groups")["groups"]]
        objects = {name: self.api.ok("GET", f"/v1/objects/{name}") for name in names}
        specs = {name: (it["revision"], it["applySet"], self.spec(name)) for name, it in objects.items()}
        return specs | {f"secret/{it['name']}": it["setMs"] for it in self.api.ok("GET", "/v1/secrets")["secrets"]}

    def refuses(self, fields, words, paths=PATHS):
        before = self.stored()
        for path in paths:
            error = self.change(path, fields)
            # The dashboard sets a name in another font, and the command line wraps lines.
            assert error and words.replace("`", "") in " ".join(error.replace("`", "").split()), f"{path}: {error}"
            assert self.stored() == before, path
