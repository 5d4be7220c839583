//! `infrakit context`: saved logins.

use std::path::{Path, PathBuf};

use api::proto as pb;
use clap::Subcommand;
use cluster_ops::managers::connect::{LOCAL, addresses, managers};
use cluster_ops::managers::contexts::{self, Context};
use serde_json::{Value, json};

use super::{client, named_host};
use crate::global::Global;
use crate::hosts::{self, Host};
use crate::output;
use crate::report::{Failure, NOT_FOUND, warn};

#[derive(Subcommand)]
pub(crate) enum ContextVerb {
    /// List the saved contexts
    #[command(alias = "list")]
    Ls,
    /// Select the context that later commands use, in every shell
    ///
    /// --host and INFRAKIT_HOST take precedence. A command that reads a cluster's file uses that cluster's context.
    Use {
        /// Context name; `local` selects the managers on this machine, and `default` clears the selection
        name: String,
    },
    /// Remove a saved context (a cluster login) and its certificate from this machine
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// Context name
        name: String,
    },
    /// Add manager addresses to a saved context, and keep its login
    ///
    /// A context follows the managers' addresses whenever you use it. Run this command if every address has
    /// changed since then. One current address is enough. Nothing is saved unless a manager of the context's
    /// cluster answers there.
    Update {
        /// Context name
        name: String,
        /// Manager addresses, as HOST:PORT[,HOST:PORT...]
        managers: String,
        /// Remove the addresses that you gave earlier
        #[arg(long)]
        replace: bool,
    },
    /// Name a remote plugin proxy, so that `infrakit local` can call the plugins on another machine
    ///
    /// A plugin proxy gives HTTP access to the plugins on another machine; start a proxy with `manager start
    /// --mux` or `util mux`. The name and the address are saved in the hosts file of Docker's InfraKit (the
    /// predecessor of this program), so its tools can use the name too.
    ///
    /// To use any other command with a remote cluster, run `infrakit login` instead.
    Set {
        /// Name to pass to --host
        name: String,
        /// Proxy addresses, as HOST:PORT[,HOST:PORT...]
        endpoints: String,
    },
    /// Print the context or host that commands connect to
    #[command(alias = "show")]
    Current,
    /// Write the current context's certificates as PEM files, for curl, browsers and gRPC clients
    ///
    /// Writes the cluster's certificate authority to ca.pem. After `infrakit login`, also writes your client
    /// certificate and its private key to cert.pem and key.pem. Select another context with --host.
    Export {
        /// Output directory; created if it does not exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

pub(crate) async fn run(verb: ContextVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        ContextVerb::Ls => {
            let (mut known, current) = (Vec::new(), current(global)?);
            for name in contexts::names()? {
                if let Some(context) = contexts::load(&name)? {
                    known.push((name, context));
                }
            }
            known.extend(hosts::all()?.into_iter().map(|(name, it)| {
                let (user, role) = ("-".to_owned(), "mux".to_owned());
                (name, Context { managers: it.endpoints, user, role, ..Context::default() })
            }));
            let item = |(name, it): &(String, Context)| json!({ "name": name, "current": *name == current, "managers": it.managers, "discoveredManagers": it.discovered.managers, "user": it.user, "role": it.role });
            let items: Vec<Value> = known.iter().map(item).collect();
            if !output::object(global.output, "ContextList", json!({ "items": items }))? {
                let row = |(name, it): (String, Context)| {
                    let all = contexts::join(
                        it.managers.split(',').chain(it.discovered.managers.iter().map(String::as_str)),
                    );
                    let mark = if name == current { "*" } else { "" };
                    vec![name, it.user, it.role, all, mark.to_owned()]
                };
                output::table(
                    global.output,
                    &["NAME", "USER", "ROLE", "MANAGERS", "CURRENT"],
                    known.into_iter().map(row),
                )?;
            }
        }
        ContextVerb::Use { name } => {
            if ![LOCAL, contexts::DEFAULT].contains(&name.as_str()) && contexts::load(&name)?.is_none() {
                return Err(not_found(&name));
            }
            contexts::select(&name)?;
            if let Some(host) = std::env::var("INFRAKIT_HOST").ok().filter(|it| !it.is_empty() && *it != name)
            {
                warn(&format!("this shell keeps using `{host}` until you run `unset INFRAKIT_HOST`"));
            }
            output::done(global.output, &format!("selected context `{name}`"))?;
        }
        ContextVerb::Update { name, managers, replace } => {
            update(&name, &managers, replace).await?;
            output::done(global.output, &format!("updated the addresses of context `{name}`"))?;
        }
        ContextVerb::Set { name, endpoints } => {
            addresses(&endpoints)?;
            let mut all = hosts::all()?;
            all.insert(name.clone(), Host { endpoints, ..Host::default() });
            hosts::save(&all)?;
            output::done(
                global.output,
                &format!("saved; call the remote plugins with `infrakit --host {name} local`"),
            )?;
        }
        ContextVerb::Export { directory } => output::done(global.output, &export(&directory, global).await?)?,
        ContextVerb::Current => {
            let name = &current(global)?;
            if !output::object(global.output, "CurrentContext", json!({ "name": name }))? {
                output::line(name)?;
            }
        }
        ContextVerb::Rm { name }
            if !contexts::names()?.contains(&name) && hosts::all()?.contains_key(&name) =>
        {
            let mut all = hosts::all()?;
            all.remove(&name);
            hosts::save(&all)?;
            output::done(global.output, &format!("removed `{name}` from the hosts file"))?;
        }
        ContextVerb::Rm { name } => {
            if !contexts::remove(&name)? {
                return Err(not_found(&name));
            }
            output::done(global.output, &format!("removed context `{name}` and its certificate"))?;
        }
    }
    Ok(0)
}

/// The context or the addresses that commands connect to.
pub(super) fn current(global: &Global) -> Result<String, Failure> {
    let usual = if contexts::load(contexts::DEFAULT)?.is_some() { contexts::DEFAULT } else { LOCAL };
    let selected = contexts::selected()?.filter(|_| global.host.as_deref().is_none_or(str::is_empty));
    Ok(named_host(global).or(selected.as_deref()).unwrap_or(usual).to_owned())
}

fn not_found(name: &str) -> Failure {
    Failure::new(format!("context `{name}` not found"))
        .exit(NOT_FOUND)
        .remedy("run `infrakit context ls` to list the contexts")
}

async fn update(name: &str, managers: &str, replace: bool) -> Result<(), Failure> {
    let (given, loaded) = (addresses(managers)?, contexts::load(name)?.ok_or_else(|| not_found(name))?);
    if given.iter().any(|it| it.contains('/')) {
        return Err(Failure::usage("a local socket cannot be added to a context").remedy("use HOST:PORT"));
    }
    let client = api::Client::as_user(&given, &loaded.credentials()?)?;
    let status = client.status().await.map_err(|error| {
        Failure::from(error).remedy(
            "give the address of a running manager of this context's cluster, or run `infrakit login` if the login has ended; nothing was changed",
        )
    })?;
    contexts::update(name, &loaded, |context| {
        context.managers =
            contexts::join(given.iter().chain(context.managers.split(',').filter(|_| !replace)));
        context.discovered = cluster_ops::managers::following::discovered(&client, &status);
    })
}

/// Returns a confirmation. A saved context is exported without calling the cluster.
async fn export(directory: &Path, global: &Global) -> Result<String, Failure> {
    let files = match managers(global.host())?.1 {
        Some(context) => {
            let pem = context.credentials()?.to_pem_files();
            vec![("ca.pem", pem.authorities), ("cert.pem", pem.certificate), ("key.pem", pem.key)]
        }
        None => {
            let client = client(global).await?;
            let authority =
                client.call(async |c| c.access().get_authority(pb::GetAuthorityRequest {}).await).await?;
            vec![("ca.pem", api::certificates_pem(&authority.trusted))]
        }
    };
    files.iter().try_for_each(|(name, text)| contexts::write_privately(&directory.join(name), text))?;
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    Ok(format!("wrote {} to {}", names.join(", "), directory.display()))
}
