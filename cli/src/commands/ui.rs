//! `infrakit ui`: opens the dashboard with a one-time login link.

use std::io::IsTerminal;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use api::proto as pb;
use clap::Args;
use cluster_ops::managers::connect::managers;
use cluster_ops::managers::contexts::{config_dir, write_privately};
use futures_util::future::join_all;
use serde_json::json;

use super::{client, duration};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::{self, Failure};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct UiArgs {
    /// Print the link without starting a browser
    #[arg(long)]
    no_open: bool,
    /// Role of the session, if it should be lower than your own
    #[arg(long, value_parser = ["viewer", "operator", "admin"])]
    role: Option<String>,
    /// How long the session lasts; it ends earlier if your own login does
    #[arg(long, value_name = "TIME", default_value = "24h")]
    expires: String,
    /// Address for the link, such as a load balancer's [default: a manager's address]
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
}

pub(crate) async fn run(args: UiArgs, global: &Global) -> Result<u8, Failure> {
    let lifetime_ms = Some(duration(&args.expires)?.as_millis() as u64);
    let chosen = args.address.as_deref().map(network_address).transpose()?;
    let request = pb::CreateLinkRequest { role: args.role.unwrap_or_default(), lifetime_ms };
    let (client, given) = (client(global).await?, managers(global.host())?.0);
    let link = client.call(async |c| c.sessions().create_link(request.clone()).await).await?;
    // A context uses a discovered address only after the given ones have failed.
    let discovered = client.connected_address().filter(|used| given.iter().all(|it| it != used));
    let address = match chosen.or(discovered) {
        Some(address) => address,
        None => best_address(&given, &link.managers).await,
    };
    let url = format!("https://{address}/ui/#login={}", link.secret);
    let value = json!({
        "url": url,
        "role": link.role,
        "linkExpires": rfc3339(link.expires_ms),
        "sessionExpires": rfc3339(link.session_ends_ms),
    });
    if output::object(global.output, "DashboardLink", value)? {
        return Ok(0);
    }
    output::line(&url)?;
    report::note(&format!(
        "The link works once, within five minutes, and logs in with the role {}.",
        link.role
    ));
    report::note(
        "If the browser warns about the certificate, import the ca.pem that `infrakit context export DIR` writes.",
    );
    if !args.no_open && std::io::stdout().is_terminal() {
        // Every local user can read a program's arguments, so the browser gets the link from a private file.
        let page = config_dir().map(|it| it.join("dashboard-login.html"));
        match page.and_then(|it| write_privately(&it, redirect_to(&url)).map(|()| it)) {
            Ok(page) => open_browser(&page),
            Err(failure) => report::warn(&format!("{}; open the link yourself", failure.what)),
        }
    }
    Ok(0)
}

fn network_address(text: &str) -> Result<String, Failure> {
    let address = cluster_ops::managers::connect::addresses(text)?.to_string();
    match api::tls::host_of(&address) {
        Some(_) => Ok(address),
        None => Err(Failure::usage(format!("--address: `{text}` is not one address"))
            .remedy("use the form HOST:PORT")),
    }
}

/// Prefers an address that the user has given, since advertised ones may be private, and then a follower, so that the page stays
/// connected if the leader fails. `advertised` starts with the leader.
async fn best_address(given: &api::Addresses, advertised: &[String]) -> String {
    let mut candidates: Vec<&str> = given.iter().filter(|it| !it.contains('/')).collect();
    if candidates.is_empty() {
        candidates.extend(advertised.iter().map(String::as_str));
    }
    candidates.sort_by_key(|it| advertised.first().is_some_and(|leader| leader == it));
    let probe = async |it: &&str| {
        matches!(tokio::time::timeout(CONNECT_TIMEOUT, api::tls::who_is(it)).await, Ok(Ok(_)))
    };
    let responds = join_all(candidates.iter().map(probe)).await;
    let first = responds.iter().position(|it| *it).unwrap_or_default();
    candidates.get(first).copied().unwrap_or_default().to_owned()
}

fn redirect_to(url: &str) -> String {
    let url = url.replace('&', "&amp;").replace('"', "&quot;");
    format!(
        "<!doctype html>\n<meta http-equiv=\"refresh\" content=\"0; url={url}\">\n<a href=\"{url}\">Open the dashboard</a>\n"
    )
}

/// The link has been printed, so it does not matter if there is no browser.
pub(super) fn open_browser(page: &Path) {
    let default = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let program = std::env::var_os("BROWSER").filter(|it| !it.is_empty()).unwrap_or_else(|| default.into());
    let _ = Command::new(program)
        .arg(page)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}
