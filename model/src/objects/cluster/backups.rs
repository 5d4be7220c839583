//! The field `Backups` of a cluster.

use std::fmt;
use std::str::FromStr;

use crate::objects::field::Field;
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
    /// How many of the latest backups stay.
    pub keep: u32,
    /// For how many days the last backup of each day stays too.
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
        }
    }
}

impl Backups {
    pub(super) fn read(it: Field<'_>) -> Option<Self> {
        if it.is_absent() {
            return None;
        }
        let it = it.with_only(&["To", "Endpoint", "Region", "Interval", "Keep", "KeepDays", "BeforeRollout"]);
        let to = it.get("To").required().text().and_then(|text| {
            let wrong = |why: &str| it.get("To").wrong(why, "write it like s3://BUCKET/prod or /mnt/backups");
            text.parse::<BackupLocation>().map_err(wrong).ok()
        });
        let (endpoint, region) = (it.get("Endpoint").text(), it.get("Region").text());
        if matches!(to, Some(BackupLocation::Directory(_))) && (endpoint.is_some() || region.is_some()) {
            it.wrong(
                "Endpoint and Region apply only to S3, but To is a directory",
                "remove them, or write To as s3://BUCKET",
            );
        }
        // It becomes part of a host name.
        if region.as_ref().is_some_and(|it| !it.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')) {
            it.get("Region").wrong("this is not the name of a region", "write it like eu-west-1");
        }
        let interval = it.get("Interval").delay(Millis::seconds(3600));
        if interval < MIN_INTERVAL {
            it.get("Interval").wrong("the interval must be from 1m to 24h", "write it like 1h");
        }
        Some(Self {
            endpoint,
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            interval,
            keep: it.get("Keep").number(1, 10_000).unwrap_or(24),
            keep_days: it.get("KeepDays").number(0, 3650).unwrap_or(30),
            before_rollout: it.get("BeforeRollout").flag().unwrap_or(true),
            to: to?,
        })
    }
}
