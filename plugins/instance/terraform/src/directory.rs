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
//! | `infrakit-drift.json` | shared resources that were changed or removed outside Terraform |

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kit::state::{self, failed};
use serde_json::json;
use spi::Error;
use types::InstanceId;

use crate::compose::Beside;
use crate::configuration::{Configuration, Resources, address, addresses, is_id};
use crate::state::State;

const HAS: &str = "tf.json";
const ORDERED: &str = "tf.json.new";
const UNSURE: &str = "unsure";
const LEAVING: &str = "leaving";
const GONE: &str = "tf.json.gone";
const KNOWN: &str = "infrakit-known.json";
const IMPORTED: &str = "infrakit-imported.json";
const DRIFT: &str = "infrakit-drift.json";
/// Exists only during a plan.
const OVERRIDE: &str = "infrakit_override.tf.json";
/// A shared file as it was before a change that has not been applied yet.
const BEFORE: &str = "tf.json.before";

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

/// Whether a file belongs into the copy in which a spec is validated.
fn is_copied(file: &str) -> bool {
    parse(file).is_none() && !file.starts_with(".infrakit-") && !file.contains(".tfstate") && file != OVERRIDE
}

impl Directory {
    /// The directory at a path, which is made if it is not there. Only its owner reads a new one: Terraform's state has secrets.
    pub(crate) fn open(path: PathBuf) -> Result<Self, Error> {
        let directory = Directory(state::open(&path)?);
        state::write(&directory.0.join(EMPTY), "{\"terraform\": {}}\n")?;
        directory.ignore_changes(&BTreeSet::new())?;
        Ok(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    fn of(&self, id: &InstanceId, what: &str) -> PathBuf {
        self.0.join(format!("{id}.{what}"))
    }

    pub(crate) fn write_json(&self, path: &Path, value: &impl serde::Serialize) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(value).map_err(|error| failed(path, error))?;
        state::write(path, &text)
    }

    /// The machine of this id, if there is one.
    pub(crate) fn find(&self, id: &InstanceId) -> Result<Option<Entry>, Error> {
        if !is_id(id.as_str()) {
            return Ok(None);
        }
        // It is in one of the two, or for a moment in both.
        let (has, ordered) = (self.of(id, HAS), self.of(id, ORDERED));
        let (path, read, is_ordered) = match state::read(&has) {
            Ok(None) => match state::read(&ordered) {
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
        let (doubt, leaving) = (state::read(&self.of(id, UNSURE))?, state::read(&self.of(id, LEAVING))?);
        Ok(Some(Entry { id: id.clone(), configuration, is_ordered, doubt, leaving }))
    }

    pub(crate) fn all(&self) -> Result<Vec<Entry>, Error> {
        let names = state::names(&self.0)?;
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
        let names = state::names(&self.0)?;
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
        self.resources_in(&format!("{name}.{HAS}"))
    }

    /// The addresses in a shared file that a spec has changed since they were last applied.
    pub(crate) fn changed_in(&self, name: &str) -> Result<Vec<String>, Error> {
        let (before, now) = (self.resources_in(&format!("{name}.{BEFORE}"))?, self.shared(name)?);
        let all =
            before.iter().flat_map(|(kind, named)| named.iter().map(move |(name, it)| (kind, name, it)));
        let changed =
            all.filter(|(kind, name, it)| now.get(*kind).and_then(|named| named.get(*name)) != Some(it));
        Ok(changed.map(|(kind, name, _)| address(kind, name)).collect())
    }

    /// Records that a shared file has been applied.
    pub(crate) fn mark_applied(&self, name: &str) -> Result<(), Error> {
        state::remove(&self.0.join(format!("{name}.{BEFORE}")))
    }

    /// Makes Terraform leave exactly these resources as they are. An override cannot reach into a module.
    pub(crate) fn ignore_changes(&self, addresses: &BTreeSet<String>) -> Result<(), Error> {
        let mut resource = serde_json::Value::Null;
        let in_root = addresses.iter().filter(|it| !it.starts_with("module."));
        for (kind, name) in in_root.filter_map(|it| it.split('[').next()?.split_once('.')) {
            resource[kind][name] = json!({"lifecycle": {"ignore_changes": "all"}});
        }
        let path = self.0.join(OVERRIDE);
        if resource.is_null() {
            state::remove(&path)
        } else {
            self.write_json(&path, &json!({"resource": resource}))
        }
    }

    pub(crate) fn drift(&self) -> Result<BTreeSet<String>, Error> {
        self.names_in(DRIFT)
    }

    pub(crate) fn change_drift(&self, change: impl FnOnce(&mut BTreeSet<String>)) -> Result<(), Error> {
        let before = self.drift()?;
        let mut all = before.clone();
        change(&mut all);
        if all == before { Ok(()) } else { self.write_json(&self.0.join(DRIFT), &all) }
    }

    /// A hash of all files but those of machines, by their names and modification times.
    pub(crate) fn fingerprint(&self) -> Result<u64, Error> {
        let mut hasher = DefaultHasher::new();
        let is_input =
            |it: &&String| [".tf", ".tf.json", ".tofu", ".hcl"].iter().any(|end| it.ends_with(end));
        for name in state::names(&self.0)?.iter().filter(is_input).filter(|it| is_copied(it)) {
            (name, self.0.join(name).metadata().and_then(|it| it.modified()).ok()).hash(&mut hasher);
        }
        Ok(hasher.finish())
    }

    fn resources_in(&self, file: &str) -> Result<Resources, Error> {
        let path = self.0.join(file);
        let Some(text) = state::read(&path)? else { return Ok(Resources::new()) };
        let read: Configuration = serde_json::from_str(&text).map_err(|error| failed(&path, error))?;
        Ok(read.resource)
    }

    /// Notes that it is to be made.
    pub(crate) fn order(&self, id: &InstanceId, configuration: &Configuration) -> Result<(), Error> {
        // Of an earlier one of this name, if its end was broken off.
        [UNSURE, LEAVING].iter().try_for_each(|it| state::remove(&self.of(id, it)))?;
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
            if let Some(text) = state::read(&path)? {
                state::write(&self.0.join(format!("{name}.{BEFORE}")), &text)?;
            }
            self.write_json(&path, &Configuration { note: None, resource })?;
        }
        self.write_json(&self.of(id, HAS), configuration)?;
        state::remove(&self.of(id, ORDERED))
    }

    /// Replaces the file of a machine, which is where it was.
    pub(crate) fn change(&self, entry: &Entry, configuration: &Configuration) -> Result<(), Error> {
        self.write_json(&self.of(&entry.id, if entry.is_ordered { ORDERED } else { HAS }), configuration)
    }

    pub(crate) fn doubt(&self, id: &InstanceId, why: Option<&str>) -> Result<(), Error> {
        let path = self.of(id, UNSURE);
        why.map_or_else(|| state::remove(&path), |why| state::write(&path, why))
    }

    pub(crate) fn leave(&self, id: &InstanceId, reason: Option<&str>) -> Result<(), Error> {
        let path = self.of(id, LEAVING);
        reason.map_or_else(|| state::remove(&path), |reason| state::write(&path, reason))
    }

    /// Its provider does not have it any more. What was known of it stays, for people.
    pub(crate) fn set_aside(&self, id: &InstanceId) -> Result<(), Error> {
        // It must not come back.
        state::remove(&self.of(id, ORDERED))?;
        let (from, to) = (self.of(id, HAS), self.of(id, GONE));
        std::fs::rename(&from, to).map_err(|error| failed(&from, error))
    }

    /// Removes the files of a machine that is not there, and those of `shared` with it.
    pub(crate) fn forget(&self, id: &InstanceId, shared: &BTreeSet<String>) -> Result<(), Error> {
        for name in shared {
            let own: BTreeSet<String> = addresses(&self.shared(name)?).collect();
            self.change_drift(|all| all.retain(|it| !own.contains(it)))?;
            // Up to 0.3.0, the earlier text was stored as `.old` and never removed.
            [HAS, BEFORE, "tf.json.old"]
                .iter()
                .try_for_each(|it| state::remove(&self.0.join(format!("{name}.{it}"))))?;
        }
        // The reason comes last: without it, whoever is killed here would leave a machine that is wanted.
        [ORDERED, HAS, UNSURE, LEAVING].iter().try_for_each(|it| state::remove(&self.of(id, it)))
    }

    /// A shared file is as it was before the last change of it, and not there if there was none.
    pub(crate) fn restore(&self, name: &str) -> Result<(), Error> {
        let (now, before) = (self.0.join(format!("{name}.{HAS}")), self.0.join(format!("{name}.{BEFORE}")));
        match std::fs::rename(&before, &now) {
            Err(error) if error.kind() == ErrorKind::NotFound => state::remove(&now),
            renamed => renamed.map_err(|error| failed(&before, error)),
        }
    }

    /// The machines that were in Terraform's state.
    pub(crate) fn known(&self) -> Result<BTreeSet<String>, Error> {
        self.names_in(KNOWN)
    }

    fn names_in(&self, file: &str) -> Result<BTreeSet<String>, Error> {
        let path = self.0.join(file);
        let Some(text) = state::read(&path)? else { return Ok(BTreeSet::new()) };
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
        State::read(&self.state_text()?).ok()
    }

    /// The file of the state, if Terraform keeps it here.
    pub(crate) fn state_text(&self) -> Option<String> {
        // It keeps another state, or keeps it elsewhere.
        let others = [".terraform/terraform.tfstate", ".terraform/environment"];
        if others.iter().any(|it| self.0.join(it).exists()) {
            return None;
        }
        state::read(&self.0.join("terraform.tfstate")).ok()?
    }

    /// A directory for a moment, in which Terraform finds all that it has here but the machines.
    pub(crate) fn copy(&self) -> Result<tempfile::TempDir, Error> {
        let copy = tempfile::Builder::new().prefix(".infrakit-").tempdir_in(&self.0);
        let copy = copy.map_err(|error| failed(&self.0, error))?;
        for name in state::names(&self.0)?.into_iter().filter(|it| is_copied(it)) {
            let (target, link) = (self.0.join(&name), copy.path().join(name));
            std::os::unix::fs::symlink(target, &link).map_err(|error| failed(&link, error))?;
        }
        Ok(copy)
    }
}
