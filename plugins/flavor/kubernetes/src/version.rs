//! Kubernetes versions.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The first version whose kubeadm reads the configuration format v1beta4.
const MIN_MINOR: u32 = 31;

/// A release of Kubernetes 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) minor: u32,
    pub(crate) patch: u32,
}

/// A release such as `2.3.4`: no release candidate, and no vendor's build.
pub(crate) fn release(text: &str) -> Option<semver::Version> {
    semver::Version::parse(text).ok().filter(|it| it.pre.is_empty() && it.build.is_empty())
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let release = release(text.strip_prefix('v').unwrap_or(text)).filter(|it| it.major == 1);
        match release.map(|it| (u16::try_from(it.minor), u16::try_from(it.patch))) {
            Some((Ok(minor), Ok(patch))) if u32::from(minor) >= MIN_MINOR => {
                Ok(Self { minor: minor.into(), patch: patch.into() })
            }
            Some((Ok(_), Ok(_))) => Err(format!("versions before 1.{MIN_MINOR} are not supported")),
            _ => Err(format!("`{}` is not a Kubernetes release", types::problem::excerpt(text))),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v1.{}.{}", self.minor, self.patch)
    }
}
