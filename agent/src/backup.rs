//! Takes one backup or checks the storage, as root on a control-plane machine. It runs in the unit `infrakit-backup@`, which has the
//! plugins' environment, and returns its memory when it ends.

use std::path::Path;

use api::last_backup::{LastBackup, VARIABLE, cluster_in, location};
use api::{Addresses, Client, Code, proto as pb};
use cluster_backup::archive::{Chunks, seal};
use cluster_backup::history::{History, compare_with_storage};
use cluster_backup::local::{self, Durability};
use cluster_backup::managers::{fetch_key, fetch_state};
use cluster_backup::names::BackupName;
use cluster_backup::store::{Store, output_of, save};
use model::objects::cluster::{BackupLocation, Backups};
use model::secret::SecretName;
use model::{RequestId, State};
use raft::{Backup, Key};
use serde_json::json;
use tokio::process::Command;

use crate::backup_request::Request;
use crate::boot::manager::SOCKET;
use crate::console;
use crate::error::{Error, cannot_use};

const COPY_SWARM: &str = include_str!("backup/copy_swarm.sh");
const LOCK: &str = "/run/infrakit-backup.lock";

fn secret(state: &State, name: &str) -> Result<String, Error> {
    let stored = state.secrets.get(&SecretName::new(name));
    let stored = stored.ok_or_else(|| Error::MissingSecret(name.to_owned()))?;
    Ok(String::from_utf8_lossy(stored.value.expose()).into_owned())
}

/// The directory for the backups, unless the storage outlives this machine.
///
/// 0.5.0 accepted a temporary directory, in which a backup would not last. Such backups go to the default directory instead.
async fn local_directory(spec: &Backups) -> Result<Option<&str>, Error> {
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
///
/// `etcd_snapshot` is the Kubernetes flavor's, and gets the certificate authority of etcd.
pub async fn serve(
    request: Request,
    etcd_snapshot: impl AsyncFnOnce(&str) -> Result<Chunks<'static>, cluster_backup::Error>,
) -> Result<Option<LastBackup>, Error> {
    let lock = std::fs::File::create(LOCK).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(cannot_use(Path::new(LOCK)))?;
    let client = Client::new(&Addresses::parse(SOCKET)?, None)?;
    let encoded = fetch_state(&client).await?;
    // In the other order, a key that has just been replaced could seal a state with its successor.
    let key = fetch_key(&client, false).await?;
    let Backup { head, state, .. } = Backup::decode(encoded.clone().into()).map_err(Error::InvalidState)?;
    let (object, cluster) = cluster_in(&state).ok_or(Error::NoCluster)?;
    let spec = cluster.backups.as_ref().ok_or(Error::BackupsDisabled)?;
    let directory = local_directory(spec).await?;
    let [id, access_secret] = Backups::ACCESS_KEY_SECRETS;
    let store = match directory {
        Some(directory) => Store::Directory(directory.into()),
        None => Store::open(spec, || Ok::<_, Error>([secret(&state, id)?, secret(&state, access_secret)?]))?,
    };
    let stored = store.list(&object.spec.key.name).await?;
    let history = History::of(&state);
    let first_key = state.backup_key.as_ref().and_then(|it| it.first().expose().try_into().ok());
    let name = BackupName {
        cluster: object.spec.key.name.to_string(),
        key_id: first_key.map_or_else(|| key.id(), |it| Key::new(it).id()),
        sequence: history.next_sequence(&state),
        history: history.id,
        at: jiff::Timestamp::from_second(jiff::Timestamp::now().as_second()).unwrap_or_default(),
    }
    .after(&stored);

    // Another machine may have taken a local backup, so only a shared storage can be compared with the record.
    let is_comparable = |last: &LastBackup| last.location == location(spec) && last.local_directory.is_none();
    let recorded = LastBackup::of(&state).filter(|last| directory.is_none() && is_comparable(last));
    let mut previous = recorded.clone();
    if let Some(previous) = &mut previous {
        compare_with_storage(previous, &stored, head.at);
    }
    if request == Request::Check && (directory.is_none() || is_current(&stored, &name, spec)) {
        if let Some(changed) = previous.filter(|compared| Some(compared) != recorded.as_ref()) {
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
        true => etcd_snapshot(&etcd_authority()?).await?,
        false => swarm_snapshot()?,
    };
    let saved = save(&store, spec, &name, &key, seal(&key, encoded, snapshot)).await?;
    if let Some(error) = &saved.clean_up_error {
        console::warn(&format!("cannot remove earlier backups: {}", error.cause_text()));
    }
    if is_limited {
        local::limit_size(&name).await?;
    }
    let mut last = LastBackup::new(name.to_string(), spec, saved.bytes, head.at, &state);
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

/// Stores the record of the last backup. With `if_index`, it does not overwrite a record that another machine has written meanwhile.
async fn record(client: &Client, last: &LastBackup, if_index: Option<u64>) -> Result<(), Error> {
    let change =
        pb::VariableChange { key: VARIABLE.to_owned(), value: Some(json!(last).to_string()), if_index };
    let request_id = api::request_id_bytes(RequestId(rand::random()));
    let request = pb::ChangeVariablesRequest { request_id, changes: vec![change], if_version: None };
    match client.call(async |managers| managers.variables().change(request.clone()).await).await {
        Err(error) if error.code != Code::Conflict || if_index.is_none() => Err(error.into()),
        _ => Ok(()),
    }
}

/// During a rotation, only the machine's own files say which authority its etcd uses.
fn etcd_authority() -> Result<String, Error> {
    let read = |path: &str| std::fs::read_to_string(path).map_err(cannot_use(Path::new(path)));
    Ok(read("/etc/kubernetes/pki/etcd/ca.crt")? + &read("/etc/kubernetes/pki/etcd/ca.key")?)
}

fn swarm_snapshot() -> Result<Chunks<'static>, cluster_backup::Error> {
    output_of(Command::new("sh").args(["-c", COPY_SWARM]), "cannot copy the Swarm's state")
}

#[cfg(test)]
mod tests {
    use super::COPY_SWARM;

    #[test]
    fn a_copy_of_a_swarm_blames_autolock_only_if_docker_reports_it() {
        let error_with = |info: &str| {
            // The function takes the place of `timeout 30 docker VERB`.
            let docker = format!("timeout() {{ [ $3 != info ] || {info}; }}");
            let script = format!("{docker}\n{COPY_SWARM}");
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert!(!output.status.success() && output.stdout.is_empty());
            String::from_utf8(output.stderr).unwrap()
        };
        assert!(error_with("echo true /var/lib/docker").contains("--autolock=false"));
        assert_eq!(error_with("return 124"), "Docker has not reported the Swarm's settings; try again\n");
    }
}
