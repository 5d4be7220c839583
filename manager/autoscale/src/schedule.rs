//! A period that repeats, from one cron expression until another.

use jiff::tz::TimeZone;
use model::Timestamp;
use model::problem::excerpt;

use crate::cron::Cron;

#[derive(Debug, Clone)]
pub struct Schedule {
    start: Cron,
    end: Cron,
}

impl Schedule {
    /// Reads the system's time zone database. An error names the field that is wrong.
    pub fn new(start: &str, end: &str, zone: &str, now: Timestamp) -> Result<Self, String> {
        let Ok(zone) = (if zone == "UTC" { Ok(TimeZone::UTC) } else { TimeZone::get(zone) }) else {
            return Err(format!(
                "TimeZone: `{}` is not in the manager's time zone database; use a name such as Europe/Berlin, and install tzdata",
                excerpt(zone)
            ));
        };
        let read = |field: &str, text: &str| {
            let wrong = |why: &str| {
                format!("{field}: `{}` {why}; write five fields, such as `0 8 * * MON-FRI`", excerpt(text))
            };
            if text.len() > 200 || text.split_whitespace().count() != 5 {
                return Err(wrong("is not a cron expression"));
            }
            let cron = Cron::parse(text, zone.clone())
                .map_err(|why| wrong(&format!("is not a cron expression ({why})")))?;
            if cron.ever_occurs(now) { Ok(cron) } else { Err(wrong("never occurs")) }
        };
        if start.split_whitespace().eq(end.split_whitespace()) {
            return Err("Start and End are the same; use two different cron expressions".to_owned());
        }
        Ok(Self { start: read("Start", start)?, end: read("End", end)? })
    }

    /// Whether it has started since it last ended, and until when that holds.
    pub fn at(&self, now: Timestamp) -> (bool, Option<Timestamp>) {
        let is_active = self.start.latest(now) > self.end.latest(now);
        (is_active, if is_active { &self.end } else { &self.start }.next(now))
    }
}
