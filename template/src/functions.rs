//! The functions that every template has.

mod builtin;
mod data;
mod dates;
mod go;
mod lists;
mod maths;
mod own;
mod paths;
mod text;
mod time_methods;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub(crate) use builtin::{Builtin, call, call_of_scope};
pub(crate) use time_methods::call_time_method;

/// By name. Where two have the same, InfraKit's own wins.
static ALL: LazyLock<BTreeMap<&'static str, &'static Builtin>> = LazyLock::new(|| {
    let groups = [
        go::ALL,
        text::ALL,
        maths::ALL,
        lists::ALL,
        paths::ALL,
        dates::ALL,
        versions::ALL,
        data::ALL,
        own::ALL,
    ];
    let each = groups.into_iter().flatten();
    each.flat_map(|builtin| builtin.names.iter().map(move |name| (*name, builtin))).collect()
});

pub(crate) fn find(name: &str) -> Option<&'static Builtin> {
    ALL.get(name).copied()
}

/// What is said of a function that is not there, and what to do.
pub(crate) fn unknown(name: &str, names: &BTreeSet<String>) -> (String, String) {
    let why = match name {
        "flag" | "param" | "listflag" | "listparam" | "prompt" | "listprompt" | "cond" | "file"
        | "depend" => {
            format!("`{name}` is available only in playbooks")
        }
        "k" => "`k` is not supported: Docker's InfraKit removed this function".to_owned(),
        "escape" | "unescape" => {
            format!("`{name}` is not supported: in Docker's InfraKit it did not accept strings")
        }
        "genPrivateKey" | "derivePassword" => {
            format!("`{name}` is not supported: store the value with `infrakit secret set` instead")
        }
        _ => format!("unknown function `{name}`"),
    };
    let known = ALL.keys().copied().chain(names.iter().map(String::as_str)).chain(["and", "or"]);
    let known = known.filter(|known| known.len().abs_diff(name.len()) <= name.len() / 3);
    let nearest = known.map(|known| (strsim::levenshtein(name, known), known)).min();
    let remedy = match nearest {
        Some((distance, known)) if distance <= name.len() / 3 && why.starts_with("unknown") => {
            format!("did you mean `{known}`?")
        }
        _ if name == "depend" => "write \"@depend('NAME/ID')@\" without the braces".to_owned(),
        _ if why.ends_with("playbooks") => "pass the value as a variable, and read it with `var`".to_owned(),
        _ => String::new(),
    };
    (why, remedy)
}
