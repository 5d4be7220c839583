//! `Instance/0.6.1`: the interface of plugins that create, list and destroy instances.

mod client;
mod creation;
mod described;
mod follow;
mod listing;
mod location;
mod logs;
mod messages;
pub(crate) mod server;
mod splitter;
mod state;
mod zones;

use async_trait::async_trait;
use serde_json::value::RawValue;
use types::tags::{self, Tags};
use types::{Allocation, Description, InstanceId, LogicalId, Opaque};

pub use creation::Creation;
pub(crate) use described::{Described, Shown};
pub use follow::Follower;
pub use location::Location;
pub use logs::LogChunk;
use messages::Attached;
pub(crate) use messages::Spec;
pub use zones::{PartialListing, Placement};

use crate::call::Call;
use crate::error::{Class, Error};
use crate::journal::Changes;
use crate::json::{self, any, opaque};
use crate::object::{Interface, Method};
use crate::powers::{CHANGES, CREATION, LOGS, RESTART, START, STOP};

/// Its name and version.
pub const ID: &str = "Instance/0.6.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &["Instance/0.5.0", "Instance/0.6.0"],
    methods: &[
        Method::plain("Validate"),
        Method::fenced("Provision"),
        Method::fenced("Label"),
        Method::fenced("Destroy"),
        Method::extension("Start", START),
        Method::extension("Restart", RESTART),
        Method::extension("Stop", STOP),
        Method::plain("DescribeInstances"),
        Method::extension("DescribeChanges", CHANGES),
        Method::extension("Logs", LOGS),
        Method { is_fenced: true, ..Method::extension("BeginCreation", CREATION) },
        Method { is_fenced: true, ..Method::extension("PollCreation", CREATION) },
    ],
};

/// The spec of an instance to create. A flavor returns unchanged what it does not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceSpec {
    /// The properties for the instance plugin.
    pub properties: Opaque,
    /// The tags of the instance.
    pub tags: Tags,
    /// The boot script; empty for none.
    pub init: String,
    /// The logical id, for a pet.
    pub logical_id: Option<LogicalId>,
    /// What to attach to the instance, such as volumes.
    pub attachments: Vec<Attachment>,
}

impl InstanceSpec {
    /// The token that this instance is made for: that of the call, or the one in its tags.
    pub fn token<'a>(&'a self, call: &'a Call) -> Option<&'a String> {
        call.token.as_ref().or_else(|| self.tags.get(tags::INTENT))
    }

    /// For a flavor that gives all members the same attachments. In a group of several they are shared, so this tags them as not
    /// exclusive, unless the tag `infrakit.exclusive` is set already.
    pub fn share_attachments(&mut self, allocation: &Allocation) {
        if !self.attachments.is_empty() && matches!(allocation, Allocation::Size(2..)) {
            self.tags.entry(tags::EXCLUSIVE.to_owned()).or_insert_with(|| "false".to_owned());
        }
    }

    /// A name for the instance, which is always the same for a token: `instance-` and a number, as those of Docker's
    /// InfraKit. Without a token it is random.
    pub fn name(&self, call: &Call) -> InstanceId {
        let number = self.token(call).map_or_else(rand::random, |token| {
            let mut first = [0; 8];
            first.copy_from_slice(&blake3::hash(token.as_bytes()).as_bytes()[..8]);
            u64::from_be_bytes(first)
        });
        // 63 bits: two of a million tokens are alike once in ten million fleets.
        InstanceId::new(format!("instance-{}", number >> 1))
    }
}

/// Something to attach to an instance; the instance plugin interprets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    /// Its id.
    pub id: String,
    /// Its type.
    pub kind: String,
}

/// The interface of instance plugins: creates, lists and destroys instances.
#[async_trait]
pub trait Instances: Send + Sync + 'static {
    /// Validates the properties, not a whole spec.
    async fn validate(&self, properties: &Opaque) -> Result<(), Error>;

    /// Creates an instance with all its tags, and returns its id.
    ///
    /// After an `Unsure` error, or any unclassified error, the instance may have been created.
    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error>;

    /// Like [`provision`](Self::provision), but the creation may stay pending. A call with the token of an instance that is listed
    /// resumes its creation, also in a new process. Only called on plugins that list `Creation/0.1.0`.
    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        self.provision(spec, call).await.map(Creation::Done)
    }

    /// The state of a pending creation. The managers ask twice a second, so answer from memory. After any error they show its
    /// message, and repeat [`begin_creation`](Self::begin_creation).
    async fn poll_creation(
        &self,
        instance: &InstanceId,
        _token: &str,
        _call: &Call,
    ) -> Result<Creation, Error> {
        Err(Error::unsure(format!("this plugin has no record of creating `{instance}`")))
    }

    /// Adds or replaces tags of an instance, and keeps the others. An unknown id is an error.
    async fn label(&self, instance: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error>;

    /// Destroys an instance; one that does not exist counts as destroyed. `reason` is `rolling_update` when the instance is
    /// replaced, whether by a rollout, by healing or by an operator: keep the disks that its successor takes over. It is
    /// `terminate` when the instance is removed for good.
    async fn destroy(&self, instance: &InstanceId, reason: &str, call: &Call) -> Result<(), Error>;

    /// Starts a stopped instance; a running one is left alone. Idempotent, and creates nothing. Only for
    /// plugins that list `Start/0.1.0`.
    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        Err(unsupported("start", instance))
    }

    /// Restarts an instance, with what it has on its disks; one that has stopped is started. Repeating it restarts it
    /// again. Only for plugins that list `Restart/0.1.0`.
    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        Err(unsupported("restart", instance))
    }

    /// Stops an instance and keeps its disks. It succeeds once the instance has stopped, so that [`start`](Self::start) works
    /// afterwards. Idempotent: it is repeated until it succeeds. Only for plugins that list `Stop/0.1.0`.
    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        Err(unsupported("stop", instance))
    }

    /// Lists every instance that has all these tags with exactly these values. A partial list must be an
    /// error.
    ///
    /// # The state of an instance
    ///
    /// A description should have the state of its instance. It is an extension of the protocol: the optional
    /// key `State` of a description, beside `ID` and `Tags`. Clients of Docker's InfraKit ignore it.
    ///
    /// ```text
    /// "State": {"Status": "Failed", "ExitCode": 137, "Since": "2030-01-31T12:00:00Z", "Message": "out of memory"}
    /// ```
    ///
    /// Only `Status` is required. `"Ended": true` beside `Failed` says that what ran in it has ended and can be started
    /// again. The status is one of
    ///
    /// | status | meaning |
    /// |---|---|
    /// | `Running` | it runs |
    /// | `Starting` | it is created or started, and has not failed |
    /// | `Stopped` | it was stopped, or ended without an error |
    /// | `Paused` | it is paused or suspended, with its memory |
    /// | `Failed` | it ended with an error, restarts again and again, or cannot be read |
    /// | `Unknown` | the plugin does not know |
    ///
    /// If a plugin in another process does not report it, the client derives it from `State` or `Status` in the
    /// properties: from a word, or from an object with the word as `Status` (`docker inspect`) or `Name` (EC2).
    /// The words count in any case, and with or without `-`, `_` and spaces. Any other word is no state.
    ///
    /// | status | words of providers |
    /// |---|---|
    /// | `Running` | running, active, powered on |
    /// | `Starting` | starting, created, creating, pending, provisioning, staging, initializing, build, building, booting, reboot, rebooting |
    /// | `Stopped` | stopped, stopping, off, shutoff, powered off, shutting down, terminated, terminating, deallocated, deallocating, removing |
    /// | `Paused` | paused, suspended, suspending |
    /// | `Failed` | failed, error, dead, restarting, crashed |
    /// | `Unknown` | unknown |
    /// | `Stopped` or `Failed` | exited: `Failed` if the exit code is not zero |
    ///
    /// An object without such a word is read by its `Restarting`, `Dead`, `Paused` and `Running`, as
    /// `docker inspect` has them.
    ///
    /// # Addresses and zone
    ///
    /// The properties of a description should have the instance's [`Location`].
    ///
    /// # What the client tolerates
    ///
    /// Each instance is read by itself. One that cannot be read in full is listed with what can be read and the
    /// state `Unknown`, with the reason; one without an id, or with an id of more than
    /// [`LONGEST_ID`](crate::LONGEST_ID) bytes, is skipped with a warning. Of several with one id, the last
    /// holds. A reply without `Descriptions` is an error; null is an empty list.
    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error>;

    /// The log of an instance after `cursor`, or its end for an empty cursor. Only called on plugins that list `Logs/0.1.0`.
    async fn logs(&self, instance: &InstanceId, _cursor: &str) -> Result<LogChunk, Error> {
        Err(unsupported("read the log of", instance))
    }

    /// Like [`describe`](Self::describe), but a zone that cannot be listed is reported instead of failing the whole listing. Only
    /// called on plugins that list `Zones/0.1.0`.
    async fn describe_reachable(&self, tags: &Tags, properties: bool) -> Result<PartialListing, Error> {
        Ok(PartialListing { instances: self.describe(tags, properties).await?, ..PartialListing::default() })
    }

    /// What changed among all instances since the reply that had this cursor; since the beginning for an empty one. Whoever
    /// applies the replies has what [`describe`](Self::describe) lists. Only for plugins that list `Changes/0.1.0`, for
    /// which a [`Journal`](crate::Journal) does the work; callers use a [`Follower`].
    async fn changes(&self, _cursor: &str) -> Result<Changes, Error> {
        Err(Error::new(
            Class::InvalidSpec,
            "this plugin does not support incremental listings (DescribeChanges)",
        ))
    }
}

impl From<&InstanceSpec> for Spec {
    fn from(spec: &InstanceSpec) -> Self {
        Spec {
            properties: any(&spec.properties),
            tags: Some(spec.tags.clone()),
            init: spec.init.clone(),
            logical_id: spec.logical_id.as_ref().map(LogicalId::to_string),
            attachments: (!spec.attachments.is_empty()).then(|| {
                spec.attachments
                    .iter()
                    .map(|it| Attached { id: it.id.clone(), kind: it.kind.clone() })
                    .collect()
            }),
        }
    }
}

impl From<Spec> for InstanceSpec {
    fn from(spec: Spec) -> Self {
        InstanceSpec {
            properties: opaque(spec.properties),
            tags: spec.tags.unwrap_or_default(),
            init: spec.init,
            logical_id: spec.logical_id.map(LogicalId::from),
            attachments: spec
                .attachments
                .unwrap_or_default()
                .into_iter()
                .map(|it| Attachment { id: it.id, kind: it.kind })
                .collect(),
        }
    }
}

/// Parses an `instance.Spec` from JSON, for commands that pass a file to a plugin.
pub fn instance_spec_from_json(json: &str) -> Result<InstanceSpec, Error> {
    let read: Spec = serde_json::from_str(json)
        .map_err(|error| Error::invalid(format!("not a valid instance spec: {error}")))?;
    Ok(read.into())
}

/// Writes the description of an instance as JSON.
pub fn description_to_json(it: &Description) -> String {
    serde_json::to_string(&Described::from(it)).expect("a description holds strings and valid JSON only")
}

/// Reads the descriptions of a listing, each with the tolerance of a client. One without a usable id is an error.
pub fn descriptions_from_json(items: &[String]) -> Result<Vec<Description>, Error> {
    let items: Result<Vec<_>, _> = items.iter().map(|item| RawValue::from_string(item.clone())).collect();
    let listed = listing::read(&items.map_err(Error::internal)?);
    match listed.without_id.into_iter().next() {
        Some(why) => Err(Error::internal(format!("an instance is listed without a valid ID: {why}"))),
        None => Ok(listed.known),
    }
}

/// Writes an `instance.Spec` as JSON.
pub fn instance_spec_to_json(it: &InstanceSpec) -> String {
    serde_json::to_string(&Spec::from(it)).expect("an instance spec holds strings and valid JSON only")
}

/// Whether a listed instance has a `State`; the error says why it is not in the form of the contract.
pub(crate) fn has_state(item: &RawValue) -> Result<bool, String> {
    let read: listing::ReadDescribed<'_> = json::read_raw(item).map_err(|error| error.to_string())?;
    let Some(state) = read.state else { return Ok(false) };
    state::check(state).map(|()| true).map_err(|why| format!("{}: {why}", state.get()))
}

fn unsupported(action: &str, instance: &InstanceId) -> Error {
    let message = format!(
        "cannot {action} instance `{instance}`: its plugin does not support that; use the provider's own tools"
    );
    Error::new(Class::InvalidSpec, message)
}
