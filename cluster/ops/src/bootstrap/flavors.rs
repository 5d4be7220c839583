//! Calls the flavors as the managers would, before there is a manager.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use model::joining::Joining;
use model::text::Form;
use model::{Generation, GroupSpec, Slot, secret, tags};
use spi::{Class, Context, Directory, Flavors, Index, InstanceSpec, Peer, SecretValues};

use super::boot::Prepared;
use super::plugins::Plugins;
use super::seat::Seat;
use super::secrets;
use crate::exit;
use crate::failure::Failure;

/// The flavors of the groups that are to be declared.
pub(crate) struct LocalFlavors<'a> {
    pub(crate) plugins: Plugins,
    groups: &'a [GroupSpec],
    secrets: SecretValues,
    /// Whether a cluster will store the secrets that a flavor generates.
    can_store: bool,
}

impl<'a> LocalFlavors<'a> {
    /// The flavors for the first machine of a new cluster.
    pub(crate) async fn start(
        groups: &'a [GroupSpec],
        seat: &Seat<'_>,
        secrets: SecretValues,
        options: &[String],
        boot: Option<&spi::boot::BootData>,
        directory_of_others: Option<&Path>,
    ) -> Result<Self, Failure> {
        let named: BTreeSet<&str> = groups.iter().map(|it| it.template.flavor.plugin.lookup()).collect();
        let plugins =
            Plugins::serve(&Vec::from_iter(named), options, seat.logical_id, boot, directory_of_others)
                .await?;
        Ok(Self { plugins, groups, secrets, can_store: true })
    }

    /// The flavor for one boot script that is only printed.
    pub(crate) async fn without_cluster(
        seat: &Seat<'a>,
        sequence: u32,
        directory_of_others: Option<&Path>,
    ) -> Result<Self, Failure> {
        let first = seat.logical_id.filter(|_| sequence == 0);
        let plugins = Plugins::serve(
            &[seat.group.template.flavor.plugin.lookup()],
            &[],
            first,
            None,
            directory_of_others,
        )
        .await?;
        Ok(Self {
            plugins,
            groups: std::slice::from_ref(seat.group),
            secrets: SecretValues::new(),
            can_store: false,
        })
    }

    fn flavor(
        &self,
        group: &GroupSpec,
        context: Option<Arc<Context>>,
    ) -> Result<impl Flavors + use<>, spi::Error> {
        let plugin = &group.template.flavor.plugin;
        let client = Directory::new(self.plugins.directory()).find(plugin)?.client();
        Ok(client.with_context(context).flavors(plugin.subtype()))
    }

    async fn peer(&self, group: &GroupSpec) -> Option<Peer> {
        let properties =
            secrets::fill(group, &group.template.flavor, &self.secrets, Form::Plain, &Joining::written())
                .ok()?;
        let scopes = self.flavor(group, None).ok()?.scopes(&properties).await.ok()?;
        Some(Peer::new(group.id.as_str(), group.allocation.clone(), scopes))
    }

    async fn context(&self, group: &GroupSpec, read_only: bool) -> Option<Arc<Context>> {
        let scopes = self.peer(group).await.filter(|it| self.can_store && !it.target.is_empty())?.target;
        let mut peers = Vec::new();
        for other in self.groups {
            let is_shared =
                |peer: &Peer| peer.target.iter().any(|it| scopes.iter().any(|own| own.name == it.name));
            peers.extend(self.peer(other).await.filter(is_shared));
        }
        let mut secrets = self.secrets.clone();
        secrets.retain(|name, _| scopes.iter().any(|it| it.owns(name)));
        Some(Arc::new(Context::new(group.id.as_str(), secrets, peers, read_only)))
    }

    /// The index of the first group that its flavor rejects, and the error without secrets. A flavor that is not running, and a group
    /// that needs a secret that was not given, are left to the cluster.
    pub(crate) async fn rejection(&self) -> Option<(usize, spi::Error)> {
        for (index, group) in self.groups.iter().enumerate() {
            let part = &group.template.flavor;
            let Ok(properties) =
                secrets::fill(group, part, &self.secrets, Form::Encoded, &Joining::written())
            else {
                continue;
            };
            let Ok(flavor) = self.flavor(group, self.context(group, true).await) else { continue };
            if let Err(mut error) = flavor.validate(&properties, &group.allocation).await
                && error.class == Class::InvalidSpec
            {
                let texts =
                    error.problems.iter_mut().flat_map(|it| [&mut it.path, &mut it.what, &mut it.remedy]);
                texts.chain([&mut error.message]).for_each(|it| *it = self.redact(it));
                return Some((index, error));
            }
        }
        None
    }

    pub(crate) async fn validate(&self) -> Result<(), Failure> {
        let Some((index, error)) = self.rejection().await else { return Ok(()) };
        let group = &self.groups[index];
        Err(Failure::new(format!(
            "flavor plugin `{}` rejected group `{}`",
            group.template.flavor.plugin, group.id
        ))
        .cause(error.message)
        .remedy("fix the group's spec, or set the plugin's options with --set; nothing was changed")
        .exit(exit::INVALID_FILE))
    }

    fn redact(&self, text: &str) -> String {
        let held = |(name, value): (&String, &String)| {
            (secret::SecretName::new(name), model::access::Secret::new(value.as_bytes()))
        };
        secret::redacted(text, &self.secrets.iter().map(held).collect::<Vec<_>>())
    }

    /// Prepares this machine like any other member of its group.
    pub(crate) async fn prepare(&self, seat: &Seat<'_>, sequence: u32) -> Result<Prepared, Failure> {
        let group = seat.group;
        let part = &seat.group.template.flavor;
        let of_flavor = |error: spi::Error| {
            let failure = Failure::from(spi::Error { message: self.redact(&error.message), ..error });
            let what =
                format!("flavor plugin `{}` failed to prepare this machine: {}", part.plugin, failure.what);
            Failure { what, ..failure }
        };
        let stand_ins = secrets::stand_ins(group, &self.secrets)?;
        let properties = secrets::fill(group, part, &self.secrets, Form::Encoded, &stand_ins)?;
        let context = self.context(group, false).await;
        let flavor = self.flavor(group, context.clone()).map_err(of_flavor)?;
        flavor.validate(&properties, &group.allocation).await.map_err(of_flavor)?;
        let mut own = seat.tags();
        if let Some(id) = seat.logical_id {
            own.extend(tags::of_slot(&Slot::Logical(id.clone()), Generation(0)));
        }
        let spec = InstanceSpec {
            properties: group.template.instance.properties.clone(),
            tags: own,
            init: String::new(),
            logical_id: seat.logical_id.cloned(),
            attachments: Vec::new(),
        };
        let index = Index { group: group.id.clone(), sequence };
        let mut prepared =
            flavor.prepare(&properties, spec, &group.allocation, &index).await.map_err(of_flavor)?;
        if group.template.makes_managers()
            && !model::boot::runs_manager(&part.properties)
            && !prepared.init.contains(&stand_ins.token)
        {
            return Err(Failure::new(format!(
                "the boot script of group `{}` does not start a manager",
                group.id
            ))
            .cause("the script does not contain infrakit://join-token")
            .remedy("see docs/swarm.md for an example; nothing was changed")
            .exit(exit::INVALID_FILE));
        }
        let mut secrets = self.secrets.clone();
        secrets.extend(context.map(|it| it.to_store()).unwrap_or_default());
        prepared.tags.values_mut().for_each(|it| *it = Joining::written().insert_for(&stand_ins, it));
        Ok(Prepared { init: prepared.init, stand_ins, tags: prepared.tags, secrets })
    }
}
