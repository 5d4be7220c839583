//! Follows each new instance in the shared listing until it runs. EC2 can accept an instance, and terminate it minutes later.

use std::collections::BTreeMap;
use std::sync::Arc;

use cloud::listing::Instances;
use serde_json::Value;
use spi::{Call, Creation, Error, InstanceSpec};
use tokio::time::Instant;
use types::InstanceId;

use super::launch::Offering;
use super::listing::{has_ended, id_of, is_released, state_of};
use super::{Ec2, InstanceType, Job, Launch};
use crate::account::token;
use crate::errors::Failure;

impl Ec2 {
    /// For callers that cannot poll. They get the ID as soon as EC2 has accepted the instance.
    pub(super) async fn provision(
        self: &Arc<Self>,
        kind: InstanceType,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Result<InstanceId, Error> {
        let instance = self.launch(kind, spec, call).await?;
        self.record(&instance, &Default::default());
        if has_ended(&instance) { Err(Failure::of_launch(&instance).error) } else { Ok(id_of(&instance)) }
    }

    pub(super) async fn begin_creation(
        self: &Arc<Self>,
        kind: InstanceType,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Result<Creation, Error> {
        let key = kind.key(&token(spec, call));
        if self.creations.get(&key).is_none() {
            let launch = Launch::read(&spec.properties)?;
            let instance = self.launch(kind, spec, call).await?;
            self.record(&instance, &Default::default());
            let job = Job {
                key: key.clone(),
                id: id_of(&instance),
                since: Instant::now(),
                offerings: Offering::names_for(kind, &launch, &instance),
                state: Creation::Pending(id_of(&instance)),
            };
            let state = self.outcome(&job, &instance).unwrap_or_else(|| job.state.clone());
            self.creations.insert(&key, Job { state, ..job });
        }
        self.poll_creation(&key)
    }

    pub(super) fn poll_creation(self: &Arc<Self>, key: &str) -> Result<Creation, Error> {
        let interrupted = || Error::unsure("the creation was interrupted; the managers will resume it");
        let state = self.creations.get(key).ok_or_else(interrupted)?.state;
        if matches!(state, Creation::Pending(_)) {
            self.list_soon();
        }
        Ok(state)
    }

    pub(super) fn pending_creations(&self) -> Vec<Job> {
        self.creations.values().into_iter().filter(|it| matches!(it.state, Creation::Pending(_))).collect()
    }

    /// Ends the creations that a listing decides. `found` has EC2's replies to requests that were sent after `began`.
    pub(super) fn settle_creations(
        &self,
        pending: Vec<Job>,
        began: Instant,
        found: &BTreeMap<InstanceId, Value>,
        listed: &Instances,
    ) {
        for job in pending {
            let outcome = match found.get(&job.id) {
                Some(instance) => self.outcome(&job, instance),
                None if listed.contains_key(&job.id) || began < job.since + self.account.freshness.lag => {
                    None
                }
                None => Some(Creation::Failed(Error::internal(format!(
                    "EC2 accepted {}, but does not list it; if the instance exists, raise the option `listing-lag`",
                    job.id
                )))),
            };
            if let Some(state) = outcome {
                self.creations.insert(&job.key.clone(), Job { state, ..job });
            }
        }
    }

    /// None while the creation is pending.
    fn outcome(&self, job: &Job, instance: &Value) -> Option<Creation> {
        if !is_released(instance) {
            // Only an instance that has run can be stopped.
            let has_run = ["running", "stopping", "stopped"].contains(&state_of(instance));
            return has_run.then(|| Creation::Done(job.id.clone()));
        }
        let failure = Failure::of_launch(instance);
        tracing::warn!(error = %failure.error, "cannot create the instance");
        Some(Creation::Failed(match &job.offerings {
            Some((tried, all)) if failure.error.shortage().is_some() => {
                self.refusals.record_late(tried, job.since.elapsed() * all.len() as u32);
                self.after_shortage(failure, tried, all)
            }
            _ => failure.error,
        }))
    }
}
