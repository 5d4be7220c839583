//! What an adapter implements.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;
use spi::{Class, Error, Shortage};
use types::Opaque;
use types::plugin::PluginClass;
use types::tags::Tags;

use crate::json::text;
use crate::machine::Machine;
use crate::order::Order;

/// The facts about a provider that the driver needs.
pub struct Profile {
    /// A or B only if the provider itself refuses a second machine for one token or name. Looking before creating is class C.
    pub class: PluginClass,
    /// How long the provider may take to list a change.
    pub lag: Duration,
    /// The provider's rate limit, in requests per second.
    pub rate: f64,
    /// How many requests it takes to list 500 machines.
    pub requests_for_500: u32,
    /// Whether a machine's ID returns with its next tenant, as on bare metal. The instance ID then includes the token.
    pub reuses_ids: bool,
    /// Whether [`Provider::power`] is implemented.
    pub has_power: bool,
    /// Whether [`Provider::console`] is implemented.
    pub has_console: bool,
    /// The `Type` of the attachments that the provider supports.
    pub attachment_type: Option<&'static str>,
    /// Whether the plugin also serves the type `compute`, as that of Docker's InfraKit did.
    pub serves_compute: bool,
    /// Whether the provider ends the phase `Starting` by itself, with success or failure. A creation then stays open until it has.
    pub reports_start: bool,
    /// For class C: the provider cannot search for a token, so the driver uses the shared listing instead of [`Provider::find`].
    pub finds_by_listing: bool,
    /// Whether machine names are unique, and one token gives the same name in every namespace.
    pub shares_names: bool,
    /// Whether an outage can hide a machine's tags. A machine without tags and in an unknown phase is then listed in any namespace.
    pub can_hide_tags: bool,
    /// Whether the reply to [`Provider::create`] proves that the machine exists with its tags, although it can still fail.
    pub exists_when_accepted: bool,
    /// How long one step of a creation, a deletion or a change of power may take. It continues after the plugin call has ended.
    pub step_timeout: Duration,
}

impl Profile {
    /// A provider of virtual machines that can be started and stopped.
    pub const fn new(class: PluginClass, lag_seconds: u64, rate: f64, requests_for_500: u32) -> Self {
        Self {
            class,
            lag: Duration::from_secs(lag_seconds),
            rate,
            requests_for_500,
            reuses_ids: false,
            has_power: true,
            has_console: false,
            attachment_type: None,
            serves_compute: false,
            reports_start: true,
            finds_by_listing: false,
            exists_when_accepted: false,
            can_hide_tags: false,
            shares_names: matches!(class, PluginClass::A | PluginClass::B),
            step_timeout: Duration::from_secs(60),
        }
    }
}

/// A machine that the provider has accepted.
#[derive(Clone)]
pub struct Created {
    /// Its ID.
    pub id: String,
    /// None if the provider does the rest by itself. Otherwise the driver calls [`Provider::advance`] with this text, which names
    /// the provider's operation, or is empty if there is none or an earlier call began it.
    pub operation: Option<String>,
}

impl Created {
    /// A machine for which the provider does the rest. `id` is the field of the provider's reply.
    pub fn complete(id: &Value) -> Result<Self, Error> {
        match text(id) {
            id if id.is_empty() => {
                Err(Error::unsure("the provider's reply does not have the ID of the new machine"))
            }
            id => Ok(Self { id, operation: None }),
        }
    }

    /// A machine that needs [`Provider::advance`], and has no operation.
    pub fn with_steps(id: String) -> Self {
        Self { id, operation: Some(String::new()) }
    }
}

/// The result of one step of a longer change.
pub enum Progress {
    /// The change is complete.
    Done,
    /// The driver calls again after a pause.
    Pending,
    /// The change cannot succeed.
    Failed(Error),
}

impl Progress {
    /// Like [`after`](Self::after), for the request that completes a change. Sending it a second time could be refused.
    pub fn after_last<T>(result: Result<T, Error>) -> Result<Self, Error> {
        if result.is_ok() { Ok(Self::Done) } else { Self::after(result) }
    }

    /// The progress after a request that began a step. A refusal that will not pass by itself fails the whole change.
    pub fn after<T>(result: Result<T, Error>) -> Result<Self, Error> {
        match result {
            Ok(_) => Ok(Self::Pending),
            Err(error) if error.shortage() == Some(Shortage::Throttled) => Err(error),
            Err(error) if matches!(error.class, Class::Internal | Class::InvalidSpec | Class::Exhausted) => {
                Ok(Self::Failed(error))
            }
            Err(error) => Err(error),
        }
    }
}

/// A change of a machine's power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// Start a stopped machine.
    Start,
    /// Shut a machine down.
    Stop,
    /// Restart a running machine.
    Restart,
}

impl Power {
    /// The provider's name of this change.
    pub fn named<T>(self, start: T, stop: T, restart: T) -> T {
        match self {
            Self::Start => start,
            Self::Stop => stop,
            Self::Restart => restart,
        }
    }
}

/// The steps of one provider's API. The driver sets the deadline of every request.
#[async_trait]
pub trait Provider: Send + Sync + 'static {
    /// Checks an order against the provider's limits, without a request.
    fn check(&self, order: &Order) -> Result<(), Error>;

    /// Checks what an order refers to outside the provider, such as a boot image.
    async fn check_sources(&self, _order: &Order) -> Result<(), Error> {
        Ok(())
    }

    /// Asks the provider whether the image, type, location and network of an order exist, for `infrakit plan` and `apply`. Only
    /// the class `InvalidSpec` rejects the spec: a provider that cannot be asked, or denies the request, proves nothing.
    async fn verify(&self, _order: &Order) -> Result<(), Error> {
        Ok(())
    }

    /// Asks for a machine. The tags by which the managers recognize it must be part of the first request. A name or token that is
    /// taken is the class `Conflict`.
    async fn create(&self, order: &Order) -> Result<Created, Error>;

    /// The machine that an earlier call with this token may have created. The driver asks before [`create`](Self::create) for class C,
    /// and after a refusal for classes A and B, and checks the token itself.
    async fn find(&self, _order: &Order) -> Result<Option<Machine>, Error> {
        Ok(None)
    }

    /// Takes the next step of a creation. `machine` is none while the provider does not show it. The driver repeats this after errors,
    /// also when the plugin call has ended, and deletes the machine or lists it as failed after [`Progress::Failed`].
    /// A new process calls it with an empty `operation`, so it must derive the next step from what the provider shows.
    async fn advance(
        &self,
        _order: &Order,
        _operation: &str,
        _machine: Option<&Machine>,
    ) -> Result<Progress, Error> {
        Ok(Progress::Done)
    }

    /// Explains a new machine that is neither starting nor running after its last step, or that the provider does not show.
    /// [`Progress::Failed`] has the typed cause. With [`Progress::Done`], a failed or missing machine fails the creation with
    /// a general error, and any other machine completes it.
    async fn outcome(
        &self,
        _order: &Order,
        _id: &str,
        _machine: Option<&Machine>,
    ) -> Result<Progress, Error> {
        Ok(Progress::Done)
    }

    /// All machines, or an error. It may take minutes.
    async fn list(&self) -> Result<Vec<Machine>, Error>;

    /// One machine. None only if the provider says that it does not exist. `id` may be any text.
    async fn get(&self, id: &str) -> Result<Option<Machine>, Error>;

    /// Adds or replaces tags, and keeps all others.
    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error>;

    /// Takes the next step of a deletion. After [`Progress::Pending`], the driver calls again until the machine is gone.
    /// It deletes only the disks that were created with the machine. The machine goes last, so that a new process finds the rest.
    async fn delete(&self, machine: &Machine) -> Result<Progress, Error>;

    /// Whether the provider has released the volumes and addresses of an instance that it no longer shows. `id` may be any text.
    async fn after_deletion(&self, _id: &str) -> Result<Progress, Error> {
        Ok(Progress::Done)
    }

    /// Begins a change of power.
    async fn power(&self, machine: &Machine, _change: Power) -> Result<(), Error> {
        Err(Error::invalid(format!(
            "the plugin of instance `{}` does not support starting or stopping; do that at the provider",
            machine.id
        )))
    }

    /// The output of the serial console, as far as the provider has it.
    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        Err(Error::invalid(format!(
            "the plugin of instance `{}` does not support console logs; read them at the provider",
            machine.id
        )))
    }

    /// Replaces references that can change, such as an image family, with their current values.
    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        Ok(properties.clone())
    }
}
