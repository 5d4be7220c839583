//! `infrakit cluster release`: removes InfraKit from a cluster, which keeps running. Every step can be repeated.

use std::collections::BTreeSet;

use api::proto as pb;
use blueprint::{CONTROL_PLANE, KUBERNETES_PORT};
use model::Description;
use model::tags::{self, Tags};
use serde_json::Value;

use super::scripts::{self, on_each};
use crate::access::docker;
use crate::access::home::{self, Record};
use crate::access::kubeconfig::Kubeconfigs;
use crate::access::ssh::Remote;
use crate::console::{self, confirm};
use crate::exit;
use crate::failure::Failure;
use crate::login::endpoint::host_and_port;
use crate::login::session::{self, Session};
use crate::managers::members;
use crate::managers::requests::request_id;
use crate::provider::account::Account;
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;
use crate::wording::counted;

const FUNCTIONS: &str = include_str!("release.sh");

/// What stays on the machines, by the word with which `probe` reports it.
const REMAINDERS: [(&str, &str); 4] = [
    (
        "firewall",
        "The firewall stays. Add a new node's address to /var/lib/infrakit-boot/firewall.nft on each node, and restart infrakit-firewall.",
    ),
    (
        "mesh",
        "The mesh stays, with its peers in /etc/wireguard/ikmesh.conf. A new node has to be added there on each node.",
    ),
    (
        "proxy",
        "Each node's API proxy stays, with the addresses in /etc/kubernetes/infrakit/haproxy.cfg. kube-proxy and new nodes use ControlPlane.Address, or else one control-plane machine.",
    ),
    (
        "hardened",
        "A kubelet's serving certificate needs `kubectl certificate approve`, when its node joins and once a year. Pass `--patches /etc/kubernetes/infrakit/patches` to `kubeadm upgrade`.",
    ),
];

/// The flags of `infrakit cluster release`.
pub struct Options {
    pub dry_run: bool,
    pub yes: bool,
}

/// A machine that answers.
struct Machine {
    description: Description,
    remote: Remote,
    /// The output of `probe`.
    facts: BTreeSet<String>,
}

impl Machine {
    fn is(&self, fact: &str) -> bool {
        self.facts.contains(fact)
    }
}

async fn call(file: &ClusterFile, remote: &Remote, commands: &str) -> Result<String, Failure> {
    let is_host = if file.blueprint.features().hosts { "yes" } else { "" };
    let variables = [("is_host", is_host), ("address", file.cluster.address.as_deref().unwrap_or_default())];
    scripts::run(remote, &file.name, &variables, &format!("{FUNCTIONS}\n{commands}")).await
}

pub async fn run(file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let name = &file.name;
    let _lock = home::lock(name)?;
    let mut record = Record::load(name)?;
    // The plugin `ssh` stops working in the middle of a release, so its hosts are asked directly.
    let account = if file.blueprint.features().hosts { None } else { Some(Account::open(&file).await?) };
    let candidates = match &account {
        None => file
            .declared_hosts("")
            .into_iter()
            .map(|(host, pool)| (host, pool.is_empty() || pool == CONTROL_PLANE))
            .collect(),
        Some(account) => {
            let assets = account.machines().await?;
            session::check_account(&file, &record, &assets).await?;
            Vec::from_iter(
                assets.into_iter().map(|it| (it.instance.clone(), it.name() == file.control_plane())),
            )
        }
    };
    let machines = probe(&file, &candidates).await?;
    let members = Vec::from_iter(machines.iter().filter(|it| it.is("member")));
    let is_tagged = |machine: &Description| {
        account.is_none() || machine.tags.get(tags::ORIGIN).is_some_and(|it| it == tags::RELEASED)
    };
    if !machines.iter().any(|it| it.is("member") || it.is("traces"))
        && candidates.iter().all(|(it, _)| is_tagged(it))
    {
        if !options.dry_run {
            session::forget(name, &mut record)?;
        }
        return Ok(format!("no machine of cluster `{name}` has InfraKit"));
    }
    let session = open_session(&file, &members).await?;
    let groups = match &session {
        Some(session) => active_groups(session).await?,
        None => Vec::new(),
    };
    let plan = plan(&file, &members);
    if options.dry_run {
        return Ok(plan);
    }
    plan.lines().for_each(console::note);
    confirm(options.yes, &format!("This removes InfraKit from cluster `{name}`"), name).await?;

    let mut steps = console::steps();
    steps.waits("stopping the managers and the agents", "");
    // The remaining managers would take a machine whose manager has stopped for broken.
    for (session, group) in session.iter().flat_map(|it| groups.iter().map(move |group| (it, group))) {
        let request =
            pb::SwitchRequest { request_id: request_id(), name: format!("group/{group}"), on: true };
        session.client.call(async |it| it.objects().set_paused(request.clone()).await).await?;
    }
    drop(session);
    let rest = async {
        on_each(&members, async |it| call(&file, &it.remote, "stop_services").await).await?;
        steps.done("stopped the managers and the agents");
        steps.waits("removing InfraKit's objects from the cluster", "");
        let command = leave_orchestrator(&file, &members, &record).await?;
        steps.done("removed InfraKit's objects from the cluster");
        steps.waits("removing InfraKit from the machines", "");
        let remove = async |it: &Machine| {
            call(
                &file,
                &it.remote,
                if it.is("member") { "remove_programs\nremove_traces" } else { "remove_traces" },
            )
            .await
        };
        on_each(&machines, remove).await?;
        steps.done(&format!("removed InfraKit from {}", counted(members.len(), "machine")));
        if let Some(account) = &account {
            let released = Tags::from([(tags::ORIGIN.to_owned(), tags::RELEASED.to_owned())]);
            on_each(&candidates, async |(it, _)| account.label(&it.id, &released).await).await?;
        }
        session::forget(name, &mut record).map(|()| command)
    };
    let command = rest.await.map_err(|it: Failure| {
        it.remedy("the cluster keeps running; correct the cause, and run this command again")
    })?;
    let hint = command.map(|it| format!("; try:\n  {it}")).unwrap_or_default();
    Ok(format!("released cluster `{name}`, which runs without InfraKit{hint}"))
}

/// `candidates` says of each machine whether it may have a manager. A minority of those cannot act when it returns.
async fn probe(file: &ClusterFile, candidates: &[(Description, bool)]) -> Result<Vec<Machine>, Failure> {
    let logins = file.logins();
    let control_plane =
        Vec::from_iter(candidates.iter().filter(|(_, may_lead)| *may_lead).map(|(it, _)| it.clone()));
    let jump_host = logins.first_reachable(&control_plane).await.ok();
    let ask = async |(description, may_lead): &(Description, bool)| {
        let answer = async {
            let remote = logins.remote(description, jump_host.filter(|_| !may_lead))?;
            let facts = call(file, &remote, "probe").await?.lines().map(str::to_owned).collect();
            Ok::<_, Failure>(Machine { description: description.clone(), remote, facts })
        };
        Ok(answer.await.map_err(|it| (*may_lead, format!("{}: {}", it.what, it.cause))))
    };
    let answers = on_each(candidates, ask).await?;
    let silent = Vec::from_iter(answers.iter().filter_map(|it| it.as_ref().err()));
    let reasons = Vec::from_iter(silent.iter().map(|(_, why)| why.as_str())).join("\n");
    if silent.iter().filter(|(may_lead, _)| *may_lead).count()
        > file.cluster.control_plane.size.min() as usize / 2
    {
        return Err(Failure::new("too many machines do not answer, and their managers might keep running")
            .cause(reasons)
            .remedy("repair them, or remove them from the file or at the provider; nothing was changed")
            .exit(exit::UNREACHABLE));
    }
    if !silent.is_empty() {
        console::warn(&format!(
            "these machines keep InfraKit's files until you run this command again:\n{reasons}"
        ));
    }
    Ok(answers.into_iter().flatten().filter(|it| !it.is("foreign")).collect())
}

/// `None` if an earlier run has stopped so many managers that the others cannot act.
async fn open_session(file: &ClusterFile, members: &[&Machine]) -> Result<Option<Session>, Failure> {
    let running =
        Vec::from_iter(members.iter().filter(|it| it.is("manager")).map(|it| it.description.clone()));
    // The file may be out of date, and a minority of its managers may have a quorum with hosts that it lacks.
    if running.len() <= file.cluster.control_plane.size.min() as usize / 2 {
        let Some(machine) = members.iter().find(|it| it.is("manager")) else { return Ok(None) };
        if call(file, &machine.remote, "has_leader || echo none").await? == "none" {
            return Ok(None);
        }
    }
    let session = Session::open(file, &running).await?;
    // An interrupted adoption has stored no cluster.
    if members::cluster_name(&session.client).await?.is_some() {
        let is_declared =
            |host: &&Value| file.cluster.provider.hosts.iter().any(|it| it["name"] == host["name"]);
        let (applied, _) = stored(&session.client, &file.name).await?;
        if let Some(host) = applied.cluster.provider.hosts.iter().find(|it| !is_declared(it)) {
            return Err(file.invalid(format!(
                "Provider.Hosts lacks the cluster's host {}, which would keep InfraKit",
                host["name"]
            )));
        }
    }
    Ok(Some(session))
}

/// The groups that may still act. Fails if one of them is changing, because a node might stay drained or half joined.
async fn active_groups(session: &Session) -> Result<Vec<String>, Failure> {
    let mut groups = session.client.status().await?.groups;
    groups.retain(|it| !["Paused", "Observed"].contains(&it.state.as_str()) && !members::is_owned(it));
    match groups
        .iter()
        .find(|it| it.state == "RollingOut" || it.running != it.desired && it.state != "Stalled")
    {
        None => Ok(groups.into_iter().map(|it| it.id).collect()),
        Some(group) => Err(Failure::new(format!("group `{}` is changing: {}", group.id, group.summary))
            .remedy(format!(
                "wait for it, or stop it as it is with `infrakit pause {}`; nothing was changed",
                group.id
            ))
            .exit(exit::CONFLICT)),
    }
}

fn plan(file: &ClusterFile, members: &[&Machine]) -> String {
    let row = |it: &&Machine| {
        let services = if it.is("control-plane") { "manager, agent" } else { "agent" };
        vec![
            it.description.id.as_str().trim_end_matches('@').to_owned(),
            it.remote.login.address.clone(),
            services.to_owned(),
        ]
    };
    let mut ends = vec![
        "healing, rollouts, autoscaling and maintenance",
        "notifications, the dashboard and every InfraKit login",
    ];
    ends.extend(
        file.cluster
            .backups
            .as_ref()
            .map(|_| "backups; those on the machines are deleted, and those in Backups.To stay"),
    );
    if file.cluster.is_kubernetes() {
        ends.push("the renewal of certificates; run `kubeadm certs renew all` or an upgrade once a year");
        ends.push("the updates of add-ons, and everyone's kubeconfig from InfraKit; yours gets the cluster's own admin certificate");
    }
    let mut stays = vec![
        "The machines stay, with their workloads, labels, SSH logins and package holds, and so does everything at the provider. No container is restarted.",
    ];
    stays.extend(
        REMAINDERS.iter().filter(|(fact, _)| members.iter().any(|it| it.is(fact))).map(|(_, text)| text),
    );
    format!(
        "{}\n\nThese stop working:\n{}\n{}",
        console::table(&["MACHINE", "ADDRESS", "REMOVES"], members.iter().map(row)),
        String::from_iter(ends.iter().map(|it| format!("  * {it}\n"))),
        stays.join("\n")
    )
}

/// Uses the first control-plane machine that works. Returns a command that uses the new credentials.
async fn leave_orchestrator(
    file: &ClusterFile,
    members: &[&Machine],
    record: &Record,
) -> Result<Option<String>, Failure> {
    let mut result = Ok(None);
    for machine in members.iter().filter(|it| it.is("control-plane")) {
        result = leave_through(file, machine, record).await;
        if result.is_ok() {
            break;
        }
    }
    result
}

/// This machine gets its own credentials before InfraKit's stop working. An interrupted run may have saved them.
async fn leave_through(
    file: &ClusterFile,
    machine: &Machine,
    record: &Record,
) -> Result<Option<String>, Failure> {
    let is_new = record.context.is_none();
    if !file.cluster.is_kubernetes() {
        call(file, &machine.remote, "leave_swarm").await?;
        let context = docker::detach(file.logins(), &machine.description, is_new).await?;
        return Ok(context.map(|it| format!("docker --context {it} node ls")));
    }
    let admin: Value = serde_json::from_str(&call(file, &machine.remote, "print_kubeconfig").await?)
        .map_err(|it| Failure::new("cannot read the cluster's admin.conf").cause(it.to_string()))?;
    let configs = Kubeconfigs::open(&file.name)?;
    let mut command = None;
    if configs.has_entry() || is_new {
        let server = host_and_port(
            file.cluster.address.as_ref().unwrap_or(&machine.remote.login.address),
            KUBERNETES_PORT,
        );
        let context = configs.detach(
            &file.name,
            &server,
            &admin["clusters"][0]["cluster"]["certificate-authority-data"],
            &admin["users"][0]["user"],
        )?;
        command = Some(format!(
            "kubectl{} get nodes",
            context.map(|it| format!(" --context {it}")).unwrap_or_default()
        ));
    }
    call(file, &machine.remote, "leave_kubernetes").await.map(|_| command)
}
