//! Groups whose members run managers.
//!
//! A group is of this kind if its properties contain `BootService.Manager` or `infrakit://join-token`. The leader replaces that
//! reference with a join token just before it calls the instance plugin. The token is bound to the instance's
//! slot and generation, so the state knows which instance each manager runs on.
//!
//! A member of such a group is healthy only while its manager responds. Before the member is destroyed, the
//! plan asks for its manager to leave the cluster (`Plan::retire`). The leader's machine is replaced last.

use crate::part::Part;
use crate::template::Template;

/// Stands for a token, anywhere in the properties of a group or in a boot script: with it the manager on the instance that
/// is being made may join, once.
pub const JOIN_TOKEN: &str = "infrakit://join-token";

/// Stands for the addresses of the managers, as `--join` takes them.
pub const MANAGERS: &str = "infrakit://managers";

/// What every such word begins with.
const SCHEME: &str = "infrakit://";

/// What stands for a join token and for the managers' addresses in a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joining {
    pub token: String,
    pub managers: String,
}

impl Joining {
    /// The placeholders as an author writes them.
    pub fn written() -> Self {
        Self { token: JOIN_TOKEN.to_owned(), managers: MANAGERS.to_owned() }
    }

    /// Names that no text has, given two random numbers.
    pub fn unique(random: [u128; 2]) -> Self {
        let [token, managers] = random.map(|it| format!("infrakit-{it:032x}"));
        Self { token, managers }
    }

    /// The text with these values in place of `stand_ins`. No value has a character that means anything in JSON or in a shell.
    pub fn insert_for(&self, stand_ins: &Self, text: &str) -> String {
        text.replace(&stand_ins.token, &self.token).replace(&stand_ins.managers, &self.managers)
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
        asks(&self.flavor) || asks(&self.instance) || crate::boot::runs_manager(&self.flavor.properties)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_stands_for_something_is_filled_in() {
        let joining = Joining { token: "IKTKN-1-a-b".into(), managers: "a:7700,b:7700".into() };
        let script = "infrakit manager start --join infrakit://managers --token infrakit://join-token";
        let insert = |text| joining.insert_for(&Joining::written(), text);
        assert_eq!(insert(script), "infrakit manager start --join a:7700,b:7700 --token IKTKN-1-a-b");
        assert_eq!(insert("infrakit://"), "infrakit://");
        assert_eq!((unknown_in(script), unknown_in("infrakit://: see `infrakit://managers`.")), (None, None));
        assert_eq!(unknown_in("--join infrakit://managers,infrakit://manager:1"), Some("infrakit://manager"));
    }
}
