"""A Hetzner project. Its firewalls filter only the public interface, and only inbound rules are enforced."""

from ipaddress import ip_network

from cloud import Refusal
from front_account import FrontAccount
from fronts.hetzner_project import HetznerProject
from topology import Listener, Rule, metadata_files, public_address
from vendor_controllers import HetznerController


class Account(FrontAccount, HetznerProject):
    is_read_only = False

    def refuse_changes(self, is_read_only):
        self.is_read_only = is_read_only

    def sell_out(self, kind):
        self.sold_out.add(kind)

    def server_types(self):
        return sorted(it.document["server_type"] for it in self.cloud.own())

    def next_addresses(self, count):
        """The public addresses of the next servers."""
        return [public_address(self.cloud.last_number + 1 + it) for it in range(count)]

    def admit(self, request):
        super().admit(request)
        if self.is_read_only and self.is_change(request):
            raise Refusal("read-only", "the token is read-only")

    def public_address(self, number):
        return public_address(number)

    def private_address(self, network):
        """All networks share one router, so an address must be unique even if their ranges are equal."""
        subnet = network["subnets"][0]
        used = {subnet["gateway"], *(it.document.get("private_ip") for it in self.cloud.machines.values())}
        used |= {net["ip"] for it in self.resources["load_balancers"].values() for net in it["private_net"]}
        return next(str(it) for it in ip_network(subnet["ip_range"]).hosts() if str(it) not in used)

    def servers(self):
        return [self.attached_server(it) for it in self.cloud.own() if it.document.get("networks")]

    def attached_server(self, machine):
        document, rules = machine.document, self.inbound_rules(machine)
        network = self.resources["networks"][document["networks"][0]]["ip_range"]
        server = self.as_server(machine, private=document["private_ip"], public=document["public_ip"], network=network, tags=machine.tags)
        server.private_rules = [Rule(network)]
        server.files = metadata_files(machine.number, server.private, document.get("location"))
        if rules is not None:
            server.public_rules = [
                Rule(source, it["protocol"], None if it["port"] == "any" else it["port"]) for it in rules for source in it["source_ips"]
            ]
        return server

    def controller(self, _, arguments, variables):
        return HetznerController(self.url, arguments, variables)

    def listeners(self):
        found = []
        for balancer in self.resources["load_balancers"].values():
            public = balancer["public_net"]["ipv4"]["ip"]
            is_private = balancer["private_net"] and all(it["use_private_ip"] for it in balancer["targets"])
            source, side = (balancer["private_net"][0]["ip"], "private_ip") if is_private else (public, "public_ip")
            for service in balancer["services"] if public else []:
                backends = [(it.document[side], service["destination_port"]) for it in self.backends(balancer)]
                found.append(Listener(public, service["listen_port"], source, backends))
        return found
