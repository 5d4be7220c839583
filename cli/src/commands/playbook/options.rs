//! The command line of a script: the options that it declares, and those that every script has.

use std::collections::BTreeMap;

use clap::builder::{OsStr, Resettable, Str};
use clap::error::ErrorKind;
use clap::{Arg, Args, Command, FromArgMatches};
use playbook::{Flag, Kind, Script};

use crate::commands::changes::Wait;
use crate::commands::wrong;
use crate::global::Global;
use crate::report::Failure;

/// The command line of a script.
pub(super) struct Invocation {
    /// The texts of its options, by their names.
    pub(super) given: BTreeMap<String, String>,
    pub(super) arguments: Vec<String>,
    pub(super) is_dry: bool,
    pub(super) accepts_defaults: bool,
    pub(super) allow: Vec<String>,
    pub(super) wait: Wait,
}

#[derive(Args)]
struct Common {
    /// Print the rendered script and what would be done with it, without running it
    #[arg(long, aliases = ["print-only", "test"])]
    dry_run: bool,
    /// Use the default answer for every prompt instead of asking
    #[arg(long)]
    accept_defaults: bool,
    /// An additional folder or URL that the script may read, or `env` for all environment variables
    #[arg(long, value_name = "PLACE")]
    allow: Vec<String>,
    /// Arguments passed to a shell script as $1, $2 and so on
    #[arg(value_name = "ARGUMENT")]
    arguments: Vec<String>,
}

/// Reads what follows the name of a script; nothing, if that asked for help, which is printed. Global options may stand
/// there, too.
pub(super) fn read(
    path: &str,
    script: &Script,
    words: Vec<String>,
    global: &mut Global,
) -> Result<Option<Invocation>, Failure> {
    let words = std::iter::once(String::new()).chain(words);
    let matches = match command(path, script).try_get_matches_from(words) {
        Ok(matches) => matches,
        Err(error) if error.kind() == ErrorKind::DisplayHelp => {
            // A closed pipe is the reader's choice.
            let _ = error.print();
            return Ok(None);
        }
        Err(error) => return Err(wrong(&error)),
    };
    global.update_from_arg_matches(&matches).map_err(|error| wrong(&error))?;
    let common = Common::from_arg_matches(&matches).map_err(|error| wrong(&error))?;
    let wait = Wait::from_arg_matches(&matches).map_err(|error| wrong(&error))?;
    if wait.wait && !script.commits {
        return Err(Failure::usage("--wait applies only to scripts that apply groups"));
    }
    let given = |flag: &Flag| Some((flag.name.clone(), matches.get_one::<String>(&id(flag))?.clone()));
    Ok(Some(Invocation {
        given: script.flags.iter().filter_map(given).collect(),
        arguments: common.arguments,
        is_dry: common.dry_run,
        accepts_defaults: common.accept_defaults,
        allow: common.allow,
        wait,
    }))
}

fn command(path: &str, script: &Script) -> Command {
    let name = format!("infrakit playbook run {path}");
    let mut command =
        Command::new(name.clone()).bin_name(name).about(script.about.clone()).max_term_width(100);
    if !script.questions.is_empty() {
        command = command.after_help(format!("Prompts:\n  {}", script.questions.join("\n  ")));
    }
    command = command.args(script.flags.iter().map(option));
    let commits = script.commits;
    let own = Wait::augment_args(Command::new("")).mut_args(|arg| arg.hide(!commits));
    // Those that were given before keep their values, whatever the environment says.
    let global = Global::augment_args(Command::new(""))
        .mut_args(|arg| arg.env(Resettable::<OsStr>::Reset).default_value(Resettable::<OsStr>::Reset));
    let common = Common::augment_args(Command::new(""));
    let all = [common, own, global];
    let others = all.iter().flat_map(Command::get_arguments).cloned();
    command.args(others.map(|arg| beside(arg, &script.flags)))
}

/// An option that every script has: where a script declares one of the same name, it has `infrakit-` before its own.
fn beside(arg: Arg, flags: &[Flag]) -> Arg {
    let is_taken = |name: &str| flags.iter().any(|flag| flag.name == name);
    let long = arg.get_long().filter(|long| is_taken(long)).map(|long| format!("infrakit-{long}"));
    let arg = match arg.get_help_heading().is_none() && !arg.is_positional() {
        true => arg.help_heading("Options common to all scripts"),
        false => arg,
    };
    let arg = match arg.get_all_aliases().is_some_and(|all| all.into_iter().any(is_taken)) {
        true => arg.alias(Resettable::<Str>::Reset),
        false => arg,
    };
    match long {
        Some(long) => arg.long(long),
        None => arg,
    }
}

/// Names of a script never meet those of other options.
fn id(flag: &Flag) -> String {
    format!("script:{}", flag.name)
}

fn option(flag: &Flag) -> Arg {
    let (kind, is_list) = (flag.kind, flag.is_list);
    let default = flag.default.as_ref().filter(|default| !default.is_empty());
    let help = match (&flag.question, default) {
        (Some(question), Some(default)) => format!("{} [asks: {question} {default}]", flag.about),
        (Some(question), None) => format!("{} [asks: {question}]", flag.about),
        (None, Some(default)) => format!("{} [default: {default}]", flag.about),
        (None, None) => flag.about.clone(),
    };
    let arg = Arg::new(id(flag))
        .long(flag.name.clone())
        .value_name(kind.name().to_uppercase())
        .help(help.trim().to_owned())
        .value_parser(move |text: &str| match is_list {
            true => Ok(text.to_owned()),
            false => kind.read(text).map(|_| text.to_owned()),
        });
    match kind {
        // As in InfraKit: one with a default is a switch, any other may have its value after a blank.
        Kind::Bool => arg.num_args(0..=1).default_missing_value("true").require_equals(flag.has_default),
        _ => arg.allow_hyphen_values(true),
    }
}
