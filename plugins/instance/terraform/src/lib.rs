//! Machines of any provider that Terraform or OpenTofu knows.
//!
//! A machine is a resource of a Terraform configuration: its arguments are the properties of the instance, as they were for Docker's
//! InfraKit, whose directories go on being used. [`directory`] has the files, and [`applier`] what is done about them.
//!
//! A machine is named after its token, so that a repeated call finds it (class A). When Terraform or its provider dies during a
//! create, the outcome is unknown: the calls about that machine say so, and it is never created a second time.

mod applier;
mod compose;
mod configuration;
mod directory;
mod import;
mod lineage;
mod machine;
mod program;
mod run_log;
mod state;
mod text;
mod user_data;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::operations::{self, CALL_TIMEOUT};
use spi::{Call, Class, Error, InstanceSpec, Instances, Kind, KindOption, NotMade, Plugin, Schema, Setup};
use tokio::time::Instant;
use types::tags::{self, Tags};
use types::{Description, InstanceId, InstanceState, LogicalId, Opaque, Problem, RunStatus};

use applier::Applier;
use configuration::{Configuration, Fragment, Note, address};
use directory::{Directory, Entry};
use program::Terraform;
use state::State;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "terraform",
    summary: "creates machines with any Terraform provider, using Terraform or OpenTofu",
    options: &[
        KindOption {
            key: "dir",
            summary: "Terraform working directory, which holds the provider configuration and the files \
                      generated for each machine; required",
            variable: Some("INFRAKIT_INSTANCE_TERRAFORM_DIR"),
        },
        KindOption {
            key: "program",
            summary: "executable to run: terraform, tofu, or a path to either [default: terraform]",
            variable: None,
        },
        KindOption {
            key: "import",
            summary: "file that lists existing machines to import into a group at startup",
            variable: None,
        },
        KindOption {
            key: "refresh",
            summary: "how often to refresh the Terraform state to detect deleted or stopped machines, or \
                      `never` [default: 30s]",
            variable: None,
        },
        KindOption {
            key: "timeout",
            summary: "timeout for one Terraform run, after which it is interrupted, or `never` [default: \
                      1h]",
            variable: None,
        },
    ],
    schema: Schema::of::<Fragment>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup).await }),
};

/// How often providers are asked, unless it is said. That of Docker's InfraKit.
const REFRESH: Duration = Duration::from_secs(30);
/// How long a run may take, unless it is said.
const TIMEOUT: Duration = Duration::from_secs(3600);

async fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let options = &setup.options;
    let dir = options.get("dir").ok_or_else(|| {
        let why = "the terraform plugin requires a directory; give --set dir=DIRECTORY or set INFRAKIT_INSTANCE_TERRAFORM_DIR";
        NotMade::Options(why.into())
    })?;
    let refresh = setup.period("refresh", REFRESH)?;
    let longest = setup.period("timeout", TIMEOUT)?;
    let program = PathBuf::from(options.get("program").map_or("terraform", String::as_str));
    let directory = Directory::open(PathBuf::from(dir)).map_err(|error| NotMade::Failed(error.message))?;
    let terraform = Terraform::new(program, directory.path(), longest);
    let applier = Arc::new(Applier::new(directory, terraform, refresh));
    if let Some(file) = options.get("import") {
        let imports = import::read(Path::new(file)).map_err(|error| NotMade::Options(error.message))?;
        applier.import(imports).await.map_err(|error| NotMade::Failed(error.message))?;
    }
    tokio::spawn(Arc::clone(&applier).work());
    Ok(Plugin::default()
        .with_instances("", Arc::new(Machines { applier }))
        .knowing_tokens()
        .taking_encoded_secrets())
}

struct Machines {
    applier: Arc<Applier>,
}

fn fragment(properties: &Opaque) -> Result<Fragment, Error> {
    spi::properties::read_opaque("terraform", properties)
}

fn not_found(instance: &InstanceId) -> Error {
    Error::not_found(format!("terraform: there is no machine `{instance}`"))
}

impl Machines {
    /// Whether it was made to its end.
    fn is_made(state: &State, entry: &Entry) -> bool {
        entry.leaving.is_none() && !entry.is_ordered && entry.address().is_some_and(|it| state.is_made(&it))
    }
}

#[async_trait]
impl Instances for Machines {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let read = fragment(properties)?;
        // The names that people have given, for those that the plugin gives.
        let given: Vec<(String, String)> = read
            .resource
            .iter()
            .flat_map(|(kind, named)| named.keys().map(move |name| (kind, name)))
            .filter(|(kind, name)| compose::is_machine(kind, &read.resource[*kind][*name]))
            .map(|(kind, name)| (address(kind, "instance-0"), address(kind, name)))
            .collect();
        let spec = InstanceSpec {
            properties: properties.clone(),
            tags: Tags::new(),
            // So that Terraform checks the argument that `@machine` names.
            init: if compose::names_user_data(&read) { "true".to_owned() } else { String::new() },
            logical_id: Some(LogicalId::from("instance-0")),
            attachments: vec![],
        };
        let made = compose::compose(read, &"instance-0".into(), &spec, &compose::Beside::default())?;
        let problems = match self.applier.check(made).await {
            Err(error) if error.class == Class::Unsure => return Err(error),
            // Terraform cannot be run. Provision will report that.
            checked => checked.unwrap_or_default(),
        };
        let problems =
            problems.iter().filter(|it| !it.wants_init() && !it.is_plugin_failure()).map(|problem| {
                let place = problem.context().unwrap_or_default().to_owned();
                let place = given.iter().fold(place, |place, (ours, given)| place.replace(ours, given));
                let path = place.replace(".instance-0-", ".");
                Problem { place: None, path, what: problem.what(), remedy: String::new() }
            });
        let problems: Vec<Problem> = problems.collect();
        if problems.is_empty() { Ok(()) } else { Err(Error::in_properties("terraform", problems)) }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (applier, until) = (&self.applier, operations::deadline(call));
        let id = spec.name(call);
        let state = match applier.state(until).await {
            Err(error) if applier.directory.find(&id)?.is_some() => return Err(Error::unsure(error)),
            state => state?,
        };
        {
            let _changing = applier.changing.lock().await;
            match applier.directory.find(&id)? {
                Some(entry) if Self::is_made(&state, &entry) => return Ok(id),
                Some(_) => {}
                None => {
                    let beside = applier.directory.beside()?;
                    let mut made = compose::compose(fragment(&spec.properties)?, &id, spec, &beside)?;
                    if let (Some(token), Some(note)) = (spec.token(call), &mut made.note) {
                        note.tags.entry(tags::INTENT.to_owned()).or_insert_with(|| token.clone());
                    }
                    if let Some((other, address)) = applier.directory.has_any(&made)? {
                        let why = format!(
                            "terraform: the resource address {address} is still in use by the machine {other}"
                        );
                        return Err(Error::new(Class::Exhausted, why));
                    }
                    applier.forgive(&id);
                    applier.directory.order(&id, &made).map_err(Error::unsure)?;
                }
            }
        }
        let is_done = applier.done(until).await;
        let entry = applier.directory.find(&id).map_err(Error::unsure)?;
        let state = applier.state(until).await.map_err(Error::unsure)?;
        match entry {
            Some(entry) if is_done && Self::is_made(&state, &entry) => Ok(id),
            Some(Entry { doubt: Some(doubt), .. }) => Err(Error::unsure(doubt)),
            Some(_) => Err(Error::unsure(format!("terraform: {id} is still being created"))),
            None => Err(applier.refusal(&id).unwrap_or_else(|| {
                Error::unsure(format!("terraform: {id} was destroyed while it was being created"))
            })),
        }
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let applier = &self.applier;
        let _changing = applier.changing.lock().await;
        let entry = applier.directory.find(instance)?.ok_or_else(|| not_found(instance))?;
        let mut changed = entry.configuration.clone().map_err(Error::internal)?;
        let (mut tags, logical_id) = (changed.tags(), logical_id(&changed));
        tags.extend(labels.clone());
        if let Some((machine, arguments)) = changed.machine_mut() {
            let filled = machine.fill(arguments, labels, "");
            filled.map_err(|why| {
                Error::internal(format!("terraform: cannot update the tags of {instance}: {why}"))
            })?;
        }
        let note = changed.note.take().unwrap_or_default();
        changed.note = Some(Note { tags, logical_id: logical_id.map(|it| it.to_string()), ..note });
        applier.directory.change(&entry, &changed)?;
        applier.label(instance);
        Ok(())
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, call: &Call) -> Result<(), Error> {
        let (applier, until) = (&self.applier, operations::deadline(call));
        {
            let _changing = applier.changing.lock().await;
            if applier.directory.find(instance)?.is_none() {
                return Ok(());
            }
            applier.forgive(instance);
            applier.directory.leave(instance, Some(reason)).map_err(Error::unsure)?;
        }
        let is_done = applier.done(until).await;
        match (applier.directory.find(instance).map_err(Error::unsure)?, applier.refusal(instance)) {
            (None, _) => Ok(()),
            (Some(_), Some(refusal)) if is_done => Err(refusal),
            (Some(_), _) => Err(Error::unsure(format!("terraform: {instance} is still being destroyed"))),
        }
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let state = self.applier.state(Instant::now() + CALL_TIMEOUT).await?;
        self.applier.check_fresh()?;
        let (known, drift) = (self.applier.directory.known()?, self.applier.drift()?);
        // Whoever is listed counts as made: what Terraform is still making is not, nor what may not be there.
        let is_made = |it: &Entry| known.contains(it.id.as_str()) || it.configuration.is_err();
        let all = self.applier.directory.all()?.into_iter().filter(is_made);
        let described = all.map(|it| describe(it, &state, &drift, properties));
        let matches = |it: &Description| wanted.iter().all(|(key, value)| it.tags.get(key) == Some(value));
        Ok(described.filter(matches).collect())
    }
}

fn logical_id(configuration: &Configuration) -> Option<LogicalId> {
    let noted = configuration.note.as_ref().and_then(|it| it.logical_id.clone());
    noted.or_else(|| configuration.tags().remove(tags::LOGICAL_ID)).map(LogicalId::from)
}

fn describe(entry: Entry, state: &State, drift: &str, properties: bool) -> Description {
    let is = |status, message: &str| {
        Some(InstanceState {
            status,
            ended: false,
            exit_code: None,
            since: None,
            message: message.to_owned(),
        })
    };
    let configuration = match &entry.configuration {
        Ok(it) => it,
        Err(why) => {
            let state = is(RunStatus::Unknown, why);
            return Description {
                id: entry.id,
                logical_id: None,
                tags: Tags::new(),
                properties: None,
                state,
            };
        }
    };
    let made = configuration.address().and_then(|it| state.get(&it));
    let told = match (&entry, made) {
        (Entry { leaving: Some(_), .. }, _) => is(RunStatus::Unknown, "Terraform is destroying the machine"),
        (Entry { doubt: Some(doubt), .. }, _) => is(RunStatus::Unknown, doubt),
        (_, made) => match made.map(|it| machine::state(&it.values)) {
            // A machine without a state counts as running.
            Some(known) if !drift.is_empty() => is(known.map_or(RunStatus::Running, |it| it.status), drift),
            known => known.flatten(),
        },
    };
    let shown = configuration.machine().zip(made.filter(|_| properties));
    let shown = shown.map(|((machine, ..), made)| Opaque::from_json(machine.shown(&made.values).to_string()));
    Description {
        logical_id: logical_id(configuration),
        tags: configuration.tags(),
        properties: shown,
        state: told,
        id: entry.id,
    }
}

#[cfg(test)]
mod tests;
