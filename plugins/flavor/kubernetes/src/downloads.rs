//! Checks that what a new machine downloads still exists.

use std::time::Duration;

use futures_util::future::join_all;
use kit::fetch::{get, is_absent};
use kit::http::StatusCode;
use spi::Finding;
use spi::boot::Architecture;
use types::Problem;

use crate::cluster::Cluster;
use crate::properties::{PROGRAMS, Role, problem};

const TIMEOUT: Duration = Duration::from_secs(3);
const DEFAULT_REPOSITORY: &str = "registry.k8s.io";
/// The images whose tag is the version of Kubernetes.
const IMAGES: [&str; 4] = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"];

async fn absence(url: &str) -> Option<StatusCode> {
    Some(get(url, 0, TIMEOUT).await.ok()?.status()).filter(|it| is_absent(*it))
}

impl Cluster<'_> {
    /// For `infrakit doctor`. No message has the mirror's URL, which may contain a password.
    pub(crate) async fn check_downloads(&self) -> Option<Finding> {
        let (fields, version) = (&self.properties.fields, self.properties.version);
        let service =
            fields.boot_service.as_ref().filter(|_| self.context.read_only && self.is_established())?;
        let architecture = service.architecture.or(Architecture::named(std::env::consts::ARCH))?.as_str();
        let install = &fields.install;
        let mut downloads = Vec::from_iter(PROGRAMS.map(|it| {
            (install.mirror(), "Install.Mirror", format!("{version}/bin/linux/{architecture}/{it}"))
        }));
        if let Some(runtime) = &install.runtime {
            downloads.extend(
                runtime.paths(architecture).map(|it| (runtime.mirror(), "Install.Runtime.Mirror", it)),
            );
        }
        let check = |(mirror, field, path): (&str, &'static str, String)| {
            let url = format!("{mirror}/{path}");
            async move {
                let (verb, why) = match get(&url, 0, TIMEOUT).await {
                    Ok(it) if it.status().is_success() => return None,
                    Ok(it) if is_absent(it.status()) => {
                        ("cannot", format!("the mirror returns {}", it.status()))
                    }
                    Ok(it) => ("may fail to", format!("the mirror returns {} to this manager", it.status())),
                    Err(why) => ("may fail to", format!("this manager cannot reach the mirror ({why})")),
                };
                let remedy =
                    format!("repair the mirror, or set {field}; ignore this if the image has the program");
                Some(Finding::bad(format!("a new machine {verb} download {path}: {why}"), remedy))
            }
        };
        let failure =
            join_all(Vec::from_iter(downloads.into_iter().map(check))).await.into_iter().flatten().next();
        failure.or_else(|| Some(Finding::good(format!("the mirror has Kubernetes {version}"))))
    }

    /// For `infrakit doctor`. A registry that demands a login is not judged, because only the machines have one.
    pub(crate) async fn check_images(&self) -> Option<Finding> {
        let is_wanted = self.role == Role::ControlPlane && self.context.read_only && self.is_established();
        self.properties.fields.boot_service.as_ref().filter(|_| is_wanted)?;
        let (repository, version) =
            (self.properties.image_repository().unwrap_or(DEFAULT_REPOSITORY), self.properties.version);
        let (host, path) = repository.split_at(repository.find('/').unwrap_or(repository.len()));
        let host = if host == "docker.io" { "registry-1.docker.io" } else { host };
        let urls = IMAGES.map(|it| format!("https://{host}/v2{path}/{it}/manifests/{version}"));
        let responses = join_all(Vec::from_iter(urls.iter().map(|it| get(it, 0, TIMEOUT)))).await;
        for (image, response) in IMAGES.into_iter().zip(responses) {
            let why = match response.map(|it| it.status()) {
                Ok(status) if status.is_success() => continue,
                Ok(StatusCode::UNAUTHORIZED) => return None,
                Ok(status) => format!("the registry returns {status}"),
                Err(why) => format!("this manager cannot reach the registry ({why})"),
            };
            return Some(Finding::bad(
                format!("a new machine may fail to pull {repository}/{image}:{version}: {why}"),
                "repair the registry, or set Kubeadm.ClusterConfiguration.imageRepository; ignore this if containerd uses a mirror",
            ));
        }
        Some(Finding::good(format!("{repository} has the images of Kubernetes {version}")))
    }

    /// A control-plane machine that cannot download an entry of `KubeAddOns` never becomes ready.
    pub(crate) async fn missing_add_ons(&self) -> Vec<Problem> {
        let mut checks = Vec::new();
        for (at, add_on) in self.properties.fields.kube_add_ons.iter().enumerate() {
            let url = &add_on.path;
            if url.starts_with("https://") || url.starts_with("http://") {
                checks.push(async move {
                    // A rollout is reviewed every second, but a user who has just uploaded the file needs a new answer.
                    if self.context.read_only {
                        self.shared.absent_urls.remove(url);
                    }
                    let status = self
                        .shared
                        .absent_urls
                        .get_or_fetch(url, async { Ok::<_, ()>(absence(url).await) })
                        .await
                        .ok()??;
                    let what = format!(
                        "the URL of the add-on `{}` returns {status}",
                        types::problem::excerpt(&add_on.name)
                    );
                    Some(problem(
                        format!("KubeAddOns[{at}].Path"),
                        what,
                        "correct the URL, or put the manifest there",
                    ))
                });
            }
        }
        join_all(checks).await.into_iter().flatten().collect()
    }
}
