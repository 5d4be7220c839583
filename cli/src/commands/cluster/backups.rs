//! `infrakit cluster backup` and `backups`.

use manager::cluster_backup::LastBackup;
use serde_json::json;

use super::source::Source;
use crate::commands::cluster_access::members;
use crate::commands::cluster_access::ssh::Remote;
use crate::commands::cluster_backup::credentials::access_key;
use crate::commands::cluster_backup::store::Store;
use crate::commands::cluster_spec::file::ClusterFile;
use crate::commands::cluster_spec::update::client_of;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

pub(super) fn store_of(file: &ClusterFile) -> Result<Store, Failure> {
    let absent = || {
        file.invalid("backups are not configured: the cluster's file has no field Backups")
            .remedy("add `Backups: {To: s3://BUCKET}`, and run `infrakit apply FILE`")
    };
    Store::open(file.cluster.backups.as_ref().ok_or_else(absent)?, access_key)
}

pub(super) fn describe(it: &LastBackup) -> String {
    format!("wrote and verified {} ({}) in {}", it.name, indicatif::HumanBytes(it.bytes), it.location)
}

pub(super) async fn take_on(manager: &Remote) -> Result<LastBackup, Failure> {
    let output = manager.run("/usr/bin/infrakit cluster take-backup --through-socket").await?;
    let result: Result<LastBackup, String> =
        serde_json::from_str(output.lines().last().unwrap_or_default()).unwrap_or(Err(output));
    result.map_err(|why| {
        Failure::new("the backup failed").cause(why).remedy(
            "if the storage settings are wrong, change Backups with `infrakit apply`, or the access key with `infrakit cluster update-credentials`; no earlier backup was removed",
        )
    })
}

pub(super) async fn take(source: &Source, global: &Global) -> Result<(), Failure> {
    let file = source.read().await?;
    let machines = members::of_group(&client_of(&file.name, global).await?, &file.control_plane()).await?;
    let logins = file.logins();
    let taken = take_on(&logins.remote(logins.first_reachable(&machines).await?, None)?).await?;
    let value = json!({"name": taken.name, "location": taken.location, "taken": output::rfc3339(taken.at_ms), "bytes": taken.bytes});
    if output::object(global.output, "ClusterBackup", value)? {
        Ok(())
    } else {
        output::line(&describe(&taken))
    }
}

pub(super) async fn list(source: &Source, global: &Global) -> Result<(), Failure> {
    let file = source.read().await?;
    let all = store_of(&file)?.list(&file.name).await?;
    let items =
        all.iter().map(|it| json!({"name": it.to_string(), "taken": it.at.to_string(), "keyId": it.key_id}));
    if output::object(global.output, "ClusterBackupList", json!({"items": Vec::from_iter(items)}))? {
        return Ok(());
    }
    let rows = all
        .iter()
        .map(|it| vec![it.to_string(), output::ago(it.at.as_millisecond() as u64), it.key_id.clone()]);
    output::table(global.output, &["NAME", "TAKEN", "KEY"], rows)
}
