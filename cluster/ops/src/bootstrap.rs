//! `infrakit bootstrap`: turns this machine into the first manager, which then provisions the others.

mod boot;
mod configured;
mod flavors;
pub(crate) mod follow;
mod outside;
mod plugins;
mod seat;
mod secrets;
mod seed;
pub mod user_data;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;

use agent::boot::manager as installed;
use api::{Client, proto as pb};
use model::tags::Tags;
use model::{GroupSpec, InstanceId};
use pb::member_request::Order;
use spi::{Call, Directory, Instances, interface};

use crate::failure::Failure;
use crate::managers::connect::{named_host, saved_client};
use crate::managers::requests::request_id;
use crate::plugins::local::{self, plugins_dir};
use crate::spec::declared::Declared;
use crate::{console, exit, wording};
use boot::Boot;
use flavors::LocalFlavors;
use follow::{FIRST_MANAGER, STATUS_TIMEOUT, answered, declare, grown};
use outside::Outside;
use seat::Seat;

/// This machine runs its group's boot script before any manager exists, so no resource has a value yet.
fn check_seed_needs_no_resource(specs: &[model::GroupSpec]) -> Result<(), Failure> {
    let refers = |it: &&model::GroupSpec| {
        it.template.makes_managers() && !model::objects::reference::targets_of(&it.template).is_empty()
    };
    let Some(group) = specs.iter().find(refers) else { return Ok(()) };
    Err(Failure::usage(format!(
        "cannot bootstrap on this machine: manager group `{}` refers to a resource, which does not exist yet",
        group.id
    ))
    .remedy("pass --outside, or replace the @depend reference with its value; nothing was changed"))
}

/// The flags of `infrakit bootstrap`.
pub struct Options {
    pub logical_id: Option<String>,
    pub instance: Option<String>,
    pub peers: Vec<String>,
    pub disposable_seed: bool,
    pub outside: bool,
    pub advertise: Option<String>,
    pub state_dir: PathBuf,
    /// `KEY=VALUE`, for the built-in plugins.
    pub plugin_options: Vec<String>,
    pub secrets: spi::SecretValues,
    pub host: Option<String>,
    pub plugins_dir: Option<PathBuf>,
    /// Encrypts the data directory of the temporary manager.
    pub unlock_key: Option<model::access::Secret>,
}

/// Returns the closing message.
pub async fn run(declared: &Declared, options: Options, until: Instant) -> Result<String, Failure> {
    if options.outside {
        let Options { state_dir, peers, plugin_options, advertise, secrets, plugins_dir, unlock_key, .. } =
            options;
        return Outside {
            state_dir,
            peers,
            options: plugin_options,
            advertise,
            secrets,
            plugins_dir,
            unlock_key,
        }
        .run(declared, until)
        .await;
    }
    check_seed_needs_no_resource(&declared.specs)?;
    let mut secrets = options.secrets.clone();
    let seat = Seat::of_this_machine(&declared.specs, options.logical_id.as_deref())?;
    if options.disposable_seed && seat.group.allocation.logical_ids().is_some_and(|it| it.len() == 1) {
        return Err(Failure::usage("--disposable-seed cannot replace the only manager's machine")
            .remedy("list three LogicalIDs, or omit --disposable-seed; nothing was changed"));
    }
    let is_installed = model::boot::runs_manager(&seat.group.template.flavor.properties);
    if options.instance.is_some() && !is_installed {
        return Err(Failure::usage(format!(
            "--instance applies only if InfraKit installs the manager, but group `{}` has no BootService.Manager",
            seat.group.id
        ))
        .remedy("pass --instance to this machine's `infrakit manager start` instead; nothing was changed"));
    }

    let mut steps = console::steps();

    let boot = Boot::open(&options.state_dir, &mut steps).await?;
    let client = saved_client(Some(&local_manager(options.host.as_deref(), is_installed)))?;
    if !boot.is_done() && !has_groups(&client).await {
        steps.waits("running the boot script on this machine", "");
        // An earlier run of the script may have used generated secrets already.
        let known = boot.secrets()?.into_iter().chain(secrets.clone()).collect();
        let prepared = prepare(&options, &declared.specs, &seat, known).await?;
        let peers = seat.peers(&options.peers, &format!("127.0.0.1:{}", seat::PORT));
        tokio::select! {
            result = boot.run(&prepared, &peers) => result?,
            never = boot.show_steps(&mut steps) => match never {},
        }
        steps.done("the boot script finished");
    }
    let no_manager = || {
        format!(
            "the boot script must start a manager and pass it the join token and peer addresses; check \
             the script's output in {} and the manager's own log (for example, a manager refuses to start \
             if it finds instances of another cluster). If the manager listens on another address, pass \
             --host",
            boot.log().display()
        )
    };
    let status = answered(&client, no_manager, until, &mut steps).await?;
    let me = status.nodes.iter().find(|node| node.id == FIRST_MANAGER).cloned();

    let there: BTreeSet<&str> = status.groups.iter().map(|group| group.id.as_str()).collect();
    let missing = declared.without(&there);
    if missing.specs.iter().any(|spec| spec.id == seat.group.id) {
        // If this command has not run the boot script, the manager belongs to a cluster that existed before.
        let me = me.as_ref().filter(|_| boot.is_done()).ok_or_else(|| {
            Failure::new("a different cluster is already running on this machine")
                .cause(format!("that cluster has groups, but not `{}`", seat.group.id))
                .remedy("to add the groups to that cluster, use `infrakit apply`")
                .exit(exit::CONFLICT)
        })?;
        steps.done(&format!("manager `{}` is the leader of cluster {:.8}", me.name, status.cluster));
        let directory = if is_installed {
            installed::PLUGINS_DIR.into()
        } else {
            plugins_dir(options.plugins_dir.as_deref())?
        };
        adopt(me, &seat, &boot.tags()?, &Directory::new(directory)).await?;
        steps.done(&format!(
            "adopted this machine (instance {}) as a member of `{}`",
            me.instance, seat.group.id
        ));
    }
    secrets.extend(boot.secrets()?);
    secrets::store(&secrets, &client).await?;
    declare(&missing, &client, &mut steps).await?;
    boot.forget_secrets();

    let grown = grown(&client, &seat, until, &mut steps).await?;
    steps.done(&grown);
    let seed = me.filter(|_| options.disposable_seed);
    if let Some(seed) = &seed {
        let request = pb::MemberRequest {
            request_id: request_id(),
            member: seed.instance.clone(),
            order: Order::Replace.into(),
            ..Default::default()
        };
        client.call(async |c| c.members().order(request.clone()).await).await?;
        steps.done("this machine will be replaced, and destroyed as soon as that is safe for the quorum");
    }
    drop(steps);
    let sudo = if is_installed { "sudo -u infrakit " } else { "" };
    Ok(format!("the cluster is self-managing; check it with `{sudo}infrakit status`"))
}

/// Asks the flavors whether they accept the groups of a new cluster.
pub(crate) async fn check_flavors(
    declared: &Declared,
    secrets: spi::SecretValues,
    plugins_dir: &Path,
) -> Result<(), Failure> {
    let specs = &declared.specs;
    let flavors =
        LocalFlavors::start(specs, &Seat::outside(specs)?, secrets, &[], None, Some(plugins_dir)).await?;
    flavors.rejection().await.map_or(Ok(()), |(index, error)| Err(declared.rejected_by_flavor(index, error)))
}

/// Checks all groups, and returns this machine's boot script.
async fn prepare(
    options: &Options,
    specs: &[GroupSpec],
    seat: &Seat<'_>,
    secrets: spi::SecretValues,
) -> Result<boot::Prepared, Failure> {
    let data = seed::boot_data(seat.group, &secrets)?;
    let flavors = LocalFlavors::start(
        specs,
        seat,
        secrets,
        &options.plugin_options,
        data.as_ref(),
        options.plugins_dir.as_deref(),
    )
    .await?;
    flavors.validate().await?;
    let mut prepared = flavors.prepare(seat, 0).await?;
    if let Some(data) = data {
        let instance = match data.settings.manager {
            Some(_) => Some(seed::instance(seat.group, options.instance.as_deref(), &flavors.plugins).await?),
            None => None,
        };
        prepared.init =
            seed::launcher(seat, data.settings, prepared.init, instance.as_ref(), &options.peers)?;
    }
    Ok(prepared)
}

/// The boot script that the flavor generates for the member with this number, counted from 0.
pub async fn init_of(
    group: &GroupSpec,
    sequence: u32,
    plugins_dir: Option<&Path>,
) -> Result<String, Failure> {
    if !model::boot::settings_in(&group.template.flavor.properties).is_empty() {
        return Err(Failure::usage(format!(
            "group `{}` has BootService, so only a running cluster can boot its machines",
            group.id
        ))
        .remedy("remove BootService to print the script"));
    }
    let logical_id = group.allocation.logical_ids().map(|all| {
        all.get(sequence as usize).ok_or_else(|| {
            Failure::usage(format!(
                "--sequence {sequence} is out of range: group `{}` has {}, numbered from 0",
                group.id,
                wording::counted(all.len(), "member")
            ))
        })
    });
    let seat = Seat { group, logical_id: logical_id.transpose()? };
    let prepared =
        LocalFlavors::without_cluster(&seat, sequence, plugins_dir).await?.prepare(&seat, sequence).await?;
    Ok(model::joining::Joining::written().insert_for(&prepared.stand_ins, &prepared.init))
}

/// The manager of this machine: another cluster may be the default one of this user.
///
/// A manager that `BootService.Manager` has installed runs as another user, so its sockets are not among this user's.
fn local_manager(host: Option<&str>, is_installed: bool) -> String {
    let default = || {
        if is_installed {
            installed::SOCKET.to_owned()
        } else {
            crate::managers::connect::first_local_manager()
        }
    };
    named_host(host).map_or_else(default, str::to_owned)
}

/// Whether the manager on this machine already has groups. It is then a later manager, or the first one after `--state-dir` was lost.
async fn has_groups(client: &Client) -> bool {
    let status = client.clone().with_deadline(STATUS_TIMEOUT).status().await;
    status.is_ok_and(|status| !status.groups.is_empty())
}

/// Tags this machine's instance as a member of its group, unless it already has those tags.
async fn adopt(me: &pb::Node, seat: &Seat<'_>, tags: &Tags, directory: &Directory) -> Result<(), Failure> {
    let group = &seat.group.id;
    if me.instance.is_empty() {
        return Err(Failure::new(format!("manager `{}` does not report which instance it runs on", me.name))
            .cause(format!("without the instance ID, group `{group}` would provision a duplicate instance"))
            .remedy(
                "make the boot script set `instance` in the manager's configuration, then run this \
                 command again",
            ));
    }
    let plugin = match me.instance_plugin.as_str() {
        "" => seat.group.template.instance.plugin.to_string(),
        plugin => plugin.to_owned(),
    };
    let name = model::PluginName::check(&plugin).map_err(|why| Failure::usage(why.to_string()))?;
    let client = local::find(directory, &name)?;
    local::require_interface(&name, &client, interface::INSTANCE).await?;
    let instances = client.instances(name.subtype());
    let id = InstanceId::from(me.instance.as_str());
    let all = instances.describe(&Tags::new(), false).await?;
    let found = all.into_iter().find(|it| it.id == id).ok_or_else(|| {
        Failure::new(format!("plugin `{plugin}` has no instance `{id}`"))
            .cause(format!("manager `{}` reports that it runs on that instance", me.name))
            .remedy(format!("run `infrakit instance ls {plugin}` to list the plugin's instances"))
            .exit(exit::NOT_FOUND)
    })?;
    if let Some(other) = found.tags.get(model::tags::GROUP).filter(|it| *it != group.as_str()) {
        return Err(Failure::new(format!("instance `{id}` is already a member of group `{other}`"))
            .remedy(format!("remove the instance from that group, or bootstrap `{group}` on another machine"))
            .exit(exit::CONFLICT));
    }
    if tags.iter().all(|(key, value)| found.tags.get(key) == Some(value)) {
        return Ok(());
    }
    instances.label(&id, tags, &Call::default()).await.map_err(|error| {
        let wanted: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
        Failure::from(error).cause(format!("cannot tag the instance for `{group}`")).remedy(format!(
            "add these tags to the instance in your infrastructure provider's console or CLI, then run this \
             command again: {}",
            wanted.join(", ")
        ))
    })
}
