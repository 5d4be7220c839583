//! Tells the join placeholders of a spec's author from the same text in data, across a flavor that knows neither.

use super::json::{Form, Origin, map_strings};
use super::piece::{Piece, Placeholder};
use super::{Lookup, Unresolved, bounded, resolve};
use crate::joining::{self, Joining};
use crate::template::Template;

/// What stands for the token and the managers while a flavor prepares a boot script. By default these are the placeholders
/// themselves, because a script file may have them too. Where data could be mistaken for them, they are the `random` names.
pub fn stand_ins(
    template: &Template,
    random: Joining,
    lookup: impl Fn(&Placeholder) -> Lookup,
) -> Result<Joining, Unresolved> {
    let json = template.flavor.properties.as_json();
    let value = |it: &Placeholder| random.value_of(it).map_or_else(|| lookup(it), |it| Ok(Some(it)));
    let resolved = resolve(json, Origin::Author, Form::Plain, bounded(value))?.to_ascii_lowercase();
    // The whole file that `InitScriptURL` names is data.
    Ok(if joining::is_in(&resolved) || resolved.contains(r#""initscripturl""#) {
        random
    } else if !template.makes_managers() && passes_data_to_an_action(json) {
        Joining { token: random.token, ..Joining::written() }
    } else {
        Joining::written()
    })
}

impl Joining {
    /// The value of a join placeholder. `None` leaves it as written, as it does every other placeholder.
    pub fn value_of(&self, placeholder: &Placeholder) -> Option<serde_json::Value> {
        let value = match placeholder {
            Placeholder::JoinToken => &self.token,
            Placeholder::Managers => &self.managers,
            _ => return None,
        };
        (*value != placeholder.to_string()).then(|| value.as_str().into())
    }
}

/// An action can turn a value into any text, for example by decoding it.
fn passes_data_to_an_action(json: &str) -> bool {
    let found = map_strings(json, Origin::Author, |text, _| {
        let mut is_in_action = false;
        for piece in &text.0 {
            match piece {
                Piece::Literal(text) => match (text.rfind("{{"), text.rfind("}}")) {
                    (None, None) => {}
                    (opened, closed) => is_in_action = opened > closed,
                },
                Piece::Placeholder(Placeholder::Secret(_) | Placeholder::Resource(_)) if is_in_action => {
                    return Err(());
                }
                _ => {}
            }
        }
        Ok(None)
    });
    found.is_err()
}
