//! `infrakit schema`: what plugins take as properties, and what files with groups may have, for people and their editors.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use model::PluginName;
use model::draft::{SCHEMA, all_to_json};
use serde_json::{Value, json};
use spi::{Class, Described};

use super::plugins_dir;
use crate::files::Reading;
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum SchemaVerb {
    /// Print the JSON Schema of a plugin's properties or of a spec file
    ///
    /// To get completion and validation in an editor, save the schema to a file and start your spec with the
    /// line `# yaml-language-server: $schema=FILE`.
    #[command(visible_alias = "export")]
    Show {
        /// A running plugin, a built-in plugin kind, or a spec file
        ///
        /// A spec file is a .yaml, .yml or .json file, a URL, or `-` for standard input. The schema printed
        /// for a spec file includes the properties of every plugin that the file uses.
        #[arg(value_name = "PLUGIN|FILE")]
        of: String,
        #[command(flatten)]
        reading: Reading,
    },
}

pub(crate) async fn run(verb: SchemaVerb, global: &Global) -> Result<u8, Failure> {
    let SchemaVerb::Show { of, reading } = verb;
    let shown = match is_file(&of) {
        true => of_file(&of, &reading, global).await?,
        false => of_plugin(&of, global).await?,
    };
    match global.output {
        Format::Yaml => output::raw(api::yaml::write(&shown).as_bytes())?,
        _ => output::raw(format!("{shown:#}\n").as_bytes())?,
    }
    Ok(0)
}

/// A plugin has no such name.
fn is_file(name: &str) -> bool {
    let is_spec = |it: &std::ffi::OsStr| ["yaml", "yml", "json"].iter().any(|known| it == *known);
    name == "-" || name.contains("://") || Path::new(name).extension().is_some_and(is_spec)
}

async fn of_plugin(name: &str, global: &Global) -> Result<Value, Failure> {
    let (name, _) = PluginName::with_major(name).map_err(|why| Failure::usage(why.to_string()))?;
    let Described { version, schema, examples } = described(&name, global).await?;
    match schema {
        Some(mut schema) => {
            schema["title"] = format!("{} {}", name.lookup(), version.unwrap_or_default()).into();
            Ok(schema)
        }
        None if examples.is_empty() => {
            Err(Failure::new(format!("plugin `{name}` provides neither a schema nor example properties"))
                .remedy("see the plugin's documentation for its properties")
                .exit(report::NOT_FOUND))
        }
        None => {
            report::note(&format!("plugin `{name}` has no schema; printing its example properties instead"));
            let mut all: Vec<Value> = examples.into_values().collect();
            Ok(if all.len() == 1 { all.remove(0) } else { all.into() })
        }
    }
}

/// What a plugin tells of its properties: the one that runs under this name, else the kind that is built in.
async fn described(name: &PluginName, global: &Global) -> Result<Described, Failure> {
    let asked = match spi::Directory::new(plugins_dir(global)?).find(name) {
        Ok(found) => found.client().described().await,
        Err(error) => Err(error),
    };
    match (asked, builtin::kind(name.lookup())) {
        (Err(error), Some(kind)) if error.class == Class::Unavailable => Ok(Described {
            version: Some(kind.schema.version().to_owned()),
            schema: Some(kind.schema.properties()),
            examples: BTreeMap::new(),
        }),
        (asked, _) => asked.map_err(|error| {
            Failure::from(error).remedy(
                "run `infrakit plugin ls` to list running plugins, or `infrakit plugin kinds` to \
                 list built-in kinds",
            )
        }),
    }
}

/// The keyword of an object with `Plugin` and `Properties`.
const PLUGIN: &str = "x-infrakit-plugin";
/// The keyword of an object whose keys are plugins, and its values their properties.
const CHOICES: &str = "x-infrakit-choices";

/// The schema of files with groups, with that of each plugin that this one names.
async fn of_file(file: &str, reading: &Reading, global: &Global) -> Result<Value, Failure> {
    let (name, bytes) = reading.read(&PathBuf::from(file)).await?;
    let mut known: BTreeMap<String, Option<Value>> = BTreeMap::new();
    let mut parts = Vec::new();
    for document in all_to_json(&name, &bytes, reading.version())? {
        named_in(&serde_json::from_str(&document).unwrap_or_default(), &mut parts);
    }
    while let Some((plugin, properties)) = parts.pop() {
        let Ok((plugin, _)) = PluginName::with_major(&plugin) else { continue };
        let process = plugin.lookup().to_owned();
        if !known.contains_key(&process) {
            let told = described(&plugin, global).await;
            if let Err(failure) = &told {
                report::warn(&format!(
                    "the schema accepts any properties for plugin `{plugin}`: {}",
                    failure.what
                ));
            }
            known.insert(process.clone(), told.ok().and_then(|it| it.schema));
        }
        if let Some(Some(schema)) = known.get(&process)
            && schema.get(CHOICES).is_some()
            && let Value::Object(choices) = properties
        {
            let named = choices.into_iter().filter(|(name, _)| name != "default");
            parts.extend(named);
        }
    }
    let schemas = known.into_iter().filter_map(|(name, schema)| Some((name, schema?))).collect();
    Ok(whole(&schemas))
}

/// Every plugin that a file names, with its properties.
fn named_in(value: &Value, parts: &mut Vec<(String, Value)>) {
    match value {
        Value::Object(map) => {
            let field =
                |name: &str| map.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, it)| it);
            if let Some(Value::String(plugin)) = field("Plugin") {
                parts.push((plugin.clone(), field("Properties").cloned().unwrap_or_default()));
            }
            map.values().for_each(|it| named_in(it, parts));
        }
        Value::Array(items) => items.iter().for_each(|it| named_in(it, parts)),
        _ => {}
    }
}

/// The schema of files with groups, in which these plugins have their properties.
fn whole(plugins: &BTreeMap<String, Value>) -> Value {
    let mut schema: Value = serde_json::from_str(SCHEMA).expect("it is JSON: a test has read it");
    let of_kind = |(kind, then)| json!({"if": {"required": ["kind"], "properties": {"kind": {"const": kind}}}, "then": then});
    schema["$defs"]["any"]["allOf"] = crate::fields::kind_schemas().into_iter().map(of_kind).collect();
    for (name, own) in plugins {
        let mut own = own.clone();
        if let Some(own) = own.as_object_mut() {
            own.remove("$schema");
        }
        schema["$defs"][definition(name)] = own;
    }
    fill(&mut schema, plugins);
    schema
}

fn definition(plugin: &str) -> String {
    format!("plugin:{plugin}")
}

/// Says of each place for a plugin what its properties are.
fn fill(schema: &mut Value, plugins: &BTreeMap<String, Value>) {
    match schema {
        Value::Object(map) => {
            map.values_mut().for_each(|it| fill(it, plugins));
            let of = |name: &String| {
                let pointer = definition(name).replace('~', "~0").replace('%', "%25");
                json!({ "$ref": format!("#/$defs/{pointer}") })
            };
            if map.remove(PLUGIN).is_some() && !plugins.is_empty() {
                let condition = |name: &String| {
                    json!({
                        "if": {"properties": {"Plugin": {"pattern": named(name)}}, "required": ["Plugin"]},
                        "then": {"properties": {"Properties": {"if": {"type": "null"}, "else": of(name)}}},
                    })
                };
                map.insert("allOf".to_owned(), plugins.keys().map(condition).collect());
            }
            if map.remove(CHOICES).is_some() {
                let choices = plugins.keys().map(|name| (named(name), of(name)));
                map.insert("patternProperties".to_owned(), Value::Object(choices.collect()));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|it| fill(it, plugins)),
        _ => {}
    }
}

/// A pattern for `NAME`, `NAME/TYPE` and both with a version.
fn named(plugin: &str) -> String {
    let mut pattern = "^".to_owned();
    for c in plugin.chars() {
        if c.is_ascii_punctuation() && c != '-' && c != '_' {
            pattern.push('\\');
        }
        pattern.push(c);
    }
    pattern + "(/[^@]*)?(@[0-9]+)?$"
}

#[cfg(test)]
mod tests {
    use boon::{Compiler, Schemas};

    use super::*;

    /// Of all kinds that are built in.
    fn judge(file: &Value) -> Result<(), String> {
        let kinds = builtin::KINDS.iter().map(|kind| (kind.name.to_owned(), kind.schema.properties()));
        let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
        compiler.add_resource("file.json", whole(&kinds.collect())).expect("it has a name");
        let index = compiler.compile("file.json", &mut schemas).unwrap_or_else(|error| panic!("{error}"));
        schemas.validate(file, index).map_err(|error| error.to_string())
    }

    fn group(instance: Value, flavor: Value) -> Value {
        json!({
            "kind": "group", "metadata": {"name": "web"},
            "properties": {"Allocation": {"Size": 1}, "Instance": instance, "Flavor": flavor},
        })
    }

    #[test]
    fn a_file_is_held_against_the_schemas_of_the_plugins_that_it_names() {
        let plain = || json!({"Plugin": "vanilla", "Properties": {"Init": ["echo"]}});
        let simulator =
            |cap: Value| json!({"Plugin": "simulator/compute@1", "Properties": {"simulator_cap": cap}});
        assert_eq!(judge(&group(simulator(json!(3)), plain())), Ok(()));
        assert!(judge(&group(simulator(json!("3")), plain())).is_err(), "a property of the wrong type");
        let combo = |properties: Value| json!({"Plugin": "combo", "Properties": [plain(), {"Plugin": "vanilla", "Properties": properties}]});
        assert_eq!(judge(&group(simulator(json!(3)), combo(json!({"Tags": {"a": "b"}})))), Ok(()));
        assert!(judge(&group(simulator(json!(3)), combo(json!({"Tag": {}})))).is_err(), "within another");
        let spread = |cap: Value| json!({"Plugin": "selector/spread", "Properties": {"simulator/disk": {"simulator_cap": cap}, "default": {}}});
        assert_eq!(judge(&group(spread(json!(3)), plain())), Ok(()));
        assert!(judge(&group(spread(json!("3")), plain())).is_err(), "of a choice");
        let as_printed = json!({"Plugin": "vanilla", "Properties": null});
        assert_eq!(judge(&group(simulator(json!(3)), as_printed)), Ok(()), "as `get --spec` prints it");
        let foreign = json!({"Plugin": "simulators", "Properties": {"simulator_cap": "3"}});
        assert_eq!(judge(&group(foreign, plain())), Ok(()), "another plugin");
    }

    #[test]
    fn the_plugins_of_a_file_are_found_wherever_they_are_named() {
        let file = json!([{"plugin": "a/b", "properties": {"x": [{"Plugin": "c"}]}}]);
        let mut parts = Vec::new();
        named_in(&file, &mut parts);
        let names: Vec<&str> = parts.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["a/b", "c"]);
        assert!(is_file("web.yaml") && is_file("-") && is_file("https://a/b") && !is_file("swarm/manager@1"));
    }
}
