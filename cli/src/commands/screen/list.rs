//! What the screen of all groups knows, and what its keys do.

use api::proto as pb;
use cluster_ops::managers::members::is_owned;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// What the screen of all groups shows.
pub(super) struct ListScreen {
    /// Those in trouble first.
    pub(super) groups: Vec<pb::Group>,
    /// The other kinds, with the stalled ones first.
    pub(super) objects: Vec<pb::Object>,
    /// The name of the one that is marked: it keeps its mark when the order changes.
    pub(super) marked: String,
    /// Why nothing is known of the groups at the moment.
    pub(super) lost: Option<String>,
    pub(super) notice: String,
}

/// What follows from a key.
#[derive(Debug, PartialEq)]
pub(super) enum Does {
    Nothing,
    Quit,
    Interrupt,
    Open(Box<pb::Group>),
}

impl ListScreen {
    pub(super) fn new(groups: Vec<pb::Group>) -> Self {
        let mut screen = Self {
            groups: Vec::new(),
            objects: Vec::new(),
            marked: String::new(),
            lost: None,
            notice: String::new(),
        };
        screen.hear(Ok(groups));
        screen
    }

    pub(super) fn show_all(&mut self, mut listed: Result<diagnosis::reads::Everything, String>) {
        if let Ok((_, objects)) = &mut listed {
            self.objects = std::mem::take(objects);
            self.objects.sort_by_key(|it| (it.state != "Stalled", it.state == "Converged"));
        }
        self.hear(listed.map(|it| it.0));
    }

    pub(super) fn hear(&mut self, told: Result<Vec<pb::Group>, String>) {
        match told.map(|all| Vec::from_iter(all.into_iter().filter(|it| !is_owned(it)))) {
            Ok(groups) => {
                self.groups = in_order_of_trouble(groups);
                self.lost = None;
                if !self.groups.iter().any(|it| it.id == self.marked) {
                    self.marked = self.groups.first().map(|it| it.id.clone()).unwrap_or_default();
                }
            }
            Err(why) => self.lost = Some(why),
        }
    }

    /// The row of the marked group.
    pub(super) fn row(&self) -> Option<usize> {
        self.groups.iter().position(|it| it.id == self.marked)
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Does {
        self.notice.clear();
        let row = self.row().unwrap_or_default();
        let to = match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Does::Interrupt,
            KeyCode::Char('q') | KeyCode::Esc => return Does::Quit,
            KeyCode::Enter => {
                return self.groups.get(row).map_or(Does::Nothing, |it| Does::Open(Box::new(it.clone())));
            }
            KeyCode::Up | KeyCode::Char('k') => row.saturating_sub(1),
            KeyCode::Down | KeyCode::Char('j') => row + 1,
            KeyCode::PageUp => row.saturating_sub(10),
            KeyCode::PageDown => row + 10,
            KeyCode::Home => 0,
            KeyCode::End => usize::MAX,
            _ => return Does::Nothing,
        };
        if let Some(marked) = self.groups.get(to.min(self.groups.len().saturating_sub(1))) {
            self.marked = marked.id.clone();
        }
        Does::Nothing
    }
}

/// What needs attention first, then what is under way, then what is as declared; by name among equals.
fn in_order_of_trouble(mut groups: Vec<pb::Group>) -> Vec<pb::Group> {
    let rank = |it: &pb::Group| match it.conditions.iter().any(pb::Condition::is_trouble) {
        true => 0,
        false if it.waits.iter().any(|wait| wait.acts == "Operator") => 1,
        false if !it.converged => 2,
        false => 3,
    };
    groups.sort_by(|one, other| (rank(one), &one.id).cmp(&(rank(other), &other.id)));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, converged: bool, acts: &str, is_trouble: bool) -> pb::Group {
        let stalled = pb::Condition { r#type: "Stalled".into(), ..pb::Condition::default() };
        let wait = pb::Wait { acts: acts.into(), ..pb::Wait::default() };
        pb::Group {
            id: name.into(),
            converged,
            waits: (!acts.is_empty()).then_some(wait).into_iter().collect(),
            conditions: is_trouble.then_some(stalled).into_iter().collect(),
            ..pb::Group::default()
        }
    }

    fn press(screen: &mut ListScreen, key: KeyCode) -> Does {
        screen.press(KeyEvent::new(key, KeyModifiers::NONE))
    }

    #[test]
    fn trouble_comes_first_and_the_mark_stays_with_its_group() {
        let mut screen = ListScreen::new(vec![
            group("at-rest", true, "", false),
            group("b-moves", false, "Managers", false),
            group("a-moves", false, "Managers", false),
            group("paused", false, "Operator", false),
            group("stalled", false, "Operator", true),
        ]);
        let names: Vec<&str> = screen.groups.iter().map(|it| &*it.id).collect();
        assert_eq!(names, ["stalled", "paused", "a-moves", "b-moves", "at-rest"]);
        press(&mut screen, KeyCode::Down);
        assert_eq!(screen.marked, "paused");
        screen.hear(Ok(vec![
            group("a", false, "", true),
            group("b", false, "", true),
            group("paused", true, "", false),
        ]));
        assert_eq!((&*screen.marked, screen.row()), ("paused", Some(2)));
        press(&mut screen, KeyCode::End);
        press(&mut screen, KeyCode::Down);
        assert!(matches!(press(&mut screen, KeyCode::Enter), Does::Open(it) if it.id == "paused"));
        screen.hear(Err("nobody answers".into()));
        assert_eq!(screen.groups.len(), 3, "what was known is still shown");
        screen.hear(Ok(Vec::new()));
        assert_eq!(press(&mut screen, KeyCode::Enter), Does::Nothing);
        press(&mut screen, KeyCode::Up);
    }
}
