//! How the agent and an operator's command start the unit `infrakit-backup@`, and read its result.

use api::last_backup::LastBackup;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Take,
    /// Compares the storage with the record of the last backup. For local backups, takes one if this machine has no current one.
    Check,
}

impl Request {
    /// The script that serves the request in its unit. [`parse_result`] reads its output.
    pub fn script(self) -> String {
        let request = if self == Self::Take { "take" } else { "check" };
        format!("request={request}\n{}", include_str!("backup_request.sh"))
    }
}

/// The backup that a request has taken, or why it has failed.
pub fn parse_result(output: &str) -> Result<Option<LastBackup>, String> {
    serde_json::from_str(output.lines().last().unwrap_or_default()).unwrap_or_else(|_| {
        Err("its process ended without a result; see `journalctl -u 'infrakit-backup@*'`".to_owned())
    })
}
