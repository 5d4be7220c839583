//! A period that repeats, from one cron expression until another.

use cronexpr::Crontab;
use model::problem::excerpt;
use model::{Millis, Timestamp};

/// A start that is longer ago has certainly been followed by an end.
const LOOKBACK: Millis = Millis::seconds(367 * 24 * 3600);

#[derive(Debug, Clone)]
pub struct Schedule {
    start: Crontab,
    end: Crontab,
}

impl Schedule {
    /// Reads the system's time zone database. An error names the field that is wrong.
    pub fn new(start: &str, end: &str, zone: &str, now: Timestamp) -> Result<Self, String> {
        if zone != "UTC" && jiff::tz::TimeZone::get(zone).is_err() {
            return Err(format!(
                "TimeZone: `{}` is not in the manager's time zone database; use a name such as Europe/Berlin, and install tzdata",
                excerpt(zone)
            ));
        }
        let read = |field: &str, text: &str| {
            let wrong = |why: &str| {
                format!("{field}: `{}` {why}; write five fields, such as `0 8 * * MON-FRI`", excerpt(text))
            };
            if text.len() > 200 || text.split_whitespace().count() != 5 {
                return Err(wrong("is not a cron expression"));
            }
            let cron =
                cronexpr::parse_crontab(&format!("{} {zone}", text.to_uppercase())).map_err(|why| {
                    // The message draws a caret under the input, and has the cause after it.
                    let why = why.to_string();
                    wrong(&format!(
                        "is not a cron expression ({})",
                        why.rsplit('^').next().unwrap_or_default().trim()
                    ))
                })?;
            next(&cron, now).map(|_| cron).ok_or_else(|| wrong("never occurs"))
        };
        if start.split_whitespace().eq(end.split_whitespace()) {
            return Err("Start and End are the same".to_owned());
        }
        Ok(Self { start: read("Start", start)?, end: read("End", end)? })
    }

    /// Whether it has started since it last ended, and until when that holds.
    pub fn at(&self, now: Timestamp) -> (bool, Option<Timestamp>) {
        let is_active = latest(&self.start, now) > latest(&self.end, now);
        (is_active, next(if is_active { &self.end } else { &self.start }, now))
    }
}

fn next(cron: &Crontab, after: Timestamp) -> Option<Timestamp> {
    let next = cron.find_next(jiff::Timestamp::from_millisecond(after.0.try_into().ok()?).ok()?).ok()?;
    Some(Timestamp(next.timestamp().as_millisecond().try_into().ok()?))
}

/// The last occurrence until `now`, by bisection.
fn latest(cron: &Crontab, now: Timestamp) -> Option<Timestamp> {
    let past = |after| next(cron, after).filter(|it| *it <= now);
    let (mut found, mut none_after) = (past(now - LOOKBACK)?, now);
    while past(found).is_some() {
        let middle = Timestamp(found.0.midpoint(none_after.0));
        match past(middle) {
            Some(later) => found = later,
            None => none_after = middle,
        }
    }
    Some(found)
}
