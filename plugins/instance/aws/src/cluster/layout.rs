//! The resources and machines of a cluster. The plugin generates their names, so two concurrent creations share nothing.

use blueprint::{
    CONTROL_PLANE, Cluster, FIREWALL, ImageSource, LOAD_BALANCER, Layout, Machines, NodePool, api_ports,
    cloud_controller, group_name, reference, wrong,
};
use serde_json::{Map, Value, json};
use spi::Error;

use super::add_ons::{self, OWNED, cluster_tag};
use super::pins::{self, ZONES, image_key, machine_type, type_key};
use super::roles;
use crate::images::ImageLookup;

const SSH_PORT: u16 = 22;
/// The security group to which the cloud controller adds the rules of its load balancers.
const SERVICES: &str = "services";
const EVERYWHERE: &str = "0.0.0.0/0";

pub(super) fn of(name: &str, region: &str, cluster: &Cluster) -> Result<Layout, Error> {
    let zones = Vec::from_iter(pins::get(&cluster.resolved, ZONES)?.split(','));
    let mut builder = Builder { name, cluster, layout: Layout::default() };
    if cluster.adopted.is_none() {
        builder.add_network(&zones)?;
        builder.add_firewalls()?;
        builder.add("role", "iam-role", roles::control_plane(name, region, cluster));
        builder.add(
            "profile",
            "iam-instanceprofile",
            json!({"AddRoleToInstanceProfileInput": {"RoleName": id("role")}}),
        );
    }
    if cluster.has_load_balancer {
        builder.add_load_balancer(&zones);
    }
    if cloud_controller::is_enabled(cluster) {
        builder.add_service_group();
    }
    for pool in cluster.pools() {
        builder.layout.machines.insert(pool.name.clone(), machines(name, cluster, pool)?);
        builder.layout.images.extend(image_source(cluster, pool));
    }
    Ok(builder.layout)
}

/// The managers compare the pools with the whole network, but each zone has only a quarter of it.
fn subnet_shortage(cluster: &Cluster, zones: usize) -> Option<String> {
    /// AWS keeps this many addresses of each subnet.
    const RESERVED: usize = 5;
    let network = cluster.provider.network();
    let capacity = zones * ((1_usize << (30 - network.prefix_len())) - RESERVED);
    let machines: usize = cluster.pools().map(|it| it.size.max() as usize + 1).sum();
    (machines > capacity).then(|| {
        format!(
            "Provider.Network: the subnets of {network} have room for {capacity} machines, but the pools can have {machines} \
             during a rollout; the range cannot change once the cluster exists"
        )
    })
}

pub(super) fn firewalls(name: &str, cluster: &Cluster) -> Result<Map<String, Value>, Error> {
    let mut builder = Builder { name, cluster, layout: Layout::default() };
    builder.add_firewalls()?;
    Ok(builder.layout.resources)
}

fn balancer_firewall() -> String {
    format!("{FIREWALL}-{LOAD_BALANCER}")
}

/// How one resource refers to another.
fn id(resource: &str) -> String {
    format!("@depend('{resource}/ID')@")
}

fn subnet(zone: &str) -> String {
    format!("subnet-{zone}")
}

fn tcp_rules(ports: &[u16], sources: &[String]) -> Vec<Value> {
    let ranges = Value::from_iter(sources.iter().map(|it| json!({"CidrIp": it})));
    ports
        .iter()
        .map(|it| json!({"IpProtocol": "tcp", "FromPort": it, "ToPort": it, "IpRanges": ranges}))
        .collect()
}

struct Builder<'a> {
    name: &'a str,
    cluster: &'a Cluster,
    layout: Layout,
}

impl Builder<'_> {
    fn add(&mut self, key: &str, subtype: &str, mut properties: Value) {
        properties["Tags"]["Name"] = format!("{}-{key}", self.name).into();
        let resource = json!({"plugin": format!("aws/{subtype}"), "properties": properties});
        self.layout.resources.insert(key.to_owned(), resource);
    }

    fn sources(&mut self) -> Result<Vec<String>, Error> {
        const WHY: &str = "the machines have only IPv4 addresses";
        let all = &self.cluster.access.from;
        let sources = Vec::from_iter(all.iter().filter(|it| it.addr().is_ipv4()).map(ToString::to_string));
        if sources.is_empty() {
            return Err(wrong("Access.From", WHY, "add your IPv4 address"));
        }
        if sources.len() < all.len() {
            self.layout
                .warnings
                .push(format!("the IPv6 ranges in Access.From have no effect, because {WHY}"));
        }
        Ok(sources)
    }

    fn add_network(&mut self, zones: &[&str]) -> Result<(), Error> {
        let network = self.cluster.provider.network();
        let quarters = network.subnets(network.prefix_len() + 2).ok();
        let quarters = quarters.filter(|_| (16..=24).contains(&network.prefix_len())).ok_or_else(|| {
            let what = format!("{network} is too large for a VPC, or too small for its subnets");
            wrong("Provider.Network", what, "write a range from /16 to /24")
        })?;
        self.layout.warnings.extend(subnet_shortage(self.cluster, zones.len()));
        let vpc = json!({
            "CreateVpcInput": {"CidrBlock": network.to_string()},
            "ModifyVpcAttributeInputs": [{"EnableDnsHostnames": {"Value": true}}],
        });
        self.add("network", "ec2-vpc", vpc);
        self.add(
            "gateway",
            "ec2-internetgateway",
            json!({"AttachInternetGatewayInput": {"VpcId": id("network")}}),
        );
        let routes = json!({
            "CreateRouteTableInput": {"VpcId": id("network")},
            "CreateRouteInputs": [{"DestinationCidrBlock": EVERYWHERE, "GatewayId": id("gateway")}],
        });
        self.add("routes", "ec2-routetable", routes);
        // The subnets depend on the routes, so no machine boots before it can reach the internet.
        for (zone, range) in zones.iter().zip(quarters) {
            let mut properties = json!({
                "CreateSubnetInput": {"VpcId": id("network"), "AvailabilityZone": zone, "CidrBlock": range.to_string()},
                "RouteTableAssociation": {"RouteTableId": id("routes")},
            });
            if cloud_controller::is_enabled(self.cluster) {
                properties["Tags"] = json!({cluster_tag(self.name): OWNED, "kubernetes.io/role/elb": "1"});
            }
            self.add(&subnet(zone), "ec2-subnet", properties);
        }
        Ok(())
    }

    fn add_security_group(&mut self, key: &str, description: &str, rules: &[Value]) {
        let properties = json!({
            "CreateSecurityGroupInput": {"VpcId": id("network"), "Description": description},
            "AuthorizeSecurityGroupIngressInput": {"IpPermissions": rules},
        });
        self.add(key, "ec2-securitygroup", properties);
    }

    /// Only one security group of an instance may have the tag. This group declares no rules, so the controller's are not drift.
    fn add_service_group(&mut self) {
        let properties = json!({
            "CreateSecurityGroupInput": {"VpcId": id("network"), "Description": "The load balancers of Kubernetes Services"},
            "Tags": {cluster_tag(self.name): OWNED},
        });
        self.add(SERVICES, "ec2-securitygroup", properties);
    }

    fn add_firewalls(&mut self) -> Result<(), Error> {
        let sources = &self.sources()?;
        let mut rules = tcp_rules(&self.cluster.access.public_ports, &[EVERYWHERE.to_owned()]);
        // The range also admits the health checks of load balancers.
        let network = self.cluster.provider.network().to_string();
        rules.push(json!({"IpProtocol": "-1", "IpRanges": [{"CidrIp": network}]}));
        self.add_security_group("nodes", "Traffic within the cluster, and public ports", &rules);
        let ports = [&[SSH_PORT][..], api_ports(self.cluster)].concat();
        self.add_security_group(
            FIREWALL,
            "SSH and the APIs of the control plane",
            &tcp_rules(&ports, sources),
        );
        if self.cluster.has_load_balancer {
            let rules = tcp_rules(api_ports(self.cluster), sources);
            self.add_security_group(&balancer_firewall(), "The load balancer of the APIs", &rules);
        }
        Ok(())
    }

    fn add_load_balancer(&mut self, zones: &[&str]) {
        let (name, ports) = (self.name, api_ports(self.cluster));
        let subnets = Vec::from_iter(zones.iter().map(|it| id(&subnet(it))));
        let properties = json!({
            "CreateLoadBalancerV2Input": {
                "Type": "network", "Scheme": "internet-facing", "Subnets": subnets, "SecurityGroups": [id(&balancer_firewall())],
            },
            // A client may have cached the address of a zone whose machine is being replaced.
            "ModifyLoadBalancerV2AttributesInput": {
                "Attributes": [{"Key": "load_balancing.cross_zone.enabled", "Value": "true"}],
            },
        });
        self.add(LOAD_BALANCER, "elbv2-loadbalancer", properties);
        let route = |it: &u16| json!({"LoadBalancerPort": it, "LoadBalancerProtocol": "tcp", "Port": it, "Protocol": "tcp"});
        let balancer = reference(name, &format!("{LOAD_BALANCER}/Properties/LoadBalancerName"));
        self.layout.objects.push(json!({
            "kind": "ingress",
            "metadata": {"name": format!("{name}-{LOAD_BALANCER}")},
            "properties": [{
                "L4Plugin": format!("aws/{balancer}"),
                "Routes": Value::from_iter(ports.iter().map(route)),
                "HealthChecks": Value::from_iter(ports.iter().map(|it| json!({"BackendPort": it}))),
                "Backends": {"Groups": [format!("group/{}", group_name(name, CONTROL_PLANE))]},
            }],
        }));
    }
}

fn machines(name: &str, cluster: &Cluster, pool: &NodePool) -> Result<Machines, Error> {
    let pinned = |key: String| pins::get(&cluster.resolved, &key);
    let id = |resource: &str| reference(name, &format!("{resource}/ID"));
    let architecture = pinned(type_key(pool, "architecture"))?;
    if pool.architecture.is_some_and(|it| it != architecture) {
        let what = format!("`{}` has the architecture {architecture}", machine_type(pool));
        return Err(wrong(&pool.path("Architecture"), what, "remove this field"));
    }
    let image = |field: &str| image_key(pool, architecture, field);
    let size: u32 = pinned(image("size"))?.parse().map_err(|_| pins::unusable(&image("size")))?;
    let mut groups = vec![id("nodes")];
    groups.extend(pool.is_control_plane().then(|| id(FIREWALL)));
    groups.extend(cloud_controller::is_enabled(cluster).then(|| id(SERVICES)));
    let subnets = Vec::from_iter(pinned(type_key(pool, "zones"))?.split(',').map(|it| id(&subnet(it))));
    let mut properties = json!({
        "InstanceTypes": [machine_type(pool)],
        "Subnets": subnets,
        "RunInstancesInput": {
            "ImageId": pinned(image("id"))?,
            "NetworkInterfaces": [{"DeviceIndex": 0, "AssociatePublicIpAddress": true, "Groups": groups}],
            // One hop keeps the role and the user data from containers that have a network of their own.
            "MetadataOptions": {"HttpEndpoint": "enabled", "HttpTokens": "required", "HttpPutResponseHopLimit": 1},
            "BlockDeviceMappings": [{
                "DeviceName": pinned(image("device"))?,
                "Ebs": {"VolumeSize": size, "VolumeType": "gp3", "Encrypted": true, "DeleteOnTermination": true},
            }],
        },
    });
    if cluster.adopted.is_some() {
        // The file's `Properties` have the user's own.
        properties["Subnets"] = json!([]);
        properties["RunInstancesInput"]["NetworkInterfaces"] = json!([]);
    } else if pool.is_control_plane() {
        properties["RunInstancesInput"]["IamInstanceProfile"] = json!({"Name": id("profile")});
    }
    blueprint::add_fallback_types(&mut properties, pool);
    if pool.is_spot {
        properties["Spot"] = json!({"FallbackToOnDemand": false});
    }
    let mut flavor = json!({"BootService": {"Architecture": architecture}});
    if cloud_controller::is_enabled(cluster) {
        properties["Tags"] = json!({cluster_tag(name): OWNED});
        flavor["CloudProvider"] = "aws".into();
        if pool.is_control_plane() {
            flavor["AddOns"] = add_ons::of(name, cluster);
        }
    }
    if let Some((_, source)) = image_source(cluster, pool) {
        properties["Tags"]["image-source"] = source.newest.into();
    }
    Ok(Machines { properties, flavor })
}

fn image_source(cluster: &Cluster, pool: &NodePool) -> Option<(String, ImageSource)> {
    let architecture = cluster.resolved.get(&type_key(pool, "architecture"))?;
    let newest = ImageLookup::debian(pins::image_name(pool), architecture)?.reference();
    Some((pool.name.clone(), ImageSource { field: "/RunInstancesInput/ImageId".to_owned(), newest }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_that_outgrow_the_subnets_get_a_warning() {
        for (max, zones, expected) in [(172, 3, false), (173, 3, true), (55, 1, true)] {
            let properties = json!({
                "Swarm": {},
                "Provider": {"Plugin": "aws", "Network": "10.0.0.0/24"},
                "Workers": {"general": {"Max": max}},
                "Access": {"SSHKey": "key.pub"},
            });
            assert_eq!(
                subnet_shortage(&Cluster::from_properties(&properties), zones).is_some(),
                expected,
                "{max}"
            );
        }
    }
}
