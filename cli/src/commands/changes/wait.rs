//! `infrakit wait`.

use std::path::PathBuf;

use api::{Client, proto as pb};
use clap::Args;
use cluster_ops::login::endpoint;
use cluster_ops::spec::update::client_of;
use model::ObjectKey;
use model::objects::cluster::is_cluster;

use super::deadline::Deadline;
use super::declared::Named;
use super::wait_group::{wait_for, wait_for_rollout};
use super::wait_object::{self, follow};
use super::{names, summaries};
use crate::commands::{client, duration};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct WaitArgs {
    /// Groups (web), objects (ingress/web), or a kind followed by names (group web api)
    #[arg(value_name = "OBJECT", required_unless_present_any = ["file", "all"])]
    names: Vec<String>,
    /// Wait for everything that this spec file or directory declares (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Also read the subdirectories of a directory
    #[arg(short = 'R', long, requires = "file")]
    recursive: bool,
    /// Wait for every object that exists now; a kind, such as `groups`, selects only its objects
    #[arg(long, conflicts_with = "file")]
    all: bool,
    /// What to wait for: converged, create, delete, or condition=TYPE[=false] with a type such as Healthy
    #[arg(long = "for", value_name = "GOAL", default_value = "converged", value_parser = Goal::parse)]
    goal: Goal,
    /// How long to wait for all objects together before exiting with code 3; 0 checks once
    #[arg(long, default_value = "10m", value_name = "TIME")]
    timeout: String,
    #[command(flatten)]
    reading: Reading,
}

#[derive(Clone)]
enum Goal {
    Converged,
    Created,
    Deleted,
    Condition(&'static str, bool),
}

/// A misspelled type would never be true, so that a wait for `false` would end immediately.
const CONDITIONS: [&str; 9] = [
    "Converged",
    "Healthy",
    "Paused",
    "Stalled",
    "Degraded",
    "Drifted",
    "DataMissing",
    "PendingPrune",
    "UnexpectedInstance",
];

impl Goal {
    fn parse(text: &str) -> Result<Self, String> {
        let text = text.to_ascii_lowercase();
        match text.strip_suffix("=true").unwrap_or(&text) {
            "converged" | "ready" | "condition=ready" | "condition=available" => Ok(Self::Converged),
            "create" => Ok(Self::Created),
            "delete" => Ok(Self::Deleted),
            other => {
                let rest = other
                    .strip_prefix("condition=")
                    .ok_or("use converged, create, delete or condition=TYPE[=false]")?;
                let (name, status) = rest.strip_suffix("=false").map_or((rest, true), |it| (it, false));
                let known = CONDITIONS.into_iter().find(|it| it.eq_ignore_ascii_case(name));
                known
                    .map(|it| Self::Condition(it, status))
                    .ok_or_else(|| format!("the types are {}", CONDITIONS.join(", ")))
            }
        }
    }

    async fn reach(
        &self,
        client: &Client,
        key: &ObjectKey,
        deadline: Deadline,
    ) -> Result<&'static str, Failure> {
        let name = &key.path();
        match *self {
            Self::Converged if key.as_group().is_some() => {
                wait_for_rollout(client, &key.name, deadline).await.map(|()| "converged")
            }
            Self::Converged => until_converged(client, key, deadline).await.map(|()| "converged"),
            Self::Created => follow(client, name, deadline, |it| Ok(it.is_some())).await.map(|()| "exists"),
            Self::Deleted => follow(client, name, deadline, |it| Ok(it.is_none())).await.map(|()| "deleted"),
            Self::Condition("Healthy", _) if key.as_group().is_none() => {
                Err(Failure::usage(format!("{name} has no condition Healthy, which only groups have"))
                    .remedy("use --for=converged"))
            }
            Self::Condition(kind, status) => {
                let is_met = |object: Option<&pb::Object>| {
                    let object = object.ok_or_else(|| {
                        Failure::new(format!("{name} does not exist")).exit(report::NOT_FOUND)
                    })?;
                    // Most conditions are listed only while they are true.
                    let found = object
                        .conditions
                        .iter()
                        .find(|it| it.r#type == kind)
                        .map_or("False", |it| &it.status);
                    Ok(found == if status { "True" } else { "False" })
                };
                follow(client, name, deadline, is_met).await.map(|()| "condition met")
            }
        }
    }
}

pub(crate) async fn run(args: WaitArgs, global: &Global) -> Result<u8, Failure> {
    let deadline = Deadline::from(duration(&args.timeout)?);
    let declared = Named::of(args.file).recursive(args.recursive).read(&args.reading).await?;
    let client = match declared.cluster()? {
        Some(file) => client_of(&file.name, global.host()).await?,
        None => client(global).await?,
    };
    let mut keys = names::keys(&client, &args.names).await?;
    let kind = match &args.names[..] {
        [word] if args.all || summaries::find(&client, &keys[0]).await?.is_none() => names::kind(word),
        _ => None,
    };
    if kind.is_some() != args.all && !keys.is_empty() {
        return Err(Failure::usage(
            "a kind without an object name needs --all, and --all cannot be used with object names",
        )
        .remedy("for example, run `infrakit wait groups --all` or `infrakit wait group/web`"));
    }
    keys.retain(|_| !args.all);
    keys.extend(declared.keys());
    // A cluster has converged when its pools and resources have.
    let cluster =
        keys.iter().find(|it| is_cluster(it) && matches!(args.goal, Goal::Converged)).map(ObjectKey::path);
    if args.all || cluster.is_some() {
        let is_part =
            |it: &pb::Object| cluster.as_ref().is_none_or(|name| it.apply_set == *name && it.name != *name);
        for object in summaries::all(&client, kind.map(|it| it.as_str())).await?.into_iter().filter(is_part) {
            keys.push(names::key(&object.name)?);
        }
    }
    if keys.is_empty() && !matches!(args.goal, Goal::Deleted) {
        return Err(Failure::new("there are no objects to wait for")
            .remedy("apply them first")
            .exit(report::NOT_FOUND));
    }
    let mut lines = Vec::new();
    for key in &keys {
        lines.push(format!("{}: {}", key.path(), args.goal.reach(&client, key, deadline).await?));
    }
    if let Some(name) = cluster.as_ref().and_then(|it| it.strip_prefix("cluster/")) {
        endpoint::renew_after_rollout(name).await;
    }
    output::done(global.output, &lines.join("\n")).map(|()| 0)
}

/// Follows an object of any kind until it has converged at its current revision or a later one.
pub(crate) async fn until_converged(
    client: &Client,
    key: &ObjectKey,
    deadline: impl Into<Deadline>,
) -> Result<(), Failure> {
    let object = summaries::one(client, key).await?;
    match key.as_group() {
        _ if object.state == "Converged" => Ok(()),
        Some(id) => wait_for(client, id.as_str(), object.revision, deadline).await,
        None => wait_object::until_converged(client, &object.name, object.revision, deadline).await,
    }
}
