//! Virtual machines on the host of the plugin, by QEMU: the successor of HyperKit.
//!
//! Each is a directory and a process of its own ([`machine`]), so that it goes on when the plugin ends, and is found by the next one. It is
//! named after its token (class A).

mod boot_source;
mod machine;
mod network;
mod properties;
mod qmp;

use std::fs::{File, TryLockError};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::state;
use serde_json::json;
use spi::{Call, Error, InstanceSpec, Instances, Kind, KindOption, NotMade, Plugin, Schema, Setup};
use tokio::sync::{Mutex, MutexGuard};
use types::tags::Tags;
use types::{Description, InstanceId, InstanceState, Opaque, RunStatus};

use boot_source::BootSources;
use machine::{Machine, Qemu};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "qemu",
    summary: "runs instances as QEMU virtual machines on this host",
    options: &[
        KindOption {
            key: "dir",
            summary: "directory for the machines' state and disks; required",
            variable: Some("INFRAKIT_INSTANCE_QEMU_DIR"),
        },
        KindOption {
            key: "program",
            summary: "QEMU executable [default: qemu-system-ARCH, for this host's architecture]",
            variable: None,
        },
        KindOption {
            key: "accel",
            summary: "accelerators to try, in order, separated by colons; tcg (software emulation) is \
                      always available [default: kvm:tcg]",
            variable: None,
        },
        images::IMAGE_DIR,
        images::IMAGE_RETENTION,
        images::IMAGE_SOURCES,
        images::netboot::LISTEN,
        images::netboot::URL,
        images::netboot::ROUTED,
    ],
    schema: Schema::of::<properties::Written>("1.1.0")
        // The files that the properties name are on the plugin's host, so only the fields can be checked.
        .with_check(|it, _| {
            let written: properties::Written = spi::properties::read_opaque("qemu", it)?;
            written.boot.map_or(Ok(()), |boot| boot.check("qemu")).map(|()| Vec::new())
        }),
    make: |setup| Box::pin(async move { make(&setup) }),
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let options = &setup.options;
    let dir = options.get("dir").ok_or_else(|| {
        let why =
            "the qemu plugin requires a directory; give --set dir=DIRECTORY or set INFRAKIT_INSTANCE_QEMU_DIR";
        NotMade::Options(why.into())
    })?;
    let program = format!("qemu-system-{}", std::env::consts::ARCH);
    let qemu = Qemu {
        program: options.get("program").map_or(program, Clone::clone).into(),
        accel: options.get("accel").map_or("kvm:tcg", String::as_str).to_owned(),
    };
    let sources = BootSources::open(setup, dir.as_ref())?;
    let machines =
        Machines::open(dir.into(), qemu, sources).map_err(|error| NotMade::Failed(error.message))?;
    Ok(Plugin::default()
        .with_preflight(Arc::new(machines.sources.images.clone()))
        .with_instances("", Arc::new(machines))
        .knowing_tokens()
        .starting()
        .restarting()
        .stopping()
        .with_logs())
}

struct Machines {
    home: PathBuf,
    qemu: Qemu,
    sources: BootSources,
    /// Held while a machine is made, changed, started or ended; and so is the lock of the file, by which processes take turns.
    changing: Mutex<File>,
}

/// A machine, or why it cannot be read.
type Found = (InstanceId, Result<Machine, Error>);

/// How often somebody looks whether another process still changes something.
const LOOKS_EVERY: Duration = Duration::from_millis(20);

/// The right to change something.
struct Turn<'a>(MutexGuard<'a, File>);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // It ends with the process in any case.
        let _ = self.0.unlock();
    }
}

impl Machines {
    fn open(home: PathBuf, qemu: Qemu, sources: BootSources) -> Result<Self, Error> {
        let home = state::open(&home)?;
        let lock = home.join("lock");
        let lock = File::create(&lock).map_err(|error| state::failed(&lock, error))?;
        // What somebody was killed with, unless somebody is at it.
        if lock.try_lock().is_ok() {
            for dir in [home.clone(), home.join("disks")] {
                for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
                    if entry.file_name().to_string_lossy().starts_with(state::PARTIAL) {
                        state::remove(&entry.path())?;
                    }
                }
            }
            lock.unlock().map_err(|error| state::failed(&home, error))?;
        }
        Ok(Self { home, qemu, sources, changing: Mutex::new(lock) })
    }

    async fn turn(&self) -> Result<Turn<'_>, Error> {
        let file = self.changing.lock().await;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Turn(file)),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOOKS_EVERY).await,
                Err(TryLockError::Error(error)) => return Err(state::failed(&self.home, error)),
            }
        }
    }

    fn find(&self, id: &InstanceId) -> Result<Option<Machine>, Error> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        if !id.as_str().starts_with("instance-") || !id.as_str().chars().all(plain) {
            return Ok(None);
        }
        Machine::read(id, self.home.join(id.as_str()))
    }

    fn known(&self, id: &InstanceId) -> Result<Machine, Error> {
        self.find(id)?.ok_or_else(|| Error::not_found(format!("qemu: there is no machine `{id}`")))
    }

    fn all(&self) -> Result<Vec<Found>, Error> {
        let mut all = Vec::new();
        for id in state::names(&self.home)?.into_iter().map(InstanceId::new) {
            if let Some(found) = self.find(&id).transpose() {
                all.push((id, found));
            }
        }
        Ok(all)
    }

    /// Starts a machine, unless it runs. The caller has the turn.
    async fn run(&self, machine: &Machine) -> Result<(), Error> {
        if machine.process().is_some() {
            return Ok(());
        }
        let properties = properties::read(&machine.spec.properties)?;
        let source = self.sources.acquire(&machine.id, &machine.spec, &properties).await?;
        machine.start(&self.home, &self.qemu, &properties, &source).await
    }

    /// The properties of a new machine, whose files must all be in `image-sources`.
    fn read_allowed(&self, properties: &Opaque) -> Result<properties::Properties, Error> {
        let read = properties::read(properties)?;
        let files = [&read.image, &read.kernel, &read.initrd, &read.iso, &read.firmware];
        files.into_iter().flatten().try_for_each(|it| self.sources.images.check_allowed(it))?;
        Ok(read)
    }

    /// Creates and starts a machine. The caller has the turn.
    async fn create(&self, id: &InstanceId, spec: &InstanceSpec) -> Result<(), Error> {
        // A spec that no manager has resolved has no digest yet, and the machine must start with the same image every time.
        let spec =
            InstanceSpec { properties: self.sources.images.pin(&spec.properties).await?, ..spec.clone() };
        let properties = self.read_allowed(&spec.properties)?;
        let source = self.sources.acquire(id, &spec, &properties).await?;
        let others = self.all()?.into_iter().filter_map(|(_, it)| it.ok());
        let taken = others.flat_map(|it| it.ports.into_values()).collect();
        let (made, has_new_disk) = Machine::make(id, &self.home, &spec, &properties, &source, &taken).await?;
        match made.start(&self.home, &self.qemu, &properties, &source).await {
            Err(error) if error.class.is_refusal() => {
                let disk = made.disk(&self.home)?;
                made.forget().map_err(Error::unsure)?;
                if has_new_disk && disk.exists() {
                    std::fs::remove_file(&disk).map_err(|error| state::failed(&disk, error))?;
                }
                Err(error)
            }
            started => started,
        }
    }
}

#[async_trait]
impl Instances for Machines {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.sources.check(&self.read_allowed(properties)?).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let _turn = self.turn().await?;
        let id = spec.name(call);
        if let Some(known) = self.find(&id)? {
            return self.run(&known).await.map(|()| id).map_err(Error::unsure);
        }
        let created = self.create(&id, spec).await;
        if created.as_ref().is_err_and(|error| error.class.is_refusal()) {
            self.sources.release(&id)?;
        }
        created.map(|()| id)
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let _turn = self.turn().await?;
        let mut machine = self.known(instance)?;
        machine.spec.tags.extend(labels.clone());
        machine.keep()
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        // Its disk stays, so the guest is to write what it has. Others do not wait for that.
        if let Some(named) = self.find(instance)?.filter(|it| it.spec.logical_id.is_some()) {
            named.shut_down().await;
        }
        let _turn = self.turn().await?;
        let Some(machine) = self.find(instance)? else {
            // Whoever destroyed it may have been killed before its end.
            self.sources.release(instance)?;
            let left = instance.as_str().replace('/', "");
            return state::remove(&self.home.join(format!("{}{left}", state::PARTIAL)));
        };
        machine.stop().await?;
        self.sources.release(instance).map_err(Error::unsure)?;
        machine.forget().map_err(Error::unsure)
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let _turn = self.turn().await?;
        self.run(&self.known(instance)?).await
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let _turn = self.turn().await?;
        let machine = self.known(instance)?;
        self.sources.check(&properties::read(&machine.spec.properties)?).await?;
        machine.stop().await?;
        self.run(&machine).await.map_err(Error::unsure)
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        // Other calls need not wait for the guest's shutdown.
        self.known(instance)?.shut_down().await;
        let _turn = self.turn().await?;
        self.known(instance)?.stop().await
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<spi::LogChunk, Error> {
        kit::instance_log::of_file(&self.known(instance)?.dir.join("console"), cursor)
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let is = |status, message: String| {
            Some(InstanceState { status, ended: false, exit_code: None, since: None, message })
        };
        let neighbors = &std::fs::read_to_string(network::ARP_TABLE).unwrap_or_default();
        let describe = |(id, found): Found| async move {
            match found {
                Ok(it) => {
                    let (status, why) = it.status().await;
                    let mut shown = json!({"ports": it.ports, "console": it.dir.join("console"), "qmp": it.dir.join("qmp")});
                    spi::Location::new(network::addresses(neighbors, &id), "").add_to(&mut shown);
                    Description {
                        id,
                        logical_id: it.spec.logical_id,
                        tags: it.spec.tags,
                        properties: properties.then(|| Opaque::from_json(shown.to_string())),
                        state: is(status, why),
                    }
                }
                Err(error) => Description {
                    id,
                    logical_id: None,
                    tags: Tags::new(),
                    properties: None,
                    state: is(RunStatus::Unknown, error.message),
                },
            }
        };
        let matches = |it: &Machine| wanted.iter().all(|(key, value)| it.spec.tags.get(key) == Some(value));
        // Whoever is listed counts as made, and what was not started yet is not: the call is repeated that makes it.
        let all = self
            .all()?
            .into_iter()
            .filter(|(_, it)| it.as_ref().map_or(wanted.is_empty(), |it| it.has_run() && matches(it)));
        Ok(futures_util::future::join_all(all.map(describe)).await)
    }
}

#[cfg(test)]
mod tests;
