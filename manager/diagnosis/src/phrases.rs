//! Sentences that `doctor` shares with other commands.

use api::proto as pb;

/// The strays of a group in a few words, such as `2 strays (i-1, i-2)`; none if it has none.
pub fn describe_strays(group: &pb::Group) -> Option<String> {
    const MAX_NAMED: usize = 3;
    let count = group.strays.len() as u64 + group.more_strays;
    let named = group.strays.iter().take(MAX_NAMED).map(String::as_str);
    let named: Vec<&str> = named.chain((count > MAX_NAMED as u64).then_some("…")).collect();
    let noun = if count == 1 { "stray" } else { "strays" };
    (count > 0).then(|| format!("{count} {noun} ({})", named.join(", ")))
}

/// What to do about the strays of a group.
pub fn remedy_for_strays(group: &pb::Group) -> String {
    let name = &group.id;
    format!(
        "check what they hold; then adopt one with `infrakit group adopt {name} ID`, or destroy them with \
         `infrakit group destroy-strays {name}`"
    )
}

/// The message of an owned group without "in slot 0" or "on slot 0", because resources, pools and enrollments show no slots.
pub fn without_slot(message: &str) -> String {
    let shortened = message.split_once(" slot ").and_then(|(before, after)| {
        let before = before.strip_suffix(" in").or_else(|| before.strip_suffix(" on"))?;
        let (_, rest) = after.split_once(' ')?;
        // A plugin's own text follows a colon or a parenthesis, and must stay intact.
        (!before.contains(": ") && !before.contains('(')).then(|| format!("{before} {rest}"))
    });
    shortened.unwrap_or_else(|| message.to_owned())
}

/// For how long there has been no leader, and what is missing for one.
pub fn describe_outage(outage: &pb::Outage) -> String {
    format!(
        "no leader for {} s: {} of {} voters are reachable, and a quorum needs {}",
        outage.for_ms / 1000,
        outage.reached,
        outage.voters,
        outage.needed
    )
}

/// What to do without a leader.
pub const NO_LEADER: &str = "restart the missing managers with their usual commands; if a majority \
    is permanently lost, run `infrakit recover` on a surviving manager's data directory. If the lost machines also ran \
    a Kubernetes control plane, repair etcd first: see \"Recover from a lost quorum\" in docs/kubernetes.md";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slot_is_removed_but_a_plugins_text_is_kept() {
        assert_eq!(without_slot("An operation on slot 0 failed."), "An operation failed.");
        assert_eq!(without_slot("Instance a in slot 10 is starting."), "Instance a is starting.");
        let quoted = "Plugin `a` is unreachable: the disk in slot 2 failed.";
        assert_eq!(without_slot(quoted), quoted);
    }
}
