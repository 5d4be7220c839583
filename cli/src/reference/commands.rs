//! The pages on commands and settings.

use clap::{Arg, Command};

use super::source::{Items, table};
use crate::help::{SECTIONS, SYNONYMS, Section};

pub(super) fn page() -> String {
    let command = crate::command();
    let summary = |it: &Command| {
        let about = it.get_about().map(ToString::to_string).unwrap_or_default();
        [format!("[`{0}`](#infrakit-{0})", it.get_name()), about]
    };
    let section = |it: &Section| {
        let rows = it.commands().filter_map(|it| command.find_subcommand(it)).map(summary);
        table([it.heading, "purpose"], rows) + "\n"
    };
    let code = |names: &str| format!("`{}`", names.replace(", ", "`, `"));
    let synonyms = table(["synonyms", "usual name"], SYNONYMS.iter().map(|it| [code(it.0), code(it.1)]));
    let mut page = format!(
        "# Commands

`infrakit COMMAND --help` prints the same information. [The command line](../cli.md) explains output formats and contexts.

{}
## Global options

{}
",
        String::from_iter(SECTIONS.iter().map(section)) + &synonyms,
        arguments(&command)
    );
    add_subcommands(&command, "infrakit", &mut page);
    page
}

fn add_subcommands(parent: &Command, path: &str, page: &mut String) {
    for command in parent.get_subcommands().filter(|it| !it.is_hide_set()) {
        let path = format!("{path} {}", command.get_name());
        let about =
            command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
        *page +=
            &format!("{} {path}\n\n{about}\n\n", if parent.get_name() == "infrakit" { "##" } else { "###" });
        let aliases: Vec<String> = command.get_visible_aliases().map(|it| format!("`{it}`")).collect();
        if !aliases.is_empty() {
            *page += &format!("Alias: {}\n\n", aliases.join(", "));
        }
        if command.get_arguments().any(|it| !it.is_hide_set()) {
            *page += &(arguments(command) + "\n");
        }
        if let Some(examples) = command.get_after_help() {
            let lines: String =
                examples.to_string().lines().skip(1).map(|it| format!("{}\n", it.trim())).collect();
            *page += &format!("```\n{lines}```\n\n");
        }
        add_subcommands(command, &path, page);
    }
}

fn arguments(command: &Command) -> String {
    let row = |arg: &Arg| {
        let value =
            arg.get_value_names().map_or_else(|| arg.get_id().as_str().to_uppercase(), |it| it.join(" "));
        let flags = arg
            .get_short()
            .map(|it| format!("-{it}"))
            .into_iter()
            .chain(arg.get_long().map(|it| format!("--{it}")));
        let name = [
            flags.collect::<Vec<_>>().join(", "),
            if arg.get_action().takes_values() { value } else { String::new() },
        ];
        [format!("`{}`", name.join(" ").trim()), meaning(arg)]
    };
    table(["argument", "meaning"], command.get_arguments().filter(|it| !it.is_hide_set()).map(row))
}

fn meaning(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut sentences: Vec<String> =
        help.split("\n\n").map(|it| it.trim_end_matches('.').to_owned()).collect();
    if arg.get_action().takes_values() {
        let value = |it: &clap::builder::PossibleValue| match it.get_help() {
            Some(help) => format!("`{}` ({help})", it.get_name()),
            None => format!("`{}`", it.get_name()),
        };
        let values: Vec<String> =
            arg.get_possible_values().iter().filter(|it| !it.is_hide_set()).map(value).collect();
        sentences.extend((!values.is_empty()).then(|| format!("Values: {}", values.join(", "))));
        if !arg.is_hide_default_value_set() {
            sentences
                .extend(arg.get_default_values().iter().map(|it| format!("Default: `{}`", it.display())));
        }
    }
    sentences.extend(arg.get_env().map(|it| format!("Environment variable: `{}`", it.display())));
    sentences.join(". ") + "."
}

pub(super) fn settings() -> String {
    let text = |it: &syn::Lit| if let syn::Lit::Str(it) = it { Some(it.value()) } else { None };
    let defaults = model::state::setting_defaults();
    let row = |(name, doc): (String, String)| {
        let (name, default) = match defaults.iter().find(|(it, _)| *it == name) {
            Some((name, default)) => (*name, default.as_str()),
            None if name == "infrakit/plugin/" => ("infrakit/plugin/NAME/class", "none"),
            None => return None,
        };
        Some([format!("`{name}`"), format!("`{default}`"), doc])
    };
    let cluster = Items::of("model/src/state/settings.rs").constants(text).into_iter().filter_map(row);
    let command = crate::command();
    let start =
        command.find_subcommand("manager").and_then(|it| it.find_subcommand("start")).expect("it exists");
    let option = |name: String| {
        let arg =
            start.get_arguments().chain(command.get_arguments()).find(|it| it.get_long() == Some(&name));
        [format!("`{name}`"), meaning(arg.expect("every option is a flag"))]
    };
    format!(
        "# Settings

## Cluster settings

Cluster settings are replicated, and take effect without a restart. An admin changes one with `infrakit var set NAME VALUE`, and
restores its default with `infrakit var rm NAME`.

{}
## Manager options

Each option is a flag of `infrakit manager start`, and a key in the YAML file that `--config` names. A flag overrides the
environment, which overrides the file. `infrakit manager start --config FILE --check` validates the result.

{}",
        table(["setting", "default", "meaning"], cluster),
        table(["option", "meaning"], crate::settings::known(&command).into_iter().map(option))
    )
}
