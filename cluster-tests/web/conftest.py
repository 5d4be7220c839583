import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from browser import Tab, chromium
from lab import Cluster, group


@pytest.fixture
def cluster():
    with Cluster() as started:
        yield started
        assert started.panics() == []


@pytest.fixture(scope="module")
def shared():
    """A cluster with the group `web`, for the tests of one file that kill nothing."""
    with Cluster() as started:
        started.apply(group("web"))
        yield started
        assert started.panics() == []


@pytest.fixture(scope="session")
def browser():
    with chromium() as started:
        yield started


@pytest.fixture
def open_tab(browser):
    tabs = []

    def open_one(url):
        tabs.append(Tab(browser, url))
        return tabs[-1]

    yield open_one
    for tab in tabs:
        tab.context.close()


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.status
        self.server.calls.append((self.path, status, body))
        self.send_response(status)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def receiver():
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.calls, server.status, server.url = [], 503, f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
