//! What is done with the text of a script: the directive between `=%` and `%=`.

use std::sync::Arc;

use parking_lot::Mutex;
use template::{Scope, Value};

use crate::kind::text_of;

/// What the text of a script is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backend {
    /// `sh`: a shell runs it.
    Shell,
    /// `print`, `text`, `doc`: it is printed, after this.
    Print { before: String },
    /// `http METHOD URL [NAME=VALUE..]`: it is the body of a request.
    Http { method: String, url: String, headers: Vec<(String, String)> },
    /// `instanceProvision PLUGIN`: it is the spec of an instance, which the plugin makes.
    Provision { plugin: String },
    /// `groupCommit`, and its earlier names: it declares groups.
    Commit,
}

/// The directives that a script has called.
pub(crate) type Called = Arc<Mutex<Vec<Backend>>>;

/// Those that there are, and those of InfraKit that there are not.
pub(crate) const NAMES: [&str; 12] = [
    "sh",
    "print",
    "text",
    "doc",
    "http",
    "instanceProvision",
    "groupCommit",
    "controllerCommit",
    "managerCommit",
    "ssh",
    "stackEnforce",
    "vmwscript",
];

/// The names that make groups of the text.
pub(crate) const COMMITS: [&str; 3] = ["groupCommit", "controllerCommit", "managerCommit"];

/// A scope with a function for each of them, which remembers that it was called.
pub(crate) fn add(scope: Scope, called: &Called) -> Scope {
    NAMES.into_iter().fold(scope, |scope, name| {
        let called = Arc::clone(called);
        scope.function(name, move |values| {
            let backend = backend(name, values)?;
            called.lock().push(backend);
            Ok("".into())
        })
    })
}

fn backend(name: &str, values: &[Value]) -> Result<Backend, String> {
    let texts: Result<Vec<String>, String> =
        values.iter().map(|value| Ok(text_of(value)?.unwrap_or_default())).collect();
    let mut texts = texts?.into_iter();
    Ok(match name {
        "sh" => Backend::Shell,
        "print" | "text" | "doc" => Backend::Print { before: texts.collect() },
        "http" => {
            let (Some(method), Some(url)) = (texts.next(), texts.next()) else {
                return Err(
                    "takes a method and a URL, for example: http `POST` `https://example.com`".to_owned()
                );
            };
            let header = |text: String| match text.split_once('=') {
                Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
                None => Err(format!("`{text}` is not a valid header; use NAME=VALUE")),
            };
            let headers: Result<_, _> = texts.map(header).collect();
            Backend::Http { method: method.to_ascii_uppercase(), url, headers: headers? }
        }
        "instanceProvision" => match texts.next().filter(|plugin| !plugin.is_empty()) {
            Some(plugin) => Backend::Provision { plugin },
            None => {
                return Err("takes the name of an instance plugin, such as `simulator/compute`".to_owned());
            }
        },
        name if COMMITS.contains(&name) => Backend::Commit,
        "ssh" => {
            return Err(
                "this directive is not supported; use the `sh` directive and run `ssh` in the script"
                    .to_owned(),
            );
        }
        name => return Err(format!("the `{name}` directive of Docker's InfraKit is not supported")),
    })
}

/// The directives of a text as a template, in which everything else is blank: so they keep their places. Nothing if
/// there is none.
///
/// InfraKit reads the same text a second time with `=%` and `%=` in place of the braces.
pub(crate) fn directives(text: &str) -> Option<String> {
    let blank = |text: &str| -> String { text.chars().map(|c| if c == '\n' { c } else { ' ' }).collect() };
    let mut found = String::new();
    let mut from = 0;
    let mut searched = 0;
    while let Some(end) = text[searched..].find("%=").map(|at| searched + at) {
        searched = end + 2;
        // The nearest one: shells write `=%s` too.
        let Some(begin) = text[from..end].rfind("=%").map(|at| from + at) else { continue };
        found.push_str(&blank(&text[from..begin]));
        found.push_str(&format!("{{{{{}}}}}", &text[begin + 2..end]));
        from = searched;
    }
    (from > 0).then(|| found + &blank(&text[from..]))
}

#[cfg(test)]
mod tests {
    use super::directives;

    #[test]
    fn a_directive_keeps_its_place_and_nothing_else_is_left() {
        for (text, found) in [
            ("a\n{{/* =% sh %= */}}b", Some("{{ sh }}")),
            ("date +x=%s; é\n=% print %=", Some("{{ print }}")),
            ("=% http\n`a` %==% sh %=", Some("{{ http\n`a` }}{{ sh }}")),
            ("a =%= b", None),
            ("a=%s", None),
            ("%= =%", None),
        ] {
            assert_eq!(directives(text).as_deref().map(str::trim), found, "{text}");
            assert!(directives(text).is_none_or(|it| it.chars().count() == text.chars().count()), "{text}");
        }
    }
}
