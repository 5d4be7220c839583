//! What a provider shows that should not exist.

use std::fmt;

use crate::ids::{InstanceId, IntentId, LogicalId, PluginName};
use crate::problem::counted;

/// Something at the provider that this cluster cannot have done. Nothing is destroyed because of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Anomaly {
    /// An instance is tagged with this cluster's ID (`infrakit.owner`), but its tag `infrakit.intent` does
    /// not identify a create request that this cluster made. Stop any copy of the cluster, or correct the
    /// tags `infrakit.owner` and `infrakit.intent`.
    UnknownIntent { instance: InstanceId, token: String },
    /// Two instances have the same value in the tag `infrakit.intent`, which identifies a single create
    /// request. Two clusters may be running with the same ID. Stop the other cluster, and destroy the
    /// instance that is not a member.
    SharedToken { intent: IntentId, instances: [InstanceId; 2] },
    /// Two instances have the same fixed identity from `Allocation.LogicalIDs`. Either a lost instance came
    /// back, or the record of an instance was lost in a cluster recovery. Check which one is in use, and
    /// destroy the other with `infrakit instance destroy`.
    SecondOfName { instance: InstanceId, name: String },
    /// The instance plugin reports members that lack the tag `infrakit.group`, by which the managers find a
    /// group's instances. No new instances are created until the tags are back, so check the provider's tags.
    TagsLost { plugin: PluginName, members: usize },
    /// The instance plugin reports an instance with a logical ID (a fixed identity from
    /// `Allocation.LogicalIDs`) that differs from the ID in the instance's tags. The managers use the ID in
    /// the tags. Correct what the instance plugin or the flavor plugin reports.
    OtherName { plugin: PluginName, members: usize, instance: InstanceId, listed: LogicalId },
}

impl Anomaly {
    /// The code of the reason, for scripts.
    pub fn reason(&self) -> &'static str {
        match self {
            Anomaly::UnknownIntent { .. } => "UnknownIntent",
            Anomaly::SharedToken { .. } => "SharedToken",
            Anomaly::SecondOfName { .. } => "SecondOfName",
            Anomaly::TagsLost { .. } => "TagsLost",
            Anomaly::OtherName { .. } => "OtherName",
        }
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Anomaly::UnknownIntent { instance, token } => {
                let token = if token.is_empty() {
                    "no infrakit.intent tag (the ID of the plugin call that created it)".to_owned()
                } else {
                    format!("is tagged with the plugin call ID {token}, which this cluster never issued")
                };
                write!(
                    f,
                    "Instance {instance} has this cluster's ID but {token}. A copy of this cluster may be \
                     running (for example, one restored from an old disk), or the tags were set manually. \
                     Nothing is destroyed because of this. Stop the other cluster's managers, or correct \
                     the tags infrakit.owner and infrakit.intent."
                )
            }
            Anomaly::SharedToken { intent, instances: [one, other] } => write!(
                f,
                "Instances {one} and {other} are both tagged with the plugin call ID {intent}, which \
                 was used only once. Two clusters may be running with the same ID. Nothing is destroyed \
                 because of this. Stop the other cluster's managers, and destroy the instance that is not a \
                 member."
            ),
            Anomaly::TagsLost { plugin, members } => write!(
                f,
                "Plugin `{plugin}` lists {} without the group tag. Untagged members are not destroyed or \
                 replaced. No new instances are created until the tags are back.",
                counted(*members, "member")
            ),
            Anomaly::OtherName { plugin, members, instance, listed } => {
                let more = match members {
                    0 | 1 => String::new(),
                    _ => format!(" (and {} with the same problem)", counted(members - 1, "more member")),
                };
                write!(
                    f,
                    "Plugin `{plugin}` lists {instance} under the logical ID {listed}{more}, but the tags \
                     name a different logical ID. The tags take precedence, and nothing is destroyed or \
                     created because of this. Correct the logical ID that the plugin or the flavor \
                     reports."
                )
            }
            Anomaly::SecondOfName { instance, name } => write!(
                f,
                "Instance {instance} has the same logical ID, {name}, as a current member. It was lost \
                 and came back, or its record was lost in a cluster recovery. Nothing is destroyed \
                 because of this. Check which of the two is in use, and destroy the other with `infrakit \
                 instance destroy`."
            ),
        }
    }
}
