//! The machines in the plugin's folder.

use std::sync::atomic::{AtomicBool, Ordering};

use cloud::{
    Created, Machine, Order, Phase, Power, Progress, Provider, Settings, async_trait, refused, unless_missing,
};
use model::tags::Tags;
use serde_json::json;
use spi::{Class, Error};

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
    ],
);
const PLACES: [Wanted; 4] = [
    ("Datastore", &["name"]),
    ("HostSystem", &["name", "parent"]),
    ("ComputeResource", &["name", "resourcePool"]),
    ("VirtualMachine", &["name"]),
];

pub(crate) struct Machines {
    pub(crate) vcenter: Vcenter,
    pub(crate) settings: Settings,
    /// Whether a listing has found the folder.
    pub(crate) has_seen_folder: AtomicBool,
}

fn machine(content: &Xml) -> Machine {
    let text = |name| content.property(name).text.clone();
    let settings = content.property("config.extraConfig").children.iter();
    let tags = settings
        .rev()
        .find(|it| it.at("key").text == TAGS_KEY)
        .map(|it| cloud::tags::unpack(&it.at("value").text));
    Machine {
        id: text("name"),
        tags: tags.unwrap_or_default(),
        phase: match (text("runtime.connectionState").as_str(), text("runtime.powerState").as_str()) {
            ("connected", "poweredOn") => Phase::Running,
            ("connected", "poweredOff") => Phase::Stopped,
            ("connected", "suspended") => Phase::Paused,
            // The power state is the last one that vCenter saw.
            (other, _) => Phase::Unknown(other.into()),
        },
        addresses: vec![text("guest.ipAddress")],
        zone: text("runtime.host"),
        details: json!({"PowerState": text("runtime.powerState"), "ManagedObject": content.at("obj").text}),
        raw: json!(content.at("obj").text),
    }
}

fn this(machine: &Machine) -> Xml {
    reference("", "VirtualMachine", machine.raw.as_str().unwrap_or_default())
}

impl Machines {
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

    /// Begins the task that creates the machine.
    async fn begin(&self, order: &Order, properties: &MachineProperties) -> Result<Xml, Error> {
        let needs_machines = !properties.template.is_empty() && !properties.template.contains('/');
        let all = self
            .vcenter
            .read_all(&self.datacenter().await?, &PLACES[..3 + usize::from(needs_machines)])
            .await?;
        let missing = |field: &str, name: &str| {
            refused(field, format!("`{name}` does not exist in the datacenter"), "see `govc find`")
        };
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
        let (pool, config) =
            (resource.property("resourcePool").named("pool"), spec::config(order, properties)?);
        let datastore = named("Datastore", "Datastore", &properties.datastore)?.at("obj").named("datastore");
        let template = match properties.template.as_str() {
            "" => {
                return self
                    .vcenter
                    .call("CreateVM_Task", &self.folder().await?, vec![config, pool, host])
                    .await;
            }
            name if needs_machines => named("Template", "VirtualMachine", name)?.at("obj").clone(),
            path => self.at(path).await?.ok_or_else(|| missing("Template", path))?,
        };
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
                "start another plugin for this one",
            ));
        }
        spec::config(order, &properties).map(drop)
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
            match self.vcenter.progress(task).await? {
                Progress::Done => {}
                // The task of an earlier call has the name.
                Progress::Failed(error) if error.class == Class::Conflict => {}
                other => return Ok(other),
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
        if machine.phase == Phase::Running {
            self.vcenter.run("PowerOffVM_Task", &this(machine), Vec::new()).await?;
        }
        self.vcenter.run("Destroy_Task", &this(machine), Vec::new()).await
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
