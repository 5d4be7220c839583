//! Instances as the leader's plugins report them.

use api::{Code, Error, proto as pb};
use futures_util::{FutureExt, StreamExt, stream};
use model::tags::{self, Tags};
use model::{Description, GroupId, InstanceRef, Opaque, PluginName, Role};

use super::changes::masks;
use super::leftovers::Leftovers;
use super::{Service, queue};

const MAX_CONCURRENT_LISTINGS: usize = 32;
const MAX_NAMED_PLUGINS: usize = 1000;

impl Service {
    pub(super) async fn list_instances(
        &self,
        request: pb::ListInstancesRequest,
        role: Role,
    ) -> Result<pb::InstanceList, Error> {
        let state = self.read().await?.state;
        if request.of_destroyed_groups && state.tombstones.is_empty() {
            return Ok(pb::InstanceList::default());
        }
        let leftovers = request.of_destroyed_groups.then(|| Leftovers::new(&state, self.clock.now()));
        queue::take_turn_for(state.groups.values().map(|it| it.roster.len()).sum()).await?;
        let mut list = pb::InstanceList::default();
        let mut names = request.plugins;
        if names.len() > MAX_NAMED_PLUGINS {
            return Err(Error::new(
                Code::Invalid,
                format!("the request exceeds the limit of {MAX_NAMED_PLUGINS} plugins; name fewer plugins"),
            ));
        }
        if names.is_empty() {
            // A plugin that has stopped leaves no entry, and must not look like one without instances.
            names.extend(state.groups.values().map(|it| it.spec.template.instance.plugin.to_string()));
            for plugin in self.world.directory_listing().await? {
                let objects =
                    plugin.objects.into_iter().filter(|it| it.interface == spi::interface::INSTANCE);
                names.extend(objects.map(|it| it.name));
                list.errors.extend((!plugin.error.is_empty()).then_some((plugin.name, plugin.error)));
            }
        }
        let checked =
            |name: &String| PluginName::check(name).map_err(|why| Error::new(Code::Invalid, why.to_string()));
        let plugins = names.iter().map(checked).collect::<Result<std::collections::BTreeSet<_>, _>>()?;
        // The caller's tags are compared here: a viewer's text never reaches a plugin, and cannot probe a redacted value.
        let pending = Vec::from_iter(
            plugins.iter().map(|it| async move { self.world.describe(it, &Tags::new()).await }.boxed()),
        );
        let listings = stream::iter(pending).buffered(MAX_CONCURRENT_LISTINGS).collect::<Vec<_>>().await;
        for (plugin, listing) in plugins.iter().zip(listings) {
            match listing {
                Ok(mut all) => {
                    for instance in &mut all {
                        masks::hide_hash_in_tags(&state, role, &mut instance.tags);
                    }
                    let is_visible =
                        |it: &Description| role >= Role::Admin || it.tags.contains_key(tags::GROUP);
                    let matches = |it: &Description| {
                        request.tags.iter().all(|(key, value)| it.tags.get(key) == Some(value))
                            && leftovers.as_ref().is_none_or(|all| all.contains(it))
                    };
                    let wanted = all.into_iter().filter(|it| is_visible(it) && matches(it));
                    list.instances.extend(wanted.map(|it| self.shown(plugin, it, role)));
                }
                Err(error) => drop(list.errors.insert(plugin.to_string(), error.message)),
            }
        }
        Ok(list)
    }

    pub(super) async fn describe_member(
        &self,
        group: &GroupId,
        member: &InstanceRef,
        role: Role,
    ) -> Result<pb::Instance, Error> {
        queue::take_turn_for(self.replica.published().state.group(group).map_or(0, |it| it.roster.len()))
            .await?;
        let plugin = &member.plugin;
        let of_group = Tags::from([(tags::GROUP.to_owned(), group.to_string())]);
        let listed = self.world.describe(plugin, &of_group).await.map_err(|error| {
            Error::new(Code::PluginUnavailable, format!("plugin `{plugin}` cannot list its instances"))
                .cause(error.message)
        })?;
        let mut found = listed.into_iter().find(|it| it.id == member.id).ok_or_else(|| {
            Error::new(Code::NotFound, format!("plugin `{plugin}` has no instance `{}`", member.id)).remedy(
                format!("run `infrakit why {group}` to see how the managers handle the missing instance"),
            )
        })?;
        masks::hide_hash_in_tags(&self.replica.published().state, role, &mut found.tags);
        Ok(self.shown(plugin, found, role))
    }

    /// An instance as a role may see it. Properties can hold what the cluster does not know to be secret.
    fn shown(&self, plugin: &PluginName, instance: Description, role: Role) -> pb::Instance {
        let visible = instance.properties.as_ref().filter(|_| role >= Role::Admin);
        let mut properties =
            visible.and_then(|it| serde_json::from_str(it.as_json()).ok()).unwrap_or_default();
        self.world.location_of(&instance).add_to(&mut properties);
        let instance =
            Description { properties: Some(Opaque::from_json(properties.to_string())), ..instance };
        pb::Instance { plugin: plugin.to_string(), description: spi::description_to_json(&instance) }
    }
}
