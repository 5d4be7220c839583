//! Commits a group's spec again when its boot image has changed, if the spec has `boot.watch`. It runs on the leader.
//!
//! The instance plugin computes the digest in `Preflight.Resolve`. The result is an ordinary commit, so the rollout follows the
//! group's usual rules.

mod decision;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::Error;
use futures_util::future::join_all;
use model::plan::Wait;
use model::state::Lifecycle;
use model::{Actor, Change, GroupId, GroupSpec, GroupState, State};
use raft::Replica;
use tokio::sync::watch;

use super::shared::Assessments;
use crate::plugins::Plugins;
use decision::{ACTOR, BootImage, Decision, Step};

/// A check of an unchanged image costs the plugin one `stat` or one small request for each file.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Each check takes a connection to its plugin.
const MAX_CONCURRENT_CHECKS: usize = 128;

/// The variable with this prefix and a group's name lists the digests that were rolled back. The group's history is too short to
/// remember them.
const VARIABLE_PREFIX: &str = "infrakit.rolled-back-images/";

/// What this leader knows about one watched group.
#[derive(Default)]
struct Watch {
    /// The digest at the source when this leader first saw it, or when it last matched the spec.
    baseline: Option<String>,
    /// The last warning, which is not repeated.
    warning: Option<String>,
}

/// How the watch changes the state. A commit passes the same checks as an operator's.
pub(crate) trait Commits: Sync {
    fn store(&self, by: Actor, change: Change) -> impl Future<Output = Result<(), Error>> + Send;

    /// Fails with a conflict if the group has changed since `base`.
    fn commit_spec(
        &self,
        by: Actor,
        base: &GroupState,
        spec: &GroupSpec,
        note: String,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

pub(crate) struct ImageWatch<C> {
    pub(crate) commits: C,
    pub(crate) replica: Replica,
    pub(crate) world: Arc<Plugins>,
    pub(crate) assessments: Assessments,
    /// Why the watch of each group starts no rollout.
    pub(crate) warnings: watch::Sender<BTreeMap<GroupId, String>>,
}

impl<C: Commits> ImageWatch<C> {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self) {
        let (mut watches, mut before) = (BTreeMap::<GroupId, Watch>::new(), Arc::new(State::default()));
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let state = self.replica.published().state;
            for id in state.groups.changed_since(&before.groups) {
                if state.group(id).and_then(|it| BootImage::of(&it.spec)).is_some_and(|it| it.is_watched) {
                    watches.entry(id.clone()).or_default();
                } else {
                    watches.remove(id);
                }
            }
            self.remove_unused_variables(&state).await;
            for batch in Vec::from_iter(&mut watches).chunks_mut(MAX_CONCURRENT_CHECKS) {
                join_all(batch.iter_mut().map(|(id, watch)| self.check_and_log(id, watch))).await;
            }
            let warnings = watches.iter().filter_map(|(id, it)| Some((id.clone(), it.warning.clone()?)));
            self.warnings.send_replace(warnings.collect());
            before = state;
        }
    }

    async fn check_and_log(&self, id: &GroupId, watch: &mut Watch) {
        let warning = self.check_image(id, watch).await.unwrap_or_else(|error| {
            Some(
                [error.what, error.cause]
                    .into_iter()
                    .filter(|it| !it.is_empty())
                    .collect::<Vec<_>>()
                    .join(": "),
            )
        });
        if let Some(why) = warning.as_ref().filter(|_| warning != watch.warning) {
            tracing::warn!(group = %id, why, "cannot roll out a new boot image automatically");
        }
        watch.warning = warning;
    }

    /// Returns why the image at the source is not rolled out, if that needs attention.
    async fn check_image(&self, id: &GroupId, watch: &mut Watch) -> Result<Option<String>, Error> {
        let state = self.replica.published().state;
        let Some(group) = state.group(id).filter(|it| it.lifecycle == Lifecycle::Managed) else {
            return Ok(None);
        };
        let Some(current) = BootImage::of(&group.spec).filter(|it| it.is_watched) else { return Ok(None) };
        let history: Vec<Step> = group.revisions.values().map(Step::of).collect();
        let rolled_back = self.record_rollbacks(&state, id, &history).await?;

        let mut spec = current.unpinned(&group.spec);
        if let Some(rejection) = self.world.resolve_references(&mut spec).await {
            return Ok(Some(rejection.message));
        }
        let Some(found) = BootImage::of(&spec).and_then(|it| it.digest) else {
            return Ok(Some(format!(
                "plugin `{}` is not running, or reports no digest for the boot image",
                spec.template.instance.plugin
            )));
        };
        let has_seen_change = *watch.baseline.get_or_insert_with(|| found.clone()) != found;
        let held =
            |why: &str| Ok(Some(format!("the image {found} {why}; to use it, apply the group's spec")));
        match decision::decide(&found, current.digest.as_deref(), &history, &rolled_back, has_seen_change) {
            Decision::UpToDate => {}
            Decision::RolledBack => return held("was rolled back"),
            Decision::Flapping => return held("keeps alternating with another image at its source"),
            Decision::PossiblyStale => {
                return held("was used by an earlier revision, and may be an outdated copy");
            }
            Decision::RollOut if self.must_not_commit(group) => return Ok(None),
            Decision::RollOut => {
                if !self.commit_image(group, &spec, &found).await? {
                    return Ok(None);
                }
            }
        }
        watch.baseline = Some(found);
        Ok(None)
    }

    /// The digests that were rolled back. New ones are stored before anything is decided.
    async fn record_rollbacks(
        &self,
        state: &State,
        id: &GroupId,
        history: &[Step],
    ) -> Result<Vec<String>, Error> {
        let key = format!("{VARIABLE_PREFIX}{id}");
        let stored = state.variables.get(&key).map_or("", |it| &*it.value);
        let digests = decision::rolled_back(stored, history);
        let value = digests.join(" ");
        if value != stored {
            let change = if value.is_empty() {
                Change::RemoveVariable { key }
            } else {
                Change::SetVariable { key, value }
            };
            self.commits.store(Actor(ACTOR.to_owned()), change).await?;
        }
        Ok(digests)
    }

    async fn remove_unused_variables(&self, state: &State) {
        let keys = state.variables.range(VARIABLE_PREFIX.to_owned()..).map(|(key, _)| key);
        let groups: Vec<&str> = keys.map_while(|key| key.strip_prefix(VARIABLE_PREFIX)).collect();
        for group in groups.into_iter().filter(|it| state.group(&(*it).into()).is_none()) {
            let change = Change::RemoveVariable { key: format!("{VARIABLE_PREFIX}{group}") };
            if let Err(error) = self.commits.store(Actor(ACTOR.to_owned()), change).await {
                tracing::debug!(
                    group,
                    error = error.what,
                    "cannot remove the list of rolled-back images yet"
                );
            }
        }
    }

    /// Whether a commit would end something that only an operator may end: a pause, a pending prune, or the hold of a restored group.
    /// A rollout that failures have paused may be replaced by a corrected image.
    fn must_not_commit(&self, group: &GroupState) -> bool {
        let (id, state) = (&group.spec.id, self.replica.published().state);
        let is_pruned = state.prunes.values().any(|it| it.keys.contains(&model::ObjectKey::group(id)));
        // The hold shows only after a listing.
        let is_newer = |it: &Wait| matches!(it, Wait::NewerThanBackup { .. });
        let seen = self.assessments.of(id).filter(|it| !it.observed.views.is_empty());
        group.version().is_paused
            || is_pruned
            || group.is_restored && seen.is_none_or(|it| it.plan.waits.iter().any(is_newer))
    }

    /// The plugins may take seconds, and a resize or a pause in that time must not be undone. The next check tries again.
    async fn commit_image(&self, group: &GroupState, spec: &GroupSpec, digest: &str) -> Result<bool, Error> {
        match self
            .commits
            .commit_spec(Actor(ACTOR.to_owned()), group, spec, format!("the boot image changed to {digest}"))
            .await
        {
            Err(error) if error.code == api::Code::Conflict => return Ok(false),
            other => other?,
        };
        tracing::info!(group = %spec.id, digest, "the boot image has changed; starting a rollout");
        Ok(true)
    }
}
