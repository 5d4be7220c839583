//! The options of the plugin.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use spi::Scripts;
use types::Millis;

use crate::address::{Address, SOCKET, Tls, Written};

/// The options of the plugin; [`configure`] makes them, and the default is without any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub(crate) engine: Address,
    /// How long tasks may take to end.
    pub(crate) drain: Duration,
    /// What `InitScriptTemplateURL` may refer to.
    pub(crate) scripts: Scripts,
    /// Whether join tokens are replaced after use.
    pub(crate) rotate: bool,
    /// Whether the plugin serves `infrakit bootstrap`. No other plugin creates a Swarm without `SwarmJoinIP`, so there is never a second.
    pub(crate) initialize: bool,
}

/// Longer than the 10 s that a container has to stop by itself, and shorter than the minute after which a group destroys an
/// instance that refuses to be drained: its node would stay in the Swarm.
const DRAIN: Duration = Duration::from_secs(45);

impl Default for Config {
    fn default() -> Self {
        let path = SOCKET.trim_start_matches("unix://").to_owned();
        Self {
            engine: Address::Unix(path),
            drain: DRAIN,
            scripts: Scripts::default(),
            rotate: false,
            initialize: false,
        }
    }
}

/// Reads the options.
pub fn configure(options: &BTreeMap<String, String>) -> Result<Config, String> {
    let mut config = Config::default();
    let tls = options.get("certificates").map(|directory| {
        let file = |name: &str| Some(Path::new(directory).join(name).display().to_string());
        let (ca_file, cert_file, key_file) = (file("ca.pem"), file("cert.pem"), file("key.pem"));
        Tls { ca_file, cert_file, key_file, ..Tls::default() }
    });
    if let Some(host) = options.get("host") {
        // The directory may be in the environment for another engine.
        let tls = tls.filter(|_| !host.starts_with("unix:") && !host.starts_with('/'));
        let written = Written { host: Some(host.clone()), tls };
        config.engine = Address::read(&written).map_err(|why| why.replacen("Host", "host", 1))?;
    }
    if let Some(places) = options.get("scripts") {
        config.scripts = Scripts::below(places);
    }
    if let Some(span) = options.get("drain") {
        let span = Millis::parse_go(span).map_err(|why| format!("drain: {why}"))?;
        config.drain = Duration::from_millis(span.0);
    }
    let switch = |key: &str| kit::switch(key, options.get(key).map(String::as_str));
    config.rotate = switch("rotate")?;
    config.initialize = switch("initialize")?;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> Result<Config, String> {
        configure(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn options_are_read_or_refused_by_name() {
        assert_eq!(of(&[]), Ok(Config::default()));
        let made = of(&[("host", "tcp://a"), ("certificates", "/c"), ("drain", "2m"), ("rotate", "Yes")]);
        let made = made.expect("they are right");
        assert_eq!((made.drain, made.rotate), (Duration::from_secs(120), true));
        assert!(matches!(&made.engine, Address::Tcp(at, Some(tls)) if at == "a:2376"
            && tls.key_file.as_deref() == Some("/c/key.pem")));
        let local =
            of(&[("host", "/run/docker.sock"), ("certificates", "/c")]).expect("nobody speaks TLS there");
        assert_eq!(local.engine, Address::Unix("/run/docker.sock".into()));
        for (key, value) in [("host", "x"), ("drain", "soon"), ("rotate", "maybe")] {
            let why = of(&[(key, value)]).expect_err(key);
            assert!(why.starts_with(&format!("{key}: ")), "{why}");
        }
    }
}
