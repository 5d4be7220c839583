//! Applies steps to the machine's files, and undoes them.
//!
//! What is needed to undo a change is on disk before the change is made, so the agent can be killed at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use spi::steps::{Content, Step, digest};
use tokio::process::Command;

use super::edits;
use crate::console;
use crate::error::{Error, cannot_use};

/// The user data deletes every `step-*` file that an image has from another machine. The `ssh` plugin's reset knows this name too.
const RECORD: &str = "step-agent-record";
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);
const DEFAULT_MODE: u32 = 0o644;

/// The agent's file on the machine. Every later release must read it.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The lineage and the log index of the latest assignment.
    generation: (u32, u64),
    /// The latest steps that have all succeeded.
    applied: Option<Vec<Step>>,
    /// By path.
    claims: BTreeMap<String, Claim>,
}

/// A file that a step has changed, or is about to change.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Claim {
    name: String,
    undo: Undo,
    reload: String,
    /// The file may have changed since `reload` last succeeded.
    needs_reload: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Undo {
    /// The earlier file, if there was one.
    File(Option<TextFile>),
    /// Every line that the step has had. A removed key stays here, because some providers run the user data again at each boot.
    Keys(BTreeSet<String>),
    /// The names of the step's entries in each list.
    Entries(BTreeMap<String, BTreeSet<String>>),
    Parameter(String),
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct TextFile {
    text: String,
    mode: u32,
}

enum Change {
    Replace(TextFile),
    Remove,
    SetParameter(String),
}

fn read(path: &Path) -> io::Result<Option<TextFile>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
        Ok(metadata) if !metadata.is_file() => Err(io::Error::other("it is not a regular file")),
        Ok(metadata) => {
            Ok(Some(TextFile { text: fs::read_to_string(path)?, mode: metadata.mode() & 0o7777 }))
        }
    }
}

/// Keeps the file's owner, and a symbolic link to the file.
fn replace(path: &Path, new: &TextFile) -> io::Result<()> {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let pending = spi::AtomicFile::create(&path, 0o600)?;
    if let Ok(old) = fs::metadata(&path) {
        fchown(pending.file(), Some(old.uid()), Some(old.gid()))?;
    }
    pending.file().write_all(new.text.as_bytes())?;
    pending.file().set_permissions(Permissions::from_mode(new.mode))?;
    pending.commit()
}

/// The error has the last line that the script has printed.
pub(super) async fn run_script(script: &str) -> io::Result<()> {
    if script.is_empty() {
        return Ok(());
    }
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir("/").stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(SCRIPT_TIMEOUT, command.output()).await??;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(errors.lines().last().map_or_else(|| output.status.to_string(), str::to_owned)))
}

fn entry_names(lists: &BTreeMap<String, Vec<String>>) -> BTreeMap<String, BTreeSet<String>> {
    let names = |list: &Vec<String>| list.iter().map(|entry| edits::entry_name(entry).to_owned()).collect();
    lists.iter().map(|(key, list)| (key.clone(), names(list))).collect()
}

impl Undo {
    /// What undoes `content`, and whatever the step has put into the file before.
    fn for_content(content: &Content, path: &Path, before: Option<Self>) -> io::Result<Self> {
        Ok(match (content, before) {
            (Content::Text { .. }, Some(kept @ Self::File(_)))
            | (Content::KernelParameter(_), Some(kept @ Self::Parameter(_))) => kept,
            (Content::Text { .. }, _) => Self::File(read(path)?),
            (Content::KernelParameter(_), _) => Self::Parameter(fs::read_to_string(path)?),
            (Content::AuthorizedKeys(lines), before) => {
                let mut owned = BTreeSet::from_iter(lines.iter().cloned());
                if let Some(Self::Keys(earlier)) = before {
                    owned.extend(earlier);
                }
                Self::Keys(owned)
            }
            (Content::JsonLists(lists), before) => {
                let mut owned = entry_names(lists);
                if let Some(Self::Entries(earlier)) = before {
                    for (key, names) in earlier {
                        owned.entry(key).or_default().extend(names);
                    }
                }
                Self::Entries(owned)
            }
        })
    }

    /// What gives the file the `wanted` content. Without content, what undoes the step.
    fn change(&self, path: &Path, wanted: Option<&Content>) -> io::Result<Option<Change>> {
        let current = read(path)?;
        let current_text = current.as_ref().map_or("", |file| file.text.as_str());
        let edited = |text: String| match &current {
            Some(file) => Some(TextFile { text, mode: file.mode }),
            None => (!text.is_empty()).then_some(TextFile { text, mode: DEFAULT_MODE }),
        };
        let new = match (self, wanted) {
            (Self::Parameter(_), None) if current.is_none() => return Ok(None),
            (_, Some(Content::KernelParameter(value))) | (Self::Parameter(value), _) => {
                let is_set = current_text.split_whitespace().eq(value.split_whitespace());
                return Ok((!is_set).then(|| Change::SetParameter(value.clone())));
            }
            (Self::File(_), Some(Content::Text { text, mode })) => {
                Some(TextFile { text: text.clone(), mode: *mode })
            }
            (Self::File(earlier), _) => earlier.clone(),
            (Self::Keys(owned), Some(Content::AuthorizedKeys(lines))) => {
                edited(edits::authorized_keys(current_text, owned, lines))
            }
            (Self::Keys(owned), _) => edited(edits::authorized_keys(current_text, owned, &[])),
            (Self::Entries(owned), wanted) => {
                let lists =
                    if let Some(Content::JsonLists(lists)) = wanted { lists } else { &BTreeMap::new() };
                edits::json_lists(current_text, owned, lists)?.map_or_else(|| current.clone(), edited)
            }
        };
        Ok((new != current).then(|| new.map_or(Change::Remove, Change::Replace)))
    }
}

pub(super) struct Machine {
    path: PathBuf,
    record: Record,
    /// What the file has.
    saved: Record,
}

impl Machine {
    pub(super) fn open(state_dir: &Path) -> Result<Self, Error> {
        let path = state_dir.join(RECORD);
        let record: Record = match read(&path).map_err(cannot_use(&path))? {
            Some(file) => serde_json::from_str(&file.text).map_err(Error::DamagedAgentData)?,
            None => Record::default(),
        };
        Ok(Self { path, saved: record.clone(), record })
    }

    /// The digest of the machine's steps, or nothing if it has never applied any.
    pub(super) fn applied(&self) -> String {
        self.record.applied.as_deref().map(digest).unwrap_or_default()
    }

    pub(super) fn generation(&self) -> (u32, u64) {
        self.record.generation
    }

    /// The generation is stored with the next change.
    pub(super) fn set_generation(&mut self, generation: (u32, u64)) {
        self.record.generation = generation;
    }

    /// If a step fails, the machine returns to the steps that it had.
    pub(super) async fn apply(&mut self, steps: &[Step]) -> Result<(), Error> {
        if let Err(error) = self.converge(steps).await {
            if let Some(previous) = self.record.applied.clone().filter(|previous| previous != steps)
                && let Err(error) = self.converge(&previous).await
            {
                console::warn(&format!("cannot roll back completely: {error}: {}", error.cause_text()));
            }
            return Err(error);
        }
        self.record.applied = Some(steps.to_vec());
        self.save().map_err(cannot_use(&self.path))
    }

    /// Reloads nothing, because the machine's programs are about to be removed.
    pub(super) async fn remove_all(&mut self) -> Result<(), Error> {
        self.record.claims.values_mut().for_each(|claim| claim.reload.clear());
        self.record.applied = None;
        self.converge(&[]).await
    }

    fn save(&mut self) -> io::Result<()> {
        if self.record != self.saved {
            spi::write_atomically(&self.path, serde_json::to_vec(&self.record)?, 0o600)?;
            self.saved = self.record.clone();
        }
        Ok(())
    }

    /// Continues after a failure, so that one broken step does not keep the others from being corrected. Returns the first failure.
    async fn converge(&mut self, steps: &[Step]) -> Result<(), Error> {
        let failed = |name: &str, source| Error::CannotApply { step: name.to_owned(), source };
        let mut result = Ok(());
        for (path, claim) in self.record.claims.clone() {
            if steps.iter().all(|step| step.path != path) {
                let removed = self.remove(&path, claim.clone()).await;
                result = result.and(removed.map_err(|source| failed(&claim.name, source)));
            }
        }
        for step in steps {
            let added = self.add(step).await;
            result = result.and(added.map_err(|source| failed(&step.name, source)));
        }
        result
    }

    async fn add(&mut self, step: &Step) -> io::Result<()> {
        let before = self.record.claims.get(&step.path).cloned();
        let needs_reload = before.as_ref().is_some_and(|claim| claim.needs_reload);
        let undo = Undo::for_content(&step.content, Path::new(&step.path), before.map(|claim| claim.undo))?;
        let mut claim = Claim { name: step.name.clone(), undo, reload: step.reload.clone(), needs_reload };
        self.write(&step.path, &mut claim, Some(&step.content))?;
        if claim.needs_reload {
            run_script(&step.reload).await?;
            run_script(&step.check).await?;
        }
        claim.needs_reload = false;
        if let Content::JsonLists(lists) = &step.content {
            claim.undo = Undo::Entries(entry_names(lists));
        }
        self.record.claims.insert(step.path.clone(), claim);
        self.save()
    }

    async fn remove(&mut self, path: &str, mut claim: Claim) -> io::Result<()> {
        self.write(path, &mut claim, None)?;
        if claim.needs_reload {
            run_script(&claim.reload).await?;
        }
        self.record.claims.remove(path);
        self.save()
    }

    /// Stores the claim, and then changes the file if that is necessary.
    fn write(&mut self, path: &str, claim: &mut Claim, wanted: Option<&Content>) -> io::Result<()> {
        let file = Path::new(path);
        let Some(change) = claim.undo.change(file, wanted)? else { return Ok(()) };
        claim.needs_reload = true;
        self.record.claims.insert(path.to_owned(), claim.clone());
        self.save()?;
        match change {
            Change::Replace(new) => replace(file, &new)?,
            Change::Remove => fs::remove_file(file)?,
            Change::SetParameter(value) => fs::write(file, value)?,
        }
        console::line(&format!("infrakit: changed {path}"));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
