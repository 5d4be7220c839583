//! `infrakit cluster adopt`: a creation whose machines exist. Every step can be repeated, and the hosts record how far it has come.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::Client;
use blueprint::{CLUSTER_TAG, CONTROL_PLANE, MANAGER_PORT, group_name};
use model::objects::takeover::{Import, Takeover};
use model::tags::{self, Tags};
use model::{Description, GroupId, ObjectKey};

use super::compare::{Placed, differences};
use super::facts::{self, Facts};
use super::managers::{Host, Member, store_secrets};
use super::scripts::on_each;
use super::support;
use crate::access::credentials;
use crate::access::home::{self, Record};
use crate::access::identities::public_half;
use crate::console::{self, Steps, confirm};
use crate::failure::Failure;
use crate::lifecycle::{agents, checks};
use crate::login::session::{self, Session};
use crate::managers::members;
use crate::provider::account::{Account, POLL_INTERVAL};
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;
use crate::wording::counted;
use crate::{backups, exit};

/// How long the managers' plugins may take to start, and to list the machines with their new tags.
const LISTING_TIMEOUT: Duration = Duration::from_secs(120);

/// The flags of `infrakit cluster adopt`.
pub struct Options {
    pub dry_run: bool,
    pub yes: bool,
}

pub async fn run(mut file: ClusterFile, options: &Options) -> Result<String, Failure> {
    if !file.cluster.is_observed() {
        return Err(file.invalid("an adoption begins with `Adopted: {Observe: true}`").remedy("write the file with `infrakit cluster init FILE --from-cluster ssh://USER@HOST`; nothing was changed"));
    }
    let _lock = home::lock(&file.name)?;
    let account = Account::open_whole(&file).await?;
    let hosts = inspect(&file, &account).await?;
    let control_plane = hosts.iter().find(|it| it.pool == CONTROL_PLANE);
    let control_plane =
        control_plane.ok_or_else(|| file.invalid("no host or machine has the pool `control-plane`"))?;
    support::check_cluster(&control_plane.remote.login.address, &control_plane.facts)?;
    let nodes = control_plane.facts.nodes();
    let as_member = |host| {
        Some(Member { host, node: nodes.iter().find(|it| host.facts.is_node(it, &control_plane.facts))? })
    };
    let mut members = Vec::from_iter(hosts.iter().filter_map(as_member));
    // The first of these founds the managers' cluster, so an interrupted adoption must find the same one.
    members.sort_by_key(|it| {
        (!it.host.facts.has("manager-runs"), !it.host.facts.has("manager-began"), !it.node.is_control_plane)
    });
    support::check_hosts(&file.name, members.iter().map(|it| (it.node, &it.host.facts)))?;
    let has_begun = members.iter().any(|it| it.host.facts.has("manager-began"));
    let mut record = Record::load(&file.name)?;
    if !has_begun {
        session::check_account(&file, &record, &[]).await?;
    }

    let declared = checks::run(&mut file, &account, BTreeMap::new()).await?;
    let placed = Vec::from_iter(members.iter().map(|it| Placed {
        node: it.node,
        facts: &it.host.facts,
        pool: &it.host.pool,
    }));
    let found = differences(&file.cluster, &control_plane.facts, &placed);
    if !found.is_empty() {
        return Err(file.invalid("the file must describe the cluster as it is").cause(found.join("\n")).remedy("correct the file, or write it again with `infrakit cluster init`; make your changes after the adoption"));
    }
    let secrets = match file.cluster.is_kubernetes() {
        true => members[0].kubernetes_secrets(&declared.specs[0], &members).await?,
        false => BTreeMap::new(),
    };
    credentials::check_storage(&file.name, file.cluster.backups.as_ref()).await?;
    let plan = plan(&file, &hosts, &members);
    if options.dry_run {
        return Ok(plan);
    }
    plan.lines().for_each(console::note);
    confirm(options.yes, &format!("This adopts cluster `{}`", file.name), &file.name).await?;
    if !has_begun {
        session::forget(&file.name, &mut record)?;
    }

    let adoption = Adoption { file: &file, account: &account, hosts: &hosts, members: &members };
    let commands = adoption.carry_out(declared, secrets, &mut record).await.map_err(|failure| {
        let next = format!(
            "run this command again to continue, or remove InfraKit with `infrakit cluster release {}`",
            file.argument()
        );
        let remedy = format!("{}\n{next}", failure.remedy.trim_end_matches("; nothing was changed"));
        failure.remedy(remedy.trim())
    })?;
    Ok(format!(
        "cluster `{}` is adopted and observed; try:\n{commands}\nto let InfraKit heal and change the machines, set `Observe: false`, and run `infrakit apply {}`, which shows a plan first",
        file.name,
        file.argument()
    ))
}

/// The file's hosts or machines, each with its pool. The instance of a host has the ID that its claim will have.
async fn declared_machines(
    file: &ClusterFile,
    account: &Account,
) -> Result<Vec<(Description, String)>, Failure> {
    if file.blueprint.features().hosts {
        return Ok(file.declared_hosts(tags::ADOPTED));
    }
    let listed = account.all_machines().await?;
    let declared = || file.cluster.adopted.iter().flat_map(|it| &it.machines);
    let is_namesake = |it: &&Description| {
        it.tags.get(CLUSTER_TAG) == Some(&file.name)
            && it.tags.get(tags::ORIGIN).is_none_or(|origin| origin != tags::RELEASED)
            && declared().all(|machine| machine.id != it.id.as_str())
    };
    if let Some(other) = listed.iter().find(is_namesake) {
        return Err(file
            .invalid(format!("the machine `{}` already belongs to a cluster named `{}`", other.id, file.name))
            .remedy("change metadata.name, or use that cluster's own file; nothing was changed"));
    }
    let find = |machine: &model::objects::cluster::AdoptedMachine| {
        let found = listed.iter().find(|it| it.id.as_str() == machine.id);
        let missing = || {
            file.invalid(format!("Adopted.Machines: the provider does not list `{}`", machine.id))
                .remedy("check the credentials and Provider.Location; nothing was changed")
        };
        Ok((found.ok_or_else(missing)?.clone(), machine.pool.clone()))
    };
    declared().map(find).collect()
}

async fn inspect(file: &ClusterFile, account: &Account) -> Result<Vec<Host>, Failure> {
    let machines = declared_machines(file, account).await?;
    let jump_host =
        machines.iter().find(|(_, pool)| pool == CONTROL_PLANE).map(|(machine, _)| machine.clone());
    let logins = file.logins();
    let ask = async |(machine, pool): (Description, String)| {
        let remote = logins.remote(&machine, jump_host.as_ref().filter(|_| pool != CONTROL_PLANE))?;
        let facts = Facts::parse(&remote.run(facts::SCRIPT).await?);
        Ok(Host { machine, pool, remote, facts })
    };
    on_each(machines, ask).await
}

fn plan(file: &ClusterFile, hosts: &[Host], members: &[Member<'_>]) -> String {
    let row = |Member { host, node }: &Member<'_>| {
        let services = if node.is_control_plane { "manager, agent" } else { "agent" };
        [&node.name, host.machine.id.as_str(), &host.pool, &node.version, services]
            .map(kit::escape::line)
            .to_vec()
    };
    let table = console::table(&["NODE", "INSTANCE", "POOL", "VERSION", "INSTALLS"], members.iter().map(row));
    let mut effects = vec![format!(
        "The managers listen on TCP port {MANAGER_PORT} of the control plane, and take backups."
    )];
    effects.push(match file.blueprint.features().hosts {
        true => "The key in Provider.Files.key-file is added to each host's authorized_keys.".to_owned(),
        false => "The machines get InfraKit's tags, and the managers get your credentials for the provider."
            .to_owned(),
    });
    effects.push(match file.cluster.is_kubernetes() {
        true => "The managers store the keys of the cluster's CAs, and add a role binding for each login.".to_owned(),
        false => "Each node gets labels that begin with `infrakit_`. For the Docker context, your SSH user joins the group `docker`.".to_owned(),
    });
    for spare in hosts.iter().filter(|host| members.iter().all(|it| it.host.machine.id != host.machine.id)) {
        let address = &spare.remote.login.address;
        effects.push(match file.blueprint.features().hosts {
true => format!("{address} is no node, so it is a spare host: once InfraKit heals, it may install a node there."),
false => format!("{address} is no node, and stays as it is."), });
    }
    effects.push("No container is restarted. The runtime, the network, the firewall and all settings stay as they are.".to_owned());
    format!(
        "cluster `{}`: {} on {}\n{table}\n\n{}",
        file.name,
        counted(members.len(), "running node"),
        file.kind(),
        effects.join("\n")
    )
}

struct Adoption<'a> {
    file: &'a ClusterFile,
    account: &'a Account,
    hosts: &'a [Host],
    /// The first one has the first manager.
    members: &'a [Member<'a>],
}

impl Adoption<'_> {
    /// Returns the commands to try.
    async fn carry_out(
        &self,
        declared: Declared,
        secrets: BTreeMap<String, String>,
        record: &mut Record,
    ) -> Result<String, Failure> {
        let Self { file, members, .. } = *self;
        let mut steps = console::steps();
        steps.waits("marking the machines", "");
        self.mark().await?;
        steps.done(&format!("marked {} as adopted", counted(members.len(), "machine")));
        steps.waits("uploading infrakit", "");
        on_each(members, async |it| it.prepare(file).await).await?;
        steps.done("uploaded infrakit");

        let session = self.start_managers(&declared, &mut steps).await?;
        let client = &session.client;
        steps.waits("importing the machines", "");
        if members::cluster_name(client).await?.is_none() {
            store_secrets(file, client, secrets).await?;
            self.import(declared, client).await?;
        }
        steps.done("imported the machines");
        steps.waits("installing the agents", "");
        let install = async |it: &Member<'_>| {
            agents::enroll(&it.host.remote, client, &group_name(&file.name, &it.host.pool), &it.host.machine)
                .await
        };
        on_each(members, install).await?;
        steps.done(&format!("installed the agent on {}", counted(members.len(), "machine")));

        steps.waits("configuring the clients on this machine", "");
        self.await_listing(client).await?;
        let mut commands = session.save_all(file, record).await?;
        if file.cluster.backups.is_some() {
            commands += &format!("\n{}", credentials::save_key(client, &file.name).await?);
            steps.waits("taking a backup", "");
            let taken = backups::take_on(&session.remote).await?;
            steps.done(&backups::describe(&taken));
            backups::check_outlives_machine(file, &taken)?;
        }
        Ok(commands)
    }

    async fn tag(&self, tags_of: impl Fn(&Member<'_>) -> Tags) -> Result<(), Failure> {
        on_each(self.members, async |it| self.account.label(&it.host.machine.id, &tags_of(it)).await)
            .await
            .map(drop)
    }

    /// The origin comes before everything else, so that `cluster delete` spares the machines from the first moment.
    async fn mark(&self) -> Result<(), Failure> {
        let file = self.file;
        if let Some(path) =
            file.cluster.provider.files.get("key-file").filter(|_| file.blueprint.features().hosts)
        {
            let key = public_half(&file.local_path(path))
                .map_err(|why| file.invalid(format!("Provider.Files.key-file: {why}")))?
                .to_string();
            on_each(self.hosts, async |it| it.authorize(file, &key).await).await?;
        }
        let node_tag = if file.cluster.is_kubernetes() { tags::KUBERNETES_NODE } else { tags::SWARM_NODE };
        self.tag(|Member { host, node }| {
            let group = group_name(&file.name, &host.pool);
            let all = [
                (tags::ORIGIN, tags::ADOPTED),
                (CLUSTER_TAG, &file.name),
                (tags::GROUP, &group),
                (node_tag, &node.id),
            ];
            let all = all.into_iter().chain(node.is_control_plane.then_some((tags::QUORUM, "true")));
            all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        })
        .await
    }

    /// All managers run before any group exists, because a control-plane member without a manager counts as broken.
    async fn start_managers(&self, declared: &Declared, steps: &mut Steps) -> Result<Session, Failure> {
        let Self { file, members, .. } = *self;
        let (first, others) = members.split_first().expect("the comparison has found a control plane");
        let group = &declared.specs[0];
        steps.waits("starting the first manager", "");
        first.start_manager(file, group, first).await?;
        on_each(others, async |it| it.check_reaches(file, first).await).await?;
        steps.done(&format!("the first manager runs on {}", first.node.name));
        steps.waits("starting the other managers", "");
        let managers = others.iter().filter(|it| it.node.is_control_plane);
        let started = on_each(managers, async |it| it.start_manager(file, group, first).await).await?;
        steps.done(&format!("started {}", counted(started.len() + 1, "manager")));
        Session::open(file, std::slice::from_ref(&first.host.machine)).await
    }

    async fn import(&self, mut declared: Declared, client: &Client) -> Result<(), Failure> {
        let owner = client.status().await?.cluster;
        self.tag(|_| Tags::from([(tags::OWNER.to_owned(), owner.clone())])).await?;
        for pool in self.file.cluster.pools() {
            let own = self.members.iter().filter(|it| it.host.pool == pool.name);
            let imports =
                own.map(|it| Import { instance: it.host.machine.id.clone(), logical_id: None }).collect();
            let key = ObjectKey::group(&GroupId::new(group_name(&self.file.name, &pool.name)));
            declared.takeovers.push(Takeover { key, renamed_from: None, imports });
        }
        let began = Instant::now();
        loop {
            match declared.apply_in(&self.file.apply_set(), client).await {
                Err(failure)
                    if [exit::NOT_FOUND, exit::CONFLICT].contains(&failure.exit)
                        && began.elapsed() < LISTING_TIMEOUT => {}
                result => return result,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The clients need the addresses of the control plane.
    async fn await_listing(&self, client: &Client) -> Result<(), Failure> {
        let began = Instant::now();
        let has_address = |it: &Description| !spi::Location::of(it).addresses.is_empty();
        while !members::of_group(client, &self.file.control_plane()).await?.iter().all(has_address) {
            if began.elapsed() > LISTING_TIMEOUT {
                return Err(Failure::new("the managers cannot list the machines")
                    .remedy("check their access to the provider")
                    .exit(exit::DEADLINE));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
