"""What the trials can do beside the operator: call the provider's `Account`, and run commands on a machine's console."""

from xmlrpc.client import ServerProxy

from support import run
from topology import CONTROL, MACHINE

ACCOUNT = ServerProxy(f"http://{CONTROL[0]}:{CONTROL[1]}", allow_none=True)


def on(server, script, **options):
    return run(MACHINE, "exec", server["id"], "sh", "-c", script, **options)
