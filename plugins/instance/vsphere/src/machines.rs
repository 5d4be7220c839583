//! The machines in the plugin's folder.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cloud::{
    Created, Machine, Order, Phase, Power, Progress, Provider, Settings, async_trait, refused, unless_missing,
};
use kit::memo::Memo;
use serde_json::json;
use spi::{Class, Error};
use types::tags::Tags;

use crate::disks;
use crate::extra_config::stored_setting;
use crate::properties::MachineProperties;
use crate::soap::{Vcenter, Wanted};
use crate::spec::{self, TAGS_KEY};
use crate::xml::{Xml, object, reference, value};

const MACHINE: Wanted = (
    "VirtualMachine",
    &[
        "name",
        "config.extraConfig",
        "runtime.powerState",
        "runtime.connectionState",
        "runtime.host",
        "guest.ipAddress",
        "guest.net",
    ],
);
const PLACES: [Wanted; 4] = [
    ("Datastore", &["name"]),
    ("HostSystem", &["name", "parent"]),
    ("ComputeResource", &["name", "resourcePool"]),
    ("VirtualMachine", &["name"]),
];
/// Longer than any creation.
const TASK_MEMORY: Duration = Duration::from_secs(2 * 3600);

pub(crate) struct Machines {
    vcenter: Vcenter,
    settings: Settings,
    /// Whether a listing has found the folder.
    has_seen_folder: AtomicBool,
    /// The creation tasks whose machine vCenter has shown.
    appeared: Memo<()>,
}

/// The objects that a spec names.
struct References {
    datastore: Xml,
    pool: Xml,
    host: Xml,
    template: Option<Xml>,
}

fn missing(field: &str, name: &str) -> Error {
    refused(field, format!("`{name}` does not exist in the datacenter"), "see `govc find`")
}

/// The guest's primary address can belong to a container bridge, so the addresses of virtual network cards are preferred.
fn addresses(content: &Xml) -> Vec<String> {
    let primary = &content.property("guest.ipAddress").text;
    let interfaces = content.property("guest.net").children.iter();
    let cards = interfaces.filter(|it| it.at("deviceConfigId").text != "-1");
    let mut all: Vec<String> = cards.flat_map(|it| it.all("ipAddress")).map(|it| it.text.clone()).collect();
    all.retain(|it| !it.starts_with("fe80:") && !it.starts_with("169.254."));
    all.sort_by_key(|it| (it != primary, it.contains(':')));
    if all.is_empty() { vec![primary.clone()] } else { all }
}

fn machine(content: &Xml) -> Machine {
    let text = |name| content.property(name).text.clone();
    Machine {
        id: text("name"),
        tags: cloud::tags::unpack(stored_setting(content, TAGS_KEY)),
        phase: match (text("runtime.connectionState").as_str(), text("runtime.powerState").as_str()) {
            ("connected", "poweredOn") => Phase::Running,
            ("connected", "poweredOff") => Phase::Stopped,
            ("connected", "suspended") => Phase::Paused,
            // The power state is the last one that vCenter saw.
            (other, _) => Phase::Unknown(other.into()),
        },
        addresses: addresses(content),
        zone: text("runtime.host"),
        details: json!({"PowerState": text("runtime.powerState"), "ManagedObject": content.at("obj").text}),
        raw: json!(content.at("obj").text),
    }
}

fn this(machine: &Machine) -> Xml {
    reference("", "VirtualMachine", machine.raw.as_str().unwrap_or_default())
}

impl Machines {
    pub(crate) fn new(vcenter: Vcenter, settings: Settings) -> Self {
        Self { vcenter, settings, has_seen_folder: false.into(), appeared: Memo::new(TASK_MEMORY) }
    }

    fn folder_name(&self) -> String {
        self.settings.get("folder").unwrap_or_else(|| "infrakit".into())
    }

    async fn datacenter(&self) -> Result<Xml, Error> {
        let name = self.settings.require("datacenter")?;
        let missing = || {
            Error::new(
                Class::Unavailable,
                format!("there is no datacenter `{name}`; check the option `datacenter`"),
            )
        };
        self.vcenter.find(&name).await?.ok_or_else(missing)
    }

    /// The object at a path below the datacenter's VM folder. A datacenter that is missing must not look like an empty one.
    async fn at(&self, path: &str) -> Result<Option<Xml>, Error> {
        match self
            .vcenter
            .find(format!("{}/vm/{path}", self.settings.require("datacenter")?).trim_end_matches('/'))
            .await?
        {
            None => self.datacenter().await.map(|_| None),
            found => Ok(found),
        }
    }

    /// A folder that was renamed or hidden must not look like the loss of all its machines.
    async fn existing_folder(&self) -> Result<Option<Xml>, Error> {
        let found = self.at(&self.folder_name()).await?;
        if self.has_seen_folder.fetch_or(found.is_some(), Ordering::Relaxed) && found.is_none() {
            let message = format!(
                "the folder `{}` has disappeared; restore it, or restart the plugin if you deleted it",
                self.folder_name()
            );
            return Err(Error::new(Class::Unavailable, message));
        }
        Ok(found)
    }

    async fn folder(&self) -> Result<Xml, Error> {
        let path = self.folder_name();
        if let Some(folder) = self.at(&path).await? {
            return Ok(folder);
        }
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", &path));
        let parent = self.at(parent).await?.ok_or_else(|| {
            Error::internal(format!(
                "there is no folder `{parent}`; create it, or change the option `folder`"
            ))
        })?;
        match self.vcenter.call("CreateFolder", &parent, vec![value("name", name)]).await {
            // Another call was faster.
            Err(error) if error.class == Class::Conflict => self.at(&path).await?.ok_or(error),
            result => result,
        }
    }

    async fn references(&self, properties: &MachineProperties) -> Result<References, Error> {
        let needs_machines = !properties.template.is_empty() && !properties.template.contains('/');
        let all = self
            .vcenter
            .read_all(&self.datacenter().await?, &PLACES[..3 + usize::from(needs_machines)])
            .await?;
        if all.is_empty() {
            return Err(Error::internal(
                "vCenter shows no host or datastore; check the account's permissions",
            ));
        }
        let named = |field: &str, kind: &str, name: &str| {
            let mut found =
                all.iter().filter(|it| it.at("obj").kind.ends_with(kind) && it.property("name").text == name);
            match (found.next(), found.next()) {
                (Some(_), Some(_)) => Err(refused(
                    field,
                    format!("the datacenter has more than one `{name}`"),
                    "rename one, or give a template's path",
                )),
                (first, _) => first.ok_or_else(|| missing(field, name)),
            }
        };
        let (host, resource) = if properties.cluster.is_empty() {
            let host = named("Hostname", "HostSystem", &properties.hostname)?;
            let parent = all.iter().find(|it| it.at("obj").text == host.property("parent").text);
            (host.at("obj").named("host"), parent.ok_or_else(|| missing("Hostname", &properties.hostname))?)
        } else {
            (Xml::default(), named("Cluster", "ComputeResource", &properties.cluster)?)
        };
        let datastore = named("Datastore", "Datastore", &properties.datastore)?.at("obj").named("datastore");
        let template = match properties.template.as_str() {
            "" => None,
            name if needs_machines => Some(named("Template", "VirtualMachine", name)?.at("obj").clone()),
            path => Some(self.at(path).await?.ok_or_else(|| missing("Template", path))?),
        };
        Ok(References { datastore, pool: resource.property("resourcePool").named("pool"), host, template })
    }

    async fn storage(&self, machine: &Xml) -> Result<Xml, Error> {
        Ok(self.vcenter.read(machine, None, &[disks::STORAGE]).await?.pop().unwrap_or_default())
    }

    /// Begins the task that creates the machine.
    async fn begin(&self, order: &Order, properties: &MachineProperties) -> Result<Xml, Error> {
        let References { datastore, pool, host, template } = self.references(properties).await?;
        let Some(template) = template else {
            let config = spec::config(order, properties, &Xml::default())?;
            return self.vcenter.call("CreateVM_Task", &self.folder().await?, vec![config, pool, host]).await;
        };
        let config = spec::config(order, properties, &self.storage(&template).await?)?;
        let power = value("powerOn", properties.power_on != Some(false));
        let clone = object(
            "spec",
            "",
            [object("location", "", [datastore, pool, host]), value("template", false), config, power],
        );
        let arguments =
            vec![self.folder().await?.named("folder"), value("name", order.name(&properties.prefix)), clone];
        self.vcenter.call("CloneVM_Task", &template, arguments).await
    }
}

#[async_trait]
impl Provider for Machines {
    fn check(&self, order: &Order) -> Result<(), Error> {
        let properties: MachineProperties = order.properties()?;
        if let Some(own) = self
            .settings
            .get("datacenter")
            .filter(|it| !properties.datacenter.is_empty() && *it != properties.datacenter)
        {
            return Err(refused(
                "Datacenter",
                format!("this plugin serves the datacenter `{own}`"),
                "remove this field, or start another plugin with --set datacenter=NAME",
            ));
        }
        spec::config(order, &properties, &Xml::default()).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: MachineProperties = order.properties()?;
        if self.references(&properties).await?.template.is_some() || properties.network.is_empty() {
            return Ok(());
        }
        let all = self.vcenter.read_all(&self.datacenter().await?, &[("Network", &["name"])]).await?;
        // The inventory escapes these characters.
        let plain = |name: &str| name.replace("%2f", "/").replace("%5c", "\\").replace("%25", "%");
        let exists = all.iter().any(|it| plain(&it.property("name").text) == plain(&properties.network));
        if exists || all.is_empty() { Ok(()) } else { Err(missing("Network", &properties.network)) }
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: MachineProperties = order.properties()?;
        let name = order.name(&properties.prefix);
        // vCenter would refuse the second task, but would show it to the operator as failed.
        if self.get(&name).await?.is_some() {
            return Ok(Created::with_steps(name));
        }
        Ok(Created { id: name, operation: Some(self.begin(order, &properties).await?.text) })
    }

    async fn advance(&self, order: &Order, task: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        if !task.is_empty() {
            if machine.is_some() {
                self.appeared.insert(task, ());
            }
            // vCenter forgets a task some minutes after its end.
            match unless_missing(self.vcenter.progress(task).await)? {
                None | Some(Progress::Done) => {}
                // The task of an earlier call has the name.
                Some(Progress::Failed(error)) if error.message.ends_with("[DuplicateName]") => {}
                Some(other) => return Ok(other),
            }
            // `Pending` would mean that the task still runs, and the driver would never order the machine again.
            if self.appeared.get(task).is_none() {
                return Err(Error::unsure(format!(
                    "{task} has ended, but vCenter does not show the machine yet"
                )));
            }
        }
        let is_wanted_on = order.properties::<MachineProperties>()?.power_on != Some(false);
        // A machine has no settings while it is being cloned.
        match machine.filter(|it| it.has_token(&order.token)) {
            Some(it) if it.phase == Phase::Stopped && is_wanted_on => {
                Progress::after(self.power(it, Power::Start).await)
            }
            Some(_) => Ok(Progress::Done),
            None => Ok(Progress::Pending),
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let Some(folder) = self.existing_folder().await? else { return Ok(Vec::new()) };
        Ok(self.vcenter.read(&folder, Some("childEntity"), &[MACHINE]).await?.iter().map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        if !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Ok(None);
        }
        let Some(found) = self.at(&format!("{}/{id}", self.folder_name())).await? else {
            return self.existing_folder().await.map(|_| None);
        };
        Ok(unless_missing(self.vcenter.read(&found, None, &[MACHINE]).await)?
            .and_then(|it| it.first().map(machine)))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let change = object("spec", "", [spec::tags_setting(&machine.tags_with(added))?]);
        match self.vcenter.run("ReconfigVM_Task", &this(machine), vec![change]).await? {
            Progress::Done => Ok(()),
            _ => Err(Error::unsure(format!(
                "the change of the tags of `{}` {}",
                machine.id,
                spi::STILL_RUNNING
            ))),
        }
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let own = this(machine);
        let detachments = disks::detachments(&machine.id, &self.storage(&own).await?)?;
        let (method, arguments) = match machine.phase {
            Phase::Running | Phase::Paused => ("PowerOffVM_Task", Vec::new()),
            _ if !detachments.is_empty() => ("ReconfigVM_Task", vec![object("spec", "", detachments)]),
            _ => return self.vcenter.run("Destroy_Task", &own, Vec::new()).await,
        };
        self.vcenter.run(method, &own, arguments).await.map(|_| Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        // A guest without VMware Tools cannot be shut down, and is powered off instead.
        if change == Power::Stop
            && self.vcenter.call("ShutdownGuest", &this(machine), Vec::new()).await.is_ok()
        {
            return Ok(());
        }
        let method = change.named("PowerOnVM_Task", "PowerOffVM_Task", "ResetVM_Task");
        self.vcenter.run(method, &this(machine), Vec::new()).await.map(drop)
    }
}
