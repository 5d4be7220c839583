//! Stores a cluster's webhook URLs and the data of its add-ons' Secrets as secrets, and puts references into the specs.
//!
//! A secret keeps its value, and a new value gets a new secret. A changed value is therefore a change of the spec, which a plan
//! shows and `rollout undo` reverts. The checks work with the new literals, which become secrets in the log entry of the specs.

use std::collections::{BTreeMap, BTreeSet};

use api::Error;
use api::literals::{self, Literal, LiteralKind, SECRET_PREFIX};
use model::access::Secret;
use model::objects::change::ObjectDeclaration;
use model::objects::cluster::{Cluster, is_cluster};
use model::secret::{self, SecretName};
use model::text::{Piece, Text};
use model::{Actor, Change, RequestId, State};
use serde_json::Value;

use super::set::{self, ChangeSet, Checked};
use crate::service::Service;

/// A secret is redacted wherever it occurs. A Secret's shorter values include ports, zones and addresses, so they are only masked.
const MIN_BYTES: usize = 16;

fn is_for_a_secret(literal: Literal<'_>) -> bool {
    matches!(literal.kind, LiteralKind::Webhook | LiteralKind::AddOnData)
        && (MIN_BYTES..=secret::LARGEST).contains(&literal.text.len())
        && !literal.text.contains('\0')
        && matches!(Text::parse(literal.text).0[..], [Piece::Literal(_)])
}

/// The names of these secrets, by their values.
pub(super) struct LiteralSecrets<'a>(BTreeMap<&'a [u8], &'a SecretName>);

impl<'a> LiteralSecrets<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let own = state.secrets.range(SecretName::new(SECRET_PREFIX)..);
        let own = own.take_while(|(name, _)| name.as_str().starts_with(SECRET_PREFIX));
        Self(own.map(|(name, it)| (it.value.expose(), name)).collect())
    }

    pub(super) fn reference(&self, literal: Literal<'_>) -> Option<String> {
        let name = self.0.get(literal.text.as_bytes()).filter(|_| is_for_a_secret(literal))?;
        Some(format!("{}{name}", secret::SCHEME))
    }

    /// Replaces the literals that are stored already.
    pub(super) fn refer_in(&self, set: &mut ChangeSet) -> Result<(), Error> {
        if self.0.is_empty() {
            return Ok(());
        }
        set.rewrite_json(|_, json| Ok(with_references(json, |literal| self.reference(literal))))
    }
}

/// `None` if no literal has a reference.
fn with_references(json: &str, mut reference: impl FnMut(Literal<'_>) -> Option<String>) -> Option<String> {
    let mut spec = parsed(json);
    let mut is_changed = false;
    literals::replace(&mut spec, &mut |literal| reference(literal).inspect(|_| is_changed = true));
    is_changed.then(|| spec.to_string())
}

/// A later check refuses what is too large or no JSON.
pub(super) fn parsed(json: &str) -> Value {
    if json.len() > 2 * model::GroupSpec::LARGEST {
        return Value::Null;
    }
    serde_json::from_str(json).unwrap_or_default()
}

/// The specs of a cluster that is not hardened stay as they are, so that an upgrade changes none.
pub(super) fn has_hardened_cluster(objects: &[ObjectDeclaration]) -> bool {
    objects.iter().any(|it| is_cluster(&it.spec.key) && it.spec.read(Cluster::read).is_hardened())
}

/// The secrets that no spec refers to, not even in its history.
fn unused(state: &State) -> Vec<SecretName> {
    let mut names = BTreeSet::from_iter(LiteralSecrets::of(state).0.into_values().cloned());
    let templates = state.groups.values().flat_map(|group| {
        let earlier = group.revisions.values().map(|it| &it.spec.template);
        group.templates.values().map(|it| &it.template).chain(earlier)
    });
    let documents = state.objects.values().flat_map(|object| {
        object.history.values().map(|it| &it.spec.document).chain([&object.spec.document])
    });
    for json in templates.map(|it| &it.flavor.properties).chain(documents) {
        if names.is_empty() {
            break;
        }
        let used = secret::named_in(json);
        names.retain(|it| !used.contains(it));
    }
    Vec::from_iter(names)
}

/// Moves the literals that are not stored yet into secrets of the change itself.
pub(super) fn extract_new(change: &mut Checked) -> Result<(), Error> {
    if !has_hardened_cluster(&change.objects) {
        return Ok(());
    }
    let mut names = BTreeMap::new();
    let random_name = || SecretName::new(format!("{SECRET_PREFIX}{:012x}", rand::random::<u64>() >> 16));
    set::rewrite_json(&mut change.objects, &mut change.groups, |_, json| {
        Ok(with_references(json, |literal| {
            let name = is_for_a_secret(literal)
                .then(|| names.entry(literal.text.to_owned()).or_insert_with(random_name))?;
            Some(format!("{}{name}", secret::SCHEME))
        }))
    })?;
    change.secrets.extend(names.into_iter().map(|(value, name)| (name, Secret::new(value.into_bytes()))));
    Ok(())
}

impl Service {
    pub(super) async fn remove_unused_literals(&self, by: &Actor) {
        for name in unused(&self.replica.published().state) {
            // The state refuses if a spec uses it meanwhile. After another failure, the next apply tries again.
            self.propose(RequestId(rand::random()), by, Change::RemoveSecret { name }).await.ok();
        }
    }
}
