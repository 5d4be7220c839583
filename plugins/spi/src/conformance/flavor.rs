//! The checks of flavor plugins.

use types::tags::{self, Tags};
use types::{Allocation, Description, LogicalId, Opaque};

use super::{Report, Run};
use crate::client::Client;
use crate::interface;
use crate::interface::flavor::{Flavors, Index};
use crate::interface::instance::{Attachment, InstanceSpec, instance_spec_to_json};

/// Tests the flavor plugin at `subtype`, with these properties.
pub async fn flavors(client: &Client, subtype: &str, properties: &Opaque) -> Report {
    let mut run = Run { report: Report::default(), tell: &|_, _| () };
    if run.open(client, "the plugin implements Flavor/0.1.1", interface::FLAVOR, subtype).await.is_none() {
        return run.report;
    }
    let flavor = client.flavors(subtype);
    // Some flavors take members with addresses only. This one is nobody's (RFC 5737).
    let by_size = Allocation::Size(2);
    let by_address = Allocation::LogicalIds([LogicalId::from("192.0.2.1")].into_iter().collect());
    let mut valid = flavor.validate(properties, &by_size).await;
    let named = valid.is_err() && flavor.validate(properties, &by_address).await.is_ok();
    let allocation = if named { by_address } else { by_size };
    if named {
        valid = Ok(());
    }
    run.note("Validate accepts the properties", valid.map_err(|error| error.message));
    run.note(
        "Prepare preserves the existing fields of the instance spec",
        prepare_keeps(&flavor, properties, &allocation).await,
    );
    let instance = Description {
        id: "no-such-instance".into(),
        logical_id: None,
        tags: Tags::new(),
        properties: Some(Opaque::from_json("{}")),
        state: None,
    };
    let verdict = flavor.healthy(properties, &instance).await;
    let answered = verdict.map(|_| ()).map_err(|error| error.message);
    run.note("Healthy returns a result for an unknown instance", answered);
    let drained = flavor.drain(properties, &instance).await.map_err(|error| error.message);
    run.note("Drain of an unknown instance succeeds", drained);
    run.report
}

async fn prepare_keeps<F: Flavors>(
    flavor: &F,
    properties: &Opaque,
    allocation: &Allocation,
) -> Result<(), String> {
    let spec = InstanceSpec {
        properties: Opaque::from_json(r#"{"big":12345678901234567890,"f":1.0e2}"#),
        tags: Tags::from([(tags::GROUP.into(), "g".into()), ("a".into(), "b".into())]),
        init: "echo base".into(),
        logical_id: allocation.logical_ids().map_or(Some("l".into()), |ids| ids.first().cloned()),
        attachments: vec![Attachment { id: "v".into(), kind: "volume".into() }],
    };
    let index = Index { group: "g".into(), sequence: 2 };
    let prepared = flavor
        .prepare(properties, spec.clone(), allocation, &index)
        .await
        .map_err(|error| format!("Prepare: {error}"))?;
    let lost = spec.tags.keys().find(|key| !prepared.tags.contains_key(*key));
    if let Some(lost) = lost {
        return Err(format!("Prepare dropped the tag {lost}"));
    }
    if prepared.properties != spec.properties || prepared.logical_id != spec.logical_id {
        return Err(format!(
            "Prepare changed Properties or LogicalID: {} became {}",
            instance_spec_to_json(&spec),
            instance_spec_to_json(&prepared)
        ));
    }
    if !prepared.init.contains("echo base") {
        return Err(format!("Prepare dropped the existing Init script: {:?}", prepared.init));
    }
    if prepared.attachments.iter().filter(|it| it.id == "v").count() != 1 {
        return Err("Prepare dropped or duplicated the existing attachment".into());
    }
    Ok(())
}
