//! The screens of a terminal: what is known (`group`, `list`), how that looks (`group_view`, `list_view`), and the loops
//! between the keys, the managers and the terminal.

mod feed;
mod group;
mod group_view;
mod list;
mod list_view;
mod look;
mod terminal;

use std::time::Duration;

use api::{Client, proto as pb};
use ratatui::crossterm::event::{Event, KeyEventKind};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use crate::report::{self, Failure};
use group::{Does, GroupScreen};
use list::ListScreen;
use terminal::Terminal;

/// How often the countdown and the plot go on.
const TICK: Duration = Duration::from_secs(1);
/// How many messages of the managers may wait to be shown.
const QUEUE: usize = 256;

/// How a screen was left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Left {
    ByQuitting,
    /// By Ctrl-C.
    ByInterrupting,
}

impl Left {
    fn code(self) -> u8 {
        match self {
            Left::ByQuitting => 0,
            Left::ByInterrupting => report::INTERRUPTED,
        }
    }
}

/// Shows one group until it is left.
pub(crate) async fn watch(client: &Client, group: pb::Group) -> Result<u8, Failure> {
    let mut terminal = Terminal::open()?;
    tokio::select! {
        left = watched(&mut terminal, client, group) => left.map(Left::code),
        () = spi::stop_signal() => Ok(report::INTERRUPTED),
    }
}

/// Shows all groups, and the one that is chosen, until it is left.
pub(crate) async fn top(client: &Client, groups: Vec<pb::Group>) -> Result<u8, Failure> {
    let mut terminal = Terminal::open()?;
    tokio::select! {
        left = listed(&mut terminal, client, groups) => left.map(Left::code),
        () = spi::stop_signal() => Ok(report::INTERRUPTED),
    }
}

async fn watched(terminal: &mut Terminal, client: &Client, group: pb::Group) -> Result<Left, Failure> {
    let (news, mut heard) = mpsc::channel(QUEUE);
    let (orders, ordered) = mpsc::channel(1);
    let name = group.id.clone();
    let shown = async {
        let mut screen = GroupScreen::new(group);
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            terminal.draw(|frame, look| group_view::draw(frame, &screen, now(), look))?;
            tokio::select! {
                biased;
                event = terminal.event() => match event? {
                    Event::Key(key) if key.kind != KeyEventKind::Release => match screen.press(key) {
                        Does::Nothing => {}
                        Does::Quit => return Ok(Left::ByQuitting),
                        Does::Interrupt => return Ok(Left::ByInterrupting),
                        // One at a time is confirmed, so there is room.
                        Does::Order(order) => drop(orders.try_send(order)),
                    },
                    _ => {}
                },
                Some(first) = heard.recv() => {
                    screen.hear(first);
                    while let Ok(next) = heard.try_recv() {
                        screen.hear(next);
                    }
                }
                _ = tick.tick() => screen.sample(),
            }
        }
    };
    tokio::select! {
        left = shown => left,
        failure = feed::group(client, &name, &news) => Err(failure),
        failure = feed::events(client, &name, &news) => Err(failure),
        failure = feed::orders(client, &name, ordered, &news) => Err(failure),
    }
}

async fn listed(terminal: &mut Terminal, client: &Client, groups: Vec<pb::Group>) -> Result<Left, Failure> {
    let mut screen = ListScreen::new(groups);
    loop {
        let chosen = match chosen(terminal, client, &mut screen).await? {
            Ok(left) => return Ok(left),
            Err(chosen) => chosen,
        };
        match watched(terminal, client, chosen).await {
            Ok(Left::ByQuitting) => {}
            Ok(Left::ByInterrupting) => return Ok(Left::ByInterrupting),
            // It was destroyed, perhaps: the others are still there.
            Err(failure) => screen.notice = failure.what,
        }
    }
}

/// How the list was left, or else the group that was chosen.
async fn chosen(
    terminal: &mut Terminal,
    client: &Client,
    screen: &mut ListScreen,
) -> Result<Result<Left, pb::Group>, Failure> {
    let (news, mut heard) = mpsc::channel(1);
    let shown = async {
        loop {
            terminal.draw(|frame, look| list_view::draw(frame, screen, look))?;
            tokio::select! {
                biased;
                event = terminal.event() => match event? {
                    Event::Key(key) if key.kind != KeyEventKind::Release => match screen.press(key) {
                        list::Does::Nothing => {}
                        list::Does::Quit => return Ok(Ok(Left::ByQuitting)),
                        list::Does::Interrupt => return Ok(Ok(Left::ByInterrupting)),
                        list::Does::Open(group) => return Ok(Err(*group)),
                    },
                    _ => {}
                },
                Some(next) = heard.recv() => screen.show_all(next),
            }
        }
    };
    tokio::select! {
        chosen = shown => chosen,
        failure = feed::groups(client, &news) => Err(failure),
    }
}

fn now() -> u64 {
    jiff::Timestamp::now().as_millisecond().max(0) as u64
}
