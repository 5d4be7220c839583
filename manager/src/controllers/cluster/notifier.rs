//! Calls a webhook when a problem begins, and when it ends.
//!
//! An alert is stored before it is sent, and is changed only after the receiver has accepted it. A new leader therefore repeats whatever
//! is unconfirmed, with the same ID. A subject has one alert at a time, which bounds what a dead receiver accumulates.

use std::collections::BTreeMap;
use std::time::Duration;

use model::objects::change::ReportedChanges;
use model::objects::cluster::Webhook;
use model::state::ObjectState;
use model::{Millis, Timestamp};

use super::alert::Alert;
use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::controllers::status::Problems;
use crate::world::World;

const RECORD_PREFIX: &str = "alert/";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Further problems are reported when earlier ones have ended.
const MAX_ALERTS: usize = 200;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(32);

/// By their subjects.
type Alerts = BTreeMap<String, Alert>;

pub(super) struct Notifier {
    name: String,
    webhook: Webhook,
    /// Since when each subject has differed from what is stored.
    differs_since: BTreeMap<String, Timestamp>,
    /// Its result is the subject that was delivered.
    delivery: Option<Background<Result<String, String>>>,
    failures: u32,
    error: Option<String>,
    not_before: Timestamp,
}

/// Returns why deliveries fail, for each webhook whose deliveries do.
pub(super) async fn advance_all<W: World>(
    notifiers: &mut [Notifier],
    problems: Option<&Problems>,
    context: &mut Context<W>,
) -> Result<Vec<String>, String> {
    let (object, now, mut wanted) = (context.object.clone(), context.now(), BTreeMap::new());
    for notifier in notifiers.iter_mut() {
        let mut alerts = notifier.stored(&object);
        notifier.finish_delivery(&mut alerts, now);
        problems.into_iter().for_each(|it| notifier.observe(&mut alerts, it, now));
        let record = |(subject, it): (String, Alert)| {
            (notifier.prefix() + &subject, serde_json::json!(it).to_string())
        };
        wanted.extend(alerts.into_iter().map(record));
    }
    let removed =
        object.records.keys().filter(|it| it.starts_with(RECORD_PREFIX) && !wanted.contains_key(*it));
    let mut records = Vec::from_iter(removed.map(|it| (it.clone(), None)));
    wanted.retain(|name, new| object.records.get(name).is_none_or(|old| **old != **new));
    records.extend(wanted.into_iter().map(|(name, it)| (name, Some(it))));
    context.write(ReportedChanges { records, ..Default::default() }).await?;
    for notifier in notifiers.iter_mut() {
        notifier.start_delivery(context);
        context.wake_in(POLL_INTERVAL);
    }
    let failure = |it: &Notifier| Some(format!("the webhook `{}` fails: {}", it.name, it.error.as_ref()?));
    Ok(notifiers.iter().filter_map(failure).collect())
}

/// The subjects that have an alert at any webhook.
pub(super) fn open_subjects(object: &ObjectState) -> impl Iterator<Item = &str> {
    object.records.keys().filter_map(|it| Some(it.strip_prefix(RECORD_PREFIX)?.split_once('/')?.1))
}

impl Notifier {
    pub(super) fn new(name: String, webhook: Webhook) -> Self {
        Self {
            name,
            webhook,
            differs_since: BTreeMap::new(),
            delivery: None,
            failures: 0,
            error: None,
            not_before: Timestamp(0),
        }
    }

    fn prefix(&self) -> String {
        format!("{RECORD_PREFIX}{}/", self.name)
    }

    fn stored(&self, object: &ObjectState) -> Alerts {
        let (prefix, records) = (self.prefix(), object.records.iter());
        records
            .filter_map(|(name, it)| {
                Some((name.strip_prefix(&prefix)?.to_owned(), serde_json::from_str(it).ok()?))
            })
            .collect()
    }

    /// An alert ends only when its subject is healthy or gone. In the same way, only health resets the time of a new problem, so a group
    /// that alternates between failing and retrying is reported.
    fn observe(&mut self, alerts: &mut Alerts, problems: &Problems, now: Timestamp) {
        let before = std::mem::take(&mut self.differs_since);
        let since = |subject: &String| before.get(subject).copied().unwrap_or(now).min(now);
        for (subject, alert) in alerts
            .iter_mut()
            .filter(|(subject, it)| it.ended_ms.is_none() && !problems.contains_key(*subject))
        {
            if now.since(since(subject)) >= self.webhook.after {
                alert.ended_ms = Some(since(subject).0);
            } else {
                self.differs_since.insert(subject.clone(), since(subject));
            }
        }
        for (subject, problem) in problems {
            match problem {
                _ if alerts.contains_key(subject) => {}
                Some(it) if now.since(since(subject)) >= self.webhook.after && alerts.len() < MAX_ALERTS => {
                    alerts.insert(subject.clone(), Alert::new(it, since(subject)));
                }
                None if !before.contains_key(subject) => {}
                _ => _ = self.differs_since.insert(subject.clone(), since(subject)),
            }
        }
    }

    fn finish_delivery(&mut self, alerts: &mut Alerts, now: Timestamp) {
        let Some(result) = self.delivery.as_mut().and_then(Background::take) else { return };
        (self.delivery, self.error) = (None, result.clone().err());
        let Ok(subject) = result else {
            self.failures += 1;
            let pause = spi::Backoff::new(FIRST_PAUSE, MAX_PAUSE).after(self.failures);
            self.not_before = now + Millis::seconds(pause.as_secs());
            return;
        };
        self.failures = 0;
        match alerts.get_mut(&subject) {
            Some(alert) if !alert.is_announced => alert.is_announced = true,
            _ => _ = alerts.remove(&subject),
        }
    }

    fn start_delivery<W: World>(&mut self, context: &Context<W>) {
        let mut waiting =
            Vec::from_iter(self.stored(&context.object).into_iter().filter(|(_, it)| it.has_news()));
        if waiting.is_empty() || self.delivery.is_some() || context.now() < self.not_before {
            return;
        }
        // One notification that the receiver refuses must not block the others.
        let (subject, alert) = waiting.swap_remove(self.failures as usize % waiting.len());
        let body = alert.notification(&context.key().name, &subject, self.webhook.is_slack).to_string();
        let url = self.webhook.url.clone();
        self.delivery = Some(context.spawn(|world, lease| async move {
            lease.held().await;
            world.notify(&url, body).await.map(|()| subject)
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::status::Problem;

    #[test]
    fn an_alert_needs_a_lasting_problem_and_ends_only_with_lasting_health() {
        // One letter for each second: a problem, changing, or healthy. The result is whether the alert has ended.
        for (history, expected) in [
            ("pphpp", None),
            ("cccp", None),
            ("pcp", Some(false)),
            ("pppcccc", Some(false)),
            ("ppphhchh", Some(false)),
            ("ppphhh", Some(true)),
        ] {
            let webhook = Webhook {
                url: String::new(),
                heartbeat_interval: None,
                is_slack: false,
                after: Millis::seconds(2),
            };
            let (mut notifier, mut alerts) = (Notifier::new("ops".into(), webhook), Alerts::new());
            for (second, letter) in (0..).zip(history.chars()) {
                let problem = (letter == 'p').then(|| Problem { message: "m".into(), next: String::new() });
                let problems = Problems::from_iter((letter != 'h').then(|| ("group/a".to_owned(), problem)));
                notifier.observe(&mut alerts, &problems, Timestamp(second * 1000));
            }
            assert_eq!(alerts.get("group/a").map(|it| it.ended_ms.is_some()), expected, "{history}");
        }
    }
}
