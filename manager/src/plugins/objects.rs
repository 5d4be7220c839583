//! The plugin calls of the controllers of objects.

use std::sync::Arc;

use model::tags::Tags;
use model::{InstanceRef, Part, PluginName};
use spi::{Balancers, Call, Class, Error, Instances, Route, interface};

use super::Plugins;
use crate::lease::Lease;

impl Plugins {
    pub(super) async fn find_balancer(&self, name: &PluginName) -> Result<Arc<dyn Balancers>, Error> {
        let is_native = |hello: &spi::Hello| hello.serves(interface::BALANCER, "");
        let fits = |hello: &spi::Hello| is_native(hello) || hello.serves(interface::L4, name.subtype());
        let known = self.known().get(name.lookup()).filter(|it| fits(&it.hello)).cloned();
        let session = match known {
            Some(session) => session,
            None => self
                .greet(name, &Call::default())
                .await
                .map_err(|it| Error::new(Class::Unavailable, it.message))?,
        };
        if is_native(&session.hello) {
            Ok(Arc::new(session.client.balancers()))
        } else if fits(&session.hello) {
            Ok(Arc::new(spi::from_l4(session.client.load_balancer(name.subtype()))))
        } else {
            Err(Error::new(Class::Unavailable, session.hello.lacks(interface::L4, name.subtype())))
        }
    }

    pub(super) async fn source_routes(&self, source: &Part) -> Result<Vec<Route>, Error> {
        let session = self.plugin(&source.plugin, interface::ROUTE_SOURCE).await?;
        session.client.source_routes(&self.properties(source)?).await
    }

    pub(super) async fn set_tags(
        &self,
        instance: &InstanceRef,
        tags: &Tags,
        lease: &Lease,
    ) -> Result<(), Error> {
        let session = self.plugin(&instance.plugin, interface::INSTANCE).await?;
        let _turn = session.pace.turn().await;
        lease.held().await;
        let call = Call { epoch: Some(lease.epoch()), ..Call::default() };
        session.client.instances(instance.plugin.subtype()).label(&instance.id, tags, &call).await
    }

    pub(super) async fn remove_instance(&self, instance: &InstanceRef, lease: &Lease) -> Result<(), Error> {
        let session = self.plugin(&instance.plugin, interface::INSTANCE).await?;
        let _turn = session.pace.turn().await;
        lease.held().await;
        let call = Call { epoch: Some(lease.epoch()), ..Call::default() };
        let reason = model::intent::Reason::Terminate.as_str();
        session.client.instances(instance.plugin.subtype()).destroy(&instance.id, reason, &call).await
    }
}
