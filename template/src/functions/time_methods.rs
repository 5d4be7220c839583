//! The methods of Go's `time.Time` that templates can call, as in `now.Year` and `now.UTC.Format "15:04"`.

use super::builtin::{Answer, Arguments};
use super::dates::{LOCAL, charge_layout, moment};
use crate::error::Failure;
use crate::run::Run;
use crate::time::{Moment, span};
use crate::value::Value;

/// Go rounds times relative to the beginning of the year 1, which is this many nanoseconds before 1970.
const YEAR_ONE: i128 = 62_135_596_800 * 1_000_000_000;

/// What one call is charged: a method converts the time to a date.
const METHOD_COST: usize = 64;

type Method = fn(&mut Run<'_>, &Moment, &Arguments<'_>) -> Answer;

/// Each method with its number of arguments.
const ALL: &[(&str, usize, Method)] = &[
    ("Add", 1, |_, time, a| Ok(Value::Time(time.moved(duration(a)?)))),
    ("AddDate", 3, |_, time, a| {
        let moved = time.add_date(a.whole(0)?, a.whole(1)?, a.whole(2)?);
        Ok(Value::Time(moved.ok_or("the resulting year is out of range")?))
    }),
    ("After", 1, |_, time, a| Ok((time.unix_nanoseconds() > other_time(a)?).into())),
    ("Before", 1, |_, time, a| Ok((time.unix_nanoseconds() < other_time(a)?).into())),
    ("Day", 0, |_, time, _| integer(time.civil().day())),
    ("Equal", 1, |_, time, a| Ok((time.unix_nanoseconds() == other_time(a)?).into())),
    ("Format", 1, |run, time, a| {
        charge_layout(run, a.text(0)?)?;
        Ok(time.by(a.text(0)?).into())
    }),
    ("Hour", 0, |_, time, _| integer(time.civil().hour())),
    ("IsZero", 0, |_, time, _| Ok((time.unix_nanoseconds() == -YEAR_ONE).into())),
    ("Local", 0, |run, time, _| moment(run, time.seconds, time.nanoseconds, LOCAL).map(Value::Time)),
    ("Minute", 0, |_, time, _| integer(time.civil().minute())),
    ("Month", 0, |_, time, _| Ok(time.by("January").into())),
    ("Nanosecond", 0, |_, time, _| integer(time.nanoseconds)),
    ("Round", 1, |_, time, a| Ok(rounded(time, duration(a)?, true))),
    ("Second", 0, |_, time, _| integer(time.civil().second())),
    ("String", 0, |_, time, _| Ok(time.to_string().into())),
    ("Truncate", 1, |_, time, a| Ok(rounded(time, duration(a)?, false))),
    ("UTC", 0, |run, time, _| moment(run, time.seconds, time.nanoseconds, "UTC").map(Value::Time)),
    ("Unix", 0, |_, time, _| integer(time.seconds)),
    ("UnixMicro", 0, |_, time, _| integer(time.unix_nanoseconds().div_euclid(1_000))),
    ("UnixMilli", 0, |_, time, _| integer(time.unix_nanoseconds().div_euclid(1_000_000))),
    ("UnixNano", 0, |_, time, _| integer(time.unix_nanoseconds())),
    ("Weekday", 0, |_, time, _| Ok(time.by("Monday").into())),
    ("Year", 0, |_, time, _| integer(time.civil().year())),
    ("YearDay", 0, |_, time, _| integer(time.civil().day_of_year())),
];

/// Calls the method `name` of a time.
pub(crate) fn call_time_method(run: &mut Run<'_>, time: &Moment, name: &str, values: &[Value]) -> Answer {
    let Some((_, count, method)) = ALL.iter().find(|(known, ..)| *known == name) else {
        let names: Vec<&str> = ALL.iter().map(|(name, ..)| *name).collect();
        return Err(Failure::new(
            "a time value has no method with this name",
            format!("use one of {}", names.join(", ")),
        ));
    };
    if values.len() != *count {
        let noun = if *count == 1 { "argument" } else { "arguments" };
        return Err(format!("takes {count} {noun}, found {}", values.len()).into());
    }
    run.step()?;
    run.handle(METHOD_COST)?;
    method(run, time, &Arguments(values))
}

fn integer(number: impl TryInto<i64>) -> Answer {
    number.try_into().map(Value::Int).map_err(|_| "the result does not fit into a 64-bit integer".into())
}

/// The only argument as nanoseconds: an integer, as in Go, or a string such as `1h30m`.
fn duration(a: &Arguments<'_>) -> Result<i128, Failure> {
    /// Parsing is linear, and no valid duration needs more.
    const MAX_LENGTH: usize = 256;
    match a.value(0) {
        Value::String(text) => Some(text)
            .filter(|it| it.len() <= MAX_LENGTH)
            .and_then(|it| span(it))
            .ok_or_else(|| Failure::new("invalid duration", "use a value such as `24h` or `-1h30m`")),
        _ => a.whole(0).map(i128::from),
    }
}

fn other_time(a: &Arguments<'_>) -> Result<i128, Failure> {
    match a.value(0) {
        Value::Time(other) => Ok(other.unix_nanoseconds()),
        other => Err(a.misfit(0, "a time", other)),
    }
}

/// The previous or the nearest multiple of `unit`. A unit that is not positive changes nothing, as in Go.
fn rounded(time: &Moment, unit: i128, to_nearest: bool) -> Value {
    if unit <= 0 {
        return Value::Time(time.clone());
    }
    let excess = (time.unix_nanoseconds() + YEAR_ONE).rem_euclid(unit);
    Value::Time(time.moved(if to_nearest && excess * 2 >= unit { unit - excess } else { -excess }))
}
