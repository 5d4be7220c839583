//! One virtual machine: a directory, and a process that belongs to nobody.
//!
//! ```text
//! instance-N/machine.json   what was asked for, and which ports of the host lead to it
//! instance-N/seed/          user-data and meta-data for cloud-init, and `config`, as HyperKit's machines had it
//! instance-N/seed.iso       the same as ISO 9660, in place of `seed/`, for a machine with the property `boot`
//! instance-N/root           an overlay of `boot.disk`
//! instance-N/disk           unless it has a logical id: then its disk is `disks/LOGICAL-ID`, and stays
//! instance-N/console        what it prints
//! instance-N/qmp            a socket of QEMU's monitor
//! instance-N/pid            locked by QEMU as long as it runs, so that there is no second one
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit::boot;
use kit::process::{RunError, Runner};
use kit::state::{self, failed};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use spi::{Class, Error, InstanceSpec};
use tokio::process::Command;
use tokio::time::Instant;
use types::{InstanceId, LogicalId, RunStatus};

use crate::boot_source::BootSource;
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

/// In an option of QEMU, a comma ends a value.
fn quoted(path: &Path) -> String {
    path.display().to_string().replace(',', ",,")
}

impl Machine {
    /// Reads the machine in a directory; none if there is no such machine.
    pub(crate) fn read(id: &InstanceId, dir: PathBuf) -> Result<Option<Self>, Error> {
        let path = dir.join("machine.json");
        let Some(text) = state::read(&path)? else { return Ok(None) };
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
        source: &BootSource,
        taken: &BTreeSet<u16>,
    ) -> Result<(Self, bool), Error> {
        let dir = home.join(id.as_str());
        let part = state::partial(&dir);
        state::remove(&part)?;
        write_seed(&state::open(&part)?, id, spec, properties)?;
        if let Some(base) = &source.disk {
            let (file, root) = (base.path.display().to_string(), part.join("root").display().to_string());
            image(&["create", "-q", "-f", "qcow2", "-F", base.format, "-b", &file, &root]).await?;
        }
        let ports = free_ports(&properties.ports, taken).map_err(Error::internal)?;
        let made = Self { id: id.clone(), dir: part.clone(), spec: spec.clone(), ports };
        made.keep()?;
        let disk = made.disk(home)?;
        let is_there = disk.try_exists().map_err(|error| failed(&disk, error))?;
        if !is_there {
            state::open(disk.parent().expect("it is in a directory"))?;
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
        state::write(&self.dir.join("machine.json"), &kept)
    }

    /// The file of its disk, whether it has one or not.
    pub(crate) fn disk(&self, home: &Path) -> Result<PathBuf, Error> {
        let Some(logical_id) = &self.spec.logical_id else { return Ok(self.dir.join("disk")) };
        let name = logical_id.as_str();
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        if name.starts_with('.') || !name.chars().all(plain) {
            return Err(Error::invalid(format!(
                "qemu: the logical ID `{name}` cannot be used as a disk name; use only letters, digits \
                 and `-_.:`, and do not start with a dot"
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

    /// Starts a machine that is not running.
    pub(crate) async fn start(
        &self,
        home: &Path,
        qemu: &Qemu,
        properties: &Properties,
        source: &BootSource,
    ) -> Result<(), Error> {
        let mut command = Command::new(&qemu.program);
        command
            .args(self.words(properties, source, &self.disk(home)?, &qemu.accel))
            // A socket has a short path.
            .current_dir(&self.dir);
        // The command returns when the guest runs, as a daemon.
        let ended = Runner::new(STARTS_WITHIN).detached().run(&mut command).await;
        let ended = ended.map_err(|error| {
            Error::new(error.class(), format!("qemu: {}: `{}` {error}", self.id, qemu.program.display()))
        })?;
        if ended.status.success() || self.process().is_some() {
            return Ok(());
        }
        Err(Error::new(Class::Exhausted, format!("qemu: {}", ended.stderr)))
    }

    fn words(&self, properties: &Properties, source: &BootSource, disk: &Path, accel: &str) -> Vec<String> {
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
        // The first disk is `vda`, where images expect their root. A kernel or the network comes before it in the boot order.
        let root = self.dir.join("root");
        let disks = [("root", root.as_path()), ("disk", disk)].into_iter().filter(|(_, file)| file.exists());
        for ((name, file), order) in disks.zip([",bootindex=1", ""]) {
            add("-drive", format!("if=none,id={name},format=qcow2,file={}", quoted(file)));
            add("-device", format!("virtio-blk-{bus},drive={name}{order}"));
        }
        if properties.boot.is_none() {
            // cloud-init finds the seed disk by its label. The path must be absolute: QEMU 7.2 opens the files of a vvfat disk
            // on first read, after `-daemonize` has changed to `/`. With a relative path the guest sees empty files and no error.
            let seed = quoted(&self.dir.join("seed"));
            let driver = format!("file.driver=vvfat,file.dir={seed},file.label=cidata");
            add("-drive", format!("if=none,id=seed,format=raw,read-only=on,{driver}"));
            add("-device", format!("virtio-blk-{bus},drive=seed"));
        }
        // LinuxKit's ISO images expect to be the first CD.
        let seed = Some(self.dir.join("seed.iso")).filter(|it| it.exists());
        if source.iso.is_some() || seed.is_some() {
            add("-device", format!("virtio-scsi-{bus}"));
        }
        for (name, file, order) in [("iso", &source.iso, ",bootindex=2"), ("seed", &seed, "")] {
            let Some(file) = file else { continue };
            add("-drive", format!("if=none,id={name},format=raw,read-only=on,file={}", quoted(file)));
            add("-device", format!("scsi-cd,drive={name}{order}"));
        }
        let hash = blake3::hash(self.id.as_str().as_bytes());
        add("-uuid", properties.uuid.clone().unwrap_or_else(|| uuid(&hash.to_hex())));
        let [a, b, c, ..] = hash.as_bytes();
        if properties.vsock {
            // The first three have other meanings.
            let number = u32::from_be_bytes([0, *a, *b, *c]) + 3;
            add("-device", format!("vhost-vsock-{bus},guest-cid={number}"));
        }
        if let Some(firmware) = &properties.firmware {
            add("-bios", firmware.display().to_string());
        }
        if let Some(kernel) = &source.kernel {
            add("-kernel", kernel.display().to_string());
            add("-append", source.cmdline.clone());
        }
        if let Some(initrd) = &source.initrd {
            add("-initrd", initrd.display().to_string());
        }
        let forwards = self.ports.iter().map(|(to, from)| format!(",hostfwd=tcp:127.0.0.1:{from}-:{to}"));
        let script = source.script_url.as_ref().map(|url| format!(",bootfile={url}")).unwrap_or_default();
        let net = match &properties.bridge {
            Some(bridge) => format!("bridge,id=net,br={bridge}"),
            None => format!("user,id=net{script}{}", forwards.collect::<String>()),
        };
        add("-netdev", net);
        let order = if properties.network_boot { ",bootindex=0" } else { "" };
        add("-device", format!("virtio-net-{bus},netdev=net,mac={}{order}", crate::network::mac(&self.id)));
        words
    }

    /// How it is, and why. QEMU goes on when its guest does not, such as when the disk of the host is full.
    pub(crate) async fn status(&self) -> (RunStatus, String) {
        if self.process().is_none() {
            return (RunStatus::Stopped, String::new());
        }
        let said = qmp::execute(&self.dir, "query-status").await.unwrap_or_default();
        let Some(word) = said["status"].as_str() else {
            return (RunStatus::Unknown, "the QEMU monitor is not responding".to_owned());
        };
        let status = match word {
            "running" => return (RunStatus::Running, String::new()),
            "guest-panicked" | "internal-error" => RunStatus::Failed,
            _ => RunStatus::Paused,
        };
        (status, format!("QEMU reports the status {word}"))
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
                return Err(Error::unsure(format!(
                    "qemu: the process of {} did not exit after being killed; check `dmesg` on its host for blocked I/O",
                    self.id
                )));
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
        state::remove_atomically(&self.dir)
    }
}

/// Writes the boot data into a machine's directory. A machine that boots over the network fetches it instead.
fn write_seed(
    dir: &Path,
    id: &InstanceId,
    spec: &InstanceSpec,
    properties: &Properties,
) -> Result<(), Error> {
    let name = spec.logical_id.as_ref().map_or(id.as_str(), LogicalId::as_str);
    let files = match &properties.boot {
        Some(_) if properties.network_boot => Vec::new(),
        Some(_) => vec![("seed.iso", images::iso::user_data(id.as_str(), name, &spec.init)?)],
        // Guests that were built for these properties may expect FAT.
        None => {
            state::open(&dir.join("seed"))?;
            vec![
                ("seed/user-data", boot::user_data(&spec.init).into()),
                ("seed/config", spec.init.clone().into()),
                ("seed/meta-data", boot::meta_data(id.as_str(), name).into()),
            ]
        }
    };
    files.into_iter().try_for_each(|(file, bytes)| {
        fs::write(dir.join(file), bytes).map_err(|error| failed(&dir.join(file), error))
    })
}

/// A UUID of version 8 from a hash, so that a machine has the same one after every start. Without one, all guests have the
/// nil UUID, from which systemd and Kubernetes derive the identity of a node.
fn uuid(hex: &str) -> String {
    format!("{}-{}-8{}-a{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..32])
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
    let part = state::partial(disk);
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
                return Err(Error::invalid(format!(
                    "qemu: disk_size: must be at least the size of the image, {least} MiB"
                )));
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
    let ended =
        Runner::new(DISK_WITHIN).run(Command::new("qemu-img").args(words)).await.map_err(|error| {
            let class =
                if matches!(error, RunError::NotStarted(_)) { Class::Unavailable } else { Class::Exhausted };
            Error::new(class, format!("qemu-img {error}"))
        })?;
    if ended.status.success() {
        return Ok(ended.stdout);
    }
    Err(Error::new(Class::Exhausted, format!("qemu: {}", ended.stderr)))
}

#[cfg(test)]
mod tests {
    use types::Opaque;

    use super::*;

    #[test]
    fn the_root_disk_comes_first_and_every_machine_has_its_own_uuid() {
        let spec = spi::instance_spec_from_json("{}").expect("a spec");
        let properties = properties::read(&Opaque::from_json(r#"{"image": "/dev/null"}"#)).expect("valid");
        let words = |id: &str| {
            let machine =
                Machine { id: id.into(), dir: "/m".into(), spec: spec.clone(), ports: BTreeMap::new() };
            machine.words(&properties, &BootSource::default(), Path::new("/dev/null"), "tcg")
        };
        let disks: Vec<String> = words("a").into_iter().filter(|it| it.starts_with("virtio-blk")).collect();
        assert_eq!(disks, ["virtio-blk-pci,drive=disk,bootindex=1", "virtio-blk-pci,drive=seed"]);
        let uuid = |id| words(id).into_iter().skip_while(|it| it != "-uuid").nth(1).expect("a UUID");
        assert!(uuid("a") == uuid("a") && uuid("a") != uuid("b") && properties::is_uuid(&uuid("a")));
    }
}
