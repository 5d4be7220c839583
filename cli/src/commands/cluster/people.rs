//! `infrakit cluster invite`, `join` and `users`.

use std::path::{Path, PathBuf};

use api::proto as pb;
use clap::Args;
use cluster_ops::login::{invitation, join};
use model::objects::cluster::User;
use serde_json::json;
use spi::ssh_keys::{AuthorizedKey, Fingerprint};

use crate::commands::{client, duration, token, ui};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::{self, Failure};

const MAX_INVITATION_BYTES: usize = 64 << 10;

#[derive(Args)]
pub(crate) struct InviteArgs {
    /// A name in Access.Users
    #[arg(required_unless_present = "oidc")]
    name: Option<String>,
    /// How long the invitation can be used
    #[arg(long, value_name = "TIME", default_value = "24h", conflicts_with_all = ["oidc", "kubeconfig"])]
    expires: String,
    /// Write a kubeconfig instead, for someone without infrakit; it is valid for up to 90 days
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Invite everyone in Access.OIDC; this string has no secret, and can be used again. ISSUER selects among several
    #[arg(long, value_name = "ISSUER", conflicts_with_all = ["name", "kubeconfig"])]
    #[expect(clippy::option_option, reason = "clap's form of a flag with an optional value")]
    oidc: Option<Option<String>>,
}

#[derive(Args)]
pub(crate) struct JoinArgs {
    /// The output of `infrakit cluster invite`; `-` reads it from standard input, which keeps it out of your shell's history
    invitation: String,
}

pub(super) async fn invite(args: InviteArgs, global: &Global) -> Result<(), Failure> {
    let lasts = duration(&args.expires)?;
    if let Some(file) = args.kubeconfig.as_ref().filter(|it| it.symlink_metadata().is_ok()) {
        return Err(Failure::new(format!("{} already exists", file.display()))
            .remedy("choose another file")
            .exit(report::REFUSED));
    }
    let client = client(global).await?;
    let invitation = match (args.name, args.kubeconfig) {
        (Some(name), Some(file)) => {
            let text = invitation::kubeconfig_of_user(&client, &name).await?;
            spi::write_atomically(&file, &text, 0o600).map_err(|error| {
                Failure::new(format!("cannot write {}", file.display())).cause(error.to_string())
            })?;
            return output::done(
                global.output,
                &format!("wrote {}; send it to {name} privately", file.display()),
            );
        }
        (Some(name), None) => {
            let invitation = invitation::of_user(&client, &name, lasts).await?;
            report::note(&format!(
                "send this to {name} privately; `infrakit cluster join STRING` accepts it once, within {}",
                args.expires
            ));
            invitation
        }
        (None, _) => invitation::of_issuer(&client, args.oidc.flatten().as_deref()).await?,
    };
    if !output::object(global.output, "Invitation", json!({"invitation": invitation.to_string()}))? {
        output::line(&invitation.to_string())?;
    }
    Ok(())
}

pub(super) async fn join(args: JoinArgs, global: &Global) -> Result<(), Failure> {
    let text = match args.invitation.as_str() {
        "-" => {
            let bytes = spi::read_limited(Path::new("/dev/stdin"), MAX_INVITATION_BYTES)
                .map_err(|error| Failure::new("cannot read standard input").cause(error.to_string()))?;
            model::draft::decode_text_lossy(&bytes).into_owned()
        }
        _ => args.invitation,
    };
    // A context's name in INFRAKIT_HOST is meant for the commands that follow.
    let managers = global.host().filter(|it| it.contains(':'));
    output::done(
        global.output,
        &join::run(text.parse()?, managers, |url| ui::open_browser(url.as_ref())).await?,
    )
}

/// One line of `cluster users`.
struct Row {
    name: String,
    rights: String,
    expires: Option<u64>,
    logins: usize,
    keys: Vec<String>,
}

fn fingerprints(user: &User) -> Vec<String> {
    let entries = user.ssh_keys.iter().filter_map(|it| AuthorizedKey::parse_all(it).ok()).flatten();
    entries.filter_map(|it| Some(Fingerprint::of(&it.key)?.to_string())).collect()
}

pub(super) async fn users(global: &Global) -> Result<(), Failure> {
    let client = client(global).await?;
    let access = invitation::cluster_of(&client).await?.cluster.access;
    let tokens =
        client.call(async |it| it.access().list_tokens(pb::ListTokensRequest {}).await).await?.tokens;
    let own = || tokens.iter().filter(|it| !it.rights.is_empty());
    let logins_of = |name: &str| own().filter(|it| it.owner == name).map(|it| it.logins.len()).sum();
    let mut rows = Vec::from_iter(access.people.users.iter().map(|(name, user)| Row {
        name: name.clone(),
        rights: user.rights.to_string(),
        expires: user.expires.map(|it| it.0),
        logins: logins_of(name),
        keys: fingerprints(user),
    }));
    for token in own().filter(|it| !it.logins.is_empty()) {
        if rows.iter().all(|it| it.name != token.owner) {
            let expires = own()
                .filter(|it| it.owner == token.owner)
                .flat_map(|it| &it.logins)
                .map(|it| it.expires_ms)
                .max();
            rows.push(Row {
                name: token.owner.clone(),
                rights: token.rights.clone(),
                expires,
                logins: logins_of(&token.owner),
                keys: Vec::new(),
            });
        }
    }
    let unnamed = Vec::from_iter(tokens.iter().filter(|it| token::is_unnamed(it)).map(|it| it.id.as_str()));
    let item = |it: &Row| json!({"name": it.name, "role": it.rights, "expires": it.expires.map(rfc3339), "logins": it.logins, "sshKeys": it.keys});
    if output::object(
        global.output,
        "UserList",
        json!({"items": Vec::from_iter(rows.iter().map(item)), "unnamedTokens": unnamed}),
    )? {
        return Ok(());
    }
    let cells = |it: Row| {
        vec![
            it.name,
            it.rights,
            it.expires.map_or("never".to_owned(), rfc3339),
            it.logins.to_string(),
            it.keys.join(" "),
        ]
    };
    output::table(
        global.output,
        &["NAME", "ROLE", "EXPIRES", "LOGINS", "SSH KEYS"],
        rows.into_iter().map(cells),
    )?;
    if !access.ssh_keys.is_empty() {
        report::note("the keys in Access.SSHKey belong to no user, and give root on every machine");
    }
    if !unnamed.is_empty() {
        report::note(&format!(
            "these tokens belong to no user: {}; see `infrakit token logins`, and end them with `infrakit token revoke --unnamed`",
            unnamed.join(", ")
        ));
    }
    Ok(())
}
