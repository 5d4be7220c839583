//! The conditions of objects other than groups, and those that every kind has.

use api::proto as pb;
use model::objects::Target;
use model::observed::Observed;
use model::problem::excerpt;
use model::{GroupState, ObjectKey, State};

use crate::controllers::status::{Progress, Status};

fn holds(name: &str, reason: &str, message: String, next: String) -> pb::Condition {
    pb::Condition {
        r#type: name.to_owned(),
        status: "True".to_owned(),
        reason: reason.to_owned(),
        message,
        since_ms: None,
        next,
    }
}

pub(super) fn pending_prune(state: &State, key: &ObjectKey) -> Option<pb::Condition> {
    let message = "It will be pruned when the groups and objects that replace it are in service.";
    state
        .prunes
        .values()
        .any(|it| it.keys.contains(key))
        .then(|| holds("PendingPrune", "AwaitsSuccessors", message.to_owned(), "infrakit status".to_owned()))
}

pub(super) fn of_impaired_members(group: &GroupState, observed: &Observed) -> Option<pb::Condition> {
    let (instance, what) = observed.impaired.first_key_value()?;
    let others = match observed.impaired.len() - 1 {
        0 => String::new(),
        count => format!(" ({count} more are impaired)"),
    };
    let message = format!("Instance {}: {what}{others}", instance.id);
    Some(holds(
        "MembersImpaired",
        "ReportedByFlavor",
        message,
        format!("infrakit describe {}", group.spec.id),
    ))
}

pub(super) fn of_add_ons(all: &[spi::AddOnStatus]) -> Vec<pb::Condition> {
    let degraded = all.iter().filter(|it| !it.remedy.is_empty()).map(|it| {
        let message = format!("Add-on {}: {}; {}", it.name, it.message, it.remedy);
        holds("AddOnsDegraded", "NeedsOperator", message, String::new())
    });
    let ready = match all.iter().find(|it| !it.ready) {
        None => holds("AddOnsReady", "AsDeclared", "All add-ons are ready.".to_owned(), String::new()),
        Some(it) => pb::Condition {
            status: "False".to_owned(),
            ..holds("AddOnsReady", "InProgress", format!("Add-on {}: {}", it.name, it.message), String::new())
        },
    };
    (!all.is_empty()).then_some(ready).into_iter().chain(degraded).collect()
}

/// `shown` has the object's state and its redacted summary.
pub(super) fn of_object(
    state: &State,
    key: &ObjectKey,
    shown: &pb::Object,
    status: Option<&Status>,
) -> Vec<pb::Condition> {
    let command = |verb: &str| format!("infrakit {verb} {}", shown.name);
    let summarized = |name, next| holds(name, &shown.state, shown.summary.clone(), next);
    let converged = match shown.state.as_str() {
        "Converged" => "True",
        "Converging" if status.is_none() => "Unknown",
        _ => "False",
    };
    let mut all =
        vec![pb::Condition { status: converged.to_owned(), ..summarized("Converged", String::new()) }];
    if state.objects.get(key).is_some_and(|it| it.paused.is_some()) {
        all.push(summarized("Paused", command("resume")));
    } else if status.is_some_and(|it| it.progress() == Progress::Stalled) {
        all.push(summarized("Stalled", command("why")));
    }
    let drifted =
        status.iter().flat_map(|it| &it.items).filter(|it| it.has_drifted).map(|it| it.name.as_str());
    let missing = state.missing_data.range(Target::from(key.clone())..).take_while(|it| it.key == *key);
    for (name, reason, what, parts) in [
        ("Drifted", "DiffersFromSpec", "Changed at the provider", Vec::from_iter(drifted)),
        (
            "DataMissing",
            "NotListed",
            "No longer listed by the provider",
            missing.filter_map(|it| it.part.as_deref()).collect(),
        ),
    ] {
        if !parts.is_empty() {
            all.push(holds(
                name,
                reason,
                excerpt(&format!("{what}: {}", parts.join(", "))),
                command("describe"),
            ));
        }
    }
    for (name, it) in status.iter().flat_map(|it| &it.troubles) {
        all.push(holds(name, "NeedsOperator", it.message.clone(), it.next.clone()));
    }
    all.extend(pending_prune(state, key));
    all
}
