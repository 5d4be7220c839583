//! Finds the workers that survive a restore with volumes that its backup does not know. The restored orchestrator would report such
//! a worker as empty, and the managers could then destroy it.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use model::volumes::SINCE_BACKUP;
use model::{Description, State};

use super::account::Asset;
use super::managers::{VolumeRecord, recorded_volumes};
use super::old_machines::OldMachine;
use super::repair::{self, MAX_CONCURRENT_LOGINS};
use crate::commands::cluster_access::home::Record;
use crate::commands::cluster_spec::file::ClusterFile;
use crate::report;

/// The machines in `current` whose volumes the backup has all on record.
pub(super) fn unchanged(current: &VolumeRecord, backup: &State) -> BTreeSet<String> {
    let recorded = VolumeRecord::from_iter(backup.groups.values().flat_map(|it| recorded_volumes(it)));
    within(current, &recorded)
}

fn within(current: &VolumeRecord, recorded: &VolumeRecord) -> BTreeSet<String> {
    let is_recorded = |id: &String, name: &String| recorded.get(id).is_some_and(|it| it.contains(name));
    let unchanged = current.iter().filter(|(id, names)| names.iter().all(|name| is_recorded(id, name)));
    unchanged.map(|(id, _)| id.clone()).collect()
}

/// The surviving workers of which neither the old managers nor their own disks have shown that they are unchanged.
pub(super) async fn find(
    file: &ClusterFile,
    record: &Record,
    machines: &[Asset],
    seed: &Description,
    backup: &State,
) -> Vec<Asset> {
    let survivors = machines.iter().filter(|it| repair::is_surviving_worker(file, it, record.lineage));
    let mut workers =
        Vec::from_iter(survivors.filter(|it| !record.unchanged.contains(it.instance.id.as_str())).cloned());
    let inspect = async |worker: &Asset| {
        let volumes = OldMachine::inspect(file, &worker.instance, Some(seed)).await.volumes?;
        Some((worker.instance.id.to_string(), volumes))
    };
    let inspections = stream::iter(&workers).map(inspect).buffer_unordered(MAX_CONCURRENT_LOGINS);
    let on_disks: VolumeRecord = inspections.filter_map(std::future::ready).collect().await;
    let unchanged = unchanged(&on_disks, backup);
    workers.retain(|it| !unchanged.contains(it.instance.id.as_str()));
    if !workers.is_empty() {
        let ids = Vec::from_iter(workers.iter().map(|it| it.instance.id.as_str())).join(", ");
        report::warn(&format!(
            "these workers may hold volumes that are newer than the backup, so the managers destroy none of them without \
             --allow-data-loss: {ids}; when you have deployed their workloads again, or if they have no such data, run `infrakit \
             instance forget-volume INSTANCE {SINCE_BACKUP}`"
        ));
    }
    workers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_unchanged_only_if_the_backup_has_each_of_its_volumes() {
        let record = |entries: &[(&str, &[&str])]| {
            let names = |all: &[&str]| Vec::from_iter(all.iter().map(ToString::to_string));
            VolumeRecord::from_iter(entries.iter().map(|(id, all)| (id.to_string(), names(all))))
        };
        let recorded = record(&[("same", &["db"]), ("grown", &["db"]), ("unknown", &[])]);
        let current =
            record(&[("same", &["db"]), ("grown", &["db", "new"]), ("empty", &[]), ("late", &["db"])]);
        assert_eq!(Vec::from_iter(within(&current, &recorded)), ["empty", "same"]);
    }
}
