//! IAM roles and instance profiles. They are created below one path, because IAM lists tags only for one resource at a time.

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

pub(super) static TYPES: &[Definition] = &[
    Definition {
        subtype: "iam-role",
        create: "iam:CreateRole",
        uniqueness: Uniqueness::Name("RoleName", "EntityAlreadyExists"),
        steps: &[Step {
            property: "PutRolePolicyInputs",
            operation: "iam:PutRolePolicy",
            target: "RoleName",
        }],
        holds_data: false,
        service: &Roles,
    },
    Definition {
        subtype: "iam-instanceprofile",
        create: "iam:CreateInstanceProfile",
        uniqueness: Uniqueness::Name("InstanceProfileName", "EntityAlreadyExists"),
        steps: &[Step {
            property: "AddRoleToInstanceProfileInput",
            operation: "iam:AddRoleToInstanceProfile",
            target: "InstanceProfileName",
        }],
        holds_data: false,
        service: &InstanceProfiles,
    },
];

fn place(account: &Account, input: &mut Value) {
    let path = account.iam_path.as_str();
    let below = text(&input["Path"]).trim_start_matches(path).trim_start_matches('/');
    input["Path"] = format!("{path}{below}").into();
}

/// The name at the end of an ARN, or the name itself.
fn name_of(arn: &str) -> &str {
    arn.rsplit('/').next().unwrap_or(arn)
}

/// `fields` are the list in the response, the name of a resource, and its ID.
async fn list(
    account: &Account,
    (list, get): (&'static str, &'static str),
    fields: [&str; 3],
) -> Result<Vec<Resource>, Error> {
    let [items, name, id] = fields;
    let mut all =
        account.api.pages(list, json!({"PathPrefix": account.iam_path}), items, ("Marker", "Marker")).await?;
    // Some emulators ignore `PathPrefix`.
    all.retain(|it| text(&it["Path"]).starts_with(&account.iam_path));
    let with_tags = |it: Value| async move {
        let found = if_found(account.api.call(get, json!({name: it[name]})).await)?;
        let resource = |found: Value| Resource {
            id: text(&it[id]).into(),
            tags: tags::read(&found[items.trim_end_matches('s')]["Tags"]),
            properties: it,
            status: RunStatus::Running,
        };
        Ok::<_, Error>(found.map(resource))
    };
    Ok(try_join_all(all.into_iter().map(with_tags)).await?.into_iter().flatten().collect())
}

/// The ID of a role is its ARN.
struct Roles;

#[async_trait]
impl Service for Roles {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_tags(&mut input["Tags"], tags, None);
    }

    fn apply_options(&self, account: &Account, input: &mut Value) {
        place(account, input);
    }

    fn complete_step(&self, input: &mut Value, number: usize) {
        if input.get("PolicyName").is_none() {
            input["PolicyName"] = format!("policy-{number}").into();
        }
    }

    fn created_id<'a>(&self, response: &'a Value) -> Option<&'a str> {
        Some(text(&response["Role"]["Arn"]))
    }

    fn name_of<'a>(&self, id: &'a str) -> &'a str {
        name_of(id)
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        list(account, ("iam:ListRoles", "iam:GetRole"), ["Roles", "RoleName", "Arn"]).await
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        account
            .api
            .call("iam:TagRole", json!({"RoleName": name_of(id), "Tags": tags::list(tags)}))
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        let role = json!({"RoleName": name_of(id)});
        let policies = account.api.call("iam:ListRolePolicies", role.clone()).await?;
        // A role that an instance profile holds cannot be deleted, and must not be left without its policies.
        let profiles = account.api.call("iam:ListInstanceProfilesForRole", role.clone()).await?;
        if let Some(profile) = items(&profiles["InstanceProfiles"]).first() {
            return Err(Error::internal(format!(
                "cannot delete the role {id}, because it is in the instance profile {}; destroy the instance profile first",
                text(&profile["InstanceProfileName"])
            ))
            .into());
        }
        for policy in items(&policies["PolicyNames"]) {
            account
                .api
                .call("iam:DeleteRolePolicy", json!({"RoleName": name_of(id), "PolicyName": policy}))
                .await?;
        }
        match account.api.call("iam:DeleteRole", role.clone()).await {
            Err(failure) if failure.code == "DeleteConflict" => {}
            result => return result.map(drop),
        }
        // Tools such as Systems Manager attach policies to every role. Only then does the deletion need these permissions.
        let attached = account.api.call("iam:ListAttachedRolePolicies", role.clone()).await?;
        for policy in items(&attached["AttachedPolicies"]) {
            let input = json!({"RoleName": name_of(id), "PolicyArn": policy["PolicyArn"]});
            account.api.call("iam:DetachRolePolicy", input).await?;
        }
        account.api.call("iam:DeleteRole", role).await.map(drop)
    }
}

struct InstanceProfiles;

#[async_trait]
impl Service for InstanceProfiles {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        add_tags(&mut input["Tags"], tags, None);
    }

    fn apply_options(&self, account: &Account, input: &mut Value) {
        place(account, input);
    }

    fn complete_step(&self, input: &mut Value, _: usize) {
        input.get_mut("RoleName").into_iter().for_each(|it| *it = name_of(text(it)).into());
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let fields = ["InstanceProfiles", "InstanceProfileName", "InstanceProfileName"];
        list(account, ("iam:ListInstanceProfiles", "iam:GetInstanceProfile"), fields).await
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        account
            .api
            .call("iam:TagInstanceProfile", json!({"InstanceProfileName": id, "Tags": tags::list(tags)}))
            .await
            .map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        let profile = account.api.call("iam:GetInstanceProfile", json!({"InstanceProfileName": id})).await?;
        for role in items(&profile["InstanceProfile"]["Roles"]) {
            account
                .api
                .call(
                    "iam:RemoveRoleFromInstanceProfile",
                    json!({"InstanceProfileName": id, "RoleName": role["RoleName"]}),
                )
                .await?;
        }
        account.api.call("iam:DeleteInstanceProfile", json!({"InstanceProfileName": id})).await.map(drop)
    }
}
