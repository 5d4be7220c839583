//! How the screen of all groups looks.

use diagnosis::order::waits_in_order;
use kit::escape;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::{Cell, Row, Table, TableState};

use super::list::ListScreen;
use super::look::{Look, colour_of, coloured};

const KEYS: &str = "up/down: select  enter: watch the group  q: quit";

pub(super) fn draw(frame: &mut Frame<'_>, screen: &ListScreen, look: Look) {
    let height = if screen.objects.is_empty() {
        0
    } else {
        (screen.objects.len() + 1).min(usize::from(frame.area().height / 2))
    };
    let heights =
        [Constraint::Length(1), Constraint::Min(0), Constraint::Length(height as u16), Constraint::Length(1)];
    let [head, body, others, foot] = Layout::vertical(heights).areas(frame.area());
    frame.render_widget(objects(screen, look), others);
    frame.render_widget(header(screen, look), head);
    let rows = screen.groups.iter().map(|it| {
        let waits = waits_in_order(it).first().map(|wait| escape::line(&wait.message)).unwrap_or_default();
        Row::new([
            Cell::from(escape::line(&it.id)),
            Cell::from(Line::from(coloured(it.state.clone(), colour_of(&it.state), look))),
            Cell::from(format!("{}/{}", it.ready, it.desired)),
            Cell::from(format!("{}/{}", it.updated, it.desired)),
            Cell::from(waits),
        ])
    });
    let longest = screen.groups.iter().map(|it| it.id.chars().count()).max().unwrap_or_default();
    let widths = [
        Constraint::Length(longest.clamp(4, 24) as u16),
        Constraint::Length(17),
        Constraint::Length(11),
        Constraint::Length(11),
        Constraint::Min(0),
    ];
    let names = Row::new(["NAME", "STATE", "READY", "UPDATED", "WAITS FOR"]);
    let table = Table::new(rows, widths)
        .header(names.style(Style::new().add_modifier(Modifier::BOLD)))
        .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED))
        // A reversed line cannot be seen everywhere.
        .highlight_symbol("> ");
    frame.render_stateful_widget(table, body, &mut TableState::default().with_selected(screen.row()));
    let foot_line = if screen.notice.is_empty() { KEYS.to_owned() } else { escape::line(&screen.notice) };
    frame.render_widget(Line::from(foot_line), foot);
}

fn objects(screen: &ListScreen, look: Look) -> Table<'static> {
    let rows = screen.objects.iter().map(|it| {
        let state = Line::from(coloured(it.state.clone(), colour_of(&it.state), look));
        Row::new([
            Cell::from(escape::line(&it.name)),
            Cell::from(state),
            Cell::from(escape::line(&it.summary)),
        ])
    });
    let longest = screen.objects.iter().map(|it| it.name.len()).max().unwrap_or_default();
    Table::new(rows, [Constraint::Length(longest.min(36) as u16), Constraint::Length(11), Constraint::Min(0)])
        .header(Row::new(["OBJECT", "STATE", "SUMMARY"]).style(Style::new().add_modifier(Modifier::BOLD)))
}

fn header(screen: &ListScreen, look: Look) -> Line<'static> {
    let converged = screen.groups.iter().filter(|it| it.converged).count();
    let counts = format!("{converged} of {} groups have converged", screen.groups.len());
    match &screen.lost {
        None => Line::from(counts),
        Some(_) => Line::from(vec![
            coloured("reconnecting", Color::Red, look),
            format!("; last known: {counts}").into(),
        ]),
    }
}
