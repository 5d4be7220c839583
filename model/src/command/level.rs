//! The feature level that each change needs.

use super::{Change, Declaration, Order, Origin, Verb};
use crate::access::LoginRules;
use crate::objects::cluster::{Cluster, is_cluster};

impl Change {
    /// The lowest feature level that supports this change. A manager with a lower one would stop at such a log
    /// entry, so none is written while the cluster has such a manager.
    pub fn level(&self) -> u32 {
        match self {
            Change::ReportVolumes(_) | Change::ForgetVolumes(_) | Change::AllowDataLoss { .. } => 5,
            Change::WithSecrets { .. } | Change::Disclose { .. } | Change::RotateBackupKey { .. } => 5,
            Change::CreateToken(new) if new.login_rules.owner.is_some() => 5,
            Change::Member(it) if it.order == Order::Reboot => 5,
            Change::DeclareObjects { groups, .. } if groups.iter().any(|it| it.level() == 5) => 5,
            Change::DeclareObjects { objects, .. } if objects.iter().any(|it| !it.confirmed.is_empty()) => 5,
            // An older manager would boot a hardened machine without its firewall, and cannot read the newer fields.
            Change::DeclareObjects { objects, .. }
                if objects
                    .iter()
                    .filter(|it| is_cluster(&it.spec.key))
                    .map(|it| it.spec.read(Cluster::read))
                    .any(|it| it.is_hardened() || it.has_fields_of_level_5()) =>
            {
                5
            }
            Change::Object { key, verb: Verb::Pause | Verb::Resume } if key.as_group().is_none() => 4,
            Change::SetProtection { .. } | Change::DecideRollout { .. } => 4,
            Change::Object { key, verb } => key.as_group().map_or(3, |_| verb.level()),
            Change::IfVersion { changes, .. } => changes.iter().map(Change::level).fold(4, u32::max),
            Change::AddDataType { .. } | Change::Boot { .. } => 4,
            Change::ReportObject(it) if it.changes.needs_level_4() => 4,
            Change::Member(it) if it.order == Order::ConfirmLoss => 4,
            Change::DeclareObjects { objects, groups, renames, .. }
                if objects
                    .iter()
                    .any(|it| it.repair || !it.imports.is_empty() || !it.lost_parts.is_empty())
                    || groups.iter().any(|it| it.level() == 4)
                    || !renames.is_empty() =>
            {
                4
            }
            Change::DeclareObjects { objects, .. } if objects.iter().any(|it| is_cluster(&it.spec.key)) => 4,
            Change::DeleteObjects { keys, .. } if keys.iter().any(is_cluster) => 4,
            Change::DeclareObjects { prune: Some(_), .. } | Change::FinishPrune { .. } => 4,
            Change::DeclareObjects { .. } | Change::DeleteObjects { .. } | Change::ReportObject(_) => 3,
            Change::Report(report) => report.level(),
            Change::Declare { items } => items.iter().map(Declaration::level).max().unwrap_or(0),
            Change::Resize { .. } | Change::UseBackupKey { .. } => 3,
            Change::SetSecret { .. } | Change::RemoveSecret { .. } => 1,
            Change::Member(it) if it.order == Order::Interrupt => 3,
            Change::Strays(_)
            | Change::Member(_)
            | Change::Lead { .. }
            | Change::Duplicate { .. }
            | Change::RemoveVariable { .. }
            | Change::ChangeVariables { .. }
            | Change::Terraform { .. } => 2,
            Change::CreateToken(new) if new.login_rules != LoginRules::default() => 3,
            Change::CreateToken(new) if new.seat.is_some() => 2,
            Change::Bootstrap { .. }
            | Change::Join { .. }
            | Change::SetVariable { .. }
            | Change::Settle(_)
            | Change::SetMemberRole { .. }
            | Change::CreateToken(_)
            | Change::RevokeToken { .. }
            | Change::Login { .. }
            | Change::Rotate { .. }
            | Change::StepRotation { .. } => 0,
        }
    }
}

impl Verb {
    /// As [`Change::level`].
    fn level(self) -> u32 {
        match self {
            Verb::Accept(_) | Verb::Release | Verb::Destroy => 0,
            Verb::Pause | Verb::Resume | Verb::Rollout(_) => 2,
        }
    }
}

impl Declaration {
    fn level(&self) -> u32 {
        match self.origin == Origin::default() {
            _ if self.spec.level() == 5 => 5,
            _ if self.ignores_windows || self.allow_data_loss || !self.imports.is_empty() => 4,
            true => self.spec.level(),
            false => 3,
        }
    }
}
