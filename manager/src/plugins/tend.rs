//! The calls that keep a member as it is to be: it is started, restarted, drained, given work again, or brought to another
//! template.

use model::state::TemplateRecord;
use model::tags::{self, Tags};
use model::{Description, Part};
use spi::{Call, Class, Flavors, Instances, interface};

use super::scope_types::Purpose;
use super::{Plugins, group_of};
use crate::lease::Lease;

impl Plugins {
    pub(super) async fn start(
        &self,
        part: &Part,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        let known = self.able(&part.plugin, interface::INSTANCE, interface::START).await?;
        let _turn = known.pace.turn().await;
        lease.held().await;
        known.client.instances(part.plugin.subtype()).start(&instance.id).await
    }

    pub(super) async fn restart(
        &self,
        part: &Part,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        let known = self.able(&part.plugin, interface::INSTANCE, interface::RESTART).await?;
        let _turn = known.pace.turn().await;
        lease.held().await;
        // It may take longer than a call: to ask again would be to restart it again.
        match known.client.instances(part.plugin.subtype()).restart(&instance.id).await {
            Err(error) if error.class == Class::Unsure => Ok(()),
            ended => ended,
        }
    }

    pub(super) async fn drain(
        &self,
        flavor: &Part,
        seen: &Description,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        if super::no_flavor::is_none(flavor) {
            return Ok(());
        }
        let known = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        let _turn = known.pace.turn().await;
        let plugin = self.flavor(&known, flavor, Purpose::acting(group_of(seen))).await;
        lease.held().await;
        plugin.drain(&self.properties(flavor)?, seen).await
    }

    /// The work of a member that stays moves away, or comes back.
    pub(super) async fn maintain(
        &self,
        flavor: &Part,
        instance: &Description,
        begins: bool,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        let known = self.able(&flavor.plugin, interface::FLAVOR, interface::MAINTENANCE).await?;
        let _turn = known.pace.turn().await;
        let plugin = self.flavor(&known, flavor, Purpose::acting(group_of(instance))).await;
        let properties = &self.properties(flavor)?;
        lease.held().await;
        match begins {
            true => plugin.enter_maintenance(properties, instance).await,
            false => plugin.leave_maintenance(properties, instance).await,
        }
    }

    /// The same, but succeeds if the flavor cannot do it. A `combo` declares the extension even if none of its children has it.
    pub(super) async fn maintain_if_able(
        &self,
        flavor: &Part,
        instance: &Description,
        begins: bool,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        match self.maintain(flavor, instance, begins, lease).await {
            Err(error) if error.class == Class::InvalidSpec => Ok(()),
            other => other,
        }
    }

    /// Its agent and its flavor bring it to the template, and it gets the fingerprint as its tag.
    pub(super) async fn update(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        let (flavor, part) = (&known.template.flavor, &known.template.instance);
        self.await_agent(known, instance).await?;
        let plugin = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        {
            let _turn = plugin.pace.turn().await;
            let flavors = self.flavor(&plugin, flavor, Purpose::acting(group_of(instance))).await;
            lease.held().await;
            flavors.update(&self.properties(flavor)?, instance).await?;
        }
        // By it the instance is known again when nothing else of the group is.
        let labels = Tags::from([(tags::CONFIG_HASH.to_owned(), known.hash.clone())]);
        let instances = self.plugin(&part.plugin, interface::INSTANCE).await?;
        let _turn = instances.pace.turn().await;
        let call = Call { epoch: Some(lease.epoch()), ..Call::default() };
        let plugin = instances.client.instances(part.plugin.subtype());
        if let Err(error) = plugin.label(&instance.id, &labels, &call).await {
            // Some plugins have no labels. The roster knows the template all the same.
            let error = self.redact_error(error);
            tracing::warn!(
                instance = %instance.id, %error,
                "cannot update the template hash tag of an instance that was updated in place"
            );
        }
        Ok(())
    }
}
