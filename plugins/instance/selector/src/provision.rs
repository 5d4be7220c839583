//! Creates an instance: in the choice that has it already, or else in the one that the rule says.

use std::collections::BTreeMap;

use parking_lot::MutexGuard;
use spi::{
    Call, Class, Creation, Error, InstanceSpec, Instances, Placement, Shortage, interface, since_boot,
};
use types::ids::OF_CHOICE;
use types::tags::{self, Tags};
use types::{Description, InstanceId, PluginName};

use crate::choices::{Deadline, causes, id_of};
use crate::options::{Choice, Rule};
use crate::place;
use crate::properties::ByChoice;
use crate::selector::{Method, Selector, of_choice};

/// What is to be created.
struct Request<'a> {
    method: Method,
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

impl Places<'_> {
    fn next(&self, tried: &BTreeMap<usize, Error>) -> Option<usize> {
        self.order.iter().copied().find(|it| !tried.contains_key(it))
    }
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
        self.under_way.lock()
    }

    pub(crate) async fn create(
        &self,
        spec: &InstanceSpec,
        call: &Call,
        method: Method,
    ) -> Result<Creation, Error> {
        let mut spec = spec.clone();
        let placement = Placement::take_from(&mut spec.tags);
        let token = call.token.as_deref().or(spec.tags.get(tags::INTENT).map(String::as_str));
        let (properties, deadline) = (ByChoice::read(&spec.properties)?, self.choices.deadline(call));
        let request = Request { method, spec: &spec, properties, token, placement, call, deadline };
        let mut record = token.and_then(|it| self.creations.get(it)).unwrap_or_default();
        let lookups = match self.look_up_token(&request).await {
            Ok(lookups) => lookups,
            Err(error) if record.accepted_by.is_some() => return Err(Error::unsure(error)),
            Err(error) => return Err(not_created(error)),
        };
        // The listings come first, because another manager's selector may have moved the creation.
        let mut holders =
            Vec::from_iter(created_for(token, &lookups).into_iter().map(|(choice, id)| (choice, Some(id))));
        holders.extend(record.accepted_by.map(|choice| (choice, None)));
        for (choice, listed) in holders {
            if record.failures.contains_key(&choice) {
                continue;
            }
            match self.resume(choice, listed, &request).await {
                Ok(Creation::Failed(error)) => drop(record.failures.insert(choice, error)),
                // The instance exists, although this call has not reached it.
                Err(error) if error.class == Class::Unavailable => {
                    return Err(Error::unsure(of_choice(&self.choices.all[choice])(error)));
                }
                other => return other.map_err(of_choice(&self.choices.all[choice])),
            }
        }
        self.place(&request, &lookups, record.failures).await
    }

    /// Continues in a choice that lists the token's instance, or has accepted its creation.
    async fn resume(
        &self,
        choice: usize,
        listed: Option<InstanceId>,
        request: &Request<'_>,
    ) -> Result<Creation, Error> {
        let known = &self.choices.all[choice];
        // One that recognizes the token also knows whether the instance is complete.
        let recognizes = self.behind.knows_tokens(&known.name) || self.reports_end(known, request).await?;
        match listed.zip(request.token) {
            Some((id, token)) if !recognizes => {
                self.doubts.forget(token);
                Ok(Creation::Done(id_of(known, &id)))
            }
            _ => self.attempt(choice, request).await,
        }
    }

    /// Tries the places of an instance that no choice has. `failures` has the choices in which its creation has failed.
    async fn place(
        &self,
        request: &Request<'_>,
        lookups: &Lookups,
        failures: BTreeMap<usize, Error>,
    ) -> Result<Creation, Error> {
        let (mut has_failed, mut errors) = (!failures.is_empty(), failures);
        let mut places = self.places(request).await?;
        while let Some(choice) = places.next(&errors) {
            let created = match lookups.get(choice) {
                // To the managers an unreachable zone is one without capacity: the slot may move to another one.
                Some(Err(error)) => Err(Error::new(Class::Exhausted, error.message.clone())),
                _ => self.attempt(choice, request).await,
            };
            let error = match created {
                Ok(Creation::Failed(error)) => {
                    // A doubt about this tier may have excluded the others.
                    (has_failed, places) = (true, self.places(request).await?);
                    error
                }
                Ok(accepted) => return Ok(accepted),
                Err(error) => error,
            };
            let (class, is_throttled) = (error.class, error.shortage() == Some(Shortage::Throttled));
            errors.insert(choice, error);
            // A throttled choice may have room, so the managers repeat the call. After a late failure, they do not.
            if is_throttled && !has_failed {
                break;
            }
            // The instance may be there, or another manager leads now and the next choice may not know it.
            if matches!(class, Class::Unsure | Class::Conflict) {
                return Err(Error::new(class, causes(&self.by_name(errors))));
            }
        }
        let error = combined(&self.by_name(errors), has_failed);
        if has_failed { Ok(Creation::Failed(error)) } else { Err(error) }
    }

    fn by_name(&self, errors: BTreeMap<usize, Error>) -> Vec<(&PluginName, Error)> {
        errors.into_iter().map(|(choice, error)| (&self.choices.all[choice].name, error)).collect()
    }

    /// Calls one choice, and records what a repeated call must know.
    async fn attempt(&self, choice: usize, request: &Request<'_>) -> Result<Creation, Error> {
        let Some(token) = request.token else { return self.create_in(choice, request).await };
        // Noted before, so that it is known even if this call is cut off.
        let before = self.doubts.may_have(token, choice, since_boot());
        let created = self.create_in(choice, request).await;
        match &created {
            Ok(Creation::Done(_)) => self.doubts.forget(token),
            Ok(Creation::Pending(_)) => {
                self.creations.accepted(token, choice);
                self.doubts.forget(token);
            }
            Ok(Creation::Failed(error)) => {
                self.creations.failed(token, choice, error.clone());
                self.doubts.has_not(token, choice, None);
            }
            Err(error) if error.class.is_refusal() => self.doubts.has_not(token, choice, before),
            Err(_) => {
                self.doubts.may_have(token, choice, since_boot());
            }
        }
        created
    }

    /// Whether both the caller and the choice have `Creation/0.1.0`.
    async fn reports_end(&self, choice: &Choice, request: &Request<'_>) -> Result<bool, Error> {
        if request.method == Method::Provision {
            return Ok(false);
        }
        let hello = match self.behind.last(&choice.name) {
            Some(hello) => hello,
            None => self.choices.greet(choice, request.deadline.left()? / 3).await?.1,
        };
        Ok(hello.serves(interface::CREATION, choice.name.subtype()))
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
        let listed = self.choices.listed(|_| wanted.clone(), false, within).await?;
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
            // A tier that has failed is no alternative to one that is in doubt.
            let failed = request.token.and_then(|it| self.creations.get(it)).unwrap_or_default().failures;
            let tiers: Vec<usize> =
                (0..all.len()).filter(|it| open(it) && !failed.contains_key(it)).collect();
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

    async fn create_in(&self, choice: usize, request: &Request<'_>) -> Result<Creation, Error> {
        let choice = &self.choices.all[choice];
        let properties = request.properties.of(&choice.name)?;
        let reports_end = self.reports_end(choice, request).await?;
        let (plugin, is_local) = self.choices.reach(choice, request.deadline.left()?)?;
        let call = Call {
            token: request.token.map(str::to_owned),
            // Another machine has another clock.
            not_after: is_local.then_some(request.deadline.0),
            ..request.call.clone()
        };
        let spec = InstanceSpec { properties, ..request.spec.clone() };
        if !reports_end {
            return plugin.provision(&spec, &call).await.map(|id| Creation::Done(id_of(choice, &id)));
        }
        Ok(match plugin.begin_creation(&spec, &call).await? {
            Creation::Pending(id) => Creation::Pending(id_of(choice, &id)),
            Creation::Done(id) => Creation::Done(id_of(choice, &id)),
            failed @ Creation::Failed(_) => failed,
        })
    }
}

/// The instances that earlier calls with this token have created, and their choices. A failed one may still be listed.
fn created_for(token: Option<&str>, lookups: &Lookups) -> Vec<(usize, InstanceId)> {
    let has_token =
        |it: &&Description| it.tags.get(tags::INTENT).is_some_and(|it| Some(it.as_str()) == token);
    let choices = lookups.iter().enumerate();
    choices
        .filter_map(|(choice, listed)| {
            Some((choice, listed.as_ref().ok()?.iter().find(has_token)?.id.clone()))
        })
        .collect()
}

/// A listing that was needed first has failed.
fn not_created(error: Error) -> Error {
    Error::new(error.class, format!("nothing was created: {}", error.message))
}

/// One error for the refusals and failures of all choices.
fn combined(errors: &[(&PluginName, Error)], has_failed: bool) -> Error {
    if errors.is_empty() {
        let why = "none of this selector's plugins accepts new instances; nothing was created";
        return Error::new(Class::Exhausted, why);
    }
    let mut whole = Error::new(of_all(errors), causes(errors));
    // A shortage is stored at the end of its message, which may be cut off or be followed by other causes.
    let mut shortages = errors.iter().filter_map(|(_, it)| Some((it.shortage()?, it.retry_after())));
    if let Some((shortage, delay)) = shortages.rfind(|it| !has_failed || it.0 != Shortage::Throttled)
        && whole.shortage() != Some(shortage)
    {
        whole.message.push_str(&Error::exhausted(shortage, delay, "").message);
    }
    whole
}

/// The class of the refusals of several choices: if one of them may accept it later, the call may be repeated.
fn of_all(refused: &[(&PluginName, Error)]) -> Class {
    let is_there = |class: &Class| refused.iter().any(|(_, error)| error.class == *class);
    let worth_a_retry = [Class::Conflict, Class::Exhausted, Class::Unavailable, Class::Internal];
    worth_a_retry.into_iter().find(is_there).unwrap_or(Class::InvalidSpec)
}
