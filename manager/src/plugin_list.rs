//! The plugins of a directory, with the result of a handshake with each, and their diagnoses.

use std::io;
use std::time::Duration;

use api::proto as pb;
use futures_util::future::join_all;
use spi::{Directory, Finding, Found, Preflight, interface};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Less than the five seconds that a manager waits for another one.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(4500);

/// Every entry of the directory, including those that do not answer.
pub async fn of(directory: &Directory) -> io::Result<Vec<pb::Plugin>> {
    let found = Directory::new(directory.path()).with_deadline(HANDSHAKE_TIMEOUT).list()?;
    Ok(join_all(found.into_iter().map(greeted)).await)
}

async fn greeted(found: Found) -> pb::Plugin {
    let mut plugin =
        pb::Plugin { name: found.name.clone(), address: found.address.clone(), ..Default::default() };
    let hello = match found.client().hello().await {
        Ok(hello) => hello,
        Err(error) => return pb::Plugin { error: error.message, ..plugin },
    };
    plugin.version = hello.version().unwrap_or_default().to_owned();
    plugin.protocol = hello.generation.as_str().to_owned();
    // A manager has an object for each group, and `infrakit get groups` lists those.
    let is_manager = hello.interfaces.contains_key(interface::STACK);
    let groups = hello.interfaces.get(interface::GROUP).filter(|_| is_manager);
    let is_group = |it: &String| it != "groups" && groups.is_some_and(|all| all.contains(it));
    // Such an object is a setting of an extension, and cannot be named in a spec.
    let is_setting = |it: &String| it.contains('=');
    for (interface, objects) in hello.interfaces.iter().filter(|(it, _)| *it != interface::SCHEMA) {
        plugin.objects.extend(objects.iter().filter(|it| !is_group(it) && !is_setting(it)).map(|object| {
            pb::PluginObject {
                name: match object.as_str() {
                    "." | "" => found.name.clone(),
                    object => format!("{}/{object}", found.name),
                },
                interface: interface.clone(),
            }
        }));
    }
    plugin
}

/// The findings of the plugins that have `Preflight/0.1.0`. Plugins that do not answer the handshake are left to [`of`].
pub async fn diagnose(directory: &Directory) -> io::Result<Vec<pb::PluginFinding>> {
    let found = Directory::new(directory.path()).with_deadline(DIAGNOSIS_TIMEOUT).list()?;
    Ok(join_all(found.into_iter().map(diagnosed)).await.concat())
}

async fn diagnosed(found: Found) -> Vec<pb::PluginFinding> {
    let client = found.client();
    if !client.hello().await.is_ok_and(|it| it.serves(interface::PREFLIGHT, "")) {
        return Vec::new();
    }
    let findings = client.diagnose().await.unwrap_or_else(|error| {
        vec![Finding::bad(format!("the check of its provider failed: {error}"), "see the plugin's log")]
    });
    let named =
        |it: Finding| pb::PluginFinding { plugin: found.name.clone(), what: it.what, remedy: it.remedy };
    findings.into_iter().map(named).collect()
}
