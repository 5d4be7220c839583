//! Dates: the functions of Sprig 2.10. Clock and time zones are those of the host.

use super::builtin::{Answer, Builtin, function};
use crate::error::Failure;
use crate::run::Run;
use crate::time::Zone;
use crate::time::{Moment, span};
use crate::value::Value;

pub(super) const LOCAL: &str = "Local";
const DAY: &str = "2006-01-02";
const MAX_LAYOUT: usize = 1024;
const LAYOUT_COST: usize = 64;
/// What the lookup of a time zone is charged, which may read a file.
const ZONE_COST: usize = 4096;

pub(super) const ALL: &[Builtin] = &[
    function(&["now"], (0, 0), |run, _| now(run).map(Value::Time)),
    function(&["unixtime"], (0, 0), |run, _| now(run).map(|now| now.seconds.into())),
    function(&["date"], (2, 2), |run, a| by(run, a.text(0)?, a.value(1), LOCAL)),
    function(&["htmlDate"], (1, 1), |run, a| by(run, DAY, a.value(0), LOCAL)),
    function(&["htmlDateInZone"], (2, 2), |run, a| by(run, DAY, a.value(0), a.text(1)?)),
    function(&["dateInZone", "date_in_zone"], (3, 3), |run, a| by(run, a.text(0)?, a.value(1), a.text(2)?)),
    function(&["dateModify", "date_modify"], (2, 2), |_, a| match (span(a.text(0)?), a.value(1)) {
        (Some(span), Value::Time(moment)) => Ok(Value::Time(moment.moved(span))),
        (None, _) => Err(Failure::new(
            "the first argument is not a valid duration",
            "use a value such as `24h` or `-1h30m`",
        )),
        (_, other) => Err(format!("takes a time, found {}", other.kind()).into()),
    }),
];

fn now(run: &mut Run<'_>) -> Result<Moment, Failure> {
    let now = run.host.now();
    moment(run, now.as_secs().try_into().unwrap_or(i64::MAX), now.subsec_nanos(), LOCAL)
}

pub(super) fn moment(
    run: &mut Run<'_>,
    seconds: i64,
    nanoseconds: u32,
    zone: &str,
) -> Result<Moment, Failure> {
    let found = match zone {
        "" | "UTC" => Some(Zone::utc()),
        zone => {
            run.handle(ZONE_COST)?;
            run.host.zone(zone, seconds)
        }
    };
    let found = found.ok_or_else(|| Failure::new(format!("unknown time zone `{zone}`"), "use `UTC`"))?;
    Ok(Moment::new(seconds, nanoseconds, found))
}

/// A time, or seconds since the beginning of 1970, by a layout. What is neither is taken for the present, as Sprig
/// does it.
fn by(run: &mut Run<'_>, layout: &str, date: &Value, zone: &str) -> Answer {
    charge_layout(run, layout)?;
    let (seconds, nanoseconds) = match date {
        Value::Time(date) => (date.seconds, date.nanoseconds),
        Value::Int(seconds) => (*seconds, 0),
        _ => now(run).map(|now| (now.seconds, now.nanoseconds))?,
    };
    Ok(moment(run, seconds, nanoseconds, zone)?.by(layout).into())
}

/// Charges for formatting a time with this layout.
pub(super) fn charge_layout(run: &mut Run<'_>, layout: &str) -> Result<(), Failure> {
    if layout.len() > MAX_LAYOUT {
        return Err(format!("the date format (layout) is longer than {MAX_LAYOUT} bytes").into());
    }
    // Every character is compared with every part of a layout.
    run.handle(layout.len() * LAYOUT_COST)
}
