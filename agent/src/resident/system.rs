//! Installs the operating system's security updates, and reboots the machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::proto as pb;
use kit::boot::APT_CHANGE;
use serde::{Deserialize, Serialize};
use spi::boot::RUNTIME_PACKAGES;
use template::shell_quote;

use super::enrollment::is_service;
use super::record::Stored;
use super::script::{Installer, run_script};
use crate::console;
use crate::error::{Error, cannot_use};

const RECORD: &str = "step-agent-system";
/// Exists while updates of the container runtime wait for a reboot.
const DEFERRED: &str = "step-agent-deferred";
/// Exists from the order to reboot until the reboot, which empties `/run`.
const REBOOT_PENDING: &str = "/run/infrakit-reboot";
const REBOOT_REQUIRED: &str = "/run/reboot-required";
const RUNTIME_WORKS: &str = include_str!("runtime_works.sh");
/// Kubernetes takes longest, with 50 s.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(75);
/// For this long after a download, an installation does not read the package sources again.
const MAX_DOWNLOAD_AGE: Duration = Duration::from_mins(15);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The latest order for security updates that has ended.
    patched: u64,
    patch_failure: String,
    /// The latest order to reboot.
    reboot: u64,
    /// The latest order after which the machine has come back.
    rebooted: u64,
}

pub(super) struct System {
    record: Stored<Record>,
    deferred: PathBuf,
    /// The latest order to download that has ended.
    download: u64,
    /// When that has succeeded, unless an installation has followed.
    downloaded_at: Option<Instant>,
}

impl System {
    /// `None` unless the agent is a service of the machine.
    pub(super) fn open(state_dir: &Path) -> Result<Option<Self>, Error> {
        let open = || {
            let record = Stored::open(state_dir.join(RECORD))?;
            Ok(Self { record, deferred: state_dir.join(DEFERRED), download: 0, downloaded_at: None })
        };
        is_service(state_dir).then(open).transpose()
    }

    /// An orchestrator calls a node ready until it misses its heartbeats. So a reboot ends only when the runtime works, or when the
    /// orchestrator must have noticed that it does not.
    pub(super) async fn finish_reboot(&mut self) -> Result<(), Error> {
        if self.record.rebooted == self.record.reboot || Path::new(REBOOT_PENDING).exists() {
            return Ok(());
        }
        let wait = async {
            while run_script(RUNTIME_WORKS).await.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        let _ = tokio::time::timeout(HEARTBEAT_TIMEOUT, wait).await;
        self.record.rebooted = self.record.reboot;
        self.save()
    }

    pub(super) fn report(&self) -> pb::OperatingSystem {
        pb::OperatingSystem {
            hostname: fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned(),
            patched: self.record.patched,
            patch_failure: self.record.patch_failure.clone(),
            needs_reboot: Path::new(REBOOT_REQUIRED).exists() || self.deferred.exists(),
            rebooted: self.record.rebooted,
        }
    }

    /// Calls functions of `patch.sh`. Returns why they have failed, or nothing.
    async fn run(&self, commands: &str, installer: &Installer<'_>) -> String {
        let runtime = shell_quote(&RUNTIME_PACKAGES.join(" "));
        let deferred = shell_quote(&self.deferred.to_string_lossy());
        let script = format!(
            "runtime={runtime} deferred={deferred}\n{APT_CHANGE}{}{commands}\n",
            include_str!("patch.sh")
        );
        installer.run(&script).await.err().map(|it| it.to_string()).unwrap_or_default()
    }

    fn save(&mut self) -> Result<(), Error> {
        self.record.save().map_err(cannot_use(&self.record.path))
    }

    /// Carries out each order once, unless a later installation has ended. A failure is left to the installation, which repeats the work.
    pub(super) async fn download(&mut self, order: u64, installer: &Installer<'_>) {
        if order > self.download.max(self.record.patched) {
            self.download = order;
            let failure = self.run("find_updates; download_updates", installer).await;
            self.downloaded_at = failure.is_empty().then(Instant::now);
        }
    }

    /// Carries out each order once. 0 is no order.
    pub(super) async fn patch(&mut self, order: u64, installer: &Installer<'_>) -> Result<(), Error> {
        if order == 0 || order == self.record.patched {
            return Ok(());
        }
        console::line("infrakit: installing security updates");
        let commands = match self.downloaded_at.take() {
            Some(at) if at.elapsed() < MAX_DOWNLOAD_AGE => "patch_system",
            _ => "find_updates; patch_system",
        };
        self.record.patch_failure = self.run(commands, installer).await;
        self.record.patched = order;
        self.save()
    }

    /// Carries out each order once. 0 is no order.
    pub(super) async fn reboot(&mut self, order: u64, installer: &Installer<'_>) -> Result<(), Error> {
        if order == 0 || order == self.record.rebooted {
            return Ok(());
        }
        if self.deferred.exists() {
            self.record.patch_failure = self.run("patch_runtime", installer).await;
        }
        fs::write(REBOOT_PENDING, "").map_err(cannot_use(Path::new(REBOOT_PENDING)))?;
        self.record.reboot = order;
        self.save()?;
        console::line("infrakit: rebooting");
        let rebooting = run_script("systemctl --no-block reboot").await;
        rebooting.map_err(|source| Error::CannotApply { step: "reboot".to_owned(), source })
    }
}
