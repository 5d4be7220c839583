//! An explanation as lines: when, for how long, and what.

use api::proto::Step;
use comfy_table::{ContentArrangement, Table, presets};
use kit::escape;

use crate::output::span;

const DAY: u64 = 24 * 3600 * 1000;

/// The steps in their order, wrapped to this width if there is one.
pub(super) fn lines(steps: &[Step], now: u64, width: Option<u16>) -> String {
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
    let is_blocked = steps.iter().any(|it| it.acts == "Operator");
    for step in steps {
        let lasted = step.at_ms.map(|at| span(now.saturating_sub(at) as i64 / 1000));
        let (when, ago) = match (step.holds, &lasted) {
            (true, Some(lasted)) => ("now".to_owned(), format!("for {lasted}")),
            (true, None) => ("now".to_owned(), String::new()),
            (false, _) => (
                step.at_ms.map(|at| clock(at, now)).unwrap_or_default(),
                lasted.map(|it| format!("{it} ago")).unwrap_or_default(),
            ),
        };
        row(&when, &ago, &what(step));
        if let Some(until) = step.until_ms.filter(|until| *until > now) {
            let left = span((until - now).div_ceil(1000) as i64);
            row("", "", &format!("until {} ({left} left)", clock(until, now)));
        }
        if let Some(advice) = advice(step, is_blocked, now) {
            row("", "", advice);
        }
        if step.in_boot_step {
            row("", "", "`infrakit logs INSTANCE` shows more of the boot log.");
        }
        if !step.next.is_empty() {
            row("", "", &format!("Next step: {}", step.next));
        }
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.to_string().lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// The waits that end by themselves at their time. Any other wait can last for ever, so it gets no reassurance.
const TIMED_WAITS: [&str; 7] = [
    "MembersOfBeforeAwaited",
    "MembersWatched",
    "ManagersUnsettled",
    "NotRunning",
    "OutsideUpdateWindows",
    "SuccessorAwaited",
    "Unhealthy",
];

/// `is_blocked` means that some wait needs an operator. The others may depend on that one.
fn advice(step: &Step, is_blocked: bool, now: u64) -> Option<&'static str> {
    let reason = step.reason.as_str();
    let is_retried = reason.ends_with("Backoff")
        || ["StartingAgain", "ComparisonAwaited", "OutcomeUnknown"].contains(&reason);
    match &*step.acts {
        "Operator" => Some("Operator action required."),
        "Managers" if is_retried => Some("Retrying automatically. If the error persists, fix its cause."),
        "Managers" if is_blocked => None,
        "Managers" if TIMED_WAITS.contains(&reason) && step.until_ms.is_some_and(|it| it > now) => {
            Some("No action needed until then.")
        }
        "Managers" => Some("The managers keep checking. If this wait persists, look for its cause."),
        _ => None,
    }
}

fn what(step: &Step) -> String {
    let (often, alike) = match step.times {
        0 | 1 => Default::default(),
        times => (format!(" ({times} times)"), format!(", {times} similar")),
    };
    let (reason, message) = (&step.reason, &step.message);
    match step.r#type.as_str() {
        "AsDeclared" => message.clone(),
        "Rollout" => format!("rollout {reason}: {message}"),
        "Wait" => format!("pending ({reason}{alike}): {message}"),
        _ => format!("{reason}{often}: {message}"),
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

    fn chain() -> Vec<Step> {
        let step = |kind: &str, reason: &str, message: &str, ago: u64| Step {
            r#type: kind.into(),
            reason: reason.into(),
            message: message.into(),
            at_ms: Some(NOW - ago),
            ..Step::default()
        };
        let wait =
            "i-9 in slot 3 is not healthy yet: the command `test -e /ready` ended with 1, and said nothing";
        vec![
            step("Commit", "Committed", "revision 2 by user:ann: Allocation.Size: 3 -> 5", 3 * DAY),
            Step { times: 4, ..step("Event", "InstanceLost", "i-7 in slot 3", 95_000) },
            Step {
                holds: true,
                until_ms: Some(NOW + 30_000),
                acts: "Operator".into(),
                next: "infrakit rollout abort web".into(),
                ..step("Wait", "NotHealthyYet", wait, 20_000)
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
    fn only_a_wait_that_ends_at_its_time_needs_no_action() {
        let wait = |reason: &str, until_ms| Step {
            reason: reason.into(),
            acts: "Managers".into(),
            until_ms,
            ..Step::default()
        };
        let reassures = |steps: &[Step]| lines(steps, NOW, None).contains("No action needed");
        let window = wait("OutsideUpdateWindows", Some(NOW + 1));
        assert!(reassures(std::slice::from_ref(&window)));
        assert!(!reassures(&[&chain()[..], &[window]].concat()), "another wait needs an operator");
        for (reason, until) in [
            ("OutsideUpdateWindows", Some(NOW - 1)),
            ("DrainingFromLoadBalancer", None),
            ("Starting", None),
            ("CanariesWatched", Some(NOW + 1)),
            ("RateLimited", Some(NOW + 1)),
            ("OfALaterRelease", Some(NOW + 1)),
        ] {
            assert!(!reassures(&[wait(reason, until)]), "{reason}");
        }
    }

    #[test]
    fn a_wait_for_a_boot_step_points_to_the_boot_log() {
        let wait = |in_boot_step| Step { in_boot_step, message: "any words".into(), ..Step::default() };
        assert!(lines(&[wait(true)], NOW, None).contains("infrakit logs"));
        assert!(!lines(&[wait(false)], NOW, None).contains("infrakit logs"));
    }

    #[test]
    fn a_line_for_programs_is_one_line() {
        assert_eq!(lines(&chain(), NOW, None).lines().count(), 6);
    }
}
