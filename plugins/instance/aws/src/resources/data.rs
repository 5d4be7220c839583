//! Log groups, DynamoDB tables and SQS queues. Their names get a prefix, because these services list tags only for one resource at
//! a time.

use async_trait::async_trait;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use spi::Error;
use types::RunStatus;
use types::tags::Tags;

use super::definition::{Definition, Resource, Service, Step, Uniqueness, add_tags, if_found};
use crate::account::Account;
use crate::errors::Failure;
use crate::tags;
use crate::wire::{items, text};

const PREFIX: &str = "infrakit-";

pub(super) static TYPES: &[Definition] = &[
    Definition {
        subtype: "cloudwatchlogs-loggroup",
        create: "logs:CreateLogGroup",
        uniqueness: Uniqueness::Name("logGroupName", "ResourceAlreadyExistsException"),
        steps: &[Step {
            property: "PutRetentionPolicyInput",
            operation: "logs:PutRetentionPolicy",
            target: "logGroupName",
        }],
        holds_data: true,
        service: &LogGroups,
    },
    Definition {
        subtype: "dynamodb-table",
        create: "dynamodb:CreateTable",
        uniqueness: Uniqueness::Name("TableName", "ResourceInUseException"),
        steps: &[],
        holds_data: true,
        service: &Tables,
    },
    Definition {
        subtype: "sqs-queue",
        create: "sqs:CreateQueue",
        uniqueness: Uniqueness::Name("QueueName", "QueueNameExists"),
        steps: &[],
        holds_data: true,
        service: &Queues,
    },
];

fn add_prefix(name: &mut Value) {
    *name = format!("{PREFIX}{}", text(name).strip_prefix(PREFIX).unwrap_or(text(name))).into();
}

fn add_to_map(map: &mut Value, tags: &Tags) {
    tags.iter().for_each(|(key, value)| map[key] = value.clone().into());
}

/// Describes each listed item, and leaves out those that were deleted in between.
async fn each<F>(all: Vec<Value>, describe: impl Fn(Value) -> F) -> Result<Vec<Resource>, Error>
where
    F: Future<Output = Result<Option<Resource>, Error>>,
{
    Ok(try_join_all(all.into_iter().map(describe)).await?.into_iter().flatten().collect())
}

struct LogGroups;

fn log_group_arn(group: &Value) -> &str {
    text(&group["arn"]).trim_end_matches(":*")
}

#[async_trait]
impl Service for LogGroups {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_prefix(&mut input["logGroupName"]);
        add_to_map(&mut input["tags"], tags);
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let input = json!({"logGroupNamePrefix": PREFIX});
        let all = account
            .api
            .pages("logs:DescribeLogGroups", input, "logGroups", ("nextToken", "nextToken"))
            .await?;
        each(all, |group| async move {
            let found = if_found(
                account
                    .api
                    .call("logs:ListTagsForResource", json!({"resourceArn": log_group_arn(&group)}))
                    .await,
            )?;
            let id = text(&group["logGroupName"]).to_owned();
            Ok(found.map(|it| Resource {
                id,
                tags: tags::read(&it["tags"]),
                properties: group,
                status: RunStatus::Running,
            }))
        })
        .await
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        let response = account.api.call("logs:DescribeLogGroups", json!({"logGroupNamePrefix": id})).await?;
        let group = items(&response["logGroups"]).iter().find(|it| it["logGroupName"] == id);
        let group = group.ok_or_else(|| Error::not_found(format!("there is no log group `{id}`")))?;
        account
            .api
            .call("logs:TagResource", json!({"resourceArn": log_group_arn(group), "tags": tags}))
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        account.api.call("logs:DeleteLogGroup", json!({"logGroupName": id})).await.map(drop)
    }
}

struct Tables;

#[async_trait]
impl Service for Tables {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_prefix(&mut input["TableName"]);
        add_tags(&mut input["Tags"], tags, None);
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let (api, pages) = (&account.api, ("ExclusiveStartTableName", "LastEvaluatedTableName"));
        let mut names = api.pages("dynamodb:ListTables", json!({}), "TableNames", pages).await?;
        names.retain(|it| text(it).starts_with(PREFIX));
        each(names, |name| async move {
            let Some(found) = if_found(api.call("dynamodb:DescribeTable", json!({"TableName": name})).await)?
            else {
                return Ok(None);
            };
            let table = &found["Table"];
            // A table has no tags to read until it is created, and a plugin must not list it without them.
            if ["CREATING", "DELETING"].contains(&text(&table["TableStatus"])) {
                return Ok(None);
            }
            let input = json!({"ResourceArn": table["TableArn"]});
            let tags =
                api.pages("dynamodb:ListTagsOfResource", input, "Tags", ("NextToken", "NextToken")).await?;
            Ok(Some(Resource {
                id: text(&name).into(),
                tags: tags::read(&tags.into()),
                properties: table.clone(),
                status: RunStatus::Running,
            }))
        })
        .await
    }

    /// The list lacks a table that is being created.
    async fn tags_of(&self, account: &Account, id: &str) -> Result<Tags, Failure> {
        let found = account.api.call("dynamodb:DescribeTable", json!({"TableName": id})).await?;
        let (input, pages) = (json!({"ResourceArn": found["Table"]["TableArn"]}), ("NextToken", "NextToken"));
        Ok(tags::read(&account.api.pages("dynamodb:ListTagsOfResource", input, "Tags", pages).await?.into()))
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        let found = account.api.call("dynamodb:DescribeTable", json!({"TableName": id})).await?;
        account
            .api
            .call(
                "dynamodb:TagResource",
                json!({"ResourceArn": found["Table"]["TableArn"], "Tags": tags::list(tags)}),
            )
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        account.api.call("dynamodb:DeleteTable", json!({"TableName": id})).await.map(drop)
    }
}

struct Queues;

async fn queue_url(account: &Account, name: &str) -> Result<Value, Failure> {
    Ok(account.api.call("sqs:GetQueueUrl", json!({"QueueName": name})).await?["QueueUrl"].clone())
}

#[async_trait]
impl Service for Queues {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_prefix(&mut input["QueueName"]);
        if input["Attributes"]["FifoQueue"] == "true" && !text(&input["QueueName"]).ends_with(".fifo") {
            input["QueueName"] = format!("{}.fifo", text(&input["QueueName"])).into();
        }
        add_to_map(&mut input["tags"], tags);
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        // Without `MaxResults`, SQS cuts the list and sends no token.
        let input = json!({"QueueNamePrefix": PREFIX, "MaxResults": 1000});
        let urls =
            account.api.pages("sqs:ListQueues", input, "QueueUrls", ("NextToken", "NextToken")).await?;
        each(urls, |url| async move {
            let id = text(&url).rsplit('/').next().unwrap_or_default().to_owned();
            let properties = json!({"QueueUrl": url});
            let found = if_found(account.api.call("sqs:ListQueueTags", properties.clone()).await)?;
            Ok(found.map(|it| Resource {
                id,
                tags: tags::read(&it["Tags"]),
                properties,
                status: RunStatus::Running,
            }))
        })
        .await
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        account
            .api
            .call("sqs:TagQueue", json!({"QueueUrl": queue_url(account, id).await?, "Tags": tags}))
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        account
            .api
            .call("sqs:DeleteQueue", json!({"QueueUrl": queue_url(account, id).await?}))
            .await
            .map(drop)
    }
}
