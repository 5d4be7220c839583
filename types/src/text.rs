//! The strings of a spec, parsed into the author's literals and typed placeholders.
//!
//! The value of a placeholder is *data*, which no later stage may read as a placeholder or as template syntax. Each [`Form`] in which
//! a text is passed on has a way to mark data.

mod json;
mod near_miss;
mod piece;
mod stand_ins;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::Value;

pub use json::{Form, Origin, data, map_strings};
pub use near_miss::near_miss;
pub use piece::{Piece, Placeholder, Text, encode};
pub use stand_ins::stand_ins;

use crate::secret::SecretName;

/// How many bytes the placeholders in one plugin's properties may insert together.
pub const MAX_INSERTED: usize = 1 << 20;

/// Why the placeholders of a text cannot be replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unresolved {
    #[error("{0}")]
    Resource(String),
    #[error("secret `{0}` not found")]
    Secret(SecretName),
    #[error("the values of its secrets and references exceed the limit of {} MiB", MAX_INSERTED >> 20)]
    TooLarge,
}

/// The value of a placeholder. With `None`, the placeholder stays.
pub type Lookup = Result<Option<Value>, Unresolved>;

/// Replaces the placeholders of a JSON text in one pass. A reference that is a whole string keeps the type of its value.
pub fn resolve<E>(
    json: &str,
    origin: Origin,
    form: Form,
    mut value: impl FnMut(&Placeholder) -> Result<Option<Value>, E>,
) -> Result<String, E> {
    // Every health check resolves its flavor's properties.
    if !["://", "@", "\\u"].iter().any(|it| json.contains(it)) {
        return Ok(json.to_owned());
    }
    map_strings(json, origin, |text, is_key| match &text.0[..] {
        [Piece::Placeholder(it @ Placeholder::Resource(_))] if !is_key => {
            Ok(value(it)?.map(|it| data(&it, form)))
        }
        pieces if pieces.iter().all(|it| matches!(it, Piece::Literal(_))) => Ok(None),
        _ => Ok(Some(text.resolved(&mut value)?.to_json(form))),
    })
}

/// Looks each placeholder up once, and enforces [`MAX_INSERTED`].
pub fn bounded(lookup: impl Fn(&Placeholder) -> Lookup) -> impl FnMut(&Placeholder) -> Lookup {
    let (mut known, mut inserted) = (BTreeMap::<String, Option<Value>>::new(), 0);
    move |placeholder| {
        let name = placeholder.to_string();
        if !known.contains_key(&name) {
            known.insert(name.clone(), lookup(placeholder)?);
        }
        inserted += known[&name].as_ref().map_or(0, |it| it.to_string().len());
        if inserted > MAX_INSERTED { Err(Unresolved::TooLarge) } else { Ok(known[&name].clone()) }
    }
}
