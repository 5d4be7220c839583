//! The verbs of controllers, of whatever kind.

use clap::{ArgAction, Args};
use model::tags::Tags;
use serde_json::Value;

use super::input::Input;
use super::members::{has, tags};
use super::target::{Table, Target, viewed};
use super::verb::{Act, Verb};
use crate::global::Format;
use crate::output;
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] =
    &[Verb::of::<Commit>("commit"), Verb::of::<Describe>("describe"), Verb::of::<Free>("free")];

/// Commit specs to the controller, or destroy the resources that they declare
#[derive(Args)]
struct Commit {
    #[command(flatten)]
    specs: Input,
    /// Destroy the declared resources instead; requires --confirm
    #[arg(long, requires = "confirm")]
    destroy_all: bool,
    /// Confirm --destroy-all
    #[arg(short, long)]
    confirm: bool,
    /// Show the plan without changing anything
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    #[arg(action = ArgAction::Set, hide_default_value = true, hide_possible_values = true)]
    pretend: bool,
}

impl Act for Commit {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let controller = target.client.controller(target.name.subtype());
        let (mut told, mut items) = (Vec::new(), Vec::new());
        for it in self.specs.specs().await? {
            let changed = controller.change(&it.whole(), self.destroy_all, self.pretend).await;
            // What was said of the first ones stays said when one is refused.
            if changed.is_err() && !told.is_empty() {
                target.done(&told.join("\n"), &items)?;
            }
            let changed = changed?;
            told.push(match (self.pretend, self.destroy_all) {
                (true, _) => format!("Committing {} would involve: {}", it.name, changed.plan.join("; ")),
                (false, true) => format!("Destroy {} initiated", it.name),
                (false, false) => format!("Committed {}", it.name),
            });
            items.push(changed.object);
        }
        target.done(&told.join("\n"), &items)
    }
}

/// List the controller's objects; -o wide lists the instances or items of each
#[derive(Args)]
struct Describe {
    /// Show only the object with this name
    name: Option<String>,
    /// Show only objects with all of these tags
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    tags: Vec<String>,
    /// Format each object with this Go template
    #[arg(short, long, value_name = "TEMPLATE")]
    view: Option<String>,
}

impl Act for Describe {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let wanted = tags(&self.tags)?;
        let mut found =
            target.client.controller(target.name.subtype()).describe(self.name.as_deref()).await?;
        if let Some(name) = self.name.as_ref().filter(|_| found.is_empty()) {
            return Err(absent(target, name));
        }
        found.retain(|it| {
            let its: Tags = serde_json::from_value(it["metadata"]["tags"].clone()).unwrap_or_default();
            has(&its, &wanted)
        });
        if let Some(view) = &self.view {
            for it in found {
                output::block(&viewed(view, it).await?)?;
            }
            return Ok(0);
        }
        target.table(if target.global.output == Format::Wide { collections(found) } else { objects(found) })
    }
}

fn absent(target: &Target, name: &str) -> Failure {
    Failure::new(format!("{} has no object `{name}`", target.name)).exit(report::NOT_FOUND)
}

fn text(value: &Value) -> String {
    value.as_str().filter(|it| !it.is_empty()).unwrap_or("-").to_owned()
}

pub(super) fn objects(items: Vec<Value>) -> Table {
    let row =
        |it: &Value| vec![text(&it["kind"]), text(&it["metadata"]["name"]), text(&it["metadata"]["id"])];
    let rows = items.iter().map(row).collect();
    Table { kind: "ObjectList", header: vec!["KIND", "NAME", "ID"], rows, items }
}

/// What the state of each object lists: the instances of a group, or the items of other controllers.
fn collections(items: Vec<Value>) -> Table {
    let mut rows = Vec::new();
    for object in &items {
        let name = text(&object["metadata"]["name"]);
        let state = &object["state"];
        for it in state["Instances"].as_array().into_iter().flatten() {
            rows.push(vec![name.clone(), text(&it["ID"]), "-".to_owned(), it["Tags"].to_string()]);
        }
        for it in state.as_array().into_iter().flatten() {
            rows.push(vec![name.clone(), text(&it["Key"]), text(&it["State"]), it["Data"].to_string()]);
        }
    }
    Table { kind: "ObjectList", header: vec!["COLLECTION", "KEY", "STATE", "DATA"], rows, items }
}

/// Stop managing an object without destroying its resources
#[derive(Args)]
struct Free {
    /// The name of the object [default: OBJECT in PLUGIN/OBJECT]
    name: Option<String>,
}

impl Act for Free {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        // Without a name a controller frees all that it has.
        let own = Some(target.name.subtype()).filter(|it| !it.is_empty()).map(str::to_owned);
        let name = self.name.or(own).ok_or_else(|| {
            Failure::usage(
                "missing argument: `free` needs the name of the object that the controller plugin should \
                 stop managing",
            )
        })?;
        let freed = target.client.controller(target.name.subtype()).free(Some(&name)).await?;
        if freed.is_empty() {
            return Err(absent(target, &name));
        }
        target.done(&format!("Freed {name}"), &freed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_have_columns_whatever_their_state_is() {
        let group = json!({
            "kind": "group", "metadata": {"name": "group/web", "id": "web", "tags": null},
            "state": {"Instances": [{"ID": "i-1", "Tags": {"a": "b"}}], "Converged": true},
        });
        let pool = json!({
            "kind": "pool", "metadata": {"name": "p1"},
            "state": [{"Key": "k1", "Ordinal": 0, "State": "READY", "Data": {"n": 1}}],
        });
        let all = vec![group, pool];
        assert_eq!(objects(all.clone()).rows, [["group", "group/web", "web"], ["pool", "p1", "-"]]);
        let rows = [["group/web", "i-1", "-", r#"{"a":"b"}"#], ["p1", "k1", "READY", r#"{"n":1}"#]];
        assert_eq!(collections(all).rows, rows);
    }
}
