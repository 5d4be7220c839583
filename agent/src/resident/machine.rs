//! Applies steps to the machine's files, and undoes them.
//!
//! What is needed to undo a change is on disk before the change is made, so the agent can be killed at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use spi::steps::{Content, Step, digest};
use template::shell_quote;

use super::edits;
use super::enrollment::is_service;
use super::files::{Entry, read, replace};
use super::record::Stored;
use super::script::run_script;
use crate::console;
use crate::error::{Error, cannot_use};

/// The `ssh` plugin's reset knows these names too.
const RECORD: &str = "step-agent-record";
const NETWORK_RECORD: &str = "step-agent-network";
const ACCESS_RECORD: &str = "step-agent-access";
const END_SESSIONS: &str = include_str!("end_sessions.sh");
const DEFAULT_MODE: u32 = 0o644;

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
    /// The fingerprints of removed SSH keys whose sessions may still be open.
    #[serde(default)]
    removed_keys: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Undo {
    /// The earlier file, if there was one.
    File(Option<Entry>),
    /// Every line that the step has had. A removed key stays here, because some providers run the user data again at each boot.
    Keys(BTreeSet<String>),
    /// The step's lines are marked.
    UserKeys,
    /// The names of the step's entries in each list.
    Entries(BTreeMap<String, BTreeSet<String>>),
    Parameter(String),
}

enum Change {
    Replace(Entry),
    Remove,
    SetParameter(String),
}

pub(super) fn parse_steps(json: &str) -> Result<Vec<Step>, Error> {
    serde_json::from_str(json).map_err(Error::DamagedAgentData)
}

fn entry_names(lists: &BTreeMap<String, Vec<String>>) -> BTreeMap<String, BTreeSet<String>> {
    let names = |list: &Vec<String>| list.iter().map(|entry| edits::entry_name(entry).to_owned()).collect();
    lists.iter().map(|(key, list)| (key.clone(), names(list))).collect()
}

impl Undo {
    /// What undoes the step, and whatever it has put into the file before.
    fn for_step(step: &Step, before: Option<Self>) -> io::Result<Self> {
        let path = Path::new(&step.path);
        Ok(match (&step.content, before) {
            (Content::Component(_) | Content::Packages(_), _) => {
                return Err(io::ErrorKind::Unsupported.into());
            }
            (Content::Text { .. }, _) if step.is_exclusive => Self::File(None),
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
            (Content::UserKeys(_), _) => Self::UserKeys,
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

    /// The file to change. A step that has the whole file replaces a symbolic link, whose target may belong to another program.
    fn target(&self, path: &str) -> PathBuf {
        match self {
            Self::File(_) => path.into(),
            _ => fs::canonicalize(path).unwrap_or_else(|_| path.into()),
        }
    }

    /// What gives the file the `wanted` content. Without content, what undoes the step.
    fn change(&self, path: &Path, wanted: Option<&Content>) -> io::Result<Option<Change>> {
        let current = read(path)?;
        let (bytes, mode) = match &current {
            Some(Entry::File { bytes, mode }) => (bytes.as_slice(), *mode),
            Some(Entry::Link(_)) | None => (&[][..], DEFAULT_MODE),
        };
        let edited = |new: Vec<u8>| {
            if new == bytes { current.clone() } else { Some(Entry::File { bytes: new, mode }) }
        };
        let new = match (self, wanted) {
            (Self::Parameter(_), None) if current.is_none() => return Ok(None),
            (_, Some(Content::KernelParameter(value))) | (Self::Parameter(value), _) => {
                let is_set = String::from_utf8_lossy(bytes).split_whitespace().eq(value.split_whitespace());
                return Ok((!is_set).then(|| Change::SetParameter(value.clone())));
            }
            (Self::File(_), Some(Content::Text { text, mode })) => {
                Some(Entry::File { bytes: text.clone().into_bytes(), mode: *mode })
            }
            (Self::File(earlier), _) => earlier.clone(),
            (Self::Keys(owned), Some(Content::AuthorizedKeys(lines))) => {
                edited(edits::authorized_keys(bytes, owned, lines))
            }
            (Self::Keys(owned), _) => edited(edits::authorized_keys(bytes, owned, &[])),
            (Self::UserKeys, Some(Content::UserKeys(lines))) => edited(edits::user_keys(bytes, lines)),
            (Self::UserKeys, _) => edited(edits::user_keys(bytes, &[])),
            (Self::Entries(owned), Some(Content::JsonLists(lists))) => {
                edited(edits::json_lists(bytes, owned, lists)?)
            }
            (Self::Entries(owned), _) => edited(edits::json_lists(bytes, owned, &BTreeMap::new())?),
        };
        Ok((new != current).then(|| new.map_or(Change::Remove, Change::Replace)))
    }
}

pub(super) struct Machine {
    record: Stored<Record>,
    /// False where the files are not those that this machine's sshd reads.
    ends_sessions: bool,
}

impl Machine {
    pub(super) fn open(state_dir: &Path) -> Result<Self, Error> {
        Self::with_record(state_dir, RECORD)
    }

    /// For the steps that come from the cluster, which change independently of the template's.
    pub(super) fn open_network(state_dir: &Path) -> Result<Self, Error> {
        Self::with_record(state_dir, NETWORK_RECORD)
    }

    /// For the steps about the cluster's users. The failure of another step must not bring a removed user back.
    pub(super) fn open_access(state_dir: &Path) -> Result<Self, Error> {
        Self::with_record(state_dir, ACCESS_RECORD)
    }

    fn with_record(state_dir: &Path, name: &str) -> Result<Self, Error> {
        Ok(Self { record: Stored::open(state_dir.join(name))?, ends_sessions: is_service(state_dir) })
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

    /// If a new or changed step fails, the machine returns to the steps that it had. A step that it had before may have broken since,
    /// as with the sysctl of an interface that is gone. That is an error too, but it must not keep a removed key in place.
    pub(super) async fn apply(&mut self, steps: &[Step]) -> Result<(), Error> {
        let steps = &Vec::from_iter(steps.iter().filter(|step| step.component_state().is_none()).cloned());
        let previous = self.record.applied.clone();
        let mut failures = self.converge(steps).await;
        let is_old = |path: &str| {
            steps.iter().any(|step| step.path == path && previous.iter().flatten().any(|it| it == step))
        };
        if let Some(at) = failures.iter().position(|(path, _)| !is_old(path)) {
            // A machine without earlier steps keeps the new ones that have worked.
            let has_worked = |step: &&Step| failures.iter().all(|(path, _)| *path != step.path);
            let fallback = previous.unwrap_or_else(|| steps.iter().filter(has_worked).cloned().collect());
            for (_, error) in self.converge(&fallback).await {
                console::warn(&format!("cannot roll back completely: {}", error.with_cause()));
            }
            return Err(failures.swap_remove(at).1);
        }
        self.record.applied = Some(steps.clone());
        self.record.save().map_err(cannot_use(&self.record.path))?;
        failures.pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Reloads nothing, because the machine's programs are about to be removed.
    pub(super) async fn remove_all(&mut self) -> Result<(), Error> {
        self.record.claims.values_mut().for_each(|claim| claim.reload.clear());
        self.record.applied = None;
        self.ends_sessions = false;
        self.converge(&[]).await.pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Continues after a failure, so that one broken step does not keep the others from being corrected. Returns the failures with
    /// their paths.
    async fn converge(&mut self, steps: &[Step]) -> Vec<(String, Error)> {
        let mut failures = Vec::new();
        for (path, claim) in self.record.claims.clone() {
            if steps.iter().all(|step| step.path != path)
                && let Err(source) = self.remove(&path, claim.clone()).await
            {
                failures.push((path, Error::CannotApply { step: claim.name, source }));
            }
        }
        // Setting one kernel parameter can change others, so every earlier value is read first.
        let claims = Vec::from_iter(steps.iter().map(|step| self.claim_for(step)));
        for (step, claim) in steps.iter().zip(claims) {
            if let Err(source) = async { self.add(step, claim?).await }.await {
                failures.push((step.path.clone(), Error::CannotApply { step: step.name.clone(), source }));
            }
        }
        failures
    }

    fn claim_for(&self, step: &Step) -> io::Result<Claim> {
        let before = self.record.claims.get(&step.path).cloned();
        let needs_reload = before.as_ref().is_some_and(|claim| claim.needs_reload);
        let removed_keys = before.as_ref().map(|claim| claim.removed_keys.clone()).unwrap_or_default();
        let undo = Undo::for_step(step, before.map(|claim| claim.undo))?;
        Ok(Claim { name: step.name.clone(), undo, reload: step.reload.clone(), needs_reload, removed_keys })
    }

    async fn add(&mut self, step: &Step, mut claim: Claim) -> io::Result<()> {
        self.write(&step.path, &mut claim, Some(&step.content))?;
        self.end_sessions(&step.path, &mut claim).await;
        if claim.needs_reload {
            run_script(&step.reload).await?;
            run_script(&step.check).await?;
        }
        claim.needs_reload = false;
        if let Content::JsonLists(lists) = &step.content {
            claim.undo = Undo::Entries(entry_names(lists));
        }
        self.record.claims.insert(step.path.clone(), claim);
        self.record.save()
    }

    async fn remove(&mut self, path: &str, mut claim: Claim) -> io::Result<()> {
        self.write(path, &mut claim, None)?;
        self.end_sessions(path, &mut claim).await;
        if claim.needs_reload {
            run_script(&claim.reload).await?;
        }
        self.record.claims.remove(path);
        self.record.save()
    }

    /// A failure does not fail the step, because its rollback would bring the key back. The next pass tries again.
    async fn end_sessions(&self, path: &str, claim: &mut Claim) {
        if self.ends_sessions && !claim.removed_keys.is_empty() {
            let removed = Vec::from_iter(claim.removed_keys.iter().cloned()).join("\n");
            let variables = format!("file={} removed={}", shell_quote(path), shell_quote(&removed));
            if let Err(error) = run_script(&format!("{variables}\n{END_SESSIONS}")).await {
                return console::warn(&format!("cannot end the sessions of removed SSH keys: {error}"));
            }
        }
        claim.removed_keys.clear();
    }

    /// Stores the claim, and then changes the file if that is necessary.
    fn write(&mut self, path: &str, claim: &mut Claim, wanted: Option<&Content>) -> io::Result<()> {
        let file = &claim.undo.target(path);
        let Some(change) = claim.undo.change(file, wanted)? else { return Ok(()) };
        claim.needs_reload = true;
        if let (Undo::Keys(_) | Undo::UserKeys, Change::Replace(Entry::File { bytes, .. })) =
            (&claim.undo, &change)
        {
            let kept = edits::fingerprints(bytes);
            claim.removed_keys.extend(edits::fingerprints(&fs::read(file).unwrap_or_default()));
            claim.removed_keys.retain(|it| !kept.contains(it));
        }
        self.record.claims.insert(path.to_owned(), claim.clone());
        self.record.save()?;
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
