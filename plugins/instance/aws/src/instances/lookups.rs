//! Asks AWS about what the properties name, so that a mistake is refused at plan time.

use futures_util::future::join_all;
use serde_json::{Value, json};
use spi::{Call, Class, Error, InstanceSpec};
use types::Opaque;

use super::launch::Offering;
use super::{Ec2, InstanceType, Launch};
use crate::errors::Failure;
use crate::images::ImageLookup;
use crate::shapes::{none_of, problem};
use crate::wire::{items, text};

/// EC2's own notation for an image that an SSM parameter names.
const SSM_PREFIX: &str = "resolve:ssm:";
/// EC2's own limit for one interface. It refuses a longer list.
const MAX_SECURITY_GROUPS: usize = 16;

/// Why a check did not pass.
enum CheckError {
    /// AWS objects to the properties, the credentials or the permissions.
    Refused(Error),
    /// AWS gave no answer, which says nothing about the properties.
    Unknown(Error),
}

impl From<CheckError> for Error {
    fn from((CheckError::Refused(error) | CheckError::Unknown(error)): CheckError) -> Self {
        error
    }
}

/// Turns an objection of AWS into a problem of one property.
fn objection(failure: Failure, path: &str, remedy: &str) -> CheckError {
    if failure.is_invalid() {
        CheckError::Refused(Error::in_properties("aws", vec![problem(path, failure.error.message, remedy)]))
    } else if failure.is_denied() || failure.is_unauthenticated() {
        CheckError::Refused(Error::internal(failure.error.message))
    } else if failure.error.class == Class::InvalidSpec {
        CheckError::Refused(failure.error)
    } else {
        CheckError::Unknown(failure.error)
    }
}

fn refusal<T>(result: Result<T, CheckError>) -> Option<Error> {
    match result.err()? {
        CheckError::Refused(error) => Some(error),
        CheckError::Unknown(error) => {
            tracing::warn!(%error, "cannot check the properties with AWS");
            None
        }
    }
}

impl Ec2 {
    /// Replaces `resolve:ssm:PARAMETER` or `resolve:newest:OWNER/PATTERN` with the current AMI.
    pub(crate) async fn resolve_image(&self, properties: &Opaque) -> Result<Opaque, Error> {
        // Properties that cannot be read without their secrets are left to the validation.
        let Ok(launch) = Launch::read(properties) else { return Ok(properties.clone()) };
        let (reference, path) = (text(&launch.input["ImageId"]), format!("{}.ImageId", launch.path));
        let image = match (reference.strip_prefix(SSM_PREFIX), ImageLookup::parse(reference)) {
            (Some(name), _) => self.image_in_parameter(name, &path).await?,
            (None, Some(lookup)) => self.newest_image(&lookup, &path).await?,
            (None, None) => return Ok(properties.clone()),
        };
        let written = launch.input["ImageId"].to_string();
        let replaced = properties.as_json().replace(&written, &image.to_string());
        // The reference may be written with escapes.
        let rewritten =
            || serde_json::from_str::<Value>(properties.as_json()).unwrap_or_default().to_string();
        Ok(Opaque::from_json(if replaced == properties.as_json() {
            rewritten().replace(&written, &image.to_string())
        } else {
            replaced
        }))
    }

    async fn image_in_parameter(&self, name: &str, path: &str) -> Result<Value, Error> {
        let response = self.account.api.call("ssm:GetParameter", json!({"Name": name})).await;
        let response = response
            .map_err(|it| objection(it, path, "check the name of the SSM parameter, and the region"))?;
        let image = &response["Parameter"]["Value"];
        if !text(image).starts_with("ami-") {
            none_of(vec![problem(
                path,
                "the value of the SSM parameter is not the ID of an AMI",
                "name another parameter",
            )])?;
        }
        Ok(image.clone())
    }

    async fn newest_image(&self, lookup: &ImageLookup, path: &str) -> Result<Value, Error> {
        let remedy = "check the owner, the pattern and the plugin's region";
        let found = lookup.newest(&self.account.api).await.map_err(|it| objection(it, path, remedy))?;
        found.map(|it| it["ImageId"].clone()).ok_or_else(|| {
            let what = format!("{} has no available image `{}`", lookup.owner, lookup.name);
            Error::in_properties("aws", vec![problem(path, what, remedy)])
        })
    }

    /// Describes one thing by its ID. `fields` are the request's list of IDs and the response's list.
    async fn look_up(
        &self,
        operation: &'static str,
        fields: (&str, &str),
        id: &str,
        path: &str,
    ) -> Result<Value, CheckError> {
        let remedy = "check the spelling, and the plugin's region and account";
        let fetch = async {
            let response = self.account.api.call(operation, json!({fields.0: [id]})).await;
            let found =
                items(&response.map_err(|it| objection(it, path, remedy))?[fields.1]).first().cloned();
            // EC2 still describes an image for a while after its withdrawal.
            let found = found.filter(|it| !matches!(text(&it["ImageState"]), "deregistered" | "disabled"));
            found.ok_or_else(|| {
                CheckError::Refused(Error::in_properties(
                    "aws",
                    vec![problem(path, format!("`{id}` does not exist"), remedy)],
                ))
            })
        };
        let is_in_catalog = matches!(operation, "ec2:DescribeImages" | "ec2:DescribeInstanceTypes");
        let memo = if is_in_catalog { &self.catalog } else { &self.lookups };
        memo.get_or_fetch(&format!("{operation} {id}"), fetch).await
    }

    pub(super) async fn subnet(&self, id: &str) -> Result<Value, Error> {
        self.look_up("ec2:DescribeSubnets", ("SubnetIds", "SubnetSet"), id, "Subnets")
            .await
            .map_err(Error::from)
    }

    pub(super) async fn validate(&self, kind: InstanceType, properties: &Opaque) -> Result<(), Error> {
        let launch = Launch::read(properties)?;
        // Missing credentials are reported once, and not for each lookup.
        self.account.api.sessions.current().await?;
        let mut problems = Vec::new();
        for key in launch
            .tags
            .keys()
            .filter(|key| self.account.namespace.get(*key).is_some_and(|it| *it != launch.tags[*key]))
        {
            problems.push(problem(
                &format!("Tags.{key}"),
                "the plugin's option `namespace` sets this tag to a different value",
                "remove the tag",
            ));
        }
        let in_request = |field: &str| format!("{}.{field}", launch.path);
        let groups = [&launch.input["SecurityGroupIds"], &launch.input["NetworkInterfaces"][0]["Groups"]];
        let image = launch.input["ImageId"].as_str().filter(|it| !it.starts_with(SSM_PREFIX));
        let named: [(_, _, String, Vec<&str>); 5] = [
            (
                "ec2:DescribeImages",
                ("ImageIds", "ImagesSet"),
                in_request("ImageId"),
                image.into_iter().collect(),
            ),
            (
                "ec2:DescribeInstanceTypes",
                ("InstanceTypes", "InstanceTypeSet"),
                launch.instance_types_path.clone(),
                launch.instance_types.iter().map(String::as_str).collect(),
            ),
            (
                "ec2:DescribeSubnets",
                ("SubnetIds", "SubnetSet"),
                launch.subnets_path.clone(),
                launch.subnets.iter().map(String::as_str).collect(),
            ),
            (
                "ec2:DescribeKeyPairs",
                ("KeyNames", "KeySet"),
                in_request("KeyName"),
                launch.input["KeyName"].as_str().into_iter().collect(),
            ),
            (
                "ec2:DescribeSecurityGroups",
                ("GroupIds", "SecurityGroupInfo"),
                in_request("SecurityGroupIds"),
                groups.into_iter().flat_map(items).map(text).take(MAX_SECURITY_GROUPS).collect(),
            ),
        ];
        let mut lookups = Vec::new();
        for (operation, fields, path, ids) in &named {
            lookups.extend(
                ids.iter()
                    .filter(|id| !id.is_empty())
                    .map(|id| self.look_up(operation, *fields, id, path))
                    .collect::<Vec<_>>(),
            );
        }
        let results = join_all(lookups).await;
        for error in results.into_iter().filter_map(refusal) {
            if error.class != Class::InvalidSpec {
                return Err(error);
            }
            problems.extend(error.problems);
        }
        none_of(problems)?;
        let result = self.lookups.get_or_fetch(properties.as_json(), self.dry_run(kind, &launch)).await;
        refusal(result).map_or(Ok(()), Err)
    }

    /// Checks the permissions, and the remaining fields as far as EC2 does.
    async fn dry_run(&self, kind: InstanceType, launch: &Launch) -> Result<Value, CheckError> {
        let spec = InstanceSpec {
            properties: Opaque::null(),
            tags: Default::default(),
            init: String::new(),
            logical_id: None,
            attachments: Vec::new(),
        };
        let tags = self.instance_tags(kind, launch, &spec, &Call::default());
        let offering = Offering::all(kind, launch, launch.subnets.first().map(String::as_str)).remove(0);
        let mut input = offering.request(launch, &spec, &tags).map_err(CheckError::Refused)?;
        input["DryRun"] = true.into();
        match self.account.api.call("ec2:RunInstances", input).await {
            // The address belongs to the member that is to be replaced, and a shortage may pass.
            Err(it) if it.code == "DryRunOperation" || it.code == "InvalidIPAddress.InUse" => Ok(Value::Null),
            Err(it) if it.error.shortage().is_some_and(|it| it != spi::Shortage::Throttled) => {
                Ok(Value::Null)
            }
            Err(it) => Err(objection(it, launch.path, "correct the field that AWS names")),
            Ok(_) => Err(CheckError::Refused(Error::internal(
                "the endpoint ignored DryRun and may have created an instance; it is not compatible with EC2",
            ))),
        }
    }
}
