//! What is prepared, checked and drained.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use spi::{Class, Error, Flavors, Index, InstanceSpec, Verdict};
use types::tags::{self, Tags};
use types::{Allocation, Description, Health, InstanceId, Opaque};

use crate::ensemble::{Ensemble, Server};
use crate::properties::{self, Properties};
use crate::script::{self, Machine};
use crate::session::{self, Change, Trouble};
use crate::srvr::{self, Answer};

/// The tag with the number of a member in its ensemble.
const ID: &str = "infrakit.zookeeper.id";

/// How long it is believed that a member has its vote. Only an operator takes one away from a member that stays.
const BELIEVED: Duration = Duration::from_secs(5 * 60);
/// How long a machine that was a member before waits for others that have no quorum. An election takes seconds, and the
/// reboot of a machine minutes.
const WAITS: Duration = Duration::from_secs(5 * 60);

/// How long a leader that leaves may take to end its sessions, and the others to follow its successor.
const SETTLES: Duration = Duration::from_secs(3);

/// The members of all ensembles.
pub(crate) struct Members {
    /// Where all of them serve clients.
    port: u16,
    /// The ensembles by the addresses of their members.
    known: Mutex<BTreeMap<IpAddr, Arc<Ensemble>>>,
    /// The instances that were seen with a vote: when, and after how many removals. A successor at the same address inherits nothing.
    votes: Mutex<BTreeMap<IpAddr, (InstanceId, Instant, u64)>>,
    /// How many removals of a vote have ended. An answer from before the latest one may be outdated.
    removals: AtomicU64,
    /// Since when machines wait for others that have no quorum.
    waiting: Mutex<BTreeMap<IpAddr, Instant>>,
}

fn not_yet(why: impl std::fmt::Display) -> Error {
    Error::new(Class::Unavailable, format!("zookeeper: {why}"))
}

/// The address of a member is its logical id.
fn address_of(instance: &Description) -> Option<IpAddr> {
    let listed = instance.logical_id.as_ref().map(|id| id.as_str());
    let tagged = instance.tags.get(tags::LOGICAL_ID).map(String::as_str);
    listed.or(tagged)?.parse().ok()
}

fn listed(addresses: impl Iterator<Item = IpAddr>) -> String {
    addresses.map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}

impl Members {
    pub(crate) fn at(port: u16) -> Self {
        Self {
            port,
            known: Mutex::default(),
            votes: Mutex::default(),
            removals: AtomicU64::new(0),
            waiting: Mutex::default(),
        }
    }

    async fn ask(&self, address: IpAddr) -> Answer {
        srvr::ask(SocketAddr::new(address, self.port)).await
    }

    async fn ask_all(&self, addresses: impl Iterator<Item = IpAddr>) -> Vec<(IpAddr, Answer)> {
        join_all(addresses.map(|address| async move { (address, self.ask(address).await) })).await
    }

    /// Who belongs to the ensemble of this member, after the change, if there is one.
    async fn ensemble(&self, of: IpAddr, change: Option<(&str, Change)>) -> Result<Arc<Ensemble>, Trouble> {
        let ensemble = session::ensemble(SocketAddr::new(of, self.port), change).await?;
        let ensemble = Arc::new(ensemble);
        let mut known = self.known.lock();
        for server in &ensemble.servers {
            known.insert(server.address, Arc::clone(&ensemble));
        }
        Ok(ensemble)
    }

    /// The ensemble that a member belonged to when it was asked last.
    fn known(&self, address: IpAddr) -> Option<Arc<Ensemble>> {
        self.known.lock().get(&address).cloned()
    }

    /// The ensemble that runs at some of these addresses.
    async fn running(&self, answers: &[(IpAddr, Answer)]) -> Result<Option<Arc<Ensemble>>, Trouble> {
        match answers.iter().find(|(_, answer)| matches!(answer, Answer::Serves { .. })) {
            Some((address, _)) => self.ensemble(*address, None).await.map(Some),
            None => Ok(None),
        }
    }

    /// Whether a machine may begin an ensemble with the others: where one that had data came back without it, too few
    /// could decide too early.
    fn may_begin(&self, address: IpAddr, answers: &[(IpAddr, Answer)], tags: &Tags) -> Result<(), Error> {
        let mut waiting = self.waiting.lock();
        let was_there = tags.get(tags::GENERATION).is_some_and(|it| it != "1");
        // One that does not answer may be rebooting, with data that nobody else has.
        if was_there && !answers.is_empty() {
            let since = *waiting.entry(address).or_insert_with(Instant::now);
            if since.elapsed() < WAITS {
                return Err(not_yet(format!(
                    "the other members have no quorum or are not responding; they may still hold the \
                     ensemble's data, so provisioning waits {WAITS:?} for them to return"
                )));
            }
        }
        Ok(())
    }

    /// The members as a new one is to know them, with itself.
    async fn servers(
        &self,
        address: IpAddr,
        members: &[IpAddr],
        properties: &Properties,
        tags: &Tags,
    ) -> Result<(u8, Vec<Server>), Error> {
        let answers = self.ask_all(members.iter().copied().filter(|it| *it != address)).await;
        let running = self.running(&answers).await.map_err(not_yet)?;
        if running.is_none() {
            self.may_begin(address, &answers, tags)?;
        }
        // At its next loss it waits as long again.
        self.waiting.lock().remove(&address);
        let is_first = running.is_none();
        let ensemble = running.unwrap_or_else(|| Arc::new(Ensemble { servers: Vec::new(), is_fixed: false }));
        if !is_first && ensemble.at(address).is_none() && (properties.password.is_none() || ensemble.is_fixed)
        {
            let missing = if ensemble.is_fixed { "reconfigEnabled" } else { "Password" };
            return Err(not_yet(format!(
                "the ensemble consists of {}, and members cannot be added without {missing} being set",
                listed(ensemble.voters())
            )));
        }
        let of = |address, votes| {
            let id = ensemble.id_of(address, members);
            let id = id.ok_or_else(|| {
                Error::invalid(
                    "zookeeper: cannot assign a server ID (myid) to a new member: the ensemble already uses \
                 every ID that is available for its position in LogicalIDs; remove unused servers from the ensemble",
                )
            })?;
            Ok::<_, Error>(Server { id, address, votes })
        };
        // One without data decides nothing, unless all are new, or nobody would tell it that it has a vote.
        let own = of(address, is_first || ensemble.is_fixed)?;
        let mut servers: Vec<Server> = match is_first {
            true => members.iter().map(|it| of(*it, true)).collect::<Result<_, _>>()?,
            false => ensemble.servers.clone(),
        };
        servers.retain(|it| it.address != address);
        let id = own.id;
        servers.push(own);
        servers.sort_by_key(|it| it.id);
        Ok((id, servers))
    }

    /// The verdict about a member that serves: whether it has a vote. One that has all data gets it here.
    async fn join(&self, properties: &Properties, instance: &Description, address: IpAddr) -> Verdict {
        let ill = |message: String| Verdict::new(Health::Unhealthy, message);
        let has_vote = |ensemble: &Ensemble| ensemble.voters().any(|it| it == address);
        let (votes, removals) = (|| self.votes.lock(), self.removals.load(Ordering::SeqCst));
        if votes().get(&address).is_some_and(|(id, since, after)| {
            *id == instance.id && *after == removals && since.elapsed() < BELIEVED
        }) {
            return Verdict::healthy();
        }
        let ensemble = match self.ensemble(address, None).await {
            Ok(ensemble) => ensemble,
            Err(trouble) => return ill(format!("the server is not serving clients: {trouble}")),
        };
        if has_vote(&ensemble) {
            votes().insert(address, (instance.id.clone(), Instant::now(), removals));
            return Verdict::healthy();
        }
        let Some(id) = instance.tags.get(ID).and_then(|id| id.parse().ok()) else {
            return ill(
                "the server follows an ensemble's leader, but is not a member of that ensemble".to_owned()
            );
        };
        if let Some(other) = ensemble.servers.iter().find(|it| it.id == id && it.address != address) {
            return ill(format!(
                "{} already has this member's server ID {id}; run `infrakit instance replace` for this \
                 member",
                other.address
            ));
        }
        let Some(password) = &properties.password else {
            return ill(
                "the server is in sync, but cannot be made a voting member unless Password is set".to_owned()
            );
        };
        let change = Change::Add(Server { id, address, votes: true });
        match self.ensemble(address, Some((password, change))).await {
            Ok(ensemble) => {
                tracing::info!(%address, members = listed(ensemble.voters()), "a member has joined its ensemble");
                Verdict::healthy()
            }
            Err(trouble) => ill(format!("the server is in sync, but is not a voting member yet: {trouble}")),
        }
    }

    /// Whether the others say that a member does not belong to them any more.
    async fn has_left(&self, address: IpAddr, ensemble: &Ensemble) -> bool {
        let asked = async {
            loop {
                let answers = self.ask_all(ensemble.voters().filter(|it| *it != address)).await;
                if let Ok(Some(ensemble)) = self.running(&answers).await {
                    return ensemble.at(address).is_none();
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::time::timeout(SETTLES, asked).await.unwrap_or(false)
    }

    /// Takes the vote of a member away, or makes sure that the others do without it.
    async fn leave(&self, properties: &Properties, address: IpAddr) -> Result<(), Error> {
        let stays = |why: String| {
            Error::new(Class::Conflict, format!("zookeeper: cannot remove {address} yet: {why}"))
        };
        let own = self.ask(address).await;
        let known = self.known(address);
        let others = known.iter().flat_map(|it| it.voters()).filter(|it| *it != address);
        let via = match own {
            Answer::Serves { .. } | Answer::Observes | Answer::Unclear(_) => Some(address),
            // The others know whether it belongs to them.
            Answer::NoQuorum | Answer::Silent(_) => {
                let answers = self.ask_all(others).await;
                answers
                    .into_iter()
                    .find(|(_, it)| matches!(it, Answer::Serves { .. }))
                    .map(|(other, _)| other)
            }
        };
        let Some(via) = via else {
            // One that does not run, and was in no ensemble, has nothing to lose.
            if matches!(own, Answer::Silent(_)) && known.is_none() {
                return Ok(());
            }
            return Err(stays(
                "the ensemble has no quorum and may need this member's data. To replace the member \
                 anyway and risk losing the data, set `SkipBeforeInstanceDestroy: drain` in Updating"
                    .to_owned(),
            ));
        };
        let ensemble = self.ensemble(via, None).await.map_err(|trouble| stays(trouble.to_string()))?;
        if ensemble.voters().all(|it| it == address) {
            return Err(stays(
                "it is the only member, so its data would be lost. To replace the member anyway, set \
                 `SkipBeforeInstanceDestroy: drain` in Updating"
                    .to_owned(),
            ));
        }
        let Some(server) = ensemble.at(address) else { return Ok(()) };
        if let Some(password) = &properties.password {
            let removed = match self.ensemble(via, Some((password, Change::Remove(server.id)))).await {
                // A leader that leaves ends its sessions, often before it has said that it is done.
                Err(Trouble::Lost(_)) if self.has_left(address, &ensemble).await => Ok(()),
                other => other.map(drop),
            };
            // Even a removal that failed may have taken effect.
            self.removals.fetch_add(1, Ordering::SeqCst);
            match removed {
                Ok(()) => {
                    self.known.lock().remove(&address);
                    return Ok(());
                }
                // Docker's InfraKit made its leader: it keeps its vote, and its successor has it.
                Err(Trouble::Fixed) => {}
                Err(trouble) => return Err(stays(trouble.to_string())),
            }
        }
        let answers = self.ask_all(ensemble.voters().filter(|it| *it != address)).await;
        let serve = answers.iter().filter(|(_, answer)| matches!(answer, Answer::Serves { .. })).count();
        let voters = ensemble.voters().count();
        if serve <= voters / 2 {
            let needed = voters / 2 + 1;
            return Err(stays(format!(
                "the ensemble needs {needed} of its {voters} members for a quorum, but only {serve} \
                 would be serving without this member"
            )));
        }
        Ok(())
    }
}

#[async_trait]
impl Flavors for Members {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        let properties = Properties::read(properties)?;
        let members = properties::members(allocation)?;
        if properties.password.is_some() {
            return Ok(());
        }
        let answers = self.ask_all(members.iter().copied()).await;
        // What an ensemble that does not answer would say is for later: nothing joins or leaves it unasked.
        let Ok(Some(ensemble)) = self.running(&answers).await else { return Ok(()) };
        let is_same =
            ensemble.servers.len() == members.len() && members.iter().all(|it| ensemble.at(*it).is_some());
        match is_same {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "zookeeper: LogicalIDs: the running ensemble consists of {}, and its membership cannot \
                 be changed without Password; commit a Password first, then change LogicalIDs after \
                 every member has been replaced",
                listed(ensemble.voters())
            ))),
        }
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        mut spec: InstanceSpec,
        allocation: &Allocation,
        _: &Index,
    ) -> Result<InstanceSpec, Error> {
        let properties = Properties::read(properties)?;
        let members = properties::members(allocation)?;
        let logical_id = spec.logical_id.as_ref().map_or("", |id| id.as_str());
        let address = logical_id.parse().ok().filter(|it| members.contains(it)).ok_or_else(|| {
            Error::invalid(format!(
                "zookeeper: the instance's logical ID `{logical_id}` is not in LogicalIDs"
            ))
        })?;
        let (id, servers) = self.servers(address, &members, &properties, &spec.tags).await?;
        let machine = Machine {
            id,
            servers: &servers,
            password: properties.password.as_deref(),
            in_docker: properties.in_docker,
        };
        spec.init = script::followed_by(&script::of(&machine), &spec.init)?;
        spec.tags.insert(ID.to_owned(), id.to_string());
        spec.tags.insert(tags::QUORUM.to_owned(), "true".to_owned());
        Ok(spec)
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let properties = Properties::read(properties)?;
        let verdict = |health, message: &str| Ok(Verdict::new(health, message.to_owned()));
        let Some(address) = address_of(instance) else {
            return verdict(Health::Unknown, "cannot check the server: its logical ID is not an IP address");
        };
        match self.ask(address).await {
            Answer::Serves { leads } => match srvr::is_booting(SocketAddr::new(address, self.port)).await {
                Ok(false) => Ok(Verdict { leads, ..self.join(&properties, instance, address).await }),
                Ok(true) => verdict(
                    Health::Unknown,
                    "the server is running, but the boot script has not finished successfully",
                ),
                Err(why) => verdict(Health::Unknown, &format!("no response to the `conf` command: {why}")),
            },
            Answer::Observes => verdict(Health::Unhealthy, "the server is an observer, not a voting member"),
            Answer::NoQuorum => verdict(
                Health::Unhealthy,
                "the server is running but has no quorum: too few members can reach each other",
            ),
            Answer::Silent(why) => {
                verdict(Health::Unhealthy, &format!("no response from {address}, port {}: {why}", self.port))
            }
            Answer::Unclear(why) => {
                verdict(Health::Unknown, &format!("unexpected response to the `srvr` command: {why}"))
            }
        }
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let properties = Properties::read(properties)?;
        match address_of(instance) {
            Some(address) => self.leave(&properties, address).await,
            None => Ok(()),
        }
    }

    /// Removes the vote of a lost member, which would otherwise count toward the quorum even after its logical ID is removed.
    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let properties = Properties::read(properties)?;
        let Some(address) = address_of(instance).filter(|_| properties.password.is_some()) else {
            return Ok(());
        };
        match self.ask(address).await {
            Answer::Silent(_) => self.leave(&properties, address).await,
            // Its successor has started.
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
