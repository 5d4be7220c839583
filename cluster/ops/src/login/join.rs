//! `infrakit cluster join`: turns an invitation into this machine's contexts.

use api::{JoinToken, proto as pb};

use super::invitation::{Invitation, Proof};
use super::{oidc, saved, session};
use crate::access::docker;
use crate::access::home::{self, Record};
use crate::access::kubeconfig::Kubeconfigs;
use crate::failure::Failure;
use crate::managers::connect::addresses;
use crate::managers::contexts::{self, Context};
use crate::managers::token_login;
use crate::spec::update::stored;
use crate::{console, exit};

/// `managers` replaces the invitation's addresses. `open` shows a URL in the user's browser.
pub async fn run(
    invitation: Invitation,
    managers: Option<&str>,
    open: impl Fn(&str),
) -> Result<String, Failure> {
    let name = &invitation.cluster;
    let _lock = home::lock(name)?;
    let mut record = Record::load(name)?;
    // An invitation works once, so whatever can fail is checked first.
    let earlier = earlier_login(&invitation, &record).await?;
    if invitation.is_kubernetes {
        Kubeconfigs::open(name)?.check(name)?;
    }
    let context = match (log_in(&invitation, managers, open).await, &invitation.proof, earlier) {
        // The same command was interrupted after its login.
        (Err(failure), Proof::Token { user, .. }, Some(earlier))
            if failure.exit == exit::FORBIDDEN && earlier.user == *user =>
        {
            earlier
        }
        (result, ..) => result?,
    };
    let client = context.client()?;
    let (mut file, _) = stored(&client, name).await?;
    // These paths are another person's, and may lead to an unrelated key here. `Resolved` has the keys themselves.
    file.cluster.access.ssh_keys.clear();
    file.cluster.provider.files.clear();
    if !record.id.is_empty() && record.id != client.status().await?.cluster {
        session::forget(name, &mut record)?;
    }
    let status = saved::save_context(&client, &context, false, &file, &mut record).await?;
    let mut commands = Vec::new();
    if file.cluster.is_kubernetes() {
        commands.push(saved::save_tools(&client, &file, &mut record).await?);
    } else if !record.identities.is_empty() {
        docker::check()?;
        commands.push(saved::save_tools(&client, &file, &mut record).await?);
    }
    if context.role == model::Role::Admin.as_str() && record.identities.is_empty() {
        console::warn(
            "this machine has the private half of no SSHKey in Access, so SSH and Docker will not work; add your key, and run this command again",
        );
    }
    commands.push(saved::with_hint(status, &record));
    let Context { user, role, .. } = context;
    Ok(format!("joined cluster `{name}` as {user}, with the role {role}; try:\n  {}", commands.join("\n  ")))
}

/// The working login that this machine has for the invitation's cluster. Fails if it knows another cluster of that name.
async fn earlier_login(invitation: &Invitation, record: &Record) -> Result<Option<Context>, Failure> {
    let name = &invitation.cluster;
    let conflict = |what: String| {
        Failure::new(what)
            .remedy("for a second cluster of this name, use another XDG_CONFIG_HOME; nothing was changed")
            .exit(exit::CONFLICT)
    };
    if record.phase.is_unfinished() {
        return Err(conflict(format!("a command for your cluster `{name}` has not finished")));
    }
    let Some(client) = session::saved_client(record).await else { return Ok(None) };
    let known = client.call(async |it| it.access().get_authority(pb::GetAuthorityRequest {}).await).await?;
    if known.fingerprint != authority_of(&invitation.proof)?.to_string() {
        return Err(conflict(format!("this machine is connected to another cluster named `{name}`")));
    }
    contexts::load(record.context.as_deref().unwrap_or_default())
}

fn authority_of(proof: &Proof) -> Result<api::Fingerprint, Failure> {
    match proof {
        Proof::Token { token, .. } => token.parse::<JoinToken>().map(|it| it.authority),
        Proof::Oidc { authority, .. } => authority.parse(),
    }
    .map_err(Failure::usage)
}

async fn log_in(
    invitation: &Invitation,
    managers: Option<&str>,
    open: impl Fn(&str),
) -> Result<Context, Failure> {
    let at = addresses(managers.unwrap_or(&invitation.managers))?;
    let result = match &invitation.proof {
        Proof::Token { user, token } => {
            let result = token_login::log_in(&at, &token.parse().map_err(Failure::usage)?, user).await;
            result.map_err(|it| {
                if it.exit == exit::FORBIDDEN { it.remedy("ask an admin for a new invitation") } else { it }
            })
        }
        Proof::Oidc { client, .. } => {
            let id_token = match spi::credential::variable("INFRAKIT_OIDC_TOKEN").filter(|it| !it.is_empty())
            {
                Some(token) => token,
                None => oidc::log_in(client, open).await?,
            };
            let proof = pb::LoginRequest { id_token, ..Default::default() };
            token_login::log_in_with(&at, authority_of(&invitation.proof)?, proof).await
        }
    };
    result.map_err(|failure| match failure.exit {
        exit::UNREACHABLE => failure.remedy(
            "ask an admin to add your address to Access.From; if the machines were replaced, pass a current address with --host",
        ),
        _ => failure,
    })
}
