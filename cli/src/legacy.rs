//! Command lines of Docker's InfraKit that mean a command of ours under another name. They are rewritten before they are parsed,
//! so that `--help` shows the tree once.

use std::ffi::OsString;

use clap::Command;

/// The first words of such a line, and ours for them.
const RENAMED: [(&[&str], &[&str]); 10] = [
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

fn rewritten(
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
        all.insert(at + 1, "--implied".into());
    }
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
        ] {
            assert_eq!(read(old), split(&ours.replace("local", "local --implied")));
            assert!(command.clone().try_get_matches_from(read(old)).is_ok(), "{old}");
        }
        for same in ["group ls", "grup ls", "manager start", "why web/0", "--help", "-H", "template format"] {
            assert_eq!(read(same), split(same));
        }
    }
}
