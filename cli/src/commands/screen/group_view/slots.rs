//! The members of a group: one by one as long as they fit, otherwise as numbers.

use std::collections::BTreeMap;

use api::proto as pb;
use diagnosis::order::in_order;
use kit::escape;
use ratatui::layout::Rect;
use ratatui::style::Color;
use ratatui::text::{Line, Span};

use crate::commands::screen::look::{Look, bold, coloured};

/// The letter of each state; a state of later versions has its own first letter.
const LETTERS: [(&str, char); 12] = [
    ("Ready", 'R'),
    ("Booting", 'B'),
    ("Creating", 'C'),
    ("Pending", 'P'),
    ("Unhealthy", 'U'),
    ("Failed", 'F'),
    ("Stopped", 'S'),
    ("Paused", 'H'),
    ("Drained", 'N'),
    ("Deleting", 'D'),
    ("Gone", 'G'),
    ("Unknown", '?'),
];

fn letter(state: &str) -> char {
    let known = LETTERS.iter().find(|(name, _)| *name == state).map(|(_, letter)| *letter);
    known.or_else(|| state.chars().next()).unwrap_or('?')
}

fn colour(state: &str) -> Color {
    match state {
        "Ready" => Color::Green,
        "Unhealthy" | "Failed" | "Stopped" | "Gone" | "Unknown" => Color::Red,
        _ => Color::Yellow,
    }
}

/// The template of a member as a symbol.
fn symbol(slot: &pb::Slot, target: u64) -> char {
    match slot.incoming {
        true => '+',
        false if slot.template_revision == target => '■',
        false => '□',
    }
}

/// The names of slots that are longer are left out.
const LONGEST_NAME: usize = 12;

/// The lines for the members in this space.
pub(super) fn lines(group: &pb::Group, space: Rect, look: Look) -> Vec<Line<'static>> {
    let width = space.width as usize;
    let slots = in_order(&group.slots);
    let legend = legend(&slots, group.target_revision, width);
    let rows = (space.height as usize).saturating_sub(1 + legend.len());
    let longest = slots.iter().map(|it| it.slot.chars().count()).max().unwrap_or_default();
    // A symbol, a letter and a space, after the name and with another space if there is room.
    let fits = |cell: usize| slots.len().div_ceil((width / cell).max(1)) <= rows;
    let cell = match longest + 5 {
        named if longest <= LONGEST_NAME && fits(named) => named,
        _ if fits(3) => 3,
        _ => 0,
    };
    let mut lines = vec![Line::from(bold("members"))];
    if slots.is_empty() || cell == 0 {
        lines.extend(numbers(group, &slots, width, look).into_iter().take(rows + legend.len()));
        return lines;
    }
    for row in slots.chunks((width / cell).max(1)) {
        let spans = row.iter().flat_map(|slot| {
            let name =
                if cell > 3 { format!("{:>longest$} ", escape::line(&slot.slot)) } else { String::new() };
            let space = if cell > 3 { "  " } else { " " };
            let what = format!("{}{}{space}", symbol(slot, group.target_revision), letter(&slot.state));
            [Span::raw(name), coloured(what, colour(&slot.state), look)]
        });
        lines.push(Line::from(spans.collect::<Vec<_>>()));
    }
    lines.extend(legend);
    lines
}

/// What the symbols and letters that are there mean.
fn legend(slots: &[&pb::Slot], target: u64, width: usize) -> Vec<Line<'static>> {
    let mut said: Vec<String> = Vec::new();
    let mut say = |what: String| {
        if !said.contains(&what) {
            said.push(what);
        }
    };
    for slot in slots {
        say(match symbol(slot, target) {
            '■' => format!("■ template {target}"),
            '□' => format!("□ template {}", slot.template_revision),
            other => format!("{other} replacement"),
        });
    }
    for slot in slots {
        say(format!("{} {}", letter(&slot.state), slot.state));
    }
    let mut lines: Vec<String> = Vec::new();
    for what in said {
        match lines.last_mut().filter(|last| last.chars().count() + 2 + what.chars().count() <= width) {
            Some(last) => last.push_str(&format!("  {what}")),
            None => lines.push(what),
        }
    }
    lines.into_iter().map(Line::from).collect()
}

/// How many members there are of each kind, with bars.
fn numbers(group: &pb::Group, slots: &[&pb::Slot], width: usize, look: Look) -> Vec<Line<'static>> {
    let mut kinds: BTreeMap<(char, &str), u64> = BTreeMap::new();
    for slot in slots {
        *kinds.entry((symbol(slot, group.target_revision), &slot.state)).or_default() += 1;
    }
    let mut counted: Vec<(String, u64, Color)> = kinds
        .into_iter()
        .map(|((symbol, state), members)| (format!("{symbol} {state}"), members, colour(state)))
        .collect();
    counted.sort_by_key(|(_, members, _)| std::cmp::Reverse(*members));
    if slots.is_empty() {
        counted = vec![
            ("ready".to_owned(), group.ready, Color::Green),
            ("not ready".to_owned(), group.desired.saturating_sub(group.ready), Color::Yellow),
            ("updated".to_owned(), group.updated, Color::Reset),
            ("not updated".to_owned(), group.desired.saturating_sub(group.updated), Color::Reset),
        ];
    }
    let room = width.saturating_sub(24) as u64;
    let all = group.desired.max(1);
    let line = |(name, members, colour): (String, u64, Color)| {
        let bar = "█".repeat((members * room).div_ceil(all).min(room) as usize);
        Line::from(vec![Span::raw(format!("{name:<13}{members:>8}  ")), coloured(bar, colour, look)])
    };
    counted.into_iter().map(line).collect()
}
