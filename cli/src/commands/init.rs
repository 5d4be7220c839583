//! `infrakit init`: writes a commented starter spec.

mod kinds;
mod provider;

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use model::GroupId;
use serde_json::{Map, Value};

use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};
use kinds::StarterKind;
use provider::Provider;

/// The newest Debian 13 of Debian's own account.
const DEBIAN_AMI: &str = "resolve:newest:136693071363/debian-13-amd64-*";

#[derive(Args)]
pub(crate) struct InitArgs {
    /// The file to write, or `-` for standard output [default: NAME.yaml for a group, otherwise NAME-KIND.yaml]
    file: Option<PathBuf>,
    /// The kind of object; for a cluster, use `infrakit cluster init`
    #[arg(long, value_enum, ignore_case = true, default_value_t = StarterKind::Group)]
    kind: StarterKind,
    /// The instance plugin that creates a group's members [default: docker]
    #[arg(long, value_enum)]
    provider: Option<Provider>,
    /// The flavor plugin that configures a group's members and checks their health [default: vanilla]
    #[arg(long, value_enum)]
    flavor: Option<Flavor>,
    /// The name of the object, and of the group that it refers to [default: the name of FILE without -KIND and its suffix, or web]
    #[arg(long)]
    name: Option<String>,
    /// The image that a group's members boot from [default: an example for the provider]
    #[arg(long)]
    image: Option<String>,
    /// Overwrite the file if it exists
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Flavor {
    /// A boot script and a health check
    Vanilla,
    /// Workers that join an existing Docker Swarm; with aws, a whole Swarm for `infrakit bootstrap`
    Swarm,
    /// A ZooKeeper ensemble
    Zookeeper,
    /// A whole Kubernetes cluster for `infrakit bootstrap`, with docker or aws
    Kubernetes,
}

pub(crate) fn run(args: InitArgs, global: &Global) -> Result<u8, Failure> {
    let (kind, is_group) = (args.kind.name(), args.kind == StarterKind::Group);
    // An object is usually named after its group, whose file is NAME.yaml.
    let ending = if is_group { String::new() } else { format!("-{kind}") };
    let stem = args.file.as_ref().and_then(|it| it.file_stem()?.to_str());
    let stem = stem.map(|it| it.strip_suffix(ending.as_str()).unwrap_or(it));
    let stem = stem.filter(|it| GroupId::check(it).is_ok() && (is_group || *it != kind.as_str()));
    let name = args.name.as_deref().or(stem).unwrap_or("web");
    GroupId::check(name).map_err(|why| Failure::usage(format!("--name: {why}")))?;
    let file = args.file.clone().unwrap_or_else(|| format!("{name}{ending}.yaml").into());
    if file.extension().is_some_and(|it| it == "json") {
        return Err(Failure::usage(
            "cannot write the example spec as JSON, because the spec contains comments",
        )
        .remedy("use a file name that ends in .yaml"));
    }
    let group_flag = args.provider.map(|_| "--provider").or(args.flavor.map(|_| "--flavor"));
    let group_flag = group_flag.or(args.image.as_ref().map(|_| "--image"));
    let text = match (args.kind.starter(name)?, group_flag) {
        (Some(_), Some(flag)) => {
            return Err(Failure::usage(format!("{flag} applies only to a group, not to --kind {kind}"))
                .remedy(format!("omit {flag}; the comments in the written file say what to change")));
        }
        (Some(text), None) => text,
        (None, _) => {
            let provider = args.provider.unwrap_or(Provider::Docker);
            spec(name, provider, args.flavor.unwrap_or(Flavor::Vanilla), args.image.as_deref())?
        }
    };
    check_target(&file, args.force)?;
    write_target(&file, &text, "its first lines show how to run it", global).map(|()| 0)
}

pub(super) fn check_target(file: &Path, force: bool) -> Result<(), Failure> {
    if force || file == Path::new("-") || file.symlink_metadata().is_err() {
        return Ok(());
    }
    Err(Failure::new(format!("{} already exists", file.display()))
        .remedy("choose another file, or pass --force to overwrite it")
        .exit(report::REFUSED))
}

pub(super) fn write_target(file: &Path, text: &str, next: &str, global: &Global) -> Result<(), Failure> {
    if file == Path::new("-") {
        return output::raw(text.as_bytes());
    }
    std::fs::write(file, text)
        .map_err(|error| Failure::new(format!("cannot write {}", file.display())).cause(error.to_string()))?;
    output::done(global.output, &format!("wrote {}; {next}", file.display()))
}

/// The options and the instance properties in the starter of a plugin.
pub(super) fn example_properties(plugin: &str) -> (Map<String, Value>, Value) {
    let (section, image, start) = Provider::from_str(plugin, false).map(Provider::parts).unwrap_or_default();
    let section = section.replace("IMAGE", &Value::from(image).to_string());
    let json = model::draft::to_json("", section.as_bytes(), model::draft::Yaml::V1_2).map(|it| it.json);
    let section: Value = serde_json::from_str(&json.unwrap_or_default()).unwrap_or_default();
    let options = start.split(' ').filter_map(|it| it.split_once('='));
    (
        options.map(|(key, value)| (key.to_owned(), value.into())).collect(),
        section["Instance"]["Properties"].clone(),
    )
}

fn spec(name: &str, provider: Provider, flavor: Flavor, image: Option<&str>) -> Result<String, Failure> {
    let one_group = |section, plugin| Ok(starter(name, provider, flavor, (section, plugin), image));
    let (text, example) = match (provider, flavor) {
        (Provider::Aws, Flavor::Swarm) => {
            (from_example(include_str!("../../../deploy/examples/aws-swarm.yaml")), DEBIAN_AMI)
        }
        (Provider::Aws, Flavor::Kubernetes) => {
            (from_example(include_str!("../../../deploy/examples/aws-kubernetes.yaml")), DEBIAN_AMI)
        }
        (Provider::Docker, Flavor::Kubernetes) => {
            (include_str!("init/docker-kubernetes.yaml").to_owned(), "infrakit-kubernetes-demo:1.34.3")
        }
        (_, Flavor::Kubernetes | Flavor::Zookeeper) if provider.refuses_addresses() => {
            return Err(Failure::usage(
                "the example spec for this flavor needs fixed IP addresses, which this provider's plugin cannot assign",
            )
            .remedy("use a provider that can, such as aws, google or openstack"));
        }
        (_, Flavor::Kubernetes) if provider.takes_boot_data() => {
            return Err(Failure::usage("there is no example Kubernetes spec for this provider")
                .remedy("run `infrakit cluster init`, which supports more providers"));
        }
        (_, Flavor::Vanilla) if !provider.takes_boot_data() => {
            return one_group(include_str!("init/vanilla-plain.yaml"), "vanilla");
        }
        (Provider::Docker, Flavor::Vanilla) if image.is_none() => {
            return one_group(include_str!("init/vanilla-http.yaml"), "vanilla");
        }
        (_, Flavor::Vanilla) => return one_group(include_str!("init/vanilla.yaml"), "vanilla"),
        // A container has no user data, and its boot script is a file on its own disk.
        (Provider::Docker, Flavor::Swarm) => return one_group(include_str!("init/swarm.yaml"), "swarm"),
        (_, Flavor::Swarm) if provider.takes_boot_data() => {
            return one_group(
                concat!(include_str!("init/swarm.yaml"), include_str!("init/boot-service.yaml")),
                "swarm",
            );
        }
        (_, Flavor::Zookeeper) if provider.takes_boot_data() => {
            return one_group(include_str!("init/zookeeper.yaml"), "zookeeper");
        }
        _ => {
            return Err(Failure::usage(
                "this flavor needs boot data (user data), which this provider cannot pass to a machine",
            )
            .remedy("use --flavor vanilla, or --provider redfish or maas"));
        }
    };
    // A valid group name needs no quoting in YAML or in a shell, but the name of a Kubernetes cluster is more restricted.
    let cluster: String = name.to_ascii_lowercase().replace(['.', '_'], "-").chars().take(32).collect();
    let fill = |part: &str| {
        part.replace("CLUSTER", cluster.trim_end_matches('-')).replace("=NAME", &format!("={name}"))
    };
    let parts: Vec<String> = text.split("IMAGE").map(fill).collect();
    Ok(parts.join(&Value::from(image.unwrap_or(example)).to_string()))
}

/// An example of the manual, with the words that a starter fills in.
fn from_example(example: &str) -> String {
    example
        .replace("ami-REPLACE", "IMAGE")
        .replace("infrakit.cluster=prod", "infrakit.cluster=NAME")
        .replace("KubeClusterID: prod", r#"KubeClusterID: "CLUSTER""#)
}

/// One group, with this `Flavor` section for this plugin.
fn starter(
    name: &str,
    provider: Provider,
    flavor: Flavor,
    (flavor_section, flavor_plugin): (&str, &str),
    image: Option<&str>,
) -> String {
    let (instance, example, plugin) = provider.parts();
    let is_docker = provider == Provider::Docker;
    let (instance, example) = match flavor {
        Flavor::Swarm if is_docker => (include_str!("init/docker-machine.yaml"), "docker:dind"),
        Flavor::Zookeeper if is_docker => (include_str!("init/docker-zookeeper.yaml"), "debian:12"),
        _ => (instance, example),
    };
    let (allocation, updating) = match flavor {
        Flavor::Zookeeper => (
            "    # One member for each address. The addresses must be free in the members' network.\n    \
             LogicalIDs: [172.29.0.11, 172.29.0.12, 172.29.0.13]\n",
            "    MaxUnavailable: 1 # replace one member at a time\n",
        ),
        _ if provider.hardware_deadline().is_some() => (
            "    Size: 3\n",
            "    MaxSurge: 0 # 1 creates the new member first, which needs a spare machine\n    MaxUnavailable: 1\n",
        ),
        _ => (
            "    Size: 3\n",
            "    MaxSurge: 1 # create a new member before an old one is destroyed\n    MaxUnavailable: 0\n",
        ),
    };
    let deadline = |field: &str| {
        let line = |time| format!("    {field}: {time} # a physical machine is slow to become ready\n");
        provider.hardware_deadline().map(line).unwrap_or_default()
    };
    let (healthy_deadline, boot_deadline) = (deadline("HealthyDeadline"), deadline("BootDeadline"));
    let start = match provider {
        Provider::Redfish => {
            "    Start: true # boot a member again if it is off, or has rebooted without its boot data\n"
        }
        _ => "",
    };
    let flavor_section = flavor_section.replace("TIMING", provider.boot_script_timing());
    let options = plugin.split_once(' ').map(|(_, options)| format!(" {options}")).unwrap_or_default();
    let kind = plugin.split(' ').next().unwrap_or_default();
    let instance = instance.replace("IMAGE", &Value::from(image.unwrap_or(example)).to_string());
    format!(
        "# Try it on a throwaway cluster:  infrakit dev FILE{options}
# Or, on your cluster, start the plugins on each manager's machine and apply it:
#   infrakit plugin start {kind} {flavor_plugin}{options}
#   infrakit apply --wait FILE
# `infrakit explain Updating.MaxSurge` describes a field, and `infrakit validate FILE` checks this file.
kind: group
metadata:
  name: \"{name}\"
properties:
  Allocation:
{allocation}{instance}{flavor_section}  # How members are replaced when Instance or Flavor changes.
  Updating:
{updating}{healthy_deadline}    OnFailure: Pause # or Rollback
  # How members that stay unhealthy are repaired.
  Healing:
    UnhealthyFor: 5m
{boot_deadline}{start}"
    )
}

#[cfg(all(test, feature = "default"))]
mod tests {
    use super::*;

    #[test]
    fn every_starter_is_valid_and_has_no_warning() {
        for (provider, flavor) in Provider::value_variants()
            .iter()
            .flat_map(|p| Flavor::value_variants().iter().map(move |f| (p, f)))
        {
            let text = spec("007", *provider, *flavor, None);
            let has_starter = match flavor {
                Flavor::Vanilla => true,
                Flavor::Kubernetes => matches!(provider, Provider::Docker | Provider::Aws),
                Flavor::Swarm => provider.takes_boot_data(),
                Flavor::Zookeeper => provider.takes_boot_data() && !provider.refuses_addresses(),
            };
            assert_eq!(text.is_ok(), has_starter);
            let Ok(text) = text.map(|it| it.replace("REPLACE", "0abc")) else { continue };
            let draft = model::draft::read("x.yaml", text.as_bytes(), model::draft::Yaml::Unsaid);
            let draft = draft.unwrap_or_else(|problems| panic!("{problems}\n{text}"));
            assert!(draft.warnings.list.is_empty(), "{}\n{text}", draft.warnings);
            for (spec, parts) in draft.specs.iter().zip(&draft.parts) {
                let flavor =
                    format!("{} {}", spec.template.flavor.plugin, spec.template.flavor.properties.as_json());
                let has_keys = flavor.contains("swarm/") || flavor.contains("kubernetes/");
                let has_user_data = *provider != Provider::Docker && !flavor.contains("BootService");
                assert!(!(has_keys && has_user_data), "the user data has lasting keys:\n{text}");
                let found = cluster_ops::spec::lint::group(spec, "x.yaml", parts);
                assert_eq!([found.errors, found.warnings].concat(), [""; 0], "{text}");
            }
        }
    }
}
