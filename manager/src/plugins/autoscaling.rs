//! The plugin calls of autoscalers: reading workloads, and stopping and starting the instances of a warm pool.

use model::{Description, GroupId, Part, PluginName};
use spi::workloads::Snapshot;
use spi::{Class, Error, Flavors, Instances, interface};

use super::Plugins;
use super::scope_types::Purpose;
use crate::lease::Lease;

impl Plugins {
    pub(super) async fn read_workloads(
        &self,
        group: &GroupId,
        flavor: &Part,
        members: &[Description],
    ) -> Result<Option<Snapshot>, Error> {
        if !self.flavor_serves(flavor, interface::WORKLOADS).await? {
            return Ok(None);
        }
        let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        let plugin = self.flavor(&session, flavor, Purpose::reading(group.as_str(), &[])).await;
        match plugin.workloads(&self.properties(flavor)?, members).await {
            // A `combo` declares the extension, whatever its children do.
            Err(error) if error.class == Class::InvalidSpec => Ok(None),
            other => other.map(Some),
        }
    }

    async fn flavor_serves(&self, flavor: &Part, extension: &str) -> Result<bool, Error> {
        let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        Ok(session.hello.serves(extension, flavor.plugin.subtype()))
    }

    pub(super) async fn clear_for_stop(
        &self,
        flavor: &Part,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), Error> {
        // An ordinary drain would make a node leave its orchestrator.
        match self.flavor_serves(flavor, interface::MAINTENANCE).await? {
            true => self.maintain(flavor, instance, true, lease).await,
            false => self.drain(flavor, instance, lease).await,
        }
    }

    pub(super) async fn stop(
        &self,
        plugin: &PluginName,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), Error> {
        let session = self.able(plugin, interface::INSTANCE, interface::STOP).await?;
        let _turn = session.pace.turn().await;
        lease.held().await;
        session.client.instances(plugin.subtype()).stop(&instance.id).await
    }

    pub(super) async fn activate_after_start(
        &self,
        flavor: &Part,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), Error> {
        match self.flavor_serves(flavor, interface::MAINTENANCE).await? {
            true => self.maintain(flavor, instance, false, lease).await,
            false => Ok(()),
        }
    }
}
