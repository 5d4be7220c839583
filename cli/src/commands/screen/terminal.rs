//! The terminal as a whole screen: it is restored however the program ends.

use std::io;

use ratatui::crossterm::event::{self, Event};
use ratatui::{DefaultTerminal, Frame};
use tokio::sync::mpsc;

use super::look::Look;
use crate::report::Failure;

pub(super) struct Terminal {
    screen: DefaultTerminal,
    events: mpsc::Receiver<io::Result<Event>>,
    look: Look,
}

impl Terminal {
    pub(super) fn open() -> Result<Self, Failure> {
        // It also restores the terminal when the program panics.
        let screen = ratatui::try_init().map_err(|error| {
            let _ = ratatui::try_restore();
            failed(&error)
        })?;
        let (sender, events) = mpsc::channel(16);
        // It ends with the program: a read cannot be interrupted.
        std::thread::spawn(move || {
            loop {
                let event = event::read();
                let is_last = event.is_err();
                if sender.blocking_send(event).is_err() || is_last {
                    return;
                }
            }
        });
        let colour = std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty());
        Ok(Self { screen, events, look: Look { colour } })
    }

    pub(super) fn draw(&mut self, view: impl FnOnce(&mut Frame<'_>, Look)) -> Result<(), Failure> {
        let look = self.look;
        self.screen.draw(|frame| view(frame, look)).map(drop).map_err(|error| failed(&error))
    }

    /// The next key that is pressed, or change of the size.
    pub(super) async fn event(&mut self) -> Result<Event, Failure> {
        match self.events.recv().await {
            Some(event) => event.map_err(|error| failed(&error)),
            None => Err(failed(&io::ErrorKind::UnexpectedEof.into())),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Nothing more can be done for it.
        let _ = ratatui::try_restore();
    }
}

fn failed(error: &io::Error) -> Failure {
    Failure::new("cannot use the terminal")
        .cause(error.to_string())
        .remedy("pipe the output through `cat` to get plain text instead")
}
