//! Prints the renames and imports of a plan or an apply.

use api::proto as pb;

use crate::output;
use crate::report::{self, Failure};

pub(super) fn items(plan: &Option<pb::TakeoverPlan>) -> &[pb::Takeover] {
    plan.as_ref().map_or(&[], |it| &it.items)
}

pub(super) fn print(plan: &Option<pb::TakeoverPlan>) -> Result<(), Failure> {
    plan.iter().flat_map(|it| &it.warnings).for_each(|it| report::warn(it));
    items(plan).iter().try_for_each(|it| match it.renamed_from.as_str() {
        "" => output::line(&format!("{}: import {}", it.name, it.instance)),
        former => output::line(&format!("{}: rename from {former}", it.name)),
    })
}
