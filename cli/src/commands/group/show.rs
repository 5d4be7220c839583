//! Groups as they are shown: tables, objects, and the stored spec.

use std::time::Duration;

use api::{Client, Code, proto as pb};
use diagnosis::order::in_order;
use kit::escape;
use serde_json::{Value, json};
use tokio_stream::StreamExt;

use crate::commands::changes::about;
use crate::commands::client;
use crate::global::{Format, Global};
use crate::output::{self, ago, from_now, rfc3339};
use crate::report::Failure;

fn group_json(group: &pb::Group, slots: bool) -> Value {
    let mut value = json!({
        "name": group.id,
        "revision": group.revision,
        "committedAt": rfc3339(group.committed_at_ms),
        "committedBy": group.committed_by,
        "lifecycle": group.lifecycle,
        "applySet": Some(&group.apply_set).filter(|it| !it.is_empty()),
        "rollout": {"phase": group.phase, "targetRevision": group.target_revision, "configHash": group.config_hash},
        "plugins": {"instance": group.instance_plugin, "flavor": group.flavor_plugin},
        "desired": group.desired,
        "running": group.running,
        "ready": group.ready,
        "updated": group.updated,
        "converged": group.converged,
        "summary": group.summary,
        "state": group.state,
        "waits": group.waits.iter().map(wait_json).collect::<Vec<_>>(),
        "moreWaits": group.more_waits,
        "strays": group.strays,
        "moreStrays": group.more_strays,
        "ownStrays": group.own_strays,
        "preserved": group.preserved,
        "conditions": group.conditions.iter().map(output::condition_json).collect::<Vec<_>>(),
        "observedAt": group.observed_at_ms.map(rfc3339),
    });
    if slots {
        value["volumes"] = group.volumes.iter().map(output::volume_json).collect();
        let slots: Vec<Value> = in_order(&group.slots)
            .into_iter()
            .map(|slot| {
                json!({
                    "slot": slot.slot,
                    "generation": slot.generation,
                    "instance": if slot.instance.is_empty() { Value::Null } else { json!(slot.instance) },
                    "state": slot.state,
                    "templateRevision": slot.template_revision,
                    "since": slot.since_ms.map(rfc3339),
                    "incoming": slot.incoming,
                    "addresses": slot.addresses,
                    "zone": Some(&slot.zone).filter(|it| !it.is_empty()),
                    "message": slot.message,
                })
            })
            .collect();
        value["slots"] = json!(slots);
    }
    value
}

pub(crate) fn wait_json(wait: &pb::Wait) -> Value {
    json!({
        "reason": wait.reason,
        "message": wait.message,
        "until": wait.until_ms.map(rfc3339),
        "subject": if wait.subject.is_empty() { Value::Null } else { json!(wait.subject) },
        "acts": wait.acts,
        "next": if wait.next.is_empty() { Value::Null } else { json!(wait.next) },
    })
}

/// How many seconds old observations are before their age is shown: a plugin at rest is listed every ten.
const OLD: i64 = 30;

/// `3m ago`, when the observations of a group are old: its plugins cannot be listed.
fn age(group: &pb::Group) -> Option<String> {
    output::ago_if_longer(group.observed_at_ms?, OLD)
}

/// One row of a table of groups: what fits on a narrow terminal, or all.
pub(crate) fn row(group: &pb::Group, format: Format) -> Vec<String> {
    let mut row = vec![
        group.id.clone(),
        match age(group) {
            None => format!("{}/{}", group.ready, group.desired),
            Some(age) => format!("{}/{} ({age})", group.ready, group.desired),
        },
        format!("{}/{}", group.updated, group.desired),
        group.state.clone(),
        group.revision.to_string(),
        ago(group.committed_at_ms),
    ];
    if format == Format::Wide {
        row.extend([group.instance_plugin.clone(), group.flavor_plugin.clone(), group.committed_by.clone()]);
    }
    row
}

/// The columns of the rows.
pub(crate) fn header(format: Format) -> &'static [&'static str] {
    let all = &["NAME", "READY", "UPDATED", "STATE", "REVISION", "APPLIED", "INSTANCE", "FLAVOR", "BY"];
    if format == Format::Wide { all } else { &all[..6] }
}

pub(crate) fn brief_json(group: &pb::Group) -> Value {
    group_json(group, false)
}

/// How many groups are asked for at once.
const PAGE: u32 = 500;

/// A table is printed while its pages arrive; for programs, all are one object.
pub(super) async fn list(global: &Global) -> Result<u8, Failure> {
    let (client, format) = (client(global).await?, global.output);
    let mut request = pb::ListRequest { page_size: PAGE, page_token: String::new() };
    let (mut table, mut items) = (output::Growing::new(format, header(format)), Vec::new());
    let mut last = String::new();
    loop {
        let mut page = match client.call(async |c| c.groups().list(request.clone()).await).await {
            // Another leader begins with the first page.
            Err(error) if error.code == Code::Conflict && !request.page_token.is_empty() => {
                request.page_token.clear();
                continue;
            }
            page => page?,
        };
        page.groups.retain(|it| it.id > last);
        last = page.groups.last().map_or(last, |it| it.id.clone());
        match format {
            Format::Json | Format::Yaml => items.extend(page.groups.iter().map(brief_json)),
            _ => table.print(page.groups.iter().map(|group| row(group, format)).collect())?,
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return output::object(format, "GroupList", json!({ "items": items })).map(|_| 0);
        }
    }
}

pub(crate) async fn describe(name: &str, watch: bool, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    if !watch {
        let group = client.call(async |c| c.groups().describe(about(name)).await).await?;
        print(&group, global)?;
        return Ok(0);
    }
    follow(&client, name, false, |group| {
        match output::object(global.output, "Group", group_json(group, true))? {
            true => Ok(()),
            false => output::redraw(&text(group, global.output)),
        }
    })
    .await
}

/// Passes on a group at every change, whoever leads; `brief` without its members.
pub(crate) async fn follow(
    client: &Client,
    name: &str,
    brief: bool,
    mut each: impl FnMut(&pb::Group) -> Result<(), Failure>,
) -> Result<u8, Failure> {
    let request = pb::GroupRequest { brief, ..about(name) };
    loop {
        let mut stream = client.call(async |c| c.groups().watch(request.clone()).await).await?;
        while let Some(next) = stream.next().await {
            match next {
                Ok(group) => each(&group)?,
                Err(status) => match api::Error::from(status) {
                    error if error.code == Code::Unavailable => break,
                    error => return Err(error.into()),
                },
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn print(group: &pb::Group, global: &Global) -> Result<(), Failure> {
    if output::object(global.output, "Group", group_json(group, true))? {
        return Ok(());
    }
    if global.output == Format::Name {
        return output::line(&group.id);
    }
    output::block(&text(group, global.output))
}

/// The group, its conditions and waits, and its slots: one line each.
fn text(group: &pb::Group, format: Format) -> String {
    let slots = in_order(&group.slots);
    let mut lines = vec![format!("{}: {}", group.id, group.summary)];
    lines.push(format!(
        "revision {} by {}, {}; instance plugin {}, flavor plugin {}; template {}",
        group.revision,
        group.committed_by,
        ago(group.committed_at_ms),
        group.instance_plugin,
        group.flavor_plugin,
        group.config_hash
    ));
    if let Some(age) = age(group) {
        lines.push(format!("last observed {age}; the information below may be out of date"));
    }
    for condition in group.conditions.iter().filter(|it| it.is_trouble()) {
        lines.push(format!("condition {} ({}): {}", condition.r#type, condition.reason, condition.message));
    }
    for wait in &group.waits {
        let until =
            wait.until_ms.and_then(from_now).map(|left| format!(" ({left} left)")).unwrap_or_default();
        lines.push(format!("pending: {}{until}", wait.message));
    }
    if group.more_waits > 0 {
        lines.push(format!("pending: {} more not shown", group.more_waits));
    }
    if !group.preserved.is_empty() {
        lines.push(format!("preserved (no longer members): {}", group.preserved.join(", ")));
    }
    lines.extend(group.volumes.iter().map(|it| format!("data: {}", output::volume_text(&group.id, it))));
    if !group.strays.is_empty() {
        let strays: Vec<String> = group
            .strays
            .iter()
            .map(|it| {
                let own = group.own_strays.contains(it);
                if own { it.clone() } else { format!("{it} (not created by this cluster)") }
            })
            .collect();
        let more =
            if group.more_strays > 0 { format!(", and {} more", group.more_strays) } else { String::new() };
        lines.push(format!(
            "strays (unmanaged instances that have the group's tag): {}{more}",
            strays.join(", ")
        ));
    }
    // A column without any value is left out.
    let has_addresses = slots.iter().any(|it| !it.addresses.is_empty());
    let has_zones = slots.iter().any(|it| !it.zone.is_empty());
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let shown_addresses = if format == Format::Wide { usize::MAX } else { 1 };
    let rows = slots.iter().map(|slot| {
        let mut row = vec![
            slot.slot.clone(),
            if slot.instance.is_empty() { "-".to_owned() } else { slot.instance.clone() },
            if slot.incoming { format!("{} (incoming)", slot.state) } else { slot.state.clone() },
            slot.template_revision.to_string(),
            slot.generation.to_string(),
            slot.since_ms.map(ago).unwrap_or_default(),
        ];
        let addresses: Vec<&str> = slot.addresses.iter().take(shown_addresses).map(String::as_str).collect();
        row.extend(has_addresses.then(|| or_dash(addresses.join(","))));
        row.extend(has_zones.then(|| or_dash(slot.zone.clone())));
        row.push(slot.message.clone());
        row
    });
    let lines: Vec<String> = lines.iter().map(|line| escape::line(line)).collect();
    let mut header = vec!["SLOT", "INSTANCE", "STATE", "TEMPLATE", "GENERATION", "SINCE"];
    header.extend(
        [has_addresses.then_some("ADDRESS"), has_zones.then_some("ZONE"), Some("MESSAGE")]
            .into_iter()
            .flatten(),
    );
    let table = output::rows_of(format, &header, rows);
    format!("{}\n{table}", lines.join("\n"))
}

/// The stored spec in the form that `commit` reads, and what its scripts are made from.
pub(super) async fn inspect(name: &str, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let spec = client.call(async |c| c.groups().inspect(about(name)).await).await?;
    as_spec(spec, global)?;
    if global.output != Format::Json {
        let read = client.call(async |c| c.groups().sources(about(name)).await).await?;
        if !read.message.is_empty() {
            output::block(&format!(
                "# cannot determine the sources of the boot script: {}",
                escape::line(&read.message)
            ))?;
        }
        for it in &read.sources {
            let url = escape::line(&it.url);
            output::block(&format!("# boot script source {url}: {} bytes, SHA-256 {}", it.bytes, it.sha256))?;
        }
    }
    Ok(0)
}

/// Prints a spec in the form that `commit` reads.
pub(crate) fn as_spec(spec: pb::Spec, global: &Global) -> Result<u8, Failure> {
    let revision = spec.revision;
    let value = api::written_spec(spec);
    // The output is a spec that can be committed again, not a versioned object.
    match global.output {
        Format::Json => output::block(&format!("{value:#}"))?,
        Format::Table | Format::Wide | Format::Name | Format::Yaml => {
            let yaml = api::yaml::write(&value);
            output::block(&format!("# revision {revision}\n{}", yaml.trim_end()))?;
        }
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_of_groups_fits_a_narrow_terminal() {
        let group = pb::Group {
            id: "sixteen-letters-".into(),
            state: "PendingValidation".into(),
            ready: 1000,
            desired: 1000,
            updated: 1000,
            revision: 123,
            ..pb::Group::default()
        };
        let table = output::aligned(header(Format::Table), [row(&group, Format::Table)]);
        assert!(table.lines().all(|line| line.len() <= 80), "{table}");
        assert_eq!(row(&group, Format::Table).len(), header(Format::Table).len());
        assert_eq!(row(&group, Format::Wide).len(), header(Format::Wide).len());
    }
}
