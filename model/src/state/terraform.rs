//! Terraform's states: one changes each at a time.

use std::sync::Arc;

use super::State;
use super::context::Context;
use crate::answer::{Answer, Refusal};
use crate::event::Kind;
use crate::terraform::{Lock, MOST, StateName, Step, StoredState, Version};

impl State {
    /// Terraform repeats what it has no answer to, so whatever is so already is done.
    pub(super) fn change_terraform(
        &mut self,
        context: &mut Context<'_>,
        name: &StateName,
        step: &Step,
    ) -> Answer {
        let known = self.terraform.get(name);
        let makes = matches!(step, Step::Lock { .. } | Step::Write { .. });
        if known.is_none() && makes && self.terraform.len() >= MOST {
            return Answer::Refused(Refusal::TooManyTerraformStates { most: MOST });
        }
        let mut kept = known.map_or_else(StoredState::default, |it| (**it).clone());
        let holds = |lock: &Lock| Some(&lock.id) == step.lock();
        if let Some(other) = kept.lock.as_ref().filter(|it| !holds(it)) {
            return Answer::Refused(Refusal::TerraformLocked { name: name.clone(), id: other.id.clone() });
        }
        match step {
            Step::Lock { id, about } => {
                let at = context.at;
                kept.lock.get_or_insert_with(|| Lock { id: id.clone(), at, about: about.clone() });
            }
            Step::Unlock { .. } => kept.lock = None,
            // Its lock was taken away.
            Step::Write { lock: Some(id), .. } | Step::Remove { lock: Some(id) } if kept.lock.is_none() => {
                return Answer::Refused(Refusal::TerraformUnlocked { name: name.clone(), id: id.clone() });
            }
            Step::Write { content, .. } => {
                let is_new = kept.versions.back().is_none_or(|it| it.content != *content);
                if is_new {
                    kept.add(Version { index: context.log.index, at: context.at, content: content.clone() });
                }
            }
            Step::Remove { .. } => {
                if !kept.versions.is_empty() {
                    context.emit(
                        None,
                        Kind::TerraformStateRemoved,
                        format!("the Terraform state `{name}` was removed"),
                    );
                }
                kept.versions.clear();
            }
        }
        if kept == StoredState::default() {
            self.terraform.remove(name);
        } else {
            self.terraform.insert(name.clone(), Arc::new(kept));
        }
        Answer::Done
    }
}
