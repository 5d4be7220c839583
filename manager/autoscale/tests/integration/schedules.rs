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
