//! Plans changes to chosen resources, and applies a plan only if it does nothing else.

use std::collections::BTreeSet;

use spi::{Class, Error};

use super::Applier;
use crate::program::{Answer, LOCK, Turn};
use crate::run_log::RunLog;

const PLAN: &str = "infrakit.plan";

impl Applier {
    /// Plans changes to these resources. `-target` includes their dependencies, so the plan may contain more. An update that
    /// `may` forbids is left out and reported as drift. Any other forbidden action is an error.
    pub(super) async fn plan(
        &self,
        targets: &BTreeSet<String>,
        words: &[&str],
        may: impl Fn(&str, &str) -> bool,
    ) -> Result<Result<(), Unplanned>, Error> {
        let out = format!("-out={PLAN}");
        let words = [words, &[&out]].concat();
        let (mut answer, mut log) = self.run_plan(targets, &words).await?;
        let forbidden =
            log.planned.iter().filter(|(address, action)| *action == "update" && !may(address, action));
        let drifted: BTreeSet<String> = forbidden.map(|(address, _)| address.clone()).collect();
        if !drifted.is_empty() {
            tracing::warn!(resources = ?drifted, "drift detected: these resources differ from their configuration and are left unchanged");
            self.directory.ignore_changes(&drifted)?;
            let again = self.run_plan(targets, &words).await;
            self.directory.ignore_changes(&BTreeSet::new())?;
            self.directory.change_drift(|all| all.extend(drifted))?;
            (answer, log) = again?;
        }
        if let Some((address, action)) = log.planned.iter().find(|(address, action)| !may(address, action)) {
            let why = format!(
                "the plan would {action} {address}, a change that InfraKit did not request; review this drift \
                 with `terraform plan` in {}, then apply it or correct the configuration",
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
        let is_invalid = problem.file().is_some() && !problem.is_plugin_failure();
        Ok(Err(Unplanned {
            class: if is_invalid { Class::InvalidSpec } else { Class::Unavailable },
            why: problem.what(),
            address: problem.address.clone(),
            file: problem.file().map(str::to_owned),
        }))
    }

    async fn run_plan(&self, targets: &BTreeSet<String>, words: &[&str]) -> Result<(Answer, RunLog), Error> {
        let targets: Vec<String> = targets.iter().map(|it| format!("-target={it}")).collect();
        // It ends with the plugin, and would leave the state locked. A plan of a state that has changed is not applied.
        let mut all = vec!["plan", "-json", "-refresh=false", "-lock=false"];
        all.extend(words);
        all.extend(targets.iter().map(String::as_str));
        let answer = self.ask(&all).await?;
        let log = RunLog::read(&answer.said);
        Ok((answer, log))
    }

    /// Forgets the drift that has been resolved.
    pub(super) async fn recheck_drift(&self) -> Result<(), Error> {
        let drifted = self.directory.drift()?;
        if drifted.is_empty() {
            return Ok(());
        }
        let (answer, log) = self.run_plan(&drifted, &[]).await?;
        if answer.is_yes {
            self.directory.change_drift(|all| all.retain(|it| log.planned.contains_key(it)))?;
        }
        Ok(())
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
