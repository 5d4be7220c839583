//! The top-level help, which lists the commands by job.

use clap::Command;

pub(crate) struct Section {
    pub(crate) heading: &'static str,
    /// The commands in `--help`.
    common: &'static str,
    /// The commands that only `help --all` lists.
    further: &'static str,
}

impl Section {
    pub(crate) fn commands(&self) -> impl Iterator<Item = &'static str> {
        self.common.split_whitespace().chain(self.further.split_whitespace())
    }
}

pub(crate) const SECTIONS: [Section; 7] = [
    Section { heading: "Get started", common: "cluster init explain dev", further: "validate" },
    Section {
        heading: "Change",
        common: "plan apply edit scale rollout instance wait delete",
        further: "diff pause resume protect unprotect group",
    },
    Section {
        heading: "Inspect and troubleshoot",
        common: "status get describe why doctor logs events ssh ui",
        further: "watch top inventory",
    },
    Section {
        heading: "Administer",
        common: "login context token secret manager plugin",
        further: "whoami kubeconfig ca var tfstate",
    },
    Section {
        heading: "Managers without a cluster file",
        common: "",
        further: "bootstrap backup restore recover",
    },
    Section { heading: "Tools", common: "", further: "schema template flavor completion man version" },
    Section { heading: "From Docker's InfraKit", common: "", further: "up local playbook util x" },
];

/// Other names for a job, and its usual name.
pub(crate) const SYNONYMS: [(&str, &str); 15] = [
    ("group commit, group apply", "apply"),
    ("group plan, apply --dry-run, apply --pretend", "plan"),
    ("group ls", "get groups"),
    ("group describe, group show", "describe"),
    ("group inspect", "get --spec"),
    ("group diff", "diff"),
    ("group scale, group resize", "scale"),
    ("group pause", "pause"),
    ("group resume", "resume"),
    ("group destroy", "delete"),
    ("group free, group release", "delete --orphan"),
    ("instance logs", "logs"),
    ("history", "events"),
    ("node, operator raft", "manager"),
    ("remote", "context"),
];

const OPTIONS: &str = "
Options:
  -H, --host HOST      A context, or managers' addresses [env: INFRAKIT_HOST]
  -o, --output FORMAT  table, wide, name, json or yaml
";

pub(crate) fn add(command: Command) -> Command {
    let text = listing(&command, |it| it.common.split_whitespace().collect())
        + OPTIONS
        + "\n`infrakit COMMAND --help` shows a command's options and examples.\n\
           `infrakit help --all` lists more commands, such as validate, diff and pause.\n";
    command.override_help(text)
}

/// The text of `infrakit help --all`.
pub(crate) fn full(command: &Command) -> String {
    let mut text = listing(command, |it| it.commands().collect());
    text += "  Also accepted: use, metadata, event, vars, PLUGIN VERB, group controller,\n  \
             manager commit, manager inspect, manager leader and template format.\n\nSynonyms:\n";
    text.extend(SYNONYMS.iter().map(|(others, usual)| format!("  {others:<45} = {usual}\n")));
    text + OPTIONS + "  `infrakit COMMAND --help` lists the other options.\n"
}

fn listing(command: &Command, names_in: impl Fn(&Section) -> Vec<&'static str>) -> String {
    let about = |it: &Command| it.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = format!("{}\n\nUsage: infrakit [OPTIONS] COMMAND\n", about(command));
    for section in SECTIONS.iter().filter(|it| !names_in(it).is_empty()) {
        text += &format!("\n{}:\n", section.heading);
        let commands = names_in(section).into_iter().filter_map(|it| command.find_subcommand(it));
        text.extend(commands.map(|it| format!("  {:<10} {}\n", it.get_name(), about(it))));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_fits_one_screen() {
        let mut command = crate::command();
        let short = command.render_long_help().to_string();
        assert!(short.lines().count() <= 45, "{short}");
        assert_eq!((short + &full(&command)).lines().find(|it| it.len() > 80), None);
    }

    #[test]
    fn every_command_is_in_one_section_or_is_a_synonym() {
        let command = crate::command();
        let mut listed =
            Vec::from_iter(SECTIONS.iter().flat_map(Section::commands).chain(["node", "operator"]));
        let mut all =
            Vec::from_iter(command.get_subcommands().filter(|it| !it.is_hide_set()).map(Command::get_name));
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
        for line in SYNONYMS.iter().flat_map(|(others, usual)| others.split(", ").chain([*usual])) {
            let error = command
                .clone()
                .try_get_matches_from(format!("infrakit {line} --help").split(' '))
                .unwrap_err();
            assert!(!error.use_stderr(), "{line}: {error}");
        }
    }
}
