//! Secrets: what `secret://NAME` stands for in specs.

use super::State;
use super::context::Context;
use crate::Spec;
use crate::access::Secret;
use crate::access::secret::{SecretName, named_in};
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::command::Declaration;
use crate::event::Kind;
use crate::limits::{MAX_CREATION_TIME, MAX_FORMER_VALUES, MOST_SECRETS};
use crate::objects::ObjectSpec;
use crate::objects::cluster::{MESH_SECRET, is_cluster};
use crate::state::{BackupKey, FormerSecret, GroupState, Member, StoredSecret};
use crate::time::Timestamp;

impl State {
    pub(super) fn use_backup_key(&mut self, context: &mut Context<'_>, key: &Secret, export: bool) -> Answer {
        let stored = self.backup_key.get_or_insert_with(|| BackupKey {
            key: key.clone(),
            exported: false,
            replaced: None,
        });
        if export {
            stored.exported = true;
            context.emit(None, Kind::BackupKeyExported, "the backup key was exported");
        }
        Answer::Done
    }

    pub(super) fn rotate_backup_key(&mut self, context: &mut Context<'_>, key: &Secret) -> Answer {
        let replaced = self.backup_key.as_ref().map(|it| it.first().clone());
        self.backup_key = Some(BackupKey { key: key.clone(), exported: true, replaced });
        context.emit(None, Kind::BackupKeyRotated, "the backup key was replaced");
        Answer::Done
    }

    pub(super) fn set_secret(
        &mut self,
        context: &mut Context<'_>,
        name: &SecretName,
        value: &Secret,
    ) -> Answer {
        let known = self.secrets.contains_key(name);
        if !known && self.secrets.len() >= MOST_SECRETS {
            return Answer::Refused(Refusal::TooManySecrets { most: MOST_SECRETS });
        }
        let former =
            if context.level >= 3 { self.former_values(name, value, context.at) } else { Vec::new() };
        let stored =
            StoredSecret { value: value.clone(), at: context.at, by: context.by.to_string(), former };
        self.secrets.insert(name.clone(), stored);
        let what = if known { "was updated" } else { "was created" };
        context.emit(None, Kind::SecretSet, format!("secret `{name}` {what}"));
        Answer::Done
    }

    /// The values of a secret that members may still have when it is set to `new`.
    fn former_values(&self, name: &SecretName, new: &Secret, now: Timestamp) -> Vec<FormerSecret> {
        let Some(stored) = self.secrets.get(name) else { return Vec::new() };
        let mut former = stored.former.clone();
        if stored.value != *new {
            former.push(FormerSecret { value: stored.value.clone(), from: stored.at, until: now });
        }
        let mut created: Vec<Timestamp> = Vec::new();
        for group in self.groups.values().filter(|it| it.refers_to(name)) {
            created.extend(group.roster.values().flat_map(Member::instances).map(|it| it.since));
            created.extend(group.intents.values().map(|it| it.since));
            // The age of a preserved instance is not recorded.
            created.extend(group.care.preserved.keys().map(|_| Timestamp(0)));
        }
        // An older member may have been given any later value, by an update in place.
        former.retain(|it| created.iter().any(|at| *at <= it.until + MAX_CREATION_TIME));
        if former.len() > MAX_FORMER_VALUES {
            let is_unused = |it: &FormerSecret| {
                created.iter().all(|at| !(it.from..=it.until + MAX_CREATION_TIME).contains(at))
            };
            former.remove(former.iter().position(is_unused).unwrap_or(0));
        }
        former
    }

    pub(super) fn remove_secret(&mut self, context: &mut Context<'_>, name: &SecretName) -> Answer {
        if !self.secrets.contains_key(name) {
            return Answer::Refused(Refusal::NoSecret { name: name.clone() });
        }
        let uses = |spec: &ObjectSpec| {
            named_in(&spec.document).contains(name) || name.as_str() == MESH_SECRET && is_cluster(&spec.key)
        };
        if let Some(user) = self.objects.values().find(|it| uses(&it.spec)) {
            let what = format!("{} refers to the secret `{name}`", user.spec.key.path());
            return Answer::Refused(ObjectRefusal::InUse.because(what));
        }
        let refers = self.groups.iter().find(|(_, group)| group.refers_to(name));
        if let Some((group, _)) = refers {
            return Answer::Refused(Refusal::SecretInUse { name: name.clone(), group: group.clone() });
        }
        self.secrets.remove(name);
        context.emit(None, Kind::SecretRemoved, format!("secret `{name}` was removed"));
        Answer::Done
    }

    /// Why a spec cannot be taken: it refers to what there is not.
    pub(super) fn lacks_secret(&self, item: &Declaration) -> Option<Refusal> {
        // Managers of a lower level take it for a text like any other, and all must answer alike.
        if self.level < 1 {
            return None;
        }
        let Spec::Group(spec) = &item.spec;
        let template = &spec.template;
        let named = [&template.instance, &template.flavor].map(|part| named_in(&part.properties));
        let missing = named.into_iter().flatten().find(|name| !self.secrets.contains_key(name));
        missing.map(|name| Refusal::NoSecret { name })
    }
}

impl GroupState {
    /// Whether a template that has members, or that a rollout may return to, references the secret.
    fn refers_to(&self, name: &SecretName) -> bool {
        let stable = self.rollout.stable.filter(|_| !self.phase.is_over());
        let back = stable.and_then(|at| self.revisions.get(&at)).map(|it| &it.spec.template);
        let mut templates = self.templates.values().map(|known| &known.template).chain(back);
        templates
            .any(|it| [&it.instance, &it.flavor].iter().any(|part| named_in(&part.properties).contains(name)))
    }
}
