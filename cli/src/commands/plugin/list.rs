//! `infrakit plugin ls`: the plugins of this machine, or of every manager.

use std::collections::BTreeSet;

use api::proto as pb;
use diagnosis::reads::plugins_of_managers;
use serde_json::json;
use spi::Directory;

use crate::commands::{client, means_cluster_plugins, plugins_dir};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    if !means_cluster_plugins(global) {
        let directory = Directory::new(plugins_dir(global)?);
        let plugins = manager::plugin_list::of(&directory).await.map_err(|error| {
            Failure::new(format!("cannot read {}", directory.path().display())).cause(error.to_string())
        })?;
        return print(plugins.iter().map(|it| (None, it)).collect(), global).map(|()| 0);
    }
    let client = client(global).await?;
    let all = plugins_of_managers(&client, &client.status().await?.nodes).await;
    let plugins =
        all.iter().flat_map(|(name, it)| it.iter().flatten().map(move |it| (Some(name.as_str()), it)));
    print(plugins.collect(), global)?;
    let mut code = 0;
    for (name, error) in all.iter().filter_map(|(name, it)| Some((name, it.as_ref().err()?))) {
        report::warn(&format!(
            "cannot list the plugins of manager `{name}`: {}; {}",
            error.what, error.cause
        ));
        code = report::FAILED;
    }
    Ok(code)
}

/// One row for each plugin.
fn print_briefly(plugins: &[(Option<&str>, &pb::Plugin)]) -> Result<(), Failure> {
    const MAIN_INTERFACES: [&str; 7] = ["Instance", "Flavor", "L4", "Group", "Metadata", "Event", "Resource"];
    let or_dash = |words: Vec<&str>| {
        Some(words.join(",")).filter(|it| !it.is_empty()).unwrap_or_else(|| "-".to_owned())
    };
    let row = |(manager, plugin): &(Option<&str>, &pb::Plugin)| {
        let serves =
            |name: &&str| plugin.objects.iter().any(|it| it.interface.split('/').next() == Some(name));
        let types =
            BTreeSet::from_iter(plugin.objects.iter().filter_map(|it| Some(it.name.split_once('/')?.1)));
        let mut row = vec![plugin.name.clone()];
        row.extend(manager.map(str::to_owned));
        row.extend([
            or_dash(vec![&plugin.version]),
            if plugin.error.is_empty() { "Running".to_owned() } else { format!("Dead ({})", plugin.error) },
            or_dash(MAIN_INTERFACES.into_iter().filter(serves).collect()),
            or_dash(types.into_iter().collect()),
        ]);
        row
    };
    let mut header = vec!["NAME"];
    header.extend(plugins.iter().any(|(manager, _)| manager.is_some()).then_some("MANAGER"));
    header.extend(["VERSION", "STATUS", "SERVES", "TYPES"]);
    output::table(Format::Table, &header, plugins.iter().map(row))
}

/// Except in the default format, one row for each interface of each object, with the manager if it is one's.
fn print(plugins: Vec<(Option<&str>, &pb::Plugin)>, global: &Global) -> Result<(), Failure> {
    if global.output == Format::Table {
        return print_briefly(&plugins);
    }
    let mut header = vec!["NAME", "INTERFACE", "VERSION", "PROTOCOL", "STATUS", "ADDRESS"];
    header.extend(plugins.iter().any(|(manager, _)| manager.is_some()).then_some("MANAGER"));
    let (mut rows, mut items) = (Vec::new(), Vec::new());
    for (manager, plugin) in plugins {
        let is_dead = !plugin.error.is_empty();
        let dead = is_dead.then(|| pb::PluginObject { name: plugin.name.clone(), interface: String::new() });
        for object in plugin.objects.iter().chain(&dead) {
            let known = [&object.interface, &plugin.version, &plugin.protocol]
                .map(|it| Some(it).filter(|it| !it.is_empty()));
            let [interface, version, protocol] = known;
            let mut item = json!({
                "name": object.name, "interface": interface, "version": version, "protocol": protocol,
                "status": if is_dead { "Dead" } else { "Running" }, "address": plugin.address, "manager": manager,
            });
            if is_dead {
                item["message"] = json!(plugin.error);
            }
            items.push(item);
            let mut row = vec![object.name.clone()];
            row.extend(known.map(|it| it.map_or_else(|| "-".to_owned(), String::clone)));
            row.push(if is_dead { format!("Dead ({})", plugin.error) } else { "Running".to_owned() });
            row.push(plugin.address.clone());
            row.extend(manager.map(str::to_owned));
            rows.push(row);
        }
    }
    if global.output == Format::Name && header.contains(&"MANAGER") {
        rows.sort();
    }
    if !output::object(global.output, "PluginList", json!({ "items": items }))? {
        output::table(global.output, &header, rows)?;
    }
    Ok(())
}
