//! A plugin that does what was recorded: it answers with the recorded result, and remembers what it was asked.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::{
    Call, Class, Error, Events, Flavors, Groups, HealthCheck, Index, InstanceSpec, Instances, Leadership,
    LoadBalancer, Members, Metadata, Plugin, Route, Updatable, Verdict, description_to_json,
    descriptions_from_json, instance_spec_from_json, instance_spec_to_json,
};
use types::tags::Tags;
use types::{Allocation, Description, GroupId, Health, InstanceId, Opaque};

use super::transcript::Exchange;

pub(crate) struct Recorded {
    exchange: Exchange,
    /// The parameters of the last call, as far as its contract has them.
    pub(crate) asked: Mutex<Option<Value>>,
}

/// A plugin for one exchange, and what it does.
pub(crate) fn plugin(exchange: &Exchange) -> (Plugin, Arc<Recorded>) {
    let recorded = Arc::new(Recorded { exchange: exchange.clone(), asked: Mutex::default() });
    let error = exchange.error().unwrap_or_default();
    let params = exchange.params();
    let subtype = params["Type"].as_str().unwrap_or_default();
    let subtype = if error.starts_with("no-plugin:") { "another" } else { subtype };
    let plugin = match exchange.method().split('.').next().unwrap_or_default() {
        _ if error.starts_with("rpc: can't find service") => Plugin::default(),
        // The handshake of v0.5.
        "Handshake" if !exchange.method().ends_with(".Hello") => {
            Plugin::default().with_instances("", recorded.clone()).with_flavor("", recorded.clone())
        }
        "Flavor" => Plugin::default().with_flavor(subtype, recorded.clone()),
        "L4" => Plugin::default().with_load_balancer(subtype, recorded.clone()),
        "Group" | "Controller" | "Manager" | "Metadata" | "Updatable" => {
            Plugin::default().with_cluster(recorded.clone())
        }
        "Event" => {
            let topic = params["Topic"].as_str().unwrap_or_default();
            let nodes = exchange.result()["Nodes"].as_array();
            let below = nodes.into_iter().flatten().map(|it| format!("{topic}/{}", text(it)));
            let itself = nodes.map(|_| topic.to_owned());
            Plugin::default().with_events(Events::new(below.chain(itself)))
        }
        _ => Plugin::default().with_instances(subtype, recorded.clone()),
    };
    (plugin, recorded)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn json_of(opaque: &Opaque) -> Value {
    serde_json::from_str(opaque.as_json()).expect("it is JSON")
}

fn described(it: &Description) -> Value {
    serde_json::from_str(&description_to_json(it)).expect("it is JSON")
}

fn descriptions(list: &Value) -> Vec<Description> {
    let items: Vec<String> = list.as_array().into_iter().flatten().map(Value::to_string).collect();
    descriptions_from_json(&items).expect("they have ids")
}

fn spec_of(it: &InstanceSpec) -> Value {
    serde_json::from_str(&instance_spec_to_json(it)).expect("it is JSON")
}

fn allocation_of(it: &Allocation) -> Value {
    match it {
        Allocation::Size(size) => json!({ "Size": size }),
        Allocation::LogicalIds(ids) => {
            json!({ "LogicalIDs": ids.iter().map(ToString::to_string).collect::<Vec<_>>() })
        }
    }
}

impl Recorded {
    /// The recorded result of a call with these parameters.
    fn answer(&self, asked: Value) -> Result<&Value, Error> {
        *self.asked.lock().expect("a lock") = Some(asked);
        match self.exchange.error() {
            Some(message) => Err(Error::new(Class::Internal, message)),
            None => Ok(self.exchange.result()),
        }
    }

    /// The groups that the recorded result shows, with their states.
    fn groups(&self) -> Vec<&Value> {
        let result = self.exchange.result();
        let lists = ["Objects", "Specs"].iter().filter_map(|key| result[*key].as_array()).flatten();
        // One that was just made was not there before.
        let one = Some(&result["Object"]).filter(|it| it["version"] == "Group/0.1.1");
        lists.chain(one).collect()
    }
}

#[async_trait]
impl Instances for Recorded {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.answer(json!({ "Properties": json_of(properties) })).map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        let result = self.answer(json!({ "Spec": spec_of(spec) }))?;
        Ok(InstanceId::new(text(&result["ID"])))
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        self.answer(json!({ "Instance": instance.as_str(), "Labels": labels })).map(drop)
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, _: &Call) -> Result<(), Error> {
        self.answer(json!({ "Instance": instance.as_str(), "Context": { "Reason": reason } })).map(drop)
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let result = self.answer(json!({ "Tags": tags, "Properties": properties }))?;
        Ok(descriptions(&result["Descriptions"]))
    }
}

#[async_trait]
impl Flavors for Recorded {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        let allocation = allocation_of(allocation);
        self.answer(json!({ "Properties": json_of(properties), "Allocation": allocation })).map(drop)
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let result = self.answer(json!({
            "Properties": json_of(properties),
            "Spec": spec_of(&spec),
            "Allocation": allocation_of(allocation),
            "Index": { "Group": index.group.as_str(), "Sequence": index.sequence },
        }))?;
        instance_spec_from_json(&result["Spec"].to_string())
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let asked = json!({ "Properties": json_of(properties), "Instance": described(instance) });
        let health = match self.answer(asked)?["Health"].as_i64() {
            Some(1) => Health::Healthy,
            Some(2) => Health::Unhealthy,
            _ => Health::Unknown,
        };
        Ok(Verdict::new(health, String::new()))
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let asked = json!({ "Properties": json_of(properties), "Instance": described(instance) });
        self.answer(asked).map(drop)
    }
}

#[async_trait]
impl LoadBalancer for Recorded {
    async fn name(&self) -> Result<String, Error> {
        self.answer(json!({})).map(|it| text(&it["Name"]))
    }

    async fn routes(&self) -> Result<Vec<Route>, Error> {
        let result = self.answer(json!({}))?;
        Ok(serde_json::from_value(result["Routes"].clone()).expect("they are routes"))
    }

    async fn publish(&self, route: &Route) -> Result<String, Error> {
        self.answer(json!({ "Route": route })).map(|it| text(&it["Result"]))
    }

    async fn unpublish(&self, port: u32) -> Result<String, Error> {
        self.answer(json!({ "ExtPort": port })).map(|it| text(&it["Result"]))
    }

    async fn configure_health_check(&self, check: &HealthCheck) -> Result<String, Error> {
        let asked = json!({
            "BackendPort": check.port,
            "Healthy": check.healthy,
            "Unhealthy": check.unhealthy,
            "Interval": check.interval.as_nanos() as u64,
            "Timeout": check.timeout.as_nanos() as u64,
        });
        self.answer(asked).map(|it| text(&it["Result"]))
    }

    async fn backends(&self) -> Result<Vec<InstanceId>, Error> {
        let result = self.answer(json!({}))?;
        Ok(result["IDs"].as_array().into_iter().flatten().map(|it| InstanceId::new(text(it))).collect())
    }

    async fn register(&self, instances: &[InstanceId]) -> Result<String, Error> {
        let ids: Vec<_> = instances.iter().map(InstanceId::as_str).collect();
        self.answer(json!({ "IDs": ids })).map(|it| text(&it["Result"]))
    }

    async fn deregister(&self, instances: &[InstanceId]) -> Result<String, Error> {
        LoadBalancer::register(self, instances).await
    }
}

#[async_trait]
impl Groups for Recorded {
    fn ids(&self) -> Vec<GroupId> {
        let params = self.exchange.params();
        let named = params["Name"].as_str().and_then(|name| name.split_once('/')).map(|(_, group)| group);
        let is_missing = self.exchange.error().is_some_and(|error| error.starts_with("not found: "));
        let all = named.into_iter().filter(|it| !is_missing && *it != "groups").map(GroupId::new);
        all.collect()
    }

    async fn commit(&self, id: &GroupId, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        let spec = json!({ "ID": id.as_str(), "Properties": json_of(properties) });
        let result = self.answer(json!({ "Spec": spec, "Pretend": pretend }))?;
        let details = result.get("Details").unwrap_or(&result["Plan"]["Message"][0]);
        Ok(text(details))
    }

    async fn free(&self, id: &GroupId) -> Result<(), Error> {
        self.answer(json!({ "ID": id.as_str() })).map(drop)
    }

    async fn describe(&self, id: &GroupId) -> Result<Members, Error> {
        let result = self.answer(json!({ "ID": id.as_str() }))?;
        let shown = self.groups().into_iter().find(|it| it["metadata"]["id"] == id.as_str());
        let shown = shown.map_or(&result["Description"], |it| &it["state"]);
        Ok(Members {
            instances: descriptions(&shown["Instances"]).into_iter().map(Arc::new).collect(),
            converged: shown["Converged"] == true,
        })
    }

    async fn destroy(&self, id: &GroupId) -> Result<(), Error> {
        self.answer(json!({ "ID": id.as_str() })).map(drop)
    }

    async fn inspect(&self) -> Result<Vec<(GroupId, Opaque)>, Error> {
        if self.exchange.method() == "Group.InspectGroups" {
            self.answer(json!({}))?;
        }
        let of = |id: &Value, spec: &Value| {
            (GroupId::new(text(id)), Opaque::from_json(spec["properties"].to_string()))
        };
        let mut all: Vec<_> = self
            .groups()
            .into_iter()
            .map(|it| of(it["metadata"].get("id").unwrap_or(&it["metadata"]["name"]), it))
            .collect();
        for spec in self.exchange.result()["Groups"].as_array().into_iter().flatten() {
            all.push((GroupId::new(text(&spec["ID"])), Opaque::from_json(spec["Properties"].to_string())));
        }
        Ok(all)
    }

    async fn destroy_instances(&self, id: &GroupId, instances: &[InstanceId]) -> Result<(), Error> {
        let instances: Vec<_> = instances.iter().map(InstanceId::as_str).collect();
        self.answer(json!({ "ID": id.as_str(), "Instances": instances })).map(drop)
    }

    async fn size(&self, id: &GroupId) -> Result<u32, Error> {
        let result = self.answer(json!({ "ID": id.as_str() }))?;
        Ok(result["Size"].as_u64().unwrap_or_default() as u32)
    }

    async fn set_size(&self, id: &GroupId, size: u32) -> Result<(), Error> {
        self.answer(json!({ "ID": id.as_str(), "Size": size })).map(drop)
    }
}

#[async_trait]
impl Leadership for Recorded {
    async fn accepts_changes(&self) -> bool {
        self.exchange.result()["Leader"] == true
    }

    async fn leader(&self) -> Option<String> {
        self.exchange.result()["Location"]["Host"].as_str().map(str::to_owned)
    }
}

#[async_trait]
impl Metadata for Recorded {
    fn names(&self) -> Vec<String> {
        let params = self.exchange.params();
        let name = params["Name"].as_str().unwrap_or_default();
        let is_missing = self.exchange.error().is_some_and(|error| error.starts_with("not found: "));
        let sub = name.split_once('/').map_or("", |(_, sub)| sub);
        vec![if is_missing { "another".to_owned() } else { sub.to_owned() }]
    }

    /// A tree with the recorded value, or the recorded names, at the path of the request.
    async fn tree(&self, _: &str) -> Result<Value, Error> {
        let (params, result) = (self.exchange.params(), self.exchange.result());
        let names = |names: &Vec<Value>| {
            let names: BTreeMap<String, Value> = names.iter().map(|it| (text(it), json!(0))).collect();
            json!(names)
        };
        let found = result["Nodes"].as_array().map(names).or_else(|| result.get("Value").cloned());
        let path = params["Path"].as_str().unwrap_or_default();
        let parts = path.split('/').filter(|it| !matches!(*it, "" | "."));
        let Some(found) = found.filter(|it| !it.is_null()) else { return Ok(json!({})) };
        let within =
            |below, part: &str| if part.starts_with('[') { json!([below]) } else { json!({ part: below }) };
        Ok(parts.rev().fold(found, within))
    }
}

#[async_trait]
impl Updatable for Recorded {
    fn names(&self) -> Vec<String> {
        Metadata::names(self)
    }

    async fn tree(&self, name: &str) -> Result<(Value, Option<String>), Error> {
        let (params, result) = (self.exchange.params(), self.exchange.result());
        let version = match (self.exchange.error(), result.get("Cas")) {
            (Some("readonly"), _) => None,
            (Some(_), _) => Some("another".to_owned()),
            (None, Some(version)) => Some(text(version)),
            (None, None) => Some(text(&params["Cas"])),
        };
        let tree = match result.get("Original") {
            Some(tree) => tree.clone(),
            None => Metadata::tree(self, name).await?,
        };
        Ok((tree, version))
    }

    async fn store(&self, _: &str, proposed: &Value, version: &str) -> Result<bool, Error> {
        self.answer(json!({ "Proposed": proposed, "Cas": version })).map(|_| true)
    }
}
