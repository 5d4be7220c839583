//! Long replies in pages. A token says where the next page begins, so that a manager keeps nothing between two calls.

use api::{Code, Error};
use data_encoding::BASE64URL_NOPAD;
use model::{Slot, Term};

/// The pages of one call under one leader.
pub(super) struct Pages {
    /// The call, with what it is about.
    pub(super) call: String,
    pub(super) term: Term,
}

impl Pages {
    /// The token of the page that begins behind this key; empty for none.
    pub(super) fn token(&self, after: Option<String>) -> String {
        let written = after.map(|key| format!("{}\n{}\n{key}", self.call, self.term));
        BASE64URL_NOPAD.encode(written.unwrap_or_default().as_bytes())
    }

    /// The key behind which a page begins; none for the first.
    pub(super) fn after(&self, token: &str) -> Result<Option<String>, Error> {
        if token.is_empty() {
            return Ok(None);
        }
        let refused = |code, why| Err(Error::new(code, why).remedy("start again from the first page"));
        let written = BASE64URL_NOPAD.decode(token.as_bytes()).unwrap_or_default();
        match String::from_utf8_lossy(&written).splitn(3, '\n').collect::<Vec<_>>()[..] {
            [call, _, _] if call != self.call => {
                refused(Code::Invalid, "the page token belongs to another request")
            }
            [_, term, key] if term == self.term.to_string() => Ok(Some(key.to_owned())),
            // What the pages before say was observed by another.
            [_, _, _] => refused(Code::Conflict, "the leader has changed since the previous page"),
            _ => refused(Code::Invalid, "the page token is not valid"),
        }
    }
}

/// How many a page may have.
pub(super) fn most(page_size: u32) -> usize {
    if page_size == 0 { usize::MAX } else { page_size as usize }
}

/// A name may look like a number.
pub(super) fn key_of(slot: Slot) -> String {
    match slot {
        Slot::Ordinal(number) => number.to_string(),
        Slot::Logical(name) => format!("={name}"),
    }
}

pub(super) fn slot_of(key: String) -> Slot {
    key.parse().map_or_else(|_| Slot::Logical(key.strip_prefix('=').unwrap_or(&key).into()), Slot::Ordinal)
}
