//! Applies the stored cluster with each stage of Kubernetes' keys in turn. The pools' rollouts do the rest.

use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};
use model::objects::cluster::{KeyStage, Requirement};

use crate::console;
use crate::exit;
use crate::failure::Failure;
use crate::login::endpoint::renew_after_rollout;
use crate::managers::requests::{self, request_id, set_secret};
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn request_for(applied: &ClusterFile, stage: Option<KeyStage>) -> pb::ApplyObjectsRequest {
    let spec = pb::ObjectSpec {
        name: applied.apply_set(),
        properties: applied.properties.to_string(),
        ..Default::default()
    };
    let inputs = pb::ClusterInputs { key_stage: stage.map(|it| it.0), ..Default::default() };
    pb::ApplyObjectsRequest { objects: vec![spec], cluster_inputs: Some(inputs), ..Default::default() }
}

/// Applying the stored file must not undo a size that was set by hand, or replace a machine.
fn check_in_place(plan: &pb::ObjectsPlan) -> Result<(), Failure> {
    let mut planned = plan.groups.iter().flat_map(|it| &it.planned);
    let is_in_place = |it: &pb::Planned| !it.refused && it.actions.iter().all(|it| it.verb == "drain-update");
    let Some(other) = planned.find(|it| !is_in_place(it)) else { return Ok(()) };
    Err(Failure::new(format!("group `{}` differs from the cluster's file, or is changing", other.group))
        .cause(other.summary.clone())
        .remedy("run `infrakit apply FILE --wait` first, and then this command again")
        .exit(exit::REFUSED))
}

/// Refuses a cluster that could not begin, and names the downtime to which the user consents.
pub(super) async fn preview(client: &Client, applied: &ClusterFile) -> Result<(), Failure> {
    if !applied.cluster.key_stage().is_rotating() {
        check_in_place(&requests::plan(client, &request_for(applied, None)).await?)?;
    }
    for id in &applied.cluster.groups {
        let group = diagnosis::reads::group(client, id.as_str()).await?;
        if group.desired == 1 || !group.volumes.is_empty() {
            console::warn(&format!(
                "this means downtime for what runs on only one machine of `{id}`, or has its data there"
            ));
        }
    }
    Ok(())
}

pub(super) async fn rotate(
    client: &Client,
    name: &str,
    last: KeyStage,
    deadline: Instant,
) -> Result<(), Failure> {
    for (secret, value) in builtin::new_kubernetes_keys(name, last.newest())? {
        match set_secret(client, secret, value.into_bytes()).await {
            // An earlier run has stored it.
            Err(error) if error.code == Code::Conflict => {}
            result => result?,
        }
    }
    let current = stored(client, name).await?.0.cluster.key_stage();
    // The current stage is repeated, because a pool may have rolled back from it.
    let first = if current.end() == last { current } else { current.next() };
    for stage in (first.0..=last.0).map(KeyStage) {
        let mut steps = console::steps();
        let (applied, revision) = stored(client, name).await?;
        apply(client, &applied, revision, stage).await?;
        while let Some(why) = unfinished(client, &applied).await? {
            if Instant::now() > deadline {
                let what = format!("the machines have not finished {stage}");
                return Err(Failure::new(what).cause(why).exit(exit::DEADLINE));
            }
            steps.explains(&stage.to_string(), &why);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        steps.done(&format!("every machine has finished {stage}"));
        renew_after_rollout(name).await;
    }
    Ok(())
}

async fn apply(
    client: &Client,
    applied: &ClusterFile,
    revision: u64,
    stage: KeyStage,
) -> Result<(), Failure> {
    let mut request =
        pb::ApplyObjectsRequest { if_revision: Some(revision), ..request_for(applied, Some(stage)) };
    let plan = requests::plan(client, &request).await?;
    if plan.groups.iter().all(|it| it.fields.is_empty()) {
        return Ok(());
    }
    check_in_place(&plan)?;
    request.note = stage.to_string();
    request.confirm.push(Requirement::Downtime.code().to_owned());
    request.commit.get_or_insert_default().request_id = request_id();
    requests::apply(client, &request).await?;
    Ok(())
}

/// What the stage waits for. Fails if a rollout has stopped.
async fn unfinished(client: &Client, applied: &ClusterFile) -> Result<Option<String>, Failure> {
    let status = match client.status().await {
        Ok(status) if status.outage.is_none() => status,
        Err(error) if error.code != Code::Unavailable => return Err(error.into()),
        _ => return Ok(Some("the managers have no leader".to_owned())),
    };
    let is_pool = |group: &&pb::Group| applied.cluster.groups.iter().any(|it| it.as_str() == group.id);
    let pools = Vec::from_iter(status.groups.iter().filter(is_pool));
    let has_stopped = |it: &&&pb::Group| ["Paused", "RolledBack", "Failed"].contains(&it.phase.as_str());
    if let Some(pb::Group { id, summary, .. }) = pools.iter().find(has_stopped) {
        return Err(Failure::new(format!("the rollout of group `{id}` has stopped")).cause(summary.clone()).remedy(format!(
            "the other machines keep working; see `infrakit why {id}`, correct the cause, run `infrakit rollout resume {id}`, and then this command again"
        )));
    }
    Ok(pools.iter().find(|it| !it.converged).map(|it| format!("{}: {}", it.id, it.summary)))
}
