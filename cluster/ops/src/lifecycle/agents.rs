//! Installs the agent on the running machines of a cluster, or gives it this release's program and a new credential.

use agent::resident::{MANAGERS, STATE_DIR, install_command};
use agent::upgrade::PROGRAM;
use api::{Client, proto as pb};
use data_encoding::HEXLOWER;
use futures_util::{StreamExt, stream};
use model::Description;
use sha2::{Digest, Sha256};
use spi::boot::{AgentCredential, Architecture};
use template::shell_quote;

use super::handover::read_program;
use crate::access::ssh::Remote;
use crate::console;
use crate::failure::Failure;
use crate::managers::members;
use crate::spec::file::ClusterFile;
use crate::wording::counted;

/// Each upload holds a copy of the program in memory.
const MAX_CONCURRENT_UPLOADS: usize = 4;

/// Only warns of the machines that it misses, because they keep working, and `infrakit doctor` names them.
pub(super) async fn install_all(
    file: &ClusterFile,
    groups: &[String],
    client: &Client,
) -> Result<(), Failure> {
    let mut steps = console::steps();
    steps.waits("installing the agents", "");
    let logins = &file.logins();
    let control_plane = members::of_group(client, &file.control_plane()).await?;
    let jump_host = logins.first_reachable(&control_plane).await?;
    let mut targets = Vec::new();
    for group in groups {
        let machines = members::of_group(client, group).await?;
        targets.extend(machines.into_iter().map(|machine| (group.clone(), machine)));
    }
    let install_or_explain = async |(group, machine): &(String, Description)| {
        let through = (*group != file.control_plane()).then_some(jump_host);
        let installed = async {
            let remote = logins.remote(machine, through)?;
            upload_program(&remote).await?;
            enroll(&remote, client, group, machine).await
        };
        installed.await.err().map(|failure| format!("{}: {}: {}", machine.id, failure.what, failure.cause))
    };
    let results = stream::iter(&targets).map(install_or_explain).buffered(MAX_CONCURRENT_UPLOADS);
    let failures: Vec<String> = results.filter_map(std::future::ready).collect().await;
    steps.done(&format!("installed the agent on {}", counted(targets.len() - failures.len(), "machine")));
    drop(steps);
    if !failures.is_empty() {
        console::warn(&format!(
            "these machines have no current agent, so they cannot change in place; run this command again when you can log in to them:\n{}",
            failures.join("\n")
        ));
    }
    Ok(())
}

/// Gives the agent this release's program, unless it has that already. Returns the machine's architecture.
pub(crate) async fn upload_program(remote: &Remote) -> Result<Architecture, Failure> {
    let own_program = format!("{STATE_DIR}/infrakit");
    let probe = format!(
        "uname -m; [ ! -e {STATE_DIR}/finished ] || echo finished; sha256sum {own_program} {PROGRAM} 2>/dev/null || :"
    );
    let probe = remote.run(&probe).await?;
    if !probe.lines().any(|line| line == "finished") {
        return Err(Failure::new("its boot has not finished").cause("see `infrakit why`"));
    }
    let architecture = probe.lines().find_map(Architecture::named);
    let architecture = architecture.ok_or_else(|| Failure::new("its CPU architecture is not supported"))?;
    let program = read_program(architecture)?;
    let digest = HEXLOWER.encode(&Sha256::digest(&program));
    let has_program = |path: &str| probe.lines().any(|line| line == format!("{digest}  {path}"));
    if has_program(PROGRAM) && !has_program(&own_program) {
        remote.run(&format!("ln -sf {PROGRAM} {own_program}")).await?;
    } else if !has_program(&own_program) {
        remote.upload(program, &own_program).await?;
    }
    Ok(architecture)
}

/// Gives the agent a new credential, and restarts it. Call [`upload_program`] first.
pub(crate) async fn enroll(
    remote: &Remote,
    client: &Client,
    group: &str,
    machine: &Description,
) -> Result<(), Failure> {
    let request = pb::EnrollAgentRequest { group: group.to_owned(), instance: machine.id.to_string() };
    let enrolled = client.call(async |it| it.agents().enroll(request.clone()).await).await?;
    let mut script = format!(
        "set -eu\nexport INFRAKIT_BOOT_DIR={STATE_DIR}\nsystemctl stop infrakit-agent 2>/dev/null || :\n"
    );
    script += &format!("echo {} >{STATE_DIR}/{MANAGERS}\n", shell_quote(&enrolled.managers.join(" ")));
    script += &install_command(&AgentCredential { subject: enrolled.subject, tokens: enrolled.tokens });
    remote.run(&script).await.map(drop)
}
