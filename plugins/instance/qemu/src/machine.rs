//! One virtual machine: a directory, and a process that belongs to nobody.
//!
//! ```text
//! instance-N/machine.json   what was asked for, and which ports of the host lead to it
//! instance-N/seed/          user-data and meta-data for cloud-init, and `config`, as HyperKit's machines had it
//! instance-N/disk           unless it has a logical id: then its disk is `disks/LOGICAL-ID`, and stays
//! instance-N/console        what it prints
//! instance-N/qmp            a socket of QEMU's monitor
//! instance-N/pid            locked by QEMU as long as it runs, so that there is no second one
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use model::{InstanceId, LogicalId, RunStatus};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use spi::{Class, Error, InstanceSpec};
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use crate::properties::{self, Properties};
use crate::qmp;

/// How long it may take to make a disk, which copies nothing.
const DISK_WITHIN: Duration = Duration::from_secs(10);
/// How long QEMU may take until it runs.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
/// How long it may take to write its disks when it is to end.
const ENDS_WITHIN: Duration = Duration::from_secs(5);
/// How long a guest may take to shut down: callers wait for 15 s.
const SHUTS_DOWN_WITHIN: Duration = Duration::from_secs(10);
const LOOKS_EVERY: Duration = Duration::from_millis(10);
/// What the name of something begins with that is not whole yet, or not any more. No name of a machine or disk does.
pub(crate) const PART: &str = ".part-";

/// How QEMU is run.
pub(crate) struct Qemu {
    pub(crate) program: PathBuf,
    /// Its accelerators, in the order in which they are tried.
    pub(crate) accel: String,
}

/// What is kept of a machine.
#[derive(Serialize, Deserialize)]
struct Kept {
    spec: Box<RawValue>,
    /// Ports of the host, by those of the machine.
    ports: BTreeMap<u16, u16>,
}

/// A machine that was made.
pub(crate) struct Machine {
    pub(crate) id: InstanceId,
    pub(crate) dir: PathBuf,
    pub(crate) spec: InstanceSpec,
    pub(crate) ports: BTreeMap<u16, u16>,
}

pub(crate) fn failed(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::internal(format!("{}: {error}", path.display()))
}

/// In an option of QEMU, a comma ends a value.
fn quoted(path: &Path) -> String {
    path.display().to_string().replace(',', ",,")
}

impl Machine {
    /// Reads the machine in a directory; none if there is no such machine.
    pub(crate) fn read(id: &InstanceId, dir: PathBuf) -> Result<Option<Self>, Error> {
        let path = dir.join("machine.json");
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(|error| failed(&path, error))?,
        };
        let kept: Kept = serde_json::from_str(&text).map_err(|error| failed(&path, error))?;
        let spec = spi::instance_spec_from_json(kept.spec.get()).map_err(|error| failed(&path, error))?;
        Ok(Some(Self { id: id.clone(), dir, spec, ports: kept.ports }))
    }

    /// Writes all that belongs to a new machine, which is there at once or not at all. Its ports are not among those of others.
    /// Says whether its disk is new, too.
    pub(crate) async fn make(
        id: &InstanceId,
        home: &Path,
        spec: &InstanceSpec,
        properties: &Properties,
        taken: &BTreeSet<u16>,
    ) -> Result<(Self, bool), Error> {
        let (dir, part) = (home.join(id.as_str()), home.join(format!("{PART}{id}")));
        remove(&part)?;
        let whole = |path: &Path| fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        whole(&part.join("seed")).map_err(|error| failed(&part, error))?;
        let name = spec.logical_id.as_ref().map_or(id.as_str(), LogicalId::as_str);
        for (file, text) in [
            ("seed/user-data", spec.init.clone()),
            ("seed/config", spec.init.clone()),
            ("seed/meta-data", format!("instance-id: {id}\nlocal-hostname: {name}\n")),
        ] {
            fs::write(part.join(file), text).map_err(|error| failed(&part.join(file), error))?;
        }
        let ports = free_ports(&properties.ports, taken).map_err(Error::internal)?;
        let made = Self { id: id.clone(), dir: part.clone(), spec: spec.clone(), ports };
        made.keep()?;
        let disk = made.disk(home)?;
        let is_there = disk.try_exists().map_err(|error| failed(&disk, error))?;
        if !is_there {
            let parent = disk.parent().expect("it is in a directory");
            whole(parent).map_err(|error| failed(parent, error))?;
            make_disk(&disk, properties).await?;
        }
        fs::rename(&part, &dir).map_err(|error| failed(&dir, error))?;
        Ok((Self { dir, ..made }, !is_there))
    }

    /// Writes down what it is.
    pub(crate) fn keep(&self) -> Result<(), Error> {
        let spec = RawValue::from_string(spi::instance_spec_to_json(&self.spec)).map_err(Error::internal)?;
        let kept =
            serde_json::to_string(&Kept { spec, ports: self.ports.clone() }).map_err(Error::internal)?;
        let path = self.dir.join("machine.json");
        spi::replace_file(&path, &kept).map_err(|error| failed(&path, error))
    }

    /// The file of its disk, whether it has one or not.
    pub(crate) fn disk(&self, home: &Path) -> Result<PathBuf, Error> {
        let Some(logical_id) = &self.spec.logical_id else { return Ok(self.dir.join("disk")) };
        let name = logical_id.as_str();
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        if name.starts_with('.') || !name.chars().all(plain) {
            return Err(Error::invalid(format!(
                "qemu: the logical id `{name}` cannot be the name of a disk"
            )));
        }
        Ok(home.join("disks").join(name))
    }

    /// The process, if it runs. A number that another process has now is not it.
    pub(crate) fn process(&self) -> Option<Pid> {
        let pid = fs::read_to_string(self.dir.join("pid")).ok()?.trim().parse().ok()?;
        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let own = self.id.as_str().as_bytes();
        line.split(|it| *it == 0).any(|it| it == own).then(|| Pid::from_raw(pid)).flatten()
    }

    /// Whether it runs, or did once.
    pub(crate) fn has_run(&self) -> bool {
        self.dir.join("console").exists()
    }

    /// Starts it, unless it runs.
    pub(crate) async fn start(&self, home: &Path, qemu: &Qemu) -> Result<(), Error> {
        if self.process().is_some() {
            return Ok(());
        }
        let properties = properties::read(&self.spec.properties)?;
        let mut command = Command::new(&qemu.program);
        command
            .args(self.words(&properties, &self.disk(home)?, &qemu.accel))
            // A socket has a short path.
            .current_dir(&self.dir)
            .stdin(Stdio::null());
        // It returns when the machine runs, which is then nobody's child. Whoever waits no longer lets it go on.
        let ended = timeout(STARTS_WITHIN, command.output()).await;
        let ended = ended.map_err(|_| Error::unsure(format!("qemu: {} has not started yet", self.id)))?;
        let ended = ended.map_err(|error| {
            Error::new(Class::Unavailable, format!("qemu: `{}`: {error}", qemu.program.display()))
        })?;
        if ended.status.success() || self.process().is_some() {
            return Ok(());
        }
        let why = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
        Err(Error::new(Class::Exhausted, format!("qemu: {why}")))
    }

    fn words(&self, properties: &Properties, disk: &Path, accel: &str) -> Vec<String> {
        // Without ACPI, a small machine tells the kernel itself where its devices are.
        let (bus, machine) = match properties.machine.as_str() {
            "microvm" => ("device", "microvm,acpi=off"),
            other => ("pci", other),
        };
        let mut words: Vec<String> = [
            "-nodefaults -no-user-config -display none -daemonize -cpu max -serial file:console",
            &format!("-machine {machine},accel={accel}"),
            &format!("-smp {} -m {}", properties.cpus, properties.memory),
            "-qmp unix:qmp,server=on,wait=off",
        ]
        .iter()
        .flat_map(|it| it.split(' '))
        .map(str::to_owned)
        .collect();
        let mut add = |name: &str, value: String| words.extend([name.to_owned(), value]);
        add("-name", self.id.to_string());
        add("-pidfile", self.dir.join("pid").display().to_string());
        // cloud-init finds the seed disk by its label. The path must be absolute: QEMU 7.2 opens the files of a vvfat disk on
        // first read, after `-daemonize` has changed to `/`. With a relative path the guest sees empty files and no error.
        let seed = quoted(&self.dir.join("seed"));
        let driver = format!("file.driver=vvfat,file.dir={seed},file.label=cidata");
        add("-drive", format!("if=none,id=seed,format=raw,read-only=on,{driver}"));
        add("-device", format!("virtio-blk-{bus},drive=seed"));
        if disk.exists() {
            add("-drive", format!("if=none,id=disk,format=qcow2,file={}", quoted(disk)));
            // A kernel comes first.
            add("-device", format!("virtio-blk-{bus},drive=disk,bootindex=1"));
        }
        if let Some(iso) = &properties.iso {
            add("-drive", format!("if=none,id=iso,format=raw,read-only=on,file={}", quoted(iso)));
            add("-device", format!("virtio-scsi-{bus}"));
            add("-device", "scsi-cd,drive=iso,bootindex=2".to_owned());
        }
        if let Some(uuid) = &properties.uuid {
            add("-uuid", uuid.clone());
        }
        let hash = blake3::hash(self.id.as_str().as_bytes());
        let [a, b, c, ..] = hash.as_bytes();
        if properties.vsock {
            // The first three have other meanings.
            let number = u32::from_be_bytes([0, *a, *b, *c]) + 3;
            add("-device", format!("vhost-vsock-{bus},guest-cid={number}"));
        }
        if let Some(kernel) = &properties.kernel {
            add("-kernel", kernel.display().to_string());
            add("-append", properties.cmdline.clone());
        }
        if let Some(initrd) = &properties.initrd {
            add("-initrd", initrd.display().to_string());
        }
        let forwards = self.ports.iter().map(|(to, from)| format!(",hostfwd=tcp:127.0.0.1:{from}-:{to}"));
        let net = match &properties.bridge {
            Some(bridge) => format!("bridge,id=net,br={bridge}"),
            None => format!("user,id=net{}", forwards.collect::<String>()),
        };
        add("-netdev", net);
        add("-device", format!("virtio-net-{bus},netdev=net,mac=52:54:00:{a:02x}:{b:02x}:{c:02x}"));
        words
    }

    /// How it is, and why. QEMU goes on when its guest does not, such as when the disk of the host is full.
    pub(crate) async fn status(&self) -> (RunStatus, String) {
        if self.process().is_none() {
            return (RunStatus::Stopped, String::new());
        }
        let said = qmp::execute(&self.dir, "query-status").await.unwrap_or_default();
        let Some(word) = said["status"].as_str() else {
            return (RunStatus::Unknown, "its monitor does not answer".to_owned());
        };
        let status = match word {
            "running" => return (RunStatus::Running, String::new()),
            "guest-panicked" | "internal-error" => RunStatus::Failed,
            _ => RunStatus::Paused,
        };
        (status, format!("QEMU says: {word}"))
    }

    /// Presses its power button, and waits a while for its end.
    pub(crate) async fn shut_down(&self) {
        let began = Instant::now();
        // That is a part of ACPI.
        let has_button = properties::read(&self.spec.properties).map_or(true, |it| it.machine != "microvm");
        if has_button && qmp::execute(&self.dir, "system_powerdown").await.is_some() {
            while self.process().is_some() && began.elapsed() < SHUTS_DOWN_WITHIN {
                tokio::time::sleep(LOOKS_EVERY).await;
            }
        }
    }

    /// Ends its process: the disk is whole then, as after a power cut.
    pub(crate) async fn stop(&self) -> Result<(), Error> {
        let (began, mut signal) = (Instant::now(), Signal::TERM);
        while let Some(process) = self.process() {
            if began.elapsed() > ENDS_WITHIN * 2 {
                return Err(Error::unsure(format!("qemu: {} does not end", self.id)));
            }
            if began.elapsed() > ENDS_WITHIN {
                signal = Signal::KILL;
            }
            // It may have ended since.
            let _ = kill_process(process, signal);
            tokio::time::sleep(LOOKS_EVERY).await;
        }
        Ok(())
    }

    /// Removes what was made with it, at once. The disk of a logical id stays.
    pub(crate) fn forget(&self) -> Result<(), Error> {
        let gone = self.dir.with_file_name(format!("{PART}{}", self.id));
        remove(&gone)?;
        fs::rename(&self.dir, &gone).map_err(|error| failed(&self.dir, error))?;
        remove(&gone)
    }
}

/// Removes a directory or a file, if it is there.
pub(crate) fn remove(path: &Path) -> Result<(), Error> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Free ports of this host for those of a machine.
fn free_ports(wanted: &[u16], taken: &BTreeSet<u16>) -> std::io::Result<BTreeMap<u16, u16>> {
    // Each is held until all are found.
    let (mut held, mut ports) = (Vec::new(), BTreeMap::new());
    for port in wanted {
        let free = loop {
            let listener = TcpListener::bind(("127.0.0.1", 0))?;
            let free = listener.local_addr()?.port();
            held.push(listener);
            if !taken.contains(&free) {
                break free;
            }
        };
        ports.insert(*port, free);
    }
    Ok(ports)
}

/// An empty disk, or one that has what an image has; none if neither is wanted. It is there when it is whole, and never takes the place of
/// another.
async fn make_disk(disk: &Path, properties: &Properties) -> Result<(), Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Image {
        format: String,
        virtual_size: u64,
    }
    let part =
        disk.with_file_name(format!("{PART}{}", disk.file_name().unwrap_or_default().to_string_lossy()));
    let size = properties.disk_size.map(|it| it.to_string());
    let (part_name, size_name) = (part.display().to_string(), size.as_deref());
    match (&properties.image, size_name) {
        (None, None) => return Ok(()),
        (None, Some(size)) => image(&["create", "-q", "-f", "qcow2", &part_name, size]).await.map(drop)?,
        (Some(base), size) => {
            let base_name = base.display().to_string();
            let told = image(&["info", "--output=json", "-U", &base_name]).await?;
            let told: Image = serde_json::from_slice(&told).map_err(|error| failed(base, error))?;
            let Image { format, virtual_size } = told;
            if properties.disk_size.is_some_and(|it| it < virtual_size) {
                let least = virtual_size.div_ceil(1 << 20);
                return Err(Error::invalid(format!("qemu: disk_size: the image has {least} MiB already")));
            }
            let mut words = vec!["create", "-q", "-f", "qcow2", "-F", &format, "-b", &base_name, &part_name];
            words.extend(size);
            image(&words).await?;
        }
    }
    fs::hard_link(&part, disk).and_then(|()| fs::remove_file(&part)).map_err(|error| failed(disk, error))
}

/// What `qemu-img` says.
async fn image(words: &[&str]) -> Result<Vec<u8>, Error> {
    let asked = Command::new("qemu-img").args(words).stdin(Stdio::null()).kill_on_drop(true).output();
    let ended = timeout(DISK_WITHIN, asked).await;
    let ended = ended.map_err(|_| Error::new(Class::Exhausted, "qemu-img: it takes too long"))?;
    let ended = ended.map_err(|error| Error::new(Class::Unavailable, format!("qemu-img: {error}")))?;
    if ended.status.success() {
        return Ok(ended.stdout);
    }
    let why = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
    Err(Error::new(Class::Exhausted, format!("qemu: {why}")))
}
