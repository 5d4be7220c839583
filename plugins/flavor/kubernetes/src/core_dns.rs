//! Upgrades CoreDNS to the release that the control plane's kubeadm would install.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use semver::Version;
use serde_json::json;

use crate::api::{ApiServer, SYSTEM, timed};
use crate::machine::CONTROL_PLANE_LABEL;
use crate::version::release;

const NAME: &str = "coredns";
/// On a control-plane Node: the tag that its kubeadm chooses, which respects `dns.imageTag`.
pub(crate) const TAG_ANNOTATION: &str = "infrakit.io/coredns";

/// The command with which a joining machine sets the annotation.
pub(crate) fn announcement() -> String {
    let tag = "$(kubeadm config images list --config $dir/cluster.yaml | sed -n 's|.*/coredns:||p')";
    format!("retry kube annotate --overwrite node \"$node\" \"{TAG_ANNOTATION}={tag}\" || :\n")
}

/// An image with a digest, or with a newer or unusual tag, is its owner's choice.
fn upgraded(image: &str, wanted: &Version) -> Option<String> {
    let (repository, tag) = image.rsplit_once(':')?;
    (plain(tag)? < *wanted).then(|| format!("{repository}:v{wanted}"))
}

fn plain(tag: &str) -> Option<Version> {
    release(tag.strip_prefix('v')?).filter(|it| it.major == 1)
}

impl ApiServer {
    pub(crate) async fn upgrade_core_dns(&self, nodes: &[Node]) -> Result<(), String> {
        let control_plane = nodes.iter().filter(|it| it.labels().contains_key(CONTROL_PLANE_LABEL));
        // The minimum is `None` while any machine lacks the annotation.
        let wanted = control_plane.map(|it| plain(it.annotations().get(TAG_ANNOTATION)?)).min().flatten();
        let Some(wanted) = wanted else { return Ok(()) };
        let deployments = Api::<Deployment>::namespaced(self.client.clone(), SYSTEM);
        let image = timed(deployments.get_opt(NAME))
            .await?
            .filter(|it| !it.labels().contains_key(crate::add_ons::manifest::LABEL))
            .and_then(|it| it.spec?.template.spec?.containers.into_iter().find(|it| it.name == NAME)?.image);
        let Some(image) = image.and_then(|it| upgraded(&it, &wanted)) else { return Ok(()) };
        let patch = json!({"spec": {
            // The old pods keep serving if the new release refuses the Corefile.
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
            "template": {"spec": {"containers": [{"name": NAME, "image": image}]}},
        }});
        timed(deployments.patch(NAME, &PatchParams::default(), &Patch::Strategic(patch))).await?;
        tracing::info!(image, "upgraded CoreDNS");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_plain_tag_is_raised() {
        let wanted = &plain("v1.12.1").unwrap();
        assert_eq!(upgraded("mirror:5000/coredns:v1.9.3", wanted).unwrap(), "mirror:5000/coredns:v1.12.1");
        for tag in [":v1.12.1", ":v1.13.0", ":v1.9.3-own", ":v1.9.3@sha256:12", ":1.9.3", ""] {
            assert_eq!(upgraded(&format!("mirror:5000/coredns{tag}"), wanted), None, "{tag}");
        }
    }
}
