//! The order in which slots and waits are shown.

use api::proto as pb;

/// By name, with the numbers in it as numbers: `db-2` comes before `db-10`.
pub fn in_order(slots: &[pb::Slot]) -> Vec<&pb::Slot> {
    let mut all: Vec<&pb::Slot> = slots.iter().collect();
    all.sort_by_cached_key(|slot| (natural(&slot.slot), slot.incoming));
    all
}

/// The text in pieces, each with the number that follows it.
fn natural(text: &str) -> Vec<(String, u64)> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let number = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let (word, after) = rest.split_at(number);
        let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
        let (digits, after) = after.split_at(end);
        // One that is too large for a number is compared as text.
        let value = digits.parse();
        pieces.push((
            if value.is_err() { format!("{word}{digits}") } else { word.to_owned() },
            value.unwrap_or_default(),
        ));
        rest = after;
    }
    pieces
}

/// Whether the wait needs an operator, and stops all members.
pub(crate) fn stops_the_group(wait: &pb::Wait) -> bool {
    wait.acts == "Operator" && (wait.subject.is_empty() || wait.reason == "PluginUnreachable")
}

/// A group's waits, with those that need an operator first, beginning with those that stop the whole group.
pub fn waits_in_order(group: &pb::Group) -> Vec<&pb::Wait> {
    let mut waits: Vec<&pb::Wait> = group.waits.iter().collect();
    waits.sort_by_key(|it| (it.acts != "Operator", !stops_the_group(it)));
    waits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_in_the_order_of_their_numbers() {
        let slot = |name: &str| pb::Slot { slot: name.into(), ..pb::Slot::default() };
        let order = |names: &[&str]| {
            let slots: Vec<pb::Slot> = names.iter().map(|name| slot(name)).collect();
            in_order(&slots).iter().map(|slot| slot.slot.clone()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(order(&["10", "9", "0", "1"]), "0 1 9 10");
        assert_eq!(
            order(&["db-10", "db-2", "db", "app-3", "db-2-b", "db-2-a"]),
            "app-3 db db-2 db-2-a db-2-b db-10"
        );
        let huge = "99999999999999999999999";
        assert_eq!(order(&[huge, "1"]), format!("1 {huge}"));
    }
}
