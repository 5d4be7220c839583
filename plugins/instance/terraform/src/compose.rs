//! Makes files of the properties of an instance, with the names that Docker's InfraKit gave them.
//!
//! | `@scope` of a resource | its file | its name |
//! |---|---|---|
//! | none, or `@default` | that of the machine | `<logical id or instance>-<name>` |
//! | `@dedicated`, `@dedicated-<part>` | `<part>_dedicated_<key>`; `part` is `default` if it is not said | `<part>-<key>-<name>` |
//! | any other word | `<scope>_global` | `<scope>-<name>` |
//!
//! The key is the logical id, or else a number: one whose machine was replaced is taken over.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use spi::{Error, InstanceSpec, secrets};
use template::{Nowhere, Pass, Scope, Template};
use types::tags;
use types::{InstanceId, Problem};

use crate::configuration::{ATTACH, Configuration, Fragment, Note, Resources};
use crate::machine::{Arguments, MachineFields, TERRAFORM_DATA, machine, names};
use crate::text;

const SCOPE: &str = "@scope";
const MACHINE: &str = "@machine";
const DEFAULT: &str = "@default";
const DEDICATED: &str = "@dedicated";
/// The tag with the name of the machine's resource.
const NAME: &str = "infrakit.instance.name";

/// The files that machines share or take over.
#[derive(Debug, Default)]
pub(crate) struct Beside {
    pub(crate) all: BTreeSet<String>,
    /// Those that some machine has.
    pub(crate) used: BTreeSet<String>,
}

impl Beside {
    /// The key of a dedicated file: the lowest of those that nobody has any more, or a new one.
    fn key(&self, part: &str) -> String {
        let prefix = format!("{part}_dedicated_");
        let is_free = |key: &u64| !self.used.contains(&format!("{prefix}{key}"));
        let left = self.all.iter().filter_map(|it| it.strip_prefix(&prefix)?.parse().ok());
        let left: Option<u64> = left.filter(is_free).min();
        left.or_else(|| (1..).find(is_free)).expect("there are more numbers than files").to_string()
    }
}

/// The files of one machine. Those beside its own are in the note, until Terraform gets it.
pub(crate) fn compose(
    fragment: Fragment,
    id: &InstanceId,
    spec: &InstanceSpec,
    beside: &Beside,
) -> Result<Configuration, Error> {
    check(&fragment)?;
    let own_name = spec.logical_id.as_ref().map_or(id.as_str(), |it| it.as_str());
    let (mut own, mut others): (Resources, BTreeMap<String, Resources>) = Default::default();
    let mut keys: BTreeMap<String, String> = BTreeMap::new();
    let mut fields = None;
    for (kind, named) in fragment.resource {
        for (name, mut arguments) in named {
            let is_machine = is_machine(&kind, &arguments);
            if let Some(given) = arguments.remove(MACHINE) {
                fields = MachineFields::deserialize(given).ok();
            }
            let scope = arguments.remove(SCOPE);
            let scope = scope.as_ref().and_then(Value::as_str).unwrap_or(DEFAULT);
            let (file, name) = if is_machine {
                (None, id.to_string())
            } else if scope == DEFAULT {
                (None, word(&format!("{own_name}-{name}")))
            } else if let Some(part) = scope.strip_prefix(DEDICATED) {
                let part = part.strip_prefix('-').filter(|it| !it.is_empty()).unwrap_or("default");
                let key = keys.entry(part.to_owned()).or_insert_with(|| match &spec.logical_id {
                    Some(logical_id) => word(logical_id.as_str()),
                    None => beside.key(part),
                });
                (Some(format!("{part}_dedicated_{key}")), word(&format!("{part}-{key}-{name}")))
            } else {
                (Some(format!("{scope}_global")), word(&format!("{scope}-{name}")))
            };
            let into = file.map_or(&mut own, |file| others.entry(file).or_default());
            into.entry(kind.clone()).or_default().insert(name, arguments);
        }
    }
    let mut scope = Scope::default().variable("/self/instId", id.as_str()).pass(Pass::Strict);
    if let Some(logical_id) = &spec.logical_id {
        scope = scope.variable("/self/logicalId", logical_id.as_str());
    }
    if let Some(key) = keys.values().next() {
        scope = scope.variable("/self/dedicated/attachId", key.as_str());
    }
    let has_plain_name = text::is_plain(own_name);
    for resources in others.values_mut().chain([&mut own]) {
        let all = resources.values_mut().flat_map(BTreeMap::values_mut).flat_map(Arguments::values_mut);
        for value in all {
            render(value, &scope, has_plain_name)?;
        }
    }
    let mut made =
        Configuration { note: Some(Note { fields: fields.clone(), ..Note::default() }), resource: own };
    let mut tags = made.tags_in_arguments();
    tags.extend(spec.tags.clone());
    tags.entry(NAME.to_owned()).or_insert_with(|| id.to_string());
    if let Some(logical_id) = &spec.logical_id {
        tags.entry(tags::LOGICAL_ID.to_owned()).or_insert_with(|| logical_id.to_string());
    }
    if !others.is_empty() {
        tags.insert(ATTACH.to_owned(), others.keys().cloned().collect::<Vec<_>>().join(","));
    }
    if let Some((machine, arguments)) = made.machine_mut() {
        machine.address(arguments, id.as_str(), spec.logical_id.as_ref());
        let filled = machine.fill(arguments, &tags, &spec.init);
        filled.map_err(|why| Error::invalid(format!("terraform: resource.{}: {why}", machine.name)))?;
    }
    let logical_id = spec.logical_id.as_ref().map(ToString::to_string);
    made.note = Some(Note { tags, logical_id, fields, beside: others });
    Ok(made)
}

/// Whether a resource of a fragment is the machine. Those of Terraform's own type may be anything: one that is shared is not.
pub(crate) fn is_machine(kind: &str, arguments: &Arguments) -> bool {
    arguments.contains_key(MACHINE)
        || machine(kind, None).is_some() && !(kind == TERRAFORM_DATA && arguments.contains_key(SCOPE))
}

pub(crate) fn names_user_data(fragment: &Fragment) -> bool {
    let mut all = fragment.resource.values().flat_map(BTreeMap::values);
    all.any(|it| it.get(MACHINE).is_some_and(|fields| fields["user_data"].is_string()))
}

/// One machine, and scopes that can be the name of a file.
fn check(fragment: &Fragment) -> Result<(), Error> {
    let problem = |path: String, what: String, remedy: &str| Problem {
        place: None,
        path,
        what,
        remedy: remedy.to_owned(),
    };
    let mut problems = Vec::new();
    let all = fragment
        .resource
        .iter()
        .flat_map(|(kind, named)| named.iter().map(move |(name, it)| (kind, name, it)));
    let machines: Vec<_> = all.clone().filter(|(kind, _, it)| is_machine(kind, it)).collect();
    if let [_, others @ ..] = &machines[..] {
        for (kind, name, _) in others {
            let what = "this is a second machine resource, but an instance can have only one".to_owned();
            problems.push(problem(format!("resource.{kind}.{name}"), what, "keep one machine resource"));
        }
    } else {
        let what =
            format!("none of the resources is a machine; the recognized machine types are {}", names());
        problems.push(problem(
            "resource".to_owned(),
            what,
            "add a resource of such a type, or mark a resource with `@machine`",
        ));
    }
    for (kind, name, arguments) in all {
        for key in ["count", "for_each"].iter().filter(|it| arguments.contains_key(**it)) {
            let what = "`count` and `for_each` are not supported".to_owned();
            problems.push(problem(
                format!("resource.{kind}.{name}.{key}"),
                what,
                "declare each resource separately",
            ));
        }
        if let Some(Err(error)) = arguments.get(MACHINE).map(MachineFields::deserialize) {
            let remedy = "write {tags: ARGUMENT, user_data: ARGUMENT, base64: false}; each is optional";
            problems.push(problem(format!("resource.{kind}.{name}.{MACHINE}"), error.to_string(), remedy));
        }
        let Some(scope) = arguments.get(SCOPE) else { continue };
        let path = format!("resource.{kind}.{name}.{SCOPE}");
        let is_plain =
            |it: &str| !it.is_empty() && it.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let is_known = scope.as_str().is_some_and(|it| match it.strip_prefix(DEDICATED) {
            _ if it == DEFAULT => true,
            Some(part) => part.is_empty() || part.strip_prefix('-').is_some_and(is_plain),
            None => is_plain(it),
        });
        if !is_known {
            let what = format!("{scope} is not a valid scope");
            problems.push(problem(path, what, "write @default, @dedicated, @dedicated-NAME or a name"));
        } else if is_machine(kind, arguments) && scope != DEFAULT {
            let what = "the machine resource cannot be shared or dedicated".to_owned();
            problems.push(problem(path, what, "remove the scope"));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(Error::in_properties("terraform", problems)) }
}

/// A name that Terraform accepts. One that it accepts already stays as it is.
fn word(name: &str) -> String {
    let plain = |c: char| if c.is_alphanumeric() || "-_".contains(c) { c } else { '-' };
    let name: String = name.chars().map(plain).collect();
    let begins = name.chars().next().is_some_and(|c| c.is_alphabetic() || c == '_');
    if begins { name } else { format!("_{name}") }
}

/// Renders every string as a template, and then inserts secrets, escaped for Terraform.
fn render(value: &mut Value, scope: &Scope, has_plain_name: bool) -> Result<(), Error> {
    match value {
        Value::String(source) => {
            if source.contains("{{") {
                *source = secrets::decode_words(source);
                // An action may print Terraform syntax, unless it can see a value that must stay text.
                let scope = match has_plain_name && !secrets::is_in(source) {
                    true => scope.clone(),
                    false => scope.clone().filter_literals(secrets::decode).filter_output(secrets::encode),
                };
                let rendered = Template::parse("str://", source, &scope.names())
                    .and_then(|it| it.render(&scope, &Nowhere))
                    .map_err(|error| Error::invalid(format!("terraform: `{source}`: {error}")))?;
                *source = rendered.text;
            }
            *source = secrets::decode_with(source, text::append);
        }
        Value::Array(all) => all.iter_mut().try_for_each(|it| render(it, scope, has_plain_name))?,
        Value::Object(all) => {
            for (key, mut value) in std::mem::take(all) {
                render(&mut value, scope, has_plain_name)?;
                all.insert(secrets::decode_with(&key, text::append), value);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use types::Opaque;
    use types::tags::Tags;

    use super::*;

    fn composed(resource: Value, logical_id: Option<&str>, beside: &Beside) -> Result<Configuration, Error> {
        let properties = Opaque::from_json(json!({"resource": resource}).to_string());
        let spec = InstanceSpec {
            properties,
            tags: Tags::from([("a".into(), "b".into())]),
            init: "echo {{ not ours }}".into(),
            logical_id: logical_id.map(Into::into),
            attachments: vec![],
        };
        let fragment = spi::properties::read_opaque("terraform", &spec.properties)?;
        compose(fragment, &"instance-7".into(), &spec, beside)
    }

    fn beside(all: &[&str], used: &[&str]) -> Beside {
        let names = |all: &[&str]| all.iter().map(|it| (*it).to_owned()).collect();
        Beside { all: names(all), used: names(used) }
    }

    #[test]
    fn a_resource_goes_where_its_scope_says() {
        let resource = json!({
            "aws_instance": {"web": {"ami": "x"}},
            "aws_eip": {"ip": {"instance": "${aws_instance.{{ var `/self/instId` }}.id}"}},
            "aws_ebs_volume": {
                "data": {"@scope": "@dedicated", "size": 3},
                "logs": {"@scope": "@dedicated-log", "tags": {"of": "{{ var \"/self/logicalId\" }}"}},
            },
            "aws_efs_file_system": {"all": {"@scope": "shared"}},
        });
        let made = composed(resource.clone(), Some("db-1"), &Beside::default()).expect("it is composed");
        assert_eq!(made.resource["aws_eip"]["db-1-ip"]["instance"], "${aws_instance.instance-7.id}");
        assert_eq!(
            made.resource["aws_instance"]["instance-7"]["user_data"],
            "#!/bin/sh\necho {{ not ours }}"
        );
        let note = made.note.expect("there is a note");
        assert_eq!(note.tags[ATTACH], "default_dedicated_db-1,log_dedicated_db-1,shared_global");
        assert_eq!((&*note.tags[NAME], &*note.tags[tags::LOGICAL_ID]), ("instance-7", "db-1"));
        let log = &note.beside["log_dedicated_db-1"]["aws_ebs_volume"]["log-db-1-logs"];
        assert_eq!(log["tags"]["of"], "db-1");
        assert!(note.beside["shared_global"]["aws_efs_file_system"]["shared-all"].is_empty());

        let error = composed(resource, None, &Beside::default()).expect_err("it has no logical id");
        assert!(error.message.contains("/self/logicalId"), "{error}");
    }

    #[test]
    fn what_a_replaced_machine_has_left_is_taken_over() {
        let resource = json!({"terraform_data": {"m": {}}, "x_disk": {"d": {"@scope": "@dedicated-d"}}});
        for (all, used, key) in [
            (&[][..], &[][..], "1"),
            (&["d_dedicated_1", "d_dedicated_2"][..], &["d_dedicated_1", "d_dedicated_2"][..], "3"),
            (&["d_dedicated_1", "d_dedicated_3", "d_dedicated_2"], &["d_dedicated_1"], "2"),
            (&["e_dedicated_1", "d_dedicated_10"], &["e_dedicated_1"], "10"),
        ] {
            let made = composed(resource.clone(), None, &beside(all, used)).expect("it is composed");
            assert_eq!(made.tags()[ATTACH], format!("d_dedicated_{key}"), "{all:?} {used:?}");
        }
    }

    #[test]
    fn what_is_no_machine_is_refused_with_its_place() {
        for (resource, said) in [
            (
                json!({}),
                "resource: none of the resources is a machine; the recognized machine types are aws_instance",
            ),
            (json!({"aws_vpc": {"a": {}}}), "none of the resources is a machine"),
            (
                json!({"aws_instance": {"a": {}, "b": {}}}),
                "resource.aws_instance.b: this is a second machine resource",
            ),
            (
                json!({"aws_instance": {"a": {}}, "terraform_data": {"b": {}}}),
                "resource.terraform_data.b: this is a second",
            ),
            (
                json!({"aws_instance": {"a": {"@scope": "all"}}}),
                "resource.aws_instance.a.@scope: the machine resource cannot be shared",
            ),
            (
                json!({"aws_instance": {"a": {}}, "aws_vpc": {"v": {"@scope": "../x"}}}),
                "\"../x\" is not a valid scope",
            ),
            (
                json!({"aws_instance": {"a": {}}, "aws_vpc": {"v": {"@scope": "@other"}}}),
                "is not a valid scope",
            ),
            (
                json!({"aws_instance": {"a": {}}, "aws_vpc": {"v": {"count": 2}}}),
                "resource.aws_vpc.v.count: `count` and `for_each` are not supported",
            ),
            (json!({"x_server": {"a": {"@machine": {"tag": "t"}}}}), "a.@machine: unknown field `tag`"),
            (json!({"x_server": {"a": {"@machine": {}}}}), "has no known argument for it"),
            (json!({"aws_instance": {"a": {"tags": "t"}}}), "resource.aws_instance: tags: must be a map"),
        ] {
            let error = composed(resource.clone(), None, &Beside::default()).expect_err("it is refused");
            assert!(error.message.contains(said), "{resource}: {error}");
        }
    }

    #[test]
    fn a_spec_names_the_fields_of_any_other_type() {
        let fields = json!({"tags": "labels", "user_data": "init.data"});
        let made = composed(json!({"x_server": {"m": {"@machine": fields}}}), None, &Beside::default());
        let stored = serde_json::to_string(&made.expect("it is composed")).expect("JSON");
        let stored: Configuration = serde_json::from_str(&stored).expect("it is read again");
        assert_eq!(stored.address().as_deref(), Some("x_server.instance-7"));
        let expected = json!({"labels": {"a": "b", NAME: "instance-7"}, "init": {"data": "#!/bin/sh\necho {{ not ours }}"}});
        assert_eq!(json!(stored.resource["x_server"]["instance-7"]), expected);
    }

    #[test]
    fn a_name_that_terraform_accepts_stays() {
        for (name, said) in [("db-1-x", "db-1-x"), ("10.0.0.1-x", "_10-0-0-1-x"), ("ü_1", "ü_1"), ("", "_")]
        {
            assert_eq!(word(name), said);
        }
    }
}
