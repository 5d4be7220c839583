//! The copy of a `cluster`'s deletion protection at its provider, which `cluster delete` and `cluster restore` read when no manager answers.

use super::State;
use super::group::GroupState;
use crate::ids::{InstanceRef, ObjectKey};
use crate::objects::cluster::{CONTROL_PLANE, is_cluster};

/// The value of [`tags::PROTECTION`](crate::tags::PROTECTION): what protects a machine. This is a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtectionTag {
    /// Nothing. On a control-plane machine, nothing else in the cluster is protected either.
    None,
    /// Only on a control-plane machine: it is not protected itself, but another member, group or object is.
    Other,
    /// `infrakit protect cluster/NAME`.
    Cluster,
    /// `infrakit protect GROUP`.
    Group,
    /// `infrakit instance protect`.
    Instance,
}

impl ProtectionTag {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Other => "other",
            Self::Cluster => "cluster",
            Self::Group => "group",
            Self::Instance => "instance",
        }
    }

    /// A value of a later release counts as protection.
    pub fn parse(text: &str) -> Self {
        let known = [Self::None, Self::Other, Self::Group, Self::Instance];
        known.into_iter().find(|it| it.as_str() == text).unwrap_or(Self::Cluster)
    }
}

/// How the members of one group are tagged.
pub struct GroupProtection<'a> {
    group: &'a GroupState,
    shared: ProtectionTag,
    /// Its machines always have the tag. Other machines need none while they are not protected.
    pub is_control_plane: bool,
}

impl GroupProtection<'_> {
    pub fn tag_of(&self, member: &InstanceRef) -> ProtectionTag {
        if self.group.care.mark(member).protected { ProtectionTag::Instance } else { self.shared }
    }

    /// The tag with which a new member is created.
    pub fn tag_of_new_member(&self) -> Option<ProtectionTag> {
        Some(self.shared).filter(|it| self.is_control_plane || *it != ProtectionTag::None)
    }
}

impl State {
    /// The object that `cluster create` has stored.
    pub fn cluster_key(&self) -> Option<&ObjectKey> {
        self.objects.keys().find(|it| is_cluster(it))
    }

    /// `None` for a group whose instances get no tag. The temporary manager of a restore has an outdated state, and so leaves the
    /// surviving machines alone.
    pub fn protection_of<'a>(&self, group: &'a GroupState) -> Option<GroupProtection<'a>> {
        let id = &group.spec.id;
        if self.owners.contains_key(id) || group.is_paused_for_rebuild() {
            return None;
        }
        let cluster = self.cluster_key()?;
        let key = ObjectKey::group(id);
        let is_control_plane = id.as_str() == format!("{}-{CONTROL_PLANE}", cluster.name);
        let is_pool = self.objects[cluster].spec.relations.uses.iter().any(|it| it.key == key);
        let shared = if is_pool && self.protected.contains(cluster) {
            ProtectionTag::Cluster
        } else if self.protected.contains(&key) {
            ProtectionTag::Group
        } else if is_control_plane && self.protects_anything() {
            ProtectionTag::Other
        } else {
            ProtectionTag::None
        };
        Some(GroupProtection { group, shared, is_control_plane })
    }

    fn protects_anything(&self) -> bool {
        let has_protected_member = |group: &GroupState| group.care.marks.values().any(|it| it.protected);
        !self.protected.is_empty() || self.groups.values().any(|it| has_protected_member(it))
    }
}
