//! Selects the imports of a change, and checks their instances. An import that has happened is ignored, so it can stay in a file.

use std::collections::{BTreeMap, BTreeSet};

use api::{Code, Error, proto as pb};
use model::command::Declaration;
use model::objects::change::ObjectDeclaration;
use model::objects::resource::{Resource, Resources};
use model::objects::takeover::{Import, Renames, Takeover};
use model::objects::{Target, owned};
use model::problem::excerpt;
use model::tags::{self, Tags};
use model::{
    Allocation, Description, GroupId, GroupState, Health, InstanceId, InstanceRef, ObjectKey, PluginName,
    RunStatus, Spec, State,
};

use crate::plugins::Plugins;
use crate::world::World;

pub(super) struct Importer<'a> {
    state: &'a State,
    /// `None` if the caller's specs must not reach plugins. The instances are then not checked.
    world: Option<&'a Plugins>,
    listings: BTreeMap<PluginName, Result<BTreeMap<InstanceId, Description>, spi::Error>>,
    taken: BTreeSet<InstanceRef>,
    pub(super) planned: Vec<pb::Takeover>,
    /// The groups will be observed, so an unhealthy member is not replaced.
    pub(super) observes: bool,
}

fn refusal(code: Code, name: &str, instance: &InstanceRef, cause: String, remedy: &str) -> Error {
    Error::new(code, excerpt(&format!("{name} cannot import `{}`", instance.id)))
        .cause(excerpt(&cause))
        .remedy(format!("{remedy}; nothing was changed"))
}

impl<'a> Importer<'a> {
    pub(super) fn new(state: &'a State, world: Option<&'a Plugins>) -> Self {
        Self {
            state,
            world,
            listings: BTreeMap::new(),
            taken: BTreeSet::new(),
            planned: Vec::new(),
            observes: false,
        }
    }

    pub(super) async fn add_to_groups(
        &mut self,
        groups: &mut [Declaration],
        asked: &[Takeover],
    ) -> Result<(), Error> {
        let mut by_key = BTreeMap::<ObjectKey, Vec<&Import>>::new();
        for takeover in asked {
            by_key.entry(takeover.key.clone()).or_default().extend(&takeover.imports);
        }
        for Declaration { spec: Spec::Group(spec), imports, .. } in groups {
            let stored = self.state.group(&spec.id);
            let key = ObjectKey::group(&spec.id);
            let name = key.path();
            for import in by_key.remove(&key).unwrap_or_default() {
                let instance = InstanceRef::new(&spec.template.instance.plugin, &import.instance);
                let has_had_it =
                    |it: &GroupState| it.manages(&instance) || it.destroyed.get(&instance).is_some();
                if stored.is_some_and(|it| has_had_it(it) || self.world.is_none()) {
                    continue;
                }
                let is_full = stored.is_some_and(|it| it.present() >= spec.allocation.count());
                let listed = match self.check(&name, &spec.id, &instance).await {
                    // A rollout has probably replaced it since.
                    Err(error) if stored.is_some() && error.code == Code::NotFound => continue,
                    Err(error) if is_full && error.code == Code::PluginUnavailable => continue,
                    other => other?,
                };
                let logical_id = import.logical_id.clone().or_else(|| listed.as_ref()?.logical_id.clone());
                if let Some((world, mut listed)) = self.world.zip(listed).filter(|_| !self.observes) {
                    listed.tags.insert(tags::GROUP.to_owned(), spec.id.to_string());
                    let verdict = world.health(&spec.template.flavor, &listed).await;
                    if verdict.health != Health::Healthy {
                        let cause = format!(
                            "the flavor does not report it as healthy, so it would be replaced: {}",
                            verdict.message
                        );
                        return Err(refusal(
                            Code::Conflict,
                            &name,
                            &instance,
                            cause,
                            "repair the instance, or correct the flavor's check",
                        ));
                    }
                }
                imports.push(Import { instance: instance.id, logical_id });
                self.planned.push(pb::Takeover {
                    name: name.clone(),
                    renamed_from: String::new(),
                    instance: import.instance.to_string(),
                    logical_id: import.logical_id.as_ref().map(ToString::to_string).unwrap_or_default(),
                });
            }
            if spec.size_limits.keeps_size && stored.is_none() && !imports.is_empty() {
                spec.allocation = Allocation::Size(spec.size_limits.nearest(imports.len() as u32));
            }
        }
        Ok(())
    }

    pub(super) async fn add_to_resources(
        &mut self,
        objects: &mut [ObjectDeclaration],
        renames: &Renames,
        asked: &[Takeover],
    ) -> Result<(), Error> {
        let group_of = |it: &Target| owned::group_id(&it.key, it.part.as_deref().unwrap_or_default());
        let existing = renames
            .parts
            .iter()
            .filter(|(from, _)| self.state.group(&group_of(from)).is_some_and(|it| it.running() > 0));
        let renamed = BTreeSet::from_iter(existing.map(|(_, to)| group_of(to)));
        let former_keys =
            BTreeMap::from_iter(asked.iter().filter_map(|it| Some((&it.key, it.renamed_from.clone()?))));
        for ObjectDeclaration { spec, imports, .. } in objects {
            if spec.key.kind.as_str() != "resource" {
                continue;
            }
            let stored = self.state.objects.get(&spec.key);
            let before = stored.map(|it| it.spec.read(Resources::read)).unwrap_or_default();
            for (part, resource) in spec.read(Resources::read).0 {
                let (group, name) =
                    (owned::group_id(&spec.key, &part), format!("{}/{part}", spec.key.path()));
                let is_new = self.state.group(&group).is_none() && !renamed.contains(&group);
                let id = match &resource.import {
                    None if is_new => {
                        self.left_under_former_name(&spec.key, former_keys.get(&spec.key), &part, &resource)
                            .await
                    }
                    written => written.clone(),
                };
                let Some(id) = &id else { continue };
                let instance = InstanceRef::new(&resource.plugin, id);
                let current = self.state.group(&group).and_then(|it| it.members().next());
                let is_done = before.0.get(&part).is_some_and(|it| it.import.as_ref() == Some(id))
                    && stored.is_some_and(|it| !it.imports.contains_key(&group));
                if is_done || current == Some(&instance) || renamed.contains(&group) {
                    continue;
                }
                let is_missing =
                    self.state.missing_data.contains(&Target { key: spec.key.clone(), part: Some(part) });
                if let Some(current) = current.filter(|_| !is_missing) {
                    return Err(refusal(
                        Code::Conflict,
                        &name,
                        &instance,
                        format!("the resource already has the instance `{}`", current.id),
                        "import the instance under another resource name",
                    ));
                }
                self.check(&name, &group, &instance).await?;
                self.planned.push(pb::Takeover { name, instance: id.to_string(), ..Default::default() });
                imports.push((group, instance));
            }
        }
        Ok(())
    }

    /// Lists each plugin once. False if plugins must not be asked.
    async fn list(&mut self, plugin: &PluginName) -> bool {
        let Some(world) = self.world else { return false };
        if !self.listings.contains_key(plugin) {
            let all = world.describe(plugin, &Tags::new()).await;
            self.listings.insert(
                plugin.clone(),
                all.map(|all| all.into_iter().map(|it| (it.id.clone(), it)).collect()),
            );
        }
        true
    }

    /// An instance whose tags could not follow a rename, and that the cluster has since forgotten by a restore or `delete --orphan`.
    async fn left_under_former_name(
        &mut self,
        key: &ObjectKey,
        former_key: Option<&ObjectKey>,
        part: &str,
        resource: &Resource,
    ) -> Option<InstanceId> {
        let written = resource.renamed_from.as_deref().or(former_key.map(|_| part))?;
        let former = match written.split_once('/') {
            Some((object, part)) => owned::group_id(&ObjectKey { kind: key.kind, name: object.into() }, part),
            None => owned::group_id(former_key.unwrap_or(key), written),
        };
        if self.state.group(&former).is_some() || !self.list(&resource.plugin).await {
            return None;
        }
        let wanted = [(tags::GROUP, former.as_str()), (tags::OWNER, self.state.cluster.as_ref()?.as_str())];
        let mut all = self.listings[&resource.plugin].as_ref().ok()?.values();
        all.find(|it| wanted.iter().all(|(key, value)| it.tags.get(*key).is_some_and(|it| it == value)))
            .map(|it| it.id.clone())
    }

    /// Checks that the instance exists, runs, and belongs to nothing else. Returns its description if the plugin was asked.
    async fn check(
        &mut self,
        name: &str,
        group: &GroupId,
        instance: &InstanceRef,
    ) -> Result<Option<Description>, Error> {
        let (plugin, state) = (&instance.plugin, self.state);
        let conflict = |cause, remedy| Err(refusal(Code::Conflict, name, instance, cause, remedy));
        if !self.list(plugin).await {
            return Ok(None);
        }
        let unavailable = |it: &spi::Error| {
            refusal(Code::PluginUnavailable, name, instance, it.message_from(plugin), "try again")
        };
        let listed = self.listings[plugin].as_ref().map_err(unavailable)?.get(&instance.id).ok_or_else(|| {
            let remedy = format!("`infrakit instance ls {plugin}` shows what can be imported; to create a new instance, remove the import");
            refusal(Code::NotFound, name, instance, format!("plugin `{plugin}` does not list it"), &remedy)
        })?;
        let tagged = listed
            .tags
            .get(tags::GROUP)
            .and_then(|it| state.group(&GroupId::new(it)))
            .filter(|it| it.spec.id != *group);
        if let Some(other) =
            state.groups.values().find(|it| it.manages(instance)).or(tagged).map(|it| &it.spec.id)
        {
            let owner = state.owners.get(other).map_or_else(|| format!("group/{other}"), |it| it.path());
            return conflict(
                format!("it belongs to {owner}"),
                "use RenamedFrom instead of an import, or release it with `infrakit delete --orphan`",
            );
        }
        if listed
            .tags
            .get(tags::OWNER)
            .is_some_and(|it| state.cluster.as_ref().is_none_or(|own| own.as_str() != it))
        {
            return conflict(
                "another cluster has created it".to_owned(),
                "release the instance in that cluster with `infrakit delete --orphan`, and remove its tag infrakit.owner",
            );
        }
        if let Some(status) = listed.state.as_ref().filter(|it| it.status != RunStatus::Running) {
            return conflict(format!("it {status}"), "import it when it is running");
        }
        if !self.taken.insert(instance.clone()) {
            return conflict("the specs import it twice".to_owned(), "remove one import");
        }
        Ok(Some(listed.clone()))
    }
}
