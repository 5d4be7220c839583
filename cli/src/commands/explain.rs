//! `infrakit explain`: the reference entry of a field.

use clap::Args;
use serde_json::json;

use crate::fields::{self, Field};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct ExplainArgs {
    /// A spec field such as Updating.MaxSurge or autoscaler.Max, or a built-in plugin's property such as docker.PullPolicy [default: list all]
    #[arg(value_name = "FIELD.PATH")]
    path: Option<String>,
}

pub(crate) fn run(args: &ExplainArgs, global: &Global) -> Result<u8, Failure> {
    let all = all_fields();
    let asked = args.path.as_deref().unwrap_or_default();
    let wanted = key(asked);
    let field = all.iter().find(|it| key(&it.path) == wanted);
    if field.is_none() && !wanted.is_empty() {
        return Err(unknown(asked, &all));
    }
    let parent =
        |it: &Field| key(&it.path).rsplit_once('.').map(|(parent, _)| parent.to_owned()).unwrap_or_default();
    let children: Vec<&Field> =
        all.iter().filter(|it| parent(it) == wanted && it.path != "properties").collect();
    let as_json = |it: &Field| json!({"path": it.path, "type": it.kind, "default": it.default, "required": it.is_required, "description": it.description});
    let value = json!({"field": field.map(as_json), "fields": children.iter().map(|it| as_json(it)).collect::<Vec<_>>()});
    if output::object(global.output, "Field", value)? {
        return Ok(0);
    }
    if let Some(field) = field {
        output::line(&format!("{} ({})", field.path, field.summary()))?;
        output::block(&format!("\n{}", wrapped(&field.description)))?;
    }
    if !children.is_empty() {
        output::table(
            global.output,
            &["FIELD", "TYPE"],
            children.iter().map(|it| vec![it.path.clone(), it.summary()]),
        )?;
    }
    Ok(0)
}

/// The fields of a spec, and each built-in plugin with its properties below its name.
fn all_fields() -> Vec<Field> {
    let mut all = fields::of_spec();
    all.extend(fields::of_kinds());
    for kind in builtin::KINDS {
        let properties = fields::of_plugin(&kind.schema.properties());
        if properties.is_empty() {
            continue;
        }
        let (path, description) =
            (kind.name.to_owned(), format!("The properties of this plugin: {}.", kind.summary));
        all.push(Field { path, kind: "plugin".to_owned(), default: None, is_required: false, description });
        all.extend(
            properties.into_iter().map(|it| Field { path: format!("{}.{}", kind.name, it.path), ..it }),
        );
    }
    all
}

/// A path as it is compared: in any case, without list indexes, and with or without the prefixes that it has in a file.
fn key(path: &str) -> String {
    let lower = path.to_ascii_lowercase();
    let mut parts: Vec<&str> =
        lower.split('.').filter_map(|it| it.split('[').next()).filter(|it| !it.is_empty()).collect();
    for prefix in ["group", "spec", "properties"] {
        if parts.first() == Some(&prefix) {
            parts.remove(0);
        }
    }
    // These fields of a cluster hold the properties of its flavor plugin.
    if let ["cluster", flavor @ ("kubernetes" | "swarm"), "properties", _, ..] = parts[..] {
        parts.splice(..3, [flavor]);
    }
    parts.join(".")
}

fn unknown(asked: &str, all: &[Field]) -> Failure {
    let wanted = key(asked);
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().to_owned();
    let distance = |it: &&Field| {
        let path = key(&it.path);
        (
            strsim::damerau_levenshtein(&last(&path), &last(&wanted)),
            strsim::damerau_levenshtein(&path, &wanted),
        )
    };
    let remedy = match all.iter().min_by_key(distance).filter(|it| distance(it).0 <= 2) {
        Some(nearest) => format!("did you mean `{}`?", nearest.path),
        None => {
            "run `infrakit explain` to list the fields, or `infrakit schema show PLUGIN` for another plugin"
                .to_owned()
        }
    };
    Failure::new(format!("there is no field `{asked}`")).remedy(remedy).exit(report::NOT_FOUND)
}

fn wrapped(text: &str) -> String {
    let width = usize::from(output::width().unwrap_or(80).min(100));
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.len() + 1 + word.len() <= width => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join("\n") + "\n"
}
