//! Describes what is wrong with a property.

use model::Problem;

pub(crate) fn problem(
    path: impl Into<String>,
    what: impl Into<String>,
    remedy: impl Into<String>,
) -> Problem {
    Problem { place: None, path: path.into(), what: what.into(), remedy: remedy.into() }
}

/// Whether the text has 1 to `max` characters, with letters or digits at both ends and otherwise also `inner`.
pub(super) fn is_name(text: &str, max: usize, inner: &str) -> bool {
    text.len() <= max
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.ends_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || inner.contains(c))
}
