//! Moments, and how Go writes them: by the example of 2 January 2006, 15:04:05.

use std::fmt::{self, Write as _};
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;

/// A time zone at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone {
    /// Such as `CET`.
    pub abbreviation: String,
    /// How many seconds it is ahead of UTC.
    pub offset_seconds: i32,
}

impl Zone {
    pub fn utc() -> Self {
        Zone { abbreviation: "UTC".to_owned(), offset_seconds: 0 }
    }
}

/// A moment, as it is seen in a time zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    /// Since the beginning of 1970, UTC.
    pub(crate) seconds: i64,
    pub(crate) nanoseconds: u32,
    zone: Zone,
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// The parts of a layout, the longer before what they begin with.
const PARTS: [&str; 34] = [
    "January",
    "Jan",
    "Monday",
    "Mon",
    "MST",
    "2006",
    "__2",
    "_2006",
    "_2",
    "002",
    "01",
    "02",
    "03",
    "04",
    "05",
    "06",
    "15",
    "PM",
    "pm",
    "Z07:00:00",
    "Z070000",
    "Z07:00",
    "Z0700",
    "Z07",
    "-07:00:00",
    "-070000",
    "-07:00",
    "-0700",
    "-07",
    "1",
    "2",
    "3",
    "4",
    "5",
];

impl Moment {
    pub(crate) fn new(seconds: i64, nanoseconds: u32, zone: Zone) -> Self {
        Moment { seconds, nanoseconds, zone }
    }

    /// The moment that is so much later, or earlier.
    pub(crate) fn moved(&self, nanoseconds: i128) -> Self {
        let whole = self.unix_nanoseconds() + nanoseconds;
        let seconds = i64::try_from(whole.div_euclid(1_000_000_000)).unwrap_or(i64::MAX);
        let rest = u32::try_from(whole.rem_euclid(1_000_000_000)).unwrap_or(0);
        Moment { seconds, nanoseconds: rest, zone: self.zone.clone() }
    }

    /// Nanoseconds since the beginning of 1970, UTC.
    pub(crate) fn unix_nanoseconds(&self) -> i128 {
        i128::from(self.seconds) * 1_000_000_000 + i128::from(self.nanoseconds)
    }

    /// The same time of day on another date. As in Go, a day beyond the end of a month carries over into the next month.
    /// `None` if the year is out of range.
    pub(crate) fn add_date(&self, years: i64, months: i64, days: i64) -> Option<Self> {
        let today = self.civil().date();
        let year = i128::from(today.year()) + i128::from(years);
        let month = year * 12 + i128::from(today.month() - 1) + i128::from(months);
        let (year, month) = (month.div_euclid(12), month.rem_euclid(12) + 1);
        let first = Date::new(year.try_into().ok()?, month.try_into().ok()?, 1).ok()?;
        let days = i128::from(today.day() - 1) + i128::from(days);
        Some(self.moved(first.duration_since(today).as_nanos() + days * 86_400_000_000_000))
    }

    /// What calendar and clock show. A moment beyond the year 9999 is shown as the last one.
    pub(crate) fn civil(&self) -> DateTime {
        let shown = self.seconds.saturating_add(i64::from(self.zone.offset_seconds));
        let shown =
            Timestamp::from_second(shown).unwrap_or(if shown < 0 { Timestamp::MIN } else { Timestamp::MAX });
        shown.to_zoned_datetime(TimeZone::UTC).datetime()
    }

    /// The moment by a layout such as `2006-01-02`.
    pub(crate) fn by(&self, layout: &str) -> String {
        let civil = self.civil();
        let mut out = String::new();
        let mut rest = layout;
        while let Some(c) = rest.chars().next() {
            if let Some(length) = fraction(rest, &out) {
                out.push_str(&self.fraction(&rest[..length]));
                rest = &rest[length..];
                continue;
            }
            match PARTS.iter().find(|part| rest.starts_with(**part) && is_whole(part, rest)) {
                Some(&"_2006") => {
                    let _ = write!(out, "_{:04}", civil.year());
                    rest = &rest[5..];
                }
                Some(part) => {
                    self.part(part, civil, &mut out);
                    rest = &rest[part.len()..];
                }
                None => {
                    out.push(c);
                    rest = &rest[c.len_utf8()..];
                }
            }
        }
        out
    }

    fn part(&self, part: &str, civil: DateTime, out: &mut String) {
        let month = MONTHS[usize::from(civil.month().unsigned_abs()) - 1];
        let day = DAYS[usize::from(civil.weekday().to_monday_zero_offset().unsigned_abs())];
        let hour = match civil.hour() % 12 {
            0 => 12,
            hour => hour,
        };
        let _ = match part {
            "January" => out.write_str(month),
            "Jan" => out.write_str(&month[..3]),
            "Monday" => out.write_str(day),
            "Mon" => out.write_str(&day[..3]),
            "MST" => out.write_str(&self.zone.abbreviation),
            "2006" => write!(out, "{:04}", civil.year()),
            "06" => write!(out, "{:02}", civil.year() % 100),
            "01" => write!(out, "{:02}", civil.month()),
            "1" => write!(out, "{}", civil.month()),
            "02" => write!(out, "{:02}", civil.day()),
            "_2" => write!(out, "{:2}", civil.day()),
            "2" => write!(out, "{}", civil.day()),
            "__2" => write!(out, "{:3}", civil.day_of_year()),
            "002" => write!(out, "{:03}", civil.day_of_year()),
            "15" => write!(out, "{:02}", civil.hour()),
            "03" => write!(out, "{hour:02}"),
            "3" => write!(out, "{hour}"),
            "04" => write!(out, "{:02}", civil.minute()),
            "4" => write!(out, "{}", civil.minute()),
            "05" => write!(out, "{:02}", civil.second()),
            "5" => write!(out, "{}", civil.second()),
            "PM" => out.write_str(if civil.hour() < 12 { "AM" } else { "PM" }),
            "pm" => out.write_str(if civil.hour() < 12 { "am" } else { "pm" }),
            zone => out.write_str(&self.offset(zone)),
        };
    }

    /// How far the zone is ahead of UTC, in the form of the part.
    fn offset(&self, part: &str) -> String {
        let offset = self.zone.offset_seconds;
        if part.starts_with('Z') && offset == 0 {
            return "Z".to_owned();
        }
        let sign = if offset < 0 { '-' } else { '+' };
        let offset = offset.unsigned_abs();
        let (hours, minutes, seconds) = (offset / 3600, offset / 60 % 60, offset % 60);
        match &part[1..] {
            "07:00:00" => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
            "070000" => format!("{sign}{hours:02}{minutes:02}{seconds:02}"),
            "07:00" => format!("{sign}{hours:02}:{minutes:02}"),
            "0700" => format!("{sign}{hours:02}{minutes:02}"),
            _ => format!("{sign}{hours:02}"),
        }
    }

    /// A fraction of a second: `.000` has three digits, `.999` at most three, without zeros at the end.
    fn fraction(&self, part: &str) -> String {
        let digits = format!("{:09}", self.nanoseconds);
        let digits = &digits[..(part.len() - 1).min(9)];
        if part.ends_with('0') {
            return format!("{}{digits}", &part[..1]);
        }
        match digits.trim_end_matches('0') {
            "" => String::new(),
            digits => format!("{}{digits}", &part[..1]),
        }
    }
}

/// Go takes `Jan` for a month only where no small letter follows.
fn is_whole(part: &str, rest: &str) -> bool {
    !matches!(part, "Jan" | "Mon") || !rest[3..].starts_with(|c: char| c.is_ascii_lowercase())
}

/// The length of a fraction of a second that begins here: it follows other parts, and no digit follows it.
fn fraction(rest: &str, before: &str) -> Option<usize> {
    let digits = rest.strip_prefix(['.', ','])?;
    let first = digits.chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let length = digits.len() - digits.trim_start_matches(first).len();
    let is_last = !digits[length..].starts_with(|c: char| c.is_ascii_digit());
    (is_last && !before.is_empty()).then_some(length + 1)
}

/// As Go prints a time.
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.by("2006-01-02 15:04:05.999999999 -0700 MST"))
    }
}

/// A span in Go's form, such as `1h30m` or `-1.5s`, in nanoseconds.
pub(crate) fn span(text: &str) -> Option<i128> {
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Some(0);
    }
    let mut whole = 0_i128;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, unit) = rest.split_at(end);
        let end = unit.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(unit.len());
        let size: i128 = match &unit[..end] {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return None,
        };
        let (units, part) = number.split_once('.').unwrap_or((number, ""));
        if units.is_empty() && part.is_empty() || part.len() > 18 || units.len() > 18 {
            return None;
        }
        let read = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<i128>().ok() };
        let scale = 10_i128.pow(u32::try_from(part.len()).ok()?);
        whole += read(units)? * size + read(part)? * size / scale;
        rest = &unit[end..];
    }
    // Go's spans have 64 bits.
    (!text.is_empty() && whole <= i128::from(i64::MAX)).then_some(sign * whole)
}

/// A span that is not negative, as Go writes it: `90s`, `1h30m`.
pub fn duration(text: &str) -> Option<Duration> {
    u64::try_from(span(text)?).ok().map(Duration::from_nanos)
}
