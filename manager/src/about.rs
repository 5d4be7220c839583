//! What a manager knows of itself and of its machine.

use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use api::last_backup::cluster_in;
use api::proto as pb;
use raft::Replica;

use crate::managers::backup::{self, Schedule};
use crate::managers::config::Config;
use crate::observability::metrics::Metrics;

/// A manager, its disk and its certificate.
#[derive(Clone)]
pub(crate) struct About {
    data_dir: Arc<Path>,
    backups: Option<Schedule>,
    pub(crate) plugin_schemas: model::draft::PluginSchemas,
    started_ms: u64,
    replica: Replica,
    pub(crate) metrics: Metrics,
}

impl About {
    /// Of a manager that starts now.
    pub(crate) fn new(config: &Config, replica: Replica, metrics: Metrics) -> Self {
        let started_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
        Self {
            data_dir: config.data_dir.as_path().into(),
            backups: config.backups.clone(),
            plugin_schemas: config.plugin_schemas,
            started_ms,
            replica,
            metrics,
        }
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.replica
    }

    /// What is so now. It looks at the disk.
    pub(crate) async fn describe(&self) -> pb::NodeDetails {
        let dir = Arc::clone(&self.data_dir);
        let disk = tokio::task::spawn_blocking(move || {
            let space = rustix::fs::statvfs(&*dir).ok();
            let of = |blocks: u64| space.as_ref().map(|it| blocks * it.f_frsize);
            (
                bytes_below(&dir),
                space.as_ref().and_then(|it| of(it.f_blocks)),
                space.as_ref().and_then(|it| of(it.f_bavail)),
            )
        });
        let (data_bytes, disk_bytes, disk_free_bytes) = disk.await.unwrap_or_default();
        let log = self.replica.metrics();
        pb::NodeDetails {
            node: self.replica.identity().node.0,
            started_ms: self.started_ms,
            certificate_ends_ms: self.metrics.certificate_ends().map(|seconds| seconds * 1000),
            data_dir: self.data_dir.display().to_string(),
            data_bytes,
            disk_bytes,
            disk_free_bytes,
            log_first: log.first,
            log_last: log.last,
            log_applied: self.replica.published().index.0,
            log_snapshot: log.snapshot,
            backup_key: self.backup_key_status().to_owned(),
        }
    }

    fn backup_key_status(&self) -> &'static str {
        let state = self.replica.published().state;
        match &self.backups {
            Some(schedule) => schedule.key_status(&state),
            None if cluster_in(&state).is_some_and(|(_, it)| it.backups.is_some()) => {
                backup::export_status(&state)
            }
            None => "",
        }
    }
}

/// The size of all files below a directory; what vanishes meanwhile counts as nothing.
fn bytes_below(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| match entry.metadata() {
            Ok(it) if it.is_dir() => bytes_below(&entry.path()),
            Ok(it) => it.len(),
            Err(_) => 0,
        })
        .sum()
}
