//! Reports and what they are made of, to protobuf and back: as facts, and as they were until feature level 2.

use model::intent::Reason;
use model::report::Finding;
use model::report::{Adoption, Claim, Creation, Fact, Report};
use model::{
    Generation, InstanceId, InstanceRef, IntentId, LogIndex, ObjectKey, Outcome, Revision, Slot, Term,
    Timestamp,
};

use super::Corrupt;
use super::spec::{from_key, key};
use crate::proto as pb;

pub(super) fn slot(slot: &Slot) -> pb::Slot {
    pb::Slot {
        slot: Some(match slot {
            Slot::Ordinal(n) => pb::slot::Slot::Ordinal(*n),
            Slot::Logical(id) => pb::slot::Slot::Logical(id.to_string()),
        }),
    }
}

pub(super) fn from_slot(slot: Option<pb::Slot>) -> Result<Slot, Corrupt> {
    Ok(match slot.and_then(|slot| slot.slot).ok_or_else(|| Corrupt::missing("slot"))? {
        pb::slot::Slot::Ordinal(n) => Slot::Ordinal(n),
        pb::slot::Slot::Logical(id) => Slot::Logical(id.into()),
    })
}

pub(super) fn intent_id(id: IntentId) -> pb::IntentId {
    pb::IntentId { index: id.index.0, offset: id.offset }
}

pub(super) fn from_intent_id(id: Option<pb::IntentId>) -> Result<IntentId, Corrupt> {
    let id = id.ok_or_else(|| Corrupt::missing("intent"))?;
    Ok(IntentId { index: LogIndex(id.index), offset: id.offset })
}

fn outcome(id: IntentId, outcome: &Outcome) -> pb::OutcomeOf {
    pb::OutcomeOf {
        intent: Some(intent_id(id)),
        outcome: Some(match outcome {
            Outcome::Done(instance) => pb::outcome_of::Outcome::Done(instance.to_string()),
            Outcome::Refused { message, retryable } => pb::outcome_of::Outcome::Refused(pb::Refused {
                message: message.clone(),
                retryable: *retryable,
            }),
            Outcome::Unsure { message } => pb::outcome_of::Outcome::Unsure(message.clone()),
        }),
    }
}

fn from_outcome(read: pb::OutcomeOf) -> Result<Fact, Corrupt> {
    let outcome = match read.outcome.ok_or_else(|| Corrupt::missing("outcome"))? {
        pb::outcome_of::Outcome::Done(instance) => Outcome::Done(instance.into()),
        pb::outcome_of::Outcome::Refused(it) => {
            Outcome::Refused { message: it.message, retryable: it.retryable }
        }
        pb::outcome_of::Outcome::Unsure(message) => Outcome::Unsure { message },
    };
    Ok(Fact::Outcome(from_intent_id(read.intent)?, outcome))
}

fn verdict(at: &Slot, who: &InstanceRef) -> pb::Verdict {
    pb::Verdict { slot: Some(slot(at)), instance: who.id.to_string(), plugin: who.plugin.to_string() }
}

/// As programs until feature level 2 read it, which tell instances by their ids alone.
fn old_verdict(at: &Slot, who: &InstanceRef) -> pb::Verdict {
    verdict(at, &InstanceRef::of_any_plugin(&who.id))
}

fn from_verdict(it: pb::Verdict) -> Result<(Slot, InstanceRef), Corrupt> {
    Ok((from_slot(it.slot)?, InstanceRef { id: it.instance.into(), plugin: it.plugin.into() }))
}

fn adoption(it: &Adoption) -> pb::Adoption {
    pb::Adoption { slot: Some(slot(&it.slot)), instance: it.instance.to_string(), template: it.template.0 }
}

fn from_adoption(it: pb::Adoption) -> Result<Fact, Corrupt> {
    Ok(Fact::Adopted(Adoption {
        slot: from_slot(it.slot)?,
        instance: it.instance.into(),
        template: Revision(it.template),
    }))
}

fn claim(claim: &Claim) -> pb::Claim {
    let Creation { stable, detour } = match claim {
        Claim::Provision { creation, .. } | Claim::Replace { creation, .. } => *creation,
        Claim::Destroy { .. } | Claim::Label { .. } => Creation::default(),
    };
    pb::Claim {
        stable,
        detour,
        claim: Some(match claim {
            Claim::Provision { slot: at, .. } => pb::claim::Claim::Provision(slot(at)),
            Claim::Replace { slot: at, .. } => pb::claim::Claim::Replace(slot(at)),
            Claim::Destroy { instance, slot, template, reason } => {
                pb::claim::Claim::Destroy(destruction(instance, slot.as_ref(), *template, *reason))
            }
            Claim::Label { instance } => pb::claim::Claim::Label(instance.to_string()),
        }),
    }
}

fn from_claim(read: pb::Claim) -> Result<Claim, Corrupt> {
    let creation = Creation { stable: read.stable, detour: read.detour };
    Ok(match read.claim.ok_or_else(|| Corrupt::missing("claim"))? {
        pb::claim::Claim::Provision(slot) => Claim::Provision { slot: from_slot(Some(slot))?, creation },
        pb::claim::Claim::Replace(slot) => Claim::Replace { slot: from_slot(Some(slot))?, creation },
        pb::claim::Claim::Destroy(it) => {
            let (instance, slot, template, reason) = from_destruction(it)?;
            Claim::Destroy { instance, slot, template, reason }
        }
        pb::claim::Claim::Label(instance) => Claim::Label { instance: instance.into() },
    })
}

fn fact(fact: &Fact) -> pb::Fact {
    use pb::fact::Fact as Wire;
    pb::Fact {
        fact: Some(match fact {
            Fact::Outcome(id, it) => Wire::Outcome(outcome(*id, it)),
            Fact::NotDrained { instance, message } => Wire::NotDrained(remark(instance, message)),
            Fact::Failed { instance, message } => Wire::Failed(remark(instance, message)),
            Fact::Started { instance } => Wire::Started(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Restarted { instance } => Wire::Restarted(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::DrainingForRestart { instance } => Wire::DrainingForRestart(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Abandoned { instance } => Wire::Abandoned(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Drained { instance } => Wire::Drained(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Returned { instance } => Wire::Returned(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Activated { instance } => Wire::Activated(pb::Started {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
            }),
            Fact::Updating { slot, instance } => Wire::Updating(verdict(slot, instance)),
            Fact::DrainingForUpdate { slot, instance } => Wire::DrainingForUpdate(verdict(slot, instance)),
            Fact::UpdateUndone { instance, message } => Wire::UpdateUndone(remark(instance, message)),
            Fact::Updated { instance, template } => Wire::Updated(pb::Updated {
                instance: instance.id.to_string(),
                plugin: instance.plugin.to_string(),
                template: template.0,
            }),
            Fact::Gone { slot, instance } => Wire::Gone(verdict(slot, instance)),
            Fact::Ready { slot, instance } => Wire::Ready(verdict(slot, instance)),
            Fact::Unhealthy { slot: at, instance, since } => Wire::Unhealthy(pb::Unhealthy {
                slot: Some(slot(at)),
                instance: instance.id.to_string(),
                since: since.0,
                plugin: instance.plugin.to_string(),
            }),
            Fact::Adopted(it) => Wire::Adopted(adoption(it)),
            Fact::AllReplaced(at) => Wire::AllReplaced(at.0),
            Fact::Rollout { to, finding } => Wire::Rollout(rollout(*to, finding)),
            Fact::MembersKnown => Wire::MembersKnown(pb::Blank {}),
            Fact::OutOfSight => Wire::OutOfSight(pb::Blank {}),
            Fact::StopFirst(stop_first) => Wire::StopFirst(*stop_first),
            Fact::Unreachable(members) => Wire::Unreachable(*members),
            Fact::Emptied => Wire::Emptied(pb::Blank {}),
        }),
    }
}

fn from_fact(read: pb::Fact) -> Result<Fact, Corrupt> {
    use pb::fact::Fact as Wire;
    let unknown = || {
        Corrupt(
            "the Raft log contains a report on a group that this version does not support; upgrade infrakit"
                .into(),
        )
    };
    Ok(match read.fact.ok_or_else(unknown)? {
        Wire::Outcome(it) => from_outcome(it)?,
        Wire::Failed(it) => Fact::Failed {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            message: it.message,
        },
        Wire::NotDrained(it) => Fact::NotDrained {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            message: it.message,
        },
        Wire::Started(it) => {
            Fact::Started { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::Restarted(it) => {
            Fact::Restarted { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::DrainingForRestart(it) => Fact::DrainingForRestart {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
        },
        Wire::Abandoned(it) => {
            Fact::Abandoned { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::Drained(it) => {
            Fact::Drained { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::Returned(it) => {
            Fact::Returned { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::Activated(it) => {
            Fact::Activated { instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() } }
        }
        Wire::Updating(it) => from_verdict(it).map(|(slot, instance)| Fact::Updating { slot, instance })?,
        Wire::DrainingForUpdate(it) => {
            from_verdict(it).map(|(slot, instance)| Fact::DrainingForUpdate { slot, instance })?
        }
        Wire::UpdateUndone(it) => Fact::UpdateUndone {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            message: it.message,
        },
        Wire::Updated(it) => Fact::Updated {
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            template: Revision(it.template),
        },
        Wire::Gone(it) => from_verdict(it).map(|(slot, instance)| Fact::Gone { slot, instance })?,
        Wire::Ready(it) => from_verdict(it).map(|(slot, instance)| Fact::Ready { slot, instance })?,
        Wire::Unhealthy(it) => Fact::Unhealthy {
            slot: from_slot(it.slot)?,
            instance: InstanceRef { id: it.instance.into(), plugin: it.plugin.into() },
            since: Timestamp(it.since),
        },
        Wire::Adopted(it) => from_adoption(it)?,
        Wire::Rollout(it) => from_rollout(it)?,
        Wire::MembersKnown(_) => Fact::MembersKnown,
        Wire::OutOfSight(_) => Fact::OutOfSight,
        Wire::AllReplaced(at) => Fact::AllReplaced(Revision(at)),
        Wire::StopFirst(stop_first) => Fact::StopFirst(stop_first),
        Wire::Unreachable(members) => Fact::Unreachable(members),
        Wire::Emptied(_) => Fact::Emptied,
    })
}

fn remark(instance: &InstanceRef, message: &str) -> pb::Remark {
    let (instance, plugin) = (instance.id.to_string(), instance.plugin.to_string());
    pb::Remark { instance, plugin, message: message.to_owned() }
}

fn rollout(to: Revision, finding: &Finding) -> pb::RolloutFinding {
    use pb::rollout_finding::Finding as Wire;
    let written = match finding {
        Finding::Failed { slot, generation: of, .. } => Wire::Failed(generation(slot, *of)),
        Finding::NoProgress { .. } => Wire::NoProgress(pb::Blank {}),
        Finding::CreationsFailed { failures, .. } => Wire::CreationsFailed(*failures),
        Finding::TemplateProven => Wire::TemplateProven(pb::Blank {}),
        Finding::CanariesHealthy => Wire::CanariesHealthy(pb::Blank {}),
        Finding::CanariesProven => Wire::CanariesProven(pb::Blank {}),
        Finding::OnlyStayingLeft => Wire::OnlyStayingLeft(pb::Blank {}),
        Finding::MoreToReplace => Wire::MoreToReplace(pb::Blank {}),
    };
    let message = match finding {
        Finding::Failed { message, .. }
        | Finding::NoProgress { message }
        | Finding::CreationsFailed { message, .. } => message.clone(),
        Finding::TemplateProven
        | Finding::CanariesHealthy
        | Finding::CanariesProven
        | Finding::OnlyStayingLeft
        | Finding::MoreToReplace => String::new(),
    };
    pb::RolloutFinding { to: to.0, finding: Some(written), message }
}

fn from_rollout(read: pb::RolloutFinding) -> Result<Fact, Corrupt> {
    use pb::rollout_finding::Finding as Wire;
    let finding = match read.finding.ok_or_else(|| Corrupt::missing("finding"))? {
        Wire::Failed(it) => {
            let (slot, generation) = from_generation(it)?;
            Finding::Failed { slot, generation, message: read.message }
        }
        Wire::NoProgress(_) => Finding::NoProgress { message: read.message },
        Wire::CreationsFailed(failures) => Finding::CreationsFailed { failures, message: read.message },
        Wire::TemplateProven(_) => Finding::TemplateProven,
        Wire::CanariesHealthy(_) => Finding::CanariesHealthy,
        Wire::CanariesProven(_) => Finding::CanariesProven,
        Wire::OnlyStayingLeft(_) => Finding::OnlyStayingLeft,
        Wire::MoreToReplace(_) => Finding::MoreToReplace,
    };
    Ok(Fact::Rollout { to: Revision(read.to), finding })
}

pub(super) fn generation(of: &Slot, generation: Generation) -> pb::Generation {
    pb::Generation { slot: Some(slot(of)), generation: generation.0 }
}

pub(super) fn from_generation(read: pb::Generation) -> Result<(Slot, Generation), Corrupt> {
    Ok((from_slot(read.slot)?, Generation(read.generation)))
}

pub(super) fn report(report: &Report) -> pb::Report {
    pb::Report {
        key: Some(key(&report.key)),
        term: report.term.0,
        revision: report.revision.0,
        size: report.size,
        facts: report.facts.iter().map(fact).collect(),
        claims: report.claims.iter().map(claim).collect(),
        repeats: report.repeats.iter().copied().map(intent_id).collect(),
    }
}

pub(super) fn from_report(read: pb::Report) -> Result<Report, Corrupt> {
    Ok(Report {
        key: from_key(read.key)?,
        term: Term(read.term),
        revision: Revision(read.revision),
        size: read.size,
        facts: read.facts.into_iter().map(from_fact).collect::<Result<_, _>>()?,
        claims: read.claims.into_iter().map(from_claim).collect::<Result<_, _>>()?,
        repeats: read.repeats.into_iter().map(|id| from_intent_id(Some(id))).collect::<Result<_, _>>()?,
    })
}

/// As programs until feature level 2 read it. What they do not know is not planned before all know it
/// (`Report::level`).
pub(super) fn round(report: &Report) -> pb::Round {
    let mut round = pb::Round {
        group: report.key.name.to_string(),
        term: report.term.0,
        revision: report.revision.0,
        claims: report.claims.iter().map(claim).collect(),
        repeats: report.repeats.iter().copied().map(intent_id).collect(),
        ..pb::Round::default()
    };
    for fact in &report.facts {
        match fact {
            Fact::Outcome(id, it) => round.outcomes.push(outcome(*id, it)),
            Fact::Gone { slot, instance } => round.gone.push(old_verdict(slot, instance)),
            Fact::Ready { slot, instance } => round.ready.push(old_verdict(slot, instance)),
            Fact::Adopted(it) => round.adopt.push(adoption(it)),
            Fact::AllReplaced(at) => round.replaced = Some(at.0),
            Fact::Emptied => round.finished = true,
            Fact::Unhealthy { .. }
            | Fact::NotDrained { .. }
            | Fact::Failed { .. }
            | Fact::Started { .. }
            | Fact::Restarted { .. }
            | Fact::DrainingForRestart { .. }
            | Fact::Abandoned { .. }
            | Fact::Drained { .. }
            | Fact::Activated { .. }
            | Fact::Returned { .. }
            | Fact::Updating { .. }
            | Fact::DrainingForUpdate { .. }
            | Fact::UpdateUndone { .. }
            | Fact::Updated { .. }
            | Fact::Rollout { .. }
            | Fact::MembersKnown
            | Fact::StopFirst(_)
            | Fact::Unreachable(_)
            | Fact::OutOfSight => {
                debug_assert!(false, "it needs level 2 or higher")
            }
        }
    }
    round
}

/// In the order in which those programs apply it.
pub(super) fn from_round(read: pb::Round) -> Result<Report, Corrupt> {
    let mut facts = Vec::new();
    for it in read.outcomes {
        facts.push(from_outcome(it)?);
    }
    for it in read.gone {
        facts.push(from_verdict(it).map(|(slot, instance)| Fact::Gone { slot, instance })?);
    }
    for it in read.ready {
        facts.push(from_verdict(it).map(|(slot, instance)| Fact::Ready { slot, instance })?);
    }
    for it in read.adopt {
        facts.push(from_adoption(it)?);
    }
    facts.extend(read.replaced.map(|at| Fact::AllReplaced(Revision(at))));
    facts.extend(read.finished.then_some(Fact::Emptied));
    Ok(Report {
        key: ObjectKey::group(&read.group.into()),
        term: Term(read.term),
        revision: Revision(read.revision),
        size: None,
        facts,
        claims: read.claims.into_iter().map(from_claim).collect::<Result<_, _>>()?,
        repeats: read.repeats.into_iter().map(|id| from_intent_id(Some(id))).collect::<Result<_, _>>()?,
    })
}

pub(super) fn destruction(
    instance: &InstanceId,
    at: Option<&Slot>,
    template: Revision,
    reason: Reason,
) -> pb::Destruction {
    pb::Destruction {
        instance: instance.to_string(),
        slot: at.map(slot),
        template: template.0,
        reason: match reason {
            Reason::Terminate => pb::Reason::Terminate,
            Reason::RollingUpdate => pb::Reason::RollingUpdate,
            Reason::Remediation => pb::Reason::Remediation,
            Reason::SetAside => pb::Reason::SetAside,
            Reason::Evict => pb::Reason::Evict,
        }
        .into(),
        plugin: String::new(),
    }
}

pub(super) fn from_destruction(
    destruction: pb::Destruction,
) -> Result<(InstanceId, Option<Slot>, Revision, Reason), Corrupt> {
    let reason = match destruction.reason() {
        pb::Reason::Terminate => Reason::Terminate,
        pb::Reason::RollingUpdate => Reason::RollingUpdate,
        pb::Reason::Remediation => Reason::Remediation,
        pb::Reason::SetAside => Reason::SetAside,
        pb::Reason::Evict => Reason::Evict,
    };
    let slot = destruction.slot.map(|slot| from_slot(Some(slot))).transpose()?;
    Ok((destruction.instance.into(), slot, Revision(destruction.template), reason))
}
