//! Changes and terminates instances. Each change first reads its instance, to check the namespace.

use std::sync::Arc;
use std::time::Duration;

use kit::operations::CALL_TIMEOUT;
use serde_json::{Value, json};
use spi::Error;
use tokio::time::{Instant, sleep};
use types::InstanceId;
use types::tags::Tags;

use super::listing::{TERMINATED_BY_REQUEST, has_ended, state_of};
use super::{Ec2, checked};
use crate::account::{self, CHANGE_TIME};
use crate::errors::Failure;
use crate::tags;

/// How long one `Stop` or `Destroy` call waits. Most instances need longer, and the managers repeat the call.
const WAIT_TIME: Duration = Duration::from_secs(6);
const STOP_POLL_INTERVAL: Duration = Duration::from_secs(2);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// These polls read the plugin's memory.
const TERMINATION_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Ec2 {
    async fn instance(&self, id: &InstanceId) -> Result<Option<Value>, Error> {
        Ok(self.instances_by_id(&[id]).await?.remove(id))
    }

    /// An instance that the plugin may change. None if it is certainly gone.
    async fn own(&self, id: &InstanceId, until: Instant) -> Result<Option<Value>, Error> {
        let plain = checked(id)?;
        loop {
            let has_had_time = self.account.has_had_time_for(plain);
            let found = self.instance(id).await;
            if !matches!(found, Ok(None)) {
                self.account.forget_doubt(plain);
            }
            match found? {
                // A terminated instance loses its tags after a while.
                Some(it) if state_of(&it) == "terminated" => return Ok(None),
                Some(it) => {
                    return self
                        .account
                        .check_namespace(plain, &tags::read(&it["TagSet"]))
                        .map(|()| Some(it));
                }
                None if has_had_time => return Ok(None),
                None if Instant::now() + CHANGE_TIME < until => sleep(LOOKUP_INTERVAL).await,
                None => return Err(account::not_shown(plain)),
            }
        }
    }

    async fn living(&self, id: &InstanceId, until: Instant) -> Result<Value, Error> {
        let found = self.own(id, until).await?.filter(|it| !has_ended(it));
        found.ok_or_else(|| Error::not_found(format!("the instance {id} is terminated, or does not exist")))
    }

    async fn change(&self, operation: &'static str, id: &InstanceId, until: Instant) -> Result<(), Failure> {
        let result = self.account.call_on_new(operation, &json!({"InstanceIds": [id.as_str()]}), until).await;
        self.inventory.listing.invalidate();
        result.map(drop)
    }

    pub(super) async fn label(
        self: &Arc<Self>,
        id: &InstanceId,
        labels: &Tags,
        until: Instant,
    ) -> Result<(), Error> {
        tags::checked(labels)?;
        let instance = self.living(id, until).await?;
        let input = json!({"Resources": [id.as_str()], "Tags": tags::list(labels)});
        self.account.call_on_new("ec2:CreateTags", &input, until).await?;
        self.record(&instance, labels);
        Ok(())
    }

    /// Succeeds when EC2 has finished, and has released the instance's address and volumes. An instance that is gone gets no
    /// request, because a policy that depends on tags denies that request.
    pub(super) async fn destroy(self: &Arc<Self>, id: &InstanceId, until: Instant) -> Result<(), Error> {
        let is_terminated = || self.terminated.get(id.as_str()).is_some();
        if checked(id).is_err() || is_terminated() {
            return Ok(());
        }
        let wait_until = until.min(Instant::now() + WAIT_TIME);
        let Some(mut instance) = self.own(id, until).await? else {
            self.unlist(id);
            return Ok(());
        };
        if !has_ended(&instance) {
            self.keep_foreign_volumes(&instance, until).await?;
            self.change("ec2:TerminateInstances", id, until).await?;
            instance["InstanceState"] = json!({"Name": "shutting-down"});
            instance["StateReason"] = json!({"Code": TERMINATED_BY_REQUEST});
        }
        self.record(&instance, &Tags::new());
        while !is_terminated() {
            if Instant::now() >= wait_until {
                return Err(Error::unsure(format!("the termination of `{id}` {}", spi::STILL_RUNNING)));
            }
            self.list_soon();
            sleep(TERMINATION_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Starts a stopped instance. With `reboots`, a running instance is rebooted.
    pub(super) async fn start(self: &Arc<Self>, id: &InstanceId, reboots: bool) -> Result<(), Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        let mut instance = self.living(id, until).await?;
        let is_stopped = state_of(&instance) == "stopped";
        self.change(
            if reboots && !is_stopped { "ec2:RebootInstances" } else { "ec2:StartInstances" },
            id,
            until,
        )
        .await?;
        if is_stopped {
            instance["InstanceState"] = json!({"Name": "pending"});
            self.record(&instance, &Tags::new());
        }
        Ok(())
    }

    pub(super) async fn stop(self: &Arc<Self>, id: &InstanceId) -> Result<(), Error> {
        let began = Instant::now();
        self.living(id, began + CALL_TIMEOUT).await?;
        match self.change("ec2:StopInstances", id, began + CALL_TIMEOUT).await {
            // One-time spot instances, and instances without an EBS root volume.
            Err(it) if it.code == "UnsupportedOperation" => return Err(Error::invalid(it.error.message)),
            result => result?,
        }
        loop {
            let found = self.instance(id).await.map_err(Error::unsure)?;
            if let Some(stopped) = found.filter(|it| state_of(it) == "stopped") {
                self.record(&stopped, &Tags::new());
                return Ok(());
            }
            if began.elapsed() >= WAIT_TIME {
                return Err(Error::unsure(format!("{id} is still stopping")));
            }
            sleep(STOP_POLL_INTERVAL).await;
        }
    }
}
