"""What the accounts share whose API is a fake of cluster-tests/providers."""

import threading
from http.server import ThreadingHTTPServer

from front import Handler
from topology import INTERNET, STATE, Server


class PublicApi(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        """The trials kill the callers."""


class FrontAccount:
    """Precedes a `Front` among the base classes."""

    def __init__(self):
        super().__init__(STATE)
        self.server.server_close()
        self.server, self.url, self.lock = PublicApi((INTERNET, 21000), Handler), f"http://{INTERNET}:21000", self.cloud.lock
        self.server.front = self
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def as_server(self, machine, **fields):
        if self.defects:
            raise RuntimeError(self.defects[0])
        is_running = machine.state in ("starting", "running")
        return Server(f"i-{machine.number:012}", user_data=machine.user_data, is_running=is_running, restarts=machine.restarts, **fields)

    def listeners(self):
        return []

    def lose(self, server):
        del self.cloud.machines[int(server.removeprefix("i-"))]

    def reboot(self, server):
        self.cloud.machines[int(server.removeprefix("i-"))].restarts += 1

    def delay_changes(self, seconds):
        self.cloud.faults.delay = seconds
