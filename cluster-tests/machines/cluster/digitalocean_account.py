"""A DigitalOcean account with one VPC, firewalls whose inbound rules are enforced, and a rate limit that a trial can turn on."""

import time
from ipaddress import collapse_addresses, ip_network

from cloud import Refusal
from front_account import FrontAccount
from fronts.digitalocean import DigitalOcean
from topology import SIMULATED_SIZE, Rule, public_address


def addresses(machine):
    public = public_address(machine.number)
    return {"public": public, "private": public.replace("198.18.", "10.0.")}


def decoded(tags):
    return dict(it.replace("::", ".").partition(":")[::2] for it in tags)


class Account(FrontAccount, DigitalOcean):
    def __init__(self):
        super().__init__()
        self.limit_rate(None, 0)

    def environment(self):
        return super().environment() | {"DIGITALOCEAN_API_URL": self.url}

    def shown(self, machine):
        droplet = super().shown(machine)
        for it in droplet["networks"]["v4"]:
            it["ip_address"] = addresses(machine)[it["type"]]
        return droplet

    def limit_rate(self, rate, burst):
        """All requests share one token bucket."""
        self.rate, self.burst, self.tokens, self.filled_at = rate, burst, burst, time.monotonic()
        self.cloud.counts.clear()

    def admit(self, request):
        super().admit(request)
        if self.rate:
            now = time.monotonic()
            self.tokens, self.filled_at = min(self.burst, self.tokens + (now - self.filled_at) * self.rate), now
            self.cloud.counts[request.method if self.tokens >= 1 else "throttled"] += 1
            if self.tokens < 1:
                raise Refusal("throttled", "too many requests")
            self.tokens -= 1

    def request_counts(self):
        return dict(self.cloud.counts)

    def servers(self):
        real = [it for it in self.cloud.own() if it.document["size"] != SIMULATED_SIZE]
        return [self.as_server(it, network="10.0.0.0/16", tags=decoded(it.tags), **addresses(it), **self.filters(it)) for it in real]

    def sources(self, rule):
        tags = set(rule["sources"].get("tags", []))
        tagged = (address for it in self.cloud.own() if tags & set(self.shown(it)["tags"]) for address in addresses(it).values())
        return [*rule["sources"].get("addresses", []), *map(str, collapse_addresses(map(ip_network, tagged)))]

    def filters(self, machine):
        """A firewall covers the VPC too, and a Droplet without one is open."""
        firewalls = self.firewalls_of(machine)
        declared = (rule for it in firewalls for rule in it["inbound_rules"])
        rules = [Rule(source, it["protocol"], None if it["ports"] == "0" else it["ports"]) for it in declared for source in self.sources(it)]
        return {"private_rules": rules, "public_rules": rules} if firewalls else {}

    def simulated(self, skipped):
        """The address and the user data of every simulated Droplet that was ever created, except the first few."""
        created = [it for it in self.actions.values() if it.document["size"] == SIMULATED_SIZE]
        return [(addresses(it)["private"], it.user_data) for it in created[skipped:]]

    def inventory(self):
        return {"droplets": sorted(it.name for it in self.cloud.own()), "firewalls": sorted(self.firewalls)}
