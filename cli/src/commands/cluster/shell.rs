//! `infrakit ssh` and `infrakit cluster tunnel`.

use clap::Args;
use cluster_ops::login::shell;

use super::source::Source;
use crate::commands::client;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct SshArgs {
    /// The member, as GROUP/SLOT (such as prod-general/0) or by its instance ID
    member: String,
    /// The command to run instead of a shell; as with ssh, the machine's shell parses it
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

#[derive(Args)]
pub(crate) struct TunnelArgs {
    #[command(flatten)]
    source: Source,
    /// Forward a local port to a port of a member, instead of the APIs (repeatable)
    #[arg(short = 'L', long, value_name = "PORT:MEMBER:PORT", value_parser = read_forward)]
    forward: Vec<(u16, String, u16)>,
}

fn read_forward(text: &str) -> Result<(u16, String, u16), &'static str> {
    let read = || {
        let (local, rest) = text.split_once(':')?;
        let (member, port) = rest.rsplit_once(':')?;
        Some((local.parse().ok().filter(|it| *it > 0)?, member.to_owned(), port.parse().ok()?))
    };
    read().ok_or("expected LOCAL_PORT:MEMBER:PORT, like 8080:prod-general/0:80")
}

/// Returns the exit code of the command.
pub(crate) async fn ssh(args: SshArgs, global: &Global) -> Result<u8, Failure> {
    shell::ssh(client(global).await?, &args.member, &args.command).await
}

pub(super) async fn tunnel(args: TunnelArgs) -> Result<(), Failure> {
    let tunnel = shell::open_tunnel(args.source.read().await?, &args.forward).await?;
    tunnel.routes.iter().try_for_each(|route| output::line(route))?;
    Err(tunnel.closed().await)
}
