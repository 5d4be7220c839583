//! `infrakit context`: saved logins.

use clap::Subcommand;
use serde_json::{Value, json};

use super::{LOCAL, addresses, named_host};
use crate::contexts::{self, Context};
use crate::global::Global;
use crate::hosts::{self, Host};
use crate::output;
use crate::report::{Failure, NOT_FOUND};

#[derive(Subcommand)]
pub(crate) enum ContextVerb {
    /// List the saved contexts
    #[command(alias = "list")]
    Ls,
    /// Remove a saved context and its certificate
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// Its name
        name: String,
    },
    /// Name the mux of other machines, for `infrakit local` and the tools of Docker's InfraKit
    ///
    /// It is written to their hosts file. All other commands need `infrakit login`.
    Set {
        /// Its name, for --host
        name: String,
        /// HOST:PORT[,HOST:PORT...]
        endpoints: String,
    },
    /// Print what commands are sent to
    Current,
}

pub(crate) fn run(verb: ContextVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        ContextVerb::Ls => {
            let mut known = Vec::new();
            for name in contexts::names()? {
                if let Some(context) = contexts::load(&name)? {
                    known.push((name, context));
                }
            }
            known.extend(hosts::all()?.into_iter().map(|(name, it)| {
                let (user, role) = ("-".to_owned(), "mux".to_owned());
                (name, Context { managers: it.endpoints, user, role, credentials: String::new() })
            }));
            let item = |(name, it): &(String, Context)| json!({ "name": name, "managers": it.managers, "user": it.user, "role": it.role });
            let items: Vec<Value> = known.iter().map(item).collect();
            if !output::object(global.output, "ContextList", json!({ "items": items }))? {
                let row = |(name, it): (String, Context)| vec![name, it.user, it.role, it.managers];
                output::table(
                    global.output,
                    &["NAME", "USER", "ROLE", "MANAGERS"],
                    known.into_iter().map(row),
                )?;
            }
        }
        ContextVerb::Set { name, endpoints } => {
            addresses(&endpoints)?;
            let mut all = hosts::all()?;
            all.insert(name.clone(), Host { endpoints, ..Host::default() });
            hosts::save(&all)?;
            output::done(global.output, &format!("`infrakit --host {name} local` drives the plugins there"))?;
        }
        ContextVerb::Current => {
            let usual = if contexts::load(contexts::DEFAULT)?.is_some() { contexts::DEFAULT } else { LOCAL };
            let name = named_host(global).unwrap_or(usual);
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
            output::done(global.output, &format!("`{name}` is removed from the hosts file"))?;
        }
        ContextVerb::Rm { name } => {
            if !contexts::remove(&name)? {
                return Err(Failure::new(format!("context `{name}` not found"))
                    .exit(NOT_FOUND)
                    .remedy("`infrakit context ls` lists them"));
            }
            output::done(global.output, &format!("context `{name}` and its certificate are removed"))?;
        }
    }
    Ok(0)
}
