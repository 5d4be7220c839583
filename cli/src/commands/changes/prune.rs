//! Apply sets: the groups that one directory or pipeline declares, of which those that it no longer declares can be pruned.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{Client, proto as pb};
use clap::Args;
use diagnosis::reads;

use super::deletion;
use super::names::key;
use crate::output::counted;
use crate::report::{self, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(super) struct ApplySet {
    /// Record the objects as members of this apply set: a name for objects that you apply together, which --prune needs
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    applyset: Option<String>,
    /// Also delete every group or other object of the --applyset that the files no longer declare; the managers
    /// do that once the applied specs are ready, and `plan` only lists them
    #[arg(long, requires = "applyset")]
    pub(super) prune: bool,
}

impl ApplySet {
    /// Empty if none was given.
    pub(super) fn name(&self) -> String {
        self.applyset.clone().unwrap_or_default()
    }
}

pub(super) fn items(plan: &Option<pb::PrunePlan>) -> &[pb::PrunedObject] {
    plan.as_ref().map_or(&[], |it| &it.items)
}

pub(super) fn group_name(pruned: &pb::PrunedObject) -> Option<&str> {
    pruned.name.strip_prefix("group/")
}

pub(super) fn object_names(pruned: &[pb::PrunedObject]) -> Vec<&str> {
    pruned.iter().filter(|it| group_name(it).is_none()).map(|it| it.name.as_str()).collect()
}

pub(super) async fn confirm(request: &pb::ApplyObjectsRequest, yes: bool) -> Result<(), Failure> {
    let describe = |it: &pb::PrunedObject| match group_name(it) {
        Some(name) => format!("`{name}` ({})", counted(it.instances, "instance")),
        None if it.data_loss.is_empty() => it.name.clone(),
        None => format!("{} (with the data of {})", it.name, it.data_loss.join(", ")),
    };
    let names = Vec::from_iter(items(&request.if_pruned).iter().filter(|it| !it.is_renamed).map(describe));
    let effect = format!("Pruning destroys {}", names.join(", "));
    crate::commands::confirm(yes || names.is_empty(), &effect, &request.apply_set).await
}

/// Waits until the prune is no longer pending. Returns what the managers are deleting, which lacks what was applied again.
pub(super) async fn until_begun(
    client: &Client,
    pruned: &[pb::PrunedObject],
    timeout: Duration,
) -> Result<Vec<pb::PrunedObject>, Failure> {
    let (began, names) = (Instant::now(), BTreeSet::from_iter(pruned.iter().map(|it| &it.name)));
    let (is_ours, mut shown) =
        (|it: &pb::PendingPrune| it.names.iter().any(|it| names.contains(it)), String::new());
    while let Some(pending) = reads::prunes(client).await?.into_iter().find(is_ours) {
        if began.elapsed() > timeout {
            return Err(Failure::new(format!("the prune has not begun within {timeout:?}"))
                .cause(pending.waiting_for)
                .remedy(
                    "the prune stays pending, as `infrakit status` shows; to delete the objects without waiting, use `infrakit delete`",
                )
                .exit(report::DEADLINE));
        }
        if pending.waiting_for != shown && !pending.waiting_for.is_empty() {
            report::note(&format!("the prune waits: {}", pending.waiting_for));
            shown = pending.waiting_for;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let groups = reads::groups(client).await?.into_iter().filter(|it| it.lifecycle != "Destroying");
    let objects = reads::objects(client, "").await?.into_iter().filter(|it| it.state != "Deleting");
    let staying =
        BTreeSet::from_iter(groups.map(|it| format!("group/{}", it.id)).chain(objects.map(|it| it.name)));
    let (spared, deleted): (Vec<_>, Vec<_>) =
        pruned.iter().cloned().partition(|it| staying.contains(&it.name));
    spared.iter().for_each(|it| {
        report::warn(&format!("{} was not pruned; `infrakit events` has the reason", it.name))
    });
    Ok(deleted)
}

pub(super) async fn until_gone(
    client: &Client,
    pruned: &[pb::PrunedObject],
    timeout: Duration,
) -> Result<(), Failure> {
    let keys = pruned.iter().map(|it| key(&it.name)).collect::<Result<Vec<_>, _>>()?;
    deletion::until_gone(client, &keys, timeout).await
}
