//! Renders the templates within the spec of an object. They can read no file, URL or environment variable.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use model::text::{self, Form, Lookup, Origin, Piece, Placeholder, Text, Unresolved};
use model::{Description, Opaque, State};
use parking_lot::Mutex;
use serde_json::{Value, json};
use template::{Budget, Cost, Nowhere, Pass, Scope, Template};

use crate::budget;

/// What a template prints for a field that does not exist.
pub(crate) const NO_VALUE: &str = "<no value>";

pub(crate) const NEEDS_UPGRADE: &str =
    "a secret or reference within {{ … }} needs release 0.5.0 on all managers";

/// What parsing one byte of a template is charged as.
const PARSE_COST: usize = 8;

const UNREPEATABLE: [&str; 7] =
    ["now", "unixtime", "randAlpha", "randAlphaNum", "randAscii", "randNumeric", "uuidv4"];

/// An instance as templates and references see it.
pub(crate) fn describe(instance: &Description) -> Value {
    let properties =
        instance.properties.as_ref().and_then(|it| serde_json::from_str::<Value>(it.as_json()).ok());
    json!({
        "ID": instance.id.as_str(),
        "LogicalID": instance.logical_id.as_ref().map(|it| it.as_str()),
        "Tags": instance.tags,
        "Properties": properties,
    })
}

/// A spec has its braces escaped if the command line renders the file first.
fn parse(text: &str) -> Result<Template, String> {
    let text = text.replace(r"\{\{", "{{").replace(r"\}\}", "}}");
    let template =
        Template::parse("template", &text, &Default::default()).map_err(|error| error.to_string())?;
    match template.functions().into_iter().find(|it| UNREPEATABLE.contains(&it.as_str())) {
        Some(name) => {
            Err(format!("`{name}` cannot be used here, because every rendering must give the same result"))
        }
        None => Ok(template),
    }
}

fn run(text: &str, scope: &Scope, budget: &Budget) -> Result<String, String> {
    budget.charge(Cost { handled: text.len() * PARSE_COST, ..Cost::default() });
    parse(text)?.render(scope, &Nowhere).map(|it| it.text).map_err(|error| error.to_string())
}

fn scope(context: &Value, budget: &Budget) -> Scope {
    Scope::default().context(context.clone()).pass(Pass::Final).budget(budget.clone())
}

pub(crate) fn check(text: &str) -> Result<(), String> {
    budget::charge_processed(text.len() * PARSE_COST)?;
    parse(text).map(drop)
}

/// Renders a template that has no placeholders, such as a key selector.
pub(crate) fn render(text: &str, context: &Value) -> Result<String, String> {
    budget::for_instance(|budget| run(text, &scope(context, budget), budget))?
}

/// Checks the syntax of every string of a value.
pub(crate) fn check_all(value: &Value) -> Result<(), String> {
    map_templates(&value.to_string(), |text| check(text).map(|()| String::new())).map(drop)
}

/// Passes each template to `map`, with its data encoded. What is encoded in the result is data again.
fn map_templates(json: &str, map: impl Fn(&str) -> Result<String, String>) -> Result<String, String> {
    text::map_strings(json, Origin::Controller, |text, is_key| {
        let source = text.encoded();
        let is_template = !is_key && (source.contains("{{") || source.contains(r"\{\{"));
        is_template.then(|| Ok(Text::parse_encoded(&map(&source)?).to_json(Form::Stored))).transpose()
    })
}

/// Renders the templates of one instance.
pub(crate) struct Renderer<'a> {
    context: &'a Value,
    /// The context or the templates' own strings may have text that the author did not write.
    pub(crate) has_foreign_text: bool,
    actions: Arc<Mutex<Actions>>,
}

/// Tracks the values that pass through the actions of the templates.
struct Actions {
    lookup: Box<dyn FnMut(&Placeholder) -> Lookup + Send>,
    unresolved: Option<Unresolved>,
    needs_values: bool,
    /// The current template has seen text that its author did not write, so what it prints is data.
    has_seen_data: bool,
    /// The latest literal was `{{` or `}}`, with which an author writes an action for a plugin's template.
    delimiter: Option<String>,
}

impl Actions {
    fn literal(&mut self, literal: &str) -> String {
        let text = Text::parse_encoded(literal);
        let is_reference =
            |it: &Piece| matches!(it, Piece::Placeholder(Placeholder::Secret(_) | Placeholder::Resource(_)));
        self.needs_values |= text.0.iter().any(is_reference);
        self.has_seen_data |= text.0.iter().any(|it| is_reference(it) || matches!(it, Piece::Data(_)));
        self.delimiter = ["{{", "}}"].contains(&literal).then(|| literal.to_owned());
        if self.unresolved.is_some() {
            return String::new();
        }
        text.resolved(&mut self.lookup)
            .map_err(|why| self.unresolved = Some(why))
            .unwrap_or_default()
            .to_string()
    }

    fn output(&mut self, output: &str) -> String {
        let is_delimiter = self.delimiter.take().is_some_and(|it| it == output);
        if self.has_seen_data && !is_delimiter { text::encode(output) } else { output.to_owned() }
    }
}

impl<'a> Renderer<'a> {
    /// With a state, the actions see the values of secrets, so the result must not be stored.
    pub(crate) fn new(context: &'a Value, state: Option<Arc<State>>) -> Self {
        let lookup =
            Box::new(text::bounded(move |it| state.as_ref().map_or(Ok(None), |state| state.value_of(it))));
        let actions =
            Actions { lookup, unresolved: None, needs_values: false, has_seen_data: false, delimiter: None };
        // Unlike a member's description, these come from the spec.
        let has_foreign_text =
            context.as_object().is_none_or(|it| it.keys().any(|it| it != "Key" && it != "Ordinal"));
        Self { context, has_foreign_text, actions: Arc::new(Mutex::new(actions)) }
    }

    /// Whether an action has used a secret or a reference. Such templates are stored, and rendered for each plugin call.
    pub(crate) fn needs_values(&self) -> bool {
        self.actions.lock().needs_values
    }

    /// A placeholder of an action that had no value. The results are wrong then.
    pub(crate) fn unresolved(&self) -> Option<Unresolved> {
        self.actions.lock().unresolved.clone()
    }

    /// Renders every string. Both the input and the result are in [`Form::Stored`].
    pub(crate) fn render(&self, json: &str) -> Result<Opaque, String> {
        let (for_literals, for_output) = (self.actions.clone(), self.actions.clone());
        budget::for_instance(|budget| {
            budget.charge(Cost { handled: json.len(), ..Cost::default() });
            let scope = scope(self.context, budget)
                .filter_literals(move |it| for_literals.lock().literal(it))
                .filter_output(move |it| for_output.lock().output(it));
            let render = |text: &str| {
                self.actions.lock().has_seen_data = self.has_foreign_text;
                run(text, &scope, budget)
            };
            map_templates(json, render).map(Opaque::from_json)
        })?
    }
}

/// Where a rendered value has [`NO_VALUE`], as a warning.
pub(crate) fn missing_value(value: &Value, path: &str) -> Option<String> {
    match value {
        Value::String(text) => {
            let line = text.lines().position(|it| it.contains(NO_VALUE))? + 1;
            Some(format!(
                "line {line} of {path} has `{NO_VALUE}`, because a template expression names a field that does not exist; write literal braces as {{{{ `{{{{` }}}}"
            ))
        }
        Value::Array(items) => items.iter().find_map(|it| missing_value(it, path)),
        Value::Object(fields) => fields.iter().find_map(|(key, it)| missing_value(it, key)),
        _ => None,
    }
}
