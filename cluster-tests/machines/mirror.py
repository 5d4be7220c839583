"""One HTTPS server for packages, container images and files."""

import os
import re
import ssl
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

LAB = Path(os.environ["LAB"])
STATE = LAB / os.environ["CLOUD"]
# Every image of cloud-stand-in has the same program, which cluster/controllers.py tells apart by its arguments.
ALIASES = {"kube-network-policies": "csi-resizer"}


class Files(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def send_head(self):
        blocked = STATE / "blocked-addresses"
        if self.headers["Host"] in ("dl.k8s.io", "registry.k8s.io") and blocked.exists() and self.client_address[0] in blocked.read_text().split():
            return self.send_error(403)
        return self.send_error(503) if (STATE / "mirror-is-down").exists() else super().send_head()

    def translate_path(self, path):
        own = STATE / "www" / Path(path.partition("?")[0]).name
        if own.is_file() or path.endswith("/manifests/missing"):
            return str(own)
        path = re.sub(r"^/v2/.*/blobs/", "/blobs/", path)
        if image := re.match(r"/v2/(.*/)?([^/]+)/manifests/([^?]*)", path):
            name = ALIASES.get(image[2], image[2])
            exact = LAB / f"www/manifests/{name}@{image[3]}"
            return str(exact if exact.exists() else exact.with_name(name))
        return super().translate_path(re.sub(r"^/v2/$", "/", re.sub(r"^/core.*/deb/", "/kubernetes/", path)))

    def guess_type(self, path):
        return "application/vnd.oci.image.manifest.v1+json" if "/manifests/" in path else "application/octet-stream"


def start_mirror(address):
    files = ThreadingHTTPServer((address, 443), partial(Files, directory=LAB / "www"))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(LAB / "tls.crt", LAB / "tls.key")
    files.socket = tls.wrap_socket(files.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=files.serve_forever, daemon=True).start()
