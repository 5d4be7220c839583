//! What `cluster create` checks and shows before it creates anything.

use std::collections::BTreeMap;

use cluster_expand::release::release_of;
use cluster_expand::resolved::CANNOT_START;
use model::draft::Yaml;
use model::objects::cluster::{PoolSize, peak_machines};
use model::objects::reference;
use model::objects::resource::Resources;
use model::{Opaque, PluginName};
use spi::Instances;
use spi::boot::BootService;

use super::program::{self, Target};
use crate::access::docker;
use crate::access::kubeconfig::Kubeconfigs;
use crate::failure::Failure;
use crate::provider::account::Account;
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;
use crate::{bootstrap, console};

/// Returns the objects to apply. `secrets` are those that the cluster has already.
pub(crate) async fn run(
    file: &mut ClusterFile,
    account: &Account,
    mut secrets: BTreeMap<String, String>,
) -> Result<Declared, Failure> {
    file.check_private_key(&file.authorized_keys()?)?;
    if file.cluster.is_kubernetes() {
        Kubeconfigs::open(&file.name)?.check(&file.name)?;
    } else {
        docker::check()?;
    }
    // Before their adoption, hosts are not free, and do not accept the managers' key.
    let is_usable = file.cluster.adopted.is_none() || !file.blueprint.features().hosts;
    if is_usable
        && let Some(bad) = account.problems().await.map_err(|it| file.refused(it))?.into_iter().next()
    {
        let failure = Failure::new(format!("cannot use the provider `{}`", file.kind()));
        return Err(failure.cause(bad.what).remedy(format!("{}; nothing was changed", bad.remedy)));
    }
    if !account
        .plugin
        .hello()
        .await?
        .serves(spi::interface::START, PluginName::new(&file.plugin.types[0]).subtype())
    {
        file.cluster.resolved.insert(CANNOT_START.to_owned(), true.to_string());
    }
    file.resolve().await?;
    let expansion = file.expand()?;
    let declared = Declared::in_texts(&[expansion.text], Yaml::Unsaid)?;

    secrets.extend(file.credentials()?.secrets());
    bootstrap::check_flavors(&declared, secrets, &account.plugins_dir).await?;
    let mut targets = Vec::new();
    for (pool, group) in file.cluster.pools().zip(&declared.specs) {
        let part = &group.template.instance;
        let is_overridden = !pool.properties.is_null() || !file.cluster.provider.properties.is_null();
        // A resource has no ID yet, so the provider cannot be asked about properties that refer to one.
        let checked = match (reference::all_in(part.properties.as_json()).next(), builtin::kind(file.kind()))
        {
            (None, _) => account.plugin.instances(part.plugin.subtype()).validate(&part.properties).await,
            (Some(_), kind) => match kind.and_then(|it| it.schema.check()).filter(|_| is_overridden) {
                Some(check) => check(&without_references(&part.properties), &group.allocation).map(drop),
                None => Ok(()),
            },
        };
        let placed = |it: spi::Error| spi::Error {
            message: format!("{}: {}", file.input().overrides_of(pool), it.message),
            ..it
        };
        checked.map_err(|it| file.refused(placed(it)))?;
        let architecture = BootService::of(&group.template.flavor.properties)?.and_then(|it| it.architecture);
        targets.extend(Target::of_pool(file, pool, architecture));
    }
    targets.extend(Target::of_hosts(file).await?);
    program::check(&targets)?;
    declared
        .findings()
        .flat_map(|it| it.warnings)
        .chain(expansion.warnings)
        .for_each(|it| console::warn(&it));
    Ok(declared)
}

/// The managers' own check of a new cluster, before one of them runs. A restore has to take its ranges as they are.
pub(crate) fn check_ranges(file: &ClusterFile, declared: &Declared) -> Result<(), Failure> {
    let machines = declared.specs.iter().map(|it| peak_machines(it, it.allocation.count())).sum();
    let Some(shortage) = file.cluster.range_shortages(machines).into_iter().next() else { return Ok(()) };
    Err(file.invalid(shortage.to_string()).remedy(
        "choose a larger range with room to grow, because it cannot change later; nothing was changed",
    ))
}

fn without_references(properties: &Opaque) -> Opaque {
    let json = properties.as_json();
    Opaque::from_json(
        reference::all_in(json)
            .fold(json.to_owned(), |text, it| text.replace(&format!("{}{it}')@", reference::START), "1")),
    )
}

/// The plan for people. It also warns of sold-out types.
pub(crate) async fn plan(file: &ClusterFile, declared: &Declared) -> String {
    let cluster = &file.cluster;
    let objects = declared.objects.iter().filter(|it| it.key.kind.as_str() == "resource");
    let resources = objects
        .flat_map(|it| it.read(Resources::read).0)
        .map(|(name, it)| vec![name, "1".to_owned(), it.plugin.to_string()]);
    let pools = cluster.pools().zip(&declared.specs).map(|(pool, group)| {
        let count = match pool.size {
            PoolSize::Fixed(size) => size.to_string(),
            PoolSize::Autoscaled { min, max } => format!("{min} to {max}"),
        };
        let types = Vec::from_iter(pool.types()).join(" or ");
        let kind = [
            Some("machine"),
            pool.machine_type.as_ref().map(|_| types.as_str()),
            pool.is_spot.then_some("(spot)"),
        ];
        vec![group.id.to_string(), count, Vec::from_iter(kind.into_iter().flatten()).join(" ")]
    });
    let orchestrator =
        release_of(&file.cluster).map_or("Docker Swarm".to_owned(), |it| format!("Kubernetes {it}"));
    let location = cluster.provider.location.as_ref().map(|it| format!(" in {it}")).unwrap_or_default();
    let table = console::table(&["CREATE", "COUNT", "TYPE"], resources.chain(pools));
    let account = file.account_line().await;
    let mut text =
        format!("cluster `{}`: {orchestrator} on {}{location}\n{account}\n{table}\n", file.name, file.kind());
    if !cluster.access.from.is_empty() {
        let from = Vec::from_iter(cluster.access.from.iter().map(ToString::to_string));
        let ports = if cluster.has_host_firewall() { "the APIs" } else { "SSH and the APIs" };
        text += &format!("\nThe firewall admits {} to {ports}.\n", from.join(", "));
    } else if file.blueprint.features().limits_sources() {
        text += "\nWithout Access.From, the APIs are reached through SSH.\n";
    }
    text.extend(file.quote().await.map(|it| format!("\n{it}\n")));
    text
}
