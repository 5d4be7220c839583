//! The instance plugins behind a selector: how they are called, and what their instances are called.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use spi::{Call, Class, Client, Directory, Error, Hello, Instances, LONGEST_TEXT, since_boot};
use types::ids::OF_CHOICE;
use types::tags::Tags;
use types::{Description, InstanceId, PluginName};

use crate::options::Choice;
use crate::outages::Outages;

/// The choices of one selector, found in a plugin directory at each call.
pub(crate) struct Choices {
    pub(crate) directory: Directory,
    pub(crate) all: Vec<Choice>,
    pub(crate) outages: Arc<Outages>,
}

/// By when a call needs its answer, on the clock of [`since_boot`].
#[derive(Clone, Copy)]
pub(crate) struct Deadline(pub(crate) Duration);

impl Deadline {
    /// What is left now, if anything is.
    pub(crate) fn left(self) -> Result<Duration, Error> {
        let left = self.0.saturating_sub(since_boot());
        if left.is_zero() {
            return Err(Error::internal("the call's deadline has passed; nothing was done"));
        }
        Ok(left)
    }
}

impl Choices {
    /// The deadline of a call that has just come: early enough for the answer to be back before the caller gives up.
    pub(crate) fn deadline(&self, call: &Call) -> Deadline {
        let whole = self.directory.deadline();
        let end = since_boot() + whole;
        Deadline(call.not_after.map_or(end, |at| at.min(end)).saturating_sub(whole / 15))
    }

    /// A choice, whose calls end after this time, and whether it shares the clock of this machine.
    pub(crate) fn reach(
        &self,
        choice: &Choice,
        within: Duration,
    ) -> Result<(impl Instances + use<>, bool), Error> {
        let found = self.directory.clone().with_deadline(within).find(&choice.name)?;
        Ok((found.client().instances(choice.name.subtype()), found.is_local()))
    }

    /// A client of a choice, and its current handshake.
    pub(crate) async fn greet(&self, choice: &Choice, within: Duration) -> Result<(Client, Hello), Error> {
        let client = self.directory.clone().with_deadline(within).find(&choice.name)?.client();
        let hello = client.hello().await.map_err(|error| Error { class: Class::Unavailable, ..error })?;
        Ok((client, hello))
    }

    /// A client of a choice, if the choice has this interface for all its types.
    pub(crate) async fn serving(&self, choice: &Choice, interface: &str) -> Result<Option<Client>, Error> {
        let whole = self.deadline(&Call::default()).left()?;
        let within = if self.outages.error_of(&choice.name).is_some() { whole / 10 } else { whole };
        let (client, hello) = self.greet(choice, within).await?;
        Ok(hello.serves(interface, "").then_some(client))
    }

    /// The instances of every choice, in the order of the choices. If one of them cannot be listed, there is no listing:
    /// whoever is missing in it would be created again.
    pub(crate) async fn listed(
        &self,
        tags: impl Fn(&Choice) -> Tags,
        properties: bool,
        within: Duration,
    ) -> Result<Vec<Vec<Description>>, Error> {
        let list = |choice| {
            let tags = tags(choice);
            async move { self.reach(choice, within)?.0.describe(&tags, properties).await }
        };
        self.all_or_error(join_all(self.all.iter().map(list)).await)
    }

    /// The listing of each choice, or its error. A choice that is known to be down fails quickly.
    pub(crate) async fn listed_each(
        &self,
        tags: &Tags,
        properties: bool,
        within: Duration,
    ) -> Vec<Result<Vec<Description>, Error>> {
        let list = |choice: &Choice| {
            let (plugin, tags) = (self.reach(choice, within), tags.clone());
            async move { plugin?.0.describe(&tags, properties).await }
        };
        join_all(self.all.iter().map(|choice| self.outages.list(&choice.name, list(choice)))).await
    }

    /// The listings of all choices, or one error with the causes of those that failed.
    pub(crate) fn all_or_error<T>(&self, results: Vec<Result<T, Error>>) -> Result<Vec<T>, Error> {
        let (mut listed, mut failed) = (Vec::new(), Vec::new());
        for (choice, result) in self.all.iter().zip(results) {
            match result {
                Ok(instances) => listed.push(instances),
                Err(error) => failed.push((&choice.name, error)),
            }
        }
        match failed.is_empty() {
            true => Ok(listed),
            false => Err(Error::new(
                Class::Unavailable,
                format!("cannot list the instances of every underlying plugin: {}", causes(&failed)),
            )),
        }
    }

    /// Where an instance is, and its id there; none if no choice has it.
    pub(crate) async fn locate(&self, id: &InstanceId) -> Result<Option<(&Choice, InstanceId)>, Error> {
        let named = id.as_str().split_once(OF_CHOICE);
        if let Some((name, own)) = named
            && let Some(choice) = self.all.iter().find(|it| it.name.as_str() == name)
        {
            return Ok(Some((choice, own.into())));
        }
        // The selectors of Docker's InfraKit returned ids as their choices have them.
        let listed = self.listed(|_| Tags::new(), false, self.directory.deadline() / 3).await?;
        let has = |(_, instances): &(&Choice, Vec<Description>)| instances.iter().any(|it| it.id == *id);
        let mut found = self.all.iter().zip(listed).filter(has).map(|(choice, _)| choice);
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some(choice), None) => Ok(Some((choice, id.clone()))),
            (Some(one), Some(other)) => {
                let why = format!(
                    "the instance ID `{id}` exists in both `{}` and `{}`; include the plugin name, as in \
                     `{}`",
                    one.name,
                    other.name,
                    id_of(one, id)
                );
                Err(Error::new(Class::Conflict, why))
            }
        }
    }
}

/// The id of an instance of a choice: two choices may number theirs alike.
pub(crate) fn id_of(choice: &Choice, id: &InstanceId) -> InstanceId {
    InstanceId::new(format!("{}{OF_CHOICE}{id}", choice.name))
}

/// What several choices said. A message has an end, so each has its part of it: no cause is lost.
pub(crate) fn causes(failed: &[(&PluginName, Error)]) -> String {
    // The caller puts words of its own before them.
    let room = LONGEST_TEXT * 3 / 4 / failed.len().max(1);
    let said = failed.iter().map(|(name, error)| {
        let mut text = format!("{name}: {error}");
        if text.len() > room {
            let end = (0..=room).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
            text.truncate(end);
            text.push('…');
        }
        text
    });
    said.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_is_in_a_message_however_long_the_others_are() {
        let names: Vec<PluginName> = (0..5).map(|n| PluginName::new(format!("tier-{n}"))).collect();
        let long = |name| (name, Error::internal("ü".repeat(5000)));
        let text = causes(&names.iter().map(long).collect::<Vec<_>>());
        assert!(text.len() < LONGEST_TEXT, "{}", text.len());
        assert!(names.iter().all(|name| text.contains(&format!("{name}: ü"))), "{text}");
        assert_eq!(causes(&[(&names[0], Error::internal("full"))]), "tier-0: full");
    }
}
