//! Where the plugins are that `infrakit local` drives: in a directory of this machine, or behind the mux of others, for which
//! the hosts file of Docker's InfraKit has a name.

use std::path::PathBuf;
use std::time::Duration;

use cluster_ops::managers::connect::LOCAL;
use cluster_ops::managers::contexts;
use spi::{Directory, Found, mux};

use crate::commands::{other_host, plugins_dir};
use crate::global::Global;
use crate::hosts;
use crate::report::{self, Failure};

/// The plugins that the user means, each of which may take so long to answer.
pub(super) async fn plugins(global: &Global, within: Duration) -> Result<Vec<Found>, Failure> {
    let host = global.host.as_deref().filter(|it| !it.is_empty());
    if let (Some(host), Some(file)) = (host, hosts::file())
        && let Some(endpoints) = endpoints(host, file)?
    {
        return behind(host, &endpoints, within).await;
    }
    let directory = Directory::new(plugins_dir(global)?).with_deadline(within);
    directory.list().map_err(|error| {
        Failure::new(format!("cannot read the plugin directory {}", directory.path().display()))
            .cause(error.to_string())
    })
}

/// Fails if the user has named managers, for the plugins of this machine may be those of another cluster.
pub(super) fn refuse_managers(global: &Global) -> Result<(), Failure> {
    match other_host(global) {
        Some(host) if !hosts::all()?.contains_key(&host) => Err(Failure::usage(format!(
            "cannot use host `{host}`: this command calls plugins directly, so a remote host must be a \
             plugin proxy saved with `infrakit context set`"
        ))
        .remedy(
            "use `infrakit get`, `infrakit apply` or `infrakit var` for that cluster, or pass `-H local` to call the plugins on this machine",
        )),
        Some(_) | None => Ok(()),
    }
}

/// The addresses of a name in this file; none if it names something else.
fn endpoints(host: &str, file: PathBuf) -> Result<Option<Vec<String>>, Failure> {
    let name = file.display().to_string();
    let Some(mut hosts) = hosts::read(&file)? else { return Ok(None) };
    let Some(found) = hosts.remove(host) else {
        // Managers are named in the same way.
        if host == LOCAL || host.contains([':', ',', '/']) || contexts::load(host)?.is_some() {
            return Ok(None);
        }
        return Err(Failure::usage(format!(
            "unknown host `{host}`: it is not listed in the file {name}, and is not a saved context"
        ))
        .remedy(
            "add the host with `infrakit context set`, or unset INFRAKIT_HOST to call the plugins on this \
             machine",
        ));
    };
    if !found.ssh.is_empty() {
        let (ssh, first) = (&found.ssh, found.endpoints.split(',').next().unwrap_or_default().trim());
        return Err(Failure::usage(format!(
            "host `{host}` in {name} has `SSH: {ssh}`, but infrakit does not open SSH tunnels"
        ))
        .remedy(format!(
            "run `ssh -N -L {}:{first} {ssh}`, and use a host entry with `Endpoints: {}`",
            mux::ADDRESS,
            mux::ADDRESS
        )));
    }
    let all = found.endpoints.split(',').map(str::trim).filter(|it| !it.is_empty());
    Ok(Some(all.map(|it| it.trim_start_matches("http://").trim_end_matches('/').to_owned()).collect()))
}

/// The plugins of the leader among several, or of the only one.
async fn behind(host: &str, endpoints: &[String], within: Duration) -> Result<Vec<Found>, Failure> {
    let mut whys = Vec::new();
    for endpoint in endpoints {
        match mux::plugins_at(endpoint, within).await {
            Ok((leads, found)) if leads || endpoints.len() == 1 => return Ok(found),
            Ok(_) => whys.push(format!("{endpoint} is not the leader")),
            Err(error) => whys.push(error.message),
        }
    }
    Err(Failure::new(format!("cannot reach the plugins of host `{host}`"))
        .cause(whys.join("; "))
        .remedy("on that host, start the managers with --mux, or run `infrakit util mux`")
        .exit(report::UNREACHABLE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn of_several_the_leader_is_asked_and_an_only_one_anyway() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("far.listen"), "tcp://127.0.0.1:7").expect("a file");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let here = listener.local_addr().expect("an address").to_string();
        let serving = tokio::spawn(mux::Mux::new(Directory::new(dir.path())).serve(listener));
        let asked = async |endpoints: &[String]| behind("prod", endpoints, Duration::from_secs(5)).await;
        let found =
            asked(std::slice::from_ref(&here)).await.unwrap_or_else(|failure| panic!("{}", failure.what));
        assert_eq!((found.len(), found[0].name.as_str()), (1, "far"));
        let failure = asked(&[here.clone(), here.clone()]).await.expect_err("nobody leads");
        assert!(failure.cause.contains(&format!("{here} is not the leader")), "{}", failure.cause);
        serving.abort();
    }

    #[test]
    fn a_name_in_the_hosts_file_means_addresses_and_others_mean_managers() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("hosts");
        let found = |host: &str| endpoints(host, file.clone()).map_err(|failure| failure.what);
        assert_eq!(found("prod"), Ok(None), "there is no file");
        let text = "prod: {Endpoints: 'm1:24864, http://m2:24864/'}\nfar: {Endpoints: 'm3:24864', SSH: bastion, User: ann}\n";
        std::fs::write(&file, text).expect("a file");
        assert_eq!(found("prod"), Ok(Some(vec!["m1:24864".to_owned(), "m2:24864".to_owned()])));
        for managers in ["local", "m1:7701", "/run/manager.sock"] {
            assert_eq!(found(managers), Ok(None), "{managers}");
        }
        assert!(found("prdo").expect_err("a slip").contains("unknown host `prdo`: it is not listed in"));
        assert!(found("far").expect_err("a tunnel").contains("SSH: bastion"));
        std::fs::write(&file, "- prod\n").expect("a file");
        assert!(found("prod").expect_err("a list").contains("is not a valid hosts file"));
    }
}
