//! Builds the context of a flavor call (`Scopes/0.1.0`), and stores the secrets that the flavor returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use model::access::Secret;
use model::secret::{LARGEST, SecretName};
use model::state::{Lifecycle, Member};
use model::{Actor, Answer, Change, Command, GroupId, GroupSpec, GroupState, Part, RequestId, State};
use sha2::{Digest, Sha256};
use spi::{Class, Context, Error, Flavors, Peer, Scope, SecretValues, interface};
use tokio::time::timeout;

use super::scope_types::Purpose;
use super::{PluginSession, Plugins};
use crate::lease::Lease;

/// Scopes depend only on the properties. They are asked for again because the plugin may have been upgraded.
const SCOPES_LIFETIME: Duration = Duration::from_secs(60);
/// A group whose flavor hangs must not delay the calls of other groups for long.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a call is made when other calls keep changing its secrets.
const MAX_ATTEMPTS: usize = 5;

fn secrets_of(scopes: &[Scope], state: &State) -> SecretValues {
    let owned = state.secrets.iter().filter(|(name, _)| scopes.iter().any(|it| it.owns(name.as_str())));
    owned
        .map(|(name, it)| (name.to_string(), String::from_utf8_lossy(it.value.expose()).into_owned()))
        .collect()
}

impl Plugins {
    pub(super) fn state(&self) -> Arc<State> {
        self.secrets.borrow().state.clone()
    }

    pub(super) async fn scopes(&self, flavor: &Part) -> Result<Vec<Scope>, Error> {
        if super::no_flavor::is_none(flavor) {
            return Ok(Vec::new());
        }
        let session = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        if !session.hello.serves(interface::SCOPES, flavor.plugin.subtype()) {
            return Ok(Vec::new());
        }
        let key: [u8; 32] =
            Sha256::digest(format!("{}\n{}", flavor.plugin, flavor.properties.as_json())).into();
        let known = || self.scopes.by_flavor.lock();
        let before = known().get(&key).cloned();
        if let Some((_, scopes)) = before.as_ref().filter(|(at, _)| at.elapsed() < SCOPES_LIFETIME) {
            return Ok(scopes.clone());
        }
        let (plugin, properties) =
            (session.client.flavors(flavor.plugin.subtype()), self.properties(flavor)?);
        let scopes = match before {
            // An earlier answer is almost certainly still right.
            Some((_, old)) => timeout(PEER_TIMEOUT / 2, plugin.scopes(&properties))
                .await
                .ok()
                .and_then(Result::ok)
                .unwrap_or(old),
            None => plugin.scopes(&properties).await?,
        };
        let mut known = known();
        // Each plan adds an entry.
        if known.len().is_power_of_two() {
            known.retain(|_, (at, _)| at.elapsed() < SCOPES_LIFETIME * 60);
        }
        known.insert(key, (Instant::now(), scopes.clone()));
        Ok(scopes)
    }

    /// An error has the flavor that did not answer.
    async fn peer<'a>(
        &self,
        spec: &'a GroupSpec,
        stored: Option<&'a GroupState>,
        submitted: bool,
    ) -> Result<Peer, &'a Part> {
        let mut flavors = vec![&spec.template.flavor];
        for (group, template) in
            stored.into_iter().flat_map(|group| group.roster.templates().map(move |it| (group, it)))
        {
            let has_run =
                |it: &Member| it.instances().any(|it| it.template == template && it.health.is_settled());
            if group.roster.with_template(template).any(|(_, member)| has_run(member)) {
                flavors.push(&group.template_of(template).template.flavor);
            }
        }
        let mut scopes = Vec::new();
        for flavor in flavors {
            scopes.push(
                timeout(PEER_TIMEOUT, self.scopes(flavor)).await.ok().and_then(Result::ok).ok_or(flavor)?,
            );
        }
        let mut peer = Peer::new(spec.id.as_str(), spec.allocation.clone(), scopes.remove(0));
        (peer.running, peer.submitted) = (scopes.concat(), submitted);
        if let Some(group) = stored.filter(|_| submitted)
            && let Ok(Ok(scopes)) = timeout(PEER_TIMEOUT, self.scopes(&group.spec.template.flavor)).await
        {
            peer.previous = scopes;
        }
        peer.rolling = stored.is_some_and(|it| !it.phase.is_complete());
        peer.destroying = stored.is_some_and(|it| it.lifecycle == Lifecycle::Destroying);
        Ok(peer)
    }

    async fn peers<'a>(&self, state: &'a State, submitted: &'a [GroupSpec]) -> Vec<Result<Peer, &'a Part>> {
        let mut specs: BTreeMap<&GroupId, (&GroupSpec, bool)> =
            state.groups.iter().map(|(id, it)| (id, (&*it.spec, false))).collect();
        specs.extend(submitted.iter().map(|it| (&it.id, (it, true))));
        let peers: Vec<_> = specs
            .into_iter()
            .map(|(id, (spec, submitted))| self.peer(spec, state.group(id).map(|it| &**it), submitted))
            .collect();
        join_all(peers).await
    }

    /// `None` if the properties belong to no scope.
    pub(super) async fn context(
        &self,
        flavor: &Part,
        purpose: Purpose<'_>,
    ) -> Result<Option<Arc<Context>>, Error> {
        let scopes = self.scopes(flavor).await?;
        if scopes.is_empty() {
            return Ok(None);
        }
        let state = self.state();
        let all = self.peers(&state, purpose.submitted).await;
        let is_shared = |other: &Scope| scopes.iter().any(|it| it.name == other.name);
        let peers =
            all.iter().flatten().filter(|peer| peer.target.iter().chain(&peer.running).any(is_shared));
        let mut context = Context::new(
            purpose.group,
            secrets_of(&scopes, &state),
            peers.cloned().collect(),
            purpose.read_only,
        );
        context.incomplete = all.iter().any(Result::is_err);
        for peer in context.peers.iter_mut().filter(|peer| peer.target.iter().any(|it| it.wants_members)) {
            let group = state.group(&GroupId::from(peer.group.as_str()));
            peer.members = group.and_then(|it| self.peer_members(&state, it));
        }
        Ok(Some(Arc::new(context)))
    }

    /// The flavor, with its context if that is available. A `combo` with one dead child has no known scopes, and must still
    /// drain with its other children. A flavor that needs a context refuses a call without one.
    pub(super) async fn flavor(
        &self,
        session: &PluginSession,
        flavor: &Part,
        purpose: Purpose<'_>,
    ) -> impl Flavors + use<> {
        let context = self.context(flavor, purpose).await.unwrap_or_default();
        session.client.clone().with_context(context).flavors(flavor.plugin.subtype())
    }

    /// Makes a call whose result counts only if the secrets that it asks to store can be stored.
    pub(super) async fn storing<T, F: Future<Output = Result<T, Error>>>(
        &self,
        flavor: &Part,
        group: &GroupId,
        lease: &Lease,
        call: impl Fn(Option<Arc<Context>>) -> F,
    ) -> Result<T, Error> {
        for _ in 0..MAX_ATTEMPTS {
            let Some(context) = self.context(flavor, Purpose::acting(group.as_str())).await? else {
                return call(None).await;
            };
            lease.held().await;
            let result = call(Some(context.clone())).await?;
            if self.store(flavor, &context, lease).await? {
                return Ok(result);
            }
        }
        Err(Error::new(
            Class::Unavailable,
            "cannot store the flavor's secrets, because concurrent calls keep changing them",
        ))
    }

    /// Returns false, and stores nothing, if the secrets have changed since the context was built.
    async fn store(&self, flavor: &Part, context: &Context, lease: &Lease) -> Result<bool, Error> {
        let values = context.to_store();
        if values.is_empty() {
            return Ok(true);
        }
        let scopes = self.scopes(flavor).await?;
        let changes: Vec<Change> =
            values.into_iter().map(|it| change(it, &scopes)).collect::<Result<_, _>>()?;
        let _storing = self.scopes.storing.lock().await;
        let state = self.state();
        if secrets_of(&scopes, &state) != context.secrets {
            return Ok(false);
        }
        for change in changes {
            let by = Actor(format!("group:{}", context.group));
            let command = Command { id: RequestId(raft::unique()), by, at: state.time, change };
            let why = match lease.propose(&command).await {
                Ok(Answer::Refused(refusal)) => refusal.to_string(),
                Ok(_) => continue,
                Err(error) => error.to_string(),
            };
            return Err(Error::new(Class::Unavailable, format!("cannot store the flavor's secrets: {why}")));
        }
        Ok(true)
    }

    /// Why the secret belongs to a flavor, or may belong to one.
    pub(crate) async fn use_by_flavor(&self, secret: &SecretName) -> Option<String> {
        let (state, (plugin, _)) = (self.state(), secret.as_str().split_once('.')?);
        self.peers(&state, &[]).await.into_iter().find_map(|peer| match peer {
            Ok(peer) => {
                let owns = peer.target.iter().chain(&peer.running).any(|it| it.owns(secret.as_str()));
                owns.then(|| format!("the flavor of group `{}` uses it for the group's machines", peer.group))
            }
            // A scope is named after its plugin, which may be the child of a `combo`.
            Err(flavor) => (flavor.plugin.lookup() == plugin
                || flavor.properties.as_json().contains(&format!("\"{plugin}/")))
            .then(|| format!("the flavor `{plugin}` does not answer, and may still use the secret")),
        })
    }
}

fn change((name, value): (String, String), scopes: &[Scope]) -> Result<Change, Error> {
    let refused = |why: &str| Error::internal(format!("the flavor may not store the secret `{name}`: {why}"));
    if !scopes.iter().any(|it| it.owns(&name)) {
        return Err(refused(
            "the name is outside its scopes (the name prefixes that the flavor declared for its secrets); this is a bug in the plugin",
        ));
    }
    if value.is_empty() || value.len() > LARGEST || value.contains('\0') {
        return Err(refused(&format!("a value must have 1 to {LARGEST} bytes, and no NUL byte")));
    }
    let name = SecretName::check(&name).map_err(|why| refused(&why))?;
    Ok(Change::SetSecret { name, value: Secret::new(value.into_bytes()) })
}
