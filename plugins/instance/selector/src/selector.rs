//! One selector: validates, lists and changes instances by its choices.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use spi::{Call, Changes, Class, Creation, Error, InstanceSpec, Instances, LogChunk, PartialListing};
use tokio::task::JoinSet;
use types::ids::OF_CHOICE;
use types::tags::Tags;
use types::{Description, InstanceId, Opaque, Problem};

use crate::choices::{Choices, causes, id_of};
use crate::creations::Creations;
use crate::doubts::Doubts;
use crate::options::{Choice, Rule};
use crate::promises::Behind;
use crate::properties::ByChoice;

/// How the caller asks for an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Provision,
    BeginCreation,
}

/// One rule and its choices.
pub(crate) struct Selector {
    pub(crate) rule: Rule,
    /// A slot never moves to another choice.
    pub(crate) is_strict: bool,
    pub(crate) choices: Choices,
    pub(crate) behind: Arc<Behind>,
    pub(crate) doubts: Doubts,
    pub(crate) creations: Creations,
    /// Who counts the instances of the choices has a turn, so that the next one counts its instance.
    pub(crate) counting: tokio::sync::Mutex<()>,
    /// How many instances each choice is creating whose place was found by counting.
    pub(crate) under_way: Mutex<Vec<u64>>,
    /// Ends with the selector.
    pub(crate) _following: JoinSet<()>,
}

/// The selectors of one process, for the interfaces that have one object for all types.
pub(crate) struct Selectors {
    pub(crate) all: Vec<Arc<Selector>>,
    pub(crate) pins_images: bool,
}

impl Selectors {
    pub(crate) fn named(&self, subtype: &str) -> Result<&Selector, Error> {
        let found = self.all.iter().find(|it| it.rule.name() == subtype);
        found.map(|it| &**it).ok_or_else(|| Error::new(Class::Unavailable, format!("no-plugin:{subtype}")))
    }
}

/// An instance, where it is.
pub(crate) struct Located<'a, I> {
    pub(crate) choice: &'a Choice,
    plugin: I,
    pub(crate) id: InstanceId,
    pub(crate) call: Call,
}

/// Says which choice an error is from.
pub(crate) fn of_choice(choice: &Choice) -> impl Fn(Error) -> Error + '_ {
    move |error| Error::new(error.class, format!("{}: {}", choice.name, error.message))
}

impl Selector {
    async fn locate(
        &self,
        id: &InstanceId,
        call: &Call,
    ) -> Result<Option<Located<'_, impl Instances + use<>>>, Error> {
        let deadline = self.choices.deadline(call);
        let Some((choice, id)) = self.choices.locate(id).await? else { return Ok(None) };
        let (plugin, is_local) = self.choices.reach(choice, deadline.left()?).map_err(of_choice(choice))?;
        let call = Call { not_after: is_local.then_some(deadline.0), ..call.clone() };
        Ok(Some(Located { choice, plugin, id, call }))
    }

    pub(crate) async fn located(
        &self,
        id: &InstanceId,
        call: &Call,
    ) -> Result<Located<'_, impl Instances + use<>>, Error> {
        let located = self.locate(id, call).await?;
        located.ok_or_else(|| {
            Error::not_found(format!("none of this selector's plugins has an instance `{id}`"))
        })
    }
}

// A default method would hide an extension of the wrapped plugins.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Instances for Selector {
    /// Asks each choice that gets new instances about its own properties, and reports all problems together. A choice that
    /// does not answer is skipped if another one accepts, so that groups can be changed during the outage of a zone.
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let by_choice = ByChoice::read(properties)?;
        let within = self.choices.deadline(&Call::default()).left()?;
        let check = async |choice: &Choice| {
            let own = by_choice.of(&choice.name)?;
            if let Some(error) = self.choices.outages.error_of(&choice.name) {
                let quickly = self.choices.reach(choice, within / 10)?.0.validate(&own).await;
                return quickly.map_err(|now| if now.class == Class::InvalidSpec { now } else { error });
            }
            self.choices.reach(choice, within)?.0.validate(&own).await
        };
        let open: Vec<&Choice> = self.choices.all.iter().filter(|it| it.weight > 0).collect();
        let checked = join_all(open.iter().map(|choice| check(choice))).await;
        let failed = open.iter().zip(checked).filter_map(|(it, checked)| Some((&it.name, checked.err()?)));
        let failed: Vec<_> = failed.collect();
        let is_accepted = failed.len() < open.len();
        let mut problems = by_choice.unknown(&self.choices.all);
        let mut said: Vec<String> = problems.iter().map(Problem::to_string).collect();
        let is_invalid =
            !problems.is_empty() || failed.iter().any(|(_, error)| error.class == Class::InvalidSpec);
        if !failed.is_empty() {
            said.push(causes(&failed));
        }
        // Beside what is invalid, who cannot be asked has a place, too.
        let theirs = failed.into_iter().map(|(name, error)| {
            Error { class: Class::InvalidSpec, ..error }.of(name, by_choice.key(name)).problems
        });
        problems.extend(theirs.flatten());
        match (said.is_empty(), is_invalid) {
            (true, _) => Ok(()),
            (false, true) => Err(Error { problems, ..Error::invalid(said.join("; ")) }),
            (false, false) if is_accepted => Ok(()),
            // Perhaps they are valid: it is not known yet.
            (false, false) => Err(Error::new(Class::Unavailable, said.join("; "))),
        }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        match self.create(spec, call, Method::Provision).await? {
            Creation::Done(id) | Creation::Pending(id) => Ok(id),
            Creation::Failed(error) => Err(error),
        }
    }

    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        self.create(spec, call, Method::BeginCreation).await
    }

    async fn poll_creation(
        &self,
        instance: &InstanceId,
        token: &str,
        call: &Call,
    ) -> Result<Creation, Error> {
        let it = self.located(instance, call).await?;
        // The creation stays there even if it has failed, because the choice may be a selector with another tier.
        if let Some(choice) = self.choices.all.iter().position(|other| other.name == it.choice.name) {
            self.creations.accepted(token, choice);
        }
        Ok(match it.plugin.poll_creation(&it.id, token, &it.call).await.map_err(of_choice(it.choice))? {
            Creation::Pending(id) => Creation::Pending(id_of(it.choice, &id)),
            Creation::Done(id) => Creation::Done(id_of(it.choice, &id)),
            Creation::Failed(error) => Creation::Failed(of_choice(it.choice)(error)),
        })
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        let it = self.located(instance, call).await?;
        it.plugin.label(&it.id, labels, &it.call).await.map_err(of_choice(it.choice))
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, call: &Call) -> Result<(), Error> {
        match self.locate(instance, call).await? {
            Some(it) => it.plugin.destroy(&it.id, reason, &it.call).await.map_err(of_choice(it.choice)),
            // It may be there still, where nobody looks.
            None if instance.as_str().contains(OF_CHOICE) => Err(Error::new(
                Class::Conflict,
                format!(
                    "cannot destroy `{instance}`: its plugin is no longer configured in this selector; add the plugin to the selector's options again"
                ),
            )),
            None => Ok(()),
        }
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let it = self.located(instance, &Call::default()).await?;
        it.plugin.start(&it.id).await.map_err(of_choice(it.choice))
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let it = self.located(instance, &Call::default()).await?;
        it.plugin.restart(&it.id).await.map_err(of_choice(it.choice))
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let it = self.located(instance, &Call::default()).await?;
        it.plugin.stop(&it.id).await.map_err(of_choice(it.choice))
    }

    async fn changes(&self, _: &str) -> Result<Changes, Error> {
        Err(Error::invalid("a selector has no incremental listings"))
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let it = self.located(instance, &Call::default()).await?;
        it.plugin.logs(&it.id, cursor).await.map_err(of_choice(it.choice))
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let within = self.choices.deadline(&Call::default()).left()?;
        let listed = self.choices.listed(|_| tags.clone(), properties, within).await?;
        Ok(self.choices.all.iter().zip(listed).flat_map(named).collect())
    }

    async fn describe_reachable(&self, tags: &Tags, properties: bool) -> Result<PartialListing, Error> {
        let within = self.choices.deadline(&Call::default()).left()?;
        let listed = self.choices.listed_each(tags, properties, within).await;
        if listed.iter().all(Result::is_err) {
            return self.choices.all_or_error(listed).map(|_| PartialListing::default());
        }
        let mut listing = PartialListing::default();
        for (choice, result) in self.choices.all.iter().zip(listed) {
            match result {
                Ok(instances) => listing.instances.extend(named((choice, instances))),
                Err(error) => drop(listing.unreachable.insert(choice.name.clone(), error.message)),
            }
        }
        Ok(listing)
    }
}

/// The instances of a choice, with the ids that they have in the selector.
fn named((choice, instances): (&Choice, Vec<Description>)) -> impl Iterator<Item = Description> {
    instances.into_iter().map(move |it| Description { id: id_of(choice, &it.id), ..it })
}
