//! Resolves `Kubernetes.Version` to a release, with its checksums and its container runtime.
//!
//! The results stay in `Resolved` also after the version has changed, so a return to the earlier file gives the earlier machines.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::literals::masks_in;
use api::{Code, Error};
use cluster_expand::release::{CHECKSUM, RUNC, written_install};
use futures_util::future::{join_all, try_join_all};
use http_client::fetch;
use model::objects::cluster::Cluster;
use model::versions::{VERSIONS, numbers};
use serde_json::Value;
use spi::boot::Architecture;

const DOWNLOAD_SITE: &str = "https://dl.k8s.io/release";
const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REPLY_BYTES: usize = 1024;

/// The first word of a small file.
async fn read_word(site: &str, path: &str) -> Result<String, String> {
    let reply = fetch::get(&format!("{site}/{path}"), MAX_REPLY_BYTES, TIMEOUT).await;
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
        fetch::get(&url, MAX_REPLY_BYTES, TIMEOUT).await.is_ok_and(|it| it.status() == 404)
    };
    join_all(Architecture::ALL.iter().map(is_missing)).await.into_iter().all(|it| it)
}

/// The entries of `Resolved` that have a release.
fn known_releases(cluster: &Cluster) -> impl Iterator<Item = &String> {
    let entries = cluster.resolved.iter().filter(|(key, _)| key.starts_with(Cluster::RELEASE));
    entries.map(|(_, release)| release)
}

/// A cluster that exists and has never changed its version resolves nothing, because that would replace its machines.
pub(crate) fn is_release_missing(cluster: &Cluster, is_new: bool) -> bool {
    let Some(written) = cluster.kubernetes_version() else { return false };
    let is_resolved = cluster.resolved.contains_key(&format!("{}{written}", Cluster::RELEASE));
    !is_resolved && (is_new || known_releases(cluster).next().is_some())
}

fn wrong_version(what: String) -> Error {
    Error::new(Code::Invalid, format!("Kubernetes.Version: {what}"))
}

pub(super) async fn resolve(cluster: &mut Cluster, warnings: &mut Vec<String>) -> Result<(), Error> {
    let written = cluster.kubernetes_version().unwrap_or_default();
    let key = format!("{}{written}", Cluster::RELEASE);
    let release = match numbers(written)[..] {
        [1, minor] => find_release(cluster, &format!("1.{minor}"), warnings).await?,
        [1, minor, patch] => format!("1.{minor}.{patch}"),
        _ => {
            let remedy =
                format!("write one such as \"{}\"; see `infrakit cluster versions`", VERSIONS.newest().name);
            return Err(wrong_version(format!("`{}` is not a version", model::problem::excerpt(written)))
                .remedy(remedy));
        }
    };
    let earlier = known_releases(cluster).find(|known| numbers(known) == numbers(&release)).cloned();
    if earlier.is_none() {
        let pins = pins_for(cluster, &release).await?;
        cluster.resolved.extend(pins);
    }
    cluster.resolved.insert(key, earlier.unwrap_or(release));
    Ok(())
}

/// Whether `new` may replace the stored entry of `Resolved`. Only a release that a minor version stands for changes, and only forward.
pub(crate) fn is_later_patch(key: &str, stored: &str, new: &str) -> bool {
    let minor = key.strip_prefix(Cluster::RELEASE).map(numbers).unwrap_or_default();
    let new = numbers(new);
    minor.len() == 2 && new.len() == 3 && new.starts_with(&minor) && new > numbers(stored)
}

/// The newest release of the cluster's minor version and the entries of `Resolved` for it, unless the cluster has that release.
pub(crate) async fn with_newest_patch(
    cluster: &Cluster,
) -> Result<Option<(String, BTreeMap<String, String>)>, Error> {
    let failure = |what: String| Error::new(Code::Conflict, what);
    let written = cluster.kubernetes_version().unwrap_or_default();
    let current = cluster.pinned_release().ok_or_else(|| {
        failure("InfraKit 0.5.0 has recorded no release for this cluster; change Kubernetes.Version once yourself".into())
    })?;
    let minor = written.trim_start_matches('v');
    let release = newest_release(download_site(cluster), minor).await.map_err(failure)?;
    let key = format!("{}{written}", Cluster::RELEASE);
    if !is_later_patch(&key, current, &release) {
        return Ok(None);
    }
    let mut entries = pins_for(cluster, &release).await?;
    if !has_checksums(cluster, current, &release, &entries) {
        return Err(failure(format!("{release} is held back: its checksums are unknown")));
    }
    // With the second entry, a file that names the current release in full gives the current machines again.
    entries.extend([(key, release.clone()), (format!("{}{current}", Cluster::RELEASE), current.to_owned())]);
    Ok(Some((release, entries)))
}

/// Whether every pool can verify all the programs of `new` that it can verify of `current`. `pins` are those of [`pins_for`].
fn has_checksums(cluster: &Cluster, current: &str, new: &str, pins: &BTreeMap<String, String>) -> bool {
    let resolved = cluster.resolved.keys().chain(pins.keys()).filter_map(|key| key.strip_prefix(CHECKSUM));
    let known = Vec::from_iter(resolved.chain(VERSIONS.checksums.keys().map(String::as_str)));
    cluster.pools().all(|pool| {
        let written = written_install(cluster, pool, "Checksums").and_then(Value::as_object);
        let keys = written.map_or_else(|| known.clone(), |it| it.keys().map(String::as_str).collect());
        let programs_of = |release: &str| {
            BTreeSet::from_iter(keys.iter().filter_map(|key| key.strip_prefix(release)?.strip_prefix('/')))
        };
        !programs_of(new).is_empty() && programs_of(new).is_superset(&programs_of(current))
    })
}

/// A mirror can stand in for the download site if its answers are authentic, and if its URL has no hidden password.
fn download_site(cluster: &Cluster) -> &str {
    let mirror = written_install(cluster, &cluster.control_plane, "Mirror").and_then(Value::as_str);
    let is_usable = |url: &&str| {
        url.starts_with("https://") && !url.contains("secret://") && masks_in(url).next().is_none()
    };
    mirror.filter(is_usable).unwrap_or(DOWNLOAD_SITE).trim_end_matches('/')
}

async fn find_release(cluster: &Cluster, minor: &str, warnings: &mut Vec<String>) -> Result<String, Error> {
    let why = match newest_release(download_site(cluster), minor).await {
        Ok(release) => return Ok(release),
        Err(why) => why,
    };
    // The cluster may already run a later release than the built-in one.
    let earlier = known_releases(cluster)
        .map(String::as_str)
        .filter(|known| numbers(known).starts_with(&numbers(minor)));
    let Some(release) = earlier.chain(VERSIONS.newest_release(minor)).max_by_key(|it| numbers(it)) else {
        return Err(wrong_version(format!("cannot find the newest release of {minor}"))
            .cause(why)
            .remedy("write a release, with three numbers; see `infrakit cluster versions`"));
    };
    warnings.push(format!(
        "Kubernetes.Version: {why}; using {release}, the newest release that InfraKit knows; write a later one in full if there is one"
    ));
    Ok(release.to_owned())
}

/// Without checksums, the flavor warns that the machines trust their mirror.
async fn pins_for(cluster: &Cluster, release: &str) -> Result<BTreeMap<String, String>, Error> {
    let components = VERSIONS.components(release);
    let mut entries = BTreeMap::from([
        (format!("{}{release}", Cluster::CONTAINERD), components.containerd.clone()),
        (format!("{RUNC}{release}"), components.runc.clone()),
    ]);
    let is_built_in = VERSIONS.checksums.contains_key(&format!("{release}/amd64/kubeadm"));
    if is_built_in || cluster.pools().all(|pool| written_install(cluster, pool, "Checksums").is_some()) {
        return Ok(entries);
    }
    let site = download_site(cluster);
    let lookups = Vec::from_iter(Architecture::ALL.iter().map(|it| checksums(site, release, it.as_str())));
    let found = Vec::from_iter(join_all(lookups).await.into_iter().flatten().flatten());
    if found.is_empty() && lacks_release(site, release).await {
        return Err(wrong_version(format!("the download site has no release {release}"))
            .remedy("correct it; see `infrakit cluster versions`"));
    }
    entries.extend(found.into_iter().map(|(key, sum)| (format!("{CHECKSUM}{key}"), sum)));
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use model::objects::{check, key};
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_release_of_a_minor_version_moves_and_only_forward() {
        let moves =
            |version: &str, new| is_later_patch(&format!("{}{version}", Cluster::RELEASE), "1.34.9", new);
        assert!(moves("1.34", "1.34.10") && moves("v1.34", "1.34.10"));
        for (version, new) in [
            ("1.34", "1.34.9"),
            ("1.34", "1.34.2"),
            ("1.34", "1.35.0"),
            ("1.34", "1.34.10-rc.1"),
            ("1.34.9", "1.34.10"),
        ] {
            assert!(!moves(version, new), "{version} to {new}");
        }
        assert!(!is_later_patch("Kubernetes.Runc.1.34", "1.34.9", "1.34.10"));
    }

    #[test]
    fn a_new_release_needs_every_checksum_that_the_current_one_has() {
        let entries = |prefix: &str, keys: &[&str]| {
            BTreeMap::from_iter(keys.iter().map(|key| (format!("{prefix}{key}/kubeadm"), String::new())))
        };
        let check = |written: Option<&[&str]>, found: &[&str]| {
            let install = json!({"Install": {"Checksums": written.map(|keys| entries("", keys))}});
            let mut cluster =
                Cluster::from_properties(&json!({"Kubernetes": {"Version": "1.34", "Properties": install}}));
            cluster.resolved = entries(CHECKSUM, &["1.34.90/amd64", "1.34.90/arm64"]);
            has_checksums(&cluster, "1.34.90", "1.34.91", &entries(CHECKSUM, found))
        };
        let both = ["1.34.91/amd64", "1.34.91/arm64"];
        assert!(check(None, &both));
        assert!(!check(None, &both[1..]) && !check(None, &[]));
        assert!(check(Some(&["1.34.90/amd64", "1.34.91/amd64"]), &[]));
        assert!(!check(Some(&["1.34.90/amd64"]), &both));
    }

    #[test]
    fn a_mirror_whose_password_is_hidden_is_not_asked() {
        let site = |mirror: &str| {
            let properties = json!({
                "Kubernetes": {"Version": "1.34.3", "Properties": {"Install": {"Mirror": mirror}}},
                "Provider": {"Plugin": "any"},
                "Access": {"SSHKey": "key.pub"},
            });
            let (spec, _) = check(key("cluster/prod").unwrap(), properties, Value::Null).unwrap();
            download_site(&spec.read(Cluster::read)).to_owned()
        };
        let open = "https://me:password@mirror.test";
        let mut hidden = json!({"Mirror": open});
        api::literals::replace(&mut hidden, &mut |literal| Some(literal.masked(1)));
        assert_eq!(site(open), open);
        assert_eq!(site(hidden["Mirror"].as_str().unwrap()), DOWNLOAD_SITE);
        assert_eq!(site("https://me:secret://password@mirror.test"), DOWNLOAD_SITE);
    }
}
