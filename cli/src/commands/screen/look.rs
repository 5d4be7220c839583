//! Colours and weights that all screens share.

use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;

/// What the user allows the screen to use. Without colours, symbols and words say the same.
#[derive(Clone, Copy)]
pub(super) struct Look {
    pub(super) colour: bool,
}

pub(super) fn bold(text: impl Into<String>) -> Span<'static> {
    Span::styled(text.into(), Style::new().add_modifier(Modifier::BOLD))
}

pub(super) fn coloured(text: impl Into<String>, colour: Color, look: Look) -> Span<'static> {
    let style = if look.colour { Style::new().fg(colour) } else { Style::new() };
    Span::styled(text.into(), style)
}

/// The colour of a group's state; its name always stands beside it.
pub(super) fn colour_of(state: &str) -> Color {
    match state {
        "Converged" => Color::Green,
        "Stalled" => Color::Red,
        _ => Color::Yellow,
    }
}
