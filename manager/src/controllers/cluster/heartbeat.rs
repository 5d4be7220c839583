//! Calls a URL regularly while the control plane works, so that an outside service notices when the calls stop.

use std::time::Duration;

use model::{Millis, Timestamp};

use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::world::World;

const RETRY_INTERVAL: Millis = Millis::seconds(5);

pub(super) struct Heartbeat {
    name: String,
    url: String,
    interval: Millis,
    call: Option<Background<Result<(), String>>>,
    due: Timestamp,
    error: Option<String>,
}

impl Heartbeat {
    pub(super) fn new(name: String, url: String, interval: Millis) -> Self {
        Self { name, url, interval, call: None, due: Timestamp(0), error: None }
    }

    /// `is_alive` is whether the orchestrator answers. Returns why the calls fail, if they do.
    pub(super) fn advance<W: World>(&mut self, is_alive: bool, context: &mut Context<W>) -> Option<String> {
        let now = context.now();
        if let Some(result) = self.call.as_mut().and_then(Background::take) {
            self.call = None;
            self.error = result.err();
            if self.error.is_some() {
                self.due = self.due.min(now + RETRY_INTERVAL);
            }
        }
        if is_alive && self.call.is_none() && now >= self.due {
            self.due = now + self.interval;
            let url = self.url.clone();
            let body = serde_json::json!({"status": "alive", "cluster": &*context.key().name}).to_string();
            // The lease proves that the managers have a quorum.
            self.call = Some(context.spawn(|world, lease| async move {
                lease.held().await;
                world.notify(&url, body).await
            }));
        }
        if now < self.due {
            context.wake_in(Duration::from_millis(self.due.since(now).0));
        }
        self.error.as_ref().map(|why| format!("the heartbeat `{}` fails: {why}", self.name))
    }
}
