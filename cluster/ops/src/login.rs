//! `infrakit cluster login` and `update-credentials`: the operator's access to the cluster, and the cluster's access to its provider.

pub mod endpoint;
pub mod invitation;
pub mod join;
mod oidc;
pub(crate) mod saved;
pub(crate) mod session;
pub mod shell;
pub mod trust;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use blueprint::{CLUSTER_TAG, FIREWALL};
use model::Description;
use model::objects::cluster::BackupLocation;
use model::objects::owned::COLLECTION_TAG;
use model::tags::Tags;
use serde_json::json;
use spi::{Call, Class, Instances, Reconfigure};

use crate::access::credentials;
use crate::access::home::{self, Record};
use crate::failure::Failure;
use crate::managers::feature_level;
use crate::managers::requests::request_id;
use crate::provider::account::{Account, Asset, POLL_INTERVAL};
use crate::spec::file::ClusterFile;
use crate::spec::host_firewall;
use crate::spec::update::{client_of, stored, warn_of_lost_sources};
use crate::{console, exit};

/// An agent waits 30 s for the plugins that it has restarted.
const AGENTS_TIMEOUT: Duration = Duration::from_secs(35);
use session::Session;

const FIREWALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The flags of `infrakit cluster login`.
pub struct Options {
    pub updates_firewall: bool,
    pub saves_backup_key: bool,
}

pub async fn run(file: ClusterFile, options: Options) -> Result<String, Failure> {
    let Options { updates_firewall, saves_backup_key } = options;
    let _lock = home::lock(&file.name)?;
    let account = Account::open(&file).await?;
    let mut record = Record::load(&file.name)?;
    let assets = account.list().await?;
    session::check_account(&file, &record, &assets).await?;
    if updates_firewall {
        match file.blueprint.features().needs_host_firewall() {
            true => update_host_firewall(&file, &account.control_plane_in(&assets)).await?,
            false => update_firewall(&file, &account, &assets).await?,
        }
        console::note(&format!(
            "updated the firewall; run `infrakit apply {}` to store the change",
            file.argument()
        ));
    }
    let session = Session::open(&file, &account.control_plane_in(&assets)).await?;
    check_is_founded(&file, &session).await?;
    if updates_firewall && let Ok((applied, _)) = stored(&session.client, &file.name).await {
        warn_of_lost_sources(&file.cluster, &applied.cluster);
    }
    if !record.id.is_empty() && assets.iter().all(|it| it.owner() != record.id) {
        session::forget(&file.name, &mut record)?;
    }
    let mut commands = session.save_all(&file, &mut record).await?;
    if saves_backup_key {
        commands += &format!("\n{}", credentials::save_key(&session.client, &file.name).await?);
    }
    Ok(format!("logged in to cluster `{}`; try:\n{commands}", file.name))
}

/// A login ends the record of a creation, which could then neither retry the first machine's boot nor start again.
pub(crate) async fn check_is_founded(file: &ClusterFile, session: &Session) -> Result<(), Failure> {
    let request = api::proto::GetVariableRequest { key: model::boot::FOUNDING.to_owned() };
    match session.client.call(async |it| it.variables().get(request.clone()).await).await {
        Ok(_) => Err(Failure::new(format!(
            "the first machine of cluster `{}` has not finished its boot",
            file.name
        ))
        .remedy(format!("continue with `infrakit cluster create {}`", file.argument()))
        .exit(exit::CONFLICT)),
        Err(error) if error.code == api::Code::NotFound => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Takes only `Access.From` from the file, because only `apply` checks a changed list of hosts.
async fn update_host_firewall(file: &ClusterFile, control_plane: &[Description]) -> Result<(), Failure> {
    let session = Session::open(file, control_plane).await?;
    let (mut applied, _) = stored(&session.client, &file.name).await?;
    if !applied.cluster.has_host_firewall() {
        return Err(Failure::new(format!("cluster `{}` has no firewall", file.name))
            .remedy("add `Hardened: true` to its file, and apply it")
            .exit(exit::NOT_FOUND));
    }
    applied.cluster.access = file.cluster.access.clone();
    // The paths of the keys are relative to the file.
    applied.cluster.provider.files = file.cluster.provider.files.clone();
    applied.path = file.path.clone();
    // One dead machine must not keep the operator from logging in.
    if let Err(failure) =
        host_firewall::update(&applied, &[&applied.cluster.control_plane], &session.client).await
    {
        console::warn(&format!("{}: {}", failure.what, failure.cause));
    }
    Ok(())
}

/// The managers report the change as drift, and leave it until the next `apply`.
async fn update_firewall(file: &ClusterFile, account: &Account, assets: &[Asset]) -> Result<(), Failure> {
    let declared = file.blueprint.firewalls(&file.name, &file.cluster)?;
    let own = || assets.iter().filter(|it| it.tag(COLLECTION_TAG) == file.name);
    let mut firewalls =
        own().filter(|it| it.name().starts_with(FIREWALL) && declared.contains_key(it.name())).peekable();
    if firewalls.peek().is_none() {
        return Err(Failure::new(format!("the provider lists no firewall of cluster `{}`", file.name))
            .exit(exit::NOT_FOUND));
    }
    for firewall in firewalls {
        let spec = json!({"Properties": declared[firewall.name()]["properties"]}).to_string();
        let fill = |text: String, it: &Asset| {
            text.replace(
                &format!("\"@depend('{}/ID')@\"", it.name()),
                &json!(it.instance.id.as_str()).to_string(),
            )
        };
        let spec = spi::instance_spec_from_json(&own().fold(spec, fill))?;
        let began = Instant::now();
        while let Err(error) = account
            .plugin
            .reconfigure(firewall.plugin.subtype(), &firewall.instance.id, &spec, &spec, &Call::default())
            .await
        {
            if error.class == Class::InvalidSpec || began.elapsed() > FIREWALL_TIMEOUT {
                return Err(error.into());
            }
            tokio::time::sleep(POLL_INTERVAL * 4).await;
        }
    }
    Ok(())
}

/// Sets a tag to the value that it has. With credentials that may only read, the managers could heal nothing.
async fn check_may_write(file: &ClusterFile, account: &Account, machines: &[Asset]) -> Result<(), Failure> {
    // One machine may be busy, or about to go.
    const MAX_ATTEMPTS: usize = 3;
    let tags = Tags::from([(CLUSTER_TAG.to_owned(), file.name.clone())]);
    let mut why = String::new();
    for Asset { plugin, instance, .. } in machines.iter().take(MAX_ATTEMPTS) {
        match account.plugin.instances(plugin.subtype()).label(&instance.id, &tags, &Call::default()).await {
            // A plugin that cannot change tags answers with this class.
            Err(error) if error.class != Class::InvalidSpec => why = error.message,
            _ => return Ok(()),
        }
    }
    Err(Failure::new(format!("these credentials cannot change the machines of cluster `{}`", file.name))
        .cause(why)
        .remedy("use credentials that may read and write; nothing was changed")
        .exit(exit::REFUSED))
}

pub async fn update_credentials(mut file: ClusterFile, host: Option<&str>) -> Result<(), Failure> {
    let client = client_of(&file.name, host).await?;
    let (applied, _) = stored(&client, &file.name).await?;
    feature_level::require_for_clusters(&client).await?;
    // With the credentials of another account, the managers would take every machine for lost.
    let id = client.status().await?.cluster;
    let account = Account::open(&file).await?;
    let mut machines = account.machines().await?;
    machines.retain(|it| it.owner() == id);
    if machines.is_empty() {
        return Err(Failure::new(format!("these credentials list no machine of cluster `{}`", file.name))
            .remedy("use credentials for the cluster's account; nothing was changed")
            .exit(exit::REFUSED));
    }
    check_may_write(&file, &account, &machines).await?;
    let bucket = applied.cluster.backups.as_ref().filter(|it| matches!(it.to, BackupLocation::Bucket { .. }));
    if let Some(backups) = bucket.filter(|_| credentials::access_key().is_ok()) {
        credentials::check_storage(&file.name, Some(backups)).await?;
    }
    // Only `apply` checks a changed list of hosts.
    file.cluster.resolved = applied.cluster.resolved;
    file.plugin.files = applied.plugin.files;
    // The agents deliver every new value immediately, so half of an access key must never be stored.
    let of_provider = file.credentials()?.secrets().into_iter().map(|(name, it)| (name, it.into_bytes()));
    let values = of_provider.chain(credentials::secrets_for(bucket)).collect();
    let request = api::proto::SetSecretsRequest { request_id: request_id(), values };
    client.call(async |it| it.secrets().set_all(request.clone()).await).await?;
    let request = api::proto::AwaitAgentsRequest { group: file.control_plane() };
    let began = Instant::now();
    loop {
        let reasons = client.call(async |it| it.agents().await_steps(request.clone()).await).await?.reasons;
        if reasons.is_empty() {
            return Ok(());
        }
        if began.elapsed() > AGENTS_TIMEOUT {
            let reasons = BTreeSet::from_iter(reasons.iter().map(|(id, why)| format!("{id}: {why}")));
            return Err(Failure::new("the credentials are stored, but some managers do not use them yet")
                .cause(Vec::from_iter(reasons).join("\n"))
                .remedy("their agents keep trying; run the command again to check them, or replace those machines"));
        }
    }
}
