"""Containers that stand for EC2 instances and run their user data. Their network has no route to any other."""

import gzip
import subprocess
import threading

NAME = "infrakit-test-ec2"
# What Docker needs inside a container.
OPTIONS = ["--init", "--cap-add=ALL", "--cap-drop=SYS_RESOURCE", "--cgroupns=host", "--tmpfs=/run", "--volume=/var/lib/docker"]
OPTIONS += [f"--security-opt={name}=unconfined" for name in ("seccomp", "apparmor", "systempaths")]
OPTIONS += ["--volume=/sys/fs/cgroup:/sys/fs/cgroup:rw"]
# The last three commands are what cloud-init does with a script.
BOOT = """mount -o remount,rw /sys
mkdir -p /etc/docker /var/lib/cloud/data
echo '{"oom-score-adjust": 0}' >/etc/docker/daemon.json
echo cgroup >>/etc/fstab
hostname >/var/lib/cloud/data/instance-id
printf %s "$1" >/var/lib/cloud/user-data && chmod 700 /var/lib/cloud/user-data
/var/lib/cloud/user-data
exec sleep infinity"""


def docker(*arguments, check=True):
    return subprocess.run(["docker", *arguments], check=check, stdout=subprocess.PIPE, text=True).stdout


class Machines:
    def __init__(self, prefix, image):
        self.image, self.environment, self.closed, self.lock = image, {}, False, threading.Lock()
        self.remove_all()
        docker("network", "create", "--internal", "--subnet", f"{prefix}.0.0/16", "--gateway", f"{prefix}.0.1", NAME)

    def start(self, instance, address, user_data):
        script = (gzip.decompress(user_data) if user_data.startswith(b"\x1f\x8b") else user_data).decode()
        environment = [f"--env={name}={value}" for name, value in self.environment.items()]
        place = ["--name", instance, "--hostname", instance, "--label", NAME, "--network", NAME, "--ip", address]
        with self.lock:
            if not self.closed:
                docker("run", "--detach", *place, *OPTIONS, *environment, self.image, "sh", "-c", BOOT, "boot", script)

    def remove(self, instance):
        docker("rm", "--force", "--volumes", instance, check=False)

    def remove_all(self):
        for container in docker("ps", "--all", "--quiet", "--filter", f"label={NAME}").split():
            self.remove(container)
        for network in docker("network", "ls", "--quiet", "--filter", f"name=^{NAME}$").split():
            docker("network", "rm", network, check=False)

    def close(self):
        with self.lock:
            self.closed = True
            self.remove_all()
