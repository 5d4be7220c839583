//! `infrakit util`: helpers for scripts.

mod fileserver;
mod track;

use std::net::SocketAddr;

use clap::{Args, Subcommand};
use spi::Directory;
use spi::mux::Mux;
use tokio::net::TcpListener;

use super::group::{Declared, Named};
use super::{bootstrap, plugins_dir, start_logging};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum UtilVerb {
    /// Print the boot script of the first machine of a cluster, for cloud-init or a shell
    ///
    /// It has the groups of the files in it, and runs `infrakit bootstrap` with them. The machine needs this program.
    Init(InitArgs),
    /// Publish events of instance plugins that have none, as a plugin of its own
    ///
    /// It lists their instances again and again. Its topics are `PLUGIN/found`, `PLUGIN/lost` and `PLUGIN/error`, which
    /// `infrakit local track tail` prints.
    Track(track::TrackArgs),
    /// Serve the files of a folder over HTTP, such as scripts and images for machines that boot
    ///
    /// To whoever reaches the address, without a login. What links lead to outside of the folder is not served.
    Fileserver(fileserver::FileserverArgs),
    /// Serve all plugins of a directory at one port of this machine, for the tools of Docker's InfraKit
    ///
    /// `manager start --mux` does the same for the plugins of a cluster, and for other machines. All users of this machine may do
    /// everything there.
    Mux {
        /// Address to listen on
        #[arg(short, long, value_name = "HOST:PORT", env = "INFRAKIT_MUX_LISTEN", hide_env_values = true,
            default_value = spi::mux::ADDRESS)]
        listen: String,
    },
}

#[derive(Args)]
pub(crate) struct InitArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// Let the managers replace the first machine when all are ready
    #[arg(long)]
    disposable_seed: bool,
    /// Print only what the flavor of this group makes for a member, as Docker's InfraKit did
    #[arg(long, value_name = "GROUP", conflicts_with = "disposable_seed")]
    group_id: Option<String>,
    /// With --group-id: the number of that member, from 0 on
    #[arg(long, value_name = "N", default_value_t = 0, requires = "group_id")]
    sequence: u32,
}

/// What providers take as user data at most: OpenStack 64 KiB, AWS 16 KiB, of which its script is a part.
const LARGEST: usize = 16 << 10;

pub(crate) async fn run(verb: UtilVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        UtilVerb::Init(args) => init(args, global).await,
        UtilVerb::Track(args) => track::run(args, global).await,
        UtilVerb::Fileserver(args) => fileserver::run(args, global).await,
        UtilVerb::Mux { listen } => mux(&listen, global).await,
    }
}

async fn mux(listen: &str, global: &Global) -> Result<u8, Failure> {
    start_logging(global)?;
    let cannot = |why: std::io::Error| {
        Failure::new(format!("cannot listen on {listen}"))
            .cause(why.to_string())
            .remedy("choose another address with --listen")
    };
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host(listen).await.map_err(cannot)?.collect();
    if !addresses.iter().all(|it| it.ip().is_loopback()) {
        return Err(Failure::usage(format!("the mux does not listen on {listen}"))
            .cause("whoever reaches that address could do everything that the plugins can")
            .remedy(format!(
                "listen on {}, or start a manager with `--mux {listen}`: it has certificates, and asks for them",
                spi::mux::ADDRESS
            )));
    }
    let listener = TcpListener::bind(&addresses[..]).await.map_err(cannot)?;
    let plugins = Directory::new(plugins_dir(global)?);
    tracing::info!("the plugins in {} are served at {listen}", plugins.path().display());
    tokio::select! {
        () = Mux::new(plugins).serve(listener) => {}
        () = spi::stop_signal() => {}
    }
    Ok(0)
}

async fn init(args: InitArgs, global: &Global) -> Result<u8, Failure> {
    let texts = args.named.texts(&args.reading).await?;
    // What is wrong with them is found here, and not on the machine.
    let declared = Declared::in_texts(&texts, &args.reading)?;
    if let Some(id) = &args.group_id {
        let group = declared.specs.iter().find(|it| it.id.as_str() == id);
        let group = group
            .ok_or_else(|| Failure::new(format!("the files have no group `{id}`")).exit(report::NOT_FOUND))?;
        if group.template.makes_managers() {
            return Err(Failure::usage(format!("the boot script of `{id}` needs a token of its cluster"))
                .remedy("leave --group-id out for the script of the first machine"));
        }
        return output::raw(bootstrap::init_of(group, args.sequence, global).await?.as_bytes()).map(|()| 0);
    }
    let documents: Vec<String> =
        texts.iter().map(|(_, text)| String::from_utf8_lossy(text).into_owned()).collect();
    let script = script(&documents, args.disposable_seed);
    if script.len() > LARGEST {
        report::warn(&format!(
            "the script has {} bytes, and some providers take 16384 at most: compress it with gzip, which cloud-init reads",
            script.len()
        ));
    }
    output::raw(script.as_bytes())?;
    Ok(0)
}

fn script(documents: &[String], disposable: bool) -> String {
    let mut ends = (0..).map(|n| format!("end-of-groups-{n}"));
    let end = ends.find(|end| !documents.iter().any(|it| it.contains(end.as_str()))).unwrap_or_default();
    let disposable = if disposable { " --disposable-seed" } else { "" };
    let mut script =
        "#!/bin/sh\n# Makes this machine the first manager of a cluster, which makes all others.\nset -eu\n\
                      umask 077\nmkdir -p /etc/infrakit/groups\n"
            .to_owned();
    for (n, text) in documents.iter().enumerate() {
        // JSON is YAML, too.
        let text = text.trim_end();
        script.push_str(&format!("cat >/etc/infrakit/groups/{n:02}.yaml <<'{end}'\n{text}\n{end}\n"));
    }
    script.push_str(&format!("exec infrakit bootstrap /etc/infrakit/groups{disposable}\n"));
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_every_document_as_it_is() {
        let script = script(&["a: $b\nend-of-groups-0\n".into(), "{\"c\": '`'}".into()], true);
        assert!(script.starts_with("#!/bin/sh\n"));
        assert!(script.contains("/00.yaml <<'end-of-groups-1'\na: $b\nend-of-groups-0\nend-of-groups-1\n"));
        assert!(script.contains("/01.yaml <<'end-of-groups-1'\n{\"c\": '`'}\nend-of-groups-1\n"));
        assert!(script.ends_with("exec infrakit bootstrap /etc/infrakit/groups --disposable-seed\n"));
    }
}
