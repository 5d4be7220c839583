//! Takes one backup, as root on a control-plane machine. systemd starts it for each connection to `infrakit-backup.socket`.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use api::{Client, proto as pb};
use futures_util::{StreamExt, TryStreamExt, stream};
use manager::cluster_backup::{LastBackup, VARIABLE, cluster_in};
use model::State;
use model::failpoints::{Protection, is_left_out};
use model::objects::cluster::Backups;
use model::secret::SecretName;
use raft::{Backup, Key};
use serde_json::json;
use tokio::process::Command;

use super::archive::{Chunks, Sealed, chunks_of, seal};
use super::credentials::SECRETS;
use super::names::BackupName;
use super::store::Store;
use crate::commands::boot::manager::SOCKET;
use crate::commands::cluster_access::home::cannot_use;
use crate::commands::{addresses, backup, request_id};
use crate::output;
use crate::report::{self, Failure};

const LOCK: &str = "/run/infrakit-backup.lock";
const MAX_ERROR_BYTES: usize = 500;

/// Prints the result as JSON. With `through_socket`, it asks the service as the leader does.
pub(crate) async fn run(through_socket: bool) -> Result<(), Failure> {
    let result = match through_socket {
        true => manager::cluster_backup::request().await,
        false => {
            take().await.map_err(|it| format!("{}: {}", it.what, it.cause).trim_end_matches(": ").to_owned())
        }
    };
    output::raw(json!(result).to_string().as_bytes())
}

fn secret(state: &State, name: &str) -> Result<String, Failure> {
    let stored = state.secrets.get(&SecretName::new(name));
    let stored = stored.ok_or_else(|| Failure::new(format!("the secret `{name}` does not exist")))?;
    Ok(String::from_utf8_lossy(stored.value.expose()).into_owned())
}

async fn take() -> Result<LastBackup, Failure> {
    let _lock = std::fs::File::create(LOCK)
        .and_then(|it| it.lock().map(|()| it))
        .map_err(cannot_use(Path::new(LOCK)))?;
    // Names have whole seconds, and the previous backup must not be overwritten.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let client = Client::new(&addresses(SOCKET)?, None)?;
    let (key, encoded) = (backup::key::fetch(&client, false).await?, backup::fetch(&client).await?);
    let Backup { head, state, .. } =
        Backup::decode(encoded.clone().into()).map_err(|it| Failure::new(it.to_string()))?;
    let undeclared = || Failure::new("the applied cluster has no field Backups");
    let (object, cluster) = cluster_in(&state).ok_or_else(undeclared)?;
    let spec = cluster.backups.as_ref().ok_or_else(undeclared)?;
    let store = Store::open(spec, || Ok([secret(&state, SECRETS[0])?, secret(&state, SECRETS[1])?]))?;
    let at = jiff::Timestamp::from_second((head.at.0 / 1000) as i64).unwrap_or_default();
    let name = BackupName { at, cluster: object.spec.key.name.to_string(), key_id: key.id() };
    let snapshot = match cluster.is_kubernetes() {
        true => of_etcd(&secret(&state, &format!("kubernetes.{}.etcd-ca", name.cluster))?).await?,
        false => of_swarm()?,
    };
    let bytes = save(&store, spec, &name, &key, seal(&key, encoded, snapshot)).await?;
    let last = LastBackup::new(name.to_string(), spec, bytes, head.at, &state);
    let request = pb::SetVariableRequest {
        request_id: request_id(),
        key: VARIABLE.to_owned(),
        value: json!(last).to_string(),
    };
    client.call(async |it| it.variables().set(request.clone()).await).await?;
    Ok(last)
}

/// Writes a backup, reads it back, and only then removes earlier ones. Returns its size.
pub(super) async fn save(
    store: &Store,
    spec: &Backups,
    name: &BackupName,
    key: &Key,
    sealed: Chunks<'_>,
) -> Result<u64, Failure> {
    let mut bytes = 0;
    store.write(name, sealed.inspect_ok(|it| bytes += it.len() as u64).boxed_local()).await?;
    if let Err(failure) = async { Sealed::read(store.read(name)).await?.verify(key).await }.await
        && !is_left_out(Protection::BackupReadBack)
    {
        let _ = store.remove(name).await;
        return Err(
            Failure::new("cannot read the new backup from the storage to verify it").cause(failure.cause)
        );
    }
    let clean_up = async {
        for expired in name.supersedes(&store.list(&name.cluster).await?, spec.keep, spec.keep_days) {
            store.remove(expired).await?;
        }
        store.remove_unfinished(|it| it.precedes(name)).await
    };
    // The access key may lack the right to delete, so that a compromised cluster cannot remove its backups.
    if let Err(failure) = clean_up.await {
        report::warn(&format!("cannot remove earlier backups: {}", failure.cause));
    }
    Ok(bytes)
}

#[cfg(feature = "kubernetes")]
async fn of_etcd(authority: &str) -> Result<Chunks<'static>, Failure> {
    let failed = |why: String| Failure::new("cannot take a snapshot of etcd").cause(why);
    Ok(builtin::etcd_snapshot(authority).await.map_err(failed)?.map_err(failed).boxed_local())
}

#[cfg(not(feature = "kubernetes"))]
async fn of_etcd(_: &str) -> Result<Chunks<'static>, Failure> {
    Err(Failure::new("this build lacks the feature `kubernetes`"))
}

fn of_swarm() -> Result<Chunks<'static>, Failure> {
    let failed = |why: String| Failure::new("cannot copy the Swarm's state").cause(why);
    let mut shell = Command::new("sh");
    shell
        .args(["-c", include_str!("copy_swarm.sh")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = shell.spawn().map_err(|it| failed(it.to_string()))?;
    let archive = chunks_of(child.stdout.take().expect("the output is piped"));
    let end = async move {
        let output = child.wait_with_output().await.map_err(|it| failed(it.to_string()))?;
        output
            .status
            .success()
            .then(Vec::new)
            .ok_or_else(|| failed(kit::process::tail(&output.stderr, MAX_ERROR_BYTES)))
    };
    Ok(archive.chain(stream::once(end)).boxed_local())
}
