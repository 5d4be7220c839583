//! Creates the machines that are ordered.

use std::collections::{BTreeMap, BTreeSet};

use spi::{Class, Error};
use types::InstanceId;

use super::{Applier, GIVEN_UP};
use crate::configuration::addresses;
use crate::program::Turn;
use crate::state::State;

impl Applier {
    /// Makes all that is ordered. False when there is nothing to do.
    pub(super) async fn make(&self, turn: &mut Turn, state: &State) -> Result<bool, Error> {
        // Each time around, a file is refused or the plan is carried out.
        loop {
            let wanted = self.give_all().await?;
            if wanted.is_empty() {
                return Ok(false);
            }
            let targets: BTreeSet<String> = wanted.values().flat_map(|it| it.resources.clone()).collect();
            let drift = self.directory.drift()?;
            let may = |address: &str, action: &str| match action {
                "create" => !drift.contains(address),
                "update" => wanted.values().any(|it| it.updatable.contains(address)),
                _ => !["delete", "replace", "remove"].contains(&action),
            };
            let mut problem = match self.plan(&targets, &[], may).await? {
                Ok(()) => {
                    if self.carry_out(turn).await?.succeeded {
                        let mut shared = wanted.values().flat_map(|it| &it.shared);
                        shared.try_for_each(|name| self.directory.mark_applied(name))?;
                    }
                    return Ok(true);
                }
                Err(problem) => problem,
            };
            let is_at_fault = |it: &Wanted| {
                problem.file.as_ref().is_some_and(|file| it.files.contains(file))
                    || problem.address.as_ref().is_some_and(|address| it.resources.contains(address))
            };
            let mut refused: Vec<&InstanceId> =
                wanted.iter().filter(|(_, it)| is_at_fault(it)).map(|(id, _)| id).collect();
            if refused.is_empty() {
                // It is nobody's spec that is wrong.
                problem.class =
                    if problem.class == Class::InvalidSpec { Class::Unavailable } else { problem.class };
                refused = wanted.keys().collect();
            }
            let _changing = self.changing.lock().await;
            for id in refused {
                self.refuse(id, Error::new(problem.class, format!("terraform: {}", problem.why)));
                for name in self.only_of(id)? {
                    if !addresses(&self.directory.shared(&name)?).any(|it| state.has(&it)) {
                        self.directory.restore(&name)?;
                    }
                }
                // An earlier run may have made a part of it.
                let own = self.directory.find(id)?.and_then(|it| it.configuration.ok()).unwrap_or_default();
                match addresses(&own.resource).any(|it| state.has(&it)) {
                    true => self.directory.leave(id, Some(GIVEN_UP))?,
                    false => self.directory.forget(id, &BTreeSet::new())?,
                }
            }
        }
    }

    /// Gives Terraform whatever is ordered; the resources of all that it is to make, by the machine.
    async fn give_all(&self) -> Result<BTreeMap<InstanceId, Wanted>, Error> {
        let _changing = self.changing.lock().await;
        let known = self.directory.known()?;
        let mut wanted = BTreeMap::new();
        for mut entry in self.directory.all()? {
            let is_open =
                entry.leaving.is_none() && entry.doubt.is_none() && !known.contains(entry.id.as_str());
            let Ok(configuration) = &mut entry.configuration else { continue };
            if !is_open {
                continue;
            }
            if entry.is_ordered {
                self.directory.give(&entry.id, configuration)?;
            }
            let shared = configuration.attached();
            let files = shared.iter().cloned().chain([entry.id.to_string()]);
            let files = files.map(|it| format!("{it}.tf.json")).collect();
            let resources = addresses(&self.resources(&entry)?).collect();
            let mut updatable = self.exclusive_addresses(&entry)?;
            for name in &shared {
                updatable.extend(self.directory.changed_in(name)?);
            }
            wanted.insert(entry.id.clone(), Wanted { files, shared, resources, updatable });
        }
        Ok(wanted)
    }
}

/// A machine that is to be made.
struct Wanted {
    files: BTreeSet<String>,
    /// The addresses of all that belongs to it.
    resources: BTreeSet<String>,
    /// The names of the files beside its own.
    shared: BTreeSet<String>,
    /// The addresses that may be updated for it: its own, and the shared ones that its spec has changed.
    updatable: BTreeSet<String>,
}
