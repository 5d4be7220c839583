//! Converts values of the model to the messages of the public API and back. Messages are validated here.

use model::event::Event;
use model::next::{Acts, Next};
use model::spec::{Canary, Healing, HealthGate, Majors, OnFailure, SpecError, Window, Windows};
use model::state::Lifecycle;
use model::status::{Condition, GroupStatus, SlotStatus};
use model::{
    Allocation, GroupId, GroupSpec, LogicalId, Millis, Opaque, Part, PluginName, RequestId, Revision,
    Template, Updating, Wait,
};

use crate::error::{Code, Error};
use crate::proto as pb;

/// How many strays of a group are named: a plugin may list more than a message can carry.
pub const MOST_STRAYS: usize = 1000;

/// The bytes of a request id.
pub fn request_id_bytes(id: RequestId) -> Vec<u8> {
    id.0.to_be_bytes().to_vec()
}

/// A request id from its bytes; a caller without one gets a new one, and cannot repeat its request.
pub fn request_id(bytes: &[u8]) -> Result<RequestId, Error> {
    if bytes.is_empty() {
        return Ok(RequestId(rand::random()));
    }
    let bytes: [u8; 16] =
        bytes.try_into().map_err(|_| Error::new(Code::Invalid, "the request ID must be 16 bytes long"))?;
    Ok(RequestId(u128::from_be_bytes(bytes)))
}

/// A spec as a message; `revision` is 0 when it is not stored.
pub fn spec(spec: &GroupSpec, revision: Revision) -> pb::Spec {
    let part = |part: &Part, major| pb::Part {
        plugin: part.plugin.at_major(major),
        properties: part.properties.as_json().to_owned(),
    };
    let limits = spec.size_limits;
    let (size, logical_ids) = match &spec.allocation {
        // Without a size, a manager of an earlier release refuses the request. With one, it would resize the group.
        Allocation::Size(_) if limits.keeps_size && revision == Revision(0) => (None, Vec::new()),
        Allocation::Size(size) => (Some(*size), Vec::new()),
        Allocation::LogicalIds(ids) => (None, ids.iter().map(LogicalId::to_string).collect()),
    };
    let (updating_count, updating_duration_ms) = match spec.updating.gate {
        HealthGate::Once => (0, 0),
        HealthGate::Count(count) => (count, 0),
        HealthGate::Duration(span) => (0, span.0),
    };
    pb::Spec {
        id: spec.id.to_string(),
        size,
        min_size: limits.min,
        max_size: limits.max,
        keep_size: limits.keeps_size,
        logical_ids,
        instance: Some(part(&spec.template.instance, spec.majors.instance)),
        flavor: Some(part(&spec.template.flavor, spec.majors.flavor)),
        updating_count,
        updating_duration_ms,
        skip_drain: spec.updating.skip_drain,
        discard_data: spec.discards_data,
        revision: revision.0,
        absent_for_ms: spec.healing.absent_for.map(|it| it.0),
        start_stopped: spec.healing.start,
        boot_deadline_ms: spec.healing.boot_deadline.map(|it| it.0),
        max_surge: spec.updating.max_surge.map(|it| it.to_string()).unwrap_or_default(),
        max_unavailable: spec.updating.max_unavailable.map(|it| it.to_string()).unwrap_or_default(),
        healthy_deadline_ms: spec.updating.healthy_deadline.map(|it| it.0),
        progress_deadline_ms: spec.updating.progress_deadline.map(|it| it.0),
        max_failures: spec.updating.max_failures,
        monitor_ms: spec.updating.monitor.0,
        on_failure: match spec.updating.on_failure {
            OnFailure::Pause => String::new(),
            other => other.as_str().to_owned(),
        },
        canary: spec.updating.canary.map(|it| pb::Canary {
            count: it.count,
            bake_ms: it.bake.0,
            manual: it.manual,
        }),
        unhealthy_for_ms: spec.healing.unhealthy_for.map(|it| it.0),
        replace: spec.healing.replace,
        max_unhealthy: spec.healing.max_unhealthy.map(|it| it.to_string()).unwrap_or_default(),
        check_every_ms: spec.healing.check_every.map(|it| it.0),
        batch_size: spec.updating.batch.map(|it| it.to_string()).unwrap_or_default(),
        windows: spec.updating.windows.iter().map(|it| it.to_string()).collect(),
    }
}

/// Why the spec of a group is refused, with its field.
pub fn refused_spec(group: &str, error: &SpecError) -> Error {
    let field = error.field();
    let field = if field.is_empty() { String::new() } else { format!("{field}: ") };
    Error::new(Code::Invalid, format!("group `{group}`: {field}{error}")).remedy(error.remedy())
}

/// A spec from a message. The command line has checked it as it read the file; for other clients the
/// rules are enforced here.
pub fn spec_from(spec: Option<pb::Spec>) -> Result<GroupSpec, Error> {
    let spec = spec_of_any_size(spec)?;
    check_spec_size(&spec)?;
    Ok(spec)
}

/// Refuses a spec whose properties exceed [`GroupSpec::LARGEST`].
pub fn check_spec_size(spec: &GroupSpec) -> Result<(), Error> {
    let bytes = spec.weight();
    if bytes > GroupSpec::LARGEST {
        return Err(refused_spec(spec.id.as_str(), &SpecError::TooHeavy { bytes }));
    }
    Ok(())
}

/// Like [`spec_from`], for a caller that first rewrites the properties and then calls [`check_spec_size`].
pub fn spec_of_any_size(spec: Option<pb::Spec>) -> Result<GroupSpec, Error> {
    let wrong = |what: String| Error::new(Code::Invalid, what);
    let spec = spec.ok_or_else(|| wrong("the request has no spec".into()))?;
    let id = GroupId::check(&spec.id).map_err(|why| wrong(why.to_string()))?;
    let first = |errors: Vec<SpecError>| refused_spec(&spec.id, &errors[0]);
    let ids = spec.logical_ids.iter().map(LogicalId::new).collect();
    let size = spec.size.filter(|_| !spec.keep_size);
    let (allocation, size_limits) =
        model::spec::check_limited_allocation(size, ids, (spec.min_size, spec.max_size)).map_err(first)?;
    let part = |part: Option<pb::Part>, which: &str| {
        let part = part.ok_or_else(|| wrong(format!("group `{}` has no {which} plugin", spec.id)))?;
        let (plugin, major) = PluginName::with_major(&part.plugin).map_err(|why| wrong(why.to_string()))?;
        let json = if part.properties.is_empty() { "null" } else { &part.properties };
        if serde_json::from_str::<serde::de::IgnoredAny>(json).is_err() {
            let what = format!("the {which} properties are not valid JSON");
            return Err(wrong(format!("group `{}`: {what}", spec.id)));
        }
        Ok((Part { plugin, properties: Opaque::from_json(json) }, major))
    };
    let gate = HealthGate::new(spec.updating_count, Millis(spec.updating_duration_ms))
        .map_err(|error| refused_spec(&spec.id, &error))?;
    let (instance, instance_major) = part(spec.instance.clone(), "instance")?;
    let (flavor, flavor_major) = part(spec.flavor.clone(), "flavor")?;
    let amount = |text: &str, field: &str| match text {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|why| wrong(format!("group `{}`: {field}: {why}", spec.id))),
    };
    let healing = Healing {
        absent_for: spec.absent_for_ms.map(Millis),
        start: spec.start_stopped,
        boot_deadline: spec.boot_deadline_ms.map(Millis),
        unhealthy_for: spec.unhealthy_for_ms.map(Millis),
        replace: spec.replace,
        max_unhealthy: amount(&spec.max_unhealthy, "MaxUnhealthy")?,
        check_every: spec.check_every_ms.map(Millis),
    };
    let healing = healing.checked().map_err(first)?;
    let updating = Updating {
        gate,
        skip_drain: spec.skip_drain,
        max_surge: amount(&spec.max_surge, "MaxSurge")?,
        max_unavailable: amount(&spec.max_unavailable, "MaxUnavailable")?,
        healthy_deadline: spec.healthy_deadline_ms.map(Millis),
        progress_deadline: spec.progress_deadline_ms.map(Millis),
        max_failures: match spec.max_failures {
            Some(share) if share > 1000 => {
                return Err(wrong(format!("group `{}`: MaxFailureRatio: must be at most 1", spec.id)));
            }
            share => share,
        },
        monitor: Millis(spec.monitor_ms),
        on_failure: match spec.on_failure.as_str() {
            "" => OnFailure::default(),
            name => OnFailure::ALL.into_iter().find(|it| it.as_str() == name).ok_or_else(|| {
                wrong(format!(
                    "group `{}`: OnFailure: `{name}` is not one of Pause, Continue or Rollback",
                    spec.id
                ))
            })?,
        },
        canary: spec.canary.map(|it| Canary { count: it.count, bake: Millis(it.bake_ms), manual: it.manual }),
        batch: amount(&spec.batch_size, "BatchSize")?,
        windows: windows(&spec)?,
    };
    let without_properties = |part: &Part| Part { plugin: part.plugin.clone(), properties: Opaque::null() };
    let bare = Template { instance: without_properties(&instance), flavor: without_properties(&flavor) };
    let read = GroupSpec::new(id, allocation, bare, updating, healing).map_err(first)?;
    let template = Template { instance, flavor };
    let majors = Majors { instance: instance_major, flavor: flavor_major };
    Ok(GroupSpec { template, size_limits, majors, discards_data: spec.discard_data, ..read })
}

fn windows(spec: &pb::Spec) -> Result<Windows, Error> {
    let wrong = |what: String| {
        let error = Error::new(Code::Invalid, format!("group `{}`: Windows: {what}", spec.id));
        error.remedy("write each window in UTC, in the form `Mon-Fri 22:00-04:00`; nothing was changed")
    };
    let all = spec.windows.iter().map(|it| it.parse().map_err(wrong)).collect::<Result<Vec<Window>, _>>()?;
    let most = Windows::MOST;
    Windows::new(&all)
        .ok_or_else(|| wrong(format!("{} windows are given, but at most {most} are allowed", all.len())))
}

/// A group's status as a message.
pub fn group(status: &GroupStatus, template: &Template, slots: &[SlotStatus]) -> pb::Group {
    let slot = |slot: &SlotStatus| pb::Slot {
        has_pending_order: false,
        slot: slot.slot.to_string(),
        generation: slot.generation.0,
        instance: slot.instance.as_ref().map(|id| id.to_string()).unwrap_or_default(),
        state: slot.state.as_str().to_owned(),
        template_revision: slot.template.0,
        since_ms: slot.since.map(|at| at.0),
        message: slot.message.clone(),
        incoming: slot.incoming,
        addresses: Vec::new(),
        zone: String::new(),
        host_key: None,
        boot_step: None,
    };
    let next = Next { group: &status.id, plugin: &template.instance.plugin, waits: &status.waits };
    pb::Group {
        id: status.id.to_string(),
        protected: false,
        volumes: Vec::new(),
        revision: status.revision.0,
        committed_at_ms: status.committed_at.0,
        committed_by: status.committed_by.clone(),
        lifecycle: match status.lifecycle {
            Lifecycle::PendingValidation => "PendingValidation",
            Lifecycle::Managed => "Managed",
            Lifecycle::Destroying => "Destroying",
            Lifecycle::Releasing => "Releasing",
        }
        .to_owned(),
        phase: status.phase.to_string(),
        target_revision: status.target.0,
        config_hash: status.hash.clone(),
        desired: status.desired as u64,
        running: status.running as u64,
        ready: status.ready as u64,
        updated: status.updated as u64,
        converged: status.converged,
        summary: status.summary.clone(),
        slots: slots.iter().map(slot).collect(),
        next_page_token: String::new(),
        apply_set: String::new(),
        waits: status.waits.iter().map(|it| wait(it, next)).collect(),
        more_waits: status.more_waits as u64,
        state: status.state.as_str().to_owned(),
        strays: status.strays.iter().take(MOST_STRAYS).map(|id| id.to_string()).collect(),
        more_strays: status.strays.len().saturating_sub(MOST_STRAYS) as u64,
        preserved: status.preserved.iter().map(|id| id.to_string()).collect(),
        own_strays: status.own_strays.iter().take(MOST_STRAYS).map(|id| id.to_string()).collect(),
        observed_at_ms: status.observed_at.map(|at| at.0),
        instance_plugin: template.instance.plugin.to_string(),
        flavor_plugin: template.flavor.plugin.to_string(),
        conditions: status.conditions.iter().map(|it| condition(it, next)).collect(),
    }
}

fn wait(it: &Wait, next: Next<'_>) -> pb::Wait {
    pb::Wait {
        reason: it.reason().to_owned(),
        message: it.to_string(),
        until_ms: it.until().map(|at| at.0),
        subject: it.subject(),
        acts: Acts::for_the_end_of(it).as_str().to_owned(),
        next: next.after(it).unwrap_or_default(),
        refusal: String::new(),
    }
}

fn condition(it: &Condition, next: Next<'_>) -> pb::Condition {
    pb::Condition {
        r#type: it.kind.as_str().to_owned(),
        status: match it.status {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        }
        .to_owned(),
        reason: it.reason.code().to_owned(),
        message: it.reason.to_string(),
        since_ms: it.since.map(|at| at.0),
        next: next.after_reason(&it.reason).unwrap_or_default(),
    }
}

impl pb::Condition {
    /// Whether it needs the attention of an operator.
    pub fn is_trouble(&self) -> bool {
        match self.r#type.as_str() {
            "UnexpectedInstance" | "Duplicated" | "Stalled" | "Degraded" | "ImageWatchStopped" => true,
            "BackupLate" | "NotificationsFailing" | "AddOnsDegraded" | "MachinesOverdue" => true,
            "MembersImpaired" | "MaintenanceHeld" => true,
            "ServicesShort" | "DisksFilling" | "CertificatesExpiring" => true,
            "Healthy" => self.status == "False",
            _ => false,
        }
    }

    /// Whether it names a risk to something that works.
    pub fn is_warning(&self) -> bool {
        [
            "NoExternalBackup",
            "BackupMissing",
            "BackupStorageShared",
            "ClusterTimeSkewed",
            "VersionUnsupported",
            "NotHardened",
            "WorkloadsUnknown",
        ]
        .contains(&self.r#type.as_str())
    }
}

/// An event as a message.
pub fn event(event: &Event) -> pb::Event {
    pb::Event {
        index: event.index.0,
        owner: String::new(),
        at_ms: event.at.0,
        group: event.group.as_ref().map(GroupId::to_string).unwrap_or_default(),
        by: event.by.clone(),
        kind: event.kind.as_str().to_owned(),
        message: event.message.clone(),
        slot: event.about.slot.as_ref().map(ToString::to_string).unwrap_or_default(),
        instance: event.about.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::spec::{Amount, SizeLimits};

    #[test]
    fn a_spec_comes_back_as_it_was_and_a_wrong_one_is_refused() {
        let part =
            |plugin: &str| Part { plugin: plugin.into(), properties: Opaque::from_json("{\"a\":1.0}") };
        for allocation in [Allocation::Size(3), Allocation::LogicalIds(vec!["a".into(), "b".into()])] {
            for gate in [HealthGate::Once, HealthGate::Count(2), HealthGate::Duration(Millis(5))] {
                let whole = GroupSpec {
                    id: "web".into(),
                    allocation: allocation.clone(),
                    size_limits: SizeLimits {
                        max: allocation.logical_ids().is_none().then_some(9),
                        ..SizeLimits::default()
                    },
                    template: Template { instance: part("file"), flavor: part("vanilla") },
                    majors: Majors { instance: Some(1), flavor: None },
                    discards_data: false,
                    updating: Updating {
                        gate,
                        skip_drain: true,
                        max_surge: matches!(allocation, Allocation::Size(_)).then_some(Amount::Percent(25)),
                        max_unavailable: Some(Amount::Members(2)),
                        healthy_deadline: Some(Millis::seconds(2)),
                        progress_deadline: Some(Millis::seconds(3)),
                        max_failures: Some(100),
                        monitor: Millis::seconds(4),
                        on_failure: OnFailure::Rollback,
                        canary: Some(Canary { count: 1, bake: Millis::seconds(5), manual: true }),
                        batch: Some(Amount::Members(2)),
                        windows: Windows::new(&["Mon 22:00-24:00".parse().expect("a window")]).expect("one"),
                    },
                    healing: Healing {
                        absent_for: Some(Millis(1)),
                        start: true,
                        boot_deadline: Some(Millis(2000)),
                        unhealthy_for: Some(Millis(3000)),
                        replace: Some(false),
                        max_unhealthy: Some(Amount::Percent(40)),
                        check_every: Some(Millis(4000)),
                    },
                };
                assert_eq!(spec_from(Some(spec(&whole, Revision(3)))), Ok(whole));
            }
        }
        let good = || pb::Spec {
            id: "web".into(),
            size: Some(1),
            instance: Some(pb::Part { plugin: "file".into(), properties: String::new() }),
            flavor: Some(pb::Part { plugin: "vanilla".into(), properties: "{}".into() }),
            ..pb::Spec::default()
        };
        assert!(spec_from(Some(good())).is_ok());
        for bad in [
            pb::Spec { id: "a/b".into(), ..good() },
            pb::Spec { size: None, ..good() },
            pb::Spec { logical_ids: vec!["a".into()], ..good() },
            pb::Spec { size: None, logical_ids: vec!["a".into(), "a".into()], ..good() },
            pb::Spec { size: Some(u32::MAX), ..good() },
            pb::Spec { instance: None, ..good() },
            pb::Spec { flavor: Some(pb::Part { plugin: String::new(), ..Default::default() }), ..good() },
            pb::Spec { flavor: Some(pb::Part { plugin: "f".into(), properties: "{".into() }), ..good() },
            pb::Spec { flavor: Some(pb::Part { plugin: "f@x".into(), ..Default::default() }), ..good() },
            pb::Spec { updating_count: 1, updating_duration_ms: 1, ..good() },
            pb::Spec { max_surge: "x".into(), ..good() },
            pb::Spec { max_surge: "0".into(), max_unavailable: "0%".into(), ..good() },
            pb::Spec { max_failures: Some(1001), ..good() },
            pb::Spec { on_failure: "Explode".into(), ..good() },
            pb::Spec { canary: Some(pb::Canary::default()), ..good() },
            pb::Spec { batch_size: "0".into(), ..good() },
            pb::Spec { windows: vec!["22:00-22:00".into()], ..good() },
            pb::Spec { windows: vec!["22:00-23:00".into(); Windows::MOST + 1], ..good() },
        ] {
            assert_eq!(spec_from(Some(bad)).expect_err("it is wrong").code, Code::Invalid);
        }
    }
}
