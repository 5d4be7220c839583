//! The field `Notifications` of a cluster.

use std::collections::BTreeMap;

use super::pool::check_name;
use crate::field::Field;
use crate::time::Millis;

const MAX_WEBHOOKS: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    /// It may refer to a secret.
    pub url: String,
    pub is_slack: bool,
    /// How long a problem, or its absence, must last before it is reported.
    pub after: Millis,
    /// With `Format: heartbeat`, the URL gets no problems. It is called this often while the control plane works.
    pub heartbeat_interval: Option<Millis>,
}

impl Webhook {
    pub(super) fn read_all(all: &Field<'_>) -> BTreeMap<String, Self> {
        let entries = all.entries();
        if entries.len() > MAX_WEBHOOKS {
            all.wrong(format!("there are more than {MAX_WEBHOOKS} webhooks"), "remove some");
            return BTreeMap::new();
        }
        entries.into_iter().map(|(name, webhook)| (name.to_owned(), Self::read(name, webhook))).collect()
    }

    fn read(name: &str, webhook: Field<'_>) -> Self {
        if let Err(remedy) = check_name(name) {
            webhook.wrong("this is not a valid name for a webhook", remedy);
        }
        let webhook = webhook.with_only(&["URL", "Format", "After", "Interval"]);
        let url = webhook.get("URL").required().text();
        if url.as_ref().is_some_and(|url| {
            !["https://", "http://", "secret://"].iter().any(|scheme| url.starts_with(scheme))
        }) {
            webhook
                .get("URL")
                .wrong("this is not a URL", "write it like https://example.com/hook or secret://webhook");
        }
        let format = webhook.get("Format").choice(&["json", "slack", "heartbeat"]);
        let is_heartbeat = format == Some("heartbeat");
        let unused = webhook.get(if is_heartbeat { "After" } else { "Interval" });
        if !unused.is_absent() {
            unused.wrong(
                "this field has no effect with this Format",
                "use Interval with `Format: heartbeat`, and After otherwise",
            );
        }
        let interval = webhook.get("Interval").delay(Millis::seconds(60));
        if interval < Millis::seconds(1) {
            webhook.get("Interval").wrong("the interval is below a second", "write it like 1m");
        }
        Self {
            url: url.unwrap_or_default(),
            is_slack: format == Some("slack"),
            heartbeat_interval: is_heartbeat.then_some(interval),
            after: webhook.get("After").delay(Millis::seconds(60)),
        }
    }
}
