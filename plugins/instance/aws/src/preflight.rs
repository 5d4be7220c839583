//! The checks before a commit, and those of `infrakit doctor`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::{Value, json};
use spi::{Error, Finding, InstanceSpec, Preflight};
use tokio::time::{Instant, timeout_at};
use types::Opaque;

use crate::errors::ALLOW;
use crate::instances::{Ec2, InstanceType};
use crate::wire::text;

const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(4);
const TRY_AGAIN: &str = "run `infrakit doctor` again";

pub(crate) struct Checks {
    pub(crate) ec2: Arc<Ec2>,
    pub(crate) serves_instances: bool,
}

#[async_trait]
impl Preflight for Checks {
    async fn resolve(&self, subtype: &str, properties: &Opaque) -> Result<Opaque, Error> {
        match InstanceType::named(subtype) {
            Some(_) => self.ec2.resolve_image(properties).await,
            None => Ok(properties.clone()),
        }
    }

    async fn check(&self, subtype: &str, spec: &InstanceSpec) -> Result<(), Error> {
        InstanceType::named(subtype).map_or(Ok(()), |kind| self.ec2.check_prepared(kind, spec))
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        Ok(match self.findings().await {
            Ok(findings) => findings,
            Err(error) if error.shortage().is_some() => vec![Finding::bad(error.message, TRY_AGAIN)],
            Err(error) => {
                let (what, remedy) = error
                    .message
                    .rsplit_once("; ")
                    .unwrap_or((&error.message, "check the plugin's access to AWS"));
                vec![Finding::bad(what, remedy)]
            }
        })
    }
}

impl Checks {
    async fn findings(&self) -> Result<Vec<Finding>, Error> {
        let api = &self.ec2.account.api;
        let until = Instant::now() + DIAGNOSIS_TIMEOUT;
        let sign_in = async {
            Ok((api.sessions.current().await?.region, api.call("sts:GetCallerIdentity", json!({})).await?))
        };
        let late = |_| {
            Err(Error::internal(
                "finding the credentials and signing in to AWS did not succeed within four seconds",
            ))
        };
        let (region, identity) = timeout_at(until, sign_in).await.unwrap_or_else(late)?;
        let mut findings =
            vec![Finding::good(format!("signed in as {} in region {region}", text(&identity["Arn"])))];
        if self.serves_instances {
            let unfinished =
                |_| vec![Finding::bad("AWS is slow, so not all permissions were checked", TRY_AGAIN)];
            findings.extend(timeout_at(until, self.probe_permissions()).await.unwrap_or_else(unfinished));
        }
        findings.extend(
            api.denied
                .values()
                .iter()
                .map(|it| Finding::bad(format!("the permission {it} is missing"), ALLOW)),
        );
        Ok(findings)
    }

    /// Makes dry runs, whose denials the client remembers. Returns the other problems.
    async fn probe_permissions(&self) -> Vec<Finding> {
        let api = &self.ec2.account.api;
        let dry_run = |operation, mut input: Value| async move {
            input["DryRun"] = true.into();
            let until = Instant::now() + 3 * DIAGNOSIS_TIMEOUT;
            api.call_until(operation, &input, until).await.is_err_and(|it| it.code == "DryRunOperation")
        };
        let reads = [
            "ec2:DescribeInstances",
            "ec2:DescribeImages",
            "ec2:DescribeInstanceTypes",
            "ec2:DescribeKeyPairs",
            "ec2:DescribeSecurityGroups",
            "ec2:DescribeSubnets",
            "ec2:DescribeVolumes",
        ];
        // A service that ignores `DryRun` would send megabytes.
        let input = |it| {
            if it == "ec2:DescribeInstanceTypes" { json!({"InstanceTypes": ["t3.micro"]}) } else { json!({}) }
        };
        let (_, member, queue) = tokio::join!(
            join_all(reads.map(|it| dry_run(it, input(it)))),
            self.ec2.any_member(),
            self.ec2.check_queue()
        );
        // A policy may allow changes only by tag, so they are tried on a member. The first changes nothing even if a service ignores
        // `DryRun`, and guards the others.
        if let Some((id, (key, value))) = member
            && dry_run("ec2:CreateTags", json!({"Resources": [id], "Tags": [{"Key": key, "Value": value}]}))
                .await
        {
            let changes =
                ["ec2:TerminateInstances", "ec2:StartInstances", "ec2:StopInstances", "ec2:RebootInstances"];
            let console = dry_run("ec2:GetConsoleOutput", json!({"InstanceId": id}));
            tokio::join!(join_all(changes.map(|it| dry_run(it, json!({"InstanceIds": [id]})))), console);
        }
        let unread = |it: Error| {
            Finding::bad(
                format!("cannot read the interruption queue: {it}"),
                "check the option interruption-queue",
            )
        };
        queue.err().map(unread).into_iter().collect()
    }
}
