//! The files of the machines, in the directory in which Terraform runs. They are all that there is to know: whoever is killed finds
//! in them what was wanted and how far it came.
//!
//! | file | meaning |
//! |---|---|
//! | `instance-N.tf.json.new` | it is to be made, and Terraform has not heard of it |
//! | `instance-N.tf.json` | Terraform has it |
//! | `instance-N.unsure` | why it is unknown whether its provider has it |
//! | `instance-N.leaving` | it is to be destroyed, for this reason |
//! | `instance-N.tf.json.gone` | its provider did not have it any more |
//! | `infrakit-known.json` | the machines that were in Terraform's state |
//! | `infrakit-imported.json` | what was taken over from somebody else, by type and id |

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use model::InstanceId;
use spi::Error;

use crate::compose::Beside;
use crate::configuration::{Configuration, Resources, addresses, is_id};
use crate::state::State;

const HAS: &str = "tf.json";
const ORDERED: &str = "tf.json.new";
const UNSURE: &str = "unsure";
const LEAVING: &str = "leaving";
const GONE: &str = "tf.json.gone";
const KNOWN: &str = "infrakit-known.json";
const IMPORTED: &str = "infrakit-imported.json";
/// A shared file as it was before the last change.
const BEFORE: &str = "tf.json.old";

/// With it alone in a directory, Terraform removes the last of its resources, too.
const EMPTY: &str = "infrakit.tf.json";

pub(crate) struct Directory(PathBuf);

/// One machine.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: InstanceId,
    /// Or why its file cannot be read.
    pub(crate) configuration: Result<Configuration, String>,
    /// Terraform has not heard of it.
    pub(crate) is_ordered: bool,
    /// Why it is unknown whether its provider has it.
    pub(crate) doubt: Option<String>,
    /// Why it is to be destroyed.
    pub(crate) leaving: Option<String>,
}

impl Entry {
    /// The address of its resource.
    pub(crate) fn address(&self) -> Option<String> {
        self.configuration.as_ref().ok()?.address()
    }
}

/// The instance that a file is about, and what the file is.
fn parse(file: &str) -> Option<(InstanceId, &str)> {
    let (id, what) = file.split_once('.')?;
    is_id(id).then(|| (id.into(), what))
}

fn failed(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::internal(format!("{}: {error}", path.display()))
}

/// A file that is not there is nothing.
fn text(path: &Path) -> Result<Option<String>, Error> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(path, error)),
    }
}

fn remove(path: &Path) -> Result<(), Error> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Directory {
    /// The directory at a path, which is made if it is not there. Only its owner reads a new one: Terraform's state has secrets.
    pub(crate) fn open(path: PathBuf) -> Result<Self, Error> {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .map_err(|error| failed(&path, error))?;
        // Terraform runs in it, wherever this process is.
        let path = path.canonicalize().map_err(|error| failed(&path, error))?;
        let directory = Directory(path);
        directory.write(&directory.0.join(EMPTY), "{\"terraform\": {}}\n")?;
        Ok(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    fn of(&self, id: &InstanceId, what: &str) -> PathBuf {
        self.0.join(format!("{id}.{what}"))
    }

    fn write(&self, path: &Path, text: &str) -> Result<(), Error> {
        spi::replace_file(path, text).map_err(|error| failed(path, error))
    }

    pub(crate) fn write_json(&self, path: &Path, value: &impl serde::Serialize) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(value).map_err(|error| failed(path, error))?;
        self.write(path, &text)
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        let all = std::fs::read_dir(&self.0).map_err(|error| failed(&self.0, error))?;
        let name = |it: std::io::Result<std::fs::DirEntry>| {
            it.map(|it| it.file_name().to_string_lossy().into_owned()).map_err(|error| failed(&self.0, error))
        };
        all.map(name).collect()
    }

    /// The machine of this id, if there is one.
    pub(crate) fn find(&self, id: &InstanceId) -> Result<Option<Entry>, Error> {
        if !is_id(id.as_str()) {
            return Ok(None);
        }
        // It is in one of the two, or for a moment in both.
        let (has, ordered) = (self.of(id, HAS), self.of(id, ORDERED));
        let (path, read, is_ordered) = match text(&has) {
            Ok(None) => match text(&ordered) {
                Ok(None) => return Ok(None),
                read => (ordered, read, true),
            },
            read => (has, read, false),
        };
        let read = read.map_err(|error| error.message);
        let configuration = read.and_then(|text| {
            serde_json::from_str(&text.unwrap_or_default())
                .map_err(|error| format!("{}: {error}", path.display()))
        });
        let (doubt, leaving) = (text(&self.of(id, UNSURE))?, text(&self.of(id, LEAVING))?);
        Ok(Some(Entry { id: id.clone(), configuration, is_ordered, doubt, leaving }))
    }

    pub(crate) fn all(&self) -> Result<Vec<Entry>, Error> {
        let names = self.names()?;
        let machines = names.iter().filter_map(|it| parse(it)).filter(|(_, it)| [HAS, ORDERED].contains(it));
        let ids: BTreeSet<InstanceId> = machines.map(|(id, _)| id).collect();
        ids.iter().filter_map(|id| self.find(id).transpose()).collect()
    }

    /// The machine that has one of the resources of this one in its own file, and its address.
    pub(crate) fn has_any(&self, made: &Configuration) -> Result<Option<(InstanceId, String)>, Error> {
        let new: BTreeSet<String> = addresses(&made.resource).collect();
        Ok(self.all()?.into_iter().find_map(|entry| {
            let own = entry.configuration.unwrap_or_default().resource;
            let both = addresses(&own).find(|it| new.contains(it));
            both.map(|address| (entry.id, address))
        }))
    }

    /// The files that machines share or take over, those that are not written yet included.
    pub(crate) fn beside(&self) -> Result<Beside, Error> {
        let is_one = |it: &&str| it.contains("_dedicated_") || it.ends_with("_global");
        let names = self.names()?;
        let all = names.iter().filter_map(|it| it.strip_suffix(".tf.json")).filter(is_one).map(str::to_owned);
        let mut beside = Beside { all: all.collect(), used: BTreeSet::new() };
        for entry in self.all()? {
            beside.used.extend(entry.configuration.as_ref().map(Configuration::attached).unwrap_or_default());
        }
        beside.all.extend(beside.used.iter().cloned());
        Ok(beside)
    }

    /// The resources in one of those files.
    pub(crate) fn shared(&self, name: &str) -> Result<Resources, Error> {
        let path = self.0.join(format!("{name}.{HAS}"));
        let Some(text) = text(&path)? else { return Ok(Resources::new()) };
        let read: Configuration = serde_json::from_str(&text).map_err(|error| failed(&path, error))?;
        Ok(read.resource)
    }

    /// Notes that it is to be made.
    pub(crate) fn order(&self, id: &InstanceId, configuration: &Configuration) -> Result<(), Error> {
        // Of an earlier one of this name, if its end was broken off.
        [UNSURE, LEAVING].iter().try_for_each(|it| remove(&self.of(id, it)))?;
        self.write_json(&self.of(id, ORDERED), configuration)
    }

    /// Gives it to Terraform.
    pub(crate) fn give(&self, id: &InstanceId, configuration: &mut Configuration) -> Result<(), Error> {
        let beside = configuration.note.as_mut().map(|it| std::mem::take(&mut it.beside));
        for (name, resource) in beside.unwrap_or_default() {
            if self.shared(&name)? == resource {
                continue;
            }
            let path = self.0.join(format!("{name}.{HAS}"));
            if let Some(text) = text(&path)? {
                self.write(&self.0.join(format!("{name}.{BEFORE}")), &text)?;
            }
            self.write_json(&path, &Configuration { note: None, resource })?;
        }
        self.write_json(&self.of(id, HAS), configuration)?;
        remove(&self.of(id, ORDERED))
    }

    /// Replaces the file of a machine, which is where it was.
    pub(crate) fn change(&self, entry: &Entry, configuration: &Configuration) -> Result<(), Error> {
        self.write_json(&self.of(&entry.id, if entry.is_ordered { ORDERED } else { HAS }), configuration)
    }

    pub(crate) fn doubt(&self, id: &InstanceId, why: Option<&str>) -> Result<(), Error> {
        let path = self.of(id, UNSURE);
        why.map_or_else(|| remove(&path), |why| self.write(&path, why))
    }

    pub(crate) fn leave(&self, id: &InstanceId, reason: Option<&str>) -> Result<(), Error> {
        let path = self.of(id, LEAVING);
        reason.map_or_else(|| remove(&path), |reason| self.write(&path, reason))
    }

    /// Its provider does not have it any more. What was known of it stays, for people.
    pub(crate) fn set_aside(&self, id: &InstanceId) -> Result<(), Error> {
        // It must not come back.
        remove(&self.of(id, ORDERED))?;
        let (from, to) = (self.of(id, HAS), self.of(id, GONE));
        std::fs::rename(&from, to).map_err(|error| failed(&from, error))
    }

    /// Removes the files of a machine that is not there, and those of `shared` with it.
    pub(crate) fn forget(&self, id: &InstanceId, shared: &BTreeSet<String>) -> Result<(), Error> {
        for name in shared {
            [HAS, BEFORE].iter().try_for_each(|it| remove(&self.0.join(format!("{name}.{it}"))))?;
        }
        // The reason comes last: without it, whoever is killed here would leave a machine that is wanted.
        [ORDERED, HAS, UNSURE, LEAVING].iter().try_for_each(|it| remove(&self.of(id, it)))
    }

    /// A shared file is as it was before the last change of it, and not there if there was none.
    pub(crate) fn restore(&self, name: &str) -> Result<(), Error> {
        let (now, before) = (self.0.join(format!("{name}.{HAS}")), self.0.join(format!("{name}.{BEFORE}")));
        match std::fs::rename(&before, &now) {
            Err(error) if error.kind() == ErrorKind::NotFound => remove(&now),
            renamed => renamed.map_err(|error| failed(&before, error)),
        }
    }

    /// The machines that were in Terraform's state.
    pub(crate) fn known(&self) -> Result<BTreeSet<String>, Error> {
        self.names_in(KNOWN)
    }

    fn names_in(&self, file: &str) -> Result<BTreeSet<String>, Error> {
        let path = self.0.join(file);
        let Some(text) = text(&path)? else { return Ok(BTreeSet::new()) };
        serde_json::from_str(&text).map_err(|error| failed(&path, error))
    }

    /// What was taken over once, whatever has become of it since.
    pub(crate) fn imported(&self) -> Result<BTreeSet<String>, Error> {
        self.names_in(IMPORTED)
    }

    pub(crate) fn note_imported(&self, all: &BTreeSet<String>) -> Result<(), Error> {
        self.write_json(&self.0.join(IMPORTED), all)
    }

    pub(crate) fn know(&self, all: &BTreeSet<String>) -> Result<(), Error> {
        self.write_json(&self.0.join(KNOWN), all)
    }

    /// Terraform's state, where it is a file here and has the form that is known; otherwise only Terraform can tell.
    pub(crate) fn state(&self) -> Option<State> {
        State::in_file(&self.state_text()?)
    }

    /// The file of the state, if Terraform keeps it here.
    pub(crate) fn state_text(&self) -> Option<String> {
        // It keeps another state, or keeps it elsewhere.
        let others = [".terraform/terraform.tfstate", ".terraform/environment"];
        if others.iter().any(|it| self.0.join(it).exists()) {
            return None;
        }
        text(&self.0.join("terraform.tfstate")).ok()?
    }

    /// A directory for a moment, in which Terraform finds all that it has here but the machines.
    pub(crate) fn copy(&self) -> Result<tempfile::TempDir, Error> {
        let copy = tempfile::Builder::new().prefix(".infrakit-").tempdir_in(&self.0);
        let copy = copy.map_err(|error| failed(&self.0, error))?;
        let names = self.names()?;
        let skipped =
            |it: &str| parse(it).is_some() || it.starts_with(".infrakit-") || it.contains(".tfstate");
        let mut links: BTreeMap<&str, PathBuf> = BTreeMap::new();
        links.extend(names.iter().filter(|it| !skipped(it)).map(|it| (it.as_str(), self.0.join(it))));
        for (name, target) in links {
            let link = copy.path().join(name);
            std::os::unix::fs::symlink(target, &link).map_err(|error| failed(&link, error))?;
        }
        Ok(copy)
    }
}
