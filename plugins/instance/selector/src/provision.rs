//! Creates an instance: in the choice that has it already, or else in the one that the rule says.

use std::sync::MutexGuard;

use model::ids::OF_CHOICE;
use model::tags::{self, Tags};
use model::{Description, InstanceId, PluginName};
use spi::{Call, Class, Error, InstanceSpec, Instances, Placement, since_boot};

use crate::choices::{Deadline, causes, id_of};
use crate::options::{Choice, Rule};
use crate::place;
use crate::properties::ByChoice;
use crate::selector::{Selector, of_choice};

/// What is to be created.
struct Request<'a> {
    spec: &'a InstanceSpec,
    properties: ByChoice,
    token: Option<&'a str>,
    /// None from callers that do not know `Zones/0.1.0`.
    placement: Option<Placement>,
    call: &'a Call,
    deadline: Deadline,
}

/// What each choice lists for a token, in the order of the choices.
type Lookups = Vec<Result<Vec<Description>, Error>>;

/// The places to try, in order.
struct Places<'a> {
    order: Vec<usize>,
    /// As long as one that was found by counting is in use, it is counted.
    _counted: Option<Counted<'a>>,
}

struct Counted<'a> {
    selector: &'a Selector,
    choice: usize,
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.selector.under_way()[self.choice] -= 1;
    }
}

impl Selector {
    fn under_way(&self) -> MutexGuard<'_, Vec<u64>> {
        self.under_way.lock().expect("nobody panics while counting")
    }

    pub(crate) async fn create(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let mut spec = spec.clone();
        let placement = Placement::take_from(&mut spec.tags);
        let token = call.token.as_deref().or(spec.tags.get(tags::INTENT).map(String::as_str));
        let (properties, deadline) = (ByChoice::read(&spec.properties)?, self.choices.deadline(call));
        let request = Request { spec: &spec, properties, token, placement, call, deadline };
        let lookups = self.look_up_token(&request).await?;
        if let Some(token) = token
            && let Some((choice, id)) = created_for(token, &lookups)
        {
            self.doubts.forget(token);
            let known = &self.choices.all[choice];
            // One that recognizes the token also knows whether the instance is complete.
            return match self.behind.knows_tokens(&known.name) {
                true => self.create_in(choice, &request).await.map_err(of_choice(known)),
                false => Ok(id_of(known, &id)),
            };
        }
        let places = self.places(&request).await?;
        let mut refused: Vec<(&PluginName, Error)> = Vec::new();
        for choice in places.order {
            if let Some(Err(error)) = lookups.get(choice) {
                // To the managers an unreachable zone is one without capacity: the slot may move to another one.
                refused.push((
                    &self.choices.all[choice].name,
                    Error::new(Class::Exhausted, error.message.clone()),
                ));
                continue;
            }
            // Noted before, so that it is known even if this call is cut off.
            let before = token.and_then(|token| self.doubts.may_have(token, choice, since_boot()));
            let created = self.create_in(choice, &request).await;
            if let Some(token) = token {
                match &created {
                    Ok(_) => self.doubts.forget(token),
                    Err(error) if error.class.is_refusal() => self.doubts.has_not(token, choice, before),
                    Err(_) => {
                        self.doubts.may_have(token, choice, since_boot());
                    }
                }
            }
            let error = match created {
                Ok(id) => return Ok(id),
                Err(error) => error,
            };
            let class = error.class;
            refused.push((&self.choices.all[choice].name, error));
            match class {
                // It may have been created there, so it is created nowhere else.
                Class::Unsure => return Err(Error::unsure(causes(&refused))),
                // Such as: another leads now. The next one may not know it.
                Class::Conflict => break,
                Class::InvalidSpec
                | Class::NotFound
                | Class::Exhausted
                | Class::Unavailable
                | Class::Internal => {}
            }
        }
        match refused.is_empty() {
            true => Err(Error::new(
                Class::Exhausted,
                "none of this selector's plugins accepts new instances; nothing was created",
            )),
            false => Err(Error::new(of_all(&refused), causes(&refused))),
        }
    }

    /// Asks every choice for the instance of the request's token. An unreachable choice fails the request, unless the request
    /// cannot have gone there before: the placement fixes its choice, or it is a first attempt.
    async fn look_up_token(&self, request: &Request<'_>) -> Result<Lookups, Error> {
        let Some(token) = request.token else { return Ok(Vec::new()) };
        let wanted = Tags::from([(tags::INTENT.to_owned(), token.to_owned())]);
        let within = request.deadline.left()?.min(self.choices.directory.deadline() / 3);
        if request.placement.as_ref().is_some_and(|it| !it.repeat || self.rule != Rule::Tiered) {
            return Ok(self.choices.listed_each(&wanted, false, within).await);
        }
        let listed = self.choices.listed(|_| wanted.clone(), false, within).await.map_err(not_created)?;
        Ok(listed.into_iter().map(Ok).collect())
    }

    async fn places(&self, request: &Request<'_>) -> Result<Places<'_>, Error> {
        let all = &self.choices.all;
        let weights: Vec<u32> = all.iter().map(|it| it.weight).collect();
        let open = |choice: &usize| weights[*choice] > 0;
        let fixed = |order: Vec<usize>| Ok(Places { order, _counted: None });
        let id = request.spec.logical_id.as_ref();
        if let Some(pinned) = id.and_then(|id| all.iter().position(|it| it.instances.contains(id))) {
            return fixed(Some(pinned).filter(open).into_iter().collect());
        }
        let Placement { detour, position, previous, .. } = request.placement.clone().unwrap_or_default();
        let previous = previous.as_deref().and_then(|id| id.split_once(OF_CHOICE));
        // Closing a choice is how an operator moves its members elsewhere.
        if let Some(same) =
            previous.and_then(|(name, _)| all.iter().position(|it| it.name.as_str() == name)).filter(open)
        {
            return fixed(vec![same]);
        }
        if self.rule == Rule::Tiered {
            let tiers: Vec<usize> = (0..all.len()).filter(open).collect();
            return fixed(match request.token {
                Some(token) => self.doubts.order(token, tiers, since_boot()),
                None => tiers,
            });
        }
        if let Some(number) = position.map(u64::from).or_else(|| place::number(request.spec, request.token)) {
            let stays = self.is_strict || id.is_some() || !request.spec.attachments.is_empty();
            return fixed(
                place::after_detour(&weights, number, if stays { 0 } else { detour }).into_iter().collect(),
            );
        }
        self.count(&weights, request).await
    }

    /// The place of an instance that has neither a slot nor a token, as Docker's InfraKit creates them: where the fewest of
    /// its group are.
    async fn count(&self, weights: &[u32], request: &Request<'_>) -> Result<Places<'_>, Error> {
        let group = request.spec.tags.get_key_value(tags::GROUP);
        let group: Tags = group.map(|(key, value)| (key.clone(), value.clone())).into_iter().collect();
        let counted = |choice: &Choice| {
            let mut tags = choice.labels.clone();
            tags.extend(group.clone());
            tags
        };
        let turn = tokio::time::timeout(request.deadline.left()?, self.counting.lock()).await;
        let _turn = turn.map_err(|_| {
            Error::new(Class::Unavailable, "too many concurrent Provision calls; nothing was created")
        })?;
        // Before the listing: what is created meanwhile is rather counted twice than not at all.
        let coming = self.under_way().clone();
        let within = request.deadline.left()?.min(self.choices.directory.deadline() / 3);
        let listed = self.choices.listed(counted, false, within).await.map_err(not_created)?;
        let counts: Vec<u64> =
            listed.iter().zip(coming).map(|(there, coming)| there.len() as u64 + coming).collect();
        let Some(choice) = place::neediest(weights, &counts) else {
            return Ok(Places { order: Vec::new(), _counted: None });
        };
        self.under_way()[choice] += 1;
        Ok(Places { order: vec![choice], _counted: Some(Counted { selector: self, choice }) })
    }

    async fn create_in(&self, choice: usize, request: &Request<'_>) -> Result<InstanceId, Error> {
        let choice = &self.choices.all[choice];
        let properties = request.properties.of(&choice.name)?;
        let (plugin, is_local) = self.choices.reach(choice, request.deadline.left()?)?;
        let call = Call {
            token: request.token.map(str::to_owned),
            // Another machine has another clock.
            not_after: is_local.then_some(request.deadline.0),
            ..request.call.clone()
        };
        let spec = InstanceSpec { properties, ..request.spec.clone() };
        plugin.provision(&spec, &call).await.map(|id| id_of(choice, &id))
    }
}

/// The instance that an earlier call with this token has created, and its choice.
fn created_for(token: &str, lookups: &Lookups) -> Option<(usize, InstanceId)> {
    let has_token = |it: &&Description| it.tags.get(tags::INTENT).is_some_and(|it| it == token);
    let mut choices = lookups.iter().enumerate();
    choices
        .find_map(|(choice, listed)| Some((choice, listed.as_ref().ok()?.iter().find(has_token)?.id.clone())))
}

/// A listing that was needed first has failed.
fn not_created(error: Error) -> Error {
    Error::new(error.class, format!("nothing was created: {}", error.message))
}

/// The class of the refusals of several choices: if one of them may accept it later, the call may be repeated.
fn of_all(refused: &[(&PluginName, Error)]) -> Class {
    let is_there = |class: &Class| refused.iter().any(|(_, error)| error.class == *class);
    let worth_a_retry = [Class::Conflict, Class::Exhausted, Class::Unavailable, Class::Internal];
    worth_a_retry.into_iter().find(is_there).unwrap_or(Class::InvalidSpec)
}
