//! When members may be replaced: times of the week, in UTC.

use std::fmt;
use std::str::FromStr;

use crate::time::{Millis, Timestamp};

const MINUTE: u64 = 60_000;
/// In minutes.
const DAY: u64 = 24 * 60;
const WEEK: u64 = 7 * DAY;
/// The first of January 1970 was a Thursday; a week begins on Monday.
const EPOCH: u64 = 3 * DAY * MINUTE;

const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// A time of day on some days of the week.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The days on which it opens, one bit each, Monday the lowest.
    days: u8,
    /// In minutes after midnight.
    from: u16,
    /// For how many minutes: past midnight when it ends earlier than it begins.
    lasts: u16,
}

/// The times at which a rollout may replace members; at any time when there are none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Windows([Option<Window>; Windows::MOST]);

impl Window {
    /// On these days (one bit each, Monday the lowest), from one minute of the day to another.
    ///
    /// # Errors
    ///
    /// It would never open, or one of them is no time of a day.
    pub fn new(days: u8, from: u16, to: u16) -> Result<Self, String> {
        let day = DAY as u16;
        if days == 0 || days > 0x7f {
            return Err("the window has no valid day of the week".into());
        }
        if from >= day || to > day {
            return Err("the window must start before 24:00 and end no later than 24:00".into());
        }
        if from == to {
            return Err(format!("the window starts and ends at {}, so it would never open", Clock(from)));
        }
        let lasts = if to > from { to - from } else { to + day - from };
        Ok(Self { days, from, lasts })
    }

    /// As [`Window::new`] takes them.
    pub fn parts(self) -> (u8, u16, u16) {
        let end = self.from + self.lasts;
        (self.days, self.from, if end > DAY as u16 { end - DAY as u16 } else { end })
    }

    /// When it opens, and when it closes, in minutes of the week; the end may lie in the next one.
    fn stretches(self) -> impl Iterator<Item = (u64, u64)> {
        let opens = (0..7).filter(move |day| self.days & 1 << day != 0);
        opens.map(move |day| {
            let from = day * DAY + u64::from(self.from);
            (from, from + u64::from(self.lasts))
        })
    }
}

impl Windows {
    /// Two for each day of the week: so few that the rules of updates stay a plain value.
    pub const MOST: usize = 14;

    /// These, or none when they are too many.
    pub fn new(windows: &[Window]) -> Option<Self> {
        let mut all = Self::default();
        for (at, window) in windows.iter().enumerate() {
            *all.0.get_mut(at)? = Some(*window);
        }
        Some(all)
    }

    pub fn iter(&self) -> impl Iterator<Item = Window> {
        self.0.iter().flatten().copied()
    }

    /// When the next one opens; none when one is open, or there are none.
    pub fn open_next(&self, now: Timestamp) -> Option<Timestamp> {
        let stretches = self.stretches();
        let at = week_of(now).1;
        let (first, _) = *stretches.first()?;
        if stretches.iter().any(|(from, to)| (*from..*to).contains(&at)) {
            return None;
        }
        let next = stretches.iter().map(|(from, _)| *from).find(|from| *from > at);
        Some(now + Millis(next.unwrap_or(first + WEEK * MINUTE) - at))
    }

    /// For how long one was open between two times: all the time when there are none.
    pub fn open_between(&self, from: Timestamp, to: Timestamp) -> Millis {
        let stretches = self.stretches();
        if stretches.is_empty() || to <= from {
            return to.since(from);
        }
        let whole: u64 = stretches.iter().map(|(from, to)| to - from).sum();
        let until = |at: Timestamp| {
            let (weeks, at) = week_of(at);
            let part: u64 = stretches.iter().map(|(from, to)| at.min(*to).saturating_sub(*from)).sum();
            weeks * whole + part
        };
        Millis(until(to) - until(from))
    }

    /// When any of them is open, in milliseconds of the week: in order, and none touches the next.
    fn stretches(&self) -> Vec<(u64, u64)> {
        let mut all: Vec<(u64, u64)> = Vec::new();
        for (from, to) in self.iter().flat_map(Window::stretches) {
            all.push((from * MINUTE, to.min(WEEK) * MINUTE));
            if to > WEEK {
                all.push((0, (to - WEEK) * MINUTE));
            }
        }
        all.sort_unstable();
        all.dedup_by(|next, last| {
            let touches = next.0 <= last.1;
            if touches {
                last.1 = last.1.max(next.1);
            }
            touches
        });
        all
    }
}

/// How many weeks ago the first one began, and the milliseconds since this one did.
fn week_of(at: Timestamp) -> (u64, u64) {
    let since = at.0.saturating_add(EPOCH);
    (since / (WEEK * MINUTE), since % (WEEK * MINUTE))
}

/// A time as people name it within a week: `Mon 22:00`.
pub(crate) fn time_of_week(at: Timestamp) -> String {
    let minute = week_of(at).1 / MINUTE;
    format!("{} {}", DAYS[(minute / DAY) as usize], Clock((minute % DAY) as u16))
}

/// A minute of the day.
struct Clock(u16);

impl fmt::Display for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02}:{:02}", self.0 / 60, self.0 % 60)
    }
}

impl FromStr for Clock {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a time from 00:00 to 24:00");
        let (hour, minute) = text.split_once(':').ok_or_else(wrong)?;
        let is_two = |it: &str| it.len() == 2 && it.bytes().all(|it| it.is_ascii_digit());
        if !is_two(hour) || !is_two(minute) {
            return Err(wrong());
        }
        let (hour, minute): (u16, u16) =
            (hour.parse().map_err(|_| wrong())?, minute.parse().map_err(|_| wrong())?);
        let at = hour * 60 + minute;
        if minute < 60 && u64::from(at) <= DAY { Ok(Clock(at)) } else { Err(wrong()) }
    }
}

impl fmt::Display for Window {
    /// The form that is read: `Mon-Fri 22:00-04:00`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (days, from, to) = self.parts();
        if days != 0x7f {
            let mut day = 0;
            let mut before = "";
            while day < 7 {
                let run = (day..7).take_while(|it| days & 1 << it != 0).count();
                match run {
                    0 => {
                        day += 1;
                        continue;
                    }
                    1 => write!(f, "{before}{}", DAYS[day])?,
                    _ => write!(f, "{before}{}-{}", DAYS[day], DAYS[day + run - 1])?,
                }
                (day, before) = (day + run, ",");
            }
            f.write_str(" ")?;
        }
        write!(f, "{}-{}", Clock(from), Clock(to))
    }
}

impl FromStr for Window {
    type Err = String;

    /// `22:00-04:00`, or on some days only: `Mon-Fri 22:00-04:00`, `Sat,Sun 00:00-24:00`.
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (days, times) = match words[..] {
            [times] => (0x7f, times),
            [days, times] => (days_of(days)?, times),
            _ => return Err(format!("`{text}` is not a time range of the form HH:MM-HH:MM")),
        };
        let (from, to) = times
            .split_once('-')
            .ok_or_else(|| format!("`{times}` is not a time range of the form HH:MM-HH:MM"))?;
        let (Clock(from), Clock(to)) = (from.parse()?, to.parse()?);
        Window::new(days, from, to)
    }
}

/// `Mon-Wed,Fri`; a range may go over the end of the week.
fn days_of(text: &str) -> Result<u8, String> {
    let day = |name: &str| {
        let at = DAYS.iter().position(|it| it.eq_ignore_ascii_case(name));
        at.ok_or_else(|| format!("`{name}` is not a day of the week, such as Mon"))
    };
    let mut days = 0;
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last) = (day(first)?, day(last)?);
        let span = (last + 7 - first) % 7;
        (first..=first + span).for_each(|it| days |= 1 << (it % 7));
    }
    Ok(days)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(all: &[&str]) -> Windows {
        let all: Vec<Window> = all.iter().map(|it| it.parse().expect(it)).collect();
        Windows::new(&all).expect("few enough")
    }

    /// A minute of the week that began on Monday, 1970-01-05.
    fn at(minute: u64) -> Timestamp {
        Timestamp((minute + 4 * DAY) * MINUTE)
    }

    #[test]
    fn a_window_is_read_as_it_is_written() {
        for (text, written) in [
            ("Mon-Fri 22:00-04:00", "Mon-Fri 22:00-04:00"),
            ("  22:00-04:00 ", "22:00-04:00"),
            ("mon-sun 00:00-24:00", "00:00-24:00"),
            ("Fri-Mon 01:30-02:00", "Mon,Fri-Sun 01:30-02:00"),
            ("Sat,Sun,Tue 23:00-00:00", "Tue,Sat-Sun 23:00-24:00"),
            ("Sun 23:59-24:00", "Sun 23:59-24:00"),
        ] {
            let window: Window = text.parse().expect(text);
            assert_eq!(window.to_string(), written);
            assert_eq!(written.parse(), Ok(window));
            let (days, from, to) = window.parts();
            assert_eq!(Window::new(days, from, to), Ok(window));
        }
        for (text, said) in [
            ("Mon 22:00-22:00", "would never open"),
            ("24:00-04:00", "must start before 24:00"),
            ("Mon 22:00-25:00", "`25:00` is not a time"),
            ("Mon 22:60-23:00", "`22:60` is not a time"),
            ("Mon 22-23", "`22` is not a time"),
            ("Mon +1:00-02:00", "`+1:00` is not a time"),
            ("Fun 22:00-23:00", "`Fun` is not a day"),
            ("Mon- 22:00-23:00", "`` is not a day"),
            ("Mon 22:00", "is not a time range of the form HH:MM-HH:MM"),
            ("Mon - Fri 22:00-23:00", "is not a time range of the form HH:MM-HH:MM"),
            ("", "is not a time range of the form HH:MM-HH:MM"),
        ] {
            let why = text.parse::<Window>().expect_err(text);
            assert!(why.contains(said), "{text}: {why}");
        }
    }

    /// Every minute of a week, against the plainest reckoning of it.
    #[test]
    fn what_is_open_is_open_from_its_first_minute_to_before_its_last() {
        for all in [
            &["Mon-Fri 22:00-04:00"][..],
            &["Sun 23:00-01:00"],
            &["Mon 00:00-24:00", "Tue 00:00-00:30"],
            &["Wed 10:00-12:00", "11:00-11:30", "Sat,Sun 05:00-04:59"],
            &["00:00-24:00"],
        ] {
            let windows = of(all);
            let is_open = |minute: u64| {
                let mut opens = windows.iter().flat_map(Window::stretches);
                opens.any(|(from, to)| (from..to).contains(&minute) || (from..to).contains(&(minute + WEEK)))
            };
            let (mut open, mut next) = (0, None);
            for minute in (0..2 * WEEK).rev() {
                if is_open(minute % WEEK) {
                    (open, next) = (open + 1, Some(minute));
                    assert_eq!(windows.open_next(at(minute)), None, "{all:?} at {minute}");
                } else if let Some(next) = next {
                    assert_eq!(windows.open_next(at(minute)), Some(at(next)), "{all:?} at {minute}");
                }
                let between = windows.open_between(at(minute), at(2 * WEEK));
                assert_eq!(between, Millis(open * MINUTE), "{all:?} from {minute}");
            }
        }
        assert_eq!(Windows::default().open_next(at(7)), None);
        assert_eq!(Windows::default().open_between(at(1), at(3)), Millis(2 * MINUTE));
        assert_eq!(of(&["12:00-13:00"]).open_between(at(3), at(1)), Millis(0));
    }

    #[test]
    fn a_time_is_named_within_its_week() {
        // 2026-12-18 was a Friday.
        assert_eq!(time_of_week(Timestamp(1_797_630_000_000)), "Fri 21:40");
        assert_eq!(time_of_week(Timestamp(0)), "Thu 00:00");
    }

    #[test]
    fn there_are_at_most_two_for_each_day() {
        let one: Window = "22:00-23:00".parse().expect("a window");
        assert!(Windows::new(&[one; Windows::MOST]).is_some());
        assert!(Windows::new(&[one; Windows::MOST + 1]).is_none());
    }
}
