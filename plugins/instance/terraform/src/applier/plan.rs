//! Plans changes to chosen resources, and applies a plan only if it does nothing else.

use std::collections::BTreeSet;

use spi::{Class, Error};

use super::Applier;
use crate::program::{LOCK, Turn};
use crate::run_log::RunLog;

const PLAN: &str = "infrakit.plan";

impl Applier {
    /// Plans something with these resources. It is an error if the plan has anything that may not be done.
    pub(super) async fn plan(
        &self,
        targets: &BTreeSet<String>,
        words: &[&str],
        may: impl Fn(&str, &str) -> bool,
    ) -> Result<Result<(), Unplanned>, Error> {
        let out = format!("-out={PLAN}");
        let targets: Vec<String> = targets.iter().map(|it| format!("-target={it}")).collect();
        // It ends with the plugin, and would leave the state locked. A plan of a state that has changed is not applied.
        let mut all = vec!["plan", "-json", "-refresh=false", "-lock=false", &out];
        all.extend(words);
        all.extend(targets.iter().map(String::as_str));
        let answer = self.ask(&all).await?;
        let log = RunLog::read(&answer.said);
        if let Some((address, action)) = log.planned.iter().find(|(address, action)| !may(address, action)) {
            let why = format!(
                "it would {action} {address}, which nobody has asked for; `terraform plan` in {} says why",
                self.directory.path().display()
            );
            let address = Some(address.clone());
            return Ok(Err(Unplanned { class: Class::Conflict, why, address, file: None }));
        }
        if answer.is_yes {
            return Ok(Ok(()));
        }
        let Some(problem) = log.problems.first() else {
            let why = format!("{} {}", log.why(""), answer.errors.trim());
            return Ok(Err(Unplanned { class: Class::Unavailable, why, address: None, file: None }));
        };
        let is_invalid = problem.file().is_some();
        Ok(Err(Unplanned {
            class: if is_invalid { Class::InvalidSpec } else { Class::Unavailable },
            why: problem.what(),
            address: problem.address.clone(),
            file: problem.file().map(str::to_owned),
        }))
    }

    pub(super) async fn carry_out(&self, turn: &mut Turn) -> Result<RunLog, Error> {
        let log = self.terraform.run(turn, &["apply", "-json", LOCK, PLAN]).await;
        // It has the values of all variables.
        let _ = std::fs::remove_file(self.directory.path().join(PLAN));
        log
    }
}

/// Why something is not planned, and whose fault that is.
pub(super) struct Unplanned {
    pub(super) class: Class,
    pub(super) why: String,
    pub(super) address: Option<String>,
    pub(super) file: Option<String>,
}
