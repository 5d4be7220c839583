//! The checks that decide a plugin's class: repeated, overlapping, late and fenced calls.

use std::collections::BTreeSet;
use std::time::Duration;

use types::{InstanceId, tags};

use super::{Bench, has};
use crate::call::{Call, Epoch, since_boot};
use crate::interface::instance::Instances;

const OVERLAPPING_CALLS: usize = 4;

impl<P: Instances> Bench<P> {
    pub(super) async fn is_listed_in_time(&self) -> Result<bool, String> {
        let id = self.make(&self.spec(&[("class", "yes")])).await?;
        let listed = has(&id)(&self.list_until(&[("class", "yes")], has(&id)).await?);
        self.destroy(&id).await?;
        Ok(listed)
    }

    /// Whether a call that must be rejected has created nothing.
    async fn is_refused(&self, mark: &str, call: Call) -> Result<(), String> {
        let made = self.plugin.provision(&self.spec(&[("refused", mark)]), &call).await;
        let there = self.list_settled(&[("refused", mark)]).await?;
        for found in &there {
            self.destroy(&found.id).await?;
        }
        match made {
            Ok(id) => Err(format!(
                "the plugin accepted the call and created {id}, but it must reject a Provision call that \
                 is late or comes from a former leader"
            )),
            Err(error) if !error.class.is_refusal() => Err(format!(
                "the plugin must reject this Provision call, but its error means that an instance may \
                     have been created: {error}"
            )),
            Err(_) if !there.is_empty() => {
                Err("the plugin rejected the call but created an instance anyway".into())
            }
            Err(_) => Ok(()),
        }
    }

    pub(super) async fn the_deposed_are_refused(&self) -> Result<(), String> {
        // A separate cluster id, so that the leaders of others are not affected.
        let of_term = |term| {
            let epoch = Epoch { cluster: self.mark.clone(), lineage: 1, term };
            Call { epoch: Some(epoch), ..Call::default() }
        };
        let id = self.make_by(&self.spec(&[]), of_term(2)).await?;
        self.destroy(&id).await?;
        self.is_refused("deposed", of_term(1)).await
    }

    pub(super) async fn the_late_are_refused(&self) -> Result<(), String> {
        let past = since_boot().saturating_sub(Duration::from_millis(1));
        self.is_refused("late", Call { not_after: Some(past), ..Call::default() }).await
    }

    pub(super) async fn tokens_are_known(&self) -> Result<(), String> {
        let token = format!("conf-{}", self.mark);
        let spec = self.spec(&[(tags::INTENT, &token)]);
        let call = Call { token: Some(token.clone()), ..Call::default() };
        let first = self.make_by(&spec, call.clone()).await?;
        let again = self
            .plugin
            .provision(&spec, &call)
            .await
            .map_err(|error| format!("the repeated call failed: {error}"))?;
        let listed = self.list_settled(&[(tags::INTENT, &token)]).await?.len();
        self.destroy(&first).await?;
        if first != again {
            self.destroy(&again).await?;
        }
        if first != again || listed != 1 {
            return Err(format!(
                "two Provision calls with the same idempotency token must create one instance, but they \
                 returned {first} and {again}; {listed} instances are listed"
            ));
        }
        Ok(())
    }

    /// A plugin that looks for the token and then creates passes the sequential check, because its second call finds the first
    /// instance. Calls that overlap all find nothing.
    pub(super) async fn overlapping_calls_create_one(&self) -> Result<(), String> {
        let token = format!("conf-overlap-{}", self.mark);
        let spec = self.spec(&[(tags::INTENT, &token)]);
        let call = Call { token: Some(token.clone()), ..Call::default() };
        let calls = (0..OVERLAPPING_CALLS).map(|_| self.make_by(&spec, call.clone()));
        let results = futures_util::future::join_all(calls).await;
        // A call that loses the race may fail. It must not create.
        let mut created: BTreeSet<InstanceId> = results.iter().flatten().cloned().collect();
        if created.is_empty() {
            created.insert(self.make_by(&spec, call).await?);
        }
        created.extend(self.list_settled(&[(tags::INTENT, &token)]).await?.into_iter().map(|it| it.id));
        for id in &created {
            self.destroy(id).await?;
        }
        match created.len() {
            1 => Ok(()),
            count => Err(format!(
                "{OVERLAPPING_CALLS} overlapping Provision calls with the same idempotency token created {count} instances; \
                 looking for the token before creating is not enough"
            )),
        }
    }
}

#[cfg(test)]
mod tests;
