//! `infrakit cluster init --from-cluster`: inspects a running cluster, and describes it.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use blueprint::{ExistingMachine, SshLogin};
use spi::Setup;

use super::describe::{Description, Host};
use super::discovery::Entry;
use super::facts::{Facts, Node};
use super::{scripts, support};
use crate::access::connection::cannot_start;
use crate::access::home;
use crate::access::identities::read_public_file;
use crate::console;
use crate::failure::Failure;
use crate::spec::settings::options_in_environment;
use crate::wording::counted;

/// The flags of `infrakit cluster init`.
pub struct Options<'a> {
    pub name: &'a str,
    pub url: &'a str,
    pub provider: &'a str,
    /// The region in which AWS lists the machines.
    pub location: Option<&'a str>,
    /// The operator's public key. By default, one that the host accepts.
    pub ssh_key: Option<PathBuf>,
    /// Where the managers' private key for the hosts of `ssh` goes. The file names it without its directory.
    pub managers_key: &'a Path,
}

/// The base64 part of the first key in a file.
fn key_in(path: &Path) -> Option<String> {
    let key = read_public_file(path).ok()?.ok()?.into_iter().next()?.key;
    key.to_string().split_whitespace().nth(1).map(str::to_owned)
}

fn accepted_key(facts: &Facts) -> Result<PathBuf, Failure> {
    let files = std::fs::read_dir(home::in_home(".ssh")?).into_iter().flatten().flatten().map(|it| it.path());
    let is_accepted =
        |path: &PathBuf| key_in(path).is_some_and(|it| facts.get("authorized-keys").contains(&it));
    files
        .filter(|it| it.extension().is_some_and(|suffix| suffix == "pub"))
        .filter(is_accepted)
        .min()
        .ok_or_else(|| {
            Failure::usage("none of the public keys in ~/.ssh is in the host's authorized_keys")
                .remedy("pass the key that you log in with as --ssh-key")
        })
}

async fn existing_machines(
    options: &Options<'_>,
    key: &Path,
) -> Result<Option<Vec<ExistingMachine>>, Failure> {
    let blueprint = builtin::blueprint_of(options.provider).map_err(Failure::usage)?;
    if blueprint.features().hosts {
        return Ok(None);
    }
    let mut setup = Setup {
        name: options.provider.to_owned(),
        directory: PathBuf::new(),
        options: options_in_environment(options.provider),
    };
    setup.options.extend(options.location.map(|it| ("region".to_owned(), it.to_owned())));
    blueprint.sign_in(&setup).await?;
    let machines = blueprint.existing_machines(&key_in(key).unwrap_or_default(), &setup).await?;
    let unsupported = || {
        Failure::usage(format!("InfraKit adopts no machines of `{}`", options.provider))
            .remedy("use --provider ssh, which takes them as plain hosts")
    };
    machines.ok_or_else(unsupported).map(Some)
}

/// Private addresses repeat in the networks of one account, so the machine with the most addresses in common counts.
fn machine_of(
    node: &Node,
    facts: &Facts,
    entry: &Entry,
    all: &[ExistingMachine],
    peer: Option<&ExistingMachine>,
) -> Result<ExistingMachine, Failure> {
    let score = |machine: &ExistingMachine| {
        let is_own = |address: &&String| {
            facts.addresses().any(|it| it == *address) || peer.is_none() && **address == entry.login.address
        };
        (
            machine.addresses.iter().filter(is_own).count(),
            peer.is_some_and(|it| it.network == machine.network),
        )
    };
    let best = all.iter().map(score).max().filter(|(addresses, _)| *addresses > 0);
    match Vec::from_iter(all.iter().filter(|it| Some(score(it)) == best))[..] {
        [machine] => Ok(machine.clone()),
        ref found => Err(Failure::new(format!(
            "the provider lists {} with the addresses of the node `{}`",
            counted(found.len(), "machine"),
            node.name
        ))
        .remedy("check the credentials and --location, or use --provider ssh; nothing was changed")),
    }
}

/// The operator's own key stays off the hosts.
async fn generate_key(path: &Path) -> Result<(), Failure> {
    if path.exists() {
        return Ok(());
    }
    let mut keygen = tokio::process::Command::new("ssh-keygen");
    let output = keygen
        .args(["-q", "-t", "ed25519", "-N", "", "-C", "infrakit", "-f"])
        .arg(path)
        .stdin(Stdio::null())
        .output()
        .await
        .map_err(cannot_start)?;
    if !output.status.success() {
        return Err(Failure::new(format!("cannot write {}", path.display()))
            .cause(String::from_utf8_lossy(&output.stderr).trim()));
    }
    console::note(&format!(
        "wrote {}, the private key with which the managers will log in to the hosts; keep it out of version control",
        path.display()
    ));
    Ok(())
}

/// Returns the file's text, without `Backups`. `written_path` spells the path of the operator's key.
pub async fn run(
    options: &Options<'_>,
    written_path: impl Fn(&PathBuf) -> String,
) -> Result<String, Failure> {
    let entry = Entry::open(options.url).await?;
    support::check_cluster(&entry.login.address, &entry.facts)?;
    let key = options.ssh_key.clone().map_or_else(|| accepted_key(&entry.facts), Ok)?;
    let machines = existing_machines(options, &key).await?;
    if machines.is_some() && entry.login.port != 22 {
        return Err(
            Failure::usage("the machines of a cloud must have SSH on port 22").remedy("use --provider ssh")
        );
    }
    let nodes = entry.facts.nodes();
    let own = nodes.iter().find(|it| entry.facts.is_node(it, &entry.facts));
    let peer = machines
        .as_ref()
        .zip(own)
        .map(|(all, node)| machine_of(node, &entry.facts, &entry, all, None))
        .transpose()?;
    let inspect = async |mut node: Node| {
        let facts = entry.inspect(&node).await?;
        // The managers list the address from which a worker connects, and the worker knows the one that it advertises.
        if let Some(own) = facts.json("swarm")["NodeAddr"]
            .as_str()
            .filter(|it| facts.addresses().any(|address| address == *it))
        {
            own.clone_into(&mut node.address);
        }
        let machine =
            machines.as_ref().map(|all| machine_of(&node, &facts, &entry, all, peer.as_ref())).transpose()?;
        let login = match machine {
            Some(_) => SshLogin { host_key: Some(facts.host_key()), ..entry.login.clone() },
            None => entry.login_to(&node, &facts).await,
        };
        Ok(Host { node, facts, login, machine })
    };
    let hosts = scripts::on_each(nodes, inspect).await?;
    let all = || hosts.iter().map(|it| (&it.node, &it.facts));
    support::check_hosts(options.name, all())?;
    support::warnings(&entry.facts, all()).iter().for_each(|it| console::warn(it));
    if hosts.iter().any(|it| it.login.jump.is_some()) {
        console::warn(&format!(
            "some hosts are reached through {}, so nothing heals while that host is down",
            entry.login.address
        ));
    }
    if machines.is_none() {
        generate_key(options.managers_key).await?;
    }
    let managers_key = &format!("./{}", options.managers_key.file_name().unwrap_or_default().display());
    Ok(Description {
        name: options.name,
        plugin: options.provider,
        facts: &entry.facts,
        hosts: &hosts,
        ssh_key: &written_path(&key),
        managers_key,
    }
    .text())
}
