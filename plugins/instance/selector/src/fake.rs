//! Choices for tests, which do what real providers do: they half make, list late, lose tags, refuse and hang.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use async_trait::async_trait;
use spi::{Call, Class, Error, InstanceSpec, Instances, Plugin, Running};
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

/// What happens to the next instance.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    /// It is not created, and the error says so.
    Refuse(Class),
    /// It is not created, because of the rate limit.
    Throttle,
    /// It is created, and the error does not say so.
    HalfMake,
    /// It is created, and there is no reply.
    LoseReply,
    /// It is not listed before `Fake::catch_up`.
    Lag,
    /// It is listed without its tags.
    LoseTags,
}

/// An instance plugin in memory. Its clones are the same one.
#[derive(Clone, Default)]
pub(crate) struct Fake(Arc<Mutex<Provider>>);

#[derive(Default)]
pub(crate) struct Provider {
    pub(crate) made: Vec<Made>,
    pub(crate) next: Option<Fault>,
    /// It answers nothing at all.
    pub(crate) hangs: bool,
    /// It creates another instance for a repeated token.
    pub(crate) forgets_tokens: bool,
    /// The message with which it rejects properties.
    pub(crate) rejects: Option<String>,
    /// The token and the leader's term of each call that asked for an instance.
    pub(crate) asked: Vec<(Option<String>, Option<u64>)>,
    count: u32,
}

pub(crate) struct Made {
    pub(crate) id: InstanceId,
    pub(crate) spec: InstanceSpec,
    token: Option<String>,
    is_listed: bool,
    has_tags: bool,
}

impl Made {
    /// Listings lack it until `Fake::catch_up`.
    pub(crate) fn hide(&mut self) {
        self.is_listed = false;
    }
}

impl Fake {
    /// Serves it as `NAME/compute`.
    pub(crate) fn serve(&self, directory: &Path, name: &str) -> Running {
        let plugin = Plugin::default().with_instances("compute", Arc::new(self.clone())).starting();
        let plugin = if self.now().forgets_tokens { plugin } else { plugin.knowing_tokens() };
        spi::serve(directory, name, plugin).expect("it is served")
    }

    pub(crate) fn now(&self) -> MutexGuard<'_, Provider> {
        self.0.lock().expect("nobody panics while holding the provider")
    }

    pub(crate) fn len(&self) -> usize {
        self.now().made.len()
    }

    pub(crate) fn catch_up(&self) {
        self.now().made.iter_mut().for_each(|it| (it.is_listed, it.has_tags) = (true, true));
    }

    async fn answers(&self) {
        if self.now().hangs {
            std::future::pending::<()>().await;
        }
    }
}

#[async_trait]
impl Instances for Fake {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        self.answers().await;
        self.now().rejects.clone().map_or(Ok(()), |why| Err(Error::invalid(why)))
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        self.answers().await;
        let (id, fault) = {
            let mut provider = self.now();
            let term = call.epoch.as_ref().map(|it| it.term);
            provider.asked.push((call.token.clone(), term));
            let known = provider.made.iter().find(|it| call.token.is_some() && it.token == call.token);
            if let Some(known) = known.filter(|_| !provider.forgets_tokens) {
                return Ok(known.id.clone());
            }
            let fault = provider.next.take();
            if let Some(Fault::Refuse(class)) = fault {
                return Err(Error::new(class, "no room"));
            }
            if fault == Some(Fault::Throttle) {
                return Err(Error::exhausted(spi::Shortage::Throttled, None, "too many requests"));
            }
            provider.count += 1;
            let id = InstanceId::new(format!("i-{}", provider.count));
            provider.made.push(Made {
                id: id.clone(),
                spec: spec.clone(),
                token: call.token.clone(),
                is_listed: fault != Some(Fault::Lag),
                has_tags: fault != Some(Fault::LoseTags),
            });
            (id, fault)
        };
        match fault {
            Some(Fault::HalfMake) => Err(Error::unsure("it broke half way")),
            Some(Fault::LoseReply) => std::future::pending().await,
            Some(Fault::Refuse(_) | Fault::Throttle | Fault::Lag | Fault::LoseTags) | None => Ok(id),
        }
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        self.answers().await;
        let mut provider = self.now();
        let known = provider.made.iter_mut().find(|it| it.id == *instance);
        known.ok_or_else(|| Error::not_found("not here"))?.spec.tags.extend(labels.clone());
        Ok(())
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        self.answers().await;
        self.now().made.retain(|it| it.id != *instance);
        Ok(())
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let is_known = self.now().made.iter().any(|it| it.id == *instance);
        if is_known { Ok(()) } else { Err(Error::not_found("not here")) }
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        self.answers().await;
        let provider = self.now();
        let describe = |it: &Made| {
            let its = if it.has_tags { it.spec.tags.clone() } else { Tags::new() };
            let matches = tags.iter().all(|(key, value)| its.get(key) == Some(value));
            (it.is_listed && matches).then(|| Description {
                id: it.id.clone(),
                logical_id: it.spec.logical_id.clone(),
                tags: its,
                properties: properties.then(|| it.spec.properties.clone()),
                state: None,
            })
        };
        Ok(provider.made.iter().filter_map(describe).collect())
    }
}
