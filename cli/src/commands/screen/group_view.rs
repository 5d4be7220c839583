//! How the screen of a group looks: a function of what it knows and the time.

mod slots;

use diagnosis::order::waits_in_order;
use kit::escape;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Color;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Sparkline};

use super::group::{GroupScreen, Mode, Sample};
use super::look::{Look, bold, colour_of, coloured};
use crate::output::span;

/// What the keys do; it fits 60 columns.
const KEYS: &str = "p pause  r resume  m promote  a abort  ? help  q quit";
const HELP: &str = "\
p   pause the rollout
r   resume the paused rollout or group
m   promote the canaries and update the remaining members
a   abort the rollout and roll back
q   quit (does not affect the rollout)

Confirm p, r, m and a by pressing y.

Each member is shown as a symbol and a letter.
■ latest template  □ older template  + incoming replacement
The letter is its state; see the legend below the members.";

/// The rows of the plot: two for each number, and one for the time.
const PLOT: u16 = 7;
/// The height of all members in the plot, in hundredths: it leaves a gap to the number above.
const FULL: u64 = 115;
/// The rows that members get before there are events, and the most of these.
const MEMBERS: u16 = 4;
const EVENTS: u16 = 5;
/// How wide the names and numbers before the plot are.
const NAMES: u16 = 18;

pub(super) fn draw(frame: &mut Frame<'_>, screen: &GroupScreen, now: u64, look: Look) {
    let area = frame.area();
    let footer = footer(screen, area.width as usize, look);
    let [head, body, foot] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Min(0),
        Constraint::Length(footer.len() as u16),
    ])
    .areas(area);
    frame.render_widget(header(screen, look), head);
    frame.render_widget(Paragraph::new(footer), foot);
    if screen.mode == Mode::Helping {
        frame.render_widget(Paragraph::new(HELP), body);
        return;
    }
    let waits = waits(screen, now, area.width as usize);
    // The members come first when there is little room, then the numbers over time.
    let room = body.height.saturating_sub(waits.len() as u16 + 1);
    let plot = if room >= PLOT + MEMBERS { PLOT } else { 0 };
    let events = Some(room.saturating_sub(plot + MEMBERS).min(EVENTS))
        .filter(|it| *it > 1 && !screen.events.is_empty())
        .unwrap_or_default();
    let [why, plot, slots, events] = Layout::vertical([
        Constraint::Length(waits.len() as u16 + 1),
        Constraint::Length(plot),
        Constraint::Min(0),
        Constraint::Length(events),
    ])
    .areas(body);
    frame.render_widget(Paragraph::new(waits), why);
    if plot.height > 0 {
        draw_plot(frame, screen, plot);
    }
    frame.render_widget(Paragraph::new(slots::lines(&screen.group, slots, look)), slots);
    if events.height > 0 {
        frame.render_widget(Paragraph::new(latest_events(screen, events.height as usize)), events);
    }
}

fn header(screen: &GroupScreen, look: Look) -> Line<'static> {
    let it = &screen.group;
    let state = match &screen.lost {
        Some(_) => coloured("reconnecting", Color::Red, look),
        None => coloured(it.state.clone(), colour_of(&it.state), look),
    };
    let phase = match &*it.phase {
        "Succeeded" => String::new(),
        phase => format!("  rollout {phase}"),
    };
    Line::from(vec![
        bold(escape::line(&it.id)),
        Span::raw("  "),
        state,
        Span::raw(format!("  {}/{} ready  revision {}{phase}", it.ready, it.desired, it.revision)),
    ])
}

fn footer(screen: &GroupScreen, width: usize, look: Look) -> Vec<Line<'static>> {
    let name = &screen.group.id;
    let line = match (screen.mode, &screen.notice) {
        (Mode::Confirming(order), _) => {
            Line::from(bold(format!("{}?  y: confirm, other keys: cancel", order.command(name))))
        }
        (Mode::Ordering(order), _) => Line::from(format!("{} ...", order.command(name))),
        (Mode::Helping, _) => Line::from("press any key to go back"),
        (Mode::Watching, Some(notice)) => {
            let colour = if notice.is_error { Color::Red } else { Color::Green };
            let lines = wrapped(&notice.text, width, 3).into_iter();
            return lines.map(|line| Line::from(coloured(line.to_string(), colour, look))).collect();
        }
        (Mode::Watching, None) => Line::from(KEYS),
    };
    vec![line]
}

/// What the group waits for, in at most six lines.
fn waits(screen: &GroupScreen, now: u64, width: usize) -> Vec<Line<'static>> {
    if let Some(why) = &screen.lost {
        let what = format!("cannot reach the leader: {why}; the information below may be out of date");
        return wrapped(&what, width, 3);
    }
    let group = &screen.group;
    let Some(first) = waits_in_order(group).first().copied() else {
        let condition = group.conditions.iter().find(|it| it.r#type == "Converged");
        return wrapped(condition.map_or(&group.summary, |it| &it.message), width, 3);
    };
    let left = first.until_ms.filter(|until| *until > now).map(|until| (until - now).div_ceil(1000));
    let left = left.map(|left| format!(" ({} left)", precise(left))).unwrap_or_default();
    let mut lines = wrapped(&format!("pending{left}: {}", first.message), width, 3);
    if first.acts == "Operator" {
        let next = if first.next.is_empty() { String::new() } else { format!(": {}", first.next) };
        lines.extend(wrapped(&format!("Operator action required{next}"), width, 2));
    }
    let more = group.waits.len() as u64 - 1 + group.more_waits;
    if more > 0 {
        lines.push(Line::from(format!("and {more} more; see `infrakit describe {}`", group.id)));
    }
    lines
}

/// A countdown in seconds as long as these matter.
fn precise(seconds: u64) -> String {
    match seconds {
        0..3600 => format!("{}:{:02}", seconds / 60, seconds % 60),
        _ => span(seconds as i64),
    }
}

/// The text in lines of at most this width, and at most so many.
pub(super) fn wrapped(text: &str, width: usize, most: usize) -> Vec<Line<'static>> {
    let mut lines = vec![String::new()];
    for word in escape::line(text).split_whitespace() {
        let last = lines.last_mut().expect("it has one at least");
        let length = last.chars().count();
        if length > 0 && length + 1 + word.chars().count() > width {
            lines.push(word.to_owned());
        } else {
            let space = if length > 0 { " " } else { "" };
            last.push_str(&format!("{space}{word}"));
        }
    }
    let is_cut = lines.len() > most;
    lines.truncate(most);
    if let Some(last) = lines.last_mut().filter(|_| is_cut) {
        *last = last.chars().take(width.saturating_sub(2)).collect::<String>() + " …";
    }
    lines.into_iter().map(Line::from).collect()
}

/// One of the numbers of a sample.
type Of = fn(&Sample) -> u64;

/// Desired, ready and updated on one scale and one axis of time.
fn draw_plot(frame: &mut Frame<'_>, screen: &GroupScreen, area: Rect) {
    let (columns, each) = screen.columns(area.width.saturating_sub(NAMES) as usize);
    let most = columns.iter().map(|it| it.desired.max(it.ready).max(it.updated)).max().unwrap_or_default();
    let group = &screen.group;
    let numbers: [(&str, u64, Of); 3] = [
        ("desired", group.desired, |it| it.desired),
        ("ready", group.ready, |it| it.ready),
        ("updated", group.updated, |it| it.updated),
    ];
    for (row, (name, value, of)) in numbers.into_iter().enumerate() {
        let line = Rect { y: area.y + 2 * row as u16, height: 2, ..area };
        let [names, bars] = Layout::horizontal([Constraint::Length(NAMES), Constraint::Min(0)]).areas(line);
        let label = Rect { y: names.y + 1, height: 1, ..names };
        frame.render_widget(Line::from(format!("{name:<8}{value:>8}")), label);
        let data: Vec<u64> = columns.iter().map(|it| 100 * of(it)).collect();
        frame.render_widget(Sparkline::default().data(&data).max(FULL * most.max(1)), bars);
    }
    let axis = Rect { x: area.x + NAMES, y: area.y + 6, width: area.width.saturating_sub(NAMES), height: 1 };
    let length = span((columns.len() * each) as i64);
    frame.render_widget(Line::from(format!("last {length}")), axis);
}

fn latest_events(screen: &GroupScreen, rows: usize) -> Vec<Line<'static>> {
    let from = screen.events.len().saturating_sub(rows - 1);
    let event = |it: &api::proto::Event| {
        let at = jiff::Timestamp::from_millisecond(it.at_ms as i64).unwrap_or_default();
        let message = escape::line(&it.message);
        Line::from(format!("{} {}: {message}", at.strftime("%H:%M:%S"), it.kind))
    };
    let title = Line::from(bold("events (UTC)"));
    std::iter::once(title).chain(screen.events.iter().skip(from).map(event)).collect()
}

#[cfg(test)]
mod tests;
