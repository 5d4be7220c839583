//! The tips of wrong usage: a tip must never lead to a command that does more than the one that was meant.

use std::ffi::OsString;

use clap::builder::{OsStr, Resettable};
use clap::error::{ContextKind, ContextValue};
use clap::{Command, Error};
use cluster_ops::plugins::tips::for_plugin_name;

/// Commands that take something away: whoever means them types them.
const NEVER: [&str; 13] = [
    "stop",
    "destroy",
    "destroy-strays",
    "free",
    "rm",
    "revoke",
    "rotate",
    "demote",
    "recover",
    "restore",
    "remove-peer",
    "remove",
    "delete",
];
/// A tip is for a slip of the finger.
const FARTHEST: usize = 2;

/// The error without what the environment gave: the usage line would name the options of its variables.
pub(crate) fn without_environment(error: Error, command: Command, arguments: &[OsString]) -> Error {
    fn bare(command: Command) -> Command {
        command.mut_args(|arg| arg.env(Resettable::<OsStr>::Reset)).mut_subcommands(bare)
    }
    match bare(command).try_get_matches_from(arguments) {
        Err(plain) if plain.kind() == error.kind() => plain,
        _ => error,
    }
}

/// Removes the tips that could do harm, and adds the one that is missing.
pub(crate) fn mend(error: &mut Error) {
    if let (Some(ContextValue::String(typed)), Some(ContextValue::String(meant))) =
        (error.get(ContextKind::InvalidArg), error.get(ContextKind::SuggestedArg))
    {
        let name = |text: &str| text.split(['=', ' ']).next().unwrap_or_default().to_owned();
        if strsim::damerau_levenshtein(&name(typed), &name(meant)) > FARTHEST {
            error.remove(ContextKind::SuggestedArg);
        }
    }
    if matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(it)) if it == "-w" || it == "--watch")
    {
        let tip = "`infrakit watch OBJECT` follows one object, and `infrakit top` all of them";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    let typed = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(typed)) => typed.clone(),
        _ => return,
    };
    // Whoever means one of those is not led to any other.
    let distance = |name: &str| strsim::damerau_levenshtein(name, &typed);
    let is_near =
        |name: &String| distance(name) <= FARTHEST && NEVER.iter().all(|it| distance(it) > distance(name));
    let tips = match error.remove(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::Strings(names)) => names,
        Some(ContextValue::String(name)) => vec![name],
        _ => Vec::new(),
    };
    let tips: Vec<String> = tips.into_iter().filter(is_near).collect();
    if !tips.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(tips));
    }
    let usage = error.get(ContextKind::Usage).map(ToString::to_string).unwrap_or_default();
    let tip = match usage.contains("infrakit group") {
        true => for_group_verb(&typed).map(str::to_owned),
        false if usage.contains("infrakit [OPTIONS]") && for_foreign_verb(&typed).is_some() => {
            for_foreign_verb(&typed).map(str::to_owned)
        }
        false if usage.contains("infrakit cluster") => Some(CLUSTER_TIP.to_owned()),
        false => for_plugin_name(&typed),
    };
    if let Some(tip) = tip {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

const CLUSTER_TIP: &str =
    "to change a cluster, edit its file and run `infrakit apply FILE`; to inspect it, run `infrakit status`";

/// The tip for a top-level command of kubectl or Docker.
fn for_foreign_verb(verb: &str) -> Option<&'static str> {
    Some(match verb {
        "create" | "run" => {
            "use `infrakit cluster create FILE` for a cluster, or `infrakit apply FILE` for other objects"
        }
        "ls" | "list" | "ps" => "`infrakit get` lists the objects",
        "patch" | "set" => "`infrakit edit OBJECT` changes a stored spec",
        "exec" => "`infrakit ssh MEMBER COMMAND` runs a command on a machine",
        "drain" | "cordon" | "uncordon" => "see `infrakit instance drain` and `infrakit instance activate`",
        "config" => "`infrakit context use NAME` selects a cluster",
        "upgrade" => "see `infrakit cluster upgrade --help`",
        _ => return None,
    })
}

/// The tip for a `group` verb that other tools have, or that Docker's InfraKit had in 2016.
fn for_group_verb(verb: &str) -> Option<&'static str> {
    Some(match verb {
        "rm" | "remove" | "delete" => {
            "`infrakit delete NAME` destroys a group's instances; with --orphan, they keep running"
        }
        "unwatch" => "to stop managing a group and keep its instances, use `infrakit delete NAME --orphan`",
        "describe-update" => "to preview an update, use `infrakit plan FILE`",
        "stop" | "stop-update" => "to stop an update in progress, use `infrakit rollout pause NAME`",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    fn told(words: &[&str]) -> String {
        let words = std::iter::once(&"infrakit").chain(words);
        let mut error = command().try_get_matches_from(words).expect_err("wrong usage");
        mend(&mut error);
        error.to_string()
    }

    #[test]
    fn the_usage_line_has_nothing_of_the_environment() {
        let arguments = ["infrakit", "group", "scale"].map(OsString::from);
        // What a variable gives, as if it were set.
        let given = command().mut_arg("host", |arg| arg.env("PATH"));
        let error = given.clone().try_get_matches_from(&arguments).expect_err("wrong usage");
        assert!(error.to_string().contains("--host"), "clap has changed: {error}");
        let told = without_environment(error, given, &arguments).to_string();
        assert!(told.contains("Usage: infrakit group scale <NAME> <SIZE>"), "{told}");
    }

    #[test]
    fn names_of_dockers_infrakit_lead_to_their_replacements() {
        for (words, tip) in [
            (&["group", "unwatch", "web"][..], "`infrakit delete NAME --orphan`"),
            (&["group", "describe-update", "web.json"], "`infrakit plan FILE`"),
            (&["group", "stop", "web"], "`infrakit rollout pause NAME`"),
            (&["instance-file", "describe"], "`infrakit plugin start file:instance-file`"),
            (&["infrakit-flavor-vanilla"], "`infrakit plugin start vanilla:flavor-vanilla`"),
        ] {
            assert!(told(words).contains(tip), "{words:?}: {}", told(words));
        }
        let both = cluster_ops::plugins::tips::for_plugin_names(
            ["instance-file", "flavor-vanilla", "instance-file"].into_iter(),
        );
        assert!(both.expect("a tip").ends_with("plugin start file:instance-file vanilla:flavor-vanilla`"));
        assert_eq!((for_plugin_name("instance-nosuch"), for_plugin_name("file")), (None, None));
    }

    #[test]
    fn no_tip_leads_to_what_takes_away() {
        for (words, tip) in [
            (&["group", "comit", "web.yaml"][..], Some("'commit'")),
            (&["grop", "ls"], Some("'group'")),
            (&["group", "remove", "web"], Some("with --orphan, they keep running")),
            (&["group", "rm", "web"], Some("`infrakit delete NAME` destroys a group's instances")),
            (&["group", "destory", "web"], None),
            (&["group", "fre", "web"], None),
            (&["node", "remov", "m2"], None),
            (&["token", "revok", "x"], None),
            (&["destory", "web"], None),
        ] {
            let told = told(words);
            match tip {
                Some(tip) => assert!(told.contains(tip), "{words:?}: {told}"),
                None => assert!(!told.contains("tip:"), "{words:?}: {told}"),
            }
        }
    }
}
