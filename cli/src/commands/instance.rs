//! `infrakit instance`: instances of a plugin, called directly, and members of groups, by the managers.

pub(crate) mod logs;
mod orders;
mod remote;

use std::path::PathBuf;

use api::proto as pb;
use clap::Subcommand;
use model::tags::{self, Tags};
use model::{Description, InstanceId, InstanceState, Opaque};
use pb::member_request::Order;
use serde_json::{Value, json};
use spi::{Call, Directory, Instances, interface};

use super::changes::Wait;
use super::{confirm, means_cluster_plugins, plugin_of_kind, plugins_dir};
use crate::files::Reading;
use crate::global::{Format, Global};
use crate::output;
use crate::report::{self, Failure};
use orders::{Members, confirm_loss, forget_volumes, order, order_with_consent};

#[derive(Subcommand)]
pub(crate) enum InstanceVerb {
    /// List the instances that instance plugins report
    ///
    /// By default, the command queries the plugins on this machine. With --host, it queries the plugins of
    /// that cluster's leader.
    #[command(alias = "list")]
    Ls {
        /// Instance plugins to query, as NAME, or as NAME/TYPE if a plugin offers several types [default:
        /// all]
        #[arg(value_name = "PLUGIN")]
        plugins: Vec<String>,
        /// List only instances that have this tag (repeatable)
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String>,
    },
    /// Show an instance and its properties
    ///
    /// For a group member, pass one argument, such as web/0. For any other instance, pass two arguments: the
    /// instance plugin and the instance ID.
    ///
    /// When the request goes through the managers, the properties are shown only to users with the admin
    /// role.
    #[command(visible_alias = "show")]
    #[command(alias = "get")]
    Describe {
        /// Without ID: a member, as GROUP/SLOT (such as web/0) or an instance ID. With ID: an instance
        /// plugin, such as docker or simulator/compute
        #[arg(value_name = "MEMBER|PLUGIN")]
        plugin: String,
        /// Instance ID
        id: Option<String>,
    },
    /// Print a member's log (same as `infrakit logs`)
    #[command(alias = "log")]
    Logs(logs::LogsArgs),
    /// Create a standalone instance by calling a plugin directly
    ///
    /// Creates an instance outside any group, and prints its ID. FILE describes the instance with the fields
    /// Properties (plugin-specific settings), Tags, Init (the boot script), LogicalID (a fixed name or
    /// address) and Attachments (resources to attach, such as volumes).
    Provision {
        /// Instance plugin, as NAME, or as NAME/TYPE if a plugin offers several types
        plugin: String,
        /// Instance spec in JSON or YAML: a file, a URL, or `-` for standard input
        file: PathBuf,
        #[command(flatten)]
        reading: Reading,
    },
    /// Ask an instance plugin whether it accepts the given properties, without creating an instance
    Validate {
        /// Instance plugin, as NAME, or as NAME/TYPE if a plugin offers several types
        plugin: String,
        /// Properties in JSON or YAML: a file, a URL, or `-` for standard input
        file: PathBuf,
        #[command(flatten)]
        reading: Reading,
    },
    /// Replace a member with a new instance
    ///
    /// The replacement stays within the limits in the group's spec: Updating.MaxSurge (how many extra
    /// instances may exist) and Updating.MaxUnavailable (how many members may be unavailable).
    Replace {
        #[command(flatten)]
        members: Members,
        /// Confirm that the members' volumes may be destroyed
        #[arg(long)]
        allow_data_loss: bool,
    },
    /// Drain a member, restart it, and return it to service
    ///
    /// Name the member by GROUP/SLOT, by its instance ID, or by its host name. Its agent or its instance plugin
    /// restarts it. A service that cannot move to another member is down meanwhile.
    ///
    /// The restart waits while too many other members are unavailable. Updating.MaxUnavailable in the group's
    /// spec sets that limit.
    Restart(Members),
    /// Protect a member from rollouts, scale-in and healing
    ///
    /// The managers do not replace or destroy a protected member during a rolling update, when the group
    /// shrinks, or when the member is unhealthy. `infrakit instance unprotect` removes the protection.
    Protect(Members),
    /// Undo `instance protect`, so that rollouts, scale-in and healing apply to the member again
    Unprotect(Members),
    /// Ignore a member's health, so that it is not restarted or replaced when unhealthy
    Ignore(Members),
    /// Undo `instance ignore`, so that the member is restarted or replaced again when unhealthy
    #[command(name = "unignore", visible_alias = "heed")]
    Heed(Members),
    /// Remove a member from its group but keep the instance for inspection
    ///
    /// The group creates a new instance in its place. When you are done, destroy the preserved instance with
    /// `infrakit instance destroy ID --keep-size`.
    Preserve(Members),
    /// Move workloads off a member for maintenance
    ///
    /// The member stays in its group. Until you run `infrakit instance activate`, the member does not count
    /// as ready, and is not restarted or replaced when unhealthy.
    ///
    /// The request is rejected while too many other members are unavailable. The group's flavor plugin must
    /// support draining, as `kubernetes` and `swarm` do.
    Drain(Members),
    /// Return a member to service after `instance drain`
    Activate(Members),
    /// Confirm that a missing volume, or another instance with data, is lost for good
    ///
    /// The managers then create an empty one in its place, unless the spec imports a copy. Nothing is destroyed:
    /// should the instance return, it is a stray.
    ConfirmLoss {
        /// The ID of the missing instance, or GROUP/SLOT
        member: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Give up a member's volumes, so that they no longer keep it from being destroyed
    ///
    /// Use this for a volume that you have deleted or no longer need; `infrakit describe GROUP` lists the names.
    /// A volume that a workload still uses is recorded again. A machine that is kept only for these volumes is destroyed.
    ForgetVolume {
        /// GROUP/SLOT, or an instance ID
        member: String,
        /// Volumes, such as volume/db
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Destroy group members, or destroy instances directly through a plugin
    ///
    /// To destroy group members, name the members and pass --keep-size or --shrink. The managers drain each
    /// member (move its workloads away) and then destroy it. With --keep-size, they first wait until enough
    /// other members are available.
    ///
    /// To bypass the managers, pass neither flag, and name an instance plugin followed by instance IDs. The
    /// plugin destroys the instances immediately, without draining. If an instance belonged to a group, the
    /// group creates a replacement.
    #[command(aliases = ["rm", "delete"])]
    Destroy {
        /// With --keep-size or --shrink: a member, as GROUP/SLOT (such as web/3) or an instance ID.
        /// Otherwise: an instance plugin, such as docker or simulator/compute
        #[arg(value_name = "PLUGIN|MEMBER")]
        plugin: String,
        /// Instance IDs; with --keep-size or --shrink, additional members
        #[arg(value_name = "ID|MEMBER")]
        ids: Vec<String>,
        /// Destroy group members and provision replacements
        #[arg(long, conflicts_with = "shrink")]
        keep_size: bool,
        /// Destroy group members and reduce the group's size accordingly
        #[arg(long)]
        shrink: bool,
        /// Confirm that the members' volumes may be destroyed; without --shrink, this implies --keep-size
        #[arg(long)]
        allow_data_loss: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
}

/// The fields of an instance spec.
pub(crate) const SPEC: [&str; 5] = ["Properties", "Tags", "Init", "LogicalID", "Attachments"];

pub(crate) async fn run(verb: InstanceVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        InstanceVerb::Ls { plugins, tags } => list(plugins, &tags, global).await,
        InstanceVerb::Logs(args) => logs::run(args, global).await,
        InstanceVerb::Describe { plugin: name, id } => {
            let (name, found) = match id {
                None => remote::member(global, name).await?,
                Some(id) if means_cluster_plugins(global) => remote::find(global, name, &id).await?,
                Some(id) => (name.clone(), find(global, &name, &id).await?),
            };
            if !output::object(global.output, "Instance", as_json(&name, &found))? {
                output::block(&format!("{:#}", as_json(&name, &found)))?;
            }
            Ok(0)
        }
        InstanceVerb::Provision { plugin: name, file, reading } => {
            let (file, json) = reading.map(&file, &SPEC).await?;
            provision(&name, &file, &json, global).await
        }
        InstanceVerb::Validate { plugin: name, file, reading } => {
            let json = reading.json(&file).await?;
            instances(global, &name).await?.validate(&Opaque::from_json(json)).await?;
            output::done(global.output, "valid")?;
            Ok(0)
        }
        InstanceVerb::Replace { members, allow_data_loss } => {
            order_with_consent(
                members,
                Order::Replace,
                allow_data_loss,
                "will be replaced as soon as the group's disruption limits allow",
                global,
            )
            .await
        }
        InstanceVerb::Restart(it) => order(it, Order::Restart, "will be restarted", global).await,
        InstanceVerb::Protect(it) => order(it, Order::Protect, "is protected", global).await,
        InstanceVerb::Unprotect(it) => order(it, Order::Unprotect, "is no longer protected", global).await,
        InstanceVerb::Ignore(it) => {
            order(
                it,
                Order::Ignore,
                "is ignored: it will not be restarted or replaced when unhealthy",
                global,
            )
            .await
        }
        InstanceVerb::Heed(it) => {
            order(it, Order::Heed, "is no longer ignored: it will be healed when unhealthy", global).await
        }
        InstanceVerb::Preserve(it) => {
            order(it, Order::Preserve, "was removed from its slot and is preserved for inspection", global)
                .await
        }
        InstanceVerb::Drain(it) => {
            let what = "is being drained and keeps its slot; check progress with `infrakit describe`";
            order(it, Order::Drain, what, global).await
        }
        InstanceVerb::ConfirmLoss { member, yes, wait } => confirm_loss(member, yes, &wait, global).await,
        InstanceVerb::ForgetVolume { member, volumes, yes } => {
            forget_volumes(member, volumes, yes, global).await
        }
        InstanceVerb::Activate(it) => {
            order(
                it,
                Order::Activate,
                "is being activated and will be ready once it passes its health check",
                global,
            )
            .await
        }
        InstanceVerb::Destroy { plugin, ids, keep_size, shrink, allow_data_loss, yes, wait }
            if keep_size || shrink || allow_data_loss =>
        {
            let members = Members { members: std::iter::once(plugin).chain(ids).collect(), wait };
            let what = members.members.join(", ");
            let then = if shrink {
                "; the group shrinks by one"
            } else {
                " once enough other members are available; a new instance will fill its slot"
            };
            confirm(yes, &format!("This destroys {what}"), &what).await?;
            let order_of = if shrink { Order::Shrink } else { Order::Destroy };
            order_with_consent(
                members,
                order_of,
                allow_data_loss,
                &format!("will be drained and destroyed{then}"),
                global,
            )
            .await
        }
        InstanceVerb::Destroy { plugin, ids, .. } if ids.is_empty() => {
            Err(Failure::usage(format!("cannot tell whether `{plugin}` is a plugin or a group member"))
                .remedy(
                    "for a plugin, add the instance IDs to destroy; for a group member, pass --keep-size or \
             --shrink",
                ))
        }
        InstanceVerb::Destroy { plugin: name, ids, yes, .. } => {
            let what = ids.join(", ");
            confirm(
                yes,
                &format!("This destroys {what} through plugin {name}, even if it is protected or holds data"),
                &what,
            )
            .await?;
            for id in &ids {
                find(global, &name, id).await?;
            }
            let instances = instances(global, &name).await?;
            let mut told = Vec::new();
            for id in ids {
                let gone =
                    instances.destroy(&InstanceId::from(id.as_str()), "terminate", &Call::default()).await;
                if gone.is_err() && !told.is_empty() {
                    output::done(global.output, &told.join("\n"))?;
                }
                gone?;
                told.push(format!("destroyed {id}"));
            }
            output::done(global.output, &told.join("\n"))?;
            Ok(0)
        }
    }
}

/// Creates an instance from a spec that was read from this file, and prints its id.
pub(crate) async fn provision(plugin: &str, file: &str, json: &str, global: &Global) -> Result<u8, Failure> {
    let spec = spi::instance_spec_from_json(json)
        .map_err(|error| Failure::new(format!("{file}: {error}")).exit(report::INVALID_FILE))?;
    let id = instances(global, plugin).await?.provision(&spec, &Call::default()).await?;
    if !output::object(global.output, "InstanceId", json!({ "id": id.as_str() }))? {
        output::line(id.as_str())?;
    }
    Ok(0)
}

/// The instance plugin of that name.
async fn instances(global: &Global, name: &str) -> Result<impl Instances + use<>, Failure> {
    let (name, client) = plugin_of_kind(global, name, interface::INSTANCE).await?;
    Ok(client.instances(name.subtype()))
}

pub(crate) async fn find(global: &Global, name: &str, id: &str) -> Result<Description, Failure> {
    let all = instances(global, name).await?.describe(&Tags::new(), true).await?;
    all.into_iter().find(|found| found.id.as_str() == id).ok_or_else(|| {
        Failure::new(format!("{name} has no instance `{id}`"))
            .remedy(format!("run `infrakit instance ls {name}` to list its instances"))
            .exit(report::NOT_FOUND)
    })
}

/// What `--tag KEY=VALUE` says.
pub(crate) fn tags_of(written: &[String]) -> Result<Tags, Failure> {
    let pair = |pair: &String| match pair.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(Failure::usage(format!("--tag {pair}: expected KEY=VALUE"))),
    };
    written.iter().map(pair).collect()
}

async fn list(plugins: Vec<String>, desired: &[String], global: &Global) -> Result<u8, Failure> {
    let tags = tags_of(desired)?;
    let (listed, mut failed) = match means_cluster_plugins(global) {
        true => remote::list(global, plugins, tags).await?,
        false => list_here(global, plugins, &tags).await?,
    };
    let (mut rows, mut items) = (Vec::new(), Vec::new());
    for (plugin, found) in listed {
        let tag = |key: &str| found.tags.get(key).cloned().unwrap_or_else(|| "-".to_owned());
        let logical_id = found.logical_id.as_ref().map_or_else(|| "-".to_owned(), |id| id.to_string());
        items.push(as_json(&plugin, &found));
        rows.push((
            vec![found.id.to_string(), plugin, logical_id, tag(tags::GROUP), tag(tags::SLOT)],
            found.state.as_ref().map(state_text),
        ));
    }
    if !output::object(global.output, "InstanceList", json!({ "items": items }))? {
        print(global.output, rows)?;
    }
    // The failure of one hides none of the others.
    let last = failed.pop();
    failed.iter().for_each(|failure| report::warn(&failure.what));
    last.map_or(Ok(0), Err)
}

/// The instances of the plugins on this machine, each with its plugin, and the failures of plugins that cannot be listed.
async fn list_here(global: &Global, plugins: Vec<String>, tags: &Tags) -> Result<remote::Listed, Failure> {
    let plugins = if plugins.is_empty() { all_instance_plugins(global).await? } else { plugins };
    let (mut all, mut failed) = (Vec::new(), Vec::new());
    for plugin in plugins {
        let listed =
            async { Ok::<_, Failure>(instances(global, &plugin).await?.describe(tags, true).await?) };
        match listed.await {
            Ok(listed) => all.extend(listed.into_iter().map(|it| (plugin.clone(), it))),
            Err(failure) => failed.push(Failure { what: format!("{plugin}: {}", failure.what), ..failure }),
        }
    }
    Ok((all, failed))
}

/// The column of states is left out if no plugin reports any.
fn print(format: Format, rows: Vec<(Vec<String>, Option<String>)>) -> Result<(), Failure> {
    let mut header = vec!["ID", "PLUGIN", "LOGICALID", "GROUP", "SLOT"];
    let has_states = rows.iter().any(|(_, state)| state.is_some());
    if has_states {
        header.push("STATE");
    }
    let rows = rows.into_iter().map(|(mut row, state)| {
        if has_states {
            row.push(state.unwrap_or_else(|| "-".to_owned()));
        }
        row
    });
    output::table(format, &header, rows)
}

/// `Failed (137): out of memory`.
fn state_text(state: &InstanceState) -> String {
    let mut text = state.status.as_str().to_owned();
    if let Some(code) = state.exit_code {
        text.push_str(&format!(" ({code})"));
    }
    if !state.message.is_empty() {
        text.push_str(&format!(": {}", state.message));
    }
    text
}

async fn all_instance_plugins(global: &Global) -> Result<Vec<String>, Failure> {
    let directory = Directory::new(plugins_dir(global)?);
    let found = directory.list().map_err(|error| {
        Failure::new(format!("cannot read {}", directory.path().display())).cause(error.to_string())
    })?;
    let mut names = Vec::new();
    for plugin in found {
        match plugin.client().hello().await {
            Ok(hello) => {
                for object in hello.interfaces.get(interface::INSTANCE).into_iter().flatten() {
                    names.push(if object == "." {
                        plugin.name.clone()
                    } else {
                        format!("{}/{object}", plugin.name)
                    });
                }
            }
            Err(error) => report::warn(&format!("plugin `{}` does not answer: {error}", plugin.name)),
        }
    }
    Ok(names)
}

fn as_json(plugin: &str, found: &Description) -> Value {
    let properties =
        found.properties.as_ref().and_then(|it| serde_json::from_str::<Value>(it.as_json()).ok());
    let location = spi::Location::of(found);
    let mut value = json!({
        "addresses": location.addresses,
        "zone": Some(location.zone).filter(|it| !it.is_empty()),
        "id": found.id.as_str(),
        "plugin": plugin,
        "logicalID": found.logical_id.as_ref().map(|id| id.to_string()),
        "tags": found.tags,
        "properties": properties,
    });
    if let (Some(state), Value::Object(map)) = (&found.state, &mut value) {
        let since = state.since.map(|at| output::rfc3339(at.0));
        let shown = json!({
            "status": state.status.as_str(),
            "exitCode": state.exit_code,
            "since": since,
            "message": state.message,
        });
        map.insert("state".into(), shown);
    }
    value
}
