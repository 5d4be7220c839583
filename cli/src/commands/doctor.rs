//! `infrakit doctor`: prints the managers' diagnosis, and checks the plugins and the SSH host keys on this machine.

use std::time::Duration;

use api::proto::{DiagnoseRequest, Finding};
use api::{Client, Code};
use cluster_ops::managers::members;
use cluster_ops::spec::update::stored;
use diagnosis::doctor::finding::{self, bad, good, of_plugin, warning};
use diagnosis::doctor::{CALL_TIMEOUT, diagnose};
use kit::escape;
use model::problem::excerpt;
use model::tags;
use serde_json::{Value, json};
use spi::{Directory, Location};

use super::{client, has_local_plugins, means_cluster_plugins, plugins_dir};
use crate::global::Global;
use crate::output;
use crate::report::{FAILED, Failure};

/// Longer than all checks together when each reaches its timeout.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(global: &Global) -> Result<u8, Failure> {
    // A manager on this machine may use another directory than the user's default, as the packaged units do.
    let is_elsewhere = global.plugins_dir.is_none() && !has_local_plugins(global);
    let is_remote = means_cluster_plugins(global);
    let diagnosis = cluster(global, is_remote || is_elsewhere).await;
    let is_remote = is_remote || is_elsewhere && diagnosis.is_ok();
    let mut findings = diagnosis.unwrap_or_else(|failure| {
        let failure =
            Failure { what: failure.what.clone(), ..cluster_ops::managers::following::explain(failure) };
        let remedy = if failure.remedy.is_empty() {
            "start a majority of the managers, or pass the addresses of running managers with --host"
        } else {
            &failure.remedy
        };
        vec![bad(format!("cannot reach the managers: {}", failure.what), remedy)]
    });
    if !is_remote {
        plugins(global, &mut findings).await;
    }
    for it in &mut findings {
        (it.what, it.remedy) = (escape::line(&it.what), escape::line(&it.remedy));
    }
    let json = |it: &Finding| json!({"grade": it.grade, "what": it.what, "remedy": it.remedy});
    let items: Vec<Value> = findings.iter().map(json).collect();
    if !output::object(global.output, "Diagnosis", json!({ "items": items }))? {
        for finding in &findings {
            output::line(&format!("{:<5} {}", finding.grade, finding.what))?;
            if !finding.remedy.is_empty() {
                output::line(&format!("      {}", finding.remedy))?;
            }
        }
    }
    Ok(if findings.iter().any(|it| it.grade == finding::FAILED) { FAILED } else { 0 })
}

async fn cluster(global: &Global, with_plugins: bool) -> Result<Vec<Finding>, Failure> {
    let client = client(global).await?.with_deadline(CALL_TIMEOUT);
    // Without a leader, this is the newest status that any manager has.
    let status = client.status().await?;
    if status.outage.is_none() {
        let request = DiagnoseRequest { skip_plugins: !with_plugins, require_leader: true };
        let patient = client.clone().with_deadline(DIAGNOSIS_TIMEOUT);
        match patient.call(async |c| c.diagnostics().diagnose(request).await).await {
            // The manager that answered is cut off from the leader.
            Err(error) if error.code == Code::Conflict => {}
            other => {
                let mut findings = other?.findings;
                findings.extend(host_keys(&client).await.unwrap_or_else(|failure| {
                    let what = format!("cannot check the SSH host keys: {}", failure.what);
                    vec![warning(what, failure.remedy)]
                }));
                return Ok(findings);
            }
        }
    }
    Ok(diagnose(&client, &status, with_plugins).await)
}

/// The managers cannot check this, because the keys of machines from 0.5.0 are stored on the user's computer.
async fn host_keys(client: &Client) -> Result<Vec<Finding>, Failure> {
    let mut findings = Vec::new();
    for object in diagnosis::reads::objects(client, "cluster").await? {
        let (file, _) = stored(client, object.name.trim_start_matches("cluster/")).await?;
        let logins = file.logins_with(Vec::new());
        for group in &file.cluster.groups {
            let mut machines = members::of_group(client, group.as_str()).await?;
            // A machine that the leader has not listed yet has neither addresses nor tags.
            machines.retain(|it| !Location::of(it).addresses.is_empty());
            machines.retain(|it| !it.tags.contains_key(tags::HOST_KEY) && !logins.knows_host_key(it));
            if machines.is_empty() {
                continue;
            }
            let ids = excerpt(&Vec::from_iter(machines.iter().map(|it| it.id.as_str())).join(", "));
            findings.push(warning(
                format!(
                    "group `{group}`: this computer has no verified SSH host key of these instances: {ids}"
                ),
                "verify each fingerprint, and run `infrakit cluster trust FILE INSTANCE=FINGERPRINT`",
            ));
        }
    }
    Ok(findings)
}

async fn plugins(global: &Global, findings: &mut Vec<Finding>) {
    let directory = match plugins_dir(global) {
        Ok(path) => Directory::new(path),
        Err(failure) => {
            findings.push(warning(failure.what, failure.remedy));
            return;
        }
    };
    let path = directory.path().display().to_string();
    let found = match directory.list() {
        Ok(found) => found,
        Err(error) => {
            let remedy = "start plugins in that directory, or select another directory with --plugins-dir";
            findings.push(warning(format!("cannot read {path}: {error}"), remedy));
            return;
        }
    };
    if found.is_empty() {
        let remedy =
            "start plugins with `infrakit plugin start`, or select another directory with --plugins-dir";
        findings.push(warning(format!("there are no plugins in {path}"), remedy));
    }
    let mut answering = Vec::new();
    for plugin in found {
        match tokio::time::timeout(Duration::from_secs(5), plugin.client().hello()).await {
            Ok(Ok(_)) => answering.push(plugin.name.clone()),
            Ok(Err(error)) => findings.push(bad(
                format!("plugin `{}` does not answer: {error}", plugin.name),
                "restart the plugin; if it is no longer used, remove its entry from the plugin directory",
            )),
            Err(_) => findings.push(bad(
                format!("plugin `{}` did not answer within 5 s", plugin.name),
                "check the plugin's log and restart it",
            )),
        }
    }
    if !answering.is_empty() {
        findings.push(good(format!("plugins running in {path}: {}", answering.join(", "))));
    }
    let diagnosed = manager::plugin_list::diagnose(&directory).await.unwrap_or_default();
    findings.extend(diagnosed.iter().map(|it| of_plugin(it, "")));
}
