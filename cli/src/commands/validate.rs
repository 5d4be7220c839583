//! `infrakit validate`: checks spec files without a cluster.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde_json::json;

use super::changes::Named;
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct ValidateArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
}

pub(crate) async fn run(args: ValidateArgs, global: &Global) -> Result<u8, Failure> {
    let declared = args.named.read(&args.reading).await?;
    declared.check_cluster()?;
    let (mut errors, mut items, mut lines, mut files) = (Vec::new(), Vec::new(), Vec::new(), BTreeMap::new());
    for ((spec, file), findings) in declared.specs.iter().zip(declared.files()).zip(declared.findings()) {
        if let Some(first) = files.insert(&spec.id, file) {
            errors.push(format!("{file}: group `{}` is already declared in {first}", spec.id));
        }
        errors.extend(findings.errors);
        findings.warnings.iter().for_each(|it| report::warn(it));
        let unchecked = Vec::from_iter(BTreeSet::from_iter(findings.unchecked));
        lines.push(match &unchecked[..] {
            [] => format!("{}: valid", spec.id),
            some => {
                format!("{}: valid; `infrakit plan` checks the properties of {}", spec.id, some.join(" and "))
            }
        });
        items.push(json!({"group": spec.id.as_str(), "file": file, "warnings": findings.warnings, "uncheckedPlugins": unchecked}));
    }
    let mut objects = Vec::new();
    for name in declared.objects.iter().map(|it| it.key.path()) {
        if objects.contains(&name) {
            errors.push(format!("{name} is declared twice"));
        }
        lines.push(format!(
            "{name}: valid; `infrakit plan` checks its plugins, templates and references to other objects"
        ));
        objects.push(name);
    }
    if !errors.is_empty() {
        let count = if errors.len() > 1 { format!("{} problems\n", errors.len()) } else { String::new() };
        let failure = Failure::new(count + &errors.join("\n")).exit(report::INVALID_FILE);
        return Err(Failure { number: Some(api::Code::Invalid.number()), ..failure });
    }
    if !output::object(global.output, "Validation", json!({ "items": items, "objects": objects }))? {
        lines.iter().try_for_each(|it| output::line(it))?;
    }
    Ok(0)
}
