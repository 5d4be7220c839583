//! The active context of Hetzner's command line, `hcloud`.
//!
//! Only the `cluster` commands use it. A plugin that runs as a service must not move to another project after `hcloud context use`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::LazyLock;

use blueprint::SavedLogin;
use cloud::settings::in_home;
use serde::Deserialize;
use spi::Error;
use spi::credential::{trimmed, variable};

const TOKEN: &str = "HCLOUD_TOKEN";
const MAX_FILE: usize = 1 << 20;

/// The file is read once, so that the managers get the token that the plugin on this machine has used.
pub(super) static ACTIVE: LazyLock<Result<Option<SavedLogin>, Error>> = LazyLock::new(read);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    active_context: String,
    contexts: Vec<Context>,
    preferences: Preferences,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    name: String,
    token: String,
    preferences: Preferences,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Preferences {
    endpoint: Option<String>,
}

fn read() -> Result<Option<SavedLogin>, Error> {
    if variable(TOKEN).is_some() {
        return Ok(None);
    }
    let path = variable("HCLOUD_CONFIG").unwrap_or_else(|| in_home(".config/hcloud/cli.toml"));
    let unusable = |why: String| Error::internal(format!("{why}; correct that, or export {TOKEN}"));
    let bytes = match spi::read_limited(path.as_ref(), MAX_FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        other => other.map_err(|it| unusable(format!("cannot read {path}: {it}")))?,
    };
    let text = types::document::decode_text_lossy(&bytes);
    // The parser's own message quotes the line, which may have a token.
    let config: Config = toml::from_str(&text).map_err(|error| {
        let before = error.span().and_then(|it| text.get(..it.start)).unwrap_or_default();
        unusable(format!(
            "{path} is not a valid configuration of hcloud at line {}",
            before.split('\n').count()
        ))
    })?;
    let name = variable("HCLOUD_CONTEXT").unwrap_or(config.active_context);
    if name.is_empty() {
        return Ok(None);
    }
    let context = config.contexts.into_iter().find(|it| it.name == name);
    let context =
        context.ok_or_else(|| unusable(format!("hcloud's active context `{name}` is not in {path}")))?;
    let origin = format!("hcloud's context `{name}` in {path}");
    let token = trimmed(TOKEN, &context.token).ok_or_else(|| unusable(format!("{origin} has no token")))?;
    let mut variables = BTreeMap::from([(TOKEN, token)]);
    let endpoint = context.preferences.endpoint.or(config.preferences.endpoint);
    variables.extend(endpoint.map(|it| ("HCLOUD_ENDPOINT", it)));
    Ok(Some(SavedLogin { origin, variables }))
}
