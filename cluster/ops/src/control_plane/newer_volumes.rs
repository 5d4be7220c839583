//! Finds the workers that survive a restore with volumes that its backup does not know. The restored orchestrator would report such
//! a worker as empty, and the managers could then destroy it.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use model::volumes::SINCE_BACKUP;
use model::{Description, GroupId, State, tags};

use super::managers_view::{VolumeRecord, recorded_volumes};
use super::old_machines::OldMachine;
use super::repair;
use crate::access::home::Record;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::failure::Failure;
use crate::provider::account::Asset;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

/// For each machine in `current`, whether it has a volume that is not in the backup's record.
pub(crate) fn compare(current: &VolumeRecord, backup: &State) -> BTreeMap<String, bool> {
    let recorded = VolumeRecord::from_iter(backup.groups.values().flat_map(|it| recorded_volumes(it)));
    compare_records(current, &recorded)
}

fn compare_records(current: &VolumeRecord, recorded: &VolumeRecord) -> BTreeMap<String, bool> {
    let is_newer = |id: &String, name: &String| recorded.get(id).is_none_or(|it| !it.contains(name));
    current.iter().map(|(id, names)| (id.clone(), names.iter().any(|name| is_newer(id, name)))).collect()
}

/// Only a group can keep the record of a worker's volumes.
pub(crate) fn check_pools_are_known(
    file: &ClusterFile,
    assets: &[Asset],
    backup: &State,
) -> Result<(), Failure> {
    let declared = repair::groups(file);
    let is_known =
        |group: &str| declared.iter().any(|it| it == group) || backup.group(&GroupId::new(group)).is_some();
    let mut workers = assets.iter().filter(|it| repair::is_worker(file, it));
    let Some(worker) = workers.find(|it| !is_known(it.tag(tags::GROUP))) else { return Ok(()) };
    Err(Failure::new(format!(
        "the worker {} belongs to group `{}`, which is neither in the backup nor in the file",
        worker.instance.id,
        worker.tag(tags::GROUP)
    ))
    .cause("the restored managers would not know that it may hold volumes")
    .remedy("add its pool to Workers, or delete the machine at the provider; nothing was changed")
    .exit(exit::CONFLICT))
}

/// The surviving workers that may have newer volumes. The old managers may not have seen the latest volume yet, and a disk does not
/// show the bind mounts of removed services, so either can name a worker.
pub(crate) async fn find(
    file: &ClusterFile,
    record: &Record,
    machines: &[Asset],
    seed: &Description,
    backup: &State,
) -> Vec<Asset> {
    let survivors = machines.iter().filter(|it| repair::is_surviving_worker(file, it, record.lineage));
    let unknown =
        survivors.clone().filter(|it| record.has_newer_volumes.get(it.instance.id.as_str()) != Some(&true));
    let inspect = async |worker: &Asset| {
        let volumes = OldMachine::inspect(file, &worker.instance, Some(seed)).await.volumes?;
        Some((worker.instance.id.to_string(), volumes))
    };
    let inspections = stream::iter(unknown).map(inspect).buffer_unordered(MAX_CONCURRENT_LOGINS);
    let on_disks: VolumeRecord = inspections.filter_map(std::future::ready).collect().await;
    let mut has_newer = record.has_newer_volumes.clone();
    has_newer.extend(compare(&on_disks, backup));
    let workers = Vec::from_iter(
        survivors.filter(|it| has_newer.get(it.instance.id.as_str()) != Some(&false)).cloned(),
    );
    if !workers.is_empty() {
        let ids = Vec::from_iter(workers.iter().map(|it| it.instance.id.as_str())).join(", ");
        console::warn(&format!(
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
        let unchanged = compare_records(&current, &recorded).into_iter().filter(|(_, has_newer)| !has_newer);
        assert_eq!(Vec::from_iter(unchanged.map(|(id, _)| id)), ["empty", "same"]);
    }
}
