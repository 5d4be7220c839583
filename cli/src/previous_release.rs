//! Checks that the commands and files in the manual of the previous release still work.
//!
//! `cluster-tests/manual/freeze.py` extracts the fixture from the release's commit, and describes its format.

use std::ffi::OsString;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, Command, FromArgMatches};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MethodDescriptor};

use crate::commands::validate;
use crate::original::aliases;
use crate::{Cli, Verb};

const MANUAL: &str = include_str!("../../cluster-tests/fixtures/0.5.0/manual.tsv");

/// What was removed on purpose, as the test's failure names it. Each entry needs an upgrade step in CHANGELOG.md.
const DELIBERATE_BREAKS: &[&str] = &["api.md, Flavors.Credentials: | admin |"];

#[tokio::test]
async fn the_manual_of_the_previous_release_still_works() {
    let mut parser = crate::command();
    // Copies the global flags to every subcommand.
    parser.build();
    let api = DescriptorPool::decode(api::DESCRIPTORS).expect("the build has compiled the descriptors");
    let mut broken = Vec::new();
    for line in MANUAL.lines() {
        let fields = Vec::from_iter(line.split('\t'));
        let problems = match &fields[..] {
            ["run", words @ ..] => Vec::from_iter(parse_error(&mut parser, words)),
            ["command", path, options @ ..] => missing_options(&parser, path, options),
            ["spec", place, text] => Vec::from_iter(validation_error(&mut parser, place, text).await),
            ["proto", name, members @ ..] => {
                let current = proto_members(&api, name);
                missing(name, members, |member| current.iter().any(|it| it == member))
            }
            ["names", page, heading, names @ ..] => missing_names(page, heading, names),
            ["row", page, name, texts @ ..] => missing_in_row(page, name, texts),
            _ => panic!("the fixture has an unknown line: {line}"),
        };
        broken.extend(problems);
    }
    assert!(broken == DELIBERATE_BREAKS, "what no longer works differs from DELIBERATE_BREAKS: {broken:#?}");
}

/// `OWNER: ITEM` for each item that does not exist.
fn missing(owner: &str, items: &[&str], exists: impl Fn(&str) -> bool) -> Vec<String> {
    items.iter().filter(|item| !exists(item)).map(|item| format!("{owner}: {item}")).collect()
}

fn parse_error(parser: &mut Command, words: &[&str]) -> Option<String> {
    let typed = ["infrakit"].iter().chain(words).map(OsString::from).collect();
    let arguments = aliases::rewritten(typed, parser, None, |_| false);
    let error = parser.try_get_matches_from_mut(arguments).err()?;
    // A manager's required options can be in its configuration file.
    let needs_file = words.starts_with(&["manager", "start"]) && !words.contains(&"--name");
    let is_in_file = needs_file && error.kind() == ErrorKind::MissingRequiredArgument;
    (error.use_stderr() && !is_in_file).then(|| format!("infrakit {}: {}", words.join(" "), error.kind()))
}

fn missing_options(parser: &Command, path: &str, options: &[&str]) -> Vec<String> {
    let owner = format!("infrakit {path}");
    match path.split_whitespace().try_fold(parser, |parent, name| parent.find_subcommand(name)) {
        Some(command) => {
            missing(&owner, options, |option| command.get_arguments().any(|it| accepts(it, option)))
        }
        None => vec![owner],
    }
}

/// Whether the argument accepts `--flag`, `--flag=VALUE|VALUE` or `$VARIABLE`.
fn accepts(arg: &Arg, option: &str) -> bool {
    if let Some(variable) = option.strip_prefix('$') {
        return arg.get_env().is_some_and(|name| name == variable);
    }
    let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    let shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    let mut flags = longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}")));
    let count = arg.get_num_args().expect("the command is built");
    let Some((flag, values)) = option.split_once('=') else {
        return flags.any(|it| it == option) && count.min_values() == 0;
    };
    let choices = arg.get_possible_values();
    let is_choice = |value: &str| choices.is_empty() || choices.iter().any(|it| it.matches(value, false));
    flags.any(|it| it == flag) && count.takes_values() && values.split_terminator('|').all(is_choice)
}

/// Runs `infrakit validate`. A warning, such as that of a deprecation, is no error.
async fn validation_error(parser: &mut Command, place: &str, json: &str) -> Option<String> {
    let text: String = serde_json::from_str(json).expect("a JSON string");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("spec.yaml");
    std::fs::write(&file, text).expect("the file is writable");
    let arguments = [OsString::from("infrakit"), "validate".into(), file.into()];
    let matches = parser.try_get_matches_from_mut(arguments).expect("a valid command line");
    let Ok(Cli { global, verb: Verb::Validate(args) }) = Cli::from_arg_matches(&matches) else {
        panic!("the command is not `validate`");
    };
    let failure = validate::run(args, &global).await.err()?;
    Some(format!("{place}: {}", failure.what.replace(&*directory.path().to_string_lossy(), "")))
}

/// The methods of a service, the fields of a message or the values of an enum, in the fixture's notation.
fn proto_members(api: &DescriptorPool, name: &str) -> Vec<String> {
    let name = format!("infrakit.v1.{name}");
    let mut members = Vec::new();
    if let Some(service) = api.get_service_by_name(&name) {
        members.extend(service.methods().map(|method| signature(&method)));
    } else if let Some(message) = api.get_message_by_name(&name) {
        members.extend(message.fields().map(|field| declaration(&field)));
    } else if let Some(enumeration) = api.get_enum_by_name(&name) {
        members.extend(enumeration.values().map(|value| format!("{}={}", value.name(), value.number())));
    }
    members
}

fn signature(method: &MethodDescriptor) -> String {
    let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
    let request = format!("{}{}", stream(method.is_client_streaming()), method.input().name());
    let reply = format!("{}{}", stream(method.is_server_streaming()), method.output().name());
    format!("{}({request})({reply})", method.name())
}

fn declaration(field: &FieldDescriptor) -> String {
    let repeated = if field.is_list() { "repeated " } else { "" };
    let type_name = match field.kind() {
        _ if field.is_map() => "map".to_owned(),
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(enumeration) => enumeration.name().to_owned(),
        scalar => format!("{scalar:?}"),
    };
    format!("{repeated}{type_name} {}={}", field.name(), field.number())
}

/// Other tests keep the generated reference equal to the code.
fn reference_page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../docs/reference/{name}.md"));
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The start of a table row or of a field's entry, which has the names that the line defines.
fn defined_names(line: &str) -> Option<&str> {
    match line.strip_prefix("**") {
        Some(entry) => entry.split("**").next(),
        None => line.strip_prefix("| ")?.split(" | ").next(),
    }
}

fn missing_names(page: &str, heading: &str, names: &[&str]) -> Vec<String> {
    let text = reference_page(page);
    let from_heading = text.lines().skip_while(|line| line.trim_start_matches('#').trim_start() != heading);
    let section = from_heading.skip(1).take_while(|line| !line.starts_with('#'));
    let defined: String = section.filter_map(defined_names).collect();
    missing(&format!("{page}.md, {heading}"), names, |name| defined.contains(&format!("`{name}`")))
}

fn missing_in_row(page: &str, name: &str, texts: &[&str]) -> Vec<String> {
    let owner = format!("{page}.md, {name}");
    let start = format!("| `{name}`");
    match reference_page(page).lines().find(|line| line.starts_with(&start)) {
        Some(row) => missing(&owner, texts, |text| row.contains(text)),
        None => vec![owner],
    }
}
