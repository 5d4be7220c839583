//! Lists instances.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cloud::listing::Instances;
use kit::listing::state;
use serde_json::{Value, json};
use spi::{Error, Location};
use tokio::time::Instant;
use types::tags::{self as names, Tags};
use types::{Description, InstanceId, Opaque, RunStatus};

use super::{Ec2, volumes};
use crate::wire::{items, text};
use crate::{inventory, tags};

/// Terminated instances stay in EC2's list for up to an hour, and are left out.
const LISTED_STATES: [&str; 5] = ["pending", "running", "stopping", "stopped", "shutting-down"];
/// The state reason after `TerminateInstances`.
pub(super) const TERMINATED_BY_REQUEST: &str = "Client.UserInitiatedShutdown";
/// EC2's limit for one request.
const MAX_FILTER_VALUES: usize = 200;
/// The limits of the pause after a listing in the background.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(5);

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

pub(super) fn id_of(instance: &Value) -> InstanceId {
    text(&instance["InstanceId"]).into()
}

fn by_id(instances: Vec<Value>) -> BTreeMap<InstanceId, Value> {
    instances.into_iter().map(|it| (id_of(&it), it)).collect()
}

pub(super) fn state_of(instance: &Value) -> &str {
    text(&instance["InstanceState"]["Name"])
}

/// Whether the instance will never run again.
pub(super) fn has_ended(instance: &Value) -> bool {
    ["shutting-down", "terminated"].contains(&state_of(instance))
}

/// Whether the instance counts as gone. When EC2 itself terminates an instance, a successor waits only if it needs that
/// instance's address or volumes.
pub(super) fn is_released(instance: &Value) -> bool {
    if state_of(instance) != "shutting-down" {
        return has_ended(instance);
    }
    let (tags, reason) = (tags::read(&instance["TagSet"]), text(&instance["StateReason"]["Code"]));
    let is_exclusive =
        tags.contains_key(names::LOGICAL_ID) || tags.get(names::EXCLUSIVE).is_some_and(|it| it == "true");
    !is_exclusive && !["", "pending", TERMINATED_BY_REQUEST].contains(&reason)
}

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
        *self.listed_at.lock() = Some(Instant::now());
        Ok(inventory::select(self.listed().await?, tags, properties))
    }

    async fn listed(self: &Arc<Self>) -> Result<Instances, Error> {
        self.inventory.listing.instances(|before| Arc::clone(self).fetch(before)).await
    }

    /// Renews the listing in the background if it has expired, for callers that wait for a creation or a termination.
    pub(super) fn list_soon(self: &Arc<Self>) {
        let Ok(turn) = Arc::clone(&self.watcher).try_lock_owned() else { return };
        let (ec2, began) = (Arc::clone(self), Instant::now());
        tokio::spawn(async move {
            // A large account is listed less often. The managers' own listings report a failure.
            let pause = if ec2.listed().await.is_ok() { 3 * began.elapsed() } else { MAX_PAUSE };
            tokio::time::sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
            drop(turn);
        });
    }

    /// These instances, in any state and namespace. Unlike `InstanceIds`, a filter accepts IDs that do not exist.
    pub(super) async fn instances_by_id(
        &self,
        ids: &[&InstanceId],
    ) -> Result<BTreeMap<InstanceId, Value>, Error> {
        let mut found = BTreeMap::new();
        for chunk in ids.chunks(MAX_FILTER_VALUES) {
            let values: Vec<&str> = chunk.iter().map(|it| it.as_str()).collect();
            found.extend(by_id(
                self.instances(json!({"Filters": [{"Name": "instance-id", "Values": values}]})).await?,
            ));
        }
        Ok(found)
    }

    /// Lists the namespace. A second request confirms each absence, and finds the reason of a termination.
    async fn fetch(self: Arc<Self>, before: Instances) -> Result<Instances, Error> {
        let (began, pending) = (Instant::now(), self.pending_creations());
        let changed = self.changed.values();
        let mut filters = tags::filters(&self.account.namespace);
        filters.push(json!({"Name": "instance-state-name", "Values": LISTED_STATES}));
        let mut found = by_id(self.instances(json!({"Filters": filters, "MaxResults": 1000})).await?);

        let mut missing: BTreeSet<&InstanceId> = before.keys().collect();
        missing.extend(changed.iter().map(|it| &it.0).chain(pending.iter().map(|it| &it.id)));
        missing.retain(|id| !found.contains_key(*id));
        found.extend(self.instances_by_id(&Vec::from_iter(missing)).await?);

        found.values().filter(|it| is_released(it)).for_each(|it| self.record(it, &Tags::new()));
        let listed = found.values().filter_map(|it| self.described(it)).map(|it| (it.id.clone(), it));
        let listed = self.inventory.with_flickering(listed.collect(), before);
        self.settle_creations(pending, began, &found, &listed);
        Ok(listed)
    }

    /// Shows an instance in this state, and with these new labels, until EC2's lists have caught up.
    pub(super) fn record(self: &Arc<Self>, instance: &Value, labels: &Tags) {
        let id = id_of(instance);
        if state_of(instance) == "terminated" {
            self.unlist(&id);
            self.changed.remove(id.as_str());
            return self.terminated.insert(id.as_str(), ());
        }
        let mut recent = self.changed.get(id.as_str()).map(|it| it.1).unwrap_or_default();
        recent.extend(labels.clone());
        self.changed.insert(id.as_str(), (id.clone(), recent.clone()));
        if let Some(mut description) = self.described(instance) {
            description.tags.extend(recent);
            self.inventory.listing.record(&id, Some(description));
        } else if is_released(instance) {
            self.unlist(&id);
        }
    }

    pub(super) fn unlist(&self, id: &InstanceId) {
        self.inventory.expect_absence(id);
        self.inventory.listing.record(id, None);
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
        let is_gone = is_released(instance) || self.terminated.get(id).is_some();
        if is_gone || !kit::tags::has_all(&tags, &self.account.namespace) {
            return None;
        }
        let missing = volumes::missing(instance, &tags);
        let state = match state_of(instance) {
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
            "shutting-down" => state(RunStatus::Stopped, "it is being terminated"),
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
