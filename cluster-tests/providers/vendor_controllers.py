"""What the vendors' cloud controllers and CSI drivers do at their providers. It follows their documentation and source, and was not
compared with the running programs. A missing setting raises `KeyError`, and a wrong one `ValueError`.
"""

import json
import re
import urllib.request
from dataclasses import dataclass

import yaml


@dataclass
class Service:
    uid: str
    name: str = "default/web"
    port: int = 8080
    node_port: int = 30080
    is_nlb: bool = False

    @property
    def balancer_name(self):
        return f"a{self.uid.replace('-', '')}"[:32]


def require(condition, what):
    if not condition:
        raise ValueError(what)


def pairs(text):
    return dict(it.split("=") for it in text.split(","))


def tag_list(tags):
    return [{"Key": key, "Value": value} for key, value in tags.items()]


class HetznerController:
    DRIVER = "csi.hetzner.cloud"

    def __init__(self, url, arguments, variables):
        self.url, self.arguments, self.variables = url, arguments, variables

    def call(self, path, body=None):
        headers = {"Authorization": f"Bearer {self.variables['HCLOUD_TOKEN']}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/v1{path}", body and json.dumps(body).encode(), headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as reply:
            return json.load(reply)

    def check_settings(self):
        require({"--cloud-provider=hcloud", "--allow-untagged-cloud"} <= set(self.arguments), "a required flag is missing")
        require(self.variables["HCLOUD_NETWORK_ROUTES_ENABLED"] == "false", "the routes would compete with the CNI")

    def describe(self, provider_id):
        """The zone and the private addresses of a machine, or None if it does not exist."""
        number, network = int(provider_id.removeprefix("hcloud://")), int(self.variables["HCLOUD_NETWORK"])
        for server in self.call("/servers?per_page=50")["servers"]:
            if server["id"] == number:
                return f"{server['location']['name']}-dc3", [it["ip"] for it in server["private_net"] if it["network"] == network]
        return None

    def create_balancer(self, service, provider_ids):
        health = {"protocol": "tcp", "port": service.node_port, "interval": 15, "timeout": 10, "retries": 3}
        ports = {"listen_port": service.port, "destination_port": service.node_port}
        target = {"type": "server", "use_private_ip": self.variables.get("HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP") == "true"}
        balancer = {
            "name": service.balancer_name,
            "labels": {"hcloud-ccm/service-uid": service.uid},
            "load_balancer_type": "lb11",
            "location": self.variables["HCLOUD_LOAD_BALANCERS_LOCATION"],
            "network": int(self.variables["HCLOUD_NETWORK"]),
            "services": [ports | {"protocol": "tcp", "proxyprotocol": False, "health_check": health}],
            "targets": [target | {"server": {"id": int(it.removeprefix("hcloud://"))}} for it in provider_ids],
        }
        self.call("/load_balancers", balancer)

    def create_volume(self, name, claim, zone):
        labels = {"managed-by": "csi-driver", "pvc-name": claim} | pairs(self.variables["HCLOUD_VOLUME_EXTRA_LABELS"])
        return str(self.call("/volumes", {"name": name, "size": 10, "location": zone.split("-")[0], "labels": labels})["volume"]["id"])


class AwsController:
    DRIVER = "ebs.csi.aws.com"

    def __init__(self, call, own_instance, arguments):
        self.call, self.own_instance, self.arguments = call, own_instance, arguments

    def instance(self, instance):
        found = self.call("ec2", "describe_instances", InstanceIds=[instance])["Reservations"][0]["Instances"][0]
        return None if found["State"]["Name"] == "terminated" else found

    def check_settings(self):
        require({"--cloud-provider=aws", "--configure-cloud-routes=false"} <= set(self.arguments), "a required flag is missing")

    def describe(self, provider_id):
        require(parts := re.fullmatch(r"aws:///([^/]+)/(i-\w+)", provider_id), f"{provider_id} is not an ID of AWS")
        if not (found := self.instance(parts[2])):
            return None
        require(found["Placement"]["AvailabilityZone"] == parts[1], f"{provider_id} has the wrong zone")
        self.call("ec2", "describe_availability_zones")
        return parts[1], [found["PrivateIpAddress"]]

    def create_balancer(self, service, provider_ids):
        own, instances = self.instance(self.own_instance), [it.split("/")[-1] for it in provider_ids]
        [key] = [it["Key"] for it in own["Tags"] if it["Key"].startswith("kubernetes.io/cluster/")]
        filters = [{"Name": "vpc-id", "Values": [own["VpcId"]]}, {"Name": f"tag:{key}", "Values": ["owned"]}]
        subnets = [it["SubnetId"] for it in self.call("ec2", "describe_subnets", Filters=filters)["Subnets"]]
        tagged = {it["GroupId"] for it in self.call("ec2", "describe_security_groups", Filters=filters)["SecurityGroups"]}
        # Exactly one security group of an instance must have the tag.
        [group] = tagged & {it["GroupId"] for it in own["NetworkInterfaces"][0]["Groups"]}
        fields = {"Subnets": subnets, "Tags": tag_list({key: "owned", "kubernetes.io/service-name": service.name})}
        rule = (self.create_nlb if service.is_nlb else self.create_classic)(service, own["VpcId"], fields, instances)
        self.call("ec2", "authorize_security_group_ingress", GroupId=group, IpPermissions=[rule])

    def create_classic(self, service, vpc, fields, instances):
        name, tags = service.balancer_name, [{"ResourceType": "security-group", "Tags": fields["Tags"][:1]}]
        group = self.call("ec2", "create_security_group", VpcId=vpc, GroupName=f"k8s-elb-{name}", Description="-", TagSpecifications=tags)
        listeners = [{"Protocol": "tcp", "LoadBalancerPort": service.port, "InstancePort": service.node_port}]
        self.call("elb", "create_load_balancer", LoadBalancerName=name, Listeners=listeners, SecurityGroups=[group["GroupId"]], **fields)
        for it in instances:
            self.call("elb", "register_instances_with_load_balancer", LoadBalancerName=name, Instances=[{"InstanceId": it}])
        return {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": group["GroupId"]}]}

    def create_nlb(self, service, vpc, fields, instances):
        name, port = service.balancer_name, service.node_port
        balancer = self.call("elbv2", "create_load_balancer", Name=name, Type="network", **fields)["LoadBalancers"][0]["LoadBalancerArn"]
        created = self.call("elbv2", "create_target_group", Name=name, Protocol="TCP", Port=port, VpcId=vpc, Tags=fields["Tags"])
        group = {"TargetGroupArn": created["TargetGroups"][0]["TargetGroupArn"]}
        actions = [{"Type": "forward"} | group]
        self.call("elbv2", "create_listener", LoadBalancerArn=balancer, Protocol="TCP", Port=service.port, DefaultActions=actions)
        for it in instances:
            self.call("elbv2", "register_targets", Targets=[{"Id": it, "Port": port}], **group)
        return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}

    def create_volume(self, name, claim, zone):
        [extra] = [it.removeprefix("--extra-tags=") for it in self.arguments if it.startswith("--extra-tags=")]
        tags = {"ebs.csi.aws.com/cluster": "true", "CSIVolumeName": name, "kubernetes.io/created-for/pvc/name": claim} | pairs(extra)
        specification = {"ResourceType": "volume", "Tags": tag_list(tags)}
        return self.call("ec2", "create_volume", AvailabilityZone=zone, Size=10, TagSpecifications=[specification])["VolumeId"]


def settings_in(rendered, add_on, name, network, owner):
    """The arguments and the variables of a DaemonSet in the output of `cluster render`, for tests in which no machine boots."""
    group = next(it for it in yaml.safe_load_all(rendered) if it["kind"] == "group")
    manifest = group["properties"]["Flavor"]["Properties"][1]["Properties"]["AddOns"][add_on]["Manifest"]
    for path, value in [("ID", network), ("Tags/infrakit.owner", owner)]:
        manifest = re.sub(rf"@depend\('[\w-]+/network/{path}'\)@", str(value), manifest)
    objects = {it["kind"]: it for it in yaml.safe_load_all(manifest) if it["metadata"]["name"] == name}
    return objects["DaemonSet"]["spec"]["template"]["spec"]["containers"][0]["args"], objects["Secret"]["stringData"]
