//! `infrakit cluster create`. Each [`Phase`] can be repeated, so the command continues wherever it was interrupted.

use std::time::{Duration, Instant};

use model::boot::MAX_BLOCKED_MACHINES;
use serde_json::Value;
use tokio::time::sleep;

use super::handover::{self, Seed};
use super::restore_steps::{self, Restore};
use super::{checks, growth, seed};
use crate::access::credentials;
use crate::access::home::{self, Phase, Record};
use crate::backups::local_backup::LocalBackup;
use crate::console::{self, Steps, confirm};
use crate::control_plane::{newer_volumes, repair};
use crate::failure::Failure;
use crate::login::session::{self, Session};
use crate::managers::requests;
use crate::provider::account::{Account, Asset, POLL_INTERVAL, summary};
use crate::provider::teardown;
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;
use crate::spec::host_firewall;
use crate::spec::update::stored;
use crate::{backups, exit};

/// How long a concurrent creation gets to withdraw.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(120);
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Creation {
    pub(crate) file: ClusterFile,
    pub(crate) account: Account,
    pub(crate) record: Record,
    /// A restore is a creation that starts from this.
    pub(crate) restore: Option<Restore>,
    pub(crate) until: Instant,
    pub(crate) steps: Steps,
}

/// The flags of `infrakit cluster create`.
pub struct Options {
    pub dry_run: bool,
    pub yes: bool,
    pub timeout: Duration,
}

pub async fn run(mut file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let _lock = home::lock(&file.name)?;
    let (account, mut record) = (Account::open(&file).await?, Record::load(&file.name)?);
    let mut assets = account.list().await?;
    assets.retain(|it| !it.holds_data && !record.has_abandoned(it.owner()));
    session::check_account(&file, &record, &assets).await?;
    let start = Start::of(&file, &record, &assets)?;
    let mut declared = None;
    if start != Start::Continue || record.phase == Phase::Creating {
        let checked = checks::run(&mut file, &account, Default::default()).await?;
        if start != Start::Continue {
            checks::check_ranges(&file, &checked)?;
        }
        declared = Some(checked);
        credentials::check_storage(&file.name, file.cluster.backups.as_ref()).await?;
    }
    let plan = match &declared {
        Some(declared) if start != Start::Continue => checks::plan(&file, declared).await,
        _ => format!(
            "continuing with cluster `{}`, which has {}\n{}",
            file.name,
            summary(&assets),
            file.account_line().await
        ),
    };
    if options.dry_run {
        return Ok(plan.trim_end().to_owned());
    }
    plan.lines().for_each(console::note);
    if start != Start::Continue {
        let earlier = if start == Start::Again { "removes the unfinished earlier attempt, and " } else { "" };
        confirm(options.yes, &format!("This {earlier}creates cluster `{}`", file.name), &file.name).await?;
    }
    match (start, assets.iter().find(|it| it.instance.id.as_str() == record.seed)) {
        (Start::Fresh, _) if !record.abandoned.is_empty() => record.enter(&file.name, Phase::Discarding)?,
        (Start::Fresh, _) => session::forget(&file.name, &mut record)?,
        (Start::Again, Some(seed))
            if record.phase == Phase::HandingOver && !handover::revoke(&file, &seed.instance).await? =>
        {
            console::note(
                "continuing the earlier attempt instead of removing it, because its first machine has started a manager",
            );
        }
        (Start::Again, _) => record.enter(&file.name, Phase::Discarding)?,
        (Start::Continue, _) => {}
    }
    Creation {
        file,
        account,
        record,
        restore: None,
        until: Instant::now() + options.timeout,
        steps: console::steps(),
    }
    .run(declared)
    .await
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Fresh,
    Continue,
    /// After removing what an earlier run has created.
    Again,
}

/// The part of `Provider` that decides which machines the plugin lists. A listing does not depend on the machines' properties.
fn account_of(properties: &Value) -> Vec<(&String, &Value)> {
    let fields = properties["Provider"].as_object().into_iter().flatten();
    fields.filter(|(name, _)| *name != "Properties").collect()
}

impl Start {
    fn of(file: &ClusterFile, record: &Record, assets: &[Asset]) -> Result<Self, Failure> {
        let own = || assets.iter().filter(|it| it.owner() == record.id);
        let has_seed = own().any(|it| it.instance.id.as_str() == record.seed);
        let has_managers = own().any(|it| it.name() == file.control_plane());
        let is_changed = record.properties != file.properties;
        let is_elsewhere =
            own().next().is_none() && account_of(&record.properties) != account_of(&file.properties);
        Ok(match record.phase {
            // The cluster would get the old keys without the old data.
            phase if record.restores.is_some() && phase != Phase::Running => {
                return Err(Failure::new(format!("a restore of cluster `{}` is unfinished", file.name))
                    .remedy(format!(
                        "run `infrakit cluster restore {}` again; nothing was changed",
                        file.argument()
                    ))
                    .exit(exit::CONFLICT));
            }
            Phase::Creating | Phase::Seeded | Phase::HandingOver if is_elsewhere => {
                return Err(file
                    .invalid("Provider has changed, so the unfinished earlier attempt cannot be found")
                    .remedy(format!(
                        "set Provider back to {}, and run `infrakit cluster delete` first",
                        record.properties["Provider"]
                    )));
            }
            Phase::Discarding => Self::Again,
            Phase::Creating | Phase::Seeded if is_changed => Self::Again,
            Phase::Seeded if !has_seed => Self::Again,
            Phase::HandingOver if is_changed && has_seed => Self::Again,
            Phase::Creating | Phase::Seeded => Self::Continue,
            Phase::HandingOver | Phase::Running if has_managers => Self::Continue,
            _ if assets.is_empty() => Self::Fresh,
            _ => {
                let name = &file.name;
                let path = file.argument();
                return Err(Failure::new(format!("a cluster named `{name}` exists, at least in part"))
                    .cause(format!("the provider lists {}", summary(assets)))
                    .remedy(format!(
                        "run `infrakit cluster login {path}` or `infrakit cluster delete {path}`, or use another name; if its \
                         control plane is lost and it has backups, run `infrakit cluster restore {path}`; nothing was changed"
                    ))
                    .exit(exit::CONFLICT));
            }
        })
    }
}

enum Stop {
    Fail(Failure),
    Discard(Failure),
    /// A download site blocks the seed's address.
    Blocked(Failure),
}

impl Stop {
    async fn after_boot(seed: &Seed<'_>, result: Result<(), Failure>) -> Result<(), Self> {
        let Err(failure) = result else { return Ok(()) };
        if !seed.is_blocked().await {
            return Err(Self::Fail(failure));
        }
        let remedy = "run this command again, or set Install.Mirror and Install.RegistryMirrors in Kubernetes.Properties";
        Err(Self::Blocked(failure.remedy(remedy)))
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Fail(failure)
    }
}

/// Each creation first creates its seed, and then looks for other machines for the listing lag, so at least one of two sees the other.
/// None continues while it sees another. The one with the lower ID waits for the other to withdraw.
///
/// Two restores have the same owner, so they compare the IDs of their seeds.
async fn has_rival(account: &Account, record: &Record) -> Result<bool, Failure> {
    let began = Instant::now();
    loop {
        let (waited, lag) = (began.elapsed(), account.lag().await?);
        let mut machines = account.machines().await?;
        machines.retain(|it| !record.has_abandoned(it.owner()));
        let (own, all): (_, Vec<_>) = match record.restores {
            None => (&record.id, machines.iter().map(|it| it.owner().to_owned()).collect()),
            Some(_) => (
                &record.seed,
                account
                    .control_plane_in(&machines)
                    .iter()
                    .map(|it| it.id.to_string())
                    .filter(|it| !record.replaces.contains(it))
                    .collect(),
            ),
        };
        match all.iter().filter(|it| *it != own).min() {
            None if waited >= lag => return Ok(false),
            Some(other) if other < own || waited > lag + RIVAL_TIMEOUT => return Ok(true),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

impl Creation {
    pub(crate) async fn run(mut self, declared: Option<Declared>) -> Result<String, Failure> {
        let result = tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => None,
            result = self.finish(declared.as_ref()) => Some(result),
        };
        let commands = match result {
            Some(Ok(commands)) => commands,
            Some(Err(failure)) => return Err(self.explain(failure).await),
            None => {
                return Err(Failure::new("interrupted").remedy(self.next_steps()).exit(exit::INTERRUPTED));
            }
        };
        if let Some(restore) = &self.restore {
            self.steps.done(&format!("restored {}", restore.backup.name));
        }
        drop(self.steps);
        Ok(format!(
            "cluster `{}` is ready, and no longer needs this machine; try:\n{commands}",
            self.file.name
        ))
    }

    /// Returns the commands that use the cluster.
    async fn finish(&mut self, declared: Option<&Declared>) -> Result<String, Failure> {
        if self.record.phase == Phase::Discarding {
            self.discard().await?;
        }
        self.start_seed(declared).await?;
        let Self { file, account, record, restore, until, steps } = self;
        let mut machines = account.machines().await?;
        machines.retain(|it| it.owner() == record.id);
        machines.sort_by_key(|it| it.instance.id.as_str() != record.seed);
        let session = Session::open(file, &account.control_plane_in(&machines)).await?;
        steps.done(&format!("the first manager runs; see `{}`", session.save_context(file, record).await?));
        let (applied, _) = stored(&session.client, &file.name).await?;
        if requests::comparable(&session.client, file.properties.clone(), &applied.properties).await?
            != applied.properties
        {
            console::warn(&format!(
                "the cluster differs from the file; run `infrakit apply {}` to change it",
                file.argument()
            ));
        }
        if restore.is_some() && file.cluster.has_host_firewall() {
            // The surviving workers may not admit the hosts that the file has now.
            host_firewall::mark_pending(&session.client).await?;
            host_firewall::complete_pending(file, &session.client).await;
        }
        let mut reconnected = Ok(());
        if restore.is_some() {
            let lineage = session.client.status().await?.lineage;
            reconnected = repair::reconnect_workers(file, &machines, &record.seed, lineage).await;
        }
        restore_steps::protect_again(file, &session, record).await?;
        reconnected?;
        // The data is back, so a later restore is a new one.
        if record.restores.take().is_some() {
            record.enter(&file.name, Phase::Running)?;
            LocalBackup::remove(&file.name)?;
        }
        // The first backup is taken before the cluster is complete.
        if file.cluster.backups.is_some() {
            credentials::save_key(&session.client, &file.name).await?;
        }
        growth::follow(&session.client, file, *until, steps).await?;
        restore_steps::protect_again(file, &session, record).await?;
        for member in std::mem::take(&mut record.protected_members) {
            console::warn(&format!("{member} was protected, and is no member of the restored cluster"));
        }
        // At another provider, a new machine may have the address of an old one, but not its volumes.
        if file.blueprint.features().hosts && !file.cluster.is_kubernetes() {
            session.remote.run(&repair::script(file, "restore_labels")).await?;
        }
        // The operator needs these to examine a failed test.
        let commands = session.save_all(file, record).await?;
        let tested = growth::run_test_workload(file, &session.remote, steps).await;
        // A creation also finishes an interrupted restore.
        if file.cluster.is_kubernetes() {
            session.remote.run(&repair::script(file, "end_webhook_exemption")).await?;
        }
        tested?;
        // After a restore too: if it went back to an earlier backup, the latest one has the data that the operator discarded.
        if backups::can_be_taken(&applied.cluster, &session.client).await? {
            steps.waits("taking a backup", "");
            match backups::take_on(&session.remote).await {
                Ok(taken) => {
                    steps.done(&backups::describe(&taken));
                    if declared.is_some() && restore.is_none() {
                        backups::check_outlives_machine(&applied, &taken)?;
                    }
                }
                // The restore has succeeded, and a script that repeated it would destroy the new control plane.
                Err(failure) if restore.is_some() => console::warn(&format!(
                    "cannot back up the restored cluster, so the latest backup may have other data: {}; repair the storage, and run `infrakit cluster backup {}`",
                    failure.cause,
                    file.argument()
                )),
                Err(failure) => return Err(failure),
            }
        }
        Ok(commands)
    }

    /// Creates and boots the seed, unless an earlier run has done that.
    async fn start_seed(&mut self, declared: Option<&Declared>) -> Result<(), Failure> {
        loop {
            if let (Phase::Absent | Phase::Creating, Some(declared)) = (self.record.phase, declared) {
                self.create_seed(declared).await?;
            }
            // The cluster may have replaced its seed since an earlier run.
            let has_seed =
                self.account.machines().await?.iter().any(|it| it.instance.id.as_str() == self.record.seed);
            let boots =
                self.record.phase == Phase::Seeded || self.record.phase == Phase::HandingOver && has_seed;
            let may_repeat = declared.is_some()
                && self.restore.is_none()
                && self.record.abandoned.len() < MAX_BLOCKED_MACHINES;
            match if boots { self.boot_seed().await } else { Ok(()) } {
                Ok(()) => return self.remove_abandoned().await,
                Err(Stop::Blocked(_)) if may_repeat => self.abandon()?,
                Err(Stop::Fail(failure)) => return Err(failure),
                Err(Stop::Discard(failure) | Stop::Blocked(failure)) => {
                    self.discard().await?;
                    return Err(failure);
                }
            }
        }
    }

    async fn create_seed(&mut self, declared: &Declared) -> Result<(), Failure> {
        self.steps.waits("preparing", "an image is built only once, and takes minutes");
        self.file.prepare().await?;
        let seed =
            seed::create(&self.file, declared, &self.account, &mut self.record, self.until, &mut self.steps)
                .await?;
        if self.restore.is_some() {
            restore_steps::check_is_own_seed(&self.account, &self.record, &seed).await?;
        }
        self.record.seed = seed;
        self.record.enter(&self.file.name, Phase::Seeded)?;
        self.steps.done(&format!("created the first machine, instance {}", self.record.seed));
        Ok(())
    }

    /// Begins another attempt beside this one. Two attempts share no resource.
    fn abandon(&mut self) -> Result<(), Failure> {
        self.steps
            .done("a download site blocks the first machine's address; starting again with another machine");
        let mut abandoned = std::mem::take(&mut self.record.abandoned);
        abandoned.push(self.record.id.clone());
        self.record = Record { abandoned, ..Record::default() };
        self.record.enter(&self.file.name, Phase::Absent)?;
        home::remove_directory(&seed::data_directory(&self.file.name)?)
    }

    async fn remove_abandoned(&mut self) -> Result<(), Failure> {
        if self.record.abandoned.is_empty() {
            return Ok(());
        }
        let is_abandoned = |it: &Asset| self.record.has_abandoned(it.owner()) && !it.holds_data;
        teardown::destroy(&self.account, is_abandoned, self.until, &mut self.steps).await?;
        self.record.abandoned.clear();
        self.record.enter(&self.file.name, self.record.phase)
    }

    async fn discard(&mut self) -> Result<(), Failure> {
        // The network and the surviving workers are not a restore's own.
        if self.record.restores.is_some() {
            self.record.enter(&self.file.name, Phase::Fencing)?;
            let is_seed = |it: &Asset| {
                it.name() == self.file.control_plane() && it.instance.id.as_str() == self.record.seed
            };
            return teardown::destroy(&self.account, is_seed, self.until, &mut self.steps).await.map(drop);
        }
        self.record.enter(&self.file.name, Phase::Discarding)?;
        let is_own = |it: &Asset| {
            (it.owner() == self.record.id || self.record.has_abandoned(it.owner())) && !it.holds_data
        };
        teardown::destroy(&self.account, is_own, self.until, &mut self.steps).await?;
        session::forget(&self.file.name, &mut self.record)
    }

    async fn boot_seed(&mut self) -> Result<(), Stop> {
        let Self { file, account, record, restore, until, steps } = self;
        let start = async {
            let mut seed = Seed::connect(file, account, record, *until, steps).await?;
            if seed.is_unusable().await? {
                let failure = Failure::new(
                    "the first control-plane machine could no longer finish its boot, and was removed",
                )
                .cause("its boot token had expired, or the upload of the cluster's state was cancelled");
                return Err(Stop::Discard(failure.remedy("run this command again")));
            }
            seed.verify_host_key().await?;
            seed.check_address()?;
            if let Some(restore) = restore {
                let mut machines = account.machines().await?;
                machines.retain(|it| !record.replaces.contains(&it.instance.id.to_string()));
                seed.load(&restore.backup, &machines, steps).await?;
            }
            seed.start_boot(steps).await?;
            steps.waits(
                "booting the first machine, and checking that no other command creates this cluster",
                "",
            );
            Ok(seed)
        };
        // The seed can boot meanwhile, because it creates nothing without the state.
        let check = async {
            if record.phase == Phase::Seeded && has_rival(account, record).await? {
                let failure = Failure::new(format!("another command is creating a cluster named `{}`", file.name))
                    .remedy("this command has removed what it had created; log in to the other cluster, or use another name");
                return Err(Stop::Discard(failure.exit(exit::CONFLICT)));
            }
            Ok(())
        };
        let (mut seed, ()) = tokio::try_join!(start, check)?;
        if let Some(restore) = restore {
            if record.phase == Phase::Seeded && !restore.old.is_empty() {
                let installed = seed.await_installation(*until, steps).await;
                Stop::after_boot(&seed, installed).await?;
                restore.fence(file, account, record, *until, steps).await?;
            }
            let machines = account.machines().await?;
            let listed = account.control_plane_in(&machines).into_iter().map(|it| it.id);
            seed.retired = listed.filter(|it| record.replaces.contains(&it.to_string())).collect();
            let backup = &restore.backup.managers.state;
            seed.newer_holders = newer_volumes::find(file, record, &machines, &seed.machine, backup).await;
        }
        record.enter(&file.name, Phase::HandingOver)?;
        seed.hand_over(steps).await?;
        let booted = seed.follow(*until, steps).await;
        Stop::after_boot(&seed, booted).await
    }

    fn next_steps(&self) -> String {
        if self.restore.as_ref().is_some_and(|it| !it.old.is_empty()) && self.record.destroys.is_none() {
            return format!(
                "the old control plane is untouched; run this command again to continue, or give the restore up with `infrakit cluster \
                 login {}`, and delete its new machine, if any, at the provider",
                self.file.argument()
            );
        }
        if self.restore.is_some() && self.record.restores.is_none() {
            return format!(
                "the data is restored; `infrakit cluster create {}` waits for the remaining machines",
                self.file.argument()
            );
        }
        format!(
            "run this command again to continue, or remove everything with `infrakit cluster delete {}`",
            self.file.argument()
        )
    }

    /// Adds what exists, and how to continue.
    async fn explain(&self, failure: Failure) -> Failure {
        if self.record.phase == Phase::Absent && self.record.abandoned.is_empty() {
            return failure;
        }
        let exists = match tokio::time::timeout(SUMMARY_TIMEOUT, self.account.list()).await {
            Ok(Ok(assets)) => format!("the cluster has {}", summary(&assets)),
            _ => "the cluster may have machines and other resources".to_owned(),
        };
        let cause = format!("{}\n{exists}", failure.cause);
        let remedy =
            format!("{}\n{}", failure.remedy.trim_end_matches("; nothing was changed"), self.next_steps());
        failure.cause(cause.trim()).remedy(remedy.trim())
    }
}

#[cfg(test)]
mod tests {
    use model::draft::{self, Yaml};

    use super::*;

    #[test]
    fn a_refused_creation_starts_again_with_another_size_but_not_in_another_account() {
        let read = |provider: &str| {
            let text = format!(
                "kind: cluster\nmetadata: {{name: prod}}\nproperties:\n  Swarm: {{}}\n  Provider: {{Plugin: {provider}}}\n  Access: {{SSHKey: key.pub}}"
            );
            ClusterFile::new("f", &draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap().objects[0])
                .unwrap()
        };
        let properties = read("digitalocean, Properties: {size: small}").properties;
        let record = Record { phase: Phase::Creating, properties, ..Record::default() };
        let start = |provider: &str| Start::of(&read(provider), &record, &[]).ok();
        assert_eq!(start("digitalocean, Properties: {size: large}"), Some(Start::Again));
        assert_eq!(start("packet, Properties: {size: small}"), None);
    }
}
