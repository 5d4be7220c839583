"""Enforces an account's firewalls, address translation and load balancers in the lab's network namespace."""

import random
import socket
import threading
from contextlib import suppress
from socketserver import ThreadingTCPServer

from support import run
from topology import INTERNET


def allowed(destination, rules):
    for rule in rules:
        protocol = f"meta l4proto {rule.protocol}" if rule.protocol else ""
        ports = f"th dport {rule.ports}" if rule.ports and rule.protocol in ("tcp", "udp") else ""
        if ":" not in rule.source:
            yield f"ip daddr {destination} ip saddr {rule.source} {protocol} {ports} accept"


def ruleset(servers, listeners):
    forward, local, inbound, outbound = [], [], [], []
    for it in servers:
        if it.network:
            forward += allowed(it.public, it.public_rules)
        elif it.public:
            inbound.append(f"ip daddr {it.public} dnat to {it.private}")
            outbound.append(f"ip saddr {it.private} ct status dnat snat to {it.public}")
            # A neighbour that calls the public address arrives from the internet, so only the public rules apply.
            forward += [*allowed(f"{it.private} ct status dnat", it.public_rules), f"ip daddr {it.private} ct status dnat drop"]
        else:
            local.append(f"ip saddr {it.private} drop")
        forward += allowed(it.private, it.private_rules)
    for it in listeners:
        destination = f"{it.address} tcp dport {it.port}"
        local += [*allowed(destination, it.rules), f"ip daddr {destination} drop"]
    known = "ct state established,related accept"
    chains = {
        "filter hook forward priority 0": [known, *forward, "drop"],
        "filter hook output priority 0": [known, f"ip saddr {{ 127.0.0.0/8, {INTERNET} }} accept", *forward, "drop"],
        "filter hook input priority 0": [known, *local],
        "nat hook prerouting priority -100": inbound,
        "nat hook postrouting priority 100": outbound,
    }
    lines = [line for at, (kind, rules) in enumerate(chains.items()) for line in (f"chain c{at} {{ type {kind};", *rules, "}")]
    return "\n".join(["table ip lab", "flush table ip lab", "table ip lab {", *lines, "}\n"])


def copy(source, target):
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


class Forwarder(ThreadingTCPServer):
    """In place of health checks, it tries the backends until one accepts."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, listener):
        super().__init__((listener.address, listener.port), None)
        self.listener = listener
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _):
        listener = self.listener
        for address in random.sample(listener.backends, len(listener.backends)):
            with suppress(OSError), socket.create_connection(address, 1, (listener.source, 0)) as backend:
                backend.settimeout(None)
                threading.Thread(target=copy, args=(request, backend), daemon=True).start()
                copy(backend, request)
                return


class Router:
    def __init__(self):
        self.rules, self.addresses, self.forwarders = "", set(), {}

    def follow(self, servers, listeners):
        if (rules := ruleset(servers, listeners)) != self.rules:
            run("nft", "-f", "-", text=rules)
            self.rules = rules
        addresses = {address for it in listeners for address in (it.address, it.source)} - {INTERNET}
        for it in addresses ^ self.addresses:
            run("ip", "address", "add" if it in addresses else "delete", f"{it}/32", "dev", "lo")
        self.addresses = addresses
        wanted = {(it.address, it.port): it for it in listeners}
        for key in self.forwarders.keys() - wanted:
            self.forwarders[key].shutdown()
            self.forwarders.pop(key).server_close()
        for key, listener in wanted.items():
            if key not in self.forwarders:
                self.forwarders[key] = Forwarder(listener)
            self.forwarders[key].listener = listener
