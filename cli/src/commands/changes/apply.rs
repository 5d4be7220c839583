//! Plans and applies specs, and follows them until they have converged.

use std::time::Duration;

use api::{Client, proto as pb};
use cluster_ops::login::endpoint;
use cluster_ops::spec::declared::{Declared, Text};
use model::draft::Yaml;
use serde_json::{Value, json};

use super::declared::{Files, Submission};
use super::request::{self, Consent, Wait};
use super::saved::Out;
use super::wait_group::wait_for;
use super::{objects, planned, prune, takeovers, wait_object};
use crate::commands::{client, duration};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

async fn plan_once(
    known: Option<pb::ObjectsPlan>,
    client: &Client,
    declared: &Declared,
    asked: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsPlan, Failure> {
    match known {
        Some(plan) => Ok(plan),
        None => request::plan(client, asked).await.map_err(|error| declared.placed(error)),
    }
}

pub(super) async fn plan(files: &Files, detailed: bool, out: &Out, global: &Global) -> Result<u8, Failure> {
    out.check()?;
    let Submission { declared, asked, client, cluster, plan } = files.read(global).await?;
    let price = async { cluster.as_ref()?.file.quote().await };
    let (plan, price) = tokio::join!(plan_once(plan, &client, &declared, &asked), price);
    let mut plan = plan?;
    let groups = &mut plan.groups.get_or_insert_default().planned;
    for (planned, findings) in groups.iter_mut().zip(declared.findings()) {
        planned.warnings = planned.warnings.iter().map(|it| format!("{}: {it}", planned.group)).collect();
        planned.warnings.extend(findings.warnings);
        if !planned.not_validated.is_empty() {
            planned.warnings.extend(findings.errors);
        }
        planned.warnings.iter().for_each(|it| report::warn(it));
    }
    let is_refused = groups.iter().any(|planned| planned.refused);
    let changes = groups.iter().any(planned::has_changes)
        || plan.groups.as_ref().is_some_and(|it| !it.fields.is_empty())
        || plan.objects.iter().any(|it| !it.unchanged)
        || !takeovers::items(&plan.takeovers).is_empty()
        || !prune::items(&plan.pruned).is_empty();
    if !out.is_all() || is_refused {
        planned::print(&plan, global)?;
    }
    price.inspect(|it| report::note(it));
    if is_refused {
        return Ok(report::CONFLICT);
    }
    out.write(asked, plan, global)?;
    Ok(if detailed && changes { report::CHANGES } else { 0 })
}

pub(super) async fn commit(
    files: &Files,
    consent: Consent,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    duration(&wait.timeout)?;
    let Submission { declared, mut asked, client, cluster, plan } = files.read(global).await?;
    asked.note = consent.note;
    asked.allow_data_loss = consent.allow_data_loss;
    let mut shown = Vec::new();
    if asked.prune || cluster.is_some() {
        let plan = plan_once(plan, &client, &declared, &asked).await?;
        if cluster.is_some() {
            shown.extend(plan.objects.into_iter().flat_map(|it| it.warnings));
            shown.iter().for_each(|it| report::warn(it));
        }
        let mut actions = plan.groups.iter().flat_map(|it| &it.planned).flat_map(|it| &it.actions);
        if let Some(update) =
            cluster.as_ref().filter(|_| actions.any(|it| it.verb == "create" || it.verb == "replace"))
        {
            update.file.quote().await.inspect(|price| report::note(price));
        }
        asked.if_pruned = plan.pruned;
        prune::confirm(&asked, consent.yes).await?;
        if let Some(update) = &cluster {
            Box::pin(update.prepare(&client, &plan.needs, &mut asked, consent.yes)).await?;
        }
    }
    let mut applied = send(&client, &declared, &asked).await?;
    for object in &mut applied.objects {
        object.warnings.retain(|warning| !shown.contains(warning));
    }
    let code = finish(&client, &applied, wait, global).await?;
    if let Some(update) = cluster.filter(|_| wait.wait) {
        endpoint::renew_after_rollout(&update.file.name).await;
    }
    Ok(code)
}

/// Applies the specs of one text.
pub(crate) async fn commit_text(text: Text, wait: &Wait, global: &Global) -> Result<u8, Failure> {
    commit_declared(&Declared::in_texts(&[text], Yaml::Unsaid)?, wait, global).await
}

pub(crate) async fn commit_declared(
    declared: &Declared,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    duration(&wait.timeout)?;
    let client = client(global).await?;
    finish(&client, &send(&client, declared, &declared.request(false, None)).await?, wait, global).await
}

/// Applies the specs if each object has this revision, which is 0 for a new object. Prints only their warnings.
pub(crate) async fn commit_if_revision(
    declared: &Declared,
    client: &Client,
    revision: u64,
) -> Result<pb::ObjectsApplied, Failure> {
    send(client, declared, &declared.request(false, Some(revision))).await
}

/// Applies the specs, and prints only their warnings.
pub(crate) async fn commit_quietly(
    declared: &Declared,
    client: &Client,
    allow_data_loss: bool,
) -> Result<(), Failure> {
    let request = pb::ApplyObjectsRequest { allow_data_loss, ..declared.request(false, None) };
    send(client, declared, &request).await.map(drop)
}

pub(super) async fn send(
    client: &Client,
    declared: &Declared,
    asked: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsApplied, Failure> {
    let applied = request::apply(client, asked).await.map_err(|it| declared.placed(it))?;
    declared.findings().flat_map(|it| it.warnings).for_each(|it| report::warn(&it));
    applied.groups.iter().for_each(print_warnings);
    Ok(applied)
}

fn print_warnings(reply: &pb::CommitReply) {
    for committed in &reply.committed {
        committed.warnings.iter().for_each(|it| report::warn(&format!("{}: {it}", committed.group)));
    }
}

/// [`finish`] for a reply that has only groups.
pub(crate) async fn finish_commit(
    client: &Client,
    reply: pb::CommitReply,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    print_warnings(&reply);
    finish(client, &pb::ObjectsApplied { groups: Some(reply), ..Default::default() }, wait, global).await
}

/// Prints what was applied, and waits for it with `--wait`.
pub(crate) async fn finish(
    client: &Client,
    applied: &pb::ObjectsApplied,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let (timeout, pruned) = (duration(&wait.timeout)?, prune::items(&applied.pruned));
    if pruned.is_empty() || !wait.wait {
        print_committed(applied, pruned, "to be pruned when the applied specs are ready", global)?;
        if wait.wait {
            wait_for_groups(client, applied, timeout).await?;
        }
    } else {
        let begun = match wait_for_groups(client, applied, timeout).await {
            Ok(()) => prune::until_begun(client, pruned, timeout).await,
            Err(failure) => Err(failure),
        };
        // The commit is printed even if waiting fails.
        print_committed(applied, begun.as_deref().unwrap_or_default(), "pruned", global)?;
        let begun =
            begun.map_err(|it| Failure { what: format!("{}; nothing was pruned so far", it.what), ..it })?;
        prune::until_gone(client, &begun, timeout).await?;
    }
    // Objects come last. One that has dropped a resource converges only when the old users of that resource are gone.
    for it in applied.objects.iter().filter(|_| wait.wait) {
        wait_object::until_converged(client, &it.name, it.revision, timeout).await?;
        report::note(&format!("{}: converged", it.name));
    }
    Ok(0)
}

async fn wait_for_groups(
    client: &Client,
    applied: &pb::ObjectsApplied,
    timeout: Duration,
) -> Result<(), Failure> {
    for it in applied.groups.iter().flat_map(|it| &it.committed) {
        if let Err(failure) = wait_for(client, &it.group, it.revision, timeout).await {
            if failure.exit == report::DEADLINE {
                wait_object::note_open_resources(client, &applied.objects).await;
            }
            return Err(failure);
        }
    }
    Ok(())
}

fn print_committed(
    applied: &pb::ObjectsApplied,
    all_pruned: &[pb::PrunedObject],
    fate: &str,
    global: &Global,
) -> Result<(), Failure> {
    let (groups, objects) = (applied.groups.as_ref().map_or(&[][..], |it| &it.committed), &applied.objects);
    let (pruned_objects, pruned) =
        (prune::object_names(all_pruned), Vec::from_iter(all_pruned.iter().filter_map(prune::group_name)));
    let items: Vec<Value> = groups
        .iter()
        .map(|it| {
            json!({
                "group": it.group,
                "revision": it.revision,
                "replaced": it.replaced,
                "unchanged": it.unchanged,
                "plan": it.plan,
                "waits": it.waits,
            })
        })
        .collect();
    let all = json!({
        "items": items,
        "pruned": pruned,
        "objects": objects::as_json(objects),
        "prunedObjects": pruned_objects,
        "takeovers": takeovers::items(&applied.takeovers),
    });
    if output::object(global.output, "Committed", all)? {
        return Ok(());
    }
    takeovers::print(&applied.takeovers)?;
    objects::print(objects, &[])?;
    for it in groups {
        let effect = planned::effect(&it.plan, "no member changes");
        output::line(&match it.replaced {
            _ if it.unchanged => format!("{}: unchanged", it.group),
            Some(before) if before == it.revision => format!("{}: resized ({effect})", it.group),
            _ => format!("{}: applied revision {} ({effect})", it.group, it.revision),
        })?;
        if !it.waits.is_empty() {
            report::note(&format!("{} starts later ({})", it.group, it.waits));
        }
    }
    all_pruned.iter().try_for_each(|it| {
        let name = it.name.strip_prefix("group/").unwrap_or(&it.name);
        output::line(&format!("{name}: {}", if it.is_renamed { "renamed" } else { fate }))
    })
}
