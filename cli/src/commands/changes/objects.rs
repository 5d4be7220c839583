//! Prints what a plan or a commit does to objects.

use api::proto as pb;
use serde_json::{Value, json};

use super::fields::Fields;
use crate::output;
use crate::report::{self, Failure};

pub(crate) fn as_json(changes: &[pb::ObjectChange]) -> Value {
    let change = |it: &pb::ObjectChange| {
        json!({
            "name": it.name,
            "storedRevision": it.stored_revision,
            "revision": (it.revision > 0).then_some(it.revision),
            "unchanged": it.unchanged,
            "actions": it.actions,
            "dataLoss": it.data_loss,
            "warnings": it.warnings,
        })
    };
    changes.iter().map(change).collect()
}

pub(crate) fn print(changes: &[pb::ObjectChange], fields: &[pb::FieldChange]) -> Result<(), Failure> {
    let fields = Fields::of(fields);
    for it in changes {
        output::line(&match (it.unchanged, it.revision, it.stored_revision) {
            (true, ..) => format!("{}: unchanged", it.name),
            (_, 0, 0) => format!("{} (new)", it.name),
            (_, 0, stored) => format!("{} (at revision {stored}): changed", it.name),
            (_, revision, _) => format!("{}: applied revision {revision}", it.name),
        })?;
        fields.print(&it.name)?;
        it.actions.iter().try_for_each(|action| output::line(&format!("  {action}")))?;
        if it.revision == 0 {
            print_data_loss(&it.data_loss)?;
        }
        it.warnings.iter().for_each(|it| report::warn(it));
    }
    Ok(())
}

pub(super) fn print_data_loss(parts: &[String]) -> Result<(), Failure> {
    if parts.is_empty() {
        return Ok(());
    }
    output::line(&format!(
        "  This destroys the data of {}, so `apply` needs --allow-data-loss.",
        parts.join(", ")
    ))
}
