//! Renders the templates within the spec of an object. They can read no file, URL or environment variable.

use model::objects::reference;
use model::{Description, Opaque, secret};
use serde_json::{Value, json};
use template::{Nowhere, Pass, Scope, Template};

/// While a template is rendered, this character breaks up what looks like a reference in inserted text.
const BREAK: char = '\u{e000}';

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
fn parse(text: &str, scope: &Scope) -> Result<Template, String> {
    let text = text.replace(r"\{\{", "{{").replace(r"\}\}", "}}");
    let template = Template::parse("template", &text, &scope.names()).map_err(|error| error.to_string())?;
    match template.pipelines().concat().into_iter().find(|it| UNREPEATABLE.contains(&it.function.as_str())) {
        Some(call) => Err(format!(
            "`{}` cannot be used here, because every rendering must give the same result",
            call.function
        )),
        None => Ok(template),
    }
}

fn run(text: &str, scope: &Scope) -> Result<String, String> {
    parse(text, scope)?.render(scope, &Nowhere).map(|it| it.text).map_err(|error| error.to_string())
}

fn scope(context: &Value) -> Scope {
    Scope::default().context(context.clone()).pass(Pass::Final)
}

pub(crate) fn check(text: &str) -> Result<(), String> {
    parse(text, &Scope::default()).map(drop)
}

pub(crate) fn render(text: &str, context: &Value) -> Result<String, String> {
    run(text, &scope(context))
}

/// Checks the syntax of every string of a value.
pub(crate) fn check_all(value: &Value) -> Result<(), String> {
    map_templates(value, &|text| check(text).map(|()| String::new())).map(drop)
}

/// Renders every string of a value. What a template inserts never becomes a reference to a secret or a resource.
pub(crate) fn render_all(value: &Value, context: &Value) -> Result<Opaque, String> {
    let scope = scope(context).filter_output(|text| {
        [secret::SCHEME, reference::START]
            .iter()
            .fold(text.to_owned(), |text, it| text.replace(it, &broken(it)))
    });
    let json = map_templates(value, &|text| run(text, &scope))?.to_string();
    let mend = |json: String, it: &&str| json.replace(&broken(it), &reference::inert(it));
    Ok(Opaque::from_json([secret::SCHEME, reference::START].iter().fold(json, mend)))
}

fn broken(word: &str) -> String {
    format!("{}{BREAK}{}", &word[..1], &word[1..])
}

fn map_templates(value: &Value, map: &impl Fn(&str) -> Result<String, String>) -> Result<Value, String> {
    Ok(match value {
        Value::String(text) if text.contains("{{") || text.contains(r"\{\{") => map(text)?.into(),
        Value::Array(items) => items.iter().map(|it| map_templates(it, map)).collect::<Result<_, _>>()?,
        Value::Object(fields) => {
            let field = |(key, it): (&String, &Value)| Ok((key.clone(), map_templates(it, map)?));
            Value::Object(fields.iter().map(field).collect::<Result<_, String>>()?)
        }
        other => other.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_an_instance_is_inserted_as_text() {
        let tag = "secret://root {{ 1 }} @depend('a/b/ID')@ \"";
        let spec = json!({"own": "secret://db", "host": r"\{\{ .Tags.a \}\}"});
        let rendered = render_all(&spec, &json!({"Tags": {"a": tag}})).expect("it renders");
        assert_eq!(secret::named_in(&rendered), [secret::SecretName::new("db")].into());
        assert_eq!(reference::all_in(rendered.as_json()).count(), 0);
        assert_eq!(serde_json::from_str::<Value>(rendered.as_json()).expect("JSON")["host"], tag);
    }

    #[test]
    fn randomness_and_the_time_are_refused_instead_of_constant() {
        for text in ["{{ randAlphaNum 16 }}", "{{ uuidv4 | upper }}", "{{ date `2006` (now) }}"] {
            assert!(check(text).expect_err(text).contains("the same result"));
        }
    }

    #[test]
    fn a_template_cannot_read_the_managers_files() {
        let error = render("{{ include `file:///etc/hostname` }}", &Value::Null).expect_err("it has no host");
        assert!(error.contains("hostname"), "{error}");
    }
}
