//! Updates the software that the boot has installed, and puts the earlier software back after a failure.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use api::proto as pb;
use api::proto::component_update::Stage;
use kit::boot::APT_CHANGE;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use spi::steps::{Component, Content, MIXED_COMPONENTS, Step, components_digest};
use template::shell_quote;

use super::files::{Entry, read, replace};
use super::record::Stored;
use super::script::Installer;
use crate::console;
use crate::error::{Error, cannot_use};

/// The `ssh` plugin's reset knows this name too.
const RECORD: &str = "step-agent-components";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// By name.
    installed: BTreeMap<String, Step>,
    /// Steps that have begun, and have neither succeeded nor been rolled back.
    unfinished: BTreeMap<String, Step>,
    update: Option<Update>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Update {
    attempt: u64,
    /// Without a failure, the installation is under way.
    failure: Option<String>,
}

fn packages_script(names: &[String], commands: &str) -> String {
    let wanted = shell_quote(&names.join(" "));
    format!("wanted={wanted}\n{APT_CHANGE}{}{commands}\n", include_str!("packages.sh"))
}

pub(crate) fn packages_boot_script(names: &[String]) -> String {
    packages_script(names, "await_sources\ninstall_packages")
}

fn component_of(step: &Step) -> Component {
    match &step.content {
        Content::Component(component) => component.clone(),
        Content::Packages(names) => Component {
            prepare: packages_script(names, "download_packages"),
            install: packages_script(names, "install_packages"),
            ..Component::default()
        },
        _ => Component::default(),
    }
}

/// The JSON file with the entries in which the two steps differ. Other entries stay. `None` if nothing changes.
fn edited_settings(wanted: &Step, known: &Step) -> io::Result<Option<(PathBuf, Entry)>> {
    let (settings, known) = (component_of(wanted).settings, component_of(known).settings);
    let keys = known.keys().chain(settings.keys());
    let changed = Vec::from_iter(keys.filter(|key| known.get(*key) != settings.get(*key)));
    if changed.is_empty() {
        return Ok(None);
    }
    let path = std::fs::canonicalize(&wanted.path).unwrap_or_else(|_| wanted.path.clone().into());
    let invalid = |error| io::Error::other(format!("{} is not a JSON object: {error}", wanted.path));
    let (mut object, mode): (Map<String, Value>, u32) = match read(&path)? {
        Some(Entry::File { bytes, mode }) if !bytes.trim_ascii().is_empty() => {
            (serde_json::from_slice(&bytes).map_err(invalid)?, mode)
        }
        _ => (Map::new(), 0o644),
    };
    for key in changed {
        match settings.get(key) {
            Some(value) => object.insert(key.clone(), value.clone()),
            None => object.remove(key),
        };
    }
    Ok(Some((path, Entry::File { bytes: format!("{:#}\n", Value::Object(object)).into_bytes(), mode })))
}

fn write_settings(wanted: &Step, known: &Step) -> io::Result<()> {
    edited_settings(wanted, known)?.map_or(Ok(()), |(path, entry)| replace(&path, &entry))
}

pub(super) struct Components {
    record: Stored<Record>,
}

impl Components {
    pub(super) fn open(state_dir: &Path) -> Result<Self, Error> {
        Ok(Self { record: Stored::open(state_dir.join(RECORD))? })
    }

    fn save(&mut self) -> Result<(), Error> {
        self.record.save().map_err(cannot_use(&self.record.path))
    }

    /// Empty if no component is known.
    pub(super) fn digest(&self) -> String {
        match (&self.record.installed, &self.record.unfinished) {
            (installed, _) if installed.is_empty() => String::new(),
            (installed, unfinished) if unfinished.is_empty() => {
                components_digest(&Vec::from_iter(installed.values().cloned()))
            }
            _ => MIXED_COMPONENTS.to_owned(),
        }
    }

    /// The update that is being installed, or has failed.
    pub(super) fn update(&self) -> Option<pb::ComponentUpdate> {
        let Update { attempt, failure } = self.record.update.clone()?;
        let stage = if failure.is_some() { Stage::Failed } else { Stage::Installing };
        Some(pb::ComponentUpdate { attempt, stage: stage.into(), failure: failure.unwrap_or_default() })
    }

    /// Records the components that the boot has installed, and the current scripts of unchanged ones.
    pub(super) fn observe(&mut self, steps: &[Step]) -> Result<(), Error> {
        let steps = Vec::from_iter(steps.iter().filter(|step| step.component_state().is_some()));
        let Record { installed, unfinished, .. } = &mut *self.record;
        for known in [&mut *installed, unfinished] {
            known.retain(|name, _| steps.iter().any(|step| step.name == *name));
        }
        for step in steps {
            if installed.get(&step.name).is_none_or(|it| it.component_state() == step.component_state()) {
                installed.insert(step.name.clone(), step.clone());
            }
        }
        self.save()
    }

    /// The steps that differ from the machine's, each with the step that the machine has.
    fn changes<'a>(&self, steps: &'a [Step]) -> Vec<(&'a Step, Step)> {
        let change = |step: &'a Step| {
            let (state, old) = (step.component_state()?, self.record.installed.get(&step.name)?);
            let differs =
                old.component_state() != Some(state) || self.record.unfinished.contains_key(&step.name);
            differs.then(|| (step, old.clone()))
        };
        steps.iter().filter_map(change).collect()
    }

    pub(super) fn differ_from(&self, steps: &[Step]) -> bool {
        !self.changes(steps).is_empty()
    }

    pub(super) fn forget_other_than(&mut self, attempt: u64) -> Result<(), Error> {
        self.record.update.take_if(|it| it.attempt != attempt);
        self.save()
    }

    pub(super) fn begin(&mut self, attempt: u64) -> Result<(), Error> {
        self.record.update = Some(Update { attempt, failure: None });
        self.save()
    }

    pub(super) fn fail(&mut self, attempt: u64, failure: String) -> Result<(), Error> {
        console::warn(&failure);
        self.record.update = Some(Update { attempt, failure: Some(failure) });
        self.save()
    }

    /// Returns whether all downloads have succeeded.
    pub(super) async fn prepare(
        &mut self,
        attempt: u64,
        steps: &[Step],
        installer: &Installer<'_>,
    ) -> Result<bool, Error> {
        for (step, old) in self.changes(steps) {
            let prepare = async {
                edited_settings(step, &old)?;
                installer.run(&component_of(step).prepare).await
            };
            if let Err(error) = prepare.await {
                let failure = format!("cannot prepare the update of {}: {error}", step.name);
                return self.fail(attempt, failure).map(|()| false);
            }
        }
        Ok(true)
    }

    /// Installs all changed components, or none. After an interruption, it begins again with the first.
    pub(super) async fn install(
        &mut self,
        attempt: u64,
        steps: &[Step],
        installer: &Installer<'_>,
    ) -> Result<(), Error> {
        let changes = self.changes(steps);
        for (new, old) in &changes {
            console::line(&format!("infrakit: updating {}", new.name));
            if let Err(error) = self.change(new, old, installer).await {
                let outcome = self.roll_back(&changes, installer).await;
                return self.fail(attempt, format!("cannot update {} ({outcome}): {error}", new.name));
            }
        }
        self.record.installed.extend(changes.into_iter().map(|(new, _)| (new.name.clone(), new.clone())));
        self.record.unfinished.clear();
        self.record.update = None;
        self.save()
    }

    async fn change(&mut self, new: &Step, old: &Step, installer: &Installer<'_>) -> io::Result<()> {
        // The settings of an earlier attempt go first, because the record is about to forget them.
        if let Some(earlier) = self.record.unfinished.get(&new.name) {
            write_settings(old, earlier)?;
        }
        self.record.unfinished.insert(new.name.clone(), new.clone());
        self.record.save()?;
        write_settings(new, old)?;
        installer.run(&component_of(new).install).await
    }

    /// Returns the result, for people.
    async fn roll_back(&mut self, changes: &[(&Step, Step)], installer: &Installer<'_>) -> String {
        let mut outcome = "the machine was rolled back".to_owned();
        for (new, old) in changes.iter().rev() {
            if !self.record.unfinished.contains_key(&new.name) {
                continue;
            }
            match self.change(old, old, installer).await {
                Ok(()) => drop(self.record.unfinished.remove(&new.name)),
                Err(error) => outcome = format!("the rollback of {} has failed too: {error}", new.name),
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests;
