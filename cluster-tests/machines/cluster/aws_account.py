"""An AWS account in us-east-1, with no VPC. Only the inbound rules of security groups are enforced.

In place of the metadata service, a machine with an instance profile has keys that allow the actions of its role.
"""

import base64
import itertools
import json
from collections import Counter
from ipaddress import ip_network

import boto3
from aws import ENDED, ISOLATED, Aws
from moto.ec2.models import elastic_network_interfaces
from moto.ec2.models.core import TaggedEC2Resource
from moto.elb.models import elb_backends
from moto.elbv2.models import elbv2_backends
from moto.iam.models import iam_backends
from topology import (
    INTERNET,
    SIMULATED_TYPE,
    Listener,
    Rule,
    Server,
    metadata_files,
    public_address,
)
from vendor_controllers import AwsController

DEBIAN = {"owner_id": "136693071363", "name": "debian-13-amd64-20251006-2257", "architecture": "x86_64"}


def get_tags(resource):
    """moto's own method searches the tags of all resources, which makes a listing quadratic."""
    return [{"key": key, "value": value} for key, value in list(resource.ec2_backend.tags.get(resource.id, {}).items())]


def user_data(instance):
    return base64.b64decode(str(instance.user_data or "")).decode()


class Account(Aws):
    def __init__(self):
        super().__init__()
        elastic_network_interfaces.random_public_ip = map(public_address, itertools.count(1)).__next__
        TaggedEC2Resource.get_tags = get_tags
        self.iam, self.elb = iam_backends["123456789012"]["global"], elbv2_backends["123456789012"]["us-east-1"]
        self.control_image("ami-0123456789abcdef0", root_device_type="ebs", **DEBIAN)
        for subnet in self.ec2.describe_subnets():
            self.ec2.delete_subnet(subnet.id)
        for vpc in list(self.ec2.vpcs):
            self.ec2.delete_vpc(vpc)
        self.url, self.role_keys = self.listen(INTERNET), {}
        self.restarts = Counter()

    def environment(self):
        return ISOLATED | self.keys | {"AWS_ENDPOINT_URL": self.url}

    def instances(self):
        return [it for it in self.ec2.all_instances() if it.state not in ENDED]

    def credential_files(self, instance):
        association = self.ec2.iam_instance_profile_associations.get(instance.id)
        if not association or not association.iam_instance_profile.roles:
            return {}
        role = association.iam_instance_profile.roles[0]
        if role.id not in self.role_keys:
            self.role_keys[role.id] = self.control_user([json.loads(it) for it in role.policies.values()])
        pairs = [f"{name}={value}" for name, value in (self.environment() | self.role_keys[role.id]).items()]
        defaults = f"[Manager]\nDefaultEnvironment={' '.join(pairs)}\n"
        return {"etc/environment": "\n".join(pairs) + "\n", "etc/systemd/system.conf.d/lab.conf": defaults}

    def controller(self, server, arguments, _):
        """It has the role of its machine."""
        role = self.ec2.iam_instance_profile_associations[server.id].iam_instance_profile.roles[0].id
        keys = {name.lower(): value for name, value in self.role_keys[role].items()}

        def call(service, action, **params):
            with self.lock:
                if (role, service) not in self.clients:
                    self.clients[role, service] = boto3.client(service, endpoint_url=self.url, **keys)
            return getattr(self.clients[role, service], action)(**params)

        return AwsController(call, server.id, arguments)

    def rules(self, groups):
        found = []
        for rule in (rule for group in groups for rule in group.ingress_rules):
            group = rule.source_group.get("GroupId")
            peers = [it for it in self.instances() if any(own.id == group for own in it.nics[0].group_set)] if group else []
            protocol = None if rule.ip_protocol == "-1" else rule.ip_protocol
            ports = str(rule.from_port) if rule.from_port == rule.to_port else f"{rule.from_port}-{rule.to_port}"
            found += [Rule(source, protocol, ports) for source in (rule.ip_range.get("CidrIp"), *(it.private_ip for it in peers)) if source]
        return found

    def has_gateway(self, subnet):
        tables = [it for it in self.ec2.route_tables.values() if subnet in it._associations.values()]
        return any(it.destination_cidr_block == "0.0.0.0/0" and it.gateway for table in tables for it in table._routes.values())

    def as_server(self, instance):
        rules = self.rules(instance.nics[0].group_set)
        return Server(
            id=instance.id,
            private=instance.private_ip,
            public=instance.public_ip if self.has_gateway(instance.nics[0].subnet.id) else None,
            network=None,
            tags={it["key"]: it["value"] for it in instance.get_tags()},
            user_data=user_data(instance),
            is_running=instance.state == "running",
            restarts=self.restarts[instance.id],
            private_rules=rules,
            public_rules=[it for it in rules if not it.source.startswith("10.")],
            files=self.credential_files(instance) | metadata_files(instance.id, instance.private_ip, instance._placement.zone),
        )

    def servers(self):
        return [self.as_server(it) for it in self.instances() if it.instance_type != SIMULATED_TYPE]

    def simulated(self, skipped):
        created = [it for it in self.ec2.all_instances() if it.instance_type == SIMULATED_TYPE]
        return [(it.private_ip, user_data(it)) for it in created[skipped:]]

    def limit_rate(self, rate, burst):
        """Each of EC2's actions has its own token bucket."""
        self.control_faults(rates={"RunInstances": (rate, burst), "DescribeInstances": (10, 50), "CreateTags": (10, 100)} if rate else {})
        self.counts.clear()

    def request_counts(self):
        return self.control_counts()

    def listeners(self):
        """All DNS names have one address, so only one load balancer can use a port."""
        found, addresses = [], {it.id: it.private_ip for it in self.instances()}
        for balancer in self.elb.load_balancers.values():
            rules = self.rules(filter(None, map(self.ec2.get_security_group_from_id, balancer.security_groups)))
            # No instance gets this reserved address.
            source = str(ip_network(balancer.subnets[0].cidr_block)[3])
            for listener in balancer.listeners.values():
                targets = self.elb.target_groups[listener.default_actions[0].data["TargetGroupArn"]].targets.values()
                backends = [(addresses[it["Id"]], int(it["Port"])) for it in targets if it["Id"] in addresses]
                found.append(Listener(INTERNET, int(listener.port), source, backends, rules))
        return found

    def inventory(self):
        ec2 = self.ec2
        found = {
            "instances": [it.id for it in self.instances()],
            "subnets": [it.id for it in ec2.describe_subnets()],
            # moto keeps the default group of a deleted VPC.
            "security groups": [it.id for it in ec2.describe_security_groups() if it.name != "default"],
            # Service-linked roles belong to the account.
            "roles": [it.name for it in self.iam.roles.values() if not it.name.startswith("AWSServiceRole")],
            "classic load balancers": elb_backends["123456789012"]["us-east-1"].load_balancers,
            "instance profiles": self.iam.instance_profiles,
        }
        found |= {it: getattr(ec2, it) for it in ("vpcs", "route_tables", "internet_gateways", "volumes")}
        found |= {it: getattr(self.elb, it) for it in ("load_balancers", "target_groups")}
        return {kind: sorted(names) for kind, names in found.items()}

    def lose(self, server):
        self.ec2.terminate_instances([server])

    def reboot(self, server):
        self.restarts[server] += 1

    def delay_changes(self, seconds):
        self.control_faults(delay=seconds)
