//! `infrakit cluster init`: writes a cluster's file.

use std::io::IsTerminal;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use blueprint::{Blueprint, Features};
use builtin::{GENERIC, blueprint_of};
use clap::{Args, ValueEnum};
use cluster_ops::adoption;
use cluster_ops::spec::declared::Declared;
use cluster_ops::spec::offers::Offers;
use cluster_ops::spec::settings::options_in_environment;
use model::draft::Yaml;
use model::objects::cluster::check_name;
use model::versions::VERSIONS;
use serde_json::{Value, json};
use spi::Setup;
use spi::http::{self, Trust};

use crate::commands::init::{check_target, example_properties, write_target};
use crate::global::Global;
use crate::report::Failure;

/// So many of the cheapest types in stock precede the usual ones, which rarely sell out.
const CHEAP_TYPES: usize = 2;
/// Enough for the error page of a proxy, so that its status is reported.
const MAX_LOOKUP_BYTES: usize = 64 << 10;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(crate) struct InitArgs {
    /// The file to write, or `-` for standard output
    file: PathBuf,
    /// Describe the running Swarm or kubeadm cluster that has this control-plane host, for `cluster adopt`
    #[arg(long, value_name = "ssh://USER@HOST", conflicts_with_all = ["flavor", "from"])]
    from_cluster: Option<String>,
    /// With --from-cluster on AWS: the region of the machines [default: that of your AWS configuration]
    #[arg(long, requires = "from_cluster")]
    location: Option<String>,
    /// The plugin that creates the machines [default with --from-cluster: ssh]
    #[arg(long, required_unless_present = "from_cluster", value_parser = Vec::from_iter(builtin::BLUEPRINTS.iter().map(|it| it.0).chain(GENERIC)))]
    provider: Option<String>,
    /// The orchestrator
    #[arg(long, value_enum, default_value_t = Flavor::Kubernetes)]
    flavor: Flavor,
    /// The cluster's name [default: the name of FILE without its suffix]
    #[arg(long)]
    name: Option<String>,
    /// The address ranges that may reach the APIs, and SSH behind a provider's firewall (comma-separated) [default: your public address]
    #[arg(long, value_name = "RANGE", value_delimiter = ',')]
    from: Vec<String>,
    /// Without --from: the service that returns your public IPv4 address
    #[arg(long, value_name = "URL", default_value = "https://checkip.amazonaws.com")]
    address_service: String,
    /// Your public SSH key [default: the first of id_ed25519.pub, id_ecdsa.pub and id_rsa.pub in ~/.ssh]
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// A bucket for backups, such as s3://BUCKET/prod, or `none` [default: ask on a terminal; else only the control-plane machines keep backups]
    #[arg(long, value_name = "URL")]
    backups: Option<String>,
    /// The URL of the bucket's service, unless that is AWS
    #[arg(long, value_name = "URL", requires = "backups")]
    backups_endpoint: Option<String>,
    /// The bucket's region [default: us-east-1]
    #[arg(long, value_name = "REGION", requires = "backups")]
    backups_region: Option<String>,
    /// Overwrite the file if it exists
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Flavor {
    Kubernetes,
    Swarm,
}

pub(super) async fn run(mut args: InitArgs, global: &Global) -> Result<(), Failure> {
    let stem = args.file.file_stem().and_then(|it| it.to_str()).filter(|it| *it != "-");
    let name = args.name.as_deref().or(stem).unwrap_or("prod").to_owned();
    let invalid = |remedy| {
        Failure::usage(format!("`{name}` is not a valid name for a cluster"))
            .remedy(format!("pass --name; {remedy}"))
    };
    check_name(&name).map_err(invalid)?;
    check_target(&args.file, args.force)?;
    let provider = args.provider.clone().unwrap_or_else(|| "ssh".to_owned());
    if let Some(url) = args.from_cluster.clone() {
        return from_cluster(args, &name, &url, &provider, global).await;
    }
    let blueprint = blueprint_of(&provider).map_err(Failure::usage)?;
    let has = blueprint.features();
    if has.limits_sources() && args.from.is_empty() {
        match own_address(&args.address_service).await {
            Ok(address) => args.from.push(format!("{address}/32")),
            Err(failure) if has.requires_sources() => return Err(failure),
            Err(failure) => crate::report::warn(&format!(
                "{}, so the file has no Access.From, and the APIs are reached through SSH",
                failure.what
            )),
        }
    } else if !has.limits_sources() && !args.from.is_empty() {
        return Err(Failure::usage(format!(
            "--from: InfraKit creates no firewall on `{provider}`; omit --from"
        )));
    }
    offer_bucket(&mut args);
    let text = text(&name, &provider, &args, has, &types_in_stock(&provider, blueprint).await);
    write(&args, &text, "create", global)
}

async fn from_cluster(
    mut args: InitArgs,
    name: &str,
    url: &str,
    provider: &str,
    global: &Global,
) -> Result<(), Failure> {
    let managers_key = &args.file.with_file_name(format!("{name}.key"));
    let ssh_key = args.ssh_key.clone();
    let options = adoption::init::Options {
        name,
        url,
        provider,
        location: args.location.as_deref(),
        ssh_key,
        managers_key,
    };
    let text = Box::pin(adoption::init::run(&options, |it| key_path(Some(it)))).await?;
    offer_bucket(&mut args);
    write(&args, &format!("{text}  {}\n", backups_line(&args)), "adopt", global)
}

/// `next` is the command that takes the file.
fn write(args: &InitArgs, text: &str, next: &str, global: &Global) -> Result<(), Failure> {
    Declared::in_texts(&[(args.file.display().to_string(), text.into())], Yaml::Unsaid)?;
    let file = crate::report::argument(args.file.display());
    write_target(&args.file, text, &format!("review it, and run `infrakit cluster {next} {file}`"), global)
}

/// The cheapest suitable types, if there is a credential to ask the provider with.
async fn types_in_stock(plugin: &str, blueprint: &dyn Blueprint) -> Vec<String> {
    let setup =
        Setup { name: plugin.to_owned(), directory: PathBuf::new(), options: options_in_environment(plugin) };
    if !setup.options.contains_key("token") {
        return Vec::new();
    }
    let (_, example) = example_properties(plugin);
    let location = blueprint.features().location.or(example["region"].as_str()).unwrap_or_default();
    let offers = Offers::fetch(blueprint, location, &setup).await.unwrap_or_else(|why| {
        crate::report::warn(&format!("cannot ask `{plugin}` which types are in stock: {why}"));
        Offers(Vec::new())
    });
    offers.suitable("amd64").into_iter().take(CHEAP_TYPES).map(|it| it.name.clone()).collect()
}

/// `None` for an empty answer.
#[expect(clippy::print_stderr, reason = "a prompt is no log line")]
fn ask(question: &str) -> Option<String> {
    eprint!("{question}: ");
    let answer = std::io::stdin().lines().next()?.ok()?;
    Some(answer.trim().to_owned()).filter(|it| !it.is_empty())
}

fn offer_bucket(args: &mut InitArgs) {
    if args.backups.is_some() || !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return;
    }
    crate::report::note("without a bucket, the cluster's backups are lost with its control-plane machines");
    args.backups = ask("Bucket for backups, such as s3://BUCKET/prod (Enter to skip)");
    if args.backups.as_ref().is_some_and(|it| it.starts_with("s3://")) {
        args.backups_endpoint = ask("URL of its service (Enter for AWS)");
        args.backups_region = ask("Its region (Enter for us-east-1)");
    }
}

fn backups_line(args: &InitArgs) -> String {
    let fields =
        [("To", &args.backups), ("Endpoint", &args.backups_endpoint), ("Region", &args.backups_region)];
    let given = fields.into_iter().filter_map(|(name, it)| Some(format!("{name}: {}", scalar(it.as_ref()?))));
    match args.backups.as_deref() {
        None => r#"# Backups: {To: "s3://BUCKET/prod"}    # without it, only the control-plane machines keep backups"#.to_owned(),
        Some("none") => "Backups: none".to_owned(),
        Some(_) => format!("Backups: {{{}}}", Vec::from_iter(given).join(", ")),
    }
}

async fn own_address(url: &str) -> Result<Ipv4Addr, Failure> {
    let reply = http::get(url, Trust::System, MAX_LOOKUP_BYTES, LOOKUP_TIMEOUT).await;
    let address = reply.and_then(|it| {
        let no_address = |_| format!("the response, with status {}, is not an IPv4 address", it.status);
        String::from_utf8_lossy(&it.body).trim().parse().map_err(no_address)
    });
    address.map_err(|why| {
        Failure::new(format!("cannot get your public address from {url}"))
            .cause(why)
            .remedy("pass it with --from, as in --from 203.0.113.7")
    })
}

/// With quotes only where YAML may need them.
fn scalar(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_ascii_alphanumeric() || "-_./~".contains(it))
        && !["y", "n", "yes", "no", "on", "off", "true", "false", "null"].contains(&text);
    if is_plain { text.to_owned() } else { Value::from(text).to_string() }
}

fn key_path(given: Option<&PathBuf>) -> String {
    let home = std::env::home_dir().unwrap_or_default();
    let usual = ["ed25519", "ecdsa", "rsa"].map(|it| home.join(format!(".ssh/id_{it}.pub")));
    let path = given.or(usual.iter().find(|it| it.exists())).unwrap_or(&usual[0]);
    let path = path
        .strip_prefix("~")
        .map_or_else(|_| std::path::absolute(path).unwrap_or_default(), |it| home.join(it));
    path.strip_prefix(&home).map_or_else(|_| path.display().to_string(), |it| format!("~/{}", it.display()))
}

fn text(name: &str, plugin: &str, args: &InitArgs, has: Features, in_stock: &[String]) -> String {
    let orchestrator = match args.flavor {
        Flavor::Kubernetes => format!("Kubernetes: {{Version: \"{}\"}}", VERSIONS.newest().name),
        Flavor::Swarm => "Swarm: {}".to_owned(),
    };
    let field =
        |name: &str, example: Option<&str>| example.map(|it| format!(", {name}: {it}")).unwrap_or_default();
    let provider = if has.hosts {
        let host = |n| {
            format!(
                "\n      - {{name: node{n}, address: 192.0.2.{n}, user: root, host_key: ssh-ed25519 REPLACE}}"
            )
        };
        let key =
            "Files: {key-file: ./deploy_key}    # a private key for the hosts; the control plane gets a copy";
        format!("\n    Plugin: {plugin}\n    {key}\n    Hosts:{}", String::from_iter((1..=5).map(host)))
    } else if has.network {
        format!(" {{Plugin: {plugin}{}}}", field("Location", has.location))
    } else {
        let (options, mut properties) = example_properties(plugin);
        // These starters have machines that kubeadm refuses.
        let larger = match plugin {
            "digitalocean" => json!({"size": in_stock.first().map_or("s-2vcpu-4gb", String::as_str)}),
            "ionos" => json!({"Cores": 2}),
            "sakuracloud" => json!({"Core": 2, "Memory": 4}),
            _ => Value::Null,
        };
        if larger.is_object() {
            json_patch::merge(&mut properties, &larger);
        }
        let options = if options.is_empty() {
            String::new()
        } else {
            format!("\n    Options: {}", Value::Object(options))
        };
        let hint = format!("# Examples; see `infrakit explain {plugin}`. Kubernetes needs 2 CPUs and 2 GB.");
        let hint = match has.needs_host_firewall() {
            true => {
                hint + "\n    # The machines need private addresses, or `Network` with the range of their addresses."
            }
            false => hint,
        };
        format!("\n    Plugin: {plugin}{options}\n    {hint}\n    Properties: {properties}")
    };
    let from = format!("[{}]", Vec::from_iter(args.from.iter().map(|it| scalar(it))).join(", "));
    let from = field("From", (!args.from.is_empty()).then_some(&from));
    let usual = has.machine_types.iter().copied().filter(|it| !in_stock.iter().any(|cheap| cheap == it));
    let types = Vec::from_iter(in_stock.iter().map(String::as_str).chain(usual).map(scalar)).join(", ");
    let machine = field("Type", (!has.machine_types.is_empty()).then_some(&format!("[{types}]")));
    let name = scalar(name);
    let key = scalar(&key_path(args.ssh_key.as_ref()));
    let backups = backups_line(args);
    format!(
        "# `infrakit explain cluster` describes the fields.
kind: cluster
metadata: {{name: {name}}}
properties:
  {orchestrator}
  Provider:{provider}
  ControlPlane: {{Size: 3{machine}}}
  Workers:
    general: {{Size: 2{machine}}}
  Access: {{SSHKey: {key}{from}}}
  Maintenance: {{Windows: [Sun 03:00-06:00]}}    # in UTC; for security updates and reboots
  {backups}
"
    )
}
