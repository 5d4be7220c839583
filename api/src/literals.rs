//! Finds the credentials that an author has written into a spec instead of `secret://NAME`.
//!
//! They are recognized by their place, such as the name before them, and never by their value. Hiding them therefore tells nothing
//! about them.

mod mask;
mod scan;
#[cfg(test)]
mod tests;

use std::ops::Range;

use model::redaction::HIDDEN;
use serde_json::Value;

pub use mask::masks_in;
use scan::{Syntax, is_credential_name, is_literal};

/// The start of the names of the secrets in which the managers store the literals of a cluster's file.
pub const SECRET_PREFIX: &str = "cluster.literal.";

/// A credential in a spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Literal<'a> {
    /// As it was written.
    pub text: &'a str,
    /// Where it was found.
    pub kind: LiteralKind,
}

/// The kinds of places that have a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteralKind {
    /// A string, or a part of one.
    Text,
    /// A password that is a JSON number.
    Number,
    /// The URL of an entry of `Notifications`.
    Webhook,
    /// Data of a Kubernetes Secret within `AddOns`.
    AddOnData,
}

impl<'a> Literal<'a> {
    /// What stays visible, and what a mask stands for. A webhook keeps its scheme, without which its spec is not valid.
    pub fn parts(self) -> (&'a str, &'a str) {
        let scheme = self.text.find("://").filter(|_| self.kind == LiteralKind::Webhook);
        self.text.split_at(scheme.map_or(0, |at| at + "://".len()))
    }

    /// The text that is shown in its place. `digest` must have a key, or guesses could be tested against the mask.
    pub fn masked(self, digest: u64) -> String {
        format!("{}{}", self.parts().0, mask::of(digest))
    }
}

/// Passes each literal of a spec, or of a part of it, to `with`, which returns its replacement, if any.
pub fn replace(spec: &mut Value, with: &mut dyn FnMut(Literal<'_>) -> Option<String>) {
    Walk { with, in_add_ons: false }.visit(spec, "");
}

/// Whether a spec has a literal.
pub fn has_any(spec: &Value) -> bool {
    let mut found = false;
    replace(&mut spec.clone(), &mut |_| {
        found = true;
        None
    });
    found
}

/// A message or a log without the literals that it quotes.
pub fn hide_in_message(text: &str) -> String {
    let spans = scan::passwords(text, Syntax::Message).into_iter().map(|it| (it, LiteralKind::Text));
    replace_spans(text, spans.collect(), &mut |_| Some(HIDDEN.to_owned()))
}

/// The same for the value of a tag.
pub fn hide_in_tag(key: &str, value: String) -> String {
    if is_credential_name(key) && is_literal(&value) { HIDDEN.to_owned() } else { value }
}

/// Spans that overlap become one.
fn replace_spans(
    text: &str,
    mut spans: Vec<(Range<usize>, LiteralKind)>,
    with: &mut dyn FnMut(Literal<'_>) -> Option<String>,
) -> String {
    spans.sort_by_key(|(span, _)| (span.start, std::cmp::Reverse(span.end)));
    let mut spans = spans.into_iter().peekable();
    let mut result = String::with_capacity(text.len());
    let mut done = 0;
    while let Some((mut span, kind)) = spans.next() {
        while let Some((next, _)) = spans.next_if(|(next, _)| next.start < span.end) {
            span.end = span.end.max(next.end);
        }
        if let Some(new) = with(Literal { text: &text[span.clone()], kind }) {
            result.extend([&text[done..span.start], &new]);
            done = span.end;
        }
    }
    result + &text[done..]
}

struct Walk<'a> {
    with: &'a mut dyn FnMut(Literal<'_>) -> Option<String>,
    in_add_ons: bool,
}

fn is_one_of(key: &str, names: &[&str]) -> bool {
    names.iter().any(|it| it.eq_ignore_ascii_case(key))
}

impl Walk<'_> {
    /// `key` is the name of the field that has this value, or the list with this value.
    fn visit(&mut self, value: &mut Value, key: &str) {
        match value {
            Value::String(text) => self.in_text(text, key),
            Value::Array(items) => {
                let mut follows_flag = false;
                for item in items {
                    let is_flag = item.as_str().is_some_and(|it| it.starts_with('-'));
                    let names_next = is_flag && item.as_str().is_some_and(is_credential_name);
                    if follows_flag && !is_flag {
                        self.whole(item, LiteralKind::Text, is_literal);
                    } else {
                        self.visit(item, key);
                    }
                    follows_flag = names_next;
                }
            }
            Value::Object(fields) => {
                let is_secret = fields.get("kind").is_some_and(|it| it == "Secret");
                // An entry such as `{name: DB_PASSWORD, value: …}`.
                let is_pair = fields.iter().any(|(field, it)| {
                    is_one_of(field, &["name", "key"]) && it.as_str().is_some_and(is_credential_name)
                });
                for (field, child) in fields {
                    let was_in_add_ons = self.in_add_ons;
                    self.in_add_ons |= is_one_of(field, &["AddOns"]);
                    match child {
                        Value::Object(data) if is_secret && is_one_of(field, &["data", "stringData"]) => {
                            let kind = self.kind_of_data();
                            data.values_mut().for_each(|it| self.whole(it, kind, scan::is_data));
                        }
                        Value::Object(hooks) if is_one_of(field, &["Notifications"]) => {
                            for (name, it) in hooks.values_mut().filter_map(Value::as_object_mut).flatten() {
                                match is_one_of(name, &["URL"]) {
                                    true => self.whole(it, LiteralKind::Webhook, scan::is_data),
                                    false => self.visit(it, name),
                                }
                            }
                        }
                        _ if is_credential_name(field) || is_pair && is_one_of(field, &["value"]) => {
                            self.whole(child, LiteralKind::Text, is_literal);
                        }
                        _ => self.visit(child, field),
                    }
                    self.in_add_ons = was_in_add_ons;
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn kind_of_data(&self) -> LiteralKind {
        if self.in_add_ons { LiteralKind::AddOnData } else { LiteralKind::Text }
    }

    /// A value whose place makes all of it a credential.
    fn whole(&mut self, value: &mut Value, kind: LiteralKind, is_credential: fn(&str) -> bool) {
        let new = match &*value {
            Value::String(text) if is_credential(text) => (self.with)(Literal { text, kind }),
            Value::Number(number) => {
                (self.with)(Literal { text: &number.to_string(), kind: LiteralKind::Number })
            }
            _ => return self.visit(value, ""),
        };
        if let Some(new) = new {
            *value = new.into();
        }
    }

    fn in_text(&mut self, text: &mut String, key: &str) {
        let data = scan::secrets_data(text).into_iter().map(|it| (it, self.kind_of_data()));
        let variable = is_one_of(key, &["Env", "Environment"]).then(|| scan::variable(text)).flatten();
        let others = scan::passwords(text, Syntax::Spec).into_iter().chain(variable);
        let spans = Vec::from_iter(data.chain(others.map(|it| (it, LiteralKind::Text))));
        if !spans.is_empty() {
            *text = replace_spans(text, spans, self.with);
        }
    }
}
