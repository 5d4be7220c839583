//! `infrakit up`: one command from a file with groups to their members.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use cluster_ops::managers::connect::first_local_manager;
use cluster_ops::spec::declared::Declared;
use model::PluginName;
use serde_json::Value;
use spi::Directory;
use tokio::time::{Instant, sleep};

use super::changes::Named;
use super::{client, plugin, plugins_dir};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

const STARTS_WITHIN: Duration = Duration::from_secs(30);

#[derive(Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// Set a plugin option: KEY=VALUE for every plugin that has the option, or NAME.KEY=VALUE for the plugin
    /// NAME only
    #[arg(long = "set", value_name = "KEY=VALUE")]
    options: Vec<String>,
    /// Confirm a change that destroys data, such as the replacement of a volume
    #[arg(long)]
    allow_data_loss: bool,
}

pub(crate) async fn run(args: UpArgs, global: &Global) -> Result<u8, Failure> {
    let declared = args.named.read(&args.reading).await?;
    if let Some(group) = declared.specs.iter().find(|it| it.template.makes_managers()) {
        return Err(Failure::usage(format!(
            "group `{}` runs managers, which `infrakit up` does not support",
            group.id
        ))
        .remedy("use `infrakit bootstrap` to start a self-managing cluster"));
    }
    let directory = Directory::new(plugins_dir(global)?);
    let mut kinds = vec!["manager".to_owned()];
    for name in plugins(&declared) {
        if !answers(&directory, &name).await {
            kinds.push(name);
        }
    }
    let commit = async {
        wait_for_plugins(&directory, &kinds[1..]).await;
        // The manager of this process, whichever cluster is the default of this user.
        let client = client(&Global { host: Some(first_local_manager()), ..global.clone() }).await?;
        super::changes::commit_quietly(&declared, &client, args.allow_data_loss).await?;
        let said = format!(
            "applied {}; run `infrakit top` in another terminal to watch, or press Ctrl-C to stop \
                 the manager",
            declared.names().join(", ")
        );
        output::done(global.output, &said)
    };
    plugin::start(&kinds, &args.options, global, commit).await
}

/// Waits for plugins that are separate programs to start. If one takes too long, the commit reports it as missing.
pub(super) async fn wait_for_plugins(directory: &Directory, names: &[String]) {
    let until = Instant::now() + STARTS_WITHIN;
    for name in names {
        while !answers(directory, name).await && Instant::now() < until {
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn answers(directory: &Directory, name: &str) -> bool {
    let Ok(found) = directory.find(&name.into()) else { return false };
    found.client().hello().await.is_ok()
}

/// The plugins that the specs name, with the parts of flavors.
pub(super) fn plugins(declared: &Declared) -> BTreeSet<String> {
    let mut names: Vec<PluginName> = declared.objects.iter().flat_map(model::objects::plugins).collect();
    for template in declared.specs.iter().map(|it| &it.template) {
        names.extend([template.instance.plugin.clone(), template.flavor.plugin.clone()]);
        parts(&serde_json::from_str(template.flavor.properties.as_json()).unwrap_or_default(), &mut names);
    }
    names.iter().filter_map(|it| it.lookup().split('@').next()).map(str::to_owned).collect()
}

/// The flavors in properties of the form that `combo` has.
fn parts(properties: &Value, names: &mut Vec<PluginName>) {
    for part in properties.get("Flavors").unwrap_or(properties).as_array().into_iter().flatten() {
        names.extend(part["Plugin"].as_str().map(PluginName::from));
        parts(&part["Properties"], names);
    }
}
