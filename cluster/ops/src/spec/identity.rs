//! Which account at the provider a command works in.

use std::time::Duration;

use builtin::variables_of;
use spi::Setup;

use super::file::ClusterFile;
use super::resolve::temporary_directory;
use super::settings::options_of;

/// Nothing depends on the answer, so a slow provider is not waited for.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The options that select an account, and are no secrets.
const ACCOUNT_OPTIONS: [&str; 6] =
    ["cloud", "subscription", "resource-group", "project", "datacenter", "username"];
/// The options that are credentials, or files with credentials.
const CREDENTIAL_OPTIONS: [&str; 5] = ["token", "api-key", "password", "credentials", "token-file"];

impl ClusterFile {
    /// A line for a plan, with what the provider and the source of the credentials tell. It is empty if they tell nothing.
    pub(crate) async fn account_line(&self) -> String {
        let Ok(directory) = temporary_directory() else { return String::new() };
        let Ok(setup) = self.local_setup(directory.path()) else { return String::new() };
        let reported = match tokio::time::timeout(TIMEOUT, self.blueprint.account(&setup)).await {
            Ok(Ok(account)) => account,
            Ok(Err(_)) | Err(_) => Some("not reported by the provider".to_owned()),
        };
        let options =
            ACCOUNT_OPTIONS.iter().filter_map(|key| Some(format!("{key} {}", setup.options.get(*key)?)));
        let endpoint = setup.options.get("endpoint").map(|it| format!("at {}", host_of(it)));
        let source = self.credential_source(&setup).map(|it| format!("credentials from {it}"));
        let parts = Vec::from_iter(reported.into_iter().chain(options).chain(source).chain(endpoint));
        match parts.is_empty() {
            true => String::new(),
            false => format!("Account: {}\n", kit::escape::line(&parts.join(", "))),
        }
    }

    fn credential_source(&self, setup: &Setup) -> Option<String> {
        if let Some(login) = self.blueprint.saved_login() {
            return Some(login.origin.clone());
        }
        let is_set = |name: &str| spi::credential::variable(name).is_some();
        let provider = &self.cluster.provider;
        let options = options_of(self.kind()).filter(|it| CREDENTIAL_OPTIONS.contains(&it.key));
        let of_options = options.filter_map(|it| match it.key {
            key if provider.files.contains_key(key) => setup.options.get(key).cloned(),
            key if provider.options.contains_key(key) => Some(format!("Provider.Options.{key}")),
            _ => variables_of(self.kind(), it).find(|name| is_set(name)).map(str::to_owned),
        });
        let others = builtin::credential_variables(self.kind()).into_iter().filter(|it| is_set(it));
        let all = Vec::from_iter(of_options.chain(others));
        (!all.is_empty()).then(|| all.join(" and "))
    }
}

/// The rest of a URL may have a password.
fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |it| it.1);
    let rest = rest.rsplit('@').next().unwrap_or_default();
    rest.split(['/', '?']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_endpoint_is_shown_without_its_login() {
        for url in ["https://me:a/b@c@vcenter:8443/sdk", "me:secret@vcenter:8443", "vcenter:8443?key=secret"]
        {
            assert_eq!(super::host_of(url), "vcenter:8443");
        }
    }
}
