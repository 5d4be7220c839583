//! Redacts what a booting machine reports.
//!
//! The machine chooses the text, and a redactor also finds parts of a secret. If every secret of the cluster were searched for, a worker and
//! a reader of its log could guess the control plane's keys byte by byte. Only the secrets that the machine was given are searched for.

use model::State;
use model::access::Secret;
use model::redaction::Redactor;

/// `data` is the machine's boot data, in JSON.
pub(crate) fn redactor_for(state: &State, data: &Secret) -> Redactor {
    let data = String::from_utf8_lossy(data.expose());
    let was_given = |value: &Secret| {
        // Quoting and indentation change a secret only between its words.
        let text = String::from_utf8_lossy(value.expose());
        text.split(|it: char| !it.is_alphanumeric()).all(|word| data.contains(word))
            || data.contains(&data_encoding::BASE64.encode(value.expose()))
    };
    let values = state.secrets.iter().flat_map(|(name, stored)| stored.values().map(move |it| (name, it)));
    Redactor::of(values.filter(|(_, value)| was_given(value)))
}
