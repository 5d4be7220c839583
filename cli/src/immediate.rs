//! Accepts `--wait` on the changes that are complete when their command returns, so that a script can pass it to every change.

use clap::{Arg, ArgAction, Command};

/// Commands, each with its subcommands.
const IMMEDIATE: [(&str, &[&str]); 14] = [
    ("pause", &[]),
    ("protect", &[]),
    ("unprotect", &[]),
    ("bootstrap", &[]),
    ("cluster", &["create", "update-credentials", "backup", "restore", "recover", "upgrade", "delete"]),
    ("group", &["pause", "free"]),
    ("instance", &["provision"]),
    ("manager", &["transfer-leadership"]),
    ("node", &["transfer-leadership"]),
    ("rollout", &["pause"]),
    ("secret", &["set", "rm"]),
    ("tfstate", &["unlock", "rm"]),
    ("token", &["create", "rotate", "revoke"]),
    ("var", &["set", "rm"]),
];

pub(crate) fn accept_wait(command: Command) -> Command {
    // `mut_subcommand` would change the order of the commands in the help.
    command.mut_subcommands(|outer| match IMMEDIATE.iter().find(|it| it.0 == outer.get_name()) {
        None => outer,
        Some((_, [])) => with_flags(outer),
        Some((_, names)) => {
            outer.mut_subcommands(|it| if names.contains(&it.get_name()) { with_flags(it) } else { it })
        }
    })
}

fn with_flags(command: Command) -> Command {
    let flags = [
        Arg::new("wait").action(ArgAction::SetTrue).long("wait"),
        Arg::new("timeout").requires("wait").long("timeout"),
    ];
    let missing = Vec::from_iter(
        flags.into_iter().filter(|flag| command.get_arguments().all(|it| it.get_long() != flag.get_long())),
    );
    command.args(missing.into_iter().map(|it| it.hide(true)))
}
