//! Validates the groups of a change, with their plugins.

use std::collections::BTreeSet;

use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::answer::Committed;
use model::command::Declaration;
use model::problem::MAX_PROBLEMS;
use model::{Actor, GroupSpec, GroupState, PluginName, Problem, Spec, State};
use serde_json::Value;

use crate::observability::telemetry;
use crate::service::Service;
use crate::world::Rejection;

/// Each validation under way takes a connection to its plugins, and thousands at a time cost more than linear processor time.
pub(crate) const MAX_CONCURRENT_VALIDATIONS: usize = 128;
/// Every manager hashes a spec as indented text, and applies no other change meanwhile. Any one spec file stays below this limit.
const MAX_TOTAL_DEPTH: usize = 64_000_000;

impl Service {
    /// Validates the specs with their plugins: for each, why it waits for a missing plugin, if that is
    /// allowed. All objections are reported together.
    pub(crate) async fn accept(
        &self,
        specs: &[&GroupSpec],
        allow_missing: bool,
    ) -> Result<Vec<Option<String>>, Error> {
        let mut asked = Vec::with_capacity(specs.len());
        for batch in specs.chunks(MAX_CONCURRENT_VALIDATIONS) {
            asked.extend(
                join_all(
                    batch.iter().map(|spec| self.world.validate_among(spec, std::slice::from_ref(*spec))),
                )
                .await,
            );
        }
        Self::verdict_of_plugins(specs, asked, allow_missing)
    }

    /// Turns the rejections of each spec into one error, or into the reasons why each spec waits.
    pub(crate) fn verdict_of_plugins(
        specs: &[&GroupSpec],
        asked: Vec<Vec<Rejection>>,
        allow_missing: bool,
    ) -> Result<Vec<Option<String>>, Error> {
        let mut waits: Vec<Vec<String>> = vec![Vec::new(); specs.len()];
        let (mut objections, mut said) = (Vec::new(), None);
        for (item, rejection) in
            asked.into_iter().enumerate().flat_map(|(item, all)| all.into_iter().map(move |it| (item, it)))
        {
            let Rejection { flavor, plugin, absent, message, problems } = rejection;
            if absent && allow_missing {
                waits[item].push(format!("plugin `{plugin}` does not answer: {message}"));
                continue;
            }
            let (item, plugin) = (item as u32, plugin.to_string());
            let objection = |path, cause| {
                let plugin = plugin.clone();
                pb::Objection { item, flavor, plugin, absent, cause, path }
            };
            if problems.is_empty() {
                objections.push(objection(String::new(), message.clone()));
            }
            let of_property = |it: Problem| {
                let cause = Problem { path: String::new(), ..it.clone() }.to_string();
                objection(it.path, cause)
            };
            objections.extend(problems.into_iter().map(of_property));
            said.get_or_insert(message);
        }
        // They travel in a header of the response, which has a limited size.
        objections.truncate(MAX_PROBLEMS);
        let Some(first) = objections.first() else {
            return Ok(waits.into_iter().map(|why| (!why.is_empty()).then(|| why.join("; "))).collect());
        };
        let group = &specs[first.item as usize].id;
        let cause = said.unwrap_or_default();
        let error =
            if first.absent && spi::Error::new(spi::Class::Exhausted, cause.clone()).shortage().is_some() {
                Error::new(
                    Code::PluginUnavailable,
                    format!("group `{group}`: the provider of plugin `{}` is throttling calls", first.plugin),
                )
                .remedy("run the command again; nothing was changed")
            } else if first.absent {
                Error::new(
                    Code::PluginUnavailable,
                    format!("group `{group}`: plugin `{}` does not answer", first.plugin),
                )
                .remedy(format!(
                    "start `{}`, use a plugin that `infrakit plugin ls` lists, or commit with \
                 --allow-missing-plugins; nothing was changed",
                    PluginName::new(&first.plugin).lookup()
                ))
            } else {
                Error::new(
                    Code::PluginRefused,
                    format!("group `{group}`: plugin `{}` rejects the spec", first.plugin),
                )
                .remedy("fix the properties that the plugin reports; nothing was changed")
            };
        let error = error.cause(cause);
        Err(Error { objections, ..error })
    }

    /// Checks the groups, and returns for each why its plugins have not validated it. Unless it `asks_plugins`, the specs reach no
    /// plugin.
    pub(super) async fn check_groups(
        &self,
        state: &State,
        items: &mut [Declaration],
        allow_missing: bool,
        asks_plugins: bool,
        changes_hosts: bool,
    ) -> Result<Vec<Option<String>>, Error> {
        check_without_plugins(state, items)?;
        if !asks_plugins {
            return Ok(vec![
                Some("validation by plugins requires the role operator".to_owned());
                items.len()
            ]);
        }
        let mut rejections = Vec::with_capacity(items.len());
        let submitted: Vec<GroupSpec> =
            items.iter().filter_map(|item| item.spec.as_group().cloned()).collect();
        for batch in items.chunks_mut(MAX_CONCURRENT_VALIDATIONS) {
            rejections.extend(join_all(batch.iter_mut().map(|item| self.preflight(item, &submitted))).await);
        }
        let specs: Vec<&GroupSpec> = items.iter().filter_map(|item| item.spec.as_group()).collect();
        // The instance plugin does not know the hosts of a new pool yet. The expansion has checked every pool against the new list.
        for (spec, rejections) in specs.iter().zip(&mut rejections).filter(|_| changes_hosts) {
            if state.group(&spec.id).is_none_or(|it| it.spec.template.instance != spec.template.instance) {
                rejections.retain(|it| it.flavor);
            }
        }
        let waits = Self::verdict_of_plugins(&specs, rejections, allow_missing)?;
        // A renamed resource has no value under its new name yet, but the plugins have accepted the template before.
        let is_accepted = |spec: &GroupSpec| {
            state
                .group(&spec.id)
                .is_some_and(|it| it.spec.template == spec.template && !it.awaits_validation())
        };
        let waits = waits
            .into_iter()
            .zip(&specs)
            .map(|(why, spec)| why.or_else(|| self.missing_resource(spec).filter(|_| !is_accepted(spec))))
            .collect();
        Ok(waits)
    }

    /// Why a reference of a group to a resource has no value yet. The plugins validate such a group later.
    fn missing_resource(&self, spec: &GroupSpec) -> Option<String> {
        self.replica.published().state.unresolved_reference(&spec.template).map(|(_, why)| why)
    }

    /// Resolves the references of a new spec, and returns what its plugins object to.
    async fn preflight(&self, item: &mut Declaration, submitted: &[GroupSpec]) -> Vec<Rejection> {
        let Spec::Group(spec) = &mut item.spec;
        if let Some(invalid) = self.world.check_boot_settings(spec) {
            return vec![invalid];
        }
        if let Some(unresolved) = self.world.resolve_references(spec).await {
            return vec![unresolved];
        }
        if self.missing_resource(spec).is_some() {
            return Vec::new();
        }
        let rejections = self.world.validate_among(spec, submitted).await;
        if !rejections.is_empty() {
            return rejections;
        }
        if let Some(rejection) = self.world.check_prepared(spec).await {
            return vec![rejection];
        }
        self.world.probe_replacement(spec).await.into_iter().collect()
    }

    /// What was committed, as a reply, with a plan for each.
    pub(crate) fn commit_reply(
        &self,
        by: &Actor,
        began: std::time::SystemTime,
        list: &[Committed],
        plans: impl IntoIterator<Item = String>,
    ) -> pb::CommitReply {
        let cluster = &self.replica.identity().cluster;
        list.iter().for_each(|it| telemetry::committed(cluster, by, began, it));
        let committed = list.iter().zip(plans).map(|(it, plan)| pb::Committed {
            group: it.group.to_string(),
            revision: it.revision.0,
            replaced: it.replaced.map(|revision| revision.0),
            unchanged: it.unchanged,
            plan,
            waits: String::new(),
            warnings: Vec::new(),
        });
        pb::CommitReply { committed: committed.collect() }
    }
}

/// Also gives each spec without `Size` the current size of its group.
fn check_without_plugins(state: &State, items: &mut [Declaration]) -> Result<(), Error> {
    let mut names = BTreeSet::new();
    let mut depth = 0;
    for Declaration { spec: Spec::Group(spec), .. } in items {
        api::check_spec_size(spec)?;
        depth += check_readable(spec)?;
        if depth > MAX_TOTAL_DEPTH {
            let what = format!(
                "the groups exceed the limit of {MAX_TOTAL_DEPTH} levels of nesting, added up over all values"
            );
            return Err(
                Error::new(Code::Invalid, what).remedy("apply fewer groups at a time; nothing was changed")
            );
        }
        let stored = state.group(&spec.id);
        *spec = spec.committed_over(stored.map(|group| &*group.spec));
        if !names.insert(spec.id.clone()) {
            return Err(Error::new(Code::Invalid, format!("the group `{}` is declared twice", spec.id)));
        }
        check_rules(spec, stored.map(|group| &**group))?;
    }
    Ok(())
}

/// The configuration hash would ignore properties that cannot be parsed, so no change to them would be rolled out.
/// Returns the [`total_depth`] of the properties.
pub(super) fn check_readable(spec: &GroupSpec) -> Result<usize, Error> {
    [&spec.template.instance, &spec.template.flavor].into_iter().try_fold(0, |sum, part| {
        serde_json::from_str(part.properties.as_json()).map(|it| sum + total_depth(&it, 0)).map_err(|why| {
            Error::new(
                Code::Invalid,
                format!("group `{}`: the properties for `{}` cannot be read", spec.id, part.plugin),
            )
            .cause(why.to_string())
            .remedy("nest at most 127 levels, and quote very large numbers; nothing was changed")
        })
    })
}

/// The sum of the nesting depths of all values.
fn total_depth(value: &Value, depth: usize) -> usize {
    let of_child = |it| total_depth(it, depth + 1);
    let children = match value {
        Value::Array(items) => items.iter().map(of_child).sum(),
        Value::Object(fields) => fields.values().map(of_child).sum(),
        _ => 0,
    };
    depth + children
}

/// Checks a spec's `Updating` against its members.
fn check_rules(spec: &GroupSpec, stored: Option<&GroupState>) -> Result<(), Error> {
    // Stored rules stay valid when the group is scaled below its canaries or its batch.
    let size_may_differ =
        spec.size_limits.keeps_size || stored.is_some_and(|it| it.spec.updating == spec.updating);
    if let Some(wrong) = spec.updating.check_written(&spec.allocation).first().filter(|_| !size_may_differ) {
        return Err(api::refused_spec(spec.id.as_str(), wrong));
    }
    let needs_downtime = |it: &GroupState| it.stop_first && !it.spec.template.has_instance_of(&spec.template);
    if spec.updating.forbids_downtime() && stored.is_some_and(needs_downtime) {
        return Err(Error::new(
            Code::Invalid,
            format!("group `{}`: its members cannot be replaced", spec.id),
        )
        .cause(
            "they have exclusive attachments, such as @dedicated disks, so each member must be destroyed \
             before its replacement is created, but MaxUnavailable is 0",
        )
        .remedy("set Updating.MaxUnavailable to at least 1; nothing was changed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use model::{Opaque, Revision};

    use super::*;
    use crate::service::changes::set::ChangeSet;

    #[test]
    fn a_request_with_too_many_deep_values_is_refused() {
        let json = format!(r#"{{"a":{}{}0{}}}"#, "[".repeat(110), "0,".repeat(250_000), "]".repeat(110));
        let item = |n: u32| {
            let mut spec = crate::alone::group(&format!("g{n}"), 0, "v1");
            spec.template.instance.properties = Opaque::from_json(json.as_str());
            Declaration::of(spec)
        };
        let check =
            |count| check_without_plugins(&State::default(), &mut Vec::from_iter((0..count).map(item)));
        assert!(check(2).is_ok());
        assert!(check(3).is_err_and(|it| it.what.contains("levels of nesting")));
    }

    #[test]
    fn the_size_limit_applies_to_the_rewritten_properties() {
        let large = format!(r#"{{"a":"{}"}}"#, "x".repeat(GroupSpec::LARGEST));
        let check_rewritten = |sent: &str, rewritten: &str| {
            let mut spec = crate::alone::group("web", 0, "v1");
            spec.template.instance.properties = Opaque::from_json(sent);
            let item = pb::CommitItem { spec: Some(api::spec(&spec, Revision(0))), if_revision: None };
            let mut set = ChangeSet::of(pb::CommitRequest { items: vec![item], ..Default::default() })?;
            set.rewrite_json(|_, json| Ok((json == sent).then(|| rewritten.to_owned())))?;
            check_without_plugins(&State::default(), &mut set.groups)
        };
        let small = r#"{"a":"x"}"#;
        assert_eq!(check_rewritten(&large, small), Ok(()));
        assert!(check_rewritten(small, &large).is_err_and(|it| it.what.contains("more than the limit")));
    }
}
