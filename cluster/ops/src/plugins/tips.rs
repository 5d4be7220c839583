//! Tips for the plugin names of Docker's InfraKit.

use std::collections::BTreeSet;

/// The tip for a plugin name of Docker's InfraKit, such as `instance-file` or `infrakit-flavor-vanilla`, whose kind is built in.
pub fn for_plugin_name(name: &str) -> Option<String> {
    for_plugin_names(std::iter::once(name))
}

/// The same for all plugins that a spec file names and that are not running.
pub fn for_plugin_names<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let entries: BTreeSet<String> = names.filter_map(start_entry).collect();
    let entries = Vec::from_iter(entries).join(" ");
    (!entries.is_empty()).then(|| {
        format!(
            "built-in plugins have no `instance-` or `flavor-` prefix; drop it, or keep the name with `infrakit plugin start \
             {entries}`"
        )
    })
}

/// The `KIND:NAME` that serves a built-in plugin under such a name.
fn start_entry(name: &str) -> Option<String> {
    let plugin = name.split('/').next().unwrap_or_default();
    let plugin = plugin.strip_prefix("infrakit-").unwrap_or(plugin);
    let kind = plugin.strip_prefix("instance-").or_else(|| plugin.strip_prefix("flavor-"))?;
    builtin::kind(kind).map(|_| format!("{kind}:{plugin}"))
}
