//! `infrakit playbook`: scripts that declare the options they take, from this machine or from elsewhere.

mod backend;
mod books;
mod options;
mod person;

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::{Args, Subcommand};
use playbook::{Caller, Entry, Index, Script};
use serde_json::{Value, json};
use spi::{Directory, Scripts};
use template::Host;

use self::books::Book;
use self::options::Invocation;
use self::person::Person;
use crate::commands::{other_host, plugins_dir};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum PlaybookVerb {
    /// Add a playbook from a script, a YAML file that lists scripts, or a folder with such an `index.yml`
    ///
    /// A playbook is a collection of scripts that you run with `infrakit playbook run`. If SOURCE is a URL,
    /// the playbook is downloaded once; `infrakit playbook update` downloads it again.
    ///
    /// The scripts can read only files inside the playbook's own folder or below its URL, unless you allow
    /// more with --allow. If a script is invalid, the command prints a warning and still adds the playbook.
    Add {
        /// A local name for the playbook
        name: String,
        /// A file, a folder, or an `http://` or `https://` URL
        source: String,
        /// An additional folder or URL that the scripts may read, or `env` for all environment variables (repeatable)
        #[arg(long, value_name = "PLACE")]
        allow: Vec<String>,
    },
    /// List the playbooks
    #[command(alias = "list")]
    Ls,
    /// Remove a playbook and its downloaded copy
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// The name of the playbook
        name: String,
    },
    /// Download playbooks again from their URLs
    Update {
        /// The playbooks to update [default: all]
        name: Vec<String>,
    },
    /// Run a script of a playbook
    ///
    /// NAME is a playbook (a collection of scripts) that you added with `infrakit playbook add`. Without
    /// SCRIPT, the command lists the playbook's scripts. `infrakit playbook run NAME SCRIPT --help` shows the
    /// options of a script.
    Run(RunArgs),
}

#[derive(Args)]
#[command(
    override_usage = "infrakit playbook run [GLOBAL OPTION]... NAME [SCRIPT]... [OPTION]... [ARGUMENT]..."
)]
pub(crate) struct RunArgs {
    /// The playbook name, followed by the script name and the script's options
    #[arg(value_name = "NAME", required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

pub(crate) async fn run(verb: PlaybookVerb, global: Global) -> Result<u8, Failure> {
    match verb {
        PlaybookVerb::Add { name, source, allow } => add(name, &source, &allow, &global).await,
        PlaybookVerb::Ls => list(&global),
        PlaybookVerb::Rm { name } => {
            books::remove(&name)?;
            output::done(global.output, &format!("removed playbook `{name}`"))?;
            Ok(0)
        }
        PlaybookVerb::Update { name } => update(name, &global).await,
        PlaybookVerb::Run(args) => run_script(args, global).await,
    }
}

/// The names of all playbooks.
pub(crate) fn names() -> Result<Vec<String>, Failure> {
    Ok(books::load()?.into_keys().collect())
}

async fn add(name: String, source: &str, allow: &[String], global: &Global) -> Result<u8, Failure> {
    let book = Book::new(&name, source, allow)?;
    if books::load()?.get(&name).is_some_and(|known| *known != book) {
        return Err(Failure::new(format!("playbook `{name}` already exists"))
            .remedy(format!("choose another name, or remove it with `infrakit playbook rm {name}`"))
            .exit(report::CONFLICT));
    }
    let scripts = copied(&name, &book).await?.0;
    books::add(&name, book)?;
    let what = if scripts == 1 { "one script".to_owned() } else { format!("{scripts} scripts") };
    output::done(
        global.output,
        &format!("added playbook `{name}` with {what}; see `infrakit playbook run {name} --help`"),
    )?;
    Ok(0)
}

/// Reads all of a playbook where it came from, so that what is wrong is known before it runs, and copies it if that is
/// elsewhere. Returns how many scripts it has, and which files are not as they were.
async fn copied(name: &str, book: &Book) -> Result<(usize, Vec<String>), Failure> {
    let source = book.origin();
    let whole = reading(book.at_origin().host(), move |host| playbook::whole(&source, host)).await?;
    for broken in &whole.broken {
        let script = broken.path.join(" ");
        let error = broken.error.to_string();
        report::warn(&format!("`{name} {script}` cannot be run: {}", error.trim_start_matches("file://")));
    }
    let changed = if book.is_remote() { books::copy(name, &whole)? } else { Vec::new() };
    Ok((whole.scripts.len(), changed))
}

async fn update(names: Vec<String>, global: &Global) -> Result<u8, Failure> {
    let names = if names.is_empty() { self::names()? } else { names };
    let (mut told, mut failed) = (Vec::new(), None);
    for name in names {
        let book = books::find(&name)?;
        // The others are updated all the same, and what has changed is told.
        let changed = match copied(&name, &book).await {
            Ok((_, changed)) => changed,
            Err(failure) => {
                told.push(format!("{name}: not updated: {}", failure.what));
                failed.get_or_insert(failure);
                continue;
            }
        };
        told.push(match (book.is_remote(), changed.is_empty()) {
            (false, _) => {
                format!("{name}: nothing to download; scripts are read directly from {}", book.source)
            }
            (true, true) => format!("{name}: unchanged"),
            (true, false) => format!("{name}: changed: {}", changed.join(", ")),
        });
    }
    output::done(global.output, &told.join("\n"))?;
    failed.map_or(Ok(0), Err)
}

fn list(global: &Global) -> Result<u8, Failure> {
    let books = books::load()?;
    let item = |(name, it): (&String, &Book)| json!({ "name": name, "source": it.source, "allow": it.allow });
    let items: Vec<Value> = books.iter().map(item).collect();
    if !output::object(global.output, "PlaybookList", json!({ "items": items }))? {
        let row = |(name, it): (String, Book)| vec![name, it.source, it.allow.join(", ")];
        output::table(global.output, &["NAME", "SOURCE", "ALLOWED"], books.into_iter().map(row))?;
    }
    Ok(0)
}

pub(crate) async fn run_script(args: RunArgs, mut global: Global) -> Result<u8, Failure> {
    let mut words = args.words.into_iter().peekable();
    let name = words.next().unwrap_or_default();
    let book = books::find(&name)?;
    let scripts = book.scripts(&name, &[])?;
    let (mut url, mut path) = (book.address(&name)?, name.clone());
    let script = loop {
        let index = match reading(scripts.host(), move |host| playbook::read(&url, host)).await? {
            Entry::Script(script) => break script,
            Entry::Index(index) => index,
        };
        let Some(word) = words.next_if(|word| !word.starts_with('-')) else {
            return match words.next().filter(|word| !["-h", "--help"].contains(&word.as_str())) {
                Some(word) => Err(Failure::usage(format!("option `{word}` must come after a script name"))
                    .remedy(format!("`infrakit playbook run {path}` lists the scripts"))),
                None => scripts_of(index, &scripts, &global).await,
            };
        };
        let Some(next) = index.names.get(&word) else {
            let known: Vec<&str> = index.names.keys().map(String::as_str).collect();
            return Err(Failure::new(format!("`{path}` has no script `{word}`"))
                .remedy(format!("available scripts: {}", known.join(", ")))
                .exit(report::NOT_FOUND));
        };
        url = next.clone();
        path = format!("{path} {word}");
    };
    let Some(mut told) = options::read(&path, &script, words.collect(), &mut global)? else { return Ok(0) };
    told.allow.extend(book.allow.iter().cloned());
    let scripts = book.scripts(&name, &told.allow)?;
    fill(&path, *script, told, &scripts, &global).await
}

/// Asks what is missing, and does what the script says with its text.
async fn fill(
    path: &str,
    script: Script,
    told: Invocation,
    scripts: &Scripts,
    global: &Global,
) -> Result<u8, Failure> {
    let Invocation { given, arguments, is_dry, accepts_defaults, allow, wait } = told;
    let sees_all = allow.iter().any(|it| it == books::ENVIRONMENT);
    let remote_cluster = other_host(global);
    let person = Arc::new(Person::new(accepts_defaults, sees_all, is_dry, remote_cluster));
    let caller: Arc<dyn Caller> = Arc::clone(&person) as _;
    let host = scripts.interactive_host(plugins_dir(global).ok().map(Directory::new));
    let filled = reading(host, move |host| script.fill(given, caller, host)).await;
    // Why a question has no answer says more than that the script could not go on.
    let filled = person.failure().map_or(filled, Err)?;
    filled.said.iter().for_each(|said| report::note(said));
    match is_dry {
        true => backend::show(&filled, global),
        false => backend::run(path, &filled, &arguments, &wait, global).await,
    }
}

/// Lists what an index has, with what is wrong with it.
async fn scripts_of(index: Index, scripts: &Scripts, global: &Global) -> Result<u8, Failure> {
    let about = |found: Result<Entry, template::Error>| match found {
        Ok(Entry::Script(script)) => script.about,
        Ok(Entry::Index(index)) => {
            format!("contains: {}", index.names.into_keys().collect::<Vec<_>>().join(", "))
        }
        Err(error) => format!("broken: {error}"),
    };
    let all: BTreeMap<String, String> = reading(scripts.host(), move |host| {
        Ok(index.names.into_iter().map(|(name, url)| (name, about(playbook::read(&url, host)))).collect())
    })
    .await?;
    let items: Vec<Value> = all.iter().map(|(name, about)| json!({ "name": name, "about": about })).collect();
    if !output::object(global.output, "ScriptList", json!({ "items": items }))? {
        let row = |(name, about)| vec![name, about];
        output::table(global.output, &["NAME", "ABOUT"], all.into_iter().map(row))?;
    }
    Ok(0)
}

/// Reads and renders on a thread that may wait, with the access that `host` allows.
async fn reading<T: Send + 'static>(
    host: impl Host + Send + 'static,
    read: impl FnOnce(&dyn Host) -> Result<T, template::Error> + Send + 'static,
) -> Result<T, Failure> {
    let read = tokio::task::spawn_blocking(move || read(&host)).await;
    let read = read.map_err(|_| Failure::new("the script renderer crashed; this is a bug"))?;
    read.map_err(|error| {
        let remedy = error.remedy.clone();
        let what = template::Error { remedy: String::new(), ..error }.to_string();
        Failure::new(what.trim_start_matches("file://")).remedy(remedy).exit(report::INVALID_FILE)
    })
}
