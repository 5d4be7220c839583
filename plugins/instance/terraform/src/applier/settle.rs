//! Derives the outcome of each creation from the state and the log of the last run.

use std::collections::BTreeSet;
use std::path::Path;

use spi::{Class, Error};
use types::InstanceId;

use super::{Applier, GIVEN_UP};
use crate::configuration::{Resources, addresses};
use crate::lineage;
use crate::machine::TERRAFORM_DATA;
use crate::program::Turn;
use crate::run_log::Step;
use crate::state::State;

impl Applier {
    /// Finds what has become of machines that Terraform was given, by its state and by what the last run has logged. With `tried`, that
    /// was to make all of them: what it has not begun then, it does not make.
    pub(super) async fn settle(&self, turn: &mut Turn, state: &State, tried: bool) -> Result<(), Error> {
        let log = self.terraform.last_log(turn)?;
        let _changing = self.changing.lock().await;
        let known = self.directory.known()?;
        let all = self.directory.all()?;
        lineage::check(&self.directory, &self.terraform, state, &all, &known).await?;
        let mut now = BTreeSet::new();
        for entry in all {
            let (id, is_known) = (&entry.id, known.contains(entry.id.as_str()));
            let Some(address) = entry.address().filter(|_| !entry.is_ordered) else { continue };
            // What Docker's InfraKit has made counts as whole, and so does what was whole once.
            let is_ours = entry.configuration.as_ref().is_ok_and(|it| it.note.is_some());
            let whole = if is_ours && !is_known { self.resources(&entry)? } else { Resources::new() };
            let whole: BTreeSet<String> = addresses(&whole).chain([address.clone()]).collect();
            let lacks: Vec<&String> = whole.iter().filter(|it| !state.is_made(it)).collect();
            if state.has(&address) && (is_known || lacks.is_empty()) {
                now.insert(id.to_string());
            }
            if entry.leaving.is_some() {
                continue;
            }
            let Some(first) = lacks.first() else {
                self.directory.doubt(id, None)?;
                continue;
            };
            if entry.doubt.is_some() {
                continue;
            }
            if is_known && !state.has(&address) {
                tracing::warn!(instance = %id, "the machine no longer exists at its provider");
                match addresses(&self.resources(&entry)?).any(|it| state.has(&it)) {
                    true => self.directory.leave(id, Some(GIVEN_UP))?,
                    false => self.directory.set_aside(id)?,
                }
                continue;
            }
            let is_lost = |it: &&&String| match log.step(it) {
                // Before its provisioners, nothing of it is anywhere else.
                Some(Step::Asked) => !it.starts_with(TERRAFORM_DATA),
                Some(Step::Provisioned | Step::Made) => true,
                Some(Step::Failed) | None => false,
            };
            let has_failed = |it: &&&String| state.has(it) || log.step(it) == Some(Step::Failed);
            if let Some(lost) = lacks.iter().filter(|it| !state.has(it)).find(is_lost) {
                self.directory.doubt(id, Some(&doubt(self.directory.path(), lost, id, &log.why(lost))))?;
            } else if let Some(failed) = lacks.iter().find(has_failed).or(tried.then_some(first)) {
                // What there is of it goes.
                self.refuse(id, Error::new(Class::Exhausted, format!("terraform: {}", log.why(failed))));
                self.directory.leave(id, Some(GIVEN_UP))?;
            }
        }
        if now != known || !now.is_empty() && lineage::remembered(&self.directory).is_none() {
            lineage::remember(&self.directory, &self.terraform).await?;
            self.directory.know(&now)?;
        }
        self.terraform.heed(turn)
    }
}

fn doubt(directory: &Path, address: &str, id: &InstanceId, why: &str) -> String {
    format!(
        "it is unknown whether {address} was created; check at the provider. If it exists, run \
         `terraform import {address} ID` in {}; if not, remove the file {id}.unsure from that directory. \
         Cause: {why}",
        directory.display()
    )
}
