//! `infrakit get` and `describe`, which work for every kind, and `why` for the kinds other than group.

use api::{Client, proto as pb};
use clap::Args;
use diagnosis::reads::object as get;
use model::ObjectKey;
use serde_json::{Value, json};

use super::changes::{Target, key, names, summaries};
use super::workloads::Listing;
use crate::commands::client;
use crate::commands::group::{self, GroupVerb};
use crate::global::{Format, Global};
use crate::output;
use crate::report::Failure;

/// About a screen; `-o wide` and `-o json` print all.
const MAX_ITEMS: usize = 50;

#[derive(Args)]
pub(crate) struct GetArgs {
    /// A cluster's `nodes` or `services`, kinds (groups,ingresses), objects (ingress/web), a kind followed by names (group web api), or `all` [default: all]
    #[arg(value_name = "KIND|OBJECT")]
    what: Vec<String>,
    /// Print the stored spec of one object, in the form of a spec file
    #[arg(long, requires = "what")]
    spec: bool,
}

pub(crate) async fn run_get(GetArgs { what, spec }: GetArgs, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    if spec {
        let [key] = &names::keys(&client, &what).await?[..] else {
            return Err(Failure::usage("--spec prints one object").remedy("run the command once for each"));
        };
        return match key.as_group() {
            Some(name) => group::run(GroupVerb::Inspect { name: name.to_string() }, global).await,
            None => print_spec(&get(&client, &key.path(), false).await?.spec.unwrap_or_default(), global),
        };
    }
    // A group may have one of these names.
    if let [word] = &what[..]
        && let Some(listing) = Listing::named(word)
        && summaries::find(&client, &key(word)?).await?.is_none()
    {
        return listing.print(&client, global.output).await.map(|()| 0);
    }
    let (mut objects, mut specs) = (Vec::new(), Vec::new());
    if let Some(kinds) = kinds_in(&client, &what).await? {
        for kind in kinds {
            objects.extend(summaries::all(&client, kind).await?);
        }
    } else {
        for key in names::keys(&client, &what).await? {
            objects.push(summaries::one(&client, &key).await.map_err(|it| with_tip(it, &key))?);
            if matches!(global.output, Format::Json | Format::Yaml) {
                specs.push(summaries::spec(&client, &key).await?.1);
            }
        }
    }
    let mut items = Vec::from_iter(objects.iter().map(brief_json));
    items.iter_mut().zip(specs).for_each(|(item, spec)| item["spec"] = spec);
    if !output::object(global.output, "ObjectList", json!({ "items": items }))? {
        print_table(&objects, global.output)?;
    }
    Ok(0)
}

/// The kinds to list, unless the words name objects. A kind of `None` stands for all kinds.
async fn kinds_in(client: &Client, words: &[String]) -> Result<Option<Vec<Option<&'static str>>>, Failure> {
    let word = match words {
        [] => "",
        [word] => word.as_str(),
        _ => return Ok(None),
    };
    // In 0.4.0, these words could only name a group.
    if ["all", "ingresses", "inventories"].contains(&word)
        && summaries::find(client, &key(word)?).await?.is_some()
    {
        return Ok(None);
    }
    Ok(match word {
        "" | "all" => Some(vec![None]),
        _ => word.split(',').map(|it| Some(Some(names::kind(it)?.as_str()))).collect(),
    })
}

/// Points to the command that lists what is not an object.
fn with_tip(error: api::Error, key: &ObjectKey) -> Failure {
    let command = match key.path().trim_start_matches("group/").trim_end_matches('s') {
        _ if error.code != api::Code::NotFound => return error.into(),
        "member" | "machine" => "describe GROUP".to_owned(),
        "event" => "events".to_owned(),
        noun @ ("manager" | "instance" | "plugin" | "secret" | "token" | "context" | "var") => {
            format!("{noun} ls")
        }
        _ => return error.into(),
    };
    Failure::from(error)
        .remedy(format!("`get` lists only what spec files declare; did you mean `infrakit {command}`?"))
}

fn summary(it: &pb::Object) -> String {
    let is_pruned = it.conditions.iter().any(|it| it.r#type == "PendingPrune");
    let marks = [(it.protected, " (protected)"), (is_pruned, " (to be pruned)")];
    marks.iter().filter(|it| it.0).fold(it.summary.clone(), |text, it| text + it.1)
}

pub(super) fn print_table(objects: &[pb::Object], format: Format) -> Result<(), Failure> {
    let row = |it: &pb::Object| vec![it.name.clone(), it.state.clone(), it.revision.to_string(), summary(it)];
    output::table(format, &["NAME", "STATE", "REVISION", "SUMMARY"], objects.iter().map(row))
}

pub(super) fn print_spec(spec: &pb::ObjectSpec, global: &Global) -> Result<u8, Failure> {
    let document = api::object_document(spec);
    let text =
        if global.output == Format::Json { format!("{document:#}") } else { api::yaml::write(&document) };
    output::block(text.trim_end()).map(|()| 0)
}

pub(super) fn brief_json(it: &pb::Object) -> Value {
    json!({
        "name": it.name,
        "revision": it.revision,
        "state": it.state,
        "summary": it.summary,
        "applySet": it.apply_set,
        "protected": it.protected,
        "conditions": Value::from_iter(it.conditions.iter().map(output::condition_json)),
        "committedAt": output::rfc3339(it.committed_at_ms),
        "committedBy": it.committed_by,
    })
}

fn item_json(it: &pb::ObjectItem) -> Value {
    let instance: Value = serde_json::from_str(&it.instance).unwrap_or_default();
    json!({"name": it.name, "state": it.state, "message": it.message, "group": it.group, "instance": instance})
}

pub(crate) async fn run_describe(target: Target, global: &Global) -> Result<u8, Failure> {
    describe(&target.name()?, global).await
}

pub(super) async fn describe(name: &str, global: &Global) -> Result<u8, Failure> {
    let key = key(name)?;
    if let Some(id) = key.as_group() {
        return group::describe(id.as_str(), false, global).await;
    }
    let object = get(&client(global).await?, &key.path(), false).await?;
    let mut value = brief_json(&object);
    value["spec"] = api::object_document(&object.spec.clone().unwrap_or_default());
    (value["uses"], value["usedBy"]) = (json!(object.uses), json!(object.used_by));
    value["items"] = object.items.iter().map(item_json).collect();
    if output::object(global.output, "Object", value)? {
        return Ok(0);
    }
    output::line(&format!("{} ({}): {}", object.name, object.state, summary(&object)))?;
    output::line(&format!(
        "Revision {}, applied {} by {}",
        object.revision,
        output::rfc3339(object.committed_at_ms),
        object.committed_by
    ))?;
    for (title, names) in
        [("Uses", &object.uses), ("Used by", &object.used_by)].into_iter().filter(|(_, it)| !it.is_empty())
    {
        output::line(&format!("{title} {}", names.join(", ")))?;
    }
    for condition in object.conditions.iter().filter(|it| it.is_warning()) {
        output::line(&format!("Condition {}: {}", condition.r#type, condition.message))?;
    }
    print_items(object.items.iter().collect(), global.output).map(|()| 0)
}

fn print_items(mut items: Vec<&pb::ObjectItem>, format: Format) -> Result<(), Failure> {
    if items.is_empty() {
        return Ok(());
    }
    items.sort_by_key(|it| it.state == "Converged");
    let shown = if matches!(format, Format::Wide) { items.len() } else { MAX_ITEMS.min(items.len()) };
    let row = |it: &&pb::ObjectItem| vec![it.name.clone(), it.state.clone(), it.message.clone()];
    output::line("")?;
    output::table(format, &["NAME", "STATE", "DETAILS"], items[..shown].iter().map(row))?;
    if shown < items.len() {
        output::line(&format!("and {} more; `-o wide` shows all", items.len() - shown))
    } else {
        Ok(())
    }
}

/// `infrakit why` for an object.
pub(crate) fn print_explanation(
    object: &pb::ObjectExplanation,
    summary: &str,
    global: &Global,
) -> Result<(), Failure> {
    let event_json = |it: &pb::Event| json!({"at": output::rfc3339(it.at_ms), "type": it.kind, "message": it.message, "by": it.by});
    let value = json!({
        "about": object.name,
        "summary": summary,
        "state": object.state,
        "events": object.events.iter().map(event_json).collect::<Vec<_>>(),
        "items": object.items.iter().map(item_json).collect::<Vec<_>>(),
        "next": object.next,
    });
    if output::object(global.output, "ObjectExplanation", value)? {
        return Ok(());
    }
    output::line(&format!("{} ({}): {summary}", object.name, object.state))?;
    for event in &object.events {
        output::line(&format!("  {}  {} ({})", output::rfc3339(event.at_ms), event.message, event.by))?;
    }
    print_items(object.items.iter().collect(), global.output)?;
    if !object.next.is_empty() {
        output::line(&format!("Next: {}", object.next))?;
    }
    Ok(())
}
