//! `infrakit cluster backup` and `backups`.

use cluster_backup::names::BackupName;
use cluster_ops::backups;
use serde_json::json;

use super::source::Source;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

pub(super) async fn take(source: &Source, global: &Global) -> Result<(), Failure> {
    let taken = backups::take(&source.read().await?, global.host()).await?;
    let value = json!({"name": taken.name, "location": taken.place(), "taken": output::rfc3339(taken.at_ms), "bytes": taken.bytes});
    if output::object(global.output, "ClusterBackup", value)? {
        Ok(())
    } else {
        output::line(&backups::describe(&taken))
    }
}

pub(super) async fn list(source: &Source, global: &Global) -> Result<(), Failure> {
    let file = source.read().await?;
    let catalog = backups::list(&file, global.host()).await?;
    let item = |it: &BackupName| {
        let machine = catalog.machine_of(it);
        json!({"name": it.to_string(), "taken": it.at.to_string(), "keyId": it.key_id, "history": it.history, "machine": machine})
    };
    let items = Vec::from_iter(catalog.names.iter().map(item));
    if output::object(global.output, "ClusterBackupList", json!({"items": items}))? {
        return Ok(());
    }
    let row = |it: &BackupName| {
        let taken = output::ago(it.at.as_millisecond() as u64);
        let machine = catalog.machine_of(it).unwrap_or("-").to_owned();
        vec![it.to_string(), taken, it.key_id.clone(), it.history.clone(), machine]
    };
    output::table(
        global.output,
        &["NAME", "TAKEN", "KEY", "HISTORY", "MACHINE"],
        catalog.names.iter().map(row),
    )
}
