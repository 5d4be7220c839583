//! Checks that every command, flag and environment variable of a release is still accepted.

use std::collections::BTreeSet;

use clap::{Arg, Command};

/// The spellings of an argument, with `VALUE` if it takes one, and with each value of a fixed set.
fn spellings(arg: &Arg, position: usize) -> Vec<String> {
    let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    let shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
    let mut names: Vec<String> =
        longs.map(|it| format!("--{it}")).chain(shorts.map(|it| format!("-{it}"))).collect();
    if arg.is_positional() {
        names.push(format!("<{position}>"));
    }
    if !arg.get_action().takes_values() {
        return names;
    }
    let choices = arg.get_possible_values();
    let values: Vec<&str> =
        choices.iter().flat_map(|it| it.get_name_and_aliases()).chain(["VALUE"]).collect();
    names.iter().flat_map(|name| values.iter().map(move |value| format!("{name} {value}"))).collect()
}

/// Adds a command with its arguments and subcommands. With `below_aliases`, these are also added under each alias of a command.
fn add(path: &str, command: &Command, below_aliases: bool, names: &mut BTreeSet<String>) {
    names.insert(path.to_owned());
    let mut position = 0;
    for arg in command.get_arguments() {
        position += usize::from(arg.is_positional());
        names.extend(spellings(arg, position).iter().map(|it| format!("{path} {it}")));
        names.extend(arg.get_env().map(|it| format!("{path} ${}", it.display())));
    }
    for subcommand in command.get_subcommands() {
        add(&format!("{path} {}", subcommand.get_name()), subcommand, below_aliases, names);
        for alias in subcommand.get_all_aliases().map(|alias| format!("{path} {alias}")) {
            if below_aliases {
                add(&alias, subcommand, true, names);
            }
            names.insert(alias);
        }
    }
}

#[test]
fn the_commands_and_flags_of_every_release_are_accepted() {
    let (mut current, mut aliases) = (BTreeSet::new(), BTreeSet::new());
    let mut commands = vec![("infrakit".to_owned(), crate::command())];
    commands
        .extend(crate::original::local::verbs().map(|(name, verb)| (format!("infrakit local {name}"), verb)));
    for (path, mut command) in commands {
        add(&path, &command, false, &mut current);
        // Copies the global flags to every subcommand.
        command.build();
        add(&path, &command, true, &mut aliases);
    }
    for kind in builtin::KINDS {
        let start = format!("infrakit plugin start {}", kind.name);
        current.extend(kind.options.iter().map(|it| format!("{start} --set {}", it.key)));
        current.extend(kind.options.iter().filter_map(|it| Some(format!("{start} ${}", it.variable?))));
        current.insert(start);
    }
    cluster_tests::check_golden("commands.txt", &current, &aliases);
}
