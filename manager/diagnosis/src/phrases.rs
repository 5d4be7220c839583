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

/// Whether enough voters are reachable to elect a leader.
pub fn has_quorum(outage: &pb::Outage) -> bool {
    outage.reached >= outage.needed
}

/// How long the cluster has had no leader, and whether it lacks a quorum.
pub fn describe_outage(outage: &pb::Outage) -> String {
    let pb::Outage { for_ms, voters, reached, needed } = outage;
    let verdict = match has_quorum(outage) {
        true => "which is enough to elect one".to_owned(),
        false => format!("and a quorum needs {needed}"),
    };
    format!("no leader for {} s: {reached} of {voters} voters are reachable, {verdict}", for_ms / 1000)
}

/// What to do without a leader. A recovery can lose data, so it is suggested only if the quorum is lost.
pub fn remedy_for_outage(outage: &pb::Outage) -> &'static str {
    if has_quorum(outage) {
        return "wait for the election. If it does not end, look for a slow disk or an overloaded host, and \
                check that every manager reaches the others' `advertise` addresses";
    }
    "restart the missing managers with their usual commands, and pass their addresses with --peers if they have \
     moved. If a majority is permanently lost, run `infrakit recover` on a surviving manager's data directory. If \
     the lost machines also ran a Kubernetes control plane, repair etcd first: see \"Recover from a lost quorum\" \
     in docs/kubernetes.md"
}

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

    #[test]
    fn a_recovery_is_suggested_only_without_a_quorum() {
        for (reached, voters, needed, is_lost) in
            [(1, 3, 2, true), (2, 3, 2, false), (3, 3, 2, false), (2, 4, 3, true), (1, 1, 1, false)]
        {
            let outage = pb::Outage { for_ms: 4000, voters, reached, needed };
            let text = format!("{}; {}", describe_outage(&outage), remedy_for_outage(&outage));
            for phrase in ["a quorum needs", "missing managers", "infrakit recover"] {
                assert_eq!(text.contains(phrase), is_lost, "{text}");
            }
        }
    }
}
