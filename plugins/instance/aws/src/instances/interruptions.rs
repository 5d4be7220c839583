//! Reads spot interruption warnings from an SQS queue, and announces them to the managers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use spi::{Error, Event};
use tokio::time::{Instant, sleep};
use types::tags::{self as names, Tags};

use super::{Ec2, InstanceType};
use crate::tags;
use crate::wire::{items, text};

/// The longest wait that SQS allows.
const LONG_POLL: Duration = Duration::from_secs(20);
/// Each message reaches one reader. Only the leader's plugin should be that reader, and only the leader keeps listing. It pauses
/// for up to 145 s after a slow listing.
const LISTED_WITHIN: Duration = Duration::from_secs(180);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
const WARNING: &str = "EC2 Spot Instance Interruption Warning";

/// Runs until the plugin is dropped.
pub(crate) async fn follow_interruptions(plugin: Weak<Ec2>) {
    let mut failures = 0;
    while let Some(ec2) = plugin.upgrade().filter(|it| it.interruption_queue.is_some()) {
        let listed_at = *ec2.listed_at.lock();
        let mut pause = Duration::from_millis(200);
        if listed_at.is_some_and(|it| it.elapsed() < LISTED_WITHIN + ec2.account.freshness.interval) {
            match ec2.receive().await {
                Ok(()) => (failures, pause) = (0, Duration::from_millis(20)),
                Err(error) => {
                    if failures == 0 {
                        tracing::warn!(%error, "cannot read the interruption queue; retrying");
                    }
                    failures += 1;
                    pause = spi::Backoff::new(Duration::from_secs(2), MAX_BACKOFF).after(failures);
                }
            }
        }
        drop(ec2);
        sleep(pause).await;
    }
}

impl Ec2 {
    async fn queue_url(&self) -> Result<Value, Error> {
        let queue = self.interruption_queue.as_deref().unwrap_or_default();
        if spi::http::is_url(queue) {
            return Ok(queue.into());
        }
        let fetch = async {
            Ok(self.account.api.call("sqs:GetQueueUrl", json!({"QueueName": queue})).await?["QueueUrl"]
                .clone())
        };
        self.lookups.get_or_fetch("sqs:GetQueueUrl", fetch).await
    }

    /// Reads the queue, if there is one, without hiding a message from its reader.
    pub(crate) async fn check_queue(&self) -> Result<(), Error> {
        if self.interruption_queue.is_some() {
            let input =
                json!({"QueueUrl": self.queue_url().await?, "VisibilityTimeout": 0, "WaitTimeSeconds": 1});
            self.account.api.call("sqs:ReceiveMessage", input).await?;
        }
        Ok(())
    }

    async fn receive(self: &Arc<Self>) -> Result<(), Error> {
        let url = self.queue_url().await?;
        let input =
            json!({"QueueUrl": url, "MaxNumberOfMessages": 10, "WaitTimeSeconds": LONG_POLL.as_secs()});
        let response = self
            .account
            .api
            .call_until("sqs:ReceiveMessage", &input, Instant::now() + LONG_POLL * 3 / 2)
            .await?;
        let handled = items(&response["Messages"]).iter().map(|it| self.handle(&url, it));
        join_all(handled).await.into_iter().collect()
    }

    /// A message that fails is not deleted, so SQS delivers it again.
    async fn handle(&self, url: &Value, message: &Value) -> Result<(), Error> {
        let event: Value = serde_json::from_str(text(&message["Body"])).unwrap_or_default();
        if let Some(id) = event["detail"]["instance-id"].as_str().filter(|_| event["detail-type"] == WARNING)
        {
            // The managers ignore an instance that is not theirs.
            for kind in InstanceType::ALL {
                let (topic, message) =
                    (kind.topic(), "AWS is about to interrupt this spot instance".to_owned());
                self.events.publish(Event {
                    topic,
                    kind: "Interrupted".to_owned(),
                    id: id.to_owned(),
                    message,
                });
            }
            self.mark_interrupted(id).await?;
        }
        self.account
            .api
            .call("sqs:DeleteMessage", json!({"QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"]}))
            .await?;
        Ok(())
    }

    /// The tag reaches a leader that has missed the event. The queue also has the warnings for the account's other instances.
    async fn mark_interrupted(&self, id: &str) -> Result<(), Error> {
        let found = self.instances(json!({"Filters": [{"Name": "instance-id", "Values": [id]}]})).await?;
        let is_member = |tags: Tags| {
            tags.contains_key(names::GROUP) && kit::tags::has_all(&tags, &self.account.namespace)
        };
        if found.iter().any(|it| it["InstanceId"] == id && is_member(tags::read(&it["TagSet"]))) {
            let input = json!({"Resources": [id], "Tags": [{"Key": names::INTERRUPTED, "Value": "spot"}]});
            self.account.api.call("ec2:CreateTags", input).await?;
            self.inventory.listing.invalidate();
        }
        Ok(())
    }
}
