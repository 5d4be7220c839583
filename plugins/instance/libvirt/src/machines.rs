//! Virtual machines of libvirt.
//!
//! A machine is named after its token, and libvirt has no two of one name (class A). It is there and runs at once, or not at all, and is made
//! permanent then.

mod boot_volumes;
mod console;
mod domain;
mod host;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use images::{Image, Images};
use parking_lot::Mutex;
use serde_json::json;
use spi::{Call, Class, Error, InstanceSpec, Instances, NotMade, Plugin, Setup};
use types::tags::Tags;
use types::{Description, InstanceId, InstanceState, LogicalId, Opaque, RunStatus};
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::ErrorNumber;
use virt::storage_pool::StoragePool;
use virt::storage_vol::StorageVol;
use virt_sys as sys;
use xmltree::{Element, XMLNode};

use crate::properties::{self, Disk, Properties};
use boot_volumes::Part;
use domain::{Drive, Kept, MISSPELLED, OURS, VolumePath};
use host::{Host, told};

pub(crate) fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let uris = setup.options.get("uris").map_or("default=qemu:///session", String::as_str);
    let images = Images::open(setup, None)?;
    let plugin = Plugin::default().knowing_tokens().starting().restarting().stopping().with_logs();
    let mut plugin = plugin.with_preflight(Arc::new(images.clone()));
    let mut names = BTreeSet::new();
    for entry in uris.split(',').map(str::trim) {
        // What a URI has before its first `=` is no name.
        let named = entry.split_once('=').filter(|(name, _)| !name.contains([':', '/', '?']));
        let (name, uri) = named.unwrap_or(("", entry));
        let wrong = |why: &str| Err(NotMade::Options(format!("uris: `{entry}`: {why}")));
        if !uri.contains(':') || named.is_some() && name.is_empty() {
            return wrong("write a URI, such as qemu:///system, or NAME=URI");
        }
        if !names.insert(name) {
            return wrong("duplicate host name; give each host a unique name with NAME=URI");
        }
        let host = Host::new(uri.to_owned());
        let machines = Machines { host, images: images.clone(), making: Making::default() };
        plugin = plugin.with_instances(name, Arc::new(machines));
    }
    Ok(plugin)
}

struct Machines {
    host: Arc<Host>,
    images: Images,
    /// The machines that are being made.
    making: Making,
}

type Making = Arc<Mutex<BTreeSet<InstanceId>>>;

/// The right to make a machine.
struct Turn<'a>(&'a Making, &'a InstanceId);

impl<'a> Turn<'a> {
    /// None while somebody else makes it.
    fn of(making: &'a Making, id: &'a InstanceId) -> Option<Self> {
        let is_first = making.lock().insert(id.clone());
        is_first.then_some(Self(making, id))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(self.1);
    }
}

/// The machine of this name, and what is kept with it; none for one of somebody else.
fn find(host: &Connect, id: &InstanceId) -> Result<Option<(Domain, Kept)>, Error> {
    let domain = match Domain::lookup_by_name(host, id.as_str()) {
        Err(error) if error.code() == ErrorNumber::NoDomain => return Ok(None),
        found => found.map_err(told)?,
    };
    Ok(kept(&domain)?.map(|kept| (domain, kept)))
}

fn known(host: &Connect, id: &InstanceId) -> Result<(Domain, Kept), Error> {
    find(host, id)?.ok_or_else(|| Error::not_found(format!("libvirt: there is no machine `{id}`")))
}

/// What is kept with a domain; none if it is of somebody else.
fn kept(domain: &Domain) -> Result<Option<Kept>, Error> {
    let read = |uri| match domain.get_metadata(sys::VIR_DOMAIN_METADATA_ELEMENT as i32, Some(uri), 0) {
        // It may have ended a moment ago.
        Err(error) if [ErrorNumber::NoDomainMetadata, ErrorNumber::NoDomain].contains(&error.code()) => {
            Ok(None)
        }
        found => Kept::read(&found.map_err(told)?).map(Some),
    };
    let Some(mut kept) = read(OURS)? else { return Ok(None) };
    if let Some(labels) = read(MISSPELLED)? {
        kept.tags.extend(labels.tags);
    }
    Ok(Some(kept))
}

fn pool(host: &Connect, name: &str) -> Result<StoragePool, Error> {
    StoragePool::lookup_by_name(host, name).map_err(|error| {
        Error::invalid(format!(
            "libvirt: {}; run `virsh pool-list --all` to see the available storage pools",
            error.message()
        ))
    })
}

fn remove(pool: &StoragePool, volume: &str) -> Result<(), Error> {
    match StorageVol::lookup_by_name(pool, volume) {
        Err(error) if error.code() == ErrorNumber::NoStorageVolume => Ok(()),
        found => found.and_then(|it| it.delete(0).map(drop)).map_err(told),
    }
}

/// None for a volume on the network, such as one of Ceph.
fn path_of(pool: &StoragePool, volume: &str) -> Result<Option<VolumePath>, Error> {
    let volume = StorageVol::lookup_by_name(pool, volume).map_err(told)?;
    Ok(match volume.get_info().map_err(told)?.kind {
        sys::VIR_STORAGE_VOL_FILE => Some(VolumePath::File(volume.get_path().map_err(told)?)),
        sys::VIR_STORAGE_VOL_BLOCK => Some(VolumePath::Block(volume.get_path().map_err(told)?)),
        _ => None,
    })
}

fn seed_of(id: &InstanceId) -> String {
    format!("{id}-metadata")
}

/// The volume of a machine's own disk, and whether it stays when the machine goes.
fn disk_of(id: &InstanceId, logical_id: Option<&LogicalId>) -> (String, bool) {
    logical_id.map_or_else(|| (format!("{id}-disk"), false), |it| (format!("infrakit-{it}-disk"), true))
}

/// Makes a disk.
fn make_disk(pool: &StoragePool, name: &str, disk: &Disk) -> Result<(), Error> {
    let text = |text: String| vec![XMLNode::Text(text)];
    let element = |name: &str, children| XMLNode::Element(Element { children, ..Element::new(name) });
    let qcow2 = || {
        let mut format = Element::new("format");
        format.attributes.insert("type".to_owned(), "qcow2".to_owned());
        XMLNode::Element(format)
    };
    let mut volume = Element::new("volume");
    volume.children = vec![element("name", text(name.to_owned())), element("target", vec![qcow2()])];
    let size = disk.size.map(|it| it << 20);
    match &disk.image {
        // Its size is that of the image at first.
        Some(image) => {
            let base = vec![element("path", text(image.clone())), qcow2()];
            volume.children.push(element("backingStore", base));
        }
        None => volume.children.push(element("capacity", text(size.unwrap_or_default().to_string()))),
    }
    let made = StorageVol::create_xml(pool, &domain::written(&volume)?, 0).map_err(told)?;
    let first = made.get_info().map_err(told)?.capacity;
    match size {
        Some(size) if size < first => {
            made.delete(0).map_err(told)?;
            Err(Error::invalid(format!(
                "libvirt: Disk.Size: must be at least the size of the image, {} MiB",
                first.div_ceil(1 << 20)
            )))
        }
        Some(size) if size > first => made.resize(size, 0).map(drop).map_err(told),
        _ => Ok(()),
    }
}

/// Lets a machine outlive its end: libvirt forgets what was only started.
fn make_permanent(host: &Connect, domain: &Domain) -> Result<(), Error> {
    if domain.is_persistent().map_err(told)? {
        return Ok(());
    }
    let xml = domain.get_xml_desc(sys::VIR_DOMAIN_XML_SECURE | sys::VIR_DOMAIN_XML_INACTIVE).map_err(told)?;
    Domain::define_xml(host, &xml).map(drop).map_err(told)
}

fn provision(
    host: &Connect,
    id: &InstanceId,
    spec: &InstanceSpec,
    tags: Tags,
    image: Option<&Image>,
) -> Result<(), Error> {
    if let Some((domain, _)) = find(host, id)? {
        return make_permanent(host, &domain).map_err(Error::unsure);
    }
    let mut new = Vec::new();
    let made = prepare(host, id, spec, tags, image, &mut new)
        .and_then(|xml| Domain::create_xml(host, &xml, sys::VIR_DOMAIN_START_VALIDATE).map_err(told));
    match made {
        Ok(made) => make_permanent(host, &made).map_err(Error::unsure),
        Err(error) => {
            // Another call with this token may have been first.
            if find(host, id).map_err(Error::unsure)?.is_some() {
                return Ok(());
            }
            for (pool, volume) in &new {
                remove(pool, volume)?;
            }
            Err(error)
        }
    }
}

/// Makes the volumes of a machine, which are added to `new`, and says what it is.
fn prepare(
    host: &Connect,
    id: &InstanceId,
    spec: &InstanceSpec,
    tags: Tags,
    image: Option<&Image>,
    new: &mut Vec<(StoragePool, String)>,
) -> Result<String, Error> {
    let Properties { mut domain, disk, pool: seeds, console_log, .. } = properties::read(&spec.properties)?;
    let logical_id = spec.logical_id.as_ref();
    if let Some(odd) = logical_id.filter(|it| it.as_str().contains('/')) {
        return Err(Error::invalid(format!(
            "libvirt: the logical ID `{odd}` cannot be used as a disk name because it contains `/`"
        )));
    }
    let (seed, (own, stays)) = (seed_of(id), disk_of(id, logical_id));
    let mut kept = Kept { tags, logical_id: logical_id.map(LogicalId::to_string), volumes: Vec::new() };
    let mut drives = Vec::new();
    let parts = Part::ALL.map(|part| (part, part.volume(id)));
    if let Some(image) = image {
        let pool = pool(host, &seeds)?;
        for (part, volume) in &parts {
            let Some(file) = part.file(image) else { continue };
            remove(&pool, volume)?;
            new.push((pool.clone(), volume.clone()));
            boot_volumes::upload_file(host, &pool, volume, file)?;
            kept.volumes.push((seeds.clone(), volume.clone()));
            match (part, path_of(&pool, volume)?) {
                (Part::Iso, path) => drives.push(Drive { pool: &seeds, volume, path, format: None }),
                (Part::Root, path) => {
                    drives.push(Drive {
                        pool: &seeds,
                        volume,
                        path,
                        format: image.disk.as_ref().map(|it| it.format),
                    });
                }
                (_, Some(VolumePath::File(path))) => boot_volumes::set_os(&mut domain, part.name(), &path),
                (_, _) => {
                    return Err(Error::invalid(format!(
                        "libvirt: a kernel must be a file, but the storage pool `{seeds}` is not file-based; set \
                         MetadataStoragePool to a pool of the type dir"
                    )));
                }
            }
        }
        boot_volumes::set_boot_options(&mut domain, image);
    }
    if let Some(disk) = &disk {
        let pool = pool(host, &disk.pool)?;
        let is_there = StorageVol::lookup_by_name(&pool, &own).is_ok();
        if !is_there {
            make_disk(&pool, &own, disk)?;
        }
        if !stays {
            kept.volumes.push((disk.pool.clone(), own.clone()));
        }
        if !stays || !is_there {
            new.push((pool.clone(), own.clone()));
        }
        drives.push(Drive {
            pool: &disk.pool,
            volume: &own,
            path: path_of(&pool, &own)?,
            format: Some("qcow2"),
        });
    }
    if !spec.init.is_empty() {
        let pool = pool(host, &seeds)?;
        let name = logical_id.map_or(id.as_str(), LogicalId::as_str);
        let image = images::iso::user_data(id.as_str(), name, &spec.init)?;
        new.push((pool.clone(), seed.clone()));
        remove(&pool, &seed)?;
        boot_volumes::upload(host, &pool, &seed, image.len() as u64, image.as_slice())?;
        kept.volumes.push((seeds.clone(), seed.clone()));
        drives.push(Drive { pool: &seeds, volume: &seed, path: path_of(&pool, &seed)?, format: None });
    }
    if console_log {
        let (pool, log) = (pool(host, &seeds)?, console::volume_of(id));
        remove(&pool, &log)?;
        new.push((pool.clone(), log.clone()));
        console::attach(domain::child(&mut domain, "devices"), &console::create(&pool, &log)?);
        kept.volumes.push((seeds.clone(), log));
    }
    domain::complete(&mut domain, id, &kept, logical_id, &drives)?;
    domain::written(&domain)
}

fn destroy(host: &Connect, id: &InstanceId) -> Result<(), Error> {
    if let Some((domain, kept)) = find(host, id)? {
        // Before anything is done: whoever is killed here is called again, and finds it.
        let mut volumes = Vec::new();
        for (name, volume) in &kept.volumes {
            let pool = pool(host, name)?;
            if !pool.is_active().map_err(told)? {
                let why = format!(
                    "libvirt: the storage pool `{name}` is not active; run `virsh pool-start {name}`"
                );
                return Err(Error::new(Class::Exhausted, why));
            }
            volumes.push((pool, volume));
        }
        make_permanent(host, &domain)?;
        // It may end by itself meanwhile.
        if domain.is_active().map_err(told)? {
            let _ = domain.destroy();
        }
        for (pool, volume) in &volumes {
            remove(pool, volume)?;
        }
        let all = sys::VIR_DOMAIN_UNDEFINE_MANAGED_SAVE
            | sys::VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
            | sys::VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
            | sys::VIR_DOMAIN_UNDEFINE_NVRAM;
        domain.undefine_flags(all).map_err(told)?;
        return match find(host, id)? {
            Some(_) => Err(Error::unsure(format!("libvirt: {id} still exists after being destroyed"))),
            None => Ok(()),
        };
    }
    // Somebody else has the name, or it was never whole.
    if Domain::lookup_by_name(host, id.as_str()).is_ok() || !is_own_name(id) {
        return Ok(());
    }
    for pool in host.list_all_storage_pools(sys::VIR_CONNECT_LIST_STORAGE_POOLS_ACTIVE).map_err(told)? {
        let own = [seed_of(id), disk_of(id, None).0, console::volume_of(id)];
        for volume in own.into_iter().chain(Part::ALL.map(|part| part.volume(id))) {
            remove(&pool, &volume)?;
        }
    }
    Ok(())
}

/// Whether it has the form of the names that this plugin gives.
fn is_own_name(id: &InstanceId) -> bool {
    let number = id.as_str().strip_prefix("instance-").unwrap_or_default();
    !number.is_empty() && number.bytes().all(|it| it.is_ascii_digit())
}

fn label(domain: &Domain, mut kept: Kept, labels: Tags) -> Result<(), Error> {
    kept.tags.extend(labels);
    let is_lasting = domain.is_persistent().map_err(told)?;
    let mut places = if is_lasting { sys::VIR_DOMAIN_AFFECT_CONFIG } else { 0 };
    if domain.is_active().map_err(told)? {
        places |= sys::VIR_DOMAIN_AFFECT_LIVE;
    }
    let kind = sys::VIR_DOMAIN_METADATA_ELEMENT as i32;
    let xml = domain::written(&kept.element())?;
    domain.set_metadata(kind, Some(&xml), Some("infrakit"), Some(OURS), places).map_err(told)?;
    if domain.get_metadata(kind, Some(MISSPELLED), 0).is_ok() {
        domain.set_metadata(kind, None, None, Some(MISSPELLED), places).map_err(told)?;
    }
    Ok(())
}

/// Starts it, or lets it go on.
fn start(domain: &Domain) -> Result<(), Error> {
    let (state, _) = domain.get_state().map_err(told)?;
    let done = match state {
        sys::VIR_DOMAIN_PAUSED => domain.resume(),
        sys::VIR_DOMAIN_PMSUSPENDED => domain.pm_wakeup(0),
        sys::VIR_DOMAIN_SHUTOFF | sys::VIR_DOMAIN_CRASHED => domain.create(),
        _ => return Ok(()),
    };
    done.map(drop).map_err(told)
}

/// How long `Stop` waits for the guest to shut down. The rest of the call is left for powering it off.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(100);

fn stop(host: &Connect, domain: &Domain) -> Result<(), Error> {
    // libvirt forgets a transient domain when it stops.
    make_permanent(host, domain)?;
    let began = Instant::now();
    // This fails for a guest that is paused or has already stopped.
    let is_shutting_down = domain.shutdown().is_ok();
    while domain.is_active().map_err(told)? {
        if !is_shutting_down || began.elapsed() >= SHUTDOWN_TIMEOUT {
            return domain.destroy().map_err(|error| Error::unsure(told(error)));
        }
        std::thread::sleep(SHUTDOWN_POLL_INTERVAL);
    }
    Ok(())
}

fn describe(domain: &Domain, properties: bool) -> Result<Option<Description>, Error> {
    let (kept, why) = match kept(domain) {
        Ok(None) => return Ok(None),
        Ok(Some(kept)) => (kept, String::new()),
        Err(error) => (Kept::default(), error.message),
    };
    let (state, reason) = match domain.get_state() {
        Err(error) if error.code() == ErrorNumber::NoDomain => return Ok(None),
        state => state.map_err(told)?,
    };
    let has_failed =
        [sys::VIR_DOMAIN_SHUTOFF_CRASHED, sys::VIR_DOMAIN_SHUTOFF_FAILED].contains(&(reason as u32));
    let status = match state {
        _ if !why.is_empty() => RunStatus::Unknown,
        sys::VIR_DOMAIN_RUNNING | sys::VIR_DOMAIN_BLOCKED | sys::VIR_DOMAIN_SHUTDOWN => RunStatus::Running,
        sys::VIR_DOMAIN_PAUSED | sys::VIR_DOMAIN_PMSUSPENDED => RunStatus::Paused,
        sys::VIR_DOMAIN_CRASHED => RunStatus::Failed,
        sys::VIR_DOMAIN_SHUTOFF if has_failed => RunStatus::Failed,
        sys::VIR_DOMAIN_SHUTOFF => RunStatus::Stopped,
        _ => RunStatus::Unknown,
    };
    let shown = properties.then(|| {
        let mut shown = json!({"interfaces": interfaces(domain)});
        let interfaces = shown["interfaces"].as_array().into_iter().flatten();
        let addresses = interfaces.filter_map(|it| it["addresses"].as_array()).flatten();
        spi::Location::of_interfaces(addresses.filter_map(|it| it.as_str()), "").add_to(&mut shown);
        Opaque::from_json(shown.to_string())
    });
    Ok(Some(Description {
        id: InstanceId::new(domain.get_name().map_err(told)?),
        logical_id: kept.logical_id.map(LogicalId::from),
        tags: kept.tags,
        properties: shown,
        state: Some(InstanceState { status, ended: false, exit_code: None, since: None, message: why }),
    }))
}

/// Its network interfaces with their addresses, as its agent tells, or else the network that gave them.
fn interfaces(domain: &Domain) -> serde_json::Value {
    let sources =
        [sys::VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT, sys::VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_LEASE];
    let found = sources.into_iter().filter_map(|it| domain.interface_addresses(it, 0).ok());
    let found = found.into_iter().find(|it| !it.is_empty()).unwrap_or_default();
    let addresses =
        |it: &virt::domain::Interface| it.addrs.iter().map(|it| it.addr.clone()).collect::<Vec<_>>();
    found.iter().map(|it| json!({"name": it.name, "mac": it.hwaddr, "addresses": addresses(it)})).collect()
}

impl Machines {
    /// The properties of a new machine, whose images must all be in `image-sources`.
    fn read_allowed(&self, properties: &Opaque) -> Result<Properties, Error> {
        let read = properties::read(properties)?;
        read.image_paths().iter().try_for_each(|it| self.images.check_allowed(it.as_ref()))?;
        Ok(read)
    }
}

#[async_trait]
impl Instances for Machines {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        match self.read_allowed(properties)?.boot {
            Some(boot) => self.images.get(&boot).await.map(drop),
            None => Ok(()),
        }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (id, spec) = (spec.name(call), spec.clone());
        let mut tags = spec.tags.clone();
        if let Some(token) = spec.token(call) {
            tags.entry(types::tags::INTENT.to_owned()).or_insert_with(|| token.clone());
        }
        let (making, key) = (self.making.clone(), id.clone());
        let acquire = async {
            match self.read_allowed(&spec.properties)?.boot {
                Some(boot) => self.images.acquire(id.as_str(), &boot).await.map(Some),
                None => Ok(None),
            }
        };
        let image = match acquire.await {
            Ok(image) => image,
            Err(error) => {
                // An earlier call may have created the machine, and a refusal would deny that.
                let finish = move |host: &Connect| match find(host, &id)? {
                    Some((domain, _)) => make_permanent(host, &domain).map(|()| id).map_err(Error::unsure),
                    None => Err(error),
                };
                return self.host.ask(finish).await;
            }
        };
        let make = move |host: &Connect| {
            // A repeated call would write the volumes of the first one, which may go on after its caller has left.
            let Some(_turn) = Turn::of(&making, &id) else {
                return Err(Error::unsure(format!("libvirt: {id} is still being created")));
            };
            provision(host, &id, &spec, tags, image.as_ref()).map(|()| id.clone())
        };
        let made = self.host.ask(make).await;
        if made.as_ref().is_err_and(|error| error.class.is_refusal()) {
            self.images.release(key.as_str())?;
        }
        made
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let (id, labels) = (instance.clone(), labels.clone());
        self.host
            .ask_alone(move |host| known(host, &id).and_then(|(domain, kept)| label(&domain, kept, labels)))
            .await
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        let id = instance.clone();
        self.host.ask(move |host| destroy(host, &id).map_err(Error::unsure)).await?;
        self.images.release(instance.as_str()).map_err(Error::unsure)
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let id = instance.clone();
        self.host.ask(move |host| start(&known(host, &id)?.0)).await
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let id = instance.clone();
        let again = move |host: &Connect| {
            let (domain, _) = known(host, &id)?;
            if domain.is_active().map_err(told)? {
                domain.reset().map_err(told)?;
            }
            start(&domain)
        };
        self.host.ask(again).await
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let id = instance.clone();
        self.host.ask(move |host| stop(host, &known(host, &id)?.0)).await
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<spi::LogChunk, Error> {
        let (id, cursor) = (instance.clone(), cursor.to_owned());
        let read = move |host: &Connect| {
            let (volumes, log) = (known(host, &id)?.1.volumes, console::volume_of(&id));
            let (name, _) = volumes.iter().find(|(_, volume)| *volume == log).ok_or_else(|| {
                Error::invalid(format!(
                    "libvirt: `{id}` has no console log; set `ConsoleLog: true` in its properties"
                ))
            })?;
            console::next_chunk(host, &pool(host, name)?, &log, &cursor)
        };
        self.host.ask(read).await
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let wanted = wanted.clone();
        let list = move |host: &Connect| {
            let all = host.list_all_domains(0).map_err(told)?;
            let described = all.iter().filter_map(|it| describe(it, properties).transpose());
            let matches =
                |it: &Description| wanted.iter().all(|(key, value)| it.tags.get(key) == Some(value));
            described.filter(|it| it.as_ref().map_or(true, matches)).collect()
        };
        self.host.ask(list).await
    }
}

#[cfg(test)]
mod tests;
