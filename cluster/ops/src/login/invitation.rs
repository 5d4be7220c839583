//! `infrakit cluster invite`: the one string with which someone else gets access.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use api::{Client, proto as pb};
use blueprint::MANAGER_PORT;
use data_encoding::BASE64URL_NOPAD;
use model::objects::cluster::check_name;
use model::problem::excerpt;
use serde::{Deserialize, Serialize};

use super::endpoint::{self, host_and_port};
use crate::access::home::Record;
use crate::failure::Failure;
use crate::managers::connect::addresses;
use crate::managers::{contexts, members, token_login};
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;
use crate::{console, exit};

const PREFIX: &str = "IKJOIN-1-";

/// Pipelines store the text of an invitation for OIDC, so add only fields that have a default.
#[derive(Serialize, Deserialize)]
pub struct Invitation {
    pub(super) cluster: String,
    pub(super) is_kubernetes: bool,
    /// `HOST:PORT[,HOST:PORT...]`.
    pub(super) managers: String,
    pub(super) proof: Proof,
}

/// How the invited person proves who they are.
#[derive(Serialize, Deserialize)]
pub(super) enum Proof {
    Token { user: String, token: String },
    Oidc { authority: String, client: OidcClient },
}

#[derive(Serialize, Deserialize)]
pub(super) struct OidcClient {
    pub(super) issuer: String,
    pub(super) id: String,
    pub(super) scopes: Vec<String>,
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(serde_json::json!(self).to_string().as_bytes()))
    }
}

impl FromStr for Invitation {
    type Err = Failure;

    /// A mail program may have wrapped the text.
    fn from_str(text: &str) -> Result<Self, Failure> {
        let text = String::from_iter(text.split_whitespace());
        let read = || {
            let json = BASE64URL_NOPAD.decode(text.strip_prefix(PREFIX)?.as_bytes()).ok()?;
            // The name becomes part of paths and of commands.
            serde_json::from_slice::<Self>(&json)
                .ok()
                .filter(|it| check_name(&it.cluster).is_ok() && !it.managers.contains('/'))
        };
        read().ok_or_else(|| {
            Failure::usage("this is not a complete invitation").remedy(format!(
                "pass the whole output of `infrakit cluster invite`, which begins with {PREFIX}"
            ))
        })
    }
}

/// The cluster that these managers run.
pub async fn cluster_of(client: &Client) -> Result<ClusterFile, Failure> {
    let name = members::cluster_name(client).await?.ok_or_else(|| {
        Failure::new("these managers run no cluster, so they have no users")
            .remedy("select a cluster's context with --host, or use `infrakit token create`")
            .exit(exit::NOT_FOUND)
    })?;
    Ok(stored(client, &name).await?.0)
}

async fn invitation(
    client: &Client,
    file: &ClusterFile,
    proof: impl Future<Output = Result<Proof, Failure>>,
) -> Result<Invitation, Failure> {
    let from = &file.cluster.access.from;
    if from.is_empty() && Record::load(&file.name)?.tunnel.is_some() {
        return Err(Failure::new(format!(
            "the APIs of cluster `{}` are reachable only through SSH",
            file.name
        ))
        .remedy("add the addresses of your team to Access.From, and apply the file")
        .exit(exit::REFUSED));
    }
    if !from.is_empty() && from.iter().all(|it| it.prefix_len() > 0) {
        console::note(&format!(
            "it works only from Access.From: {}",
            Vec::from_iter(from.iter().map(ToString::to_string)).join(", ")
        ));
    }
    let hosts = endpoint::api_hosts(client, file).await?;
    let hosts = Vec::from_iter(hosts.iter().map(|it| host_and_port(it, MANAGER_PORT)));
    let managers = contexts::join(hosts.iter().map(String::as_str));
    Ok(Invitation {
        cluster: file.name.clone(),
        is_kubernetes: file.cluster.is_kubernetes(),
        managers,
        proof: proof.await?,
    })
}

async fn token_for(client: &Client, user: &str, lasts: Duration) -> Result<api::JoinToken, Failure> {
    let request = pb::CreateTokenRequest {
        user: user.to_owned(),
        once: true,
        lasts_ms: Some(lasts.as_millis() as u64),
        ..Default::default()
    };
    token_login::create_token(request, client).await
}

/// A single-use invitation for an entry of `Access.Users`.
pub async fn of_user(client: &Client, user: &str, lasts: Duration) -> Result<Invitation, Failure> {
    let proof = async {
        Ok(Proof::Token { user: user.to_owned(), token: token_for(client, user, lasts).await?.expose() })
    };
    invitation(client, &cluster_of(client).await?, proof).await
}

/// An invitation for everyone in `Access.OIDC`, which has no secret. `issuer` selects the provider for a login in the browser.
pub async fn of_issuer(client: &Client, issuer: Option<&str>) -> Result<Invitation, Failure> {
    let file = cluster_of(client).await?;
    let mut issuers = file.cluster.access.people.issuers.iter();
    let found = issuers.find(|it| issuer.is_none_or(|url| it.url == url)).ok_or_else(|| {
        let issuer = issuer.map_or("no entry".to_owned(), |it| format!("no Issuer `{}`", excerpt(it)));
        Failure::new(format!("Access.OIDC of cluster `{}` has {issuer}", file.name))
            .remedy("add it to the cluster's file, and apply that")
            .exit(exit::NOT_FOUND)
    })?;
    let oidc =
        OidcClient { issuer: found.url.clone(), id: found.client_id.clone(), scopes: found.scopes.clone() };
    let authority = client
        .call(async |it| it.access().get_authority(pb::GetAuthorityRequest {}).await)
        .await?
        .fingerprint;
    invitation(client, &file, async { Ok(Proof::Oidc { authority, client: oidc }) }).await
}

/// Uses an invitation here, for someone who has only kubectl. Returns the kubeconfig.
pub async fn kubeconfig_of_user(client: &Client, user: &str) -> Result<String, Failure> {
    let file = cluster_of(client).await?;
    if !file.cluster.is_kubernetes() {
        return Err(Failure::usage("a Swarm has no kubeconfig").remedy("leave out --kubeconfig"));
    }
    let group = file.control_plane();
    let hosts = endpoint::kubernetes_hosts(client, &group).await?;
    let at =
        client.connected_address().filter(|it| !it.contains('/') && !hosts.is_empty()).ok_or_else(|| {
            Failure::new("this machine cannot reach the Kubernetes API at a public address")
                .remedy("run the command from an address in Access.From")
                .exit(exit::UNREACHABLE)
        })?;
    if file.cluster.address.is_none() && !file.cluster.has_load_balancer {
        console::warn(
            "the file names the current machines; to outlive them, it needs ControlPlane.Address or LoadBalancer",
        );
    }
    let token = token_for(client, user, Duration::from_mins(5)).await?;
    let as_user = token_login::log_in(&addresses(&at)?, &token, user).await?.client()?;
    let request = pb::CredentialsRequest {
        group,
        format: "kubeconfig".into(),
        lifetime_seconds: 0,
        lasts_as_login: true,
        hosts,
    };
    Ok(as_user.call(async |it| it.flavors().credentials(request.clone()).await).await?.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(cluster: &str, managers: &str) -> String {
        let proof = Proof::Token { user: "ann".into(), token: "secret".into() };
        Invitation { cluster: cluster.into(), is_kubernetes: true, managers: managers.into(), proof }
            .to_string()
    }

    #[test]
    fn an_invitation_may_be_wrapped_but_not_cut_and_names_no_path() {
        let whole = text("prod", "192.0.2.1:7701");
        let wrapped = format!(" {}\r\n{}\n", &whole[..40], &whole[40..]);
        assert_eq!(wrapped.parse::<Invitation>().ok().map(|it| it.to_string()), Some(whole.clone()));
        for bad in [&whole[..whole.len() - 4], "", &text("../x", "a:1"), &text("prod", "/run/a.sock")] {
            assert!(bad.parse::<Invitation>().is_err(), "{bad}");
        }
    }
}
