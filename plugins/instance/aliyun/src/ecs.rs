//! The calls of the ECS API.

use cloud::json::{items, strings, text};
use cloud::paging::{self, array};
use cloud::tags::{Codec, TagMap};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, Settings, async_trait,
    refused,
};
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};
use types::tags::{self, Tags};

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

/// The codes with which a dry run denies that something exists, each with its field and the action that lists the valid values.
const UNKNOWN_REFERENCES: [(&str, &str, &str); 6] = [
    ("InvalidImageId.NotFound", "ImageId", "DescribeImages"),
    ("InvalidInstanceType.NotFound", "InstanceType", "DescribeInstanceTypes"),
    ("InvalidInstanceType.ValueNotSupported", "InstanceType", "DescribeInstanceTypes"),
    ("InvalidZoneId.NotFound", "ZoneId", "DescribeZones"),
    ("InvalidVSwitchId.NotFound", "VSwitchId", "DescribeVSwitches"),
    ("InvalidSecurityGroupId.NotFound", "SecurityGroupId", "DescribeSecurityGroups"),
];

pub(crate) struct Ecs {
    pub(crate) api: Api,
    pub(crate) settings: Settings,
    pub(crate) namespace: Tags,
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

fn tags_of(resource: &Value) -> Tags {
    let stored =
        items(&resource["Tags"]["Tag"]).iter().map(|it| (text(&it["TagKey"]), text(&it["TagValue"])));
    TAGS.decode(&stored.collect())
}

fn lock_reasons(machine: &Machine) -> Vec<String> {
    items(&machine.raw["OperationLocks"]["LockReason"]).iter().map(|it| text(&it["LockReason"])).collect()
}

fn machine(instance: Value) -> Machine {
    let private = strings(&instance["VpcAttributes"]["PrivateIpAddress"]["IpAddress"]);
    Machine {
        id: text(&instance["InstanceId"]),
        tags: tags_of(&instance),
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
        raw: instance,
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
        let request =
            if action.starts_with("Describe") || action.starts_with("Get") || parameters["DryRun"] == true {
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

    /// A policy for a release before 0.5.0 lacks the actions for disks. Skipping them could lose data, so a denial names its remedy.
    async fn disk_call(&self, action: &str, parameters: &Value) -> Result<Value, Error> {
        match self.call(action, parameters).await {
            Err(error) if error.message.contains("[Forbidden") => Err(Error::internal(format!(
                "{error}; add ecs:DescribeDisks and ecs:ModifyDiskAttribute to the plugin's RAM policy, \
                 so that it can delete an instance without the disks that were attached later"
            ))),
            result => result,
        }
    }

    /// Keeps ECS from releasing the disks that were attached later. `RunInstances` gave the instance's own disks its tags.
    async fn protect_foreign_disks(&self, machine: &Machine) -> Result<(), Error> {
        let region = self.settings.require("region")?;
        // An instance has at most 64 data disks.
        let filter =
            json!({"RegionId": region, "InstanceId": machine.id, "DiskType": "data", "MaxResults": 100});
        for disk in array(&self.disk_call("DescribeDisks", &filter).await?, "/Disks/Disk")? {
            let is_own = tags_of(&disk).get(tags::INTENT).is_some_and(|it| machine.has_token(it));
            // Local and ephemeral disks cannot outlive their instance.
            if is_own || disk["Portable"] == false || !text(&disk["Category"]).starts_with("cloud") {
                continue;
            }
            let id = text(&disk["DiskId"]);
            if lock_reasons(machine).iter().any(|it| it == "security") {
                return Err(Error::internal(format!(
                    "`{}` has a security lock, so ECS would release the disk `{id}` with it; ask Alibaba Cloud to lift the lock",
                    machine.id
                )));
            }
            if disk["DeleteWithInstance"] == true {
                self.disk_call("ModifyDiskAttribute", &json!({"DiskId": id, "DeleteWithInstance": false}))
                    .await?;
            }
        }
        Ok(())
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
                "remove this field, or start another plugin with --set region=REGION",
            ));
        }
        let mut all = json!(arguments);
        for (key, value) in [
            ("RegionId", json!(region)),
            ("ClientToken", json!(order.uuid(&self.settings.get("namespace").unwrap_or_default()))),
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

    /// Uses a dry run, because `DescribeImages` omits some usable images. A dry run also reports success as an error.
    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let mut parameters = self.creation(order)?;
        (parameters["DryRun"], parameters["PrivateIpAddress"]) = (json!(true), Value::Null);
        let Err(error) = self.call("RunInstances", &parameters).await else { return Ok(()) };
        let has_code = |code: &str| error.message.contains(&format!("[{code}]"));
        match UNKNOWN_REFERENCES.iter().find(|it| has_code(it.0)) {
            Some((code, field, action)) => Err(refused(
                &format!("CreateInstanceArgs.{field}"),
                format!("ECS does not offer `{}` in this region [{code}]", text(&parameters[*field])),
                &format!("see `aliyun ecs {action}`"),
            )),
            None if has_code("DryRunOperation") => Ok(()),
            None => Err(error),
        }
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        // A release before 0.5.0, whose client tokens did not depend on the namespace, may have begun this creation.
        if !self.namespace.is_empty()
            && let Some(earlier) = self.find(order).await?
        {
            return Ok(Created::with_steps(earlier.id));
        }
        Created::complete(
            &self.call("RunInstances", &self.creation(order)?).await?["InstanceIdSets"]["InstanceIdSet"][0],
        )
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let found = self.describe(json!({"InstanceName": name(order, &order.properties()?)})).await?;
        Ok(found
            .into_iter()
            .find(|it| it.has_token(&order.token) && kit::tags::has_all(&it.tags, &self.namespace)))
    }

    /// A new instance passes through `Stopped`, and ECS does not say why one stays there. The reply to a start tells the two apart.
    async fn outcome(&self, _: &Order, id: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine else { return Ok(Progress::Done) };
        if machine.phase != Phase::Stopped {
            return Ok(Progress::Pending);
        }
        if let Some(reason) = lock_reasons(machine).first() {
            let message = format!("ECS has locked the new instance `{id}` with the reason `{reason}`");
            return Ok(Progress::Failed(Error::internal(message)));
        }
        match self.power(machine, Power::Start).await {
            Err(error) if matches!(error.shortage(), Some(Shortage::Capacity | Shortage::Quota)) => {
                Ok(Progress::Failed(error))
            }
            Err(error) if error.class != Class::Conflict => Err(error),
            _ => Ok(Progress::Pending),
        }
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
        self.protect_foreign_disks(machine).await?;
        match self.call("DeleteInstance", &json!({"InstanceId": machine.id, "Force": true})).await {
            // An instance that is being deleted has no status of its own.
            Err(error) if error.class == Class::Conflict && machine.phase == Phase::Stopping => {
                Ok(Progress::Pending)
            }
            result => result.map(|_| Progress::Pending),
        }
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
