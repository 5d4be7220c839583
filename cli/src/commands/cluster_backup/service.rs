//! Takes one backup or checks the storage, as root on a control-plane machine. systemd starts it for each connection to
//! `infrakit-backup.socket`.

use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use api::{Client, Code, proto as pb};
use futures_util::{StreamExt, TryStreamExt};
use manager::cluster_backup::{CHECK_REQUEST, LastBackup, VARIABLE, cluster_in, location};
use model::State;
use model::failpoints::{Protection, is_left_out};
use model::objects::cluster::{BackupLocation, Backups};
use model::secret::SecretName;
use raft::{Backup, Key};
use serde_json::json;
use tokio::process::Command;

use super::archive::{Chunks, Sealed, seal};
use super::history::{History, compare_with_storage};
use super::local::{self, Durability};
use super::names::BackupName;
use super::store::{Store, output_of};
use crate::commands::boot::manager::SOCKET;
use crate::commands::cluster_access::home::cannot_use;
use crate::commands::{addresses, backup, request_id};
use crate::output;
use crate::report::{self, Failure};

const LOCK: &str = "/run/infrakit-backup.lock";
/// During an upgrade, a manager of 0.5.0 may be the caller, which never ends its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Take,
    /// Compares the storage with the record of the last backup. For local backups, takes one if this machine has no current one.
    Check,
}

impl Request {
    /// The standard output is the connection, in the units of every release.
    fn read() -> Self {
        let read = || {
            let socket = UnixStream::from(std::io::stdout().as_fd().try_clone_to_owned()?);
            socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
            let mut request = Vec::new();
            socket.take(CHECK_REQUEST.len() as u64 + 1).read_to_end(&mut request)?;
            Ok::<_, std::io::Error>(request)
        };
        if read().is_ok_and(|it| it == CHECK_REQUEST) { Self::Check } else { Self::Take }
    }
}

/// Prints the result as JSON. With `through_socket`, it asks the service for a backup as the leader does.
pub(crate) async fn run(through_socket: bool) -> Result<(), Failure> {
    let result = match through_socket {
        true => manager::cluster_backup::request().await.map(Some),
        false => serve(Request::read()).await.map_err(in_one_line),
    };
    output::raw(json!(result).to_string().as_bytes())
}

fn in_one_line(failure: Failure) -> String {
    let mut line = failure.what;
    for (separator, part) in [(": ", failure.cause), ("; ", failure.remedy)] {
        if !part.is_empty() {
            line += separator;
            line += &part;
        }
    }
    line
}

fn secret(state: &State, name: &str) -> Result<String, Failure> {
    let stored = state.secrets.get(&SecretName::new(name));
    let stored = stored.ok_or_else(|| Failure::new(format!("the secret `{name}` does not exist")))?;
    Ok(String::from_utf8_lossy(stored.value.expose()).into_owned())
}

/// The directory that this machine uses, if that is lost with the machine.
///
/// 0.5.0 has accepted a temporary directory, in which a backup would not last. Such backups go where they would without `To`.
async fn local_directory(spec: &Backups) -> Result<Option<&str>, Failure> {
    match &spec.to {
        BackupLocation::Bucket { .. } => return Ok(None),
        BackupLocation::Directory(path) => match Durability::of(path).await? {
            Durability::Mounted => return Ok(None),
            Durability::Machine => return Ok(Some(path)),
            Durability::Temporary => {}
        },
        BackupLocation::Machines => {}
    }
    local::create_directory()?;
    Ok(Some(local::DIRECTORY))
}

/// Returns the backup that it has taken.
async fn serve(request: Request) -> Result<Option<LastBackup>, Failure> {
    let _lock = std::fs::File::create(LOCK)
        .and_then(|it| it.lock().map(|()| it))
        .map_err(cannot_use(Path::new(LOCK)))?;
    let client = Client::new(&addresses(SOCKET)?, None)?;
    let key = backup::key::fetch(&client, false).await?;
    let encoded = backup::fetch(&client).await?;
    let Backup { head, state, .. } =
        Backup::decode(encoded.clone().into()).map_err(|it| Failure::new(it.to_string()))?;
    let (object, cluster) = cluster_in(&state).ok_or_else(|| Failure::new("no cluster is applied"))?;
    let spec = cluster.backups.as_ref().ok_or_else(|| Failure::new("the cluster has `Backups: none`"))?;
    let directory = local_directory(spec).await?;
    let [id, access_secret] = Backups::ACCESS_KEY_SECRETS;
    let store = match directory {
        Some(directory) => Store::Directory(directory.into()),
        None => Store::open(spec, || Ok([secret(&state, id)?, secret(&state, access_secret)?]))?,
    };
    let stored = store.list(&object.spec.key.name).await?;
    let history = History::of(&state);
    let name = BackupName {
        cluster: object.spec.key.name.to_string(),
        key_id: key.id(),
        sequence: history.next_sequence(&state),
        history: history.id,
        at: jiff::Timestamp::from_second(jiff::Timestamp::now().as_second()).unwrap_or_default(),
    }
    .after(&stored);

    // Another machine may have taken a local backup, so only a shared storage can be compared with the record.
    let is_comparable = |it: &LastBackup| it.location == location(spec) && it.local_directory.is_none();
    let recorded = LastBackup::of(&state).filter(|it| directory.is_none() && is_comparable(it));
    let mut previous = recorded.clone();
    previous.iter_mut().for_each(|it| compare_with_storage(it, &stored, head.at));
    if request == Request::Check && (directory.is_none() || is_current(&stored, &name, spec)) {
        if let Some(changed) = previous.filter(|it| Some(it) != recorded.as_ref()) {
            let index = state.variables.get(VARIABLE).map(|it| it.index.0);
            record(&client, &changed, index).await?;
        }
        return Ok(None);
    }

    let is_limited = directory == Some(local::DIRECTORY);
    if is_limited {
        local::limit_size(&name).await?;
    }
    let snapshot = match cluster.is_kubernetes() {
        true => of_etcd(&secret(&state, &format!("kubernetes.{}.etcd-ca", name.cluster))?).await?,
        false => of_swarm()?,
    };
    let bytes = save(&store, spec, &name, &key, seal(&key, encoded, snapshot)).await?;
    if is_limited {
        local::limit_size(&name).await?;
    }
    let mut last = LastBackup::new(name.to_string(), spec, bytes, head.at, &state);
    last.local_directory = directory.map(str::to_owned);
    if let Some(previous) = previous {
        last.other_histories = previous.other_histories;
        last.foreign = previous.foreign;
        last.missing = previous.missing;
    }
    compare_with_storage(&mut last, &[stored, vec![name]].concat(), head.at);
    record(&client, &last, None).await?;
    Ok(Some(last))
}

/// Whether the latest stored backup of `next`'s history is younger than the interval.
fn is_current(stored: &[BackupName], next: &BackupName, spec: &Backups) -> bool {
    let latest = stored.iter().rfind(|it| it.precedes(next));
    latest.is_some_and(|it| it.at.as_millisecond().abs_diff(next.at.as_millisecond()) < spec.interval.0)
}

/// With `if_index`, a record that another machine has written meanwhile stays.
async fn record(client: &Client, last: &LastBackup, if_index: Option<u64>) -> Result<(), Failure> {
    let change =
        pb::VariableChange { key: VARIABLE.to_owned(), value: Some(json!(last).to_string()), if_index };
    let request =
        pb::ChangeVariablesRequest { request_id: request_id(), changes: vec![change], if_version: None };
    match client.call(async |it| it.variables().change(request.clone()).await).await {
        Err(error) if error.code != Code::Conflict || if_index.is_none() => Err(error.into()),
        _ => Ok(()),
    }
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
    output_of(Command::new("sh").args(["-c", include_str!("copy_swarm.sh")]), "cannot copy the Swarm's state")
}
