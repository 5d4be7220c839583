"""Calls the provider's `Account` from the trials."""

from xmlrpc.client import ServerProxy

from topology import CONTROL


class Remote:
    """Each call has its own connection, because several threads call."""

    def __getattr__(self, method):
        return getattr(ServerProxy(f"http://{CONTROL[0]}:{CONTROL[1]}", allow_none=True), method)


ACCOUNT = Remote()
