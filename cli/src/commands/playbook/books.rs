//! The playbooks that this user has added: where each comes from, what it may read, and the copies of those from elsewhere.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use cluster_ops::managers::contexts;
use model::draft::{self, Yaml};
use playbook::Whole;
use serde::{Deserialize, Serialize};
use spi::{Scripts, http};

use crate::report::{self, Failure};

/// What allows the whole environment, in place of a folder or URL.
pub(super) const ENVIRONMENT: &str = "env";

const REMEDY: &str = "to let the playbook read it, pass --allow with its folder or URL";

/// A playbook. The names of the fields are those of Docker's InfraKit, whose file is read as well.
#[derive(Serialize, Deserialize, PartialEq)]
pub(super) struct Book {
    /// A path, or a URL.
    #[serde(rename = "Source")]
    pub(super) source: String,
    /// What its scripts may read beside what is its own.
    #[serde(rename = "Allow", default)]
    pub(super) allow: Vec<String>,
}

impl Book {
    pub(super) fn new(name: &str, source: &str, allow: &[String]) -> Result<Self, Failure> {
        check(name)?;
        Ok(Self { source: absolute(source)?, allow: all_absolute(allow)? })
    }

    pub(super) fn is_remote(&self) -> bool {
        http::is_url(&self.source)
    }

    /// The URL that it comes from.
    pub(super) fn origin(&self) -> String {
        if self.is_remote() { self.source.clone() } else { format!("file://{}", self.source) }
    }

    /// What may be read of it there.
    pub(super) fn at_origin(&self) -> Scripts {
        let own = if self.is_remote() { own_of_url(&self.source) } else { own_of_path(&self.source) };
        let allowed = self.allow.iter().filter(|it| *it != ENVIRONMENT).cloned();
        Scripts::Below(std::iter::once(own).chain(allowed).collect(), REMEDY)
    }

    /// The URL that it runs from: that of its copy, if it comes from elsewhere.
    pub(super) fn address(&self, name: &str) -> Result<String, Failure> {
        if !self.is_remote() {
            return Ok(self.origin());
        }
        let copy = copy_of(name)?;
        if !copy.is_dir() {
            return Err(Failure::new(format!("playbook `{name}` has not been downloaded yet"))
                .remedy(format!("run `infrakit playbook update {name}`"))
                .exit(report::NOT_FOUND));
        }
        let path = self.source.split(['?', '#']).next().unwrap_or_default();
        let file = copy.join(path.rsplit('/').next().unwrap_or_default());
        Ok(format!("file://{}", if file.is_file() { file } else { copy }.display()))
    }

    /// What its scripts may read when they run, with these places beside.
    pub(super) fn scripts(&self, name: &str, more: &[String]) -> Result<Scripts, Failure> {
        let Scripts::Below(mut places, remedy) = self.at_origin() else { return Ok(Scripts::default()) };
        places.extend(all_absolute(more)?.into_iter().filter(|it| it != ENVIRONMENT));
        if self.is_remote() {
            places.push(copy_of(name)?.display().to_string());
        }
        Ok(Scripts::Below(places, remedy))
    }
}

/// A name is that of a folder, too.
fn check(name: &str) -> Result<(), Failure> {
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(fits) {
        return Ok(());
    }
    let failure = Failure::usage(format!("`{name}` is not a valid playbook name"));
    Err(failure.remedy("use letters, digits, -, _ and ."))
}

/// A path as it is from everywhere; a URL stays as it is.
fn absolute(place: &str) -> Result<String, Failure> {
    if http::is_url(place) || place == ENVIRONMENT {
        return Ok(place.to_owned());
    }
    let path = place.strip_prefix("file://").unwrap_or(place);
    let path = std::fs::canonicalize(path).map_err(|error| {
        Failure::new(format!("cannot read {path}")).cause(error.to_string()).exit(report::INVALID_FILE)
    })?;
    Ok(path.display().to_string())
}

fn all_absolute(places: &[String]) -> Result<Vec<String>, Failure> {
    places.iter().map(|place| absolute(place)).collect()
}

/// What belongs to a playbook at a URL: a folder, or the folder of a file, which has a dot in its name.
fn own_of_url(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or(url);
    let host = url.find("://").map_or(0, |at| at + 3);
    match url[host..].rsplit_once('/') {
        Some((_, file)) if file.contains('.') => url[..url.len() - file.len()].to_owned(),
        _ => url.to_owned(),
    }
}

/// The same for a path. To a single script in a home directory, only itself belongs.
fn own_of_path(path: &str) -> String {
    let folder = Path::new(path).parent().filter(|_| !Path::new(path).is_dir());
    let is_shared =
        |folder: &&Path| *folder == Path::new("/") || Some(*folder) == std::env::home_dir().as_deref();
    folder.filter(|it| !is_shared(it)).map_or_else(|| path.to_owned(), |folder| folder.display().to_string())
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from)
}

/// The file with all playbooks: `$INFRAKIT_PLAYBOOKS_FILE`, or `playbooks.yml` in `$INFRAKIT_HOME` or where contexts are.
fn file() -> Result<PathBuf, Failure> {
    if let Some(file) = variable("INFRAKIT_PLAYBOOKS_FILE") {
        return Ok(file);
    }
    let home = variable("INFRAKIT_HOME").map_or_else(contexts::config_dir, Ok)?;
    Ok(home.join("playbooks.yml"))
}

/// The folder with the copy of a playbook: in `$INFRAKIT_PLAYBOOKS_CACHE`, or beside the file.
fn copy_of(name: &str) -> Result<PathBuf, Failure> {
    // It may be from a file that somebody else has written.
    check(name)?;
    let copies = match variable("INFRAKIT_PLAYBOOKS_CACHE") {
        Some(copies) => copies,
        None => file()?.with_file_name("playbooks"),
    };
    std::path::absolute(copies.join(name)).map_err(|error| cannot(&copies, &error))
}

fn cannot(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot access {}", path.display())).cause(error.to_string())
}

/// All playbooks, by their names.
pub(super) fn load() -> Result<BTreeMap<String, Book>, Failure> {
    let file = file()?;
    let bytes = match spi::read_limited(&file, draft::LARGEST_FILE) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) => return Err(cannot(&file, &error)),
    };
    let name = file.display().to_string();
    let read = draft::to_json(&name, &bytes, Yaml::V1_2)?;
    serde_json::from_str(&read.json).map_err(|error| {
        Failure::new(format!("cannot parse {name}, the file that lists your playbooks"))
            .cause(error.to_string())
            .remedy("fix or delete the file")
            .exit(report::INVALID_FILE)
    })
}

fn save(books: &BTreeMap<String, Book>) -> Result<(), Failure> {
    let value = serde_json::to_value(books).map_err(|error| Failure::new(error.to_string()))?;
    contexts::write_privately(&file()?, api::yaml::write(&value))
}

pub(super) fn find(name: &str) -> Result<Book, Failure> {
    load()?.remove(name).ok_or_else(|| {
        Failure::new(format!("playbook `{name}` not found"))
            .remedy("list playbooks with `infrakit playbook ls`, or add one with `infrakit playbook add`")
            .exit(report::NOT_FOUND)
    })
}

pub(super) fn add(name: &str, book: Book) -> Result<(), Failure> {
    let mut books = load()?;
    books.insert(name.to_owned(), book);
    save(&books)
}

/// Forgets a playbook, and removes its copy.
pub(super) fn remove(name: &str) -> Result<(), Failure> {
    let book = find(name)?;
    let mut books = load()?;
    books.remove(name);
    save(&books)?;
    if book.is_remote() { remove_folder(&copy_of(name)?) } else { Ok(()) }
}

fn remove_folder(folder: &Path) -> Result<(), Failure> {
    match std::fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(cannot(folder, &error)),
        _ => Ok(()),
    }
}

/// Replaces the copy of a playbook, and returns which of its files are new or not as they were.
pub(super) fn copy(name: &str, whole: &Whole) -> Result<Vec<String>, Failure> {
    let path = whole.url.split(['?', '#']).next().unwrap_or_default();
    let folder = &path[..path.rfind('/').map_or(0, |at| at + 1)];
    let mut files = BTreeMap::new();
    for (url, text) in &whole.texts {
        // What it includes from elsewhere is read there when it runs.
        let Some(path) =
            url.strip_prefix(folder).map(|path| path.split(['?', '#']).next().unwrap_or_default())
        else {
            continue;
        };
        if !Path::new(path).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(Failure::new(format!(
                "cannot download {url}: its path points outside the playbook's folder"
            ))
            .exit(report::INVALID_FILE));
        }
        files.insert(path, text);
    }
    if let Some((_, script)) = whole.scripts.iter().find(|(_, script)| !script.url.starts_with(folder)) {
        return Err(Failure::new(format!("script {} is outside the playbook's folder {folder}", script.url))
            .remedy("add the playbook from a folder that contains all of its scripts")
            .exit(report::INVALID_FILE));
    }
    let copy = copy_of(name)?;
    // A server that fails for a moment must not cost the user a script that works.
    let is_in_copy = |url: &str| {
        let path = url.strip_prefix(folder).and_then(|path| path.split(['?', '#']).next());
        path.is_some_and(|path| copy.join(path).exists())
    };
    if let Some(lost) = whole.broken.iter().find(|it| it.is_unreadable && is_in_copy(&it.url)) {
        return Err(Failure::new(lost.error.to_string())
            .remedy(format!("try again; if the file is gone for good, run `infrakit playbook rm {name}` and add the playbook again"))
            .exit(report::INVALID_FILE));
    }
    let is_changed =
        |path: &str, text: &str| std::fs::read(copy.join(path)).ok().as_deref() != Some(text.as_bytes());
    let changed =
        files.iter().filter(|(path, text)| is_changed(path, text)).map(|(path, _)| (*path).to_owned());
    let changed: Vec<String> = changed.collect();
    let unfinished = copy.with_file_name(format!(".{name}.new"));
    remove_folder(&unfinished)?;
    for (path, text) in files {
        contexts::write_privately(&unfinished.join(path), text)?;
    }
    remove_folder(&copy)?;
    std::fs::rename(&unfinished, &copy).map_err(|error| cannot(&copy, &error))?;
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_belongs_to_a_playbook_is_its_folder_and_nothing_above() {
        for (url, own) in [
            ("https://a/b/index.yml", "https://a/b/"),
            ("https://a/b/index.yml?raw=1/2", "https://a/b/"),
            ("https://a/b", "https://a/b"),
            ("https://a.example", "https://a.example"),
            ("https://a.example/index.yml", "https://a.example/"),
        ] {
            assert_eq!(own_of_url(url), own);
        }
        let folder = tempfile::tempdir().expect("a folder");
        let script = folder.path().join("start.ikt");
        std::fs::write(&script, "").expect("a file");
        let shown = folder.path().display().to_string();
        assert_eq!(own_of_path(&script.display().to_string()), shown);
        assert_eq!(own_of_path(&shown), shown);
        assert_eq!(own_of_path("/start.ikt"), "/start.ikt");
    }

    #[test]
    fn a_copy_is_in_the_folder_of_copies_whatever_the_name_is() {
        for name in ["..", "/tmp/x", "a/b", "", ".", ".new"] {
            assert!(copy_of(name).is_err(), "{name}");
        }
    }
}
