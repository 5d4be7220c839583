//! `infrakit get` and `describe`, which work for every kind, and `why` for the kinds other than group.

use api::{Client, proto as pb};
use clap::Args;
use serde_json::{Value, json};

use super::changes::{briefly, key};
use crate::commands::client;
use crate::commands::group::{self, GroupVerb};
use crate::global::{Format, Global};
use crate::output;
use crate::report::Failure;
use diagnosis::reads::{object as get, objects as list};

/// About a screen; `-o wide` and `-o json` print all.
const MAX_ITEMS: usize = 50;

#[derive(Args)]
pub(crate) struct GetArgs {
    /// A kind, such as ingress, or one object, such as ingress/web [default: everything]
    #[arg(value_name = "KIND|KIND/NAME")]
    what: Option<String>,
    /// Print the stored spec of one object, in the form of a spec file
    #[arg(long, requires = "what")]
    spec: bool,
}

#[derive(Args)]
pub(crate) struct DescribeArgs {
    /// An object, such as ingress/web or group/web
    #[arg(value_name = "KIND/NAME")]
    name: String,
}

pub(crate) async fn run_get(GetArgs { what, spec }: GetArgs, global: &Global) -> Result<u8, Failure> {
    let what = what.unwrap_or_default();
    let kind = model::objects::kind(&what)
        .or_else(|| model::objects::kind(what.strip_suffix('s')?))
        .map(|it| it.as_str());
    let one = (!what.is_empty() && kind.is_none() || spec).then(|| key(&what)).transpose()?;
    if let Some(name) = one.as_ref().and_then(|it| it.as_group()).filter(|_| spec) {
        return group::run(GroupVerb::Inspect { name: name.to_string() }, global).await;
    }
    let client = client(global).await?;
    let objects = match one.map(|it| (it.as_group(), it.path())) {
        Some((None, name)) if spec => {
            return print_spec(&get(&client, &name, false).await?.spec.unwrap_or_default(), global);
        }
        Some((None, name)) => vec![get(&client, &name, true).await?],
        Some((Some(id), _)) => {
            vec![of_group(client.call(async |c| c.groups().describe(briefly(id.as_str())).await).await?)]
        }
        None => all(&client, kind).await?,
    };
    if !output::object(
        global.output,
        "ObjectList",
        json!({"items": objects.iter().map(brief_json).collect::<Vec<_>>()}),
    )? {
        print_table(&objects, global.output)?;
    }
    Ok(0)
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

/// Owned groups are left out, because their objects show them.
async fn all(client: &Client, kind: Option<&str>) -> Result<Vec<pb::Object>, Failure> {
    let mut objects = Vec::new();
    if kind.is_none_or(|it| it == "group") {
        let groups = client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups;
        objects.extend(
            groups
                .into_iter()
                .filter(|it| it.flavor_plugin != model::objects::owned::NO_FLAVOR)
                .map(of_group),
        );
    }
    if kind != Some("group") {
        objects.extend(list(client, kind.unwrap_or_default()).await?);
    }
    Ok(objects)
}

fn of_group(group: pb::Group) -> pb::Object {
    let pb::Group {
        id,
        revision,
        state,
        summary,
        apply_set,
        committed_at_ms,
        committed_by,
        protected,
        conditions,
        ..
    } = group;
    pb::Object {
        name: format!("group/{id}"),
        revision,
        state,
        summary,
        apply_set,
        committed_at_ms,
        committed_by,
        protected,
        conditions,
        ..Default::default()
    }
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

pub(crate) async fn run_describe(args: DescribeArgs, global: &Global) -> Result<u8, Failure> {
    describe(&args.name, global).await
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
    output::line(&format!("{}: {}: {}", object.name, object.state, summary(&object)))?;
    output::line(&format!(
        "Revision {}, committed {} by {}",
        object.revision,
        output::rfc3339(object.committed_at_ms),
        object.committed_by
    ))?;
    for (title, names) in
        [("Uses", &object.uses), ("Used by", &object.used_by)].into_iter().filter(|(_, it)| !it.is_empty())
    {
        output::line(&format!("{title} {}", names.join(", ")))?;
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
    output::line(&format!("{}: {}: {summary}", object.name, object.state))?;
    for event in &object.events {
        output::line(&format!("  {}  {} ({})", output::rfc3339(event.at_ms), event.message, event.by))?;
    }
    print_items(object.items.iter().collect(), global.output)?;
    if !object.next.is_empty() {
        output::line(&format!("Next: {}", object.next))?;
    }
    Ok(())
}
