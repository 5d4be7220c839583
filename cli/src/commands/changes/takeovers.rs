//! Prints the renames and imports of a plan or an apply.

use api::proto as pb;

use crate::output;
use crate::report::Failure;

pub(super) fn items(plan: &Option<pb::TakeoverPlan>) -> &[pb::Takeover] {
    plan.as_ref().map_or(&[], |it| &it.items)
}

pub(super) fn print(plan: &Option<pb::TakeoverPlan>) -> Result<(), Failure> {
    items(plan).iter().try_for_each(|it| match it.renamed_from.as_str() {
        "" => output::line(&format!("{}: import {}", it.name, it.instance)),
        former => output::line(&format!("{}: rename from {former}", it.name)),
    })
}
