//! The chain as lines: when, for how long, and what.

use comfy_table::{ContentArrangement, Table, presets};
use kit::escape;

use super::chain::{Kind, Link};
use crate::output::span;

const DAY: u64 = 24 * 3600 * 1000;

/// The links in their order, wrapped to this width if there is one.
pub(super) fn lines(links: &[Link], now: u64, width: Option<u16>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(match width {
        Some(_) => ContentArrangement::Dynamic,
        None => ContentArrangement::Disabled,
    });
    if let Some(width) = width {
        table.set_width(width);
    }
    let mut row = |when: &str, ago: &str, what: &str| {
        table.add_row([when, ago, &escape::line(what)]);
    };
    for link in links {
        let lasted = link.at.map(|at| span(now.saturating_sub(at) as i64 / 1000));
        let (when, ago) = match (link.is_now, &lasted) {
            (true, Some(lasted)) => ("now".to_owned(), format!("for {lasted}")),
            (true, None) => ("now".to_owned(), String::new()),
            (false, _) => (
                link.at.map(|at| clock(at, now)).unwrap_or_default(),
                lasted.map(|it| format!("{it} ago")).unwrap_or_default(),
            ),
        };
        row(&when, &ago, &what(link));
        if let Some(until) = link.until.filter(|until| *until > now) {
            let left = span((until - now).div_ceil(1000) as i64);
            row("", "", &format!("until {} ({left} left)", clock(until, now)));
        }
        match &*link.acts {
            "Operator" => row("", "", "Operator action required."),
            "Managers" if link.reason.ends_with("Backoff") => {
                row("", "", "Retrying automatically. If the error persists, fix its cause.")
            }
            "Managers" => row("", "", "No action needed; retrying automatically."),
            _ => {}
        }
        if !link.next.is_empty() {
            row("", "", &format!("Next step: {}", link.next));
        }
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.to_string().lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

fn what(link: &Link) -> String {
    let (often, alike) = match link.times {
        0 | 1 => Default::default(),
        times => (format!(" ({times} times)"), format!(", {times} similar")),
    };
    let (reason, message) = (&link.reason, &link.message);
    match link.kind {
        Kind::AsDeclared => message.clone(),
        Kind::Rollout => format!("rollout {reason}: {message}"),
        Kind::Wait => format!("pending ({reason}{alike}): {message}"),
        Kind::Commit | Kind::Event | Kind::Slot | Kind::Condition => format!("{reason}{often}: {message}"),
    }
}

/// The time of a day in UTC; with the day when that is not the last one.
fn clock(at: u64, now: u64) -> String {
    let format = if now.abs_diff(at) < DAY { "%H:%M:%S" } else { "%b %d %H:%M" };
    jiff::Timestamp::from_millisecond(at as i64).map(|at| at.strftime(format).to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-02 03:04:05 UTC.
    const NOW: u64 = 1_767_323_045_000;

    fn chain() -> Vec<Link> {
        let commit = Link::new(Kind::Commit, "Committed", "revision 2 by user:ann: Allocation.Size: 3 -> 5");
        let event = Link::new(Kind::Event, "InstanceLost", "i-7 in slot 3");
        let wait = Link::new(
            Kind::Wait,
            "NotHealthyYet",
            "i-9 in slot 3 is not healthy yet: the command `test -e /ready` ended with 1, and said nothing",
        );
        vec![
            commit.at(NOW - 3 * DAY),
            Link { times: 4, ..event.at(NOW - 95_000) },
            Link {
                until: Some(NOW + 30_000),
                acts: "Operator".into(),
                next: "infrakit rollout abort web".into(),
                ..wait.since(Some(NOW - 20_000))
            },
        ]
    }

    #[test]
    fn a_chain_is_read_in_the_order_of_time_and_fits_its_width() {
        assert_eq!(
            lines(&chain(), NOW, Some(80)),
            "\
Dec 30 03:04  3d ago   Committed: revision 2 by user:ann: Allocation.Size: 3
                       -> 5
03:02:30      1m ago   InstanceLost (4 times): i-7 in slot 3
now           for 20s  pending (NotHealthyYet): i-9 in slot 3 is not healthy
                       yet: the command `test -e /ready` ended with 1, and
                       said nothing
                       until 03:04:35 (30s left)
                       Operator action required.
                       Next step: infrakit rollout abort web"
        );
        assert!(lines(&chain(), NOW, Some(50)).lines().all(|line| line.chars().count() <= 50));
    }

    #[test]
    fn a_line_for_programs_is_one_line() {
        assert_eq!(lines(&chain(), NOW, None).lines().count(), 6);
    }
}
