//! `infrakit cluster rotate`: replaces the keys with which a former admin, or whoever has a backup, could get in.
//!
//! The managers store what is left to do, so any admin can continue an interrupted rotation. Each part can be repeated.

mod kubernetes;
mod swarm;

use std::time::{Duration, Instant};

use agent::boot::manager::SOCKET;
use api::{Client, Code, proto as pb};
use model::objects::cluster::KeyStage;
use serde::{Deserialize, Serialize};

use super::agents;
use crate::access::credentials;
use crate::access::home::{self, Record};
use crate::console::{self, confirm};
use crate::control_plane::repair;
use crate::failure::Failure;
use crate::interrupt::interrupted;
use crate::login::session::Session;
use crate::managers::requests::request_id;
use crate::managers::{feature_level, members};
use crate::spec::file::ClusterFile;
use crate::spec::update::{client_of, stored};
use crate::{backups, exit};

const VARIABLE: &str = "infrakit.key-rotation";
const AUTHORITY_TIMEOUT: Duration = Duration::from_mins(3);

/// In the order of a rotation. The backup key comes first, so that the old one opens no backup with a new key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    BackupKey,
    Logins,
    Orchestrator,
}

/// The flags of `infrakit cluster rotate`.
pub struct Options {
    /// Empty for all.
    pub only: Vec<Part>,
    pub yes: bool,
    pub timeout: Duration,
}

/// This is a stored format.
#[derive(Serialize, Deserialize)]
struct Progress {
    remaining: Vec<Part>,
    /// The stage at which Kubernetes has its new keys.
    last_stage: u32,
}

impl Progress {
    async fn load(client: &Client) -> Result<Option<Self>, Failure> {
        let request = pb::GetVariableRequest { key: VARIABLE.to_owned() };
        match client.call(async |it| it.variables().get(request.clone()).await).await {
            Ok(variable) => {
                Ok(serde_json::from_str(&variable.value).ok().filter(|it: &Self| !it.remaining.is_empty()))
            }
            Err(error) if error.code == Code::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn store(progress: Option<&Self>, client: &Client) -> Result<(), Failure> {
        let value = progress.map(|it| serde_json::json!(it).to_string());
        let changes = vec![pb::VariableChange { key: VARIABLE.to_owned(), value, if_index: None }];
        let request = pb::ChangeVariablesRequest { request_id: request_id(), changes, if_version: None };
        client.call(async |it| it.variables().change(request.clone()).await).await?;
        Ok(())
    }
}

impl Part {
    fn effect(self, is_kubernetes: bool) -> &'static str {
        match self {
            Self::Logins => {
                "InfraKit's CA: every token and login ends, and everyone else needs a new invitation"
            }
            Self::BackupKey => "the backup key: other admins must fetch it again",
            Self::Orchestrator if is_kubernetes => {
                "Kubernetes' CAs, service-account key and key for Secrets: each machine is drained three times, one at a time"
            }
            Self::Orchestrator => "the Swarm's CA and join tokens: no task restarts",
        }
    }
}

/// Gives a failure a remedy, unless it has one.
fn resumable(failure: Failure) -> Failure {
    match failure.remedy.is_empty() {
        true => failure.remedy("the cluster keeps working; run the command again to continue the rotation"),
        false => failure,
    }
}

pub async fn run(file: ClusterFile, options: &Options, host: Option<&str>) -> Result<String, Failure> {
    let result = tokio::select! {
        biased;
        () = interrupted()? => Err(Failure::new("interrupted").exit(exit::INTERRUPTED)),
        result = Box::pin(rotate(&file, options, host)) => result,
    };
    result.map_err(resumable)
}

async fn rotate(file: &ClusterFile, options: &Options, host: Option<&str>) -> Result<String, Failure> {
    let name = &file.name;
    let _lock = home::lock(name)?;
    let deadline = Instant::now() + options.timeout;
    // An interrupted run may have ended the saved login.
    let mut client = log_in(file, &backups::control_plane(file, host).await?).await?;
    feature_level::require_for_clusters(&client).await?;
    let applied = stored(&client, name).await?.0;
    let is_kubernetes = applied.cluster.is_kubernetes();
    let mut outcome = format!("cluster `{name}` has its new keys");
    let mut progress = match Progress::load(&client).await? {
        Some(unfinished) => {
            console::note("continuing an unfinished rotation");
            outcome += "; if a key may have leaked since this rotation began, run the command again";
            unfinished
        }
        None => {
            let all = [Part::BackupKey, Part::Logins, Part::Orchestrator].into_iter();
            let remaining = all.filter(|it| options.only.is_empty() || options.only.contains(it)).collect();
            Progress { remaining, last_stage: applied.cluster.key_stage().next().end().0 }
        }
    };
    progress.remaining.iter().for_each(|it| console::note(&format!("  {}", it.effect(is_kubernetes))));
    if applied.cluster.is_observed() && progress.remaining.contains(&Part::Orchestrator) {
        return Err(Failure::new("InfraKit only observes this cluster, so it leaves the orchestrator's keys alone").remedy("pass `--only logins,backup-key`, or first apply the file with `Adopted.Observe: false`; nothing was changed").exit(crate::exit::REFUSED));
    }
    if is_kubernetes && progress.remaining.contains(&Part::Orchestrator) {
        kubernetes::preview(&client, &applied).await?;
    }
    confirm(options.yes, &format!("This replaces those keys of cluster `{name}`"), name).await?;
    while let Some(part) = progress.remaining.first() {
        Progress::store(Some(&progress), &client).await?;
        match part {
            Part::Logins => client = rotate_logins(file, &applied, &client).await?,
            Part::BackupKey => console::note(&credentials::rotate_key(&client, name).await?),
            Part::Orchestrator if is_kubernetes => {
                kubernetes::rotate(&client, name, KeyStage(progress.last_stage), deadline).await?;
            }
            Part::Orchestrator => swarm::rotate(file, &client, deadline).await?,
        }
        progress.remaining.remove(0);
    }
    Progress::store(None, &client).await?;
    if applied.cluster.backups.is_some() {
        let taken = backups::take(file, Record::load(name)?.context.as_deref()).await.map_err(|it| {
            it.remedy("the keys are replaced, but every backup has the old ones; correct the cause, and run `infrakit cluster backup FILE`")
        })?;
        console::note(&backups::describe(&taken));
    }
    Ok(outcome)
}

/// Logs in by SSH, and saves the contexts. A rotation of InfraKit's CA would end the login, so this first waits for its end.
async fn log_in(file: &ClusterFile, control_plane: &[model::Description]) -> Result<Client, Failure> {
    let logins = file.logins();
    let remote = logins.remote(logins.first_reachable(control_plane).await?, None)?;
    let began = Instant::now();
    loop {
        let shown = remote.run(&format!("/usr/bin/infrakit -H {SOCKET} ca show")).await?;
        if shown.contains("no rotation is in progress") {
            break;
        }
        if began.elapsed() > AUTHORITY_TIMEOUT {
            return Err(Failure::new("the managers have not finished replacing InfraKit's CA")
                .cause(shown.trim())
                .remedy("start or remove the managers that are down, and run the command again")
                .exit(exit::DEADLINE));
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    let session = Session::open(file, control_plane).await?;
    let mut record = Record::load(&file.name)?;
    session.save_all(file, &mut record).await?;
    client_of(&file.name, record.context.as_deref()).await
}

/// Returns the client of a new login.
async fn rotate_logins(
    file: &ClusterFile,
    applied: &ClusterFile,
    client: &Client,
) -> Result<Client, Failure> {
    let mut steps = console::steps();
    steps.waits("replacing InfraKit's CA", "");
    let machines = members::of_group(client, &file.control_plane()).await?;
    let logins = file.logins();
    let remote = logins.remote(logins.first_reachable(&machines).await?, None)?;
    remote.run(&format!("/usr/bin/infrakit -H {SOCKET} ca rotate")).await?;
    let client = log_in(file, &machines).await?;
    steps.done("replaced InfraKit's CA, and logged you in again");
    drop(steps);
    // An agent that has not called during those seconds has no valid token.
    agents::install_all(file, &repair::groups(applied), &client).await?;
    Ok(client)
}
