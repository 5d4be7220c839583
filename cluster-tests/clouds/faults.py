"""An HTTP layer in front of a cloud's API that loses replies, delays effects and throttles.

A test starts a layer as a process, and reads its settings from the first line of the output. `POST /_test/NAME` with a JSON object
calls the method `control_NAME`. The process ends when its input is closed.
"""

import collections
import http.client
import json
import random
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

Request = collections.namedtuple("Request", "method path headers body")
Response = collections.namedtuple("Response", "status headers body")
HOP_BY_HOP = {"connection", "content-length", "transfer-encoding", "date", "server"}


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def forward(port, request):
    """Sends a request on unchanged, with its Host header, so that its signature stays valid."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request(request.method, request.path, request.body, request.headers)
        response = connection.getresponse()
        headers = {name: value for name, value in response.getheaders() if name.lower() not in HOP_BY_HOP}
        return Response(response.status, headers, response.read())
    finally:
        connection.close()


class Layer:
    """Subclasses supply `action`, `changes`, `throttled` and `serve`."""

    def __init__(self):
        self.random = random.Random(1)
        self.lock = threading.RLock()
        # lose, throttle: shares of the calls. delay: the longest time before a change takes effect. lag: the time before something
        # new can be found. rates: for an action, the calls per second and the burst. drop: actions that have no effect and get no
        # reply. hang: the same, but the connection stays open until the action is removed from the list.
        self.faults = {"lose": 0, "throttle": 0, "delay": 0, "lag": 0, "rates": {}, "drop": [], "hang": []}
        self.counts = collections.Counter()
        self.buckets = {}
        self.created = {}

    def control_faults(self, **faults):
        self.faults.update(faults)

    def control_counts(self):
        with self.lock:
            return dict(self.counts)

    def is_young(self, name):
        return time.time() < self.created.get(name, 0) + self.faults["lag"]

    def admits(self, action):
        if self.random.random() < self.faults["throttle"]:
            return False
        if action not in self.faults["rates"]:
            return True
        (rate, burst), now = self.faults["rates"][action], time.monotonic()
        tokens, filled = self.buckets.get(action, (burst, now))
        tokens = min(burst, tokens + (now - filled) * rate)
        self.buckets[action] = (tokens - (tokens >= 1), now)
        return tokens >= 1

    def handle(self, request):
        """Returns None for a reply that is lost."""
        if request.path.startswith("/_test/"):
            result = getattr(self, "control_" + request.path.removeprefix("/_test/"))(**json.loads(request.body or "{}"))
            return Response(200, {}, result if isinstance(result, bytes) else json.dumps(result, default=str).encode())
        action = self.action(request)
        with self.lock:
            self.counts.update(["all", action])
            is_dropped = action in self.faults["drop"] + self.faults["hang"]
            if not self.admits(action):
                self.counts["throttled"] += 1
                return self.throttled(request)
        if is_dropped:
            while action in self.faults["hang"]:
                time.sleep(0.05)
            return None
        if not self.changes(action):
            return self.serve(action, request)
        time.sleep(self.random.random() * self.faults["delay"])
        response = self.serve(action, request)
        if self.random.random() < self.faults["lose"]:
            self.counts["lost"] += 1
            return None
        return response

    def listen(self, address="127.0.0.1"):
        layer = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def answer(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                response = layer.handle(Request(self.command, self.path, dict(self.headers), body))
                if response is None:
                    self.close_connection = True
                    return
                self.send_response(response.status)
                for name, value in {**response.headers, "content-length": len(response.body)}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(response.body)

            do_GET = do_POST = do_PUT = do_DELETE = answer

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 256

            def handle_error(self, request, client_address):
                # Tests kill the callers.
                if not isinstance(sys.exc_info()[1], ConnectionError):
                    super().handle_error(request, client_address)

        server = Server((address, 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://{address}:{server.server_address[1]}"


def announce_and_wait(settings):
    print(json.dumps(settings), file=sys.__stdout__, flush=True)
    sys.stdin.read()
