//! What is at an address of a playbook: a script, or an index of scripts and other indexes.

use std::collections::BTreeMap;

use template::{Error, Host, Pass, Scope, Template, Value};

use crate::backend::directives;
use crate::metadata::{MetadataGuard, Writes};
use crate::script::Script;

/// A playbook has at most so many scripts and indexes: one that names itself has no end.
pub const MOST_FILES: usize = 1000;

/// What an index is called in its folder.
const IN_A_FOLDER: [&str; 2] = ["index.yml", "playbook.yml"];

/// What is at an address.
#[derive(Debug)]
pub enum Entry {
    Index(Index),
    Script(Box<Script>),
}

/// An index.
#[derive(Debug)]
pub struct Index {
    pub url: String,
    /// Addresses by the names of what is there.
    pub names: BTreeMap<String, String>,
    texts: BTreeMap<String, String>,
}

/// All that a playbook has.
#[derive(Debug, Default)]
pub struct Whole {
    /// The address of its first file: that of an index in a folder, if the folder was asked for.
    pub url: String,
    /// The scripts, by the names that lead to each.
    pub scripts: Vec<(Vec<String>, Script)>,
    /// The entries of its indexes that cannot be used.
    pub broken: Vec<Broken>,
    /// All texts by their addresses, also of what scripts include by a path that is written out.
    pub texts: BTreeMap<String, String>,
}

/// An entry of an index that cannot be read or parsed.
#[derive(Debug)]
pub struct Broken {
    /// The names that lead to it.
    pub path: Vec<String>,
    pub url: String,
    /// Whether the file could not be read at all, which may be temporary.
    pub is_unreadable: bool,
    pub error: Error,
}

/// Reads what is at an address. A text with a directive is a script, any other an index.
pub fn read(url: &str, host: &dyn Host) -> Result<Entry, Error> {
    let (url, text) = fetched(url, host)?;
    parse(url, text, host)
}

fn parse(url: String, text: String, host: &dyn Host) -> Result<Entry, Error> {
    if let Some(directives) = directives(&text) {
        let mut script = Script::parse(&url, &text, &directives, host)?;
        script.texts.insert(url, text);
        return Ok(Entry::Script(Box::new(script)));
    }
    let scope = Scope::default().pass(Pass::Final);
    // An index is rendered by commands that only list or copy a playbook.
    let guard = MetadataGuard::new(
        host,
        Writes::Refused("only scripts can write metadata, indexes cannot".to_owned()),
    );
    let rendered = Template::parse(&url, &text, &scope.names())?.render(&scope, &guard)?;
    let wrong = |why: &str| Error {
        url: url.clone(),
        line: None,
        column: None,
        why: format!("the file is neither a script nor an index: {why}"),
        remedy:
            "a script needs a directive such as `{{/* =% sh %= */}}`; an index consists of `NAME: FILE` lines"
                .to_owned(),
    };
    let Value::Map(map) = template::from_yaml(&rendered.text).map_err(|why| wrong(&why))? else {
        return Err(wrong("it is not a YAML map"));
    };
    let mut names = BTreeMap::new();
    for (name, value) in map.entries() {
        let Value::String(path) = value else {
            return Err(wrong(&format!("the value of `{name}` is not a path")));
        };
        if name.is_empty() || name.starts_with('-') || name.contains(char::is_whitespace) {
            return Err(wrong(&format!("`{name}` is not a valid script name")));
        }
        names.insert(name.to_string(), template::resolve(&url, &path).map_err(|why| wrong(&why))?);
    }
    let mut texts = BTreeMap::from([(url.clone(), text)]);
    texts
        .extend(rendered.read.into_iter().filter_map(|url| Some((url.clone(), host.fetch(&url, &[]).ok()?))));
    Ok(Entry::Index(Index { url, names, texts }))
}

/// Reads a playbook with all that its indexes name. Broken entries are listed, and are an error only if no script is usable.
pub fn whole(url: &str, host: &dyn Host) -> Result<Whole, Error> {
    let mut whole = Whole::default();
    let mut left = vec![(Vec::new(), url.to_owned())];
    let mut count = 0;
    while let Some((path, url)) = left.pop() {
        count += 1;
        if count > MOST_FILES {
            let why = format!("the playbook has more than {MOST_FILES} scripts and indexes");
            return Err(Error {
                url,
                line: None,
                column: None,
                why,
                remedy: "check for an index that refers to itself".into(),
            });
        }
        let (url, text) = match fetched(&url, host) {
            Ok(found) => found,
            Err(error) => {
                whole.broken.push(Broken { path, url, is_unreadable: true, error });
                continue;
            }
        };
        let entry = match parse(url.clone(), text.clone(), host) {
            Ok(entry) => entry,
            Err(error) => {
                // The copy of a remote playbook needs the text, so that running the script reports the same error.
                whole.texts.insert(url.clone(), text);
                whole.broken.push(Broken { path, url, is_unreadable: false, error });
                continue;
            }
        };
        let found = match entry {
            Entry::Script(mut script) => {
                whole.texts.append(&mut script.texts);
                let url = script.url.clone();
                whole.scripts.push((path, *script));
                url
            }
            Entry::Index(Index { url, names, mut texts }) => {
                whole.texts.append(&mut texts);
                let below = names.into_iter().map(|(name, url)| ([&path[..], &[name]].concat(), url));
                left.extend(below);
                url
            }
        };
        if count == 1 {
            whole.url = found;
        }
    }
    whole.scripts.sort_by(|(one, _), (other, _)| one.cmp(other));
    whole.broken.sort_by(|one, other| one.path.cmp(&other.path));
    match whole.broken.first().filter(|_| whole.scripts.is_empty()) {
        Some(first) => Err(first.error.clone()),
        None => Ok(whole),
    }
}

/// The text at an address, or of the index if it is a folder, with its own address.
fn fetched(url: &str, host: &dyn Host) -> Result<(String, String), Error> {
    // As everywhere in InfraKit: the text itself.
    if let Some(text) = url.strip_prefix("str://") {
        return Ok(("str://".to_owned(), text.to_owned()));
    }
    let folder = url.trim_end_matches('/');
    let inside = || {
        let mut names = IN_A_FOLDER.iter().map(|name| format!("{folder}/{name}"));
        names.find_map(|url| Some((url.clone(), host.fetch(&url, &[]).ok()?)))
    };
    // A server may answer with a list of what a folder has.
    if url.ends_with('/')
        && let Some(found) = inside()
    {
        return Ok(found);
    }
    let failed = match host.fetch(url, &[]) {
        Ok(text) => return Ok((url.to_owned(), text)),
        Err(why) => why,
    };
    inside().ok_or_else(|| {
        // A host may name the address itself.
        let why = failed.strip_prefix(&format!("{url}: ")).unwrap_or(&failed);
        Error {
            url: url.to_owned(),
            line: None,
            column: None,
            why: format!("cannot read the file: {why}"),
            remedy: String::new(),
        }
    })
}
