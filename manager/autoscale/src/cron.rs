//! A cron expression in a time zone. `croner` decides which dates and times match, and `jiff` when the clock shows them.
//!
//! A time that the clock skips occurs at the moment of the change. A time that the clock repeats occurs twice.

use croner::parser::CronParser;
use croner::{CronError, CronPattern, Weekday};
use jiff::ToSpan;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use model::Timestamp;

/// The longest time between two leap days.
const SEARCHED_DAYS: usize = 8 * 366;

#[derive(Debug, Clone)]
pub(crate) struct Cron {
    pattern: CronPattern,
    zone: TimeZone,
}

impl Cron {
    pub(crate) fn parse(text: &str, zone: TimeZone) -> Result<Self, CronError> {
        // As in Vixie cron, either day field may match, unless one of them starts with `*`.
        let needs_both = text.split_whitespace().skip(2).step_by(2).any(|it| it.starts_with('*'));
        let parser = CronParser::builder().sloppy_ranges(true).dom_and_dow(needs_both).build();
        // A step from a weekday, such as `1/2`, runs until Sunday as day 7.
        let (others, weekdays) = text.trim().rsplit_once(char::is_whitespace).unwrap_or_default();
        let closed = |it: &str| {
            if it.contains(['*', '-']) || it.starts_with(['0', '7']) || it.to_uppercase().starts_with("SUN") {
                it.to_owned()
            } else {
                it.replace('/', "-7/")
            }
        };
        let text = format!("{others} {}", Vec::from_iter(weekdays.split(',').map(closed)).join(","));
        Ok(Self { pattern: parser.parse(&text)?.pattern, zone })
    }

    pub(crate) fn ever_occurs(&self, now: Timestamp) -> bool {
        self.days(now, 1).next().is_some()
    }

    pub(crate) fn next(&self, now: Timestamp) -> Option<Timestamp> {
        // Two days overlap if the clock goes back across midnight.
        self.days(now, 1).filter_map(|day| self.on(day).filter(|it| *it > now).min()).take(2).min()
    }

    pub(crate) fn latest(&self, now: Timestamp) -> Option<Timestamp> {
        self.days(now, -1).filter_map(|day| self.on(day).filter(|it| *it <= now).max()).take(2).max()
    }

    /// The matching days in one direction, starting one day on the other side of today.
    fn days(&self, now: Timestamp, step: i32) -> impl Iterator<Item = Date> {
        let today =
            jiff::Timestamp::from_millisecond(now.0 as i64).map(|it| self.zone.to_datetime(it).date());
        let days = std::iter::successors(today.and_then(|it| it.checked_sub(step.days())).ok(), move |it| {
            if step > 0 { it.tomorrow() } else { it.yesterday() }.ok()
        });
        days.take(SEARCHED_DAYS).filter(|it| {
            let (month, weekday) = (
                it.month() as u32,
                Weekday::from_days_from_sunday(it.weekday().to_sunday_zero_offset() as u32),
            );
            self.pattern.month_match(month).unwrap_or(false)
                && self.pattern.day_match(it.year().into(), month, it.day() as u32, weekday).unwrap_or(false)
        })
    }

    fn on(&self, day: Date) -> impl Iterator<Item = Timestamp> {
        let hours = (0..24).filter(|it| self.pattern.hour_match(*it).unwrap_or(false));
        let minutes = || (0..60).filter(|it| self.pattern.minute_match(*it).unwrap_or(false));
        let times =
            hours.flat_map(move |hour| minutes().map(move |minute| day.at(hour as i8, minute as i8, 0, 0)));
        times
            .flat_map(|it| self.instants(it))
            .filter_map(|it| it?.as_millisecond().try_into().ok().map(Timestamp))
    }

    fn instants(&self, time: DateTime) -> [Option<jiff::Timestamp>; 2] {
        let shown = self.zone.to_ambiguous_timestamp(time);
        match shown.offset() {
            AmbiguousOffset::Gap { .. } => [
                shown.earlier().ok().and_then(|it| self.zone.following(it).next()).map(|it| it.timestamp()),
                None,
            ],
            _ => [shown.earlier().ok(), shown.later().ok()],
        }
    }
}
