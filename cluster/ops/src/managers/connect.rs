//! Chooses the managers that a command calls. `host` is the value of `--host` or `INFRAKIT_HOST`.

use api::{Addresses, Client};

use super::{contexts, following, token_login};
use crate::failure::Failure;
use crate::{console, exit};

/// What scripts of Docker's InfraKit have in INFRAKIT_HOST.
pub const LOCAL: &str = "local";

/// Whether this value of `host` selects managers. `local` does only if a context has that name.
fn names_managers(host: &str, is_context: impl Fn(&str) -> bool) -> bool {
    !host.is_empty() && (host != LOCAL || is_context(host))
}

/// The managers that the user named.
pub fn named_host(host: Option<&str>) -> Option<&str> {
    // An unreadable context also counts, so that its error is reported.
    let is_context = |name: &str| !matches!(contexts::load(name), Ok(None));
    host.filter(|host| names_managers(host, is_context))
}

/// The managers that the user named, or else the context from `context use`.
pub fn chosen_host(host: Option<&str>) -> Result<Option<String>, Failure> {
    if host.is_some_and(|it| !it.is_empty()) {
        return Ok(named_host(host).map(str::to_owned));
    }
    match contexts::selected()? {
        None => Ok(None),
        Some(name) if contexts::load(&name)?.is_some() => Ok(Some(name)),
        Some(name) if name == LOCAL => Ok(Some(local_managers())),
        Some(name) => Err(Failure::usage(format!("the selected context `{name}` no longer exists")).remedy(
            "select another with `infrakit context use NAME`, or run `infrakit context use default`",
        )),
    }
}

/// A client of the managers that the user named, with the saved credentials for them, or else those of `INFRAKIT_TOKEN`.
pub async fn client(host: Option<&str>) -> Result<Client, Failure> {
    let (addresses, context) = managers(host)?;
    match context {
        Some(_) => saved_client(host),
        None => match token_login::from_environment(&addresses).await? {
            Some(context) => following::client(following::UNSAVED, context),
            None => Ok(Client::new(&addresses, None)?),
        },
    }
}

/// Like [`client`], without `INFRAKIT_TOKEN`: where a manager is started, that variable holds its join token.
pub(crate) fn saved_client(host: Option<&str>) -> Result<Client, Failure> {
    let (addresses, context) = managers(host)?;
    let Some(context) = context else { return Ok(Client::new(&addresses, None)?) };
    let is_local =
        |it: &str| it.contains('/') || api::local::socket_of(it).is_some_and(|socket| socket.exists());
    match chosen_host(host)?.as_deref() {
        Some(name) if !is_address(name) && context.has_socket() => {
            console::warn(
                "the context connects through a local socket, so the context's role is ignored; log in at HOST:PORT instead",
            );
            Ok(Client::as_user(&addresses, &context.credentials()?)?)
        }
        Some(name) if !is_address(name) => following::client(name, context),
        // On a manager's host, a user who names no context is the local admin.
        None if !addresses.iter().any(is_local) && contexts::load(contexts::DEFAULT)?.is_some() => {
            following::client(contexts::DEFAULT, context)
        }
        _ => Ok(Client::new(&addresses, Some(&context.credentials()?))?),
    }
}

/// As opposed to the name of a context.
fn is_address(host: &str) -> bool {
    host.contains([':', ',', '/'])
}

/// The addresses of the managers that the user named, and the saved context for them.
pub fn managers(host: Option<&str>) -> Result<(Addresses, Option<contexts::Context>), Failure> {
    let named = chosen_host(host)?;
    let named = named.as_deref();
    let context = match named {
        Some(host) if is_address(host) => None,
        Some(host) => Some(contexts::load(host)?.ok_or_else(|| {
            Failure::usage(format!("`{host}` is neither an address nor a saved context")).remedy(
                "set --host or INFRAKIT_HOST to HOST:PORT[,HOST:PORT...], or to a name from `infrakit \
                     context ls`",
            )
        })?),
        None => contexts::load(contexts::DEFAULT)?,
    };
    let local = local_managers();
    let host = context.as_ref().map_or(named.unwrap_or(&local), |context| &context.managers);
    let addresses = addresses(host)?;
    let context = match context {
        Some(context) => Some(context),
        None => contexts::of(&addresses)?,
    };
    Ok((addresses, context))
}

pub fn addresses(host: &str) -> Result<Addresses, Failure> {
    Addresses::parse(host).map_err(|error| Failure::from(error).exit(exit::USAGE))
}

/// The addresses that commands use when no host or context is selected.
pub(crate) fn local_managers() -> String {
    let named = std::env::var("INFRAKIT_LOCAL_MANAGERS").ok().filter(|it| !it.is_empty());
    named.unwrap_or_else(|| "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703".to_owned())
}

/// The address of the manager that `up` and `plugin start manager` run.
pub fn first_local_manager() -> String {
    local_managers().split(',').take(1).collect()
}

/// A host and a port, which may be written as a URL.
pub fn manager_address(text: &str) -> Result<String, Failure> {
    let wrong =
        || Failure::usage(format!("`{text}` is not a valid address")).remedy("use the form HOST:PORT");
    // Port 0 selects a free port.
    let (whole, is_any) = match text.strip_suffix(":0") {
        Some(host) => (format!("{host}:1"), true),
        None => (text.to_owned(), false),
    };
    let parsed = api::Addresses::parse(&whole).map_err(|_| wrong())?;
    match parsed.iter().collect::<Vec<_>>()[..] {
        [one] if !one.contains('/') && is_any => Ok(format!("{}:0", one.trim_end_matches(":1"))),
        [one] if !one.contains('/') => Ok(one.to_owned()),
        _ => Err(wrong()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_old_scripts_export_means_the_default() {
        for (host, is_context, names) in [
            ("local", false, false),
            ("local", true, true),
            ("", false, false),
            ("m1:7701", false, true),
            ("prod", false, true),
        ] {
            assert_eq!(names_managers(host, |_| is_context), names, "{host} {is_context}");
        }
    }
}
