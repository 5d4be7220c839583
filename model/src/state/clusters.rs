//! A `cluster` object only describes its groups, so a change to the object alone would not do what its author expects.

use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{Change, Declaration, Verb};
use crate::ids::ObjectKey;
use crate::objects::ObjectSpec;
use crate::objects::cluster::is_cluster;

pub(super) fn check(change: &Change) -> Result<(), Refusal> {
    let (key, why) = match change {
        Change::DeclareObjects { objects, groups, .. } => (
            objects.iter().map(|it| &it.spec).find(|it| lacks_its_groups(it, groups)).map(|it| &it.key),
            "comes without its groups; apply its file with `infrakit apply` or `infrakit cluster create`",
        ),
        Change::DeleteObjects { keys, orphan: false } => (
            keys.iter().find(|it| is_cluster(it)),
            "cannot delete itself; run `infrakit cluster delete FILE`",
        ),
        Change::Object { key, verb: Verb::Pause } => {
            (Some(key).filter(|it| is_cluster(it)), "cannot be paused; pause its groups instead")
        }
        _ => return Ok(()),
    };
    key.map_or(Ok(()), |it| Err(ObjectRefusal::Invalid.because(format!("{} {why}", it.path()))))
}

fn lacks_its_groups(spec: &ObjectSpec, groups: &[Declaration]) -> bool {
    let is_declared = |key: &ObjectKey| {
        groups.iter().filter_map(|it| it.spec.as_group()).any(|it| ObjectKey::group(&it.id) == *key)
    };
    let mut used = spec.relations.uses.iter().filter(|it| it.key.as_group().is_some()).peekable();
    is_cluster(&spec.key) && (used.peek().is_none() || !used.all(|it| is_declared(&it.key)))
}
