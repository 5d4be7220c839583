//! The scripts of a boot, in their order.

use std::ops::Range;

use kit::boot::{named_step, step_name, steps_of};
use model::boot::ADDRESS_CHECK;
use spi::boot::BootData;
use spi::steps::{Content, Step};
use template::shell_quote;

use super::{firewall, manager, mesh};
use crate::resident::{connect_command, install_command, packages_boot_script};

/// Calls the scripts by which flavors mark the end of a boot in their own cluster. See [`kit::boot::supervise`].
pub(super) const NOTIFY_FLAVORS: &str = r#"notify() { for it in "$INFRAKIT_BOOT_DIR"/report-*; do [ ! -e "$it" ] || sh -e "$it" "$1" || return; done; }"#;

/// The boot applies the agent's steps with the agent's code, so a new machine equals one that was updated.
fn apply_step(name: &str, steps: &[Step]) -> Option<String> {
    let input = shell_quote(&serde_json::json!(steps).to_string());
    let command = r#""$INFRAKIT_BOOT_DIR/infrakit" agent apply --state-dir "$INFRAKIT_BOOT_DIR""#;
    (!steps.is_empty()).then(|| named_step(name, &format!("printf %s {input} | {command}")))
}

pub(super) struct Plan {
    pub(super) scripts: Vec<String>,
    /// The manager's step may run beside these steps, which end before it.
    pub(super) beside_manager: Range<usize>,
}

/// `is_first` is the first machine of a cluster, which can ask no manager before it has started its own.
pub(super) fn plan(data: &BootData, is_first: bool) -> Plan {
    let mut steps = steps_of(&data.script).unwrap_or_else(|| vec![&data.script]);
    steps.retain(|it| !it.is_empty());
    let join_mesh = data
        .agent
        .as_ref()
        .filter(|_| data.has_mesh)
        .map(|it| named_step("join the mesh", &connect_command(it)));
    let mut scripts = Vec::new();
    // This comes first, so that an operator can log in whichever later step fails.
    if !data.host_key.is_empty() {
        let script = format!("key={}\n{}", shell_quote(&data.host_key), include_str!("host_key.sh"));
        scripts.push(named_step("install the SSH host key", &script));
    }
    scripts.extend((!data.firewall_rules.is_empty()).then(|| firewall::step(&data.firewall_rules)));
    let is_file = |step: &&Step| {
        matches!(step.content, Content::Text { .. })
            && (step.is_exclusive || data.settings.files.contains_key(&step.path))
    };
    // Nothing runs yet that could reload a file.
    let without_scripts = |step: &Step| {
        let mut step = step.clone();
        (step.reload, step.check) = Default::default();
        step
    };
    let files = Vec::from_iter(data.steps.iter().filter(is_file).map(without_scripts));
    scripts.extend(apply_step("write the files", &files));
    if !data.settings.packages.is_empty() {
        let names = Vec::from_iter(data.settings.packages.iter().cloned());
        scripts.push(named_step("install the packages", &packages_boot_script(&names)));
    }
    if data.has_mesh {
        scripts.push(mesh::step());
        scripts.extend(join_mesh.clone().filter(|_| !is_first));
    }
    // A user's own script may prepare the machine for its manager. And no manager may start at a blocked address, which is given up.
    let starts_early = data.is_founder && steps.iter().all(|it| step_name(it).is_some());
    let checks = steps.iter().position(|it| step_name(it) == Some(ADDRESS_CHECK)).map_or(0, |at| at + 1);
    let first_beside = scripts.len() + checks;
    scripts.extend(steps.into_iter().map(str::to_owned));
    // Removing a sysctl must restore the value that the orchestrator has set, so the rest comes after the flavor's scripts.
    scripts.extend(apply_step("apply the node's settings", &data.steps));
    let beside_manager =
        if starts_early && data.settings.manager.is_some() { first_beside..scripts.len() } else { 0..0 };
    scripts.extend(data.settings.manager.as_ref().map(|setup| manager::step(data, setup)));
    scripts.extend(join_mesh.filter(|_| data.is_founder));
    scripts.extend(data.agent.as_ref().map(|it| named_step("start the agent", &install_command(it))));
    let notify = format!(
        "{NOTIFY_FLAVORS}\nn=0; until notify finished; do [ $((n += 1)) -lt 100 ] || exit; sleep 2; done"
    );
    scripts.push(named_step("finish", &notify));
    scripts.extend(data.is_founder.then(manager::end_founding));
    Plan { scripts, beside_manager }
}

#[cfg(test)]
mod tests {
    use kit::boot::supervise;
    use serde_json::json;

    use super::*;

    /// The names of the steps beside which the manager starts.
    fn beside_manager(is_founder: bool, steps: &[String]) -> Vec<String> {
        let data = json!({"Script": supervise(steps), "IsFounder": is_founder, "Settings": {"Manager": {}}});
        let Plan { scripts, beside_manager } = plan(&serde_json::from_value(data).unwrap(), true);
        assert!(
            beside_manager.is_empty() || step_name(&scripts[beside_manager.end]) == Some("start the manager")
        );
        scripts[beside_manager].iter().map(|it| step_name(it).unwrap().to_owned()).collect()
    }

    #[test]
    fn only_a_founder_without_own_scripts_starts_its_manager_early() {
        let steps = [ADDRESS_CHECK, "install", "init"].map(|name| named_step(name, "true"));
        assert_eq!(beside_manager(true, &steps), ["install", "init"]);
        assert!(beside_manager(false, &steps).is_empty());
        assert!(
            beside_manager(true, &[&steps[..], &["#!/bin/sh\nmount /var/lib".to_owned()]].concat())
                .is_empty()
        );
    }
}
