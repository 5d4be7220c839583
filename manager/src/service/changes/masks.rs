//! Hides the literal credentials of the specs that a caller reads, and puts them back into the specs that a caller sends.
//!
//! A viewer must not be able to test a guess of a credential. So a viewer's literals are refused before anything is compared, and a
//! viewer gets no hash of a template that has no key.

use std::collections::{BTreeMap, BTreeSet};

use api::literals::{self, Literal, LiteralKind, masks_in};
use api::{Code, Error};
use model::tags::{self, Tags};
use model::{GroupSpec, GroupState, ObjectKey, Opaque, Role, State};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::literal_secrets::{LiteralSecrets, parsed};
use super::set::ChangeSet;

/// A leader of an earlier release would store a mask in place of the credential.
const MIN_LEVEL: u32 = 5;
/// One short mask can stand for a long value many times.
const MAX_RESTORED_BYTES: usize = 4 * GroupSpec::LARGEST;
const MASKED_HASH_SUFFIX: &str = "-masked";
/// The start of [`tags::CONFIG_HASH`], and of the names that Docker's InfraKit has used for that tag.
const HASH_TAG_PREFIX: &str = "infrakit.config";

/// Equal texts of different subjects have different digests.
enum Subject {
    Text = 0,
    Number = 1,
    TemplateHash = 2,
}

fn keyed_digest(state: &State, subject: Subject, text: &str) -> u64 {
    // Unlike the CA, the first backup key never changes, so a spec that was saved with its masks can still be applied.
    let stable = state.backup_key.as_ref().map(|it| it.first());
    let key = stable.or(state.authorities.as_ref().map(|it| &it.signing.key));
    let mut digest = Sha256::new_with_prefix("infrakit mask\0");
    for part in [key.map_or(&[][..], |it| it.expose()), &[subject as u8][..], text.as_bytes()] {
        digest.update(Sha256::digest(part));
    }
    digest.finalize().iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Equal literals have equal masks, so a diff shows which of them has changed.
fn mask(state: &State, literal: Literal<'_>) -> String {
    let subject = if literal.kind == LiteralKind::Number { Subject::Number } else { Subject::Text };
    literal.masked(keyed_digest(state, subject, literal.parts().1))
}

/// A viewer can read the rest of a template, and could test guesses of its literals against its hash. Equal hashes stay equal.
pub(crate) fn hide_hash(state: &State, role: Role, hash: &mut String) {
    // The leader has already masked the hashes in a reply that another manager forwards.
    if role < Role::Operator && state.level >= MIN_LEVEL && !hash.ends_with(MASKED_HASH_SUFFIX) {
        *hash = format!("{:016x}{MASKED_HASH_SUFFIX}", keyed_digest(state, Subject::TemplateHash, hash));
    }
}

/// [`hide_hash`] for the tags of an instance.
pub(crate) fn hide_hash_in_tags(state: &State, role: Role, tags: &mut Tags) {
    for (key, value) in tags {
        if key.starts_with(HASH_TAG_PREFIX) && *value != tags::BOOTSTRAP {
            hide_hash(state, role, value);
        }
    }
}

/// The error for a viewer who has sent a literal. It depends on nothing that is stored.
pub(crate) fn cannot_compare(subject: &str) -> Error {
    Error::new(Code::Forbidden, format!("{subject} has a literal credential, which a viewer cannot compare"))
        .cause("the result would confirm a guess of the stored credential")
        .remedy("write `secret://NAME` or the mask from `infrakit get --spec` in its place, or log in as an operator")
}

/// For a viewer. Call it before anything is restored or compared.
pub(super) fn refuse_literals(set: &mut ChangeSet) -> Result<(), Error> {
    set.rewrite_json(|key, json| {
        if literals::has_any(&parsed(json)) { Err(cannot_compare(&key.path())) } else { Ok(None) }
    })
}

/// Makes a spec, or a part of it, fit for every reader. Returns whether that has changed it.
pub(crate) fn hide(state: &State, spec: &mut Value) -> bool {
    let mut is_changed = false;
    if state.level >= MIN_LEVEL {
        let secrets = LiteralSecrets::of(state);
        literals::replace(spec, &mut |it| {
            is_changed = true;
            Some(secrets.reference(it).unwrap_or_else(|| mask(state, it)))
        });
    }
    is_changed
}

/// The same for a JSON text, which stays byte for byte if it has no literal.
pub(super) fn hidden(state: &State, json: &Opaque) -> Opaque {
    let mut value = serde_json::from_str(json.as_json()).unwrap_or_default();
    if hide(state, &mut value) { Opaque::from_json(value.to_string()) } else { json.clone() }
}

/// An error may quote a stored spec.
pub(super) fn hide_in_error(error: Error) -> Error {
    let what = literals::hide_in_message(&error.what);
    let cause = literals::hide_in_message(&error.cause);
    Error { what, cause, ..error }
}

fn parts(spec: &GroupSpec) -> [&Opaque; 2] {
    [&spec.template.instance.properties, &spec.template.flavor.properties]
}

fn parts_in_history(group: &GroupState) -> impl Iterator<Item = &Opaque> {
    parts(&group.spec).into_iter().chain(group.revisions.values().flat_map(|it| parts(&it.spec)))
}

/// The JSON texts of the current and the earlier revisions of a group or an object.
fn history<'a>(state: &'a State, key: &ObjectKey) -> Vec<&'a Opaque> {
    if let Some(object) = state.objects.get(key) {
        let earlier = object.history.values().map(|it| &it.spec.document);
        return std::iter::once(&object.spec.document).chain(earlier).collect();
    }
    key.as_group()
        .and_then(|id| state.group(&id))
        .map(|it| parts_in_history(it).collect())
        .unwrap_or_default()
}

/// Replaces each mask with the literal that it stands for, and refuses a mask that stands for nothing.
pub(super) fn restore(state: &State, set: &mut ChangeSet) -> Result<(), Error> {
    set.rewrite_json(|key, json| {
        if masks_in(json).next().is_none() {
            return Ok(None);
        }
        with_literals(key, json, &find_literals(state, key, json)).map(Some)
    })
}

/// For a viewer, who could move a mask to a place that a plan prints. Only what equals the stored text is restored.
pub(super) fn restore_unchanged(state: &State, set: &mut ChangeSet) -> Result<(), Error> {
    let value = |json: &str| serde_json::from_str::<Value>(json).ok();
    set.rewrite_json(|key, json| {
        if masks_in(json).next().is_none() || json.len() > MAX_RESTORED_BYTES {
            return Ok(None);
        }
        let group =
            key.as_group().filter(|id| !state.owners.contains_key(id)).and_then(|id| state.group(&id));
        let of_object = state.objects.get(key).map(|it| &it.spec.document);
        let mut stored = group.into_iter().flat_map(|it| parts(&it.spec)).chain(of_object);
        let sent = value(json);
        Ok(stored.find(|it| value(hidden(state, it).as_json()) == sent).map(|it| it.as_json().to_owned()))
    })
}

/// The literals by their masks. A spec that is renamed or copied has the masks of another one.
fn find_literals(state: &State, key: &ObjectKey, json: &str) -> BTreeMap<String, Value> {
    let wanted = BTreeSet::from_iter(masks_in(json));
    let others = state.groups.keys().map(ObjectKey::group).chain(state.objects.keys().cloned());
    let mut found = BTreeMap::new();
    for stored in std::iter::once(key.clone()).chain(others).flat_map(|it| history(state, &it)) {
        literals::replace(&mut serde_json::from_str(stored.as_json()).unwrap_or_default(), &mut |literal| {
            let (visible, text) = literal.parts();
            let mask = mask(state, literal).split_off(visible.len());
            if wanted.contains(mask.as_str()) {
                let number = serde_json::from_str(text).ok().filter(|_| literal.kind == LiteralKind::Number);
                found.insert(mask, number.unwrap_or_else(|| Value::from(text)));
            }
            None
        });
        if found.len() == wanted.len() {
            break;
        }
    }
    found
}

/// The rest of the text stays byte for byte.
fn with_literals(key: &ObjectKey, json: &str, literals: &BTreeMap<String, Value>) -> Result<String, Error> {
    let mut restored = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(mask) = masks_in(rest).next() {
        let (before, after) = rest.split_once(mask).unwrap_or_default();
        restored += before;
        rest = after;
        match literals.get(mask) {
            Some(text @ Value::String(_)) => {
                let quoted = text.to_string();
                restored += &quoted[1..quoted.len() - 1];
            }
            // A number takes the place of the whole string.
            Some(number) if restored.ends_with('"') && rest.starts_with('"') => {
                restored.pop();
                restored += &number.to_string();
                rest = &rest[1..];
            }
            Some(number) => restored += &number.to_string(),
            None => {
                let what =
                    format!("{}: `{mask}` hides a credential that this cluster does not have", key.path());
                return Err(Error::new(Code::Invalid, what)
                    .remedy("write `secret://NAME` or the value in its place; nothing was changed"));
            }
        }
        if restored.len() > MAX_RESTORED_BYTES {
            let what = format!("{} is too large with its hidden credentials", key.path());
            return Err(Error::new(Code::Invalid, what).remedy("shorten it; nothing was changed"));
        }
    }
    Ok(restored + rest)
}
