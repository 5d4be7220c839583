"""Services that stop working while all nodes are ready."""

from databases import IMAGE
from laptops import LAPTOP
from subject import ORDERS, changed
from support import check, until
from swarm_updates import docker_version, is_upgraded, upgraded_spec


def stranded_service(cluster):
    """A global service starts only with the old Docker."""
    spec = upgraded_spec(cluster)
    servers = cluster.servers()
    old = docker_version(servers[0]).split(".")[0]
    needs_old = f"grep -A9 -x 'Package: docker.io' /dpkg/status | grep -q '^Version: {old}' && exec sleep 86400"
    options = ("--mode=global", "--stop-signal=KILL", "--mount=type=bind,source=/var/lib/dpkg,target=/dpkg,readonly")
    cluster.docker("service", "create", "--detach", "--name=fussy", "--no-resolve-image", *options, IMAGE, "sh", "-c", needs_old)

    def running():
        return sum(it["running"] for it in cluster.query("get", "services")["items"] if it["name"] == "fussy")

    until("the service runs everywhere", lambda: running() == len(servers), 120)
    cluster.write(changed(spec, "ControlPlane", Updating={"HealthyDeadline": "1m"}))
    check(f"no other node can run what `{cluster.databases[ORDERS].name}`" in LAPTOP.show("infrakit", "plan", cluster.file), "the plan is silent")
    output = LAPTOP.show("infrakit", "apply", cluster.file, "--yes", "--wait", "--timeout=4m", succeeds=False)
    check("fussy" in "".join(output.splitlines()[-5:]), "the failure does not name the service")
    upgraded = sum(map(is_upgraded, servers))
    check(upgraded == 1, f"{upgraded} machines were upgraded")
    check("fussy" in cluster.doctor(), "`doctor` does not name the service")
    cluster.docker("service", "rm", "fussy")
    return f"stopped after 1 of {len(servers)} machines; `apply` and `doctor` name the service"
