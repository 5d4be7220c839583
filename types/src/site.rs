//! The host names that a load balancer serves.

use crate::ids::PluginName;

/// What follows the slash in the name of a [`site`], before the host name.
pub const SITE_PREFIX: &str = "vhost:";

/// The name under which a load balancer has the routes of one host name. To an ingress, that is a load balancer of its own.
pub fn site(balancer: &PluginName, host: &str) -> PluginName {
    PluginName::new(format!("{balancer}/{SITE_PREFIX}{host}"))
}

/// Whether the text is a host name in lower case.
pub fn is_host_name(text: &str) -> bool {
    let is_label = |it: &str| {
        !it.is_empty()
            && !it.starts_with('-')
            && it.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    text.len() <= 253 && text.split('.').all(is_label)
}
