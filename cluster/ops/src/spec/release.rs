//! Resolves `Kubernetes.Version` to a release, with its checksums and its container runtime.
//!
//! The results stay in `Resolved` also after the version has changed, so a return to the earlier file gives the earlier machines.

use std::collections::BTreeMap;
use std::time::Duration;

use blueprint::Cluster;
use cluster_expand::release::{CHECKSUM, RUNC, written_install};
use futures_util::future::{join_all, try_join_all};
use model::versions::{VERSIONS, numbers};
use serde_json::Value;
use spi::boot::Architecture;

use super::file::ClusterFile;
use crate::console;
use crate::failure::Failure;

const DOWNLOAD_SITE: &str = "https://dl.k8s.io/release";
const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REPLY_BYTES: usize = 1024;

/// The first word of a small file.
async fn read_word(site: &str, path: &str) -> Result<String, String> {
    let reply = kit::fetch::get(&format!("{site}/{path}"), MAX_REPLY_BYTES, TIMEOUT).await;
    let reply = reply.map_err(|why| format!("cannot read {path}: {why}"))?;
    if !reply.status().is_success() {
        return Err(format!("the download site returns {} for {path}", reply.status()));
    }
    Ok(String::from_utf8_lossy(reply.body()).split_whitespace().next().unwrap_or_default().to_owned())
}

async fn newest_release(site: &str, minor: &str) -> Result<String, String> {
    let path = format!("stable-{minor}.txt");
    match numbers(&read_word(site, &path).await?)[..] {
        [major, own, patch] if numbers(minor) == [major, own] => Ok(format!("{major}.{own}.{patch}")),
        _ => Err(format!("{path} names no release of {minor}")),
    }
}

/// The checksums of one architecture's programs.
async fn checksums(site: &str, release: &str, architecture: &str) -> Result<Vec<(String, String)>, String> {
    let read = async |program: &str| {
        let key = format!("{release}/{architecture}/{program}");
        let path = format!("v{release}/bin/linux/{architecture}/{program}.sha256");
        let sum = read_word(site, &path).await?;
        let is_valid = sum.len() == 64 && sum.bytes().all(|it| it.is_ascii_hexdigit());
        if is_valid { Ok((key, sum)) } else { Err(format!("{path} has no checksum")) }
    };
    try_join_all(PROGRAMS.map(read)).await
}

/// False if the site cannot tell. A mirror may have the programs without their checksums.
async fn lacks_release(site: &str, release: &str) -> bool {
    let is_missing = async |architecture: &Architecture| {
        let url = format!("{site}/v{release}/bin/linux/{}/kubeadm", architecture.as_str());
        kit::fetch::get(&url, MAX_REPLY_BYTES, TIMEOUT).await.is_ok_and(|it| it.status() == 404)
    };
    join_all(Architecture::ALL.iter().map(is_missing)).await.into_iter().all(|it| it)
}

impl ClusterFile {
    /// A cluster that exists and has never changed its version resolves nothing, because that would replace its machines.
    pub(super) async fn resolve_release(&mut self, is_new: bool) -> Result<(), Failure> {
        let Some(written) = self.cluster.kubernetes_version() else { return Ok(()) };
        let key = format!("{}{written}", Cluster::RELEASE);
        let resolved = &self.cluster.resolved;
        let known = Vec::from_iter(resolved.iter().filter(|(key, _)| key.starts_with(Cluster::RELEASE)));
        if resolved.contains_key(&key) || !is_new && known.is_empty() {
            return Ok(());
        }
        let release = match numbers(written)[..] {
            [1, minor] => self.find_release(&format!("1.{minor}")).await?,
            [1, minor, patch] => format!("1.{minor}.{patch}"),
            _ => {
                let what =
                    format!("Kubernetes.Version: `{}` is not a version", model::problem::excerpt(written));
                let remedy = format!(
                    "write one such as \"{}\"; see `infrakit cluster versions`",
                    VERSIONS.newest().name
                );
                return Err(self.invalid(what).remedy(remedy));
            }
        };
        let entries = match known.iter().find(|(_, it)| numbers(it) == numbers(&release)) {
            Some((_, earlier)) => BTreeMap::from([(key, (*earlier).clone())]),
            None => {
                let mut entries = self.pins_for(&release).await?;
                entries.insert(key, release);
                entries
            }
        };
        self.cluster.resolved.extend(entries);
        Ok(())
    }

    /// A mirror can stand in for the download site if its answers are authentic, and if its URL is no reference to a secret.
    fn download_site(&self) -> &str {
        let mirror =
            written_install(&self.cluster, &self.cluster.control_plane, "Mirror").and_then(Value::as_str);
        let is_usable = |it: &&str| it.starts_with("https://") && !it.contains("secret://");
        mirror.filter(is_usable).unwrap_or(DOWNLOAD_SITE).trim_end_matches('/')
    }

    async fn find_release(&self, minor: &str) -> Result<String, Failure> {
        let why = match newest_release(self.download_site(), minor).await {
            Ok(release) => return Ok(release),
            Err(why) => why,
        };
        // The cluster may already run a later release than the built-in one.
        let earlier = self.cluster.resolved.iter().filter(|(key, _)| key.starts_with(Cluster::RELEASE));
        let earlier =
            earlier.map(|(_, it)| it.as_str()).filter(|it| numbers(it).starts_with(&numbers(minor)));
        let Some(release) = earlier.chain(VERSIONS.newest_release(minor)).max_by_key(|it| numbers(it)) else {
            let failure =
                self.invalid(format!("Kubernetes.Version: cannot find the newest release of {minor}"));
            return Err(failure
                .cause(why)
                .remedy("write a release, with three numbers; see `infrakit cluster versions`"));
        };
        console::warn(&format!(
            "Kubernetes.Version: {why}; using {release}, the newest release that InfraKit knows; write a later one in full if there is one"
        ));
        Ok(release.to_owned())
    }

    /// Without checksums, the flavor warns that the machines trust their mirror.
    async fn pins_for(&self, release: &str) -> Result<BTreeMap<String, String>, Failure> {
        let components = VERSIONS.components(release);
        let mut entries = BTreeMap::from([
            (format!("{}{release}", Cluster::CONTAINERD), components.containerd.clone()),
            (format!("{RUNC}{release}"), components.runc.clone()),
        ]);
        let is_built_in = VERSIONS.checksums.contains_key(&format!("{release}/amd64/kubeadm"));
        if !is_built_in
            && self.cluster.pools().any(|it| written_install(&self.cluster, it, "Checksums").is_none())
        {
            let all =
                Architecture::ALL.iter().map(|it| checksums(self.download_site(), release, it.as_str()));
            let found = Vec::from_iter(join_all(all).await.into_iter().flatten().flatten());
            if found.is_empty() && lacks_release(self.download_site(), release).await {
                let what = format!("Kubernetes.Version: the download site has no release {release}");
                return Err(self.invalid(what).remedy("correct it; see `infrakit cluster versions`"));
            }
            entries.extend(found.into_iter().map(|(key, sum)| (format!("{CHECKSUM}{key}"), sum)));
        }
        Ok(entries)
    }
}
