//! The verbs of groups, which are named by the object, as in `group/web`, or by the first word behind the verb.

use std::sync::Arc;

use clap::{ArgAction, Args};
use model::{GroupId, InstanceId};
use serde_json::{Value, json};
use spi::Groups;

use super::input::Input;
use super::members::Columns;
use super::target::{Table, Target};
use super::verb::{Act, Verb};
use crate::report::{self, Failure};

pub(super) const VERBS: &[Verb] = &[
    Verb::of::<Ls>("ls"),
    Verb::of::<Scale>("scale"),
    Verb::of::<Inspect>("inspect"),
    Verb::of::<Commit>("commit-group"),
    Verb::of::<Destroy>("destroy"),
    Verb::of::<DestroyInstance>("destroy-instance"),
    Verb::of::<Free>("free-group"),
    Verb::of::<All>("groups"),
];

/// The group that is meant, and the words that are left. An object that stands for all groups is `PLUGIN`, or `PLUGIN/groups`.
fn meant<'a>(object: &str, words: &'a [String]) -> Result<(GroupId, &'a [String]), Failure> {
    let first = words.split_first();
    match object {
        "" | "groups" => first.map(|(id, rest)| (GroupId::new(id), rest)).ok_or_else(|| {
            Failure::usage("the group name is missing")
                .remedy("put the name after the verb, or use PLUGIN/GROUP as the object")
        }),
        // Whoever names it twice means it once.
        one => {
            let rest = first.filter(|(id, _)| *id == one).map_or(words, |(_, rest)| rest);
            Ok((GroupId::new(one), rest))
        }
    }
}

/// The same for a verb that takes nothing else.
fn alone(target: &Target, words: &[String]) -> Result<GroupId, Failure> {
    match meant(target.name.subtype(), words)? {
        (id, []) => Ok(id),
        (id, [word, ..]) => {
            Err(Failure::usage(format!("unexpected argument `{word}`: the group is already given as `{id}`")))
        }
    }
}

/// List the members of a group
#[derive(Args)]
struct Ls {
    /// The group name (omit with PLUGIN/GROUP), followed by the instance IDs to show [default: all]
    #[arg(value_name = "GROUP MEMBER")]
    words: Vec<String>,
    #[command(flatten)]
    columns: Columns,
}

impl Act for Ls {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, members) = meant(target.name.subtype(), &self.words)?;
        let found = target.client.groups(target.name.subtype()).describe(&id).await?;
        let found = found.instances.into_iter().map(Arc::unwrap_or_clone).collect();
        self.columns.print(target, found, members).await
    }
}

/// Show or change the desired size of a group
#[derive(Args)]
struct Scale {
    /// The group name (omit with PLUGIN/GROUP), followed by the new size
    #[arg(value_name = "GROUP SIZE")]
    words: Vec<String>,
}

impl Act for Scale {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, rest) = meant(target.name.subtype(), &self.words)?;
        let wanted = match rest {
            [] => None,
            [size] => Some(size.parse::<u32>().map_err(|_| {
                Failure::usage(format!(
                    "`{size}` is not a valid group size; expected a whole number, 0 or greater"
                ))
            })?),
            [_, word, ..] => return Err(Failure::usage(format!("unexpected argument `{word}`"))),
        };
        let groups = target.client.groups(target.name.subtype());
        let size = groups.size(&id).await?;
        let mut text = format!("Group {id} at {size} instances");
        if let Some(wanted) = wanted {
            groups.set_size(&id, wanted).await?;
            text.push_str(&format!(", scale to {wanted}"));
        }
        target.done(&text, &[json!({"ID": id.as_str(), "Size": wanted.unwrap_or(size)})])
    }
}

async fn specs(target: &Target) -> Result<Vec<(GroupId, Value)>, Failure> {
    let all = target.client.groups(target.name.subtype()).inspect().await?;
    let item = |id: &GroupId, properties: &str| {
        let properties: Value = serde_json::from_str(properties).unwrap_or_default();
        json!({"ID": id.as_str(), "Properties": properties})
    };
    Ok(all.into_iter().map(|(id, it)| (id.clone(), item(&id, it.as_json()))).collect())
}

/// Show the spec of a group
#[derive(Args)]
struct Inspect {
    /// The group name (omit with PLUGIN/GROUP)
    group: Vec<String>,
}

impl Act for Inspect {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let wanted = alone(target, &self.group)?;
        let found = specs(target).await?.into_iter().find(|(id, _)| *id == wanted);
        let (_, spec) = found.ok_or_else(|| {
            Failure::new(format!("{} has no group `{wanted}`", target.name)).exit(report::NOT_FOUND)
        })?;
        target.value("GroupSpec", &spec)
    }
}

/// Create or update groups from a spec file
#[derive(Args)]
struct Commit {
    #[command(flatten)]
    groups: Input,
    /// Show the plan without changing anything
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    #[arg(action = ArgAction::Set, hide_default_value = true, hide_possible_values = true)]
    pretend: bool,
}

impl Act for Commit {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let groups = target.client.groups(target.name.subtype());
        let (mut told, mut items) = (Vec::new(), Vec::new());
        for it in self.groups.specs().await? {
            let committed = groups.commit(&GroupId::new(&it.name), &it.properties(), self.pretend).await;
            // What was said of the first ones stays said when one is refused.
            if committed.is_err() && !told.is_empty() {
                target.done(&told.join("\n"), &items)?;
            }
            let details = committed?;
            told.push(match self.pretend {
                true => format!("Committing {} would involve: {details}", it.name),
                false => format!("Committed {}: {details}", it.name),
            });
            items.push(json!({"ID": it.name, "Details": details}));
        }
        target.done(&told.join("\n"), &items)
    }
}

/// Drain and destroy all members of a group and remove the group, without confirmation
#[derive(Args)]
struct Destroy {
    /// The group name (omit with PLUGIN/GROUP)
    group: Vec<String>,
}

impl Act for Destroy {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let id = alone(target, &self.group)?;
        target.client.groups(target.name.subtype()).destroy(&id).await?;
        target.done(&format!("Destroy {id} initiated"), &[json!({"ID": id.as_str()})])
    }
}

/// Destroy members and reduce the group's size by that number, without confirmation
#[derive(Args)]
struct DestroyInstance {
    /// The group name (omit with PLUGIN/GROUP), followed by the instance IDs
    #[arg(value_name = "GROUP MEMBER")]
    words: Vec<String>,
}

impl Act for DestroyInstance {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (id, members) = meant(target.name.subtype(), &self.words)?;
        if members.is_empty() {
            return Err(
                Failure::usage("no instance IDs were given").remedy("pass the IDs that the `ls` verb prints")
            );
        }
        let instances: Vec<InstanceId> = members.iter().map(InstanceId::new).collect();
        target.client.groups(target.name.subtype()).destroy_instances(&id, &instances).await?;
        let told = format!("Destroy {} of {id} initiated", members.join(", "));
        target.done(&told, &[json!({"ID": id.as_str(), "Instances": members})])
    }
}

/// Stop managing a group without destroying its instances
#[derive(Args)]
struct Free {
    /// The group name (omit with PLUGIN/GROUP)
    group: Vec<String>,
}

impl Act for Free {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let id = alone(target, &self.group)?;
        target.client.groups(target.name.subtype()).free(&id).await?;
        target.done(&format!("Freed {id}"), &[json!({"ID": id.as_str()})])
    }
}

/// List the groups
#[derive(Args)]
struct All {}

impl Act for All {
    async fn run(self, target: &Target) -> Result<u8, Failure> {
        let (rows, items) =
            specs(target).await?.into_iter().map(|(id, it)| (vec![id.to_string()], it)).unzip();
        target.table(Table { kind: "GroupSpecList", header: vec!["ID"], rows, items })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_named_by_the_object_or_by_the_first_word() {
        let words = |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
        for (object, said, group, rest) in [
            ("", "web 3", "web", "3"),
            ("groups", "web i-1 i-2", "web", "i-1 i-2"),
            ("web", "3", "web", "3"),
            ("web", "web 3", "web", "3"),
            ("web", "", "web", ""),
        ] {
            let said = words(said);
            let (id, left) = meant(object, &said).unwrap_or_else(|failure| panic!("{}", failure.what));
            assert_eq!((id.as_str(), left), (group, &words(rest)[..]), "{object} {said:?}");
        }
        assert_eq!(meant("groups", &[]).expect_err("none is named").exit, report::USAGE);
    }
}
