//! `infrakit local`: the command line of Docker's InfraKit, by which scripts drive any plugin. An object has the verbs of the
//! interfaces that it answers to in its handshake.

mod controller;
mod event;
mod flavor;
mod group;
mod info;
mod input;
mod instance;
mod l4;
mod members;
mod metadata;
mod paths;
mod place;
mod resource;
mod stack;
mod target;
mod tree;
mod verb;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Args, Command, FromArgMatches};
use cluster_ops::plugins::tips::for_plugin_name;
use futures_util::future::join_all;
use model::PluginName;
use model::draft::nearest;
use serde_json::{Value, json};
use spi::{Directory, Found, Hello, interface};

use crate::commands::wrong;
use crate::global::{Format, Global};
use crate::report::{self, Failure};
use crate::{output, tips};
use target::{Look, Target};
use verb::Verb;

/// How long each plugin may take for its handshake when all plugins are listed.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interfaces with verbs. Of two verbs of one name, that of the first interface has it.
static INTERFACES: [(&str, &[Verb]); 10] = [
    (interface::INSTANCE, instance::VERBS),
    (interface::FLAVOR, flavor::VERBS),
    (interface::GROUP, group::VERBS),
    (interface::CONTROLLER, controller::VERBS),
    (interface::STACK, stack::VERBS),
    (interface::UPDATABLE, metadata::OF_UPDATABLE),
    (interface::METADATA, metadata::VERBS),
    (interface::EVENT, event::VERBS),
    (interface::L4, l4::VERBS),
    (interface::RESOURCE, resource::VERBS),
];

#[derive(Args, Default)]
pub(crate) struct LocalArgs {
    /// The object, the verb and the verb's arguments, such as `simulator/compute describe`
    #[arg(trailing_var_arg = true, value_name = "OBJECT VERB")]
    words: Vec<String>,
    /// The verb comes first, and its paths begin with the object, as in `infrakit metadata cat`
    #[arg(long, hide = true)]
    by_path: bool,
    /// The user has not written `local`, and may mean the cluster of --host
    #[arg(long, hide = true)]
    implied: bool,
}

/// A verb of an object, by the name that it has there.
struct Offered {
    name: String,
    /// Other names, which nobody has to know.
    aliases: Vec<String>,
    interface: &'static str,
    verb: &'static Verb,
}

pub(crate) async fn run(args: LocalArgs, global: &Global) -> Result<u8, Failure> {
    let mut global = global.clone();
    global.plugins_dir = directory_among(&args.words).or(global.plugins_dir);
    if args.implied {
        place::refuse_managers(&global)?;
    }
    let mut words = args.words;
    if let Some(verb) = words.first().filter(|_| args.by_path).cloned() {
        let having = all(&global).await?.into_iter().filter(|(_, verbs)| verbs.contains(&verb));
        let objects: Vec<String> = having.map(|(name, _)| name).collect();
        let Some(ordered) = paths::object_first(&words, &objects)? else {
            return objects.iter().try_for_each(|it| output::line(it)).map(|()| 0);
        };
        words = ordered;
    }
    let Some((name, words)) = words.split_first() else { return list(&global).await };
    let (name, client, offered) = find(name, &global).await?;
    let program = "infrakit".to_owned();
    let parsed = command(&name, &offered).try_get_matches_from(std::iter::once(&program).chain(words));
    let matches = match parsed {
        Ok(matches) => matches,
        Err(mut error) if error.use_stderr() => {
            tips::mend(&mut error);
            return Err(wrong(&error));
        }
        // Help is an answer. A closed pipe is the reader's choice.
        Err(help) => {
            let _ = help.print();
            return Ok(0);
        }
    };
    let look = Look::from_arg_matches(&matches).map_err(|error| wrong(&error))?;
    global.output = look.output.unwrap_or(global.output);
    let (word, inner) = matches.subcommand().expect("without a verb it is wrong usage");
    let found = offered.iter().find(|it| it.name == word).expect("there are no other verbs");
    let target = Target { name, interface: found.interface, client, global, look };
    match (found.verb.run)(inner, &target).await {
        // Only here it is known that JSON was asked for.
        Err(failure) if target.global.output == Format::Json => {
            _ = report::print(&failure, Format::Json);
            Ok(failure.exit)
        }
        result => result,
    }
}

/// `--plugins-dir` behind the object: it has to be known before the verbs are.
fn directory_among(words: &[String]) -> Option<PathBuf> {
    let mut words = words.iter().skip_while(|word| !word.starts_with("--plugins-dir"));
    match words.next()?.strip_prefix("--plugins-dir=") {
        Some(directory) => Some(directory.into()),
        None => words.next().map(Into::into),
    }
}

/// The command line of an object.
fn command(name: &PluginName, offered: &[Offered]) -> Command {
    let directory = Arg::new("plugins_dir").long("plugins-dir").value_name("DIR").global(true);
    let whole = format!("infrakit local {name}");
    let command = Command::new(whole.clone()).bin_name(whole).subcommand_required(true).max_term_width(100);
    let command = Look::augment_args(command).arg(directory.help("Directory of the plugin sockets"));
    offered.iter().fold(command, |command, it| {
        let verb = (it.verb.args)(Command::new(it.name.clone()));
        command.subcommand(verb.aliases(it.aliases.clone()))
    })
}

/// The interfaces that an object answers to: the base object is a dot, or nothing.
fn interfaces<'a>(hello: &'a Hello, subtype: &'a str) -> impl Iterator<Item = &'a str> {
    let is_it = move |object: &String| object == subtype || subtype.is_empty() && object == ".";
    let all = hello.interfaces.iter().filter(move |(_, objects)| objects.iter().any(is_it));
    all.map(|(interface, _)| interface.as_str())
}

/// The verbs of an object.
fn offered(hello: &Hello, subtype: &str) -> Vec<Offered> {
    let served: BTreeSet<&str> = interfaces(hello, subtype).collect();
    // Docker's InfraKit gave one of two verbs such a name, and not always the same one.
    let long = |verb: &str, interface: &str| {
        format!("{verb}-{}", interface.split('/').next().unwrap_or_default().to_ascii_lowercase())
    };
    let mut all: Vec<Offered> = Vec::new();
    for &(interface, verbs) in INTERFACES.iter().filter(|(interface, _)| served.contains(interface)) {
        for verb in verbs {
            let is_taken = all.iter().any(|it| it.name == verb.name);
            let name = if is_taken { long(verb.name, interface) } else { verb.name.to_owned() };
            all.push(Offered { name, aliases: Vec::new(), interface, verb });
        }
    }
    let mut taken: BTreeSet<String> = all.iter().map(|it| it.name.clone()).collect();
    for it in &mut all {
        it.aliases =
            Vec::from_iter(Some(long(it.verb.name, it.interface)).filter(|it| taken.insert(it.clone())));
    }
    if let Some(interface) = all.first().map(|it| it.interface) {
        let interfaces: BTreeSet<&str> = all.iter().map(|it| it.interface).collect();
        let aliases = interfaces.into_iter().map(|interface| long(info::VERB.name, interface)).collect();
        all.push(Offered { name: info::VERB.name.to_owned(), aliases, interface, verb: &info::VERB });
    }
    all
}

/// An object by its name, with its verbs.
async fn find(name: &str, global: &Global) -> Result<(PluginName, spi::Client, Vec<Offered>), Failure> {
    let name = PluginName::check(name).map_err(|why| Failure::usage(why.to_string()))?;
    let all = place::plugins(global, Directory::DEADLINE).await?;
    let Some(plugin) = Found::named(&all, &name) else { return Err(unknown(&name, global).await) };
    let client = plugin.client();
    let hello = client.hello().await.map_err(|error| {
        let failure = Failure::from(error);
        Failure { what: format!("plugin `{}` does not answer: {}", plugin.name, failure.what), ..failure }
    })?;
    let offered = offered(&hello, name.subtype());
    if !offered.is_empty() {
        return Ok((name, client, offered));
    }
    let others: Vec<&str> = interfaces(&hello, name.subtype()).collect();
    if others.is_empty() {
        return Err(unknown(&name, global).await);
    }
    Err(Failure::new(format!(
        "`infrakit local` has no subcommands for plugin `{name}`, because it supports none of the plugin's \
         interfaces"
    ))
    .cause(format!("the plugin implements {}", others.join(", ")))
    .exit(report::NOT_FOUND))
}

async fn unknown(name: &PluginName, global: &Global) -> Failure {
    let all = all(global).await.unwrap_or_default();
    let known: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
    let meant = nearest(name.as_str(), &known).map(|near| format!("; did you mean `{near}`?"));
    let tip = for_plugin_name(name.as_str());
    Failure::new(format!("object `{name}` not found{}", meant.unwrap_or_default()))
        .remedy(tip.as_deref().unwrap_or("run `infrakit local` to list plugin objects and their commands"))
        .exit(report::NOT_FOUND)
}

async fn list(global: &Global) -> Result<u8, Failure> {
    let all = all(global).await?;
    let item = |(name, verbs): &(String, Vec<String>)| json!({"name": name, "verbs": verbs});
    let items: Vec<Value> = all.iter().map(item).collect();
    if !output::object(global.output, "ObjectList", json!({ "items": items }))? {
        let rows = all.into_iter().map(|(name, verbs)| vec![name, verbs.join(" ")]);
        output::table(global.output, &["NAME", "VERBS"], rows)?;
    }
    Ok(0)
}

/// All objects that have verbs, each with their names. Of a plugin that does not answer, a warning says so.
async fn all(global: &Global) -> Result<Vec<(String, Vec<String>)>, Failure> {
    let found = place::plugins(global, HANDSHAKE_TIMEOUT).await?;
    let asked = found.iter().map(|plugin| async move { (&plugin.name, plugin.client().hello().await) });
    let mut all = Vec::new();
    for (name, hello) in join_all(asked).await {
        match hello {
            Ok(hello) => all.extend(objects(name, &hello)),
            Err(error) => report::warn(&format!("plugin `{name}` does not answer: {error}")),
        }
    }
    Ok(all)
}

/// The objects of a plugin that have verbs, each with their names.
fn objects(plugin: &str, hello: &Hello) -> Vec<(String, Vec<String>)> {
    let names = hello.interfaces.values().flatten().map(|name| if name == "." { "" } else { name.as_str() });
    let names: BTreeSet<&str> = names.collect();
    let of = |subtype: &str| {
        let name = if subtype.is_empty() { plugin.to_owned() } else { format!("{plugin}/{subtype}") };
        (name, offered(hello, subtype).into_iter().map(|it| it.name).collect::<Vec<_>>())
    };
    names.into_iter().map(of).filter(|(_, verbs)| !verbs.is_empty()).collect()
}

#[cfg(test)]
mod tests;
