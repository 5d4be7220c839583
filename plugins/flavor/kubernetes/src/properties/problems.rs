//! Describes what is wrong with a property.

use types::Problem;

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

/// `infrakit validate` sees the reference to a secret, and a plan sees its value.
pub(super) fn is_url(text: &str) -> bool {
    let is_plain = text.chars().all(|it| it.is_ascii_graphic() && !"\"\\?#".contains(it));
    is_plain
        && text
            .parse::<http::Uri>()
            .is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https" | "secret")))
}
