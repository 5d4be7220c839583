//! `infrakit cluster login`, `update-credentials`, `trust` and `refresh`.

use clap::Args;
use cluster_ops::login::{self, endpoint, trust};
use spi::ssh_keys::Fingerprint;

use super::source::Source;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct LoginArgs {
    #[command(flatten)]
    source: Source,
    /// First write the file's Access to the firewall; use this if your address has changed
    #[arg(long)]
    update_firewall: bool,
    /// Also save the key of the backups, which a restore needs; the managers record that you have it
    #[arg(long)]
    backup_key: bool,
}

#[derive(Args)]
pub(crate) struct TrustArgs {
    #[command(flatten)]
    source: Source,
    /// A machine's instance ID, and the fingerprint of its host key
    #[arg(required = true, value_name = "INSTANCE=FINGERPRINT", value_parser = read_key)]
    keys: Vec<(String, Fingerprint)>,
}

fn read_key(text: &str) -> Result<(String, Fingerprint), &'static str> {
    let read = || {
        let (instance, fingerprint) = text.rsplit_once('=').filter(|(instance, _)| !instance.is_empty())?;
        Some((instance.to_owned(), Fingerprint::parse(fingerprint)?))
    };
    read().ok_or("expected INSTANCE=SHA256:…, with the whole fingerprint that `ssh-keygen -l` prints")
}

pub(super) async fn run(args: LoginArgs, global: &Global) -> Result<(), Failure> {
    let options =
        login::Options { updates_firewall: args.update_firewall, saves_backup_key: args.backup_key };
    output::done(global.output, &login::run(args.source.read().await?, options).await?)
}

pub(super) async fn update_credentials(source: &Source, global: &Global) -> Result<(), Failure> {
    login::update_credentials(source.read().await?, global.host()).await?;
    output::done(global.output, "the managers have the current credentials")
}

pub(super) async fn trust(args: TrustArgs, global: &Global) -> Result<(), Failure> {
    let directory = trust::run(&args.source.read().await?, &args.keys)?;
    output::done(global.output, &format!("stored the host keys in {}", directory.display()))
}

pub(crate) async fn refresh(name: &str) -> Result<(), Failure> {
    endpoint::refresh(name).await?.map_or(Ok(()), |credential| output::raw(credential.to_string().as_bytes()))
}
