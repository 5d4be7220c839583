//! The calls of the ECS API.

use cloud::json::{items, strings, text};
use cloud::paging::{self, array};
use cloud::tags::{Codec, TagMap};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, Settings, async_trait,
    refused,
};
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;

use crate::properties::InstanceProperties;

const MAX_USER_DATA: usize = 32 << 10;
/// Escaping `:` also avoids `http://` and `acs:`, which ECS refuses.
const TAG: Codec =
    Codec { allows: |c| c.is_alphanumeric() || "-_./~".contains(c), escape: '~', max_length: 128 };
const TAGS: TagMap = TagMap { keys: TAG, values: TAG, max_count: 20, padding: None };

pub(crate) const DIALECT: Dialect = Dialect {
    throttled: &["Throttling", "Throttling.User", "Throttling.Api"],
    quota: &[
        "QuotaExceed.ElasticQuota",
        "QuotaExceed.PostPaidInstance",
        "QuotaExceed.AfterpayInstance",
        "QuotaExceed.SpotInstance",
    ],
    capacity: &["OperationDenied.NoStock", "Zone.NotOnSale", "InvalidVSwitchId.IpNotEnough"],
    conflict: &[
        "IdempotentParameterMismatch",
        "IdempotentProcessing",
        "IncorrectInstanceStatus",
        "IncorrectInstanceStatus.Initializing",
        "Operation.Conflict",
    ],
    signed_out: &[
        "InvalidAccessKeyId.NotFound",
        "InvalidAccessKeyId.Inactive",
        "SignatureDoesNotMatch",
        "InvalidSecurityToken.Expired",
    ],
    ..Dialect::new(|reply| Some((reply.body["Code"].as_str()?.to_owned(), text(&reply.body["Message"]))))
};

pub(crate) struct Ecs {
    pub(crate) api: Api,
    pub(crate) settings: Settings,
}

/// Adds a document as query parameters: `A.B` for a field, and `A.1` for an element.
fn flattened(request: Request, name: &str, value: &Value) -> Request {
    let inner = |part: &str| if name.is_empty() { part.to_owned() } else { format!("{name}.{part}") };
    match value {
        Value::Null => request,
        Value::Object(fields) => {
            fields.iter().fold(request, |it, (key, value)| flattened(it, &inner(key), value))
        }
        Value::Array(all) => all
            .iter()
            .zip(1..)
            .fold(request, |it, (value, at): (_, u32)| flattened(it, &inner(&at.to_string()), value)),
        Value::String(text) if text.is_empty() => request,
        Value::String(text) => request.query(name, text),
        other => request.query(name, other),
    }
}

fn tag_list(tags: &Tags) -> Result<Vec<Value>, Error> {
    if let Some(key) = tags.keys().find(|it| it.starts_with("aliyun")) {
        return Err(refused(
            &format!("Tags.{key}"),
            "ECS reserves keys that begin with `aliyun`",
            "rename the tag",
        ));
    }
    Ok(TAGS.encode(tags)?.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect())
}

fn name(order: &Order, properties: &InstanceProperties) -> String {
    order.name(properties.arguments.instance_name.as_deref().unwrap_or_default())
}

fn machine(instance: Value) -> Machine {
    let stored = items(&instance["Tags"]["Tag"])
        .iter()
        .map(|it| (text(&it["TagKey"]), text(&it["TagValue"])))
        .collect();
    let private = strings(&instance["VpcAttributes"]["PrivateIpAddress"]["IpAddress"]);
    Machine {
        id: text(&instance["InstanceId"]),
        tags: TAGS.decode(&stored),
        phase: match text(&instance["Status"]).as_str() {
            "Pending" | "Starting" => Phase::Starting,
            "Running" => Phase::Running,
            "Stopping" => Phase::Stopping,
            "Stopped" => Phase::Stopped,
            other => Phase::Unknown(other.into()),
        },
        addresses: [
            private,
            strings(&instance["PublicIpAddress"]["IpAddress"]),
            vec![text(&instance["EipAddress"]["IpAddress"])],
        ]
        .concat(),
        zone: text(&instance["ZoneId"]),
        details: json!({
            "Name": instance["InstanceName"], "InstanceType": instance["InstanceType"], "Status": instance["Status"],
            "Created": instance["CreationTime"], "Spot": text(&instance["SpotStrategy"]).starts_with("Spot"),
        }),
        raw: Value::Null,
    }
}

impl Ecs {
    async fn call(&self, action: &str, parameters: &Value) -> Result<Value, Error> {
        let request = Request::post("/")
            .named(action)
            .header("x-acs-action", action)
            .header("x-acs-version", "2014-05-26");
        let mut parameters = parameters.clone();
        // Once it is escaped, user data can be too long for a URL.
        let request = match parameters["UserData"].take() {
            Value::String(data) => request.form(&[("UserData", data)]),
            _ => request,
        };
        let request = flattened(request, "", &parameters);
        let request = if action.starts_with("Describe") || action.starts_with("Get") {
            request.reading()
        } else {
            request
        };
        self.api.json(request).await
    }

    async fn describe(&self, mut filter: Value) -> Result<Vec<Machine>, Error> {
        (filter["RegionId"], filter["MaxResults"]) = (json!(self.settings.require("region")?), json!(100));
        paging::by_marker(|marker| {
            let mut parameters = filter.clone();
            parameters["NextToken"] = json!(marker);
            async move {
                let page = self.call("DescribeInstances", &parameters).await?;
                Ok((
                    array(&page, "/Instances/Instance")?.into_iter().map(machine).collect(),
                    Some(text(&page["NextToken"])),
                ))
            }
        })
        .await
    }

    fn creation(&self, order: &Order) -> Result<Value, Error> {
        let properties: InstanceProperties = order.properties()?;
        let (arguments, region, name) =
            (&properties.arguments, self.settings.get("region"), name(order, &properties));
        if let Some(own) =
            region.as_ref().filter(|own| arguments.region_id.as_ref().is_some_and(|it| it != *own))
        {
            return Err(refused(
                "CreateInstanceArgs.RegionId",
                format!("this plugin serves the region {own}"),
                "start another plugin for this one",
            ));
        }
        let mut all = json!(arguments);
        for (key, value) in [
            ("RegionId", json!(region)),
            ("ClientToken", json!(order.uuid())),
            ("HostName", json!(arguments.host_name.as_ref().unwrap_or(&name))),
            ("InstanceName", json!(name)),
            (
                "PrivateIpAddress",
                json!(order.address().map(|it| it.to_string()).or(arguments.private_ip_address.clone())),
            ),
            (
                "UserData",
                json!(order.user_data_base64(
                    "CreateInstanceArgs.UserData",
                    &arguments.user_data,
                    MAX_USER_DATA
                )?),
            ),
            (
                "Tag",
                json!(tag_list(&properties.tags.clone().into_iter().chain(order.tags.clone()).collect())?),
            ),
        ] {
            all[key] = value;
        }
        Ok(all)
    }
}

#[async_trait]
impl Provider for Ecs {
    fn check(&self, order: &Order) -> Result<(), Error> {
        self.creation(order).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        Created::complete(
            &self.call("RunInstances", &self.creation(order)?).await?["InstanceIdSets"]["InstanceIdSet"][0],
        )
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let found = self.describe(json!({"InstanceName": name(order, &order.properties()?)})).await?;
        Ok(found.into_iter().find(|it| it.has_token(&order.token)))
    }

    /// A filter by tag would serve at most 1,000 instances.
    async fn list(&self) -> Result<Vec<Machine>, Error> {
        self.describe(json!({})).await
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(self
            .describe(json!({"InstanceIds": json!([id]).to_string()}))
            .await?
            .into_iter()
            .find(|it| it.id == id))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        TAGS.encode(&machine.tags_with(added))?;
        let region = self.settings.require("region")?;
        let parameters = json!({"RegionId": region, "ResourceType": "instance", "ResourceId": [machine.id], "Tag": tag_list(added)?});
        if added.is_empty() { Ok(()) } else { self.call("TagResources", &parameters).await.map(drop) }
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        self.call("DeleteInstance", &json!({"InstanceId": machine.id, "Force": true}))
            .await
            .map(|_| Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let parameters =
            json!({"InstanceId": machine.id, "ForceStop": (change == Power::Restart).then_some(true)});
        self.call(change.named("StartInstance", "StopInstance", "RebootInstance"), &parameters)
            .await
            .map(drop)
    }

    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        let reply = self
            .call(
                "GetInstanceConsoleOutput",
                &json!({"RegionId": self.settings.require("region")?, "InstanceId": machine.id}),
            )
            .await?;
        data_encoding::BASE64_MIME
            .decode(text(&reply["ConsoleOutput"]).as_bytes())
            .map_err(|_| Error::internal("the console output is not base64"))
    }
}
