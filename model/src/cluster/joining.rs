//! Groups whose members run managers.
//!
//! A group is of this kind if its properties contain `infrakit://join-token`. The leader replaces that
//! reference with a join token just before it calls the instance plugin. The token is bound to the instance's
//! slot and generation, so the state knows which instance each manager runs on.
//!
//! A member of such a group is healthy only while its manager responds. Before the member is destroyed, the
//! plan asks for its manager to leave the cluster (`Plan::retire`). The leader's machine is replaced last.

use std::borrow::Cow;

use crate::group::spec::Template;
use crate::part::Part;

/// Stands for a token, anywhere in the properties of a group or in a boot script: with it the manager on the instance that
/// is being made may join, once.
pub const JOIN_TOKEN: &str = "infrakit://join-token";

/// Stands for the addresses of the managers, as `--join` takes them.
pub const MANAGERS: &str = "infrakit://managers";

/// What every such word begins with.
const SCHEME: &str = "infrakit://";

/// What is filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joining {
    pub token: String,
    pub managers: String,
}

impl Joining {
    /// The text with everything filled in. Neither has a character that means anything in JSON or in a shell.
    pub fn fill<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if !is_in(text) {
            return Cow::Borrowed(text);
        }
        Cow::Owned(text.replace(JOIN_TOKEN, &self.token).replace(MANAGERS, &self.managers))
    }
}

/// Whether anything in the text is to be filled in.
pub fn is_in(text: &str) -> bool {
    asks_for_token(text) || text.contains(MANAGERS)
}

/// The first word of this kind in the text that stands for nothing.
pub fn unknown_in(text: &str) -> Option<&str> {
    let word = |at: usize| {
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let from = at + SCHEME.len();
        let to = text[from..].find(|c| !fits(c)).map_or(text.len(), |end| from + end);
        &text[at..to]
    };
    text.match_indices(SCHEME).map(|(at, _)| word(at)).find(|it| ![SCHEME, JOIN_TOKEN, MANAGERS].contains(it))
}

/// Whether a token is to be filled in.
pub fn asks_for_token(text: &str) -> bool {
    text.contains(JOIN_TOKEN)
}

impl Template {
    /// Whether managers run on its instances.
    pub fn makes_managers(&self) -> bool {
        let asks = |part: &Part| asks_for_token(part.properties.as_json());
        asks(&self.flavor) || asks(&self.instance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_stands_for_something_is_filled_in() {
        let joining = Joining { token: "IKTKN-1-a-b".into(), managers: "a:7700,b:7700".into() };
        let script = "infrakit manager start --join infrakit://managers --token infrakit://join-token";
        assert_eq!(joining.fill(script), "infrakit manager start --join a:7700,b:7700 --token IKTKN-1-a-b");
        assert!(matches!(joining.fill("infrakit://"), Cow::Borrowed("infrakit://")));
        assert_eq!((unknown_in(script), unknown_in("infrakit://: see `infrakit://managers`.")), (None, None));
        assert_eq!(unknown_in("--join infrakit://managers,infrakit://manager:1"), Some("infrakit://manager"));
    }
}
