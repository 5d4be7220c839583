//! What an operator switches on and off outside a spec: the pause of an object, and deletion protection. Since feature level 4.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::Paused;
use super::objects::not_found;
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::command::Verb;
use crate::event::Kind;
use crate::ids::ObjectKey;

impl State {
    /// Pauses or resumes an object together with its groups.
    pub(super) fn set_paused(&mut self, context: &mut Context<'_>, key: &ObjectKey, verb: Verb) -> Answer {
        let Some(object) = self.objects.get_mut(key) else { return Answer::Refused(not_found(key)) };
        let pauses = verb == Verb::Pause;
        if pauses != object.paused.is_some() {
            Arc::make_mut(object).paused =
                pauses.then(|| Paused { since: context.at, by: context.by.clone() });
            let (kind, what) =
                if pauses { (Kind::ObjectPaused, "paused") } else { (Kind::ObjectResumed, "resumed") };
            context.emit(None, kind, format!("{}: {what}", key.path()));
        }
        for group in object.owned.clone() {
            self.steer_group(context, &ObjectKey::group(&group), verb);
        }
        Answer::Done
    }

    pub(super) fn set_protected(
        &mut self,
        context: &mut Context<'_>,
        key: &ObjectKey,
        protected: bool,
    ) -> Result<Answer, Refusal> {
        key.as_group().map_or(Ok(()), |it| self.check_not_owned(&it))?;
        if self.declared(key).is_none() {
            return Err(ObjectRefusal::NotFound
                .because(format!("{} does not exist, or is being deleted", key.path())));
        }
        let before = if protected { self.protected.insert(key.clone()) } else { self.protected.remove(key) };
        // The protection overrides a consent that was given before it.
        let group = key.as_group().filter(|_| protected).and_then(|it| self.groups.get_mut(&it));
        if let Some(group) = group.filter(|it| !it.volumes.expendable.is_empty()) {
            std::sync::Arc::make_mut(group).volumes.expendable.clear();
        }
        if before.is_some() != protected {
            let what =
                format!("{}: deletion protection is {}", key.path(), if protected { "on" } else { "off" });
            context.emit(key.as_group().as_ref(), Kind::ObjectProtectionChanged, what);
        }
        Ok(Answer::Done)
    }

    pub fn check_unprotected(&self, key: &ObjectKey) -> Result<(), Refusal> {
        match self.protected.contains(key) {
            true => Err(ObjectRefusal::Protected.because(format!("{} has deletion protection", key.path()))),
            false => Ok(()),
        }
    }
}
