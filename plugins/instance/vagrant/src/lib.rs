//! Virtual machines and containers by Vagrant, as Docker's InfraKit made them in its first demonstrations.
//!
//! Each is a directory ([`machine`]), and is named after its token (class A).

mod job;
mod machine;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::operations::{self, CALL_TIMEOUT};
use kit::process::Runner;
use kit::state;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};
use spi::{
    Call, Class, Error, InstanceSpec, Instances, Kind, KindOption, NotMade, Plugin, Schema, Scripts, Setup,
    Turns,
};
use template::{Pass, Scope};
use tokio::process::Command;
use tokio::time::{Instant, sleep};
use types::tags::Tags;
use types::{Description, InstanceId, InstanceState, LogicalId, Opaque, RunStatus};

use job::Progress;
use machine::Machine;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "vagrant",
    summary: "runs instances as Vagrant machines on this host, with any Vagrant provider",
    options: &[
        KindOption {
            key: "dir",
            summary: "directory that holds a Vagrant project for each machine; required",
            variable: Some("INFRAKIT_VAGRANT_DIR"),
        },
        KindOption {
            key: "template",
            summary: "Vagrantfile template, as a file or URL [default: a built-in template for \
                      VirtualBox, libvirt and Docker]",
            variable: Some("INFRAKIT_VAGRANT_TEMPLATE_URL"),
        },
        KindOption {
            key: "provider",
            summary: "Vagrant provider, such as docker [default: chosen by Vagrant]",
            variable: None,
        },
        KindOption { key: "program", summary: "Vagrant executable [default: vagrant]", variable: None },
        KindOption {
            key: "refresh",
            summary: "how often to run `vagrant status`, which takes a few seconds per machine, or \
                      `never` [default: 1m]",
            variable: None,
        },
    ],
    schema: Schema::of::<Properties>("1.0.0"),
    make: |setup| Box::pin(make(setup)),
};

/// The values for the Vagrantfile template. Additional properties are accepted if a custom template refers to
/// them.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(extend("additionalProperties" = true))]
struct Properties {
    /// The Vagrant box, such as `debian/bookworm64`. With the built-in template and the Docker provider, this
    /// is an image that runs an SSH server.
    #[schemars(length(min = 1))]
    r#box: String,
    /// The number of virtual CPUs. The built-in template applies it with VirtualBox and libvirt.
    #[serde(rename = "CPUs", default)]
    #[schemars(extend("default" = 2))]
    cpus: Option<u32>,
    /// The memory size in MiB. The built-in template applies it with VirtualBox and libvirt.
    #[serde(default)]
    #[schemars(extend("default" = 512))]
    memory: Option<u32>,
    /// Additional values for a custom template, available there as `.Properties.Options`.
    #[serde(default)]
    options: BTreeMap<String, Value>,
}

const VAGRANTFILE: &str = include_str!("Vagrantfile");
const REFRESH: Duration = Duration::from_secs(60);
/// How long Vagrant may take to say how a machine is.
const STATUS_WITHIN: Duration = Duration::from_secs(60);

async fn make(setup: Setup) -> Result<Plugin, NotMade> {
    let options = &setup.options;
    let dir = options.get("dir").ok_or_else(|| {
        let why =
            "the vagrant plugin requires a directory; give --set dir=DIRECTORY or set INFRAKIT_VAGRANT_DIR";
        NotMade::Options(why.into())
    })?;
    let template = match options.get("template") {
        None => VAGRANTFILE.to_owned(),
        Some(url) => Scripts::Anywhere.fetch(url).await.map_err(|error| NotMade::Failed(error.message))?,
    };
    let refresh = setup.period("refresh", REFRESH)?;
    let program = options.get("program").map_or("vagrant", String::as_str);
    let machines = Machines::open(dir.into(), program.into(), options.get("provider").cloned(), template);
    let machines = Arc::new(machines.map_err(|error| NotMade::Failed(error.message))?);
    if let Some(every) = refresh {
        tokio::spawn(Arc::clone(&machines).watch(every));
    }
    Ok(Plugin::default().with_instances("", machines).knowing_tokens().with_logs())
}

struct Machines {
    home: PathBuf,
    program: PathBuf,
    provider: Option<String>,
    /// Of the Vagrantfile.
    template: String,
    /// As Vagrant said last.
    states: Mutex<BTreeMap<InstanceId, String>>,
    /// Of the calls about one machine.
    turns: Turns,
}

/// What a template sees as `.Properties`. A field that neither the plugin knows nor the template names is refused.
fn read(properties: &Opaque, template: &str) -> Result<Map<String, Value>, Error> {
    let mut given: Value = spi::properties::read_opaque("vagrant", properties)?;
    let known = spi::properties::fields_of::<Properties>();
    let is_the_templates = |key: &str| {
        let actions = template.split("{{").skip(1).filter_map(|it| it.split("}}").next());
        let mut words = actions.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"_-".contains(c)));
        !known.iter().any(|it| it.eq_ignore_ascii_case(key)) && words.any(|it| it == key)
    };
    let mut all = Map::new();
    if let Value::Object(given) = &mut given {
        (all, *given) = std::mem::take(given).into_iter().partition(|(key, _)| is_the_templates(key));
    }
    let read: Properties = spi::properties::read_opaque("vagrant", &Opaque::from_json(given.to_string()))?;
    // It becomes a part of a program.
    let plain = |c: char| c.is_alphanumeric() || "-_./:+~@%".contains(c);
    if read.r#box.is_empty() || !read.r#box.chars().all(plain) {
        let why = format!(
            "vagrant: Box: `{}` is not a valid box name; use a name such as debian/bookworm64",
            read.r#box
        );
        return Err(Error::invalid(why));
    }
    all.insert("Box".into(), read.r#box.into());
    all.insert("CPUs".into(), read.cpus.unwrap_or(2).into());
    all.insert("Memory".into(), read.memory.unwrap_or(512).into());
    all.insert("Options".into(), read.options.into_iter().collect());
    Ok(all)
}

/// What a machine says of itself is what Vagrant calls by these words.
fn status(state: &str) -> Option<RunStatus> {
    Some(match state {
        "running" => RunStatus::Running,
        "starting" | "preparing" => RunStatus::Starting,
        "poweroff" | "shutoff" | "stopped" | "aborted" | "shutdown" => RunStatus::Stopped,
        "saved" | "paused" | "suspended" => RunStatus::Paused,
        "gurumeditation" | "crashed" | "inaccessible" => RunStatus::Failed,
        _ => return None,
    })
}

impl Machines {
    fn open(
        home: PathBuf,
        program: PathBuf,
        provider: Option<String>,
        template: String,
    ) -> Result<Self, Error> {
        let home = state::open(&home)?;
        let (states, turns) = Default::default();
        Ok(Self { home, program, provider, template, states, turns })
    }

    fn find(&self, id: &InstanceId) -> Result<Option<Machine>, Error> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        let is_named = ["instance-", "infrakit-"].iter().any(|it| id.as_str().starts_with(it));
        if !is_named || !id.as_str().chars().all(plain) {
            return Ok(None);
        }
        Machine::read(id, self.home.join(id.as_str()))
    }

    fn all(&self) -> Result<Vec<Machine>, Error> {
        let mut all = Vec::new();
        for name in state::names(&self.home)? {
            all.extend(self.find(&InstanceId::new(name))?);
        }
        Ok(all)
    }

    /// The Vagrantfile of a machine.
    async fn file(&self, spec: &InstanceSpec) -> Result<String, Error> {
        // Another template may hand the boot data to cloud-init.
        if self.template == VAGRANTFILE {
            kit::boot::require_script(&spec.init).map_err(|why| Error::invalid(format!("vagrant: {why}")))?;
        }
        let properties = read(&spec.properties, &self.template)?;
        let address = spec.logical_id.as_ref().and_then(|it| it.as_str().parse::<IpAddr>().ok());
        let network =
            address.map_or_else(|| ", type: \"dhcp\"".to_owned(), |address| format!(", ip: \"{address}\""));
        let values = serde_json::json!({"Properties": properties, "NetworkOptions": network});
        let scope = Scope::default().context(template::Value::from(values)).pass(Pass::Strict);
        let rendered = Scripts::Anywhere.render_text("str://Vagrantfile", self.template.clone(), scope).await;
        rendered.map(|it| it.text)
    }

    fn forget(&self, id: &InstanceId) {
        self.states.lock().remove(id);
    }

    /// Removes the files of a machine whose destruction has outlasted its call. What fails is tried at the next look.
    async fn sweep(&self, machine: &Machine) {
        let until = Instant::now() + CALL_TIMEOUT;
        let turn = self.turns.turn(machine.id.as_str(), until).await;
        if turn.is_some() && machine.destruction() == Ok(Progress::Done) {
            let _ = machine.destroy(&self.program, until).await;
            self.forget(&machine.id);
        }
    }

    /// Asks Vagrant how each machine is, for as long as the plugin runs.
    async fn watch(self: Arc<Self>, every: Duration) {
        loop {
            for machine in self.all().unwrap_or_default() {
                if machine.making() != Ok(Progress::Done) {
                    continue;
                }
                if machine.destruction() == Ok(Progress::Done) {
                    self.sweep(&machine).await;
                    continue;
                }
                // Another machine of this name has another directory.
                let which = || std::fs::metadata(&machine.dir).map(|it| it.ino()).ok();
                let asked_about = which();
                let mut command = Command::new(&self.program);
                command.args(["status", "--machine-readable"]).current_dir(&machine.dir);
                let Ok(told) = Runner::new(STATUS_WITHIN).run(&mut command).await else { continue };
                let told = String::from_utf8_lossy(&told.stdout).into_owned();
                let state = told.lines().find_map(|it| {
                    let mut words = it.split(',').skip(2);
                    (words.next() == Some("state")).then(|| words.next()).flatten()
                });
                if let Some(state) = state.filter(|_| which() == asked_about) {
                    let mut states = self.states.lock();
                    states.insert(machine.id, state.to_owned());
                }
            }
            sleep(every).await;
        }
    }

    /// How it is; none if it is not there. Whoever is listed counts as made: what is still being made is not, for it may fail.
    fn state(&self, machine: &Machine) -> Result<Option<(RunStatus, String)>, Error> {
        let known = self.states.lock().get(&machine.id).cloned();
        Ok(Some(match machine.making()? {
            Progress::NotBegun | Progress::UnderWay | Progress::Failed(_) => return Ok(None),
            Progress::Done if machine.destruction()? == Progress::Done => return Ok(None),
            // Somebody else has removed it.
            Progress::Done if known.as_deref() == Some("not_created") => return Ok(None),
            Progress::Done => {
                let status = known.as_deref().map_or(Some(RunStatus::Running), status);
                (status.unwrap_or(RunStatus::Unknown), String::new())
            }
        }))
    }
}

#[async_trait]
impl Instances for Machines {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        read(properties, &self.template).map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (until, id) = (operations::deadline(call), spec.name(call));
        let Some(_turn) = self.turns.turn(id.as_str(), until).await else {
            return Err(Error::unsure(format!("vagrant: another call for {id} is still in progress")));
        };
        let machine = match self.find(&id)? {
            Some(machine) => machine,
            None => {
                self.forget(&id);
                Machine::write(&id, &self.home, spec, &self.file(spec).await?)?
            }
        };
        loop {
            match machine.made(until).await.map_err(Error::unsure)? {
                Progress::Done if machine.destruction().map_err(Error::unsure)? == Progress::NotBegun => {
                    return Ok(id);
                }
                Progress::Done => {
                    machine.destroy(&self.program, until).await.map_err(Error::unsure)?;
                    return Err(Error::unsure(format!(
                        "vagrant: cannot create {id} yet: a previous machine with that name had to be \
                         destroyed first; retry the call"
                    )));
                }
                Progress::NotBegun if Instant::now() < until => {
                    if let Err(error) = machine.begin(&self.program, self.provider.as_deref()) {
                        state::remove(&machine.dir).map_err(Error::unsure)?;
                        return Err(error);
                    }
                }
                Progress::NotBegun | Progress::UnderWay => {
                    return Err(Error::unsure(format!("vagrant: {id} is still being created")));
                }
                Progress::Failed(why) => {
                    let class = match machine.destroy(&self.program, until).await {
                        Ok(true) => Class::Exhausted,
                        Ok(false) | Err(_) => Class::Unsure,
                    };
                    return Err(Error::new(class, format!("vagrant: {why}")));
                }
            }
        }
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let _turn = self.turns.turn(instance.as_str(), Instant::now() + CALL_TIMEOUT).await;
        let found = self.find(instance)?;
        let mut machine =
            found.ok_or_else(|| Error::not_found(format!("vagrant: there is no machine `{instance}`")))?;
        machine.spec.tags.extend(labels.clone());
        machine.keep()
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, call: &Call) -> Result<(), Error> {
        let until = operations::deadline(call);
        let turn = self.turns.turn(instance.as_str(), until).await;
        let Some(machine) = self.find(instance)? else { return Ok(()) };
        if turn.is_some() && machine.destroy(&self.program, until).await? {
            self.forget(instance);
            return Ok(());
        }
        Err(Error::unsure(format!("vagrant: {instance} is still being destroyed")))
    }

    /// The output of `vagrant up`, which includes that of the boot script.
    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<spi::LogChunk, Error> {
        let machine = self.find(instance)?;
        let machine =
            machine.ok_or_else(|| Error::not_found(format!("vagrant: machine `{instance}` not found")))?;
        kit::instance_log::of_file(&machine.dir.join("up"), cursor)
    }

    async fn describe(&self, wanted: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let mut all = Vec::new();
        for machine in self.all()? {
            let Some((status, message)) = self.state(&machine)? else { continue };
            if !wanted.iter().all(|(key, value)| machine.spec.tags.get(key) == Some(value)) {
                continue;
            }
            all.push(Description {
                id: machine.id,
                logical_id: machine.spec.logical_id.as_ref().map(|it| LogicalId::from(it.as_str())),
                tags: machine.spec.tags,
                properties: None,
                state: Some(InstanceState { status, ended: false, exit_code: None, since: None, message }),
            });
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests;
