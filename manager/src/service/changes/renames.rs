//! Selects the renames of a change. A rename takes effect when the old name exists and the new one does not, so it can stay in a file.

use std::collections::{BTreeMap, BTreeSet};

use api::{Code, Error, proto as pb};
use model::command::Declaration;
use model::objects::resource::Resources;
use model::objects::takeover::{Renames, Takeover};
use model::objects::{self, Target};
use model::problem::excerpt;
use model::{State, Wait};

use super::groups::check_readable;
use super::set::ChangeSet;
use crate::controllers::Assessment;
use crate::service::Service;
use crate::world::World;

/// Every manager hashes each rewritten spec several times, and applies no other change meanwhile.
const MAX_REWRITTEN_DEPTH: usize = 4_000_000;

pub(super) fn invalid(what: String) -> Error {
    Error::new(Code::Invalid, excerpt(&what)).remedy("fix the specs; nothing was changed")
}

fn path(part: &Target) -> String {
    format!("{}/{}", part.key.path(), part.part.as_deref().unwrap_or_default())
}

/// Also returns a warning wherever neither name exists, or names are swapped. That is no error, because the same file must work in a
/// new cluster, and after it has been applied.
pub(super) fn select(state: &State, set: &ChangeSet) -> Result<(Renames, Vec<String>), Error> {
    let mut warnings = Vec::new();
    let mut warn = |from: String, to: String| {
        warnings.push(format!("{to} is new: its former name {from} does not exist"))
    };
    let mut ignored = BTreeMap::new();
    let (mut renames, declared) = (Renames::default(), set.keys());
    for Takeover { key: to, renamed_from, imports } in &set.takeovers {
        if !declared.contains(to) || !imports.is_empty() && to.as_group().is_none() {
            return Err(invalid(format!(
                "the request has no spec for its rename or import of {}",
                to.path()
            )));
        }
        let Some(from) = renamed_from else { continue };
        if state.declared(to).is_some() {
            ignored.extend(state.declared(from).map(|_| (to.path(), from.path())));
            continue;
        }
        if state.declared(from).is_none() {
            warn(from.path(), to.path());
        } else if renames.objects.insert(from.clone(), to.clone()).is_some() {
            return Err(invalid(format!("two specs are renamed from {}", from.path())));
        }
    }
    let (mut existing, mut wanted) = (BTreeSet::new(), Vec::new());
    for spec in set.objects.iter().map(|it| &it.spec).filter(|it| it.key.kind.as_str() == "resource") {
        for (name, resource) in spec.read(Resources::read).0 {
            let Some(former) = resource.renamed_from else { continue };
            let (object, part) = former.split_once('/').unwrap_or((&spec.key.name, &former));
            let key = objects::key(&format!("resource/{object}")).ok().filter(|_| !part.contains('/'));
            let key = key.ok_or_else(|| {
                invalid(format!("{}: {name}: RenamedFrom must be NAME or OBJECT/NAME", spec.key.path()))
            })?;
            wanted.push((
                Target { key: renames.key(&key), part: Some(part.to_owned()) },
                Target { key: spec.key.clone(), part: Some(name) },
            ));
        }
    }
    for (key, object) in state.objects.iter().filter(|it| !wanted.is_empty() && !it.1.deleting) {
        // A resource that has left its spec, but was not destroyed, can still be renamed.
        let parts = object.spec.relations.provides.iter().chain(object.records.keys());
        existing.extend(parts.map(|it| Target { key: renames.key(key), part: Some(it.clone()) }));
    }
    for (from, to) in wanted {
        if existing.contains(&to) {
            ignored.extend(existing.contains(&from).then(|| (path(&to), path(&from))));
        } else if !existing.contains(&from) {
            warn(path(&from), path(&to));
        } else if renames.parts.insert(from.clone(), to).is_some() {
            return Err(invalid(format!("two resources are renamed from {from}")));
        }
    }
    for (to, from) in ignored.iter().filter(|(_, from)| ignored.contains_key(*from)) {
        warnings.push(format!(
            "{to} exists, so it is not renamed from {from}; to swap names, rename one to a third name first"
        ));
    }
    Ok((renames, warnings))
}

/// Limits the stored revisions of groups in which the renames change a reference.
pub(super) fn check_size(state: &State, renames: &Renames) -> Result<(), Error> {
    let (specs, mut depth) =
        (state.groups.values().flat_map(|it| it.revisions.values()).map(|it| &it.spec), 0);
    for spec in specs.filter(|it| renames.template(&it.template) != it.template) {
        depth += check_readable(spec).unwrap_or_default();
        if depth > MAX_REWRITTEN_DEPTH {
            let what = format!(
                "the specs that use the old names exceed the limit of {MAX_REWRITTEN_DEPTH} levels of nesting, added up over all values"
            );
            return Err(Error::new(Code::Invalid, what)
                .remedy("rename fewer resources at a time, or keep the names; nothing was changed"));
        }
    }
    Ok(())
}

impl Service {
    /// Checks what the state machine cannot know about the renamed groups. `stored` has their new names.
    pub(super) fn check_renames(
        &self,
        stored: &State,
        renames: &Renames,
        groups: &[Declaration],
    ) -> Result<(), Error> {
        let former = BTreeMap::from_iter(
            renames.objects.iter().filter_map(|(from, to)| to.as_group().zip(from.as_group())),
        );
        for spec in groups.iter().filter_map(|it| it.spec.as_group()) {
            let Some((old, group)) = former.get(&spec.id).zip(stored.group(&spec.id)) else { continue };
            let refusal = |cause: &str| {
                Err(Error::new(Code::Conflict, format!("group/{old} cannot be renamed in this apply"))
                    .cause(cause)
                    .remedy("apply the spec under the old name first; nothing was changed"))
            };
            let flavor = &group.spec.template.flavor;
            if *flavor != spec.template.flavor && self.world.may_serve(flavor, spi::interface::SCOPES) {
                return refusal(
                    "the same apply also changes the group's Flavor, which the flavor plugin must first check against the running members",
                );
            }
            let is_newer = |it: &Wait| matches!(it, Wait::NewerThanBackup { instance } if group.roster.with_id(instance).next().is_none());
            let has_own =
                |it: &Assessment| it.observed.newer_group.is_none() && it.plan.waits.iter().any(is_newer);
            if self.assessments.of(old).is_some_and(|it| has_own(&it)) {
                return refusal(
                    "it has not yet adopted the instances that are newer than the restored backup",
                );
            }
        }
        Ok(())
    }
}

pub(super) fn describe(renames: &Renames) -> Vec<pb::Takeover> {
    let objects = renames.objects.iter().map(|(from, to)| (from.path(), to.path()));
    let all = objects.chain(renames.parts.iter().map(|(from, to)| (path(from), path(to))));
    all.map(|(renamed_from, name)| pb::Takeover { name, renamed_from, ..Default::default() }).collect()
}
