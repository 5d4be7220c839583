//! What is shown in place of a literal. A mask is one plain word, so that a script or a URL with a mask stays valid.

const PREFIX: &str = "HIDDEN-";
const DIGITS: usize = 16;

pub(super) fn of(digest: u64) -> String {
    format!("{PREFIX}{digest:0DIGITS$x}")
}

/// The masks in a text.
pub fn masks_in(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices(PREFIX).filter_map(|(at, _)| {
        let mask = text.get(at..at + PREFIX.len() + DIGITS)?;
        mask[PREFIX.len()..].bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f')).then_some(mask)
    })
}
