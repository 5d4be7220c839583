//! `infrakit scale`.

use api::{Client, proto as pb};
use clap::Args;
use cluster_ops::spec::declared::Declared;
use model::ObjectKey;
use model::draft::Yaml;

use super::apply::{finish, finish_commit, send};
use super::edit::warn_if_generated;
use super::names::{joined, key};
use super::request::{self, DryRun, Wait};
use super::{planned, summaries};
use crate::commands::{client, request_id};
use crate::global::Global;
use crate::report::{self, Failure};

#[derive(Args)]
#[command(override_usage = "infrakit scale [OPTIONS] <OBJECT> <SIZE>")]
pub(crate) struct ScaleArgs {
    /// A group (web, group/web or group web) or an object of kind pool (pool/disks), followed by the new size
    #[arg(required = true, value_name = "OBJECT SIZE")]
    words: Vec<String>,
    /// The new size, instead of the argument SIZE
    #[arg(long, alias = "size", value_name = "SIZE")]
    replicas: Option<u32>,
    /// Confirm that members which hold volumes may be removed
    #[arg(long)]
    allow_data_loss: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    wait: Wait,
}

pub(crate) async fn run(
    ScaleArgs { mut words, replicas, allow_data_loss, dry_run, wait }: ScaleArgs,
    global: &Global,
) -> Result<u8, Failure> {
    wait.timeout()?;
    let size = replicas.or_else(|| words.pop()?.parse().ok());
    let (Some(size), [first] | [first, _]) = (size, &words[..]) else {
        return Err(Failure::usage("expected one group and its new size")
            .remedy("for example, run `infrakit scale web 5`"));
    };
    let (key, client) = (key(&joined(first, words.get(1).map(String::as_str))?)?, client(global).await?);
    warn_if_generated(&summaries::one(&client, &key).await?);
    if let Some(name) = key.as_group().filter(|_| !dry_run.is_set()) {
        return group(&client, name.as_str(), size, allow_data_loss, &wait, global).await;
    }
    let (revision, declared) = resized(&client, &key, size).await?;
    let request = pb::ApplyObjectsRequest { allow_data_loss, ..declared.request(false, Some(revision)) };
    if !dry_run.is_set() {
        return finish(&client, &send(&client, &declared, &request).await?, &wait, global).await;
    }
    let plan = request::plan(&client, &request).await?;
    let mut groups = plan.groups.iter().flat_map(|it| &it.planned);
    groups.clone().flat_map(|it| &it.warnings).for_each(|it| report::warn(it));
    planned::print(&plan, global)?;
    Ok(if groups.any(|it| it.refused) { report::CONFLICT } else { 0 })
}

pub(crate) async fn group(
    client: &Client,
    name: &str,
    size: u32,
    allow_data_loss: bool,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    wait.timeout()?;
    let request = pb::ScaleRequest {
        request_id: request_id(),
        group: name.to_owned(),
        size,
        if_revision: None,
        allow_data_loss,
    };
    let reply = client.call(async |c| c.groups().scale(request.clone()).await).await?;
    finish_commit(client, reply, wait, global).await
}

/// The current revision of an object, and its spec with the new size.
async fn resized(client: &Client, key: &ObjectKey, size: u32) -> Result<(u64, Declared), Failure> {
    let (name, (revision, mut spec)) = (key.path(), summaries::spec(client, key).await?);
    match (key.kind.as_str(), spec["properties"].as_object_mut()) {
        ("group", Some(fields)) if fields["Allocation"].get("LogicalIDs").is_none() => {
            fields["Allocation"]["Size"] = size.into()
        }
        ("pool", Some(fields)) => {
            let written = fields.keys().find(|it| it.eq_ignore_ascii_case("count")).cloned();
            fields.insert(written.unwrap_or_else(|| "count".to_owned()), size.into());
        }
        _ => {
            return Err(Failure::new(format!("{name} cannot be scaled, because its spec has no size"))
                .remedy("change its spec file, and run `infrakit apply`; nothing was changed")
                .exit(report::CONFLICT));
        }
    }
    let declared = Declared::in_texts(&[(name, format!("{spec:#}").into_bytes())], Yaml::Unsaid);
    Ok((revision, declared.map_err(|it| it.remedy("choose another size; nothing was changed"))?))
}
