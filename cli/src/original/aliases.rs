//! Command lines of Docker's InfraKit that mean a command of ours under another name. They are rewritten before they are parsed,
//! so that `--help` shows the tree once.

use std::ffi::OsString;

use clap::{Command, ValueEnum};

use crate::global::Format;

/// The first words of such a line, and ours for them.
const RENAMED: [(&[&str], &[&str]); 11] = [
    (&["group", "controller"], &["local", "group", "controller"]),
    (&["manager", "commit"], &["local", "group/groups", "commit-group"]),
    (&["manager", "inspect"], &["local", "group", "specs"]),
    (&["manager", "leader"], &["local", "group", "leader"]),
    (&["metadata", "ls"], &["local", "--by-path", "keys"]),
    (&["metadata", "cat"], &["local", "--by-path", "cat"]),
    (&["metadata", "change"], &["local", "--by-path", "change"]),
    (&["event", "ls"], &["local", "--by-path", "topics"]),
    (&["event", "tail"], &["local", "--by-path", "tail"]),
    (&["template", "format", "json"], &["template", "-", "--convert=json"]),
    (&["template", "format", "yaml"], &["template", "-", "--convert=yaml"]),
];

/// The arguments of this process in our words.
pub(crate) fn arguments(command: &Command) -> Vec<OsString> {
    let var = |name: &str| std::env::var(name).ok();
    let is_plugin = |name: &str| {
        let directory = spi::Directory::by_environment(var, std::env::home_dir());
        directory.is_some_and(|it| spi::Directory::new(it).find(&name.into()).is_ok())
    };
    rewritten(std::env::args_os().collect(), command, var("INFRAKIT_HOST").as_deref(), is_plugin)
}

pub(crate) fn rewritten(
    mut all: Vec<OsString>,
    command: &Command,
    host: Option<&str>,
    is_plugin: impl Fn(&str) -> bool,
) -> Vec<OsString> {
    let words: Vec<&str> = all.iter().map(|it| it.to_str().unwrap_or_default()).collect();
    // Every global option has a value, in its own word or in the next.
    let mut at = 1;
    while let Some(option) = words.get(at).filter(|it| it.starts_with('-')) {
        let has_value = option.contains('=') || !option.starts_with("--") && option.len() > 2;
        at += if has_value { 1 } else { 2 };
    }
    let Some(&first) = words.get(at) else { return all };
    if words[at..].starts_with(&["plugin", "start"]) {
        return with_selector_kinds(all, at + 2);
    }
    if first == "template" && words.get(at + 1) != Some(&"format") {
        return with_output_file(all, at + 1);
    }
    let (replaced, ours): (usize, &[&str]) =
        match RENAMED.iter().find(|(old, _)| words[at..].starts_with(old)) {
            Some((old, ours)) => (old.len(), ours),
            None if command.find_subcommand(first).is_some() || first == "help" => return all,
            // The objects were below the name of their host.
            None if host == Some(first) => (1, &["local"]),
            None if first.contains('/') || is_plugin(first) => (0, &["local"]),
            None if first == "vars" => (1, &["local", "group/vars"]),
            None => return all,
        };
    all.splice(at..at + replaced, ours.iter().map(OsString::from));
    if ours[0] == "local" {
        drop_controller_word(&mut all, at + 1);
        all.insert(at + 1, "--implied".into());
    }
    all
}

/// Turns `OBJECT controller VERB` into `OBJECT VERB`. The controller of the manager's socket `group` is `group/groups`.
fn drop_controller_word(all: &mut Vec<OsString>, object: usize) {
    if all[object..].get(1).is_some_and(|it| it == "controller") && all[object] != "--by-path" {
        all.remove(object + 1);
        if all[object] == "group" {
            all[object] = "group/groups".into();
        }
    }
}

/// Turns the kinds `selector/spread`, `selector/weighted` and `selector/tiered` into one `selector`, which serves all three.
fn with_selector_kinds(mut all: Vec<OsString>, from: usize) -> Vec<OsString> {
    let mut selectors = Vec::new();
    for word in all.split_off(from) {
        let text = word.to_str().unwrap_or_default();
        let (kind, name) = text.split_at(text.find(':').unwrap_or(text.len()));
        let is_value =
            all.last().and_then(|it| it.to_str()).is_some_and(|it| it.starts_with("--") && !it.contains('='));
        if is_value || !matches!(kind, "selector/spread" | "selector/weighted" | "selector/tiered") {
            all.push(word);
            continue;
        }
        let selector = OsString::from(format!("selector{name}"));
        if !selectors.contains(&selector) {
            selectors.push(selector.clone());
            all.push(selector);
        }
    }
    all
}

/// Turns `template -o FILE` into `--output-file FILE`, unless FILE is the name of an output format.
fn with_output_file(mut all: Vec<OsString>, from: usize) -> Vec<OsString> {
    let is_file = |value: &str| !value.is_empty() && <Format as ValueEnum>::from_str(value, true).is_err();
    let mut words = all.split_off(from).into_iter().peekable();
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        let attached = ["--output=", "-o=", "-o"].into_iter().find_map(|option| text.strip_prefix(option));
        if text == "--" {
            all.push(word);
            break;
        } else if matches!(text, "-o" | "--output")
            && words.peek().is_some_and(|it| is_file(&it.to_string_lossy()))
        {
            all.push("--output-file".into());
        } else if let Some(file) = attached.filter(|it| is_file(it)) {
            all.push(format!("--output-file={file}").into());
        } else {
            all.push(word);
        }
    }
    all.extend(words);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_lines_are_rewritten_and_ours_and_misspelt_ones_are_not() {
        let command = crate::command();
        let split =
            |line: &str| format!("infrakit {line}").split(' ').map(OsString::from).collect::<Vec<_>>();
        let read =
            |line: &str| rewritten(split(line), &command, Some("prod"), |it| ["file", "group"].contains(&it));
        for (old, ours) in [
            ("simulator/compute describe -q", "local simulator/compute describe -q"),
            ("-H /run/a --log=5 -ojson file describe", "-H /run/a --log=5 -ojson local file describe"),
            ("prod group/web ls", "local group/web ls"),
            ("vars cat a", "local group/vars cat a"),
            ("manager commit -y a.yml", "local group/groups commit-group -y a.yml"),
            ("metadata ls -al vars", "local --by-path keys -al vars"),
            ("template format yaml", "template - --convert=yaml"),
            ("group controller commit -y a.yml", "local group/groups commit -y a.yml"),
            ("prod group controller describe", "local group/groups describe"),
            ("group/web controller describe", "local group/web describe"),
            ("plugin start selector/spread simulator selector/tiered", "plugin start selector simulator"),
            ("plugin start selector/spread:a selector/tiered:b", "plugin start selector:a selector:b"),
            ("template -o out.yml a.ikt", "template --output-file out.yml a.ikt"),
            ("template a.ikt --output ./json -o json", "template a.ikt --output-file ./json -o json"),
            ("template a.ikt -oout.yml", "template a.ikt --output-file=out.yml"),
            ("template a.ikt --output=out.yml", "template a.ikt --output-file=out.yml"),
        ] {
            assert_eq!(read(old), split(&ours.replace("local", "local --implied")));
            assert!(command.clone().try_get_matches_from(read(old)).is_ok(), "{old}");
        }
        for same in [
            "group ls",
            "grup ls",
            "manager start",
            "why web/0",
            "--help",
            "-H",
            "template format",
            "template a.ikt -o json",
            "template a.ikt -oyaml",
            "template a.ikt -o",
            "template -- -ofile",
            "plugin start",
            "plugin start selector --plugins-dir selector/spread",
            "plugin test selector/spread",
        ] {
            assert_eq!(read(same), split(same));
        }
    }
}
