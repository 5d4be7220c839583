//! The first machine of a group with `BootService`. No manager has created it, so it finds its own instance and writes its own boot data.

use std::net::{IpAddr, SocketAddr};

use agent::boot::{self, address};
use model::ids::OF_CHOICE;
use model::joining::Joining;
use model::tags::Tags;
use model::text::Form;
use model::{Description, GroupSpec};
use serde_json::Value;
use spi::boot::{BootData, BootService};
use spi::{Directory, Instances, Location, SecretValues};
use template::shell_quote;

use super::plugins::Plugins;
use super::seat::{self, Seat};
use super::secrets;
use crate::exit;
use crate::failure::Failure;

/// Where cloud-init and the kernel have this machine's instance ID and host name.
const NAME_FILES: [&str; 2] = ["/var/lib/cloud/data/instance-id", "/proc/sys/kernel/hostname"];

/// The group's boot data without its script, if the group uses the boot service.
pub(crate) fn boot_data(group: &GroupSpec, secrets: &SecretValues) -> Result<Option<BootData>, Failure> {
    let properties = secrets::fill(group, &group.template.flavor, secrets, Form::Plain, &Joining::written())?;
    Ok(BootService::of(&properties)?
        .map(|it| BootData::new(&group.template, it, String::new()))
        .transpose()?)
}

/// This machine's instance. `given` is the value of `--instance`.
pub(crate) async fn instance(
    group: &GroupSpec,
    given: Option<&str>,
    plugins: &Plugins,
) -> Result<Description, Failure> {
    let plugin = &group.template.instance.plugin;
    let instances = Directory::new(plugins.directory()).find(plugin)?.client().instances(plugin.subtype());
    let all = instances.describe(&Tags::new(), true).await?;
    let names = NAME_FILES.map(|it| std::fs::read_to_string(it).unwrap_or_default().trim().to_owned());
    choose(&all, given, &names, |it| own_address(it).is_some()).cloned().map_err(|why| {
        Failure::new(format!("cannot find this machine among the instances of plugin `{plugin}`"))
            .cause(why)
            .remedy(
                "tag this machine to match the plugin's `namespace` option, select it with --instance ID, or pass --outside; \
                 nothing was changed",
            )
            .exit(exit::NOT_FOUND)
    })
}

/// The group will destroy the instance one day, so one sign is not enough: private addresses repeat in other networks, and so do host names.
fn choose<'a>(
    all: &'a [Description],
    given: Option<&str>,
    names: &[String],
    has_own_address: impl Fn(&Description) -> bool,
) -> Result<&'a Description, String> {
    if let Some(id) = given {
        return all
            .iter()
            .find(|it| it.id.as_str() == id)
            .ok_or_else(|| format!("the plugin does not list `{id}`"));
    }
    let has_name = |it: &Description, name: &str| {
        it.id.as_str().rsplit(OF_CHOICE).next().and_then(|id| id.rsplit('/').next()) == Some(name)
            || it
                .properties
                .as_ref()
                .is_some_and(|properties| properties.as_json().contains(&Value::from(name).to_string()))
    };
    let candidates = Vec::from_iter(all.iter().filter(|it| has_own_address(it)));
    let mut named = candidates
        .iter()
        .copied()
        .filter(|it| names.iter().any(|name| !name.is_empty() && has_name(it, name)));
    match (named.next(), named.next()) {
        (Some(one), None) => Ok(one),
        _ if candidates.is_empty() => Err("no listed instance has an address of this machine".to_owned()),
        _ => Err(format!(
            "the address matches {}, but cloud-init's instance ID and the host name do not confirm one instance",
            Vec::from_iter(candidates.iter().map(|it| it.id.as_str())).join(", ")
        )),
    }
}

/// An address of the instance that this machine has, preferably a private one.
fn own_address(instance: &Description) -> Option<IpAddr> {
    let listed = Location::of(instance).addresses.into_iter().filter_map(|it| it.parse::<IpAddr>().ok());
    listed
        .filter(|it| !it.is_loopback() && seat::is_of_this_machine(*it))
        .min_by_key(|address| !matches!(address, IpAddr::V4(ipv4) if ipv4.is_private()))
}

/// The script that stands in for the stub. It begins at the first step each time, because the flavors have prepared the machine anew.
pub(crate) fn launcher(
    seat: &Seat<'_>,
    settings: BootService,
    script: String,
    instance: Option<&Description>,
    peers: &[String],
) -> Result<String, Failure> {
    let cannot = |why: String| Failure::new("cannot prepare this machine's boot steps").cause(why);
    if settings.agent {
        return Err(cannot(
            "BootService.Agent: no manager exists yet that could enroll this machine's agent".to_owned(),
        )
        .remedy("remove Agent from the manager group, and set it afterwards, which replaces the members"));
    }
    let mut data = BootData::new(&seat.group.template, settings, script)?;
    data.logical_id = seat.logical_id.map(ToString::to_string).unwrap_or_default();
    data.join_token = api::FIRST.to_owned();
    let own = data
        .logical_id
        .parse()
        .ok()
        .or_else(|| own_address(instance?))
        .or_else(|| address::towards(address::ELSEWHERE));
    let own =
        own.ok_or_else(|| cannot("the machine has neither a listed address nor a default route".to_owned()))?;
    let own = SocketAddr::new(own, seat::PORT).to_string();
    // The steps take this machine's address from the route to the first manager.
    let peers = seat.peers(peers, &own);
    let managers = Vec::from_iter([own.as_str()].into_iter().chain(peers.split(',').filter(|it| *it != own)));
    let id = Value::from(instance.map(|it| it.id.as_str()));
    let plugin = Value::from(seat.group.template.instance.plugin.to_string());
    let files = [
        ("managers", managers.join(" ")),
        ("caller", id.to_string()),
        ("seed.yaml", format!("instance: {id}\ninstance-plugin: {plugin}")),
        ("data", serde_json::to_string(&data).map_err(|it| cannot(it.to_string()))?),
    ];
    let files = files.map(|(name, text)| format!("printf '%s\\n' {} >{name}\n", shell_quote(&text))).concat();
    let program = std::env::current_exe().map_err(|it| cannot(it.to_string()))?;
    Ok(format!(
        "#!/bin/sh -e\numask 077\nd=${{INFRAKIT_BOOT_DIR:-{}}}\nmkdir -p \"$d\"\ncd \"$d\"\n\
         rm -f finished failed step-* report-*\n{files}ln -sf {} infrakit\numask 022\n\
         exec ./infrakit boot --seed --state-dir .\n",
        boot::STATE_DIR,
        shell_quote(&program.to_string_lossy())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_this_machine_only_if_its_address_and_a_name_match() {
        let all =
            [("west::i-1", "a"), ("i-2", "a"), ("i-3", "b"), ("far", "c")].map(|(id, name)| Description {
                id: id.into(),
                logical_id: None,
                tags: Tags::new(),
                properties: Some(model::Opaque::from_json(format!(r#"{{"Name":"{name}","Note":""}}"#))),
                state: None,
            });
        for (given, name, expected) in [
            (None, "i-1", Some("west::i-1")),
            (None, "b", Some("i-3")),
            (None, "a", None),
            (None, "c", None),
            (None, "", None),
            (Some("far"), "b", Some("far")),
            (Some("i-9"), "b", None),
        ] {
            let found = choose(&all, given, &[name.to_owned()], |it| it.id.as_str() != "far");
            assert_eq!(found.ok().map(|it| it.id.as_str()), expected, "{given:?} {name}");
        }
    }
}
