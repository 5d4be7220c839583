//! The field `Backups` of a cluster.

use std::fmt;
use std::str::FromStr;

use crate::field::Field;
use crate::time::Millis;

const MIN_INTERVAL: Millis = Millis::seconds(60);
const MAX_LOCATION_BYTES: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backups {
    pub to: BackupLocation,
    /// The URL of an S3-compatible service other than AWS.
    pub endpoint: Option<String>,
    pub region: String,
    pub interval: Millis,
    /// How many of the latest backups are retained.
    pub keep: u32,
    /// For how many days the last backup of each day is retained too.
    pub keep_days: u32,
    /// Whether a rollout of the control plane waits for a backup.
    pub before_rollout: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupLocation {
    /// `prefix` is empty, or ends with a slash.
    Bucket {
        name: String,
        prefix: String,
    },
    Directory(String),
    /// Without `To`: each control-plane machine keeps its own backups.
    Machines,
}

impl FromStr for BackupLocation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > MAX_LOCATION_BYTES || text.contains(char::is_control) {
            return Err("the location is longer than 500 bytes or has a control character");
        }
        if text.starts_with('/') {
            return Ok(Self::Directory(text.to_owned()));
        }
        let path =
            text.strip_prefix("s3://").ok_or("the location is neither an s3:// URL nor an absolute path")?;
        let mut parts = path.trim_end_matches('/').split('/');
        let name = parts.next().unwrap_or_default().to_owned();
        if name.len() < 3 || !name.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)) {
            return Err("the s3:// URL has no valid bucket name");
        }
        // Some services normalize such paths, and would then list the backups under another prefix.
        if parts.clone().any(|it| ["", ".", ".."].contains(&it)) {
            return Err("the s3:// path must not contain `//`, `.` or `..`");
        }
        Ok(Self::Bucket { name, prefix: parts.flat_map(|it| [it, "/"]).collect() })
    }
}

impl fmt::Display for BackupLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
            Self::Directory(path) => f.write_str(path),
            Self::Machines => f.write_str("the control-plane machines"),
        }
    }
}

impl Backups {
    /// The secrets with the ID and the secret of the bucket's access key.
    pub const ACCESS_KEY_SECRETS: [&str; 2] =
        ["cluster.backup.access-key-id", "cluster.backup.secret-access-key"];

    pub(super) fn read(backups: Field<'_>) -> Option<Self> {
        if !backups.is_absent() && !backups.value.is_object() {
            if backups.value.as_str() != Some("none") {
                backups.wrong("expected a map or `none`", "write it like {To: s3://BUCKET/prod}");
            }
            return None;
        }
        let backups =
            backups.with_only(&["To", "Endpoint", "Region", "Interval", "Keep", "KeepDays", "BeforeRollout"]);
        let is_local = backups.get("To").is_absent();
        let wrong =
            |why: &str| backups.get("To").wrong(why, "write it like s3://BUCKET/prod or /mnt/backups");
        let to = match is_local {
            true => Some(BackupLocation::Machines),
            false => backups.get("To").text().unwrap_or_default().parse().map_err(wrong).ok(),
        };
        let endpoint = backups.get("Endpoint").text();
        let region = backups.get("Region").text();
        let lacks_bucket = matches!(to, Some(BackupLocation::Directory(_) | BackupLocation::Machines));
        if lacks_bucket && (endpoint.is_some() || region.is_some()) {
            backups.wrong(
                "Endpoint and Region apply only to S3, but To names no bucket",
                "remove them, or write To as s3://BUCKET",
            );
        }
        // It becomes part of a host name.
        if region.as_ref().is_some_and(|name| !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')) {
            backups.get("Region").wrong("this is not the name of a region", "write it like eu-west-1");
        }
        let interval = backups.get("Interval").delay(Millis::seconds(3600));
        if interval < MIN_INTERVAL {
            backups.get("Interval").wrong("the interval must be from 1m to 24h", "write it like 1h");
        }
        Some(Self {
            endpoint,
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            interval,
            keep: backups.get("Keep").number(1, 10_000).unwrap_or(if is_local { 6 } else { 24 }),
            keep_days: backups.get("KeepDays").number(0, 3650).unwrap_or(if is_local { 3 } else { 30 }),
            // A rollout replaces the machines that have the local backups, and may be the remedy for their full disks.
            before_rollout: backups.get("BeforeRollout").flag().unwrap_or(!is_local),
            to: to?,
        })
    }
}
