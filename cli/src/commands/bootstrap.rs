//! `infrakit bootstrap`: makes this machine the first manager of a cluster that makes all others.

mod boot;
mod follow;
mod growth;
mod outside;
mod plugins;
mod seat;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use api::{Client, proto as pb};
use clap::Args;
use model::tags::Tags;
use model::{GroupSpec, InstanceId};
use pb::member_request::Order;
use spi::{Call, Instances, interface};

use super::group::Named;
use super::{client, duration, named_host, plugin_of_kind, request_id};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::progress::Steps;
use crate::report::{self, Failure};
use boot::Boot;
use follow::{ANSWERS_WITHIN, FIRST_MANAGER, answered, declare, grown};
use outside::Outside;
use seat::Seat;

#[derive(Args)]
pub(crate) struct BootstrapArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    reading: Reading,
    /// The logical id of this machine [default: the one that is an address of it]
    #[arg(long, value_name = "ID")]
    logical_id: Option<String>,
    /// Addresses at which a manager may answer already: HOST:PORT[,HOST:PORT...] [default: the logical ids that are
    /// addresses, with port 7701]
    ///
    /// If a cluster answers there, none is bootstrapped.
    #[arg(long, value_delimiter = ',')]
    peers: Vec<String>,
    /// Let the managers replace this machine when all are ready
    #[arg(long)]
    disposable_seed: bool,
    /// This machine is no member: a manager runs on it until those of the group can do without, and leaves with everything
    /// that it knows
    #[arg(long, conflicts_with_all = ["logical_id", "disposable_seed"])]
    outside: bool,
    /// With --outside: the address at which the members reach this machine, as HOST:PORT [default: the one that leads to
    /// them, with port 7701]
    #[arg(long, value_name = "HOST:PORT", requires = "outside")]
    advertise: Option<String>,
    /// Directory of what is done already, and of the log of the boot script
    #[arg(long, value_name = "DIR", default_value = "/var/lib/infrakit-bootstrap")]
    state_dir: PathBuf,
    /// An option for every built-in plugin that this starts and that supports it, as KEY=VALUE
    #[arg(long = "set", value_name = "KEY=VALUE")]
    options: Vec<String>,
    /// How long to wait, such as 30s or 10m, before exiting with 3
    #[arg(long, default_value = "30m", value_name = "TIME")]
    timeout: String,
}

pub(crate) async fn run(args: BootstrapArgs, global: &Global) -> Result<u8, Failure> {
    let until = Instant::now() + duration(&args.timeout)?;
    let declared = args.named.read(&args.reading).await?;
    if args.outside {
        let BootstrapArgs { state_dir, peers, options, advertise, .. } = args;
        return Outside { state_dir, peers, options, advertise }.run(&declared, until, global).await;
    }
    let seat = Seat::of_this_machine(&declared.specs, args.logical_id.as_deref())?;
    let mut steps = Steps::new();

    let boot = Boot::open(&args.state_dir, &mut steps).await?;
    let client = on_this_machine(global)?;
    if !boot.is_done() && !has_groups(&client).await {
        steps.waits("the boot script of this machine runs", "");
        let prepared = boot::prepared(&seat, 0, &args.options, global).await?;
        boot::validate(&declared.specs, &seat, &args.options, global).await?;
        boot.run(&prepared, &seat.peers(&args.peers)).await?;
        steps.done("the boot script of this machine has run");
    }
    let no_manager = || {
        format!(
            "the boot script has to start one, which finds its token and its peers there; its output is in {}. A manager that \
             refuses to start, as over the instances of another cluster, says why in its own log. If it listens elsewhere, give \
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
            Failure::new("another cluster answers on this machine")
                .cause(format!("it has groups, and `{}` is none of them", seat.group.id))
                .remedy("declare the groups with `infrakit group commit`")
                .exit(report::CONFLICT)
        })?;
        steps.done(&format!("manager `{}` leads cluster {:.8}", me.name, status.cluster));
        adopt(me, &seat, &boot.tags()?, global).await?;
        steps.done(&format!("this machine, instance {}, is a member of `{}`", me.instance, seat.group.id));
    }
    declare(&missing, &client, &mut steps).await?;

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
        steps.done("the others replace this machine; it is destroyed as soon as they can do without");
    }
    drop(steps);
    output::done(global.output, "the cluster manages itself; `infrakit status` shows it")?;
    Ok(0)
}

/// The boot script that its flavor makes for the member of a group with this number, from 0 on.
pub(super) async fn init_of(group: &GroupSpec, sequence: u32, global: &Global) -> Result<String, Failure> {
    let logical_id = group.allocation.logical_ids().map(|all| {
        all.get(sequence as usize).ok_or_else(|| {
            Failure::usage(format!(
                "--sequence {sequence}: `{}` has {} members, from 0 on",
                group.id,
                all.len()
            ))
        })
    });
    let seat = Seat { group, logical_id: logical_id.transpose()? };
    Ok(boot::prepared(&seat, sequence, &[], global).await?.init)
}

/// The manager of this machine: another cluster may be the default one of this user.
fn on_this_machine(global: &Global) -> Result<Client, Failure> {
    let host = Some(named_host(global).unwrap_or("127.0.0.1:7701").to_owned());
    client(&Global { host, plugins_dir: None, log_level: String::new(), ..*global })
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
        return Err(Failure::new(format!("manager `{}` does not say on which instance it runs", me.name))
            .cause(format!("without it, `{group}` would make another instance in its place"))
            .remedy(
                "give `instance` in its configuration, as the boot script writes it, and run this again",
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
            .cause(format!("manager `{}` says that it runs on it", me.name))
            .remedy(format!("`infrakit instance ls {plugin}` lists those there are"))
            .exit(report::NOT_FOUND)
    })?;
    if let Some(other) = found.tags.get(model::tags::GROUP).filter(|it| *it != group.as_str()) {
        return Err(Failure::new(format!("instance `{id}` is a member of group `{other}`"))
            .remedy(format!("free it there, or bootstrap another machine for `{group}`"))
            .exit(report::CONFLICT));
    }
    if tags.iter().all(|(key, value)| found.tags.get(key) == Some(value)) {
        return Ok(());
    }
    instances.label(&id, tags, &Call::default()).await.map_err(|error| {
        let wanted: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
        Failure::from(error).cause(format!("`{group}` knows its members by their tags")).remedy(format!(
            "give the instance these tags by the means of its provider, and run this again: {}",
            wanted.join(", ")
        ))
    })
}
