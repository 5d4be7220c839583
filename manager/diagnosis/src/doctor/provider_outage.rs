//! When a `cluster`'s provider cannot be listed, every group, resource and manager reports the same cause.

use api::proto::{self as pb, Finding};

use super::finding::bad;

const WAIT_REASON: &str = "PluginUnreachable";

pub(super) struct ProviderOutage {
    cluster: String,
    /// Without a subtype.
    pub(super) plugin: String,
    message: String,
}

fn without_subtype(plugin: &str) -> &str {
    plugin.split('/').next().unwrap_or_default()
}

/// The group's wait for its instance plugin.
fn wait_of(group: &pb::Group) -> Option<&pb::Wait> {
    group.waits.iter().find(|it| it.reason == WAIT_REASON && it.subject == group.instance_plugin)
}

impl ProviderOutage {
    pub(super) fn find(groups: &[pb::Group], objects: &[pb::Object]) -> Option<Self> {
        let cluster = objects.iter().find_map(|it| it.name.strip_prefix("cluster/"))?;
        let name = format!("{cluster}-{}", model::objects::cluster::CONTROL_PLANE);
        let control_plane = groups.iter().find(|it| it.id == name)?;
        Some(Self {
            cluster: cluster.to_owned(),
            plugin: without_subtype(&control_plane.instance_plugin).to_owned(),
            message: wait_of(control_plane)?.message.clone(),
        })
    }

    pub(super) fn explains_group(&self, group: &pb::Group) -> bool {
        without_subtype(&group.instance_plugin) == self.plugin && wait_of(group).is_some()
    }

    /// Whether the object is stalled because its groups are.
    pub(super) fn explains_object(&self, object: &pb::Object) -> bool {
        object
            .name
            .split_once('/')
            .is_some_and(|(kind, name)| ["cluster", "resource"].contains(&kind) && name == self.cluster)
    }

    pub(super) fn finding(&self) -> Finding {
        bad(
            format!(
                "cluster `{}` cannot use its provider, so no machine is healed or created: {}",
                self.cluster, self.message
            ),
            "if the credentials were revoked or have changed, set the new ones in your shell, and run `infrakit cluster \
             update-credentials FILE`; otherwise check the provider's status, and the managers' connection to it",
        )
    }
}
