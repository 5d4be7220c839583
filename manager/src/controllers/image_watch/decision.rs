//! Whether the image watch may roll a group out to a digest, as pure functions of the group's history.

use model::state::Accepted;
use model::{GroupSpec, Opaque};
use serde_json::Value;

/// The author of the watch's revisions.
pub(super) const ACTOR: &str = "manager:image-watch";

/// Older rollbacks are forgotten, so that the list stays small.
const MAX_ROLLED_BACK: usize = 100;

/// What the managers read of the instance property `boot`.
pub(super) struct BootImage {
    pub(super) is_watched: bool,
    pub(super) digest: Option<String>,
}

impl BootImage {
    pub(super) fn of(spec: &GroupSpec) -> Option<Self> {
        fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
            object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
        }
        let properties: Value = serde_json::from_str(spec.template.instance.properties.as_json()).ok()?;
        let boot = field(&properties, "boot")?;
        let digest = field(boot, "digest").and_then(Value::as_str).filter(|it| !it.is_empty());
        Some(Self {
            is_watched: field(boot, "watch") == Some(&Value::Bool(true)),
            digest: digest.map(str::to_owned),
        })
    }

    /// The spec with an empty digest, which its plugin fills in. All other bytes stay, so the result equals what a commit of the
    /// user's file would store.
    pub(super) fn unpinned(&self, spec: &GroupSpec) -> GroupSpec {
        let (text, quoted) =
            (spec.template.instance.properties.as_json(), Value::from(self.digest.clone()).to_string());
        let emptied = |(at, _): (usize, &str)| {
            let mut spec = spec.clone();
            let properties = format!("{}\"\"{}", &text[..at], &text[at + quoted.len()..]);
            spec.template.instance.properties = Opaque::from_json(properties);
            spec
        };
        // Another property may have the same value.
        let is_unpinned = |it: &GroupSpec| Self::of(it).is_some_and(|boot| boot.digest.is_none());
        let found =
            text.match_indices(&quoted).filter(|_| self.digest.is_some()).map(emptied).find(is_unpinned);
        found.unwrap_or_else(|| spec.clone())
    }
}

/// One revision in a group's history.
pub(super) struct Step {
    digest: Option<String>,
    by_watch: bool,
}

impl Step {
    pub(super) fn of(revision: &Accepted) -> Self {
        Self {
            digest: BootImage::of(&revision.spec).and_then(|it| it.digest),
            by_watch: revision.by.0 == ACTOR,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    UpToDate,
    RollOut,
    RolledBack,
    /// The source keeps returning to this image, as with two mirrors of which one lags.
    Flapping,
    /// An earlier revision had this image, and this leader has not seen the source change to it. The leader's host may simply
    /// have an older copy of the file than the previous leader's host.
    PossiblyStale,
}

/// The stored digests, separated by spaces, and those that the history shows as rolled back: the group left them for an earlier
/// image, and the watch did not do that. The current digest is never among them, because an operator has chosen it again.
pub(super) fn rolled_back(stored: &str, history: &[Step]) -> Vec<String> {
    let mut digests: Vec<String> = stored.split_whitespace().map(str::to_owned).collect();
    for (at, next) in history.iter().enumerate().skip(1) {
        let Some(left) = &history[at - 1].digest else { continue };
        let goes_back = !next.by_watch && history[..at].iter().any(|it| it.digest == next.digest);
        let is_used_again = history[at..].iter().any(|it| it.digest.as_ref() == Some(left));
        if goes_back && !is_used_again && !digests.contains(left) {
            digests.push(left.clone());
        }
    }
    digests.retain(|it| Some(it) != history.last().and_then(|current| current.digest.as_ref()));
    digests.split_off(digests.len().saturating_sub(MAX_ROLLED_BACK))
}

/// `found` is the digest at the source, and `current` that of the spec. A group from feature level 1 has no history.
pub(super) fn decide(
    found: &str,
    current: Option<&str>,
    history: &[Step],
    rolled_back: &[String],
    has_seen_change: bool,
) -> Decision {
    let has_it = |step: &Step| step.digest.as_deref() == Some(found);
    if current == Some(found) {
        Decision::UpToDate
    } else if rolled_back.iter().any(|it| it == found) {
        Decision::RolledBack
    } else if history.iter().rev().take_while(|it| it.by_watch).filter(|it| has_it(it)).count() >= 2 {
        Decision::Flapping
    } else if history.iter().any(has_it) && !has_seen_change {
        Decision::PossiblyStale
    } else {
        Decision::RollOut
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One revision for each word. A `*` marks a revision of the watch.
    fn history(text: &str) -> Vec<Step> {
        let step = |word: &str| Step { digest: Some(word.replace('*', "")), by_watch: word.ends_with('*') };
        text.split(' ').map(step).collect()
    }

    #[test]
    fn a_digest_is_rolled_back_until_an_operator_chooses_it_again() {
        for (stored, revisions, expected) in [
            ("", "a b* a", "b"),
            ("", "a b* a c* a a", "b c"),
            ("", "a b c", ""),
            ("", "a b* b", ""),
            ("", "a b* a*", ""),
            ("b", "a a a", "b"),
            ("b", "a b* a b", "a"),
            ("a", "a b* a b c*", "a"),
        ] {
            assert_eq!(rolled_back(stored, &history(revisions)).join(" "), expected, "{revisions}");
        }
    }

    #[test]
    fn an_earlier_image_is_rolled_out_only_if_this_leader_saw_the_source_change() {
        let (history, rolled_back) = (history("a b* c* b"), ["c".to_owned()]);
        for (found, has_seen_change, expected) in [
            ("b", true, Decision::UpToDate),
            ("d", false, Decision::RollOut),
            ("c", true, Decision::RolledBack),
            ("a", false, Decision::PossiblyStale),
            ("a", true, Decision::RollOut),
        ] {
            assert_eq!(
                decide(found, Some("b"), &history, &rolled_back, has_seen_change),
                expected,
                "{found}"
            );
        }
        assert_eq!(decide("b", Some("b"), &[], &[], false), Decision::UpToDate);
    }

    #[test]
    fn an_image_is_rolled_out_twice_at_most_until_an_operator_commits() {
        for (revisions, expected) in [
            ("a b* a*", Decision::RollOut),
            ("a b* a* b* a*", Decision::Flapping),
            ("a b* a* b* a* a", Decision::RollOut),
        ] {
            assert_eq!(decide("b", Some("a"), &history(revisions), &[], true), expected, "{revisions}");
        }
    }
}
