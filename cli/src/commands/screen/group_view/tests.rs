//! Golden screens: what is seen, without colours.

use api::proto as pb;
use ratatui::Terminal;
use ratatui::backend::TestBackend;

use super::*;
use crate::commands::screen::group::{News, Order};

/// 2026-01-02 03:04:05 UTC.
const NOW: u64 = 1_767_323_045_000;

fn slot(ordinal: usize, state: &str, template: u64) -> pb::Slot {
    pb::Slot {
        slot: ordinal.to_string(),
        instance: format!("i-{ordinal}"),
        state: state.into(),
        template_revision: template,
        ..pb::Slot::default()
    }
}

/// Five members, of which one fails with the new template.
fn rolling() -> GroupScreen {
    let mut slots: Vec<pb::Slot> = (0..5).map(|ordinal| slot(ordinal, "Ready", 1)).collect();
    slots[0] = slot(0, "Ready", 2);
    slots.push(pb::Slot { incoming: true, ..slot(1, "Unhealthy", 2) });
    let wait = pb::Wait {
        reason: "NotHealthyYet".into(),
        message: "i-9 in slot 1 is not healthy yet: connection refused".into(),
        until_ms: Some(NOW + 95_000),
        acts: "Managers".into(),
        ..pb::Wait::default()
    };
    let mut screen = GroupScreen::new(pb::Group {
        id: "web".into(),
        revision: 2,
        target_revision: 2,
        phase: "Running".into(),
        state: "RollingOut".into(),
        desired: 5,
        ready: 5,
        updated: 1,
        slots,
        waits: vec![wait],
        more_waits: 1,
        ..pb::Group::default()
    });
    for second in 0..30 {
        screen.group.updated = u64::from(second > 9);
        screen.group.ready = if (20..25).contains(&second) { 4 } else { 5 };
        screen.sample();
    }
    for (kind, message) in
        [("RolloutStarted", "to the template of revision 2"), ("InstanceReady", "i-8 in slot 0")]
    {
        screen.hear(News::Event(Box::new(pb::Event {
            at_ms: NOW - 9000,
            kind: kind.into(),
            message: message.into(),
            ..pb::Event::default()
        })));
    }
    screen
}

fn drawn(screen: &GroupScreen, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("it is in memory");
    let look = Look { colour: false };
    terminal.draw(|frame| draw(frame, screen, NOW, look)).expect("it is in memory");
    let buffer = terminal.backend().buffer();
    let row = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
    (0..height).map(row).collect::<Vec<_>>().join("\n") + "\n"
}

/// The screens stand in files, so that they are read as they are seen.
fn is_golden(name: &str, screen: &str) {
    let path = format!("{}/src/commands/screen/group_view/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(screen, golden, "{path} has another screen than:\n{screen}");
}

#[test]
fn a_rollout_on_a_usual_terminal() {
    is_golden("rolling", &drawn(&rolling(), 80, 24));
}

#[test]
fn a_paused_rollout_on_a_narrow_terminal() {
    let mut screen = rolling();
    screen.group.state = "Stalled".into();
    screen.group.phase = "Paused".into();
    screen.group.waits = vec![pb::Wait {
        message:
            "the rollout is paused because a new member failed; run `infrakit rollout resume`, `abort` or \
             `undo`"
                .into(),
        acts: "Operator".into(),
        next: "infrakit rollout abort web".into(),
        ..pb::Wait::default()
    }];
    screen.mode = Mode::Confirming(Order::Abort);
    is_golden("paused", &drawn(&screen, 60, 20));
}

#[test]
fn ten_thousand_members_are_numbers() {
    let mut screen = rolling();
    screen.group =
        pb::Group { desired: 10_000, ready: 9_950, updated: 2_500, slots: Vec::new(), ..screen.group };
    screen.sample();
    is_golden("large", &drawn(&screen, 80, 24));
}

#[test]
fn every_size_can_be_drawn_in_every_mode() {
    let mut screen = rolling();
    screen.group.slots = (0..700).map(|ordinal| slot(ordinal, "Ready", 1)).collect();
    for mode in [Mode::Watching, Mode::Helping, Mode::Ordering(Order::Pause)] {
        screen.mode = mode;
        for lost in [None, Some("no manager answers".to_owned())] {
            screen.lost = lost;
            for (width, height) in [(1, 1), (3, 2), (20, 5), (60, 12), (80, 24), (300, 90)] {
                assert_eq!(drawn(&screen, width, height).lines().count(), height as usize);
            }
        }
    }
}
