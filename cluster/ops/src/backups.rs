//! `infrakit cluster backup` and `backups`.

pub mod catalog;
pub(crate) mod local_backup;

use std::time::Duration;

use agent::backup_request::{Request, parse_result};
use api::Client;
use api::last_backup::LastBackup;
use blueprint::Cluster;
use cluster_backup::store::Store;
use model::Description;

use crate::access::credentials::{access_key, lost_with_machine};
use crate::access::ssh::Remote;
use crate::console;
use crate::failure::Failure;
use crate::managers::members;
use crate::provider::account::Account;
use crate::spec::file::ClusterFile;
use crate::spec::update::client_of;
use catalog::Catalog;

/// After this, the provider is asked for the control-plane machines instead of the managers.
const MANAGERS_TIMEOUT: Duration = Duration::from_secs(5);
/// An upgrade and a restore first back up a control plane that may still run that release.
const TAKE_ON_0_5_0: &str =
    "[ ! -S /run/infrakit-backup.sock ] || exec /usr/bin/infrakit cluster take-backup --through-socket";

/// The storage in `Backups.To`.
pub(crate) fn store_of(file: &ClusterFile) -> Result<Store, Failure> {
    let absent = || {
        file.invalid("the cluster's file has no Backups.To")
            .remedy("add `Backups: {To: s3://BUCKET}`, and run `infrakit apply FILE`")
    };
    Store::open(file.cluster.backup_storage().ok_or_else(absent)?, access_key)
}

pub fn describe(it: &LastBackup) -> String {
    format!("wrote and verified {} ({}) in {}", it.name, indicatif::HumanBytes(it.bytes), it.place())
}

/// Only the first backup of a new cluster can show where its `Backups.To` leads, because no machine existed before.
pub(crate) fn check_outlives_machine(file: &ClusterFile, first: &LastBackup) -> Result<(), Failure> {
    match file.cluster.backup_storage().filter(|_| first.local_directory.is_some()) {
        Some(spec) => Err(lost_with_machine(&spec.to.to_string(), "no other file system is mounted there")
            .remedy("the cluster runs; correct or remove Backups.To, and run `infrakit apply FILE`")),
        None => Ok(()),
    }
}

/// The managers of 0.5.0 take none without `Backups.To`.
pub(crate) async fn can_be_taken(applied: &Cluster, client: &Client) -> Result<bool, Failure> {
    Ok(applied.backup_storage().is_some() || applied.backups.is_some() && client.status().await?.level >= 5)
}

pub(crate) async fn take_on(manager: &Remote) -> Result<LastBackup, Failure> {
    let output = manager.run(&format!("{TAKE_ON_0_5_0}\n{}", Request::Take.script())).await?;
    let result =
        parse_result(&output).and_then(|taken| taken.ok_or_else(|| "no backup was taken".to_owned()));
    result.map_err(|why| {
        Failure::new("the backup failed").cause(why).remedy("correct the cause, and run the command again")
    })
}

async fn members_of(file: &ClusterFile, host: Option<&str>) -> Result<Vec<Description>, Failure> {
    members::of_group(&client_of(&file.name, host).await?, &file.control_plane()).await
}

pub async fn take(file: &ClusterFile, host: Option<&str>) -> Result<LastBackup, Failure> {
    let machines = members_of(file, host).await?;
    let logins = file.logins();
    let first = logins.first_reachable(&machines).await?;
    let mut taken = take_on(&logins.remote(first, None)?).await?;
    // A local backup has to survive the loss of any machine.
    if taken.local_directory.is_some() {
        for machine in machines.iter().filter(|it| it.id != first.id) {
            match async { take_on(&logins.remote(machine, None)?).await }.await {
                Ok(later) => taken = later,
                Err(failure) => {
                    console::warn(&format!("`{}` has no new backup: {}", machine.id, failure.cause))
                }
            }
        }
    }
    Ok(taken)
}

/// The managers need no credentials of the provider, but may be lost.
pub(crate) async fn control_plane(
    file: &ClusterFile,
    host: Option<&str>,
) -> Result<Vec<Description>, Failure> {
    if let Ok(Ok(machines)) = tokio::time::timeout(MANAGERS_TIMEOUT, members_of(file, host)).await {
        return Ok(machines);
    }
    let account = Account::open(file).await?;
    Ok(account.control_plane_in(&account.machines().await?))
}

pub async fn list(file: &ClusterFile, host: Option<&str>) -> Result<Catalog, Failure> {
    Catalog::read(file, Box::pin(control_plane(file, host))).await
}
