//! The access key for the storage, and this machine's copy of the key that encrypts the backups.

use std::path::PathBuf;

use api::Client;
use cluster_backup::local::Durability;
use cluster_backup::managers::fetch_key;
use cluster_backup::store::{AccessKey, Store};
use model::objects::cluster::{BackupLocation, Backups};
use raft::Key;

use super::backup_key;
use super::home::{cannot_use, create_directory};
use crate::failure::Failure;
use crate::managers::requests::{request_id, set_secret};
use crate::{console, exit};

/// Not AWS's own variables, or the cluster would silently get its operator's credentials.
const VARIABLES: [&str; 2] = ["INFRAKIT_BACKUP_ACCESS_KEY_ID", "INFRAKIT_BACKUP_SECRET_ACCESS_KEY"];

pub(crate) fn access_key() -> Result<AccessKey, Failure> {
    let key = VARIABLES.map(|it| spi::credential::variable(it).unwrap_or_default());
    if key.iter().any(String::is_empty) {
        return Err(Failure::usage("the bucket in Backups.To needs an access key")
            .remedy(format!("set {}; nothing was changed", VARIABLES.join(" and "))));
    }
    Ok(key)
}

/// The refusal of a new `Backups.To`.
pub(crate) fn lost_with_machine(directory: &str, why: &str) -> Failure {
    Failure::new(format!("Backups.To: the backups in {directory} would be lost with their machine"))
        .cause(why)
        .remedy("name a bucket or a mounted network file system, or remove To to keep local backups")
        .exit(exit::INVALID_FILE)
}

/// Checks what can be checked from this machine, and notes if the backups would be lost with the cluster.
pub(crate) async fn check_storage(cluster: &str, spec: Option<&Backups>) -> Result<(), Failure> {
    let Some(spec) = spec else {
        console::note("the file has `Backups: none`, so the cluster's state is lost with its control plane");
        return Ok(());
    };
    match &spec.to {
        BackupLocation::Machines => console::note(
            "only the control-plane machines keep backups; for a copy outside the cluster, add `Backups: {To: s3://BUCKET}`",
        ),
        BackupLocation::Directory(path) if Durability::is_always_temporary(path) => {
            return Err(lost_with_machine(path, "it is a temporary directory"));
        }
        BackupLocation::Directory(_) => {}
        BackupLocation::Bucket { .. } => _ = Store::open(spec, access_key)?.list(cluster).await?,
    }
    Ok(())
}

/// The secrets with the access key, if the storage needs one and this machine has one.
pub(crate) fn secrets_for(spec: Option<&Backups>) -> impl Iterator<Item = (String, Vec<u8>)> {
    let has_bucket = spec.is_some_and(|it| matches!(it.to, BackupLocation::Bucket { .. }));
    let values = access_key().ok().filter(|_| has_bucket).into_iter().flatten().map(String::into_bytes);
    Backups::ACCESS_KEY_SECRETS.into_iter().map(str::to_owned).zip(values)
}

/// Gives the cluster [those secrets](secrets_for).
pub(crate) async fn store_access_key(client: &Client, spec: Option<&Backups>) -> Result<(), Failure> {
    for (name, value) in secrets_for(spec) {
        set_secret(client, name, value).await?;
    }
    Ok(())
}

/// It is outside the cluster's directory, because backups outlive `cluster delete`.
pub fn key_path(cluster: &str, key_id: &str) -> Result<PathBuf, Failure> {
    Ok(backup_key::directory()?.join(format!("{cluster}-{key_id}.key")))
}

/// Whether anyone has exported the cluster's backup key.
pub(crate) async fn is_key_saved(client: &Client) -> Result<bool, Failure> {
    let details =
        client.call(async |it| it.nodes().inspect(api::proto::InspectNodeRequest::default()).await).await?;
    Ok(details.backup_key == "Exported")
}

/// Saves the cluster's backup key on this machine. Returns the sentence that tells the operator.
pub async fn save_key(client: &Client, cluster: &str) -> Result<String, Failure> {
    let advice = write_key(cluster, &fetch_key(client, false).await?)?;
    fetch_key(client, true).await?;
    Ok(advice)
}

/// Gives the cluster a new backup key. Both keys are saved first, so that no backup can be without its key.
pub(crate) async fn rotate_key(client: &Client, cluster: &str) -> Result<String, Failure> {
    write_key(cluster, &fetch_key(client, false).await?)?;
    let key = Key::draw();
    let advice = write_key(cluster, &key)?;
    let request = api::proto::RotateBackupKeyRequest { request_id: request_id(), key: key.expose().to_vec() };
    client.call(async |it| it.cluster().rotate_backup_key(request.clone()).await).await?;
    Ok(advice)
}

fn write_key(cluster: &str, key: &Key) -> Result<String, Failure> {
    let path = key_path(cluster, &key.id())?;
    create_directory(&path.with_file_name(""))?;
    manager::backup::save_key(&path, key).map_err(cannot_use(&path))?;
    Ok(format!("a restore needs the key in {}; keep a copy off this machine", path.display()))
}
