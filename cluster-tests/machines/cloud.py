"""EC2 (moto), whose instances are lab machines, and one HTTPS server for packages, container images and files."""

import base64
import logging
import os
import re
import ssl
import subprocess
import threading
import time
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"
from moto.core.responses import ActionResult
from moto.ec2 import ec2_backends
from moto.ec2.models.instances import Instance
from moto.ec2.responses import EC2Response
from moto.server import ThreadedMotoServer

LAB = Path(os.environ["LAB"])
STATE = LAB / os.environ["CLOUD"]
ec2 = ec2_backends["123456789012"]["us-east-1"]
states = {}


class Files(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def send_head(self):
        return self.send_error(503) if (STATE / "mirror-is-down").exists() else super().send_head()

    def translate_path(self, path):
        own = STATE / "www" / Path(path.partition("?")[0]).name
        if own.is_file() or path.endswith("/manifests/missing"):
            return str(own)
        path = re.sub(r"^/v2/.*/blobs/", "/blobs/", path)
        if image := re.match(r"/v2/(.*/)?([^/]+)/manifests/([^?]*)", path):
            exact = LAB / f"www/manifests/{image[2]}@{image[3]}"
            return str(exact if exact.exists() else exact.with_name(image[2]))
        return super().translate_path(re.sub(r"^/v2/$", "/", re.sub(r"^/core.*/deb/", "/kubernetes/", path)))

    def guess_type(self, path):
        return "application/vnd.oci.image.manifest.v1+json" if "/manifests/" in path else "application/octet-stream"


def terminate(self, original=Instance.terminate):
    ec2.get_subnet(self.subnet_id)._subnet_ips.pop(self.private_ip, None)  # moto never frees an address
    return original(self)


def get_console_output(self):
    instance = self._get_param("InstanceId")
    log = STATE / instance / "upper/var/log/cloud-init-output.log"
    output = log.read_bytes()[-65536:] if log.exists() else b""
    return ActionResult({"InstanceId": instance, "Output": base64.b64encode(output).decode()})


EC2Response.get_console_output = get_console_output
Instance.terminate = terminate
Instance.start = lambda self, original=Instance.start: self._state if self.state == "terminated" else original(self)  # moto would revive it
Instance.reboot = lambda self: states.pop(self.id, None)

files = ThreadingHTTPServer(("10.0.0.1", 443), partial(Files, directory=LAB / "www"))
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(LAB / "tls.crt", LAB / "tls.key")
files.socket = tls.wrap_socket(files.socket, server_side=True, do_handshake_on_connect=False)
threading.Thread(target=files.serve_forever, daemon=True).start()
logging.getLogger("werkzeug").setLevel(logging.ERROR)
ThreadedMotoServer("0.0.0.0", 21000, verbose=False).start()

while not time.sleep(0.2):
    for it in [it for reservation in list(ec2.reservations.values()) for it in reservation.instances]:
        verb = {"running": "start", "stopped": "stop", "terminated": "remove"}.get(it.state)
        if verb and states.get(it.id) != verb:
            states[it.id] = verb
            data = base64.b64decode(str(it.user_data or ""))
            print(time.strftime("%T"), verb, it.id, it.private_ip, len(data), "bytes of user data", flush=True)
            subprocess.run([Path(__file__).with_name("machine"), verb, it.id, it.private_ip or ""], input=data, check=False)
