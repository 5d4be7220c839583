//! Lists instances.

use std::sync::{Arc, PoisonError};

use kit::listing::state;
use model::tags::{self as names, Tags};
use model::{Description, Opaque, RunStatus};
use serde_json::{Value, json};
use spi::{Error, Location};
use tokio::time::Instant;

use super::{Ec2, volumes};
use crate::tags;
use crate::wire::{items, text};

/// Ended instances stay in EC2's list for up to an hour, and are left out.
const LIVING: [&str; 4] = ["pending", "running", "stopping", "stopped"];

/// The fields of a description's properties, by their names in the AWS reference and in the response.
const FIELDS: [(&str, &str); 14] = [
    ("InstanceId", "InstanceId"),
    ("InstanceType", "InstanceType"),
    ("InstanceLifecycle", "InstanceLifecycle"),
    ("ImageId", "ImageId"),
    ("KeyName", "KeyName"),
    ("LaunchTime", "LaunchTime"),
    ("Placement", "Placement"),
    ("PrivateDnsName", "PrivateDnsName"),
    ("PrivateIpAddress", "PrivateIpAddress"),
    ("PublicDnsName", "DnsName"),
    ("PublicIpAddress", "IpAddress"),
    ("State", "InstanceState"),
    ("SubnetId", "SubnetId"),
    ("VpcId", "VpcId"),
];

impl Ec2 {
    /// The instances that a request of `DescribeInstances` selects.
    pub(super) async fn instances(&self, input: Value) -> Result<Vec<Value>, Error> {
        let reservations = self
            .account
            .api
            .pages("ec2:DescribeInstances", input, "ReservationSet", ("NextToken", "NextToken"))
            .await?;
        let of_reservation = |mut it: Value| match it.get_mut("InstancesSet").map(Value::take) {
            Some(Value::Array(instances)) => instances,
            _ => Vec::new(),
        };
        Ok(reservations.into_iter().flat_map(of_reservation).collect())
    }

    pub(super) async fn describe(
        self: &Arc<Self>,
        tags: &Tags,
        properties: bool,
    ) -> Result<Vec<Description>, Error> {
        *self.listed_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        let fetch = async {
            let mut filters = tags::filters(&self.account.namespace);
            filters.push(json!({"Name": "instance-state-name", "Values": LIVING}));
            let all = self.instances(json!({"Filters": filters, "MaxResults": 1000})).await?;
            Ok(all.iter().filter_map(|it| self.described(it)).collect())
        };
        self.listing.describe(tags, properties, fetch).await
    }

    /// The ID and the group tag of some member in the namespace.
    pub(crate) async fn any_member(&self) -> Option<(String, (String, String))> {
        let mut filters = tags::filters(&self.account.namespace);
        filters.push(json!({"Name": "instance-state-name", "Values": ["running"]}));
        filters.push(json!({"Name": "tag-key", "Values": [names::GROUP]}));
        let page = self
            .account
            .api
            .call("ec2:DescribeInstances", json!({"Filters": filters, "MaxResults": 5}))
            .await
            .ok()?;
        let instance = page.pointer("/ReservationSet/0/InstancesSet/0")?;
        Some((
            text(&instance["InstanceId"]).to_owned(),
            tags::read(&instance["TagSet"]).remove_entry(names::GROUP)?,
        ))
    }

    fn described(self: &Arc<Self>, instance: &Value) -> Option<Description> {
        let (id, tags) = (instance["InstanceId"].as_str()?, tags::read(&instance["TagSet"]));
        if !kit::tags::has_all(&tags, &self.account.namespace) {
            return None;
        }
        let missing = volumes::missing(instance, &tags);
        let state = match text(&instance["InstanceState"]["Name"]) {
            "pending" => state(RunStatus::Starting, ""),
            "running" if missing.is_empty() => state(RunStatus::Running, ""),
            "running" => {
                let why = self
                    .attach_errors
                    .get(id)
                    .map(|it| it.1)
                    .unwrap_or_else(|| format!("attaching volume {}", missing[0].0));
                missing.into_iter().for_each(|it| self.attach_soon(id, it));
                state(RunStatus::Starting, why)
            }
            "stopping" | "stopped" => state(RunStatus::Stopped, text(&instance["StateReason"]["Message"])),
            "shutting-down" | "terminated" => return None,
            other => state(RunStatus::Unknown, other),
        };
        // Docker's InfraKit took the private address for the logical ID.
        let by_address = instance["PrivateIpAddress"]
            .as_str()
            .filter(|_| tags.contains_key(names::GROUP) && !tags.contains_key(names::INTENT));
        let logical_id = tags.get(names::LOGICAL_ID).map(String::as_str).or(by_address).map(Into::into);
        Some(Description {
            id: id.into(),
            logical_id,
            properties: Some(properties(instance)),
            tags,
            state: Some(state),
        })
    }
}

fn properties(instance: &Value) -> Opaque {
    let mut properties: Value =
        FIELDS.iter().filter_map(|(name, field)| Some((*name, instance.get(field)?.clone()))).collect();
    let interfaces = items(&instance["NetworkInterfaceSet"]).iter();
    let ipv6 = interfaces.flat_map(|it| items(&it["Ipv6AddressesSet"])).map(|it| &it["Ipv6Address"]);
    let addresses = [&instance["PrivateIpAddress"], &instance["IpAddress"]].into_iter().chain(ipv6).map(text);
    Location::new(addresses, text(&instance["Placement"]["AvailabilityZone"])).add_to(&mut properties);
    Opaque::from_json(properties.to_string())
}
