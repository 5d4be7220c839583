"""A small client for the Kubernetes API."""

import base64
import json
import ssl
import tempfile
import urllib.request
from collections.abc import Callable, Sequence
from http.client import HTTPException
from typing import Any

from support import Failed, check

Object = dict[str, Any]


class Api:
    """The Kubernetes API, with credentials from `infrakit kubeconfig`. Like a load balancer, it moves on from a server that fails."""

    def __init__(self, config: Object, addresses: Callable[[], Sequence[str]]) -> None:
        user = config["users"][0]["user"]
        self.tls = ssl.create_default_context(
            cadata=base64.b64decode(config["clusters"][0]["cluster"]["certificate-authority-data"]).decode()
        )
        with tempfile.NamedTemporaryFile() as file:
            file.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
            file.flush()
            self.tls.load_cert_chain(file.name)
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))
        self.addresses, self.current = addresses, 0

    def call(self, path: str, body: object = None, method: str | None = None, timeout: float = 15) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body).encode()
        addresses = self.addresses()
        last: object = "there is no server"
        for _ in addresses:
            server = self.current % len(addresses)
            request = urllib.request.Request(f"https://{addresses[server]}:6443{path}", data, {"Content-Type": kind}, method=method)
            try:
                with self.opener.open(request, timeout=timeout) as response:
                    return json.load(response)
            except (OSError, ValueError, HTTPException) as error:
                last, self.current = error, server + 1
        raise Failed(f"{path}: {last}")

    def nodes(self) -> dict[str, Object]:
        return {it["metadata"]["name"]: it for it in self.call("/api/v1/nodes")["items"]}

    def node_at(self, address: str) -> str:
        names = [name for name, it in self.nodes().items() if {"type": "InternalIP", "address": address} in it["status"].get("addresses", [])]
        check(len(names) == 1, f"the Nodes at {address} are {names}")
        return names[0]


def is_ready(item: Object) -> bool:
    conditions = item["status"].get("conditions", [])
    return "deletionTimestamp" not in item["metadata"] and any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)
