"""The client of the trials' databases. It runs beside the provider, so its record outlives every machine."""

import threading
from socketserver import StreamRequestHandler, ThreadingTCPServer

from topology import INTERNET, STATE

PORT = 21020
RECORD = STATE / "acknowledged"


class Recorder(StreamRequestHandler):
    timeout = 10

    def handle(self):
        line = self.rfile.readline(200)
        if line.endswith(b"\n"):
            with RECORD.open("ab") as record:
                record.write(line)


def start_recorder():
    RECORD.touch()
    server = ThreadingTCPServer((INTERNET, PORT), Recorder)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()


def acknowledged(database):
    lines = RECORD.read_text().split("\n")[:-1]
    return [it.removeprefix(f"{database} ") for it in lines if it.startswith(f"{database} ")]
