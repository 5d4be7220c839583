//! What the screen of one group knows, and what its keys do.

use std::collections::VecDeque;

use api::proto as pb;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::report::Failure;

/// How many events are remembered, and for how many seconds the numbers of members are.
const EVENTS: usize = 50;
const SAMPLES: usize = 3600;

/// What the screen of a group shows.
pub(super) struct GroupScreen {
    pub(super) group: pb::Group,
    /// One for each second since the screen was opened.
    pub(super) samples: VecDeque<Sample>,
    /// The latest ones, oldest first.
    pub(super) events: VecDeque<pb::Event>,
    /// Why nothing is known of the group at the moment.
    pub(super) lost: Option<String>,
    pub(super) mode: Mode,
    /// What the last order came to.
    pub(super) notice: Option<Notice>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Sample {
    pub(super) desired: u64,
    pub(super) ready: u64,
    pub(super) updated: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Watching,
    Helping,
    /// A second key is to confirm it.
    Confirming(Order),
    /// The managers are doing it.
    Ordering(Order),
}

pub(super) struct Notice {
    pub(super) text: String,
    pub(super) is_error: bool,
}

/// What an operator can order with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Pause,
    Resume,
    /// The group itself is paused, not only its rollout.
    ResumeGroup,
    Promote,
    Abort,
}

impl Order {
    /// The command that does the same.
    pub(super) fn command(self, group: &str) -> String {
        let verb = match self {
            Order::Pause => "rollout pause",
            Order::Resume => "rollout resume",
            Order::ResumeGroup => "group resume",
            Order::Promote => "rollout promote",
            Order::Abort => "rollout abort",
        };
        format!("infrakit {verb} {group}")
    }
}

/// A message for the screen of a group.
pub(super) enum News {
    Group(Box<pb::Group>),
    Event(Box<pb::Event>),
    /// No manager answers, and why.
    Lost(String),
    /// What an order came to.
    Done(Order, Result<(), Failure>),
}

/// What follows from a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Does {
    Nothing,
    Quit,
    Interrupt,
    Order(Order),
}

impl GroupScreen {
    pub(super) fn new(group: pb::Group) -> Self {
        Self {
            group,
            samples: VecDeque::new(),
            events: VecDeque::new(),
            lost: None,
            mode: Mode::Watching,
            notice: None,
        }
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Does {
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return Does::Interrupt;
        }
        self.notice = None;
        match (self.mode, key.code) {
            (Mode::Confirming(order), KeyCode::Char('y' | 'Y')) => {
                self.mode = Mode::Ordering(order);
                return Does::Order(order);
            }
            (Mode::Confirming(_) | Mode::Helping, _) => self.mode = Mode::Watching,
            (_, KeyCode::Char('q') | KeyCode::Esc) => return Does::Quit,
            // One order at a time.
            (Mode::Ordering(_), _) => {}
            (Mode::Watching, KeyCode::Char('?')) => self.mode = Mode::Helping,
            (Mode::Watching, key) => {
                let is_paused = self.group.state == "Paused";
                let order = match key {
                    KeyCode::Char('p') => Order::Pause,
                    KeyCode::Char('r') if is_paused => Order::ResumeGroup,
                    KeyCode::Char('r') => Order::Resume,
                    KeyCode::Char('m') => Order::Promote,
                    KeyCode::Char('a') => Order::Abort,
                    _ => return Does::Nothing,
                };
                self.mode = Mode::Confirming(order);
            }
        }
        Does::Nothing
    }

    pub(super) fn hear(&mut self, news: News) {
        match news {
            News::Group(group) => {
                self.group = *group;
                self.lost = None;
            }
            News::Event(event) => {
                if self.events.len() == EVENTS {
                    self.events.pop_front();
                }
                self.events.push_back(*event);
            }
            News::Lost(why) => self.lost = Some(why),
            News::Done(order, done) => {
                self.mode = Mode::Watching;
                let command = order.command(&self.group.id);
                self.notice = Some(match done {
                    Ok(()) => Notice { text: format!("done: {command}"), is_error: false },
                    Err(failure) => {
                        let parts = [failure.what, failure.cause, failure.remedy];
                        let said: Vec<String> = parts.into_iter().filter(|it| !it.is_empty()).collect();
                        Notice { text: format!("error: {}", said.join("; ")), is_error: true }
                    }
                });
            }
        }
    }

    /// Remembers the numbers of this second.
    pub(super) fn sample(&mut self) {
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        let pb::Group { desired, ready, updated, .. } = self.group;
        self.samples.push_back(Sample { desired, ready, updated });
    }

    /// The samples in at most so many columns, and the seconds of one column. Where many share one, the fewest count: no
    /// dip is lost.
    pub(super) fn columns(&self, width: usize) -> (Vec<Sample>, usize) {
        let each = self.samples.len().div_ceil(width.max(1)).max(1);
        let fewest = |one: Sample, other: &Sample| Sample {
            desired: other.desired,
            ready: one.ready.min(other.ready),
            updated: one.updated.min(other.updated),
        };
        let samples: Vec<Sample> = self.samples.iter().copied().collect();
        (samples.chunks(each).map(|part| part.iter().fold(part[0], fewest)).collect(), each)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(c: char) -> KeyEvent {
        KeyEvent::new(KeyCode::Char(c), KeyModifiers::NONE)
    }

    fn screen() -> GroupScreen {
        GroupScreen::new(pb::Group { id: "web".into(), desired: 3, ready: 3, ..pb::Group::default() })
    }

    #[test]
    fn an_order_needs_a_second_key() {
        let mut screen = screen();
        for other in ['n', 'a', 'q', '?'] {
            assert_eq!(screen.press(key('a')), Does::Nothing);
            assert_eq!(screen.mode, Mode::Confirming(Order::Abort));
            assert_eq!(screen.press(key(other)), Does::Nothing, "{other} confirms nothing");
            assert_eq!(screen.mode, Mode::Watching);
        }
        screen.press(key('a'));
        assert_eq!(screen.press(key('y')), Does::Order(Order::Abort));
        screen.press(key('p'));
        assert_eq!(screen.press(key('y')), Does::Nothing, "one at a time");
        screen.hear(News::Done(Order::Abort, Err(Failure::new("it has no rollout").remedy("none"))));
        let notice = screen.notice.as_ref().expect("it says what came of it");
        assert_eq!((&*notice.text, notice.is_error), ("error: it has no rollout; none", true));
        assert_eq!(screen.press(key('q')), Does::Quit);
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert_eq!(screen.press(interrupt), Does::Interrupt);
    }

    #[test]
    fn what_is_paused_is_resumed() {
        let mut screen = screen();
        screen.press(key('r'));
        assert_eq!(screen.mode, Mode::Confirming(Order::Resume));
        screen.press(key('n'));
        screen.group.state = "Paused".into();
        screen.press(key('r'));
        assert_eq!(screen.mode, Mode::Confirming(Order::ResumeGroup));
    }

    #[test]
    fn no_dip_is_lost_in_a_narrow_plot() {
        let mut screen = screen();
        for second in 0..100 {
            screen.group.ready = if second == 41 { 1 } else { 3 };
            screen.sample();
        }
        let (columns, each) = screen.columns(10);
        assert_eq!((columns.len(), each), (10, 10));
        let ready: Vec<u64> = columns.iter().map(|it| it.ready).collect();
        assert_eq!(ready, [3, 3, 3, 3, 1, 3, 3, 3, 3, 3]);
        assert_eq!(screen.columns(200).1, 1);
    }
}
