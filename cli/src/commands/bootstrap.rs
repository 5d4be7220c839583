//! `infrakit bootstrap`: makes this machine the first manager of a cluster that makes all others.

mod boot;
mod configured;
mod flavors;
mod follow;
mod growth;
mod outside;
mod plugins;
mod seat;
mod secrets;
mod seed;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use agent::boot::manager as installed;
use api::{Client, proto as pb};
use clap::Args;
use model::tags::Tags;
use model::{GroupSpec, InstanceId};
use pb::member_request::Order;
use spi::{Call, Instances, interface};

use super::changes::{Declared, Named};
use super::{duration, named_host, plugin_of_kind, request_id, saved_client};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::progress::Steps;
use crate::report::{self, Failure};
use boot::Boot;
use flavors::LocalFlavors;
use follow::{ANSWERS_WITHIN, FIRST_MANAGER, declare, grown};
use outside::Outside;
use seat::Seat;

pub(super) use follow::answered;
pub(super) use growth::Growth;

#[derive(Args)]
pub(crate) struct BootstrapArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// Which entry of the manager group's LogicalIDs this machine is [default: the entry that matches an IP
    /// address of this machine]
    #[arg(long, value_name = "ID")]
    logical_id: Option<String>,
    /// With BootService.Manager: this machine's instance ID [default: the instance with this machine's address
    /// and name]
    #[arg(long, value_name = "ID", conflicts_with = "outside")]
    instance: Option<String>,
    /// Addresses to check for an existing cluster (comma-separated)
    ///
    /// If a cluster responds at one of these addresses, no new cluster is created. By default, the command
    /// checks port 7701 on every IP address in the manager group's LogicalIDs.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    peers: Vec<String>,
    /// Replace this machine with a newly provisioned one once all members are ready
    #[arg(long)]
    disposable_seed: bool,
    /// Bootstrap from a machine that will not be part of the cluster
    ///
    /// A temporary manager runs on this machine until the group's managers have joined. The temporary manager
    /// then transfers leadership and leaves the cluster.
    #[arg(long, conflicts_with_all = ["logical_id", "disposable_seed"])]
    outside: bool,
    /// With --outside: address that the new managers use to reach this machine
    ///
    /// Defaults to port 7701 on the local IP address that has a route to the new managers.
    #[arg(long, value_name = "HOST:PORT", requires = "outside")]
    advertise: Option<String>,
    /// Directory for the bootstrap progress and the boot script's log
    #[arg(long, value_name = "DIR", default_value = "/var/lib/infrakit-bootstrap")]
    state_dir: PathBuf,
    /// Set a plugin option; applies to every built-in plugin that this command starts and that has the option
    #[arg(long = "set", value_name = "KEY=VALUE")]
    options: Vec<String>,
    /// Store the content of FILE as the secret NAME before the specs are applied; can be repeated
    ///
    /// Use this for secrets that the specs reference as `secret://NAME`, and for your own Kubernetes certificate
    /// authorities. A secret that the cluster already has is not changed.
    #[arg(long = "secret", value_name = "NAME=FILE")]
    secrets: Vec<String>,
    /// How long to wait before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "30m", value_name = "TIME")]
    timeout: String,
}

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

pub(crate) async fn run(args: BootstrapArgs, global: &Global) -> Result<u8, Failure> {
    let until = Instant::now() + duration(&args.timeout)?;
    let declared = args.named.read(&args.reading).await?;
    if !args.outside {
        check_seed_needs_no_resource(&declared.specs)?;
    }
    let mut secrets = secrets::read(&args.secrets)?;
    if args.outside {
        let BootstrapArgs { state_dir, peers, options, advertise, .. } = args;
        return Outside { state_dir, peers, options, advertise, secrets }.run(&declared, until, global).await;
    }
    let seat = Seat::of_this_machine(&declared.specs, args.logical_id.as_deref())?;
    if args.disposable_seed && seat.group.allocation.logical_ids().is_some_and(|it| it.len() == 1) {
        return Err(Failure::usage("--disposable-seed cannot replace the only manager's machine")
            .remedy("list three LogicalIDs, or omit --disposable-seed; nothing was changed"));
    }
    let is_installed = model::boot::runs_manager(&seat.group.template.flavor.properties);
    if args.instance.is_some() && !is_installed {
        return Err(Failure::usage(format!(
            "--instance applies only if InfraKit installs the manager, but group `{}` has no BootService.Manager",
            seat.group.id
        ))
        .remedy("pass --instance to this machine's `infrakit manager start` instead; nothing was changed"));
    }
    let local = on_this_machine(global, is_installed);
    let mut steps = Steps::new();

    let boot = Boot::open(&args.state_dir, &mut steps).await?;
    let client = saved_client(&local)?;
    if !boot.is_done() && !has_groups(&client).await {
        steps.waits("running the boot script on this machine", "");
        // An earlier run of the script may have used generated secrets already.
        let known = boot.secrets()?.into_iter().chain(secrets.clone()).collect();
        let prepared = prepare(&args, &declared.specs, &seat, known, global).await?;
        let peers = seat.peers(&args.peers, &format!("127.0.0.1:{}", seat::PORT));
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
        // Whose boot script was not run by this command is of a cluster that was there before.
        let me = me.as_ref().filter(|_| boot.is_done()).ok_or_else(|| {
            Failure::new("a different cluster is already running on this machine")
                .cause(format!("that cluster has groups, but not `{}`", seat.group.id))
                .remedy("to add the groups to that cluster, use `infrakit apply`")
                .exit(report::CONFLICT)
        })?;
        steps.done(&format!("manager `{}` is the leader of cluster {:.8}", me.name, status.cluster));
        adopt(me, &seat, &boot.tags()?, if is_installed { &local } else { global }).await?;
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
    let seed = me.filter(|_| args.disposable_seed);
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
    output::done(
        global.output,
        &format!("the cluster is self-managing; check it with `{sudo}infrakit status`"),
    )?;
    Ok(0)
}

/// Asks the flavors whether they accept the groups of a new cluster.
pub(super) async fn check_flavors(
    declared: &Declared,
    secrets: spi::SecretValues,
    global: &Global,
) -> Result<(), Failure> {
    let specs = &declared.specs;
    let flavors = LocalFlavors::start(specs, &Seat::outside(specs)?, secrets, &[], None, global).await?;
    flavors.rejection().await.map_or(Ok(()), |(index, error)| Err(declared.rejected_by_flavor(index, error)))
}

/// Checks all groups, and returns this machine's boot script.
async fn prepare(
    args: &BootstrapArgs,
    specs: &[GroupSpec],
    seat: &Seat<'_>,
    secrets: spi::SecretValues,
    global: &Global,
) -> Result<boot::Prepared, Failure> {
    let data = seed::boot_data(seat.group, &secrets)?;
    let flavors = LocalFlavors::start(specs, seat, secrets, &args.options, data.as_ref(), global).await?;
    flavors.validate().await?;
    let mut prepared = flavors.prepare(seat, 0).await?;
    if let Some(data) = data {
        let instance = match data.settings.manager {
            Some(_) => Some(seed::instance(seat.group, args.instance.as_deref(), &flavors.plugins).await?),
            None => None,
        };
        prepared.init = seed::launcher(seat, data.settings, prepared.init, instance.as_ref(), &args.peers)?;
    }
    Ok(prepared)
}

/// The boot script that its flavor makes for the member of a group with this number, from 0 on.
pub(crate) async fn init_of(group: &GroupSpec, sequence: u32, global: &Global) -> Result<String, Failure> {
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
                crate::output::counted(all.len(), "member")
            ))
        })
    });
    let seat = Seat { group, logical_id: logical_id.transpose()? };
    let prepared =
        LocalFlavors::without_cluster(&seat, sequence, global).await?.prepare(&seat, sequence).await?;
    Ok(model::joining::Joining::written().insert_for(&prepared.stand_ins, &prepared.init))
}

/// The manager of this machine: another cluster may be the default one of this user.
///
/// A manager that `BootService.Manager` has installed runs as another user, so its sockets are not among this user's.
fn on_this_machine(global: &Global, is_installed: bool) -> Global {
    let default =
        || if is_installed { installed::SOCKET.to_owned() } else { crate::hosts::first_local_manager() };
    let host = Some(named_host(global).map_or_else(default, str::to_owned));
    Global {
        host,
        plugins_dir: is_installed.then(|| installed::PLUGINS_DIR.into()),
        log_level: String::new(),
        ..*global
    }
}

/// Whether this machine is a manager of a cluster that is on its way: a later one, or the first after its state was lost.
async fn has_groups(client: &Client) -> bool {
    let status = client.clone().with_deadline(ANSWERS_WITHIN).status().await;
    status.is_ok_and(|status| !status.groups.is_empty())
}

/// Gives the instance of this machine the tags by which its group takes it for a member, unless it has them.
async fn adopt(me: &pb::Node, seat: &Seat<'_>, tags: &Tags, global: &Global) -> Result<(), Failure> {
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
    let (name, client) = plugin_of_kind(global, &plugin, interface::INSTANCE).await?;
    let instances = client.instances(name.subtype());
    let id = InstanceId::from(me.instance.as_str());
    let all = instances.describe(&Tags::new(), false).await?;
    let found = all.into_iter().find(|it| it.id == id).ok_or_else(|| {
        Failure::new(format!("plugin `{plugin}` has no instance `{id}`"))
            .cause(format!("manager `{}` reports that it runs on that instance", me.name))
            .remedy(format!("run `infrakit instance ls {plugin}` to list the plugin's instances"))
            .exit(report::NOT_FOUND)
    })?;
    if let Some(other) = found.tags.get(model::tags::GROUP).filter(|it| *it != group.as_str()) {
        return Err(Failure::new(format!("instance `{id}` is already a member of group `{other}`"))
            .remedy(format!("remove the instance from that group, or bootstrap `{group}` on another machine"))
            .exit(report::CONFLICT));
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
