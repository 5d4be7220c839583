//! `infrakit watch` and `infrakit top`: groups as they change, on a whole screen, or as lines for a log.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::time::Duration;

use api::{Code, proto as pb};
use cluster_ops::managers::members::is_owned;
use serde_json::{Value, json};

use super::changes::{Target, is_object};
use super::group::{brief_json, describe, follow};
use super::{client, objects};
use crate::global::{Format, Global};
use crate::output::{self, rfc3339};
use crate::report::Failure;

#[cfg(feature = "screen")]
use super::changes::about;
#[cfg(feature = "screen")]
use crate::commands::screen;

/// How long a screen waits for a manager before it says that none answers.
#[cfg(feature = "screen")]
const PATIENCE: Duration = Duration::from_secs(3);
/// How often all groups are listed.
const LIST_EVERY: Duration = Duration::from_secs(1);

pub(crate) async fn watch(target: Target, global: &Global) -> Result<u8, Failure> {
    let name = &target.name()?;
    if is_object(name) {
        return watch_object(name, global).await;
    }
    if is_for_programs(global) {
        return describe(name, true, global).await;
    }
    let client = client(global).await?;
    #[cfg(feature = "screen")]
    if is_screen() {
        let request = pb::GroupRequest { brief: true, ..about(name) };
        let group = client.call(async |c| c.groups().describe(request.clone()).await).await?;
        return screen::watch(&client.with_deadline(PATIENCE), group).await;
    }
    #[cfg(not(feature = "screen"))]
    if is_screen() {
        return describe(name, true, global).await;
    }
    let mut last = String::new();
    follow(&client, name, true, |group| print_change(group, &mut last)).await
}

/// Prints a line for each change of the object's state, until the object is gone.
async fn watch_object(name: &str, global: &Global) -> Result<u8, Failure> {
    let (client, mut last) = (client(global).await?, None);
    loop {
        match diagnosis::reads::object(&client, name, true).await {
            Ok(it) if last.as_ref() == Some(&it) => {}
            Ok(it) => {
                if !output::object(global.output, "Object", objects::brief_json(&it))? {
                    print_stamped(&format!("{name} ({}): {}", it.state, it.summary))?;
                }
                last = Some(it);
            }
            Err(error) if error.code == Code::Unavailable && last.is_some() => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(LIST_EVERY).await;
    }
}

fn print_stamped(text: &str) -> Result<(), Failure> {
    output::line(&format!("{}  {text}", rfc3339(jiff::Timestamp::now().as_millisecond() as u64)))
}

pub(crate) async fn top(global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let groups = diagnosis::reads::everything(&client).await?;
    #[cfg(feature = "screen")]
    if is_screen() && !is_for_programs(global) {
        return screen::top(&client.with_deadline(PATIENCE), groups.0).await;
    }
    let mut shown = Default::default();
    let mut lines: BTreeMap<String, String> = BTreeMap::new();
    let mut groups: Result<_, api::Error> = Ok(groups);
    loop {
        match groups {
            // Every listing is newer than the last; that alone is no change.
            Ok((mut groups, others)) => {
                groups.iter_mut().for_each(|it| it.observed_at_ms = None);
                if !is_for_programs(global) {
                    groups.retain(|it| !is_owned(it));
                    for group in &groups {
                        print_change(group, lines.entry(group.id.clone()).or_default())?;
                    }
                    let names = BTreeSet::from_iter(
                        groups.iter().map(|it| &it.id).chain(others.iter().map(|it| &it.name)),
                    );
                    for name in Vec::from_iter(lines.keys().filter(|it| !names.contains(it)).cloned()) {
                        lines.remove(&name);
                        print_stamped(&format!("{name}: no longer exists"))?;
                    }
                    for it in &others {
                        let text = format!("{} ({}): {}", it.name, it.state, it.summary);
                        if lines.insert(it.name.clone(), text.clone()).as_ref() != Some(&text) {
                            print_stamped(&text)?;
                        }
                    }
                } else if (groups.clone(), others.clone()) != shown {
                    let objects = Value::from_iter(others.iter().map(objects::brief_json));
                    let items: Vec<Value> = groups.iter().map(brief_json).collect();
                    output::object(
                        global.output,
                        "GroupList",
                        json!({ "items": items, "objects": objects }),
                    )?;
                    shown = (groups, others);
                }
            }
            Err(error) if error.code == Code::Unavailable => crate::report::warn(&error.what),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(LIST_EVERY).await;
        groups = diagnosis::reads::everything(&client).await;
    }
}

fn is_for_programs(global: &Global) -> bool {
    matches!(global.output, Format::Json | Format::Yaml)
}

/// Whether there is a terminal that can be drawn on, and somebody at its keys.
fn is_screen() -> bool {
    let is_dumb = std::env::var_os("TERM").is_none_or(|it| it == "dumb");
    std::io::stdout().is_terminal() && std::io::stdin().is_terminal() && !is_dumb
}

/// One line, if it is another than the last.
fn print_change(group: &pb::Group, last: &mut String) -> Result<(), Failure> {
    let waits = group.waits.first().map(|it| format!("; pending: {}", it.message)).unwrap_or_default();
    let text = format!("{} ({}): {}{waits}", group.id, group.state, group.summary);
    if text != *last {
        print_stamped(&text)?;
        *last = text;
    }
    Ok(())
}
