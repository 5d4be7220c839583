//! Specs as people write them.

use serde_json::{Value, json};

use crate::proto as pb;

/// A spec in the form in which people write it, and `infrakit apply` reads it.
pub fn written_spec(spec: pb::Spec) -> Value {
    let part = |part: Option<pb::Part>| -> Value {
        let part = part.unwrap_or_default();
        let properties: Value = serde_json::from_str(&part.properties).unwrap_or(Value::Null);
        json!({"Plugin": part.plugin, "Properties": properties})
    };
    let mut updating = json!({});
    if spec.updating_count > 0 {
        updating["Count"] = json!(spec.updating_count);
    }
    if spec.updating_duration_ms > 0 {
        updating["Duration"] = json!(model::Millis(spec.updating_duration_ms).to_string());
    }
    if spec.skip_drain {
        updating["SkipBeforeInstanceDestroy"] = json!("drain");
    }
    let amounts = [
        ("MaxSurge", &spec.max_surge),
        ("MaxUnavailable", &spec.max_unavailable),
        ("BatchSize", &spec.batch_size),
    ];
    for (name, amount) in amounts {
        if !amount.is_empty() {
            updating[name] = self::amount(amount);
        }
    }
    let mut time = |name: &str, ms: Option<u64>| {
        if let Some(ms) = ms {
            updating[name] = json!(model::Millis(ms).to_string());
        }
    };
    time("HealthyDeadline", spec.healthy_deadline_ms);
    time("ProgressDeadline", spec.progress_deadline_ms);
    time("Monitor", Some(spec.monitor_ms).filter(|ms| *ms > 0));
    if let Some(share) = spec.max_failures {
        updating["MaxFailureRatio"] = json!(f64::from(share) / 1000.0);
    }
    if !spec.on_failure.is_empty() {
        updating["OnFailure"] = json!(spec.on_failure);
    }
    if let Some(canary) = &spec.canary {
        let promote = if canary.manual { "Manual" } else { "Auto" };
        let bake = model::Millis(canary.bake_ms).to_string();
        updating["Canary"] = json!({"Count": canary.count, "Bake": bake, "Promote": promote});
    }
    if !spec.windows.is_empty() {
        updating["Windows"] = json!(spec.windows);
    }
    let mut healing = json!({});
    if let Some(ms) = spec.absent_for_ms {
        healing["AbsentFor"] = json!(model::Millis(ms).to_string());
    }
    if spec.start_stopped {
        healing["Start"] = json!(true);
    }
    let times = [
        ("BootDeadline", spec.boot_deadline_ms),
        ("UnhealthyFor", spec.unhealthy_for_ms),
        ("CheckEvery", spec.check_every_ms),
    ];
    for (name, ms) in times.into_iter().filter_map(|(name, ms)| Some((name, ms?))) {
        healing[name] = json!(model::Millis(ms).to_string());
    }
    if let Some(replace) = spec.replace {
        healing["Replace"] = json!(replace);
    }
    if !spec.max_unhealthy.is_empty() {
        healing["MaxUnhealthy"] = amount(&spec.max_unhealthy);
    }
    let sizes =
        [("Size", spec.size.filter(|_| !spec.keep_size)), ("Min", spec.min_size), ("Max", spec.max_size)];
    let mut allocation: Value = sizes.into_iter().filter_map(|(name, size)| Some((name, size?))).collect();
    if allocation == json!({}) {
        allocation = json!({ "LogicalIDs": spec.logical_ids });
    }
    let mut value = json!({
        "kind": "group",
        "metadata": {"name": spec.id},
        "properties": {
            "Allocation": allocation,
            "Instance": part(spec.instance),
            "Flavor": part(spec.flavor),
            "Updating": updating,
        },
    });
    if spec.discard_data {
        value["properties"]["Data"] = json!("Discard");
    }
    // Programs that know no healing read what has none.
    if healing != json!({}) {
        value["properties"]["Healing"] = healing;
    }
    value
}

/// A number of members, or a share of them.
fn amount(text: &str) -> Value {
    text.parse::<u32>().map_or_else(|_| json!(text), |members| json!(members))
}
