//! `infrakit cluster upgrade`: replaces the managers' and the agents' program in place. New machines download theirs from the managers, so
//! no spec changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use agent::upgrade::{PROBE, PROGRAM};
use api::{Client, proto as pb};
use data_encoding::HEXLOWER;
use semver::Version;
use sha2::{Digest, Sha256};
use spi::boot::Architecture;

use super::handover::{read_program, upload_other_programs};
use super::{agents, program};
use crate::access::credentials;
use crate::access::home;
use crate::console::{self, confirm};
use crate::control_plane::repair;
use crate::failure::Failure;
use crate::interrupt::interrupted;
use crate::managers::members;
use crate::spec::file::ClusterFile;
use crate::spec::update::{client_of, stored};
use crate::{backups, exit};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// It is beside the installed program, which it replaces by a rename.
const NEXT_PROGRAM: &str = "/usr/bin/infrakit.next";
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// An unknown host key would stop the upgrade halfway. The error names all of them, with their fingerprints.
async fn check_host_keys(file: &ClusterFile, client: &Client) -> Result<(), Failure> {
    let logins = file.logins();
    let mut refusals = Vec::new();
    for machine in members::of_group(client, &file.control_plane()).await? {
        if !logins.knows_host_key(&machine) {
            refusals.extend(logins.remote(&machine, None)?.run(":").await.err());
        }
    }
    let causes = Vec::from_iter(refusals.iter().map(|it| it.cause.as_str())).join("\n");
    refusals.pop().map_or(Ok(()), |last| {
        let what = "cannot log in to every control-plane machine, so nothing was changed".to_owned();
        Err(Failure { what, ..last }.cause(causes))
    })
}

/// A machine finishes its own upgrade, or undoes it, without this command.
fn unfinished(failure: Failure) -> Failure {
    failure.remedy("a manager whose upgrade has begun finishes it by itself; run the command again to check it and to continue")
}

/// The flags of `infrakit cluster upgrade`.
pub struct Options {
    pub no_backup: bool,
    pub yes: bool,
}

pub async fn run(file: ClusterFile, options: &Options, host: Option<&str>) -> Result<String, Failure> {
    // Ctrl-C also ends `ssh`, which must not look like a failed upgrade.
    tokio::select! {
        biased;
        () = interrupted()? => Err(unfinished(Failure::new("interrupted").exit(exit::INTERRUPTED))),
        result = upgrade(file, options, host) => result,
    }
}

async fn upgrade(file: ClusterFile, options: &Options, host: Option<&str>) -> Result<String, Failure> {
    let name = &file.name;
    let _lock = home::lock(&file.name)?;
    let client = client_of(&file.name, host).await?;
    let applied = stored(&client, name).await?.0;
    program::check_upgrade(&file, &applied, &client).await?;
    let mut needs_backup = backups::can_be_taken(&applied.cluster, &client).await? && !options.no_backup;
    check_no_downgrade(&settled_managers(&client, &file).await?, VERSION)?;
    check_host_keys(&file, &client).await?;
    confirm(
        options.yes,
        &format!("This restarts the managers of cluster `{name}` one at a time, with InfraKit {VERSION}"),
        name,
    )
    .await?;
    let mut steps = console::steps();
    let mut seen = BTreeSet::new();
    // The leader is last, so the leadership moves only once.
    while let Some(node) = settled_managers(&client, &file)
        .await?
        .into_iter()
        .filter(|it| !seen.contains(&it.id))
        .min_by_key(|it| it.role == "Leader")
    {
        seen.insert(node.id);
        let machines = members::of_group(&client, &file.control_plane()).await?;
        let Some(machine) = machines.iter().find(|it| it.id.as_str() == node.instance) else {
            console::warn(&format!(
                "manager `{}` is not on a control-plane machine; upgrade it yourself",
                node.name
            ));
            continue;
        };
        let remote = file.logins().remote(machine, None)?;
        let probe = remote.run(PROBE).await?;
        let architecture = probe.lines().find_map(Architecture::named);
        let architecture = architecture.ok_or_else(|| {
            Failure::new(format!("machine `{}` has an unsupported CPU architecture", machine.id))
        })?;
        let program = read_program(architecture)?;
        let is_current = probe.matches(&HEXLOWER.encode(&Sha256::digest(&program))).count() >= 2;
        if is_current {
            remote.run(&format!("{PROGRAM} agent upgrade")).await?;
        } else {
            if std::mem::take(&mut needs_backup) {
                let taken = backups::take_on(&remote).await;
                steps.done(&backups::describe(&taken.map_err(|it| {
                    it.remedy("fix the backup error, or pass --no-backup; nothing was changed")
                })?));
            }
            steps.waits(&format!("upgrading manager `{}`", node.name), "");
            remote.upload(program, NEXT_PROGRAM).await?;
            // The upload may have taken minutes.
            settled_managers(&client, &file).await?;
            remote.run(&format!("trap '' HUP PIPE; {NEXT_PROGRAM} agent upgrade")).await.map_err(|it| {
                if it.exit == exit::UNREACHABLE {
                    let what = format!("lost the connection during the upgrade of manager `{}`", node.name);
                    return unfinished(Failure { what, ..it });
                }
                Failure::new(format!("the upgrade of manager `{}` failed", node.name))
                    .cause(it.cause)
                    .remedy("no further manager was changed; see `infrakit manager ls`, and run the command again with a working program")
            })?;
        }
        upload_other_programs(&remote, architecture).await?;
        steps.done(&match is_current {
            true => format!("manager `{}` already runs this program", node.name),
            false => format!("upgraded manager `{}` from {}", node.name, node.version),
        });
    }
    drop(steps);
    // A cluster of 0.5.0 without a storage gets its first backups now.
    if applied.cluster.backups.is_some() && !credentials::is_key_saved(&client).await? {
        console::note(&credentials::save_key(&client, name).await?);
    }
    agents::install_all(&file, &repair::groups(&applied), &client).await?;
    Ok(format!("the control plane of cluster `{name}` runs InfraKit {VERSION}"))
}

fn check_no_downgrade(managers: &[pb::Node], program: &str) -> Result<(), Failure> {
    let own = Version::parse(program).expect("Cargo has checked the version");
    // A manager that has not announced itself yet has no version.
    let is_newer = |node: &&pb::Node| {
        Version::parse(&node.version).is_ok_and(|version| version.cmp_precedence(&own).is_gt())
    };
    managers.iter().find(is_newer).map_or(Ok(()), |it| {
        Err(Failure::new(format!("manager `{}` runs {}, and this program is {program}", it.name, it.version))
            .remedy("managers cannot be downgraded; run the command with the manager's release or a later one; nothing was changed")
            .exit(exit::REFUSED))
    })
}

/// Waits until one manager can restart without costing the quorum.
async fn settled_managers(client: &Client, file: &ClusterFile) -> Result<Vec<pb::Node>, Failure> {
    let began = Instant::now();
    loop {
        let status = client.status().await?;
        let group = status.groups.iter().find(|it| it.id == file.control_plane());
        let why = match (status.nodes.iter().find(|it| it.status != "Reachable"), group) {
            (Some(it), _) => format!("manager `{}` is not reachable", it.name),
            (None, Some(it)) if it.converged => return Ok(status.nodes),
            (None, group) => group.map(|it| it.summary.clone()).unwrap_or_default(),
        };
        if began.elapsed() > SETTLE_TIMEOUT {
            return Err(Failure::new("the control plane has not converged, so no manager is restarted now")
                .cause(why)
                .remedy(format!(
                    "see `infrakit why {}`, and run the command again afterwards",
                    file.control_plane()
                ))
                .exit(exit::REFUSED));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_program_is_refused() {
        for (manager, program, is_allowed) in [
            ("0.4.0", VERSION, true),
            (VERSION, VERSION, true),
            ("", VERSION, true),
            ("0.100.0", "0.6.0", false),
            ("0.7.0-rc.1", "0.6.0", false),
            ("0.6.0-rc.1", "0.6.0", true),
            ("0.6.0", "0.6.0-rc.1", false),
            ("0.6.0-rc.10", "0.6.0-rc.9", false),
            ("0.6.0+b", "0.6.0+a", true),
        ] {
            let managers = [pb::Node { version: manager.into(), ..Default::default() }];
            assert_eq!(check_no_downgrade(&managers, program).is_ok(), is_allowed, "{manager} to {program}");
        }
    }
}
