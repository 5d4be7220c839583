//! Destroys the machines that are to leave.

use std::collections::BTreeSet;
use std::sync::Arc;

use spi::{Class, Error};
use types::InstanceId;

use super::plan::Unplanned;
use super::{Applier, GIVEN_UP, SUCCEEDED};
use crate::configuration::addresses;
use crate::program::{LOCK, Turn};
use crate::state::State;

impl Applier {
    /// Destroys the machines that are to leave.
    pub(super) async fn remove(&self, turn: &mut Turn, mut state: Arc<State>) -> Result<Arc<State>, Error> {
        let mut batches = vec![self.leaving(&state).await?];
        while let Some(batch) = batches.pop() {
            if batch.is_empty() {
                continue;
            }
            let targets: BTreeSet<String> = batch.iter().flat_map(|it| it.there.clone()).collect();
            let outcome = match self.untaint(&targets, &state).await? {
                Ok(()) => self.plan(&targets, &["-destroy"], |address, _| targets.contains(address)).await?,
                refused => refused,
            };
            let outcome = match outcome {
                Ok(()) => Ok(self.carry_out(turn).await?),
                // It may be the fault of one.
                Err(_) if batch.len() > 1 => {
                    batches.extend(batch.into_iter().map(|it| vec![it]));
                    continue;
                }
                Err(problem) => Err(problem),
            };
            state = self.look().await?;
            let _changing = self.changing.lock().await;
            for Leaving { id, shared, there, given_up } in batch {
                let Some(left) = there.iter().find(|it| state.has(it)) else {
                    self.directory.forget(&id, &shared)?;
                    continue;
                };
                let (class, why) = match &outcome {
                    // Some of it may be gone, so the next round goes on.
                    Ok(log) => (Class::Unsure, log.why(left)),
                    Err(problem) => (problem.class, problem.why.clone()),
                };
                self.refuse(&id, Error::new(class, format!("terraform: {left} was not destroyed: {why}")));
                if outcome.is_err() && !given_up {
                    self.directory.leave(&id, None)?;
                }
            }
        }
        Ok(state)
    }

    /// Provisioners that clean up do not run for what is tainted.
    async fn untaint(
        &self,
        targets: &BTreeSet<String>,
        state: &State,
    ) -> Result<Result<(), Unplanned>, Error> {
        for address in targets.iter().filter(|it| state.has(it) && !state.is_made(it)) {
            let answer = self.ask(&["untaint", "-no-color", LOCK, address]).await?;
            if !answer.is_yes {
                let why = answer.errors.split_whitespace().collect::<Vec<_>>().join(" ");
                return Ok(Err(Unplanned { class: Class::Unavailable, why, address: None, file: None }));
            }
        }
        Ok(Ok(()))
    }

    /// Those that are to leave and of which there is something. The others are forgotten.
    async fn leaving(&self, state: &State) -> Result<Vec<Leaving>, Error> {
        let _changing = self.changing.lock().await;
        let mut all = Vec::new();
        for entry in self.directory.all()? {
            let Some(reason) = &entry.leaving else { continue };
            let stays = SUCCEEDED.contains(&reason.as_str());
            let shared = if stays { BTreeSet::new() } else { self.only_of(&entry.id)? };
            // A file that cannot be read has lost its resources, but not their names.
            let mut there: BTreeSet<String> = state.named(entry.id.as_str()).cloned().collect();
            if let Ok(configuration) = &entry.configuration {
                there.extend(addresses(&configuration.resource));
            }
            for name in &shared {
                there.extend(addresses(&self.directory.shared(name)?));
            }
            there.retain(|it| state.has(it));
            if !there.is_empty() {
                all.push(Leaving { id: entry.id, shared, there, given_up: reason == GIVEN_UP });
            } else if let Some(doubt) = &entry.doubt {
                self.refuse(&entry.id, Error::unsure(doubt));
                self.directory.leave(&entry.id, None)?;
            } else {
                self.directory.forget(&entry.id, &shared)?;
            }
        }
        Ok(all)
    }
}

/// A machine that is to leave.
struct Leaving {
    id: InstanceId,
    /// The files that only it has.
    shared: BTreeSet<String>,
    /// What there is of it, by address.
    there: BTreeSet<String>,
    /// Its making has failed, so it goes in any case.
    given_up: bool,
}
