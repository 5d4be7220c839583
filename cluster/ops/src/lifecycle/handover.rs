//! Moves the state of the stopped temporary manager to the seed, over SSH. The seed restores it like a backup when it starts its manager.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use agent::boot::{FOUNDING_FILE, HANDED_OVER, STATE_DIR};
use api::JoinToken;
use blueprint::MANAGER_PORT;
use data_encoding::{BASE64, HEXLOWER};
use manager::recovery::Survivor;
use model::boot::ADDRESS_CHECK;
use model::{Description, GroupId, InstanceId, InstanceRef};
use serde_json::json;
use spi::Location;
use spi::boot::{Architecture, BootData};
use spi::ssh_keys::Fingerprint;
use tokio::time::sleep;

use super::program;
use super::seed::data_directory;
use crate::access::home::{self, Record, StoredPhase, cannot_use};
use crate::access::host_keys;
use crate::access::ssh::Remote;
use crate::backups::local_backup::LocalBackup;
use crate::console::Steps;
use crate::control_plane::repair;
use crate::exit;
use crate::failure::Failure;
use crate::provider::account::{Account, Asset, POLL_INTERVAL};
use crate::spec::file::ClusterFile;

const FUNCTIONS: &str = include_str!("handover.sh");
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// sshd blocks an address whose logins fail more often than this.
const DENIAL_INTERVAL: Duration = Duration::from_secs(5);
const SSH_START_TIME: Duration = Duration::from_secs(45);
/// By then, a firewall is a likelier cause than a slow boot.
const HINT_DELAY: Duration = Duration::from_secs(90);

pub(crate) fn read_program(architecture: Architecture) -> Result<Vec<u8>, Failure> {
    let path = program::find(architecture)?;
    std::fs::read(&path).map_err(cannot_use(&path))
}

/// Gives a manager the programs that this machine has for other architectures than the manager's own.
pub(crate) async fn upload_other_programs(remote: &Remote, own: Architecture) -> Result<(), Failure> {
    for other in Architecture::ALL.iter().filter(|it| **it != own && program::find(**it).is_ok()) {
        remote
            .upload(read_program(*other)?, &format!("/usr/lib/infrakit/programs/infrakit-{}", other.as_str()))
            .await?;
    }
    Ok(())
}

/// The output of the function `probe`.
struct Probe(String);

impl Probe {
    fn all(&self, key: &str) -> impl Iterator<Item = &str> {
        let prefix = format!("{key} ");
        self.0.lines().filter_map(move |it| it.strip_prefix(&prefix))
    }

    fn get(&self, key: &str) -> &str {
        self.all(key).next().unwrap_or_default()
    }

    fn has(&self, key: &str) -> bool {
        !self.get(key).is_empty()
    }
}

pub(crate) struct Seed {
    file: Rc<ClusterFile>,
    pub(crate) machine: Description,
    remote: Remote,
    probe: Probe,
    /// The key with which it has answered, until [`Seed::verify_host_key`] has stored that key.
    unverified_key: Option<Fingerprint>,
    is_restore: bool,
    /// The old control-plane machines that a restore has kept.
    pub(crate) retired: Vec<InstanceId>,
    /// The workers that survive a restore, and may hold volumes that are newer than its backup.
    pub(crate) newer_holders: Vec<Asset>,
}

async fn call(remote: &Remote, commands: &str) -> Result<String, Failure> {
    remote.run(&format!("{FUNCTIONS}\n{commands}")).await
}

fn write_commands<const N: usize>(files: [(&str, Vec<u8>); N]) -> String {
    files.map(|(name, bytes)| format!("echo {} | base64 -d >{name}\n", BASE64.encode(&bytes))).concat()
}

/// Whether it is certain that no manager of the cluster runs, and that none will.
pub(crate) async fn revoke(file: &ClusterFile, seed: &Description) -> Result<bool, Failure> {
    Ok(call(&file.logins().remote(seed, None)?, "revoke").await?.ends_with("revoked"))
}

impl Seed {
    /// Waits until the seed has run its user data. Call [`Seed::verify_host_key`] next.
    pub(crate) async fn connect(
        file: &Rc<ClusterFile>,
        account: &Account,
        record: &Record,
        until: Instant,
        steps: &mut Steps,
    ) -> Result<Self, Failure> {
        const STEP: &str = "waiting for SSH on the first machine";
        let id = record.seed.as_str();
        // The seed gets the key in its tag from this command, so until then it has a key of its own.
        let has_unknown_key = record.phase == StoredPhase::Seeded && !file.blueprint.features().hosts;
        let mut key = None;
        let began = Instant::now();
        loop {
            let listed = account.machines().await;
            let mut why = match listed.map(|all| all.into_iter().find(|it| it.instance.id.as_str() == id)) {
                // A host may be rebooting after its patches, and a listing needs most hosts.
                Err(failure) if file.blueprint.features().hosts => failure.cause,
                Err(failure) => return Err(failure),
                Ok(None) if began.elapsed() > account.lag().await? + HINT_DELAY => {
                    return Err(Failure::new(format!(
                        "the provider no longer lists the first machine, {id}"
                    )));
                }
                Ok(None) => "the provider does not list the machine yet".to_owned(),
                Ok(Some(it)) => {
                    match Self::ready(file, it.instance, has_unknown_key.then_some(&mut key)).await {
                        Ok(seed) => return Ok(Self { is_restore: record.restores.is_some(), ..seed }),
                        Err(why) => why,
                    }
                }
            };
            // cloud-init may replace the keys after sshd has started.
            key = key.filter(|_| !why.contains(host_keys::REFUSAL));
            if began.elapsed() > HINT_DELAY && why.contains("timed out") {
                why += "; does the firewall, or Access.From, allow your address?";
            }
            if Instant::now() > until {
                return Err(Failure::new(format!("timed out {STEP}")).cause(why).exit(exit::DEADLINE));
            }
            // Every machine refuses SSH while it starts.
            steps.explains(STEP, if began.elapsed() > SSH_START_TIME { &why } else { "" });
            sleep(if why.contains("Permission denied") { DENIAL_INTERVAL } else { POLL_INTERVAL * 2 }).await;
        }
    }

    /// The error says what is missing. With `presented`, any host key is accepted, and remembered there for the next attempt.
    async fn ready(
        file: &Rc<ClusterFile>,
        machine: Description,
        presented: Option<&mut Option<Fingerprint>>,
    ) -> Result<Self, String> {
        let explain = |it: Failure| match it.cause.contains(host_keys::REFUSAL) {
            true => it.cause.replace('\n', " "),
            false => it.cause.lines().last().unwrap_or_default().to_owned(),
        };
        let mut logins = file.logins();
        if let Some(presented) = presented {
            if presented.is_none() {
                *presented = Some(logins.presented_host_key(&machine).await.map_err(explain)?);
            }
            logins.unverified_key = *presented;
        }
        let remote = logins.remote(&machine, None).map_err(|it| it.cause)?;
        let probe = call(&remote, "probe").await.map(Probe).map_err(explain)?;
        let seed = Self {
            file: Rc::clone(file),
            machine,
            remote,
            probe,
            unverified_key: logins.unverified_key,
            is_restore: false,
            retired: Vec::new(),
            newer_holders: Vec::new(),
        };
        if !seed.probe.has("token") {
            let state = seed.machine.state.filter(|it| it.status == model::RunStatus::Failed);
            return Err(state.map_or("it has not run its user data yet".to_owned(), |it| it.message));
        }
        // Hetzner's private interface can appear minutes after the boot.
        let address = seed.address();
        let is_missing = address.parse::<Ipv4Addr>().is_ok_and(|it| it.is_private())
            && seed.probe.get("addresses").split(' ').all(|it| it != address);
        if is_missing {
            return Err(format!(
                "it does not have its address {address} yet; if that lasts, the image does not configure its private interface by DHCP"
            ));
        }
        Ok(seed)
    }

    /// Stores the seed's host key, if the seed has shown its boot token through a connection with that key.
    pub(crate) async fn verify_host_key(&mut self) -> Result<(), Failure> {
        let Some(key) = self.unverified_key.take() else { return Ok(()) };
        self.authenticate().await?;
        host_keys::confirm(&home::directory(&self.file.name)?, self.machine.id.as_str(), key)
    }

    /// Where the other machines reach it.
    fn address(&self) -> String {
        Location::of(&self.machine).addresses.into_iter().next().unwrap_or_default()
    }

    pub(crate) fn check_address(&self) -> Result<(), Failure> {
        // An adopted cluster has run with its ranges.
        let Some(address) =
            self.address().parse::<Ipv4Addr>().ok().filter(|_| self.file.cluster.adopted.is_none())
        else {
            return Ok(());
        };
        match self.file.cluster.orchestrator.ranges().into_iter().find(|(_, it)| it.contains(&address)) {
            Some((field, range)) => Err(Failure::new(format!(
                "{field} ({range}) contains the first machine's address, {address}"
            ))
            .remedy("choose a range that does not overlap the machines' network")),
            None => Ok(()),
        }
    }

    /// Whether the seed can never get the state, or has kept the other machines waiting for too long.
    pub(crate) async fn is_unusable(&self) -> Result<bool, Failure> {
        if self.probe.has("step-revoked") || self.probe.has("late") {
            return revoke(&self.file, &self.machine).await;
        }
        Ok(!self.probe.has("infrakit")
            && self.state().await?.state.boots.iter().all(|(_, it)| it.data.is_none()))
    }

    /// Whether its manager starts early, and its boot then waits for [`Seed::release`].
    pub(crate) async fn is_founder(&self) -> Result<bool, Failure> {
        Ok(!self.is_restore && self.state().await?.state.is_founding())
    }

    async fn state(&self) -> Result<raft::Backup, Failure> {
        let mut backup = Survivor::read(&data_directory(&self.file.name)?, None).await?.into_backup();
        let is_retired = |it: &InstanceRef| self.retired.contains(&it.id);
        backup.state.end_rebuild(&GroupId::new(self.file.control_plane()), &is_retired);
        // A restore starts its manager last, because that manager would take the surviving workers for broken.
        backup.state.set_founding(!self.is_restore && backup.state.level >= 5);
        for worker in &self.newer_holders {
            let instance = InstanceRef::new(&worker.plugin, &worker.instance.id);
            backup.state.presume_newer_volumes(&GroupId::new(worker.tag(model::tags::GROUP)), &instance);
        }
        Ok(backup)
    }

    /// Uploads what the flavor's boot script needs to start from the backup. `machines` are those that the cluster still has.
    pub(crate) async fn load(
        &self,
        backup: &LocalBackup,
        machines: &[Asset],
        steps: &mut Steps,
    ) -> Result<(), Failure> {
        if self.probe.has("infrakit") {
            return Ok(());
        }
        self.authenticate().await?;
        steps.waits("handing over: uploading the backup", "");
        self.remote
            .upload_stream(
                backup.snapshot_bytes,
                backup.snapshot().await?,
                &format!("{STATE_DIR}/step-snapshot"),
            )
            .await?;
        self.remote
            .upload(
                repair::restore_script(&self.file, machines, &backup.managers.state).into_bytes(),
                &format!("{STATE_DIR}/step-restore"),
            )
            .await
    }

    /// This can be repeated, and also retries a failed boot step.
    pub(crate) async fn start_boot(&self, steps: &mut Steps) -> Result<(), Failure> {
        if self.probe.has("infrakit") {
            return call(&self.remote, "resume").await.map(drop);
        }
        let files = self.files().await?;
        let name = self.probe.get("architecture");
        let own = Architecture::named(name).ok_or_else(|| {
            Failure::new(format!("the first machine has the unsupported architecture {name}"))
        })?;
        if !self.probe.has("uploaded") {
            steps.waits("handing over: uploading infrakit", "");
            upload_other_programs(&self.remote, own).await?;
            self.remote.upload(read_program(own)?, &format!("{STATE_DIR}/uploaded")).await?;
        }
        call(&self.remote, &format!("write_files() {{\n{files}}}\nstart\nresume")).await.map(drop)
    }

    /// The seed accepts the state only once, and starts its manager with it.
    pub(crate) async fn upload_state(&self, steps: &mut Steps) -> Result<(), Failure> {
        steps.waits("handing over: uploading the state", "");
        let backup = self.authenticate().await?.0;
        let key = raft::Key::draw();
        let files = write_commands([
            ("step-new-state", backup.seal(&key)),
            ("step-state-key", HEXLOWER.encode(key.expose()).into_bytes()),
        ]);
        call(&self.remote, &format!("write_files() {{\n{files}}}\ncommit")).await.map(drop)
    }

    /// Tells the seed that the cluster has no other control plane. A founder then lets the other machines join, and the seed of a
    /// restore starts its orchestrator.
    pub(crate) async fn release(&self, steps: &mut Steps) -> Result<(), Failure> {
        call(&self.remote, "touch step-fenced\nsync .").await?;
        steps.done("the first machine has the state, and continues by itself");
        Ok(())
    }

    /// Returns the state, and the seed's boot data in it.
    async fn authenticate(&self) -> Result<(raft::Backup, BootData), Failure> {
        let backup = self.state().await?;
        // A login by key cannot be relayed, so only the real seed can show the token from its user data.
        let boot =
            self.probe.get("token").parse::<JoinToken>().ok().and_then(|it| backup.state.boots.get(&it.id()));
        let Some(data) =
            boot.and_then(|it| serde_json::from_slice::<BootData>(it.data.as_ref()?.expose()).ok())
        else {
            return Err(Failure::new(format!(
                "the machine at {} has no valid boot token, so the cluster's keys were not uploaded to it",
                self.remote.login.address
            ))
            .cause("another machine may answer at that address"));
        };
        Ok((backup, data))
    }

    /// The commands that write what the seed would otherwise fetch from a manager.
    async fn files(&self) -> Result<String, Failure> {
        let (backup, mut data) = self.authenticate().await?;
        data.is_founder = backup.state.is_founding();
        data.join_token = "restore".to_owned();
        let host = self.address();
        let manager = host
            .parse::<IpAddr>()
            .map_or(format!("{host}:{MANAGER_PORT}"), |it| SocketAddr::new(it, MANAGER_PORT).to_string());
        let id = json!(self.machine.id.as_str());
        let plugin = json!(self.file.plugin.types[0]);
        let files = [
            ("managers", manager.into_bytes()),
            ("seed.yaml", format!("instance: {id}\ninstance-plugin: {plugin}\n").into_bytes()),
            ("data", json!(data).to_string().into_bytes()),
            (HANDED_OVER, Vec::new()),
        ];
        let founding = data.is_founder.then(|| write_commands([(FOUNDING_FILE, Vec::new())]));
        Ok(write_commands(files) + &founding.unwrap_or_default())
    }

    /// Whether the seed's boot has failed because a download site blocks its address. If so, no manager will ever run on it.
    pub(crate) async fn is_blocked(&self) -> bool {
        let has_failed_check =
            |it: Probe| it.has("failed") && it.get("step").trim_matches('`') == ADDRESS_CHECK;
        // A host keeps its address, so its boot is retried instead.
        !self.file.blueprint.features().hosts
            && call(&self.remote, "probe").await.map(Probe).is_ok_and(has_failed_check)
            && revoke(&self.file, &self.machine).await.unwrap_or(false)
    }

    /// Shows the seed's boot steps until the last has ended.
    pub(crate) async fn follow(&self, until: Instant, steps: &mut Steps) -> Result<(), Failure> {
        self.follow_until("finished", until, steps).await
    }

    /// In a restore, the seed installs its packages, and then waits for [`Seed::release`].
    pub(crate) async fn await_installation(&self, until: Instant, steps: &mut Steps) -> Result<(), Failure> {
        self.follow_until("step-awaits-fencing", until, steps).await
    }

    async fn follow_until(&self, marker: &str, until: Instant, steps: &mut Steps) -> Result<(), Failure> {
        let mut step = String::new();
        let mut why = String::new();
        while Instant::now() < until {
            match call(&self.remote, "probe").await.map(Probe) {
                Ok(probe) if probe.has(marker) => return Ok(()),
                Ok(probe) => {
                    why = Vec::from_iter(probe.all("log")).join("\n");
                    if probe.has("failed") || probe.get("unit") == "failed" {
                        return Err(Failure::new(format!(
                            "the boot step {} failed on the first machine",
                            probe.get("step")
                        ))
                        .cause(why));
                    }
                    if probe.has("step") && probe.get("step") != step {
                        step = probe.get("step").to_owned();
                        steps.done(&format!("first machine: its boot step {step} is running"));
                    }
                }
                // A step may reboot the machine.
                Err(failure) => why = failure.cause,
            }
            steps.waits("booting the first machine", why.lines().last().unwrap_or_default());
            sleep(PROBE_INTERVAL).await;
        }
        Err(Failure::new(format!("timed out in the boot step {step} of the first machine"))
            .cause(why)
            .exit(exit::DEADLINE))
    }
}
