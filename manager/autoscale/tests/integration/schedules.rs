//! Cron schedules.

use autoscale::Schedule;
use model::Timestamp;

fn at(text: &str) -> Timestamp {
    Timestamp(text.parse::<jiff::Timestamp>().expect("a time").as_millisecond() as u64)
}

#[test]
fn a_schedule_follows_its_time_zone_over_a_weekend_with_a_clock_change() {
    let now = at("2030-03-01T00:00Z");
    let office = Schedule::new("0 8 * * mon-fri", "0 18 * * *", "Europe/Berlin", now).expect("a schedule");
    for (time, is_active, until) in [
        ("2030-03-29T06:59:59.999Z", false, "2030-03-29T07:00Z"),
        ("2030-03-29T07:00Z", true, "2030-03-29T17:00Z"),
        ("2030-03-29T17:00Z", false, "2030-04-01T06:00Z"),
        ("2030-03-30T12:00Z", false, "2030-04-01T06:00Z"),
    ] {
        assert_eq!(office.at(at(time)), (is_active, Some(at(until))), "{time}");
    }
}

#[test]
fn a_bad_schedule_names_its_field() {
    for (start, end, zone, error) in [
        ("61 * * * *", "0 1 * * *", "UTC", "Start: `61 * * * *` is not a cron expression"),
        ("0 1 * * *", "0 0 8 * * *", "UTC", "End: `0 0 8 * * *` is not"),
        ("0 0 30 2 *", "0 1 * * *", "UTC", "never occurs"),
        ("0 1 * * *", "0  1 * * *", "UTC", "the same"),
        ("0 1 * * *", "0 2 * * *", "Mars/Olympus", "TimeZone"),
    ] {
        let found = Schedule::new(start, end, zone, at("2030-03-01T00:00Z")).expect_err("it is refused");
        assert!(found.contains(error) && !found.contains('\n'), "{found}");
    }
}

/// The starts within a period. Each ends immediately.
fn starts(cron: &str, zone: &str, from: Timestamp, until: Timestamp) -> Vec<Timestamp> {
    let schedule = Schedule::new(cron, &format!("59,{cron}"), zone, from).expect(cron);
    std::iter::successors(schedule.at(from).1, |it| schedule.at(*it).1)
        .take_while(|it| *it <= until)
        .collect()
}

#[test]
fn a_schedule_agrees_with_a_scan_of_every_minute_around_clock_changes_and_month_ends() {
    use jiff::ToSpan;
    type Rule = fn(jiff::civil::DateTime) -> bool;
    let rules: [(&str, Rule); 5] = [
        ("15 2 * * *", |it| (it.hour(), it.minute()) == (2, 15)),
        ("*/20 0-3,23 * * *", |it| it.minute() % 20 == 0 && (it.hour() + 1) % 24 <= 4),
        ("0 0 1-9 * *", |it| (it.hour(), it.minute()) == (0, 0) && it.day() <= 9),
        ("0 8 L * *", |it| (it.hour(), it.minute()) == (8, 0) && it.day() == it.days_in_month()),
        ("0 8 * * 5L", |it| {
            (it.hour(), it.minute(), it.weekday() as i8) == (8, 0, 5) && it.day() + 7 > it.days_in_month()
        }),
    ];
    let stamp = |it: jiff::Timestamp| Timestamp(it.as_millisecond() as u64);
    for name in ["Europe/Berlin", "Australia/Lord_Howe", "America/Santiago", "Antarctica/Troll"] {
        let zone = jiff::tz::TimeZone::get(name).unwrap();
        let ends =
            ["2021-12-31T12:00Z", "2024-02-29T12:00Z"].map(|it| it.parse::<jiff::Timestamp>().unwrap());
        for middle in zone.following(ends[0]).take(2).map(|it| it.timestamp()).chain(ends) {
            let clock = Vec::from_iter(
                (-2000..2000).map(|it| middle + it.minutes()).map(|it| (stamp(it), zone.to_datetime(it))),
            );
            for (cron, rule) in rules {
                let due = clock.windows(2).filter(|it| {
                    rule(it[1].1)
                        || it[0]
                            .1
                            .series(1.minute())
                            .skip(1)
                            .take_while(|skipped| *skipped < it[1].1)
                            .any(rule)
                });
                let expected = Vec::from_iter(due.map(|it| it[1].0));
                assert_eq!(
                    starts(cron, name, clock[0].0, clock[3999].0),
                    expected,
                    "{cron} in {name} around {middle}"
                );
            }
        }
    }
}

#[test]
fn the_expressions_of_release_0_4_keep_their_meaning() {
    let days = ["*", "*/2", "3/7", "1-31", "L", "1,L", "1W", "15W,20", "30W", "31W", "5,*/9"];
    let weekdays = [
        "*",
        "*/2",
        "*/3",
        "*/7",
        "0",
        "7",
        "0-7",
        "0-3",
        "5-7",
        "1/2",
        "2/5",
        "0/2",
        "1-7/2",
        "0-6/2",
        "MON-SUN",
        "SAT-SUN",
        "SUN-TUE",
        "SAT,SUN",
        "SUN/3",
        "FRIL",
        "0L",
        "7L,1",
        "5#2",
        "SUN#1,MON#5",
        "7#2",
        "7/2",
    ];
    let fields = days
        .iter()
        .flat_map(|day| ["*", "1"].map(|it| (*day, it)))
        .chain(weekdays.iter().flat_map(|it| [("*", *it), ("4", *it)]));
    let mut changed = Vec::new();
    for cron in fields.map(|(day, weekday)| format!("0 8 {day} FEB-SEP {weekday}")) {
        let Ok(old) = cronexpr::parse_crontab(&format!("{cron} UTC")) else { continue };
        let (from, until) = ("2030-01-01T00:00Z", at("2030-10-01T00:00Z"));
        let expected = old
            .iter_after(from)
            .unwrap()
            .map(|it| Timestamp(it.unwrap().timestamp().as_millisecond() as u64));
        if Schedule::new(&cron, "0 0 * * *", "UTC", until).is_err()
            || !expected.take_while(|it| *it <= until).eq(starts(&cron, "UTC", at(from), until))
        {
            changed.push(cron);
        }
    }
    assert!(changed.is_empty(), "{changed:?}");
}
