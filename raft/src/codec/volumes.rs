//! The volumes of instances, to protobuf and back.

use model::volumes::{Consent, GroupVolumes, Holding, SetAside, VolumeRef, VolumeReport, Volumes};
use model::{Generation, InstanceRef, Revision};

use super::Corrupt;
use super::objects::{from_member, member};
use super::report::{from_slot, slot};
use crate::proto as pb;

fn from_instance(it: Option<pb::HeldMember>) -> Result<InstanceRef, Corrupt> {
    it.map(from_member).ok_or_else(|| Corrupt::missing("instance"))
}

fn holding(instance: &InstanceRef, it: &Holding) -> pb::Holding {
    let volume =
        |(name, users): (&String, &Vec<String>)| pb::Volume { name: name.clone(), users: users.clone() };
    pb::Holding {
        instance: Some(member(instance)),
        volumes: it.volumes.iter().map(volume).collect(),
        survives_destroy: it.survives_destroy,
    }
}

fn from_holding(it: pb::Holding) -> Result<(InstanceRef, Holding), Corrupt> {
    let volumes = it.volumes.into_iter().map(|it| (it.name, it.users)).collect();
    Ok((from_instance(it.instance)?, Holding { volumes, survives_destroy: it.survives_destroy }))
}

fn reference(it: &VolumeRef) -> pb::VolumeRef {
    pb::VolumeRef { instance: Some(member(&it.instance)), name: it.name.clone() }
}

pub(super) fn references(all: &[VolumeRef]) -> Vec<pb::VolumeRef> {
    all.iter().map(reference).collect()
}

pub(super) fn from_references(all: Vec<pb::VolumeRef>) -> Result<Vec<VolumeRef>, Corrupt> {
    all.into_iter().map(|it| Ok(VolumeRef { instance: from_instance(it.instance)?, name: it.name })).collect()
}

pub(super) fn reports(it: &GroupVolumes) -> pb::ReportVolumes {
    let report = |it: &VolumeReport| pb::VolumeReport {
        holding: Some(holding(&it.instance, &it.holding)),
        released: it.released.iter().cloned().collect(),
        in_maintenance: it.in_maintenance,
    };
    pb::ReportVolumes {
        group: it.group.to_string(),
        reporting: it.reporting.iter().map(|it| it.0).collect(),
        reports: it.reports.iter().map(report).collect(),
    }
}

pub(super) fn from_reports(it: pb::ReportVolumes) -> Result<GroupVolumes, Corrupt> {
    let report = |it: pb::VolumeReport| {
        let (instance, holding) = from_holding(it.holding.ok_or_else(|| Corrupt::missing("holding"))?)?;
        let released = it.released.into_iter().collect();
        Ok(VolumeReport { instance, holding, released, in_maintenance: it.in_maintenance })
    };
    Ok(GroupVolumes {
        group: it.group.into(),
        reporting: it.reporting.into_iter().map(Revision).collect(),
        reports: it.reports.into_iter().map(report).collect::<Result<_, Corrupt>>()?,
    })
}

/// None without any record, as below feature level 5.
pub(super) fn state(it: &Volumes) -> Option<pb::Volumes> {
    let consent = |(instance, it): (&InstanceRef, &Consent)| pb::Consent {
        instance: Some(member(instance)),
        volumes: it.volumes.iter().cloned().collect(),
        rollout_to: it.rollout_to.map(|it| it.0),
    };
    let set_aside = |(instance, it): (&InstanceRef, &SetAside)| pb::SetAside {
        instance: Some(member(instance)),
        slot: Some(slot(&it.slot)),
        generation: it.generation.0,
        template: it.template.0,
        may_return: it.may_return,
    };
    (*it != Volumes::default()).then(|| pb::Volumes {
        reporting: it.reporting.iter().map(|it| it.0).collect(),
        holders: it.holders.iter().map(|(instance, it)| holding(instance, it)).collect(),
        presumed: it.presumed.iter().map(member).collect(),
        expendable: it.expendable.iter().map(consent).collect(),
        set_aside: it.set_aside.iter().map(set_aside).collect(),
    })
}

pub(super) fn from_state(read: Option<pb::Volumes>) -> Result<Volumes, Corrupt> {
    let read = read.unwrap_or_default();
    let set_aside = |it: pb::SetAside| {
        let former = SetAside {
            slot: from_slot(it.slot)?,
            generation: Generation(it.generation),
            template: Revision(it.template),
            may_return: it.may_return,
        };
        Ok((from_instance(it.instance)?, former))
    };
    let consent = |it: pb::Consent| {
        let consent =
            Consent { volumes: it.volumes.into_iter().collect(), rollout_to: it.rollout_to.map(Revision) };
        Ok((from_instance(it.instance)?, consent))
    };
    Ok(Volumes {
        reporting: read.reporting.into_iter().map(Revision).collect(),
        holders: read.holders.into_iter().map(from_holding).collect::<Result<_, _>>()?,
        presumed: read.presumed.into_iter().map(from_member).collect(),
        expendable: read.expendable.into_iter().map(consent).collect::<Result<_, Corrupt>>()?,
        set_aside: read.set_aside.into_iter().map(set_aside).collect::<Result<_, Corrupt>>()?,
    })
}
