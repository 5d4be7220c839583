//! Keeps the leader from acting through a plugin that does not have its cluster's current `Provider.Hosts`.
//!
//! The agent delivers the list a moment after the log has it, or later if the agent is broken. Meanwhile, the plugin would take a host
//! that was removed, and would not list the member on a host that was added.

use api::last_backup::cluster_in;
use cluster_expand::plugin::secret_name;
use model::secret::SecretName;
use model::{PluginName, State};
use spi::{Class, Error, Hello};

use super::Plugins;

fn current_hosts<'a>(state: &'a State, plugin: &PluginName) -> Option<&'a [u8]> {
    let secret = state.secrets.get(&SecretName::new(secret_name("file", "hosts")))?;
    let (_, cluster) = cluster_in(state)?;
    (cluster.provider.plugin.lookup() == plugin.lookup()).then(|| secret.value.expose())
}

impl Plugins {
    pub(super) fn check_hosts(&self, plugin: &PluginName, hello: &Hello) -> Result<(), Error> {
        let state = self.state();
        // The temporary manager of a creation or a restore has the hosts of the operator's file.
        let is_hosted =
            self.agents.leader().and_then(|it| state.managers.get(&it)?.instance.as_ref()).is_some();
        if is_hosted && current_hosts(&state, plugin).is_some_and(|file| hello.has_other_hosts(file)) {
            let why = "it does not have the current Provider.Hosts yet; if that lasts, check the service infrakit-agent beside the leader";
            return Err(Error::new(Class::Unavailable, why));
        }
        Ok(())
    }
}
