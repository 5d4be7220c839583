//! Asks the controllers what a change does to objects other than groups, and what speaks against it.

use api::{Code, Error, proto as pb};
use futures_util::future::join_all;
use model::objects::change::ObjectDeclaration;
use model::objects::owned;
use model::problem::MAX_PROBLEMS;
use model::state::ObjectState;
use model::{GroupSpec, State};
use serde_json::Value;

use super::groups::MAX_CONCURRENT_VALIDATIONS;
use crate::budget;
use crate::controllers::controller::{Absent, Preview, Proposal};
use crate::controllers::registry;
use crate::service::Service;
use crate::world::World;

/// A controller keeps its spec parsed, where a value can take a hundred times the memory of its text.
const MAX_VALUES: usize = 500_000;
/// The specs that are previewed together.
const MAX_BATCH_BYTES: usize = 256 << 10;

fn count_values(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count_values).sum(),
        Value::Object(fields) => fields.values().map(count_values).sum(),
        _ => 0,
    }
}

pub(super) fn check_size(objects: &[pb::ObjectSpec]) -> Result<(), Error> {
    let mut left = MAX_VALUES;
    for json in objects.iter().flat_map(|it| [&it.properties, &it.options]) {
        // Indented JSON may be larger than the stored spec.
        let is_small = json.bytes().filter(|it| !it.is_ascii_whitespace()).count() <= 2 * GroupSpec::LARGEST;
        let values = is_small.then(|| serde_json::from_str(json).map_or(0, |it| count_values(&it)));
        left = values.and_then(|it| left.checked_sub(it)).ok_or_else(|| {
            let what = format!(
                "the objects exceed the limit of {} bytes each, or {MAX_VALUES} values together",
                GroupSpec::LARGEST
            );
            Error::new(Code::Invalid, what).remedy("split them; nothing was changed")
        })?;
    }
    Ok(())
}

/// The parts whose loss an earlier apply has confirmed, and which are not destroyed yet. A plan no longer shows them.
fn confirmed_parts<'a>(state: &'a State, object: &'a ObjectState) -> impl Iterator<Item = String> + 'a {
    let is_confirmed = |part: &&String| {
        let group = state.group(&owned::group_id(&object.spec.key, part));
        group.is_some_and(|it| it.members().any(|it| object.expendable.contains(it)))
    };
    object.records.keys().filter(is_confirmed).cloned()
}

fn hidden(lines: Vec<String>) -> Vec<String> {
    lines.iter().map(|it| api::literals::hide_in_message(it)).collect()
}

/// An error travels in a header, whose size is limited.
const MAX_LINES_IN_ERROR: usize = MAX_PROBLEMS / 10;

pub(super) fn too_expensive(why: budget::Exceeded) -> Error {
    Error::new(Code::Invalid, why.to_string())
        .remedy("simplify the objects, or apply fewer at a time; nothing was changed")
}

impl Service {
    /// Asks the plugins about the owned groups of the previews. A slow plugin costs its time once, not once for each group.
    async fn validate_owned(&self, previews: &mut [Preview]) {
        let mut all = Vec::new();
        for (at, preview) in previews.iter_mut().enumerate() {
            all.extend(preview.validations.drain(..).map(|it| (at, it)));
        }
        for batch in all.chunks(MAX_CONCURRENT_VALIDATIONS) {
            let mut pending = Vec::new();
            for (_, validation) in batch {
                pending.push(self.world.validate(&validation.group));
            }
            for ((at, validation), rejections) in batch.iter().zip(join_all(pending).await) {
                previews[*at].add_rejections(validation, rejections);
            }
        }
    }

    /// Also adds the claims that depend on a plugin's answer to the objects. The request has `groups` groups.
    pub(super) async fn check_objects(
        &self,
        objects: &mut [ObjectDeclaration],
        groups: usize,
        (before, after): (&State, &State),
        allow_missing: bool,
        asks_plugins: bool,
    ) -> Result<Vec<pb::ObjectChange>, Error> {
        let world = asks_plugins.then_some(&*self.world);
        let mut previews: Vec<Preview> = Vec::new();
        let largest = objects.iter().map(|it| it.spec.document.as_json().len()).max().unwrap_or(1);
        for batch in objects.chunks((MAX_BATCH_BYTES / largest).clamp(1, MAX_CONCURRENT_VALIDATIONS)) {
            let preview = async |it: &ObjectDeclaration| {
                registry::controller(&it.spec)
                    .preview(&Proposal { spec: &it.spec, before, after, world })
                    .await
            };
            let mut pending = Vec::new();
            for it in batch {
                pending.push(preview(it));
            }
            let mut of_batch = join_all(pending).await;
            budget::check().map_err(too_expensive)?;
            self.validate_owned(&mut of_batch).await;
            previews.extend(of_batch);
            // Previews that call no plugin never wait, and would keep this thread from the reconcilers.
            tokio::task::yield_now().await;
        }
        let (mut changes, mut problems, mut absent) = (Vec::new(), Vec::new(), Vec::new());
        let mut objections = Vec::new();
        for (at, (object, preview)) in objects.iter_mut().zip(previews).enumerate() {
            let ObjectDeclaration { spec, repair, allow_data_loss, lost_parts, .. } = object;
            let (name, stored) = (spec.key.path(), before.objects.get(&spec.key));
            let named = |list: &[String]| list.iter().map(|it| format!("{name}: {it}")).collect::<Vec<_>>();
            let unchanged = stored.filter(|it| it.spec.document == spec.document);
            // They stay while the plugin that they depend on does not answer.
            spec.relations.claims.extend(
                unchanged
                    .into_iter()
                    .flat_map(|it| it.spec.relations.claims.clone())
                    .chain(preview.claims.into_vec()),
            );
            problems.extend(named(&preview.problems));
            problems.extend(named(stored.and_then(|it| super::misnamed::find(&it.spec, spec)).as_slice()));
            let unanswered =
                Vec::from_iter(preview.absent.iter().map(|it| format!("{}: {}", it.what, it.cause)));
            absent.extend(named(&unanswered));
            objections.extend(preview.absent.into_iter().map(|Absent { plugin, cause, .. }| pb::Objection {
                item: (groups + at) as u32,
                plugin: plugin.to_string(),
                absent: true,
                cause,
                ..Default::default()
            }));
            let status = stored.and_then(|it| self.assessments.current_status(it));
            let pending = status.iter().flat_map(|it| &it.items).filter(|it| it.awaits_consent);
            let mut warnings = Vec::from_iter(pending.clone().map(|it| {
                format!(
                    "an earlier change is still waiting for --allow-data-loss; passing that flag destroys the data of {}",
                    self.world.redact(&it.name)
                )
            }));
            // A confirmation covers only the losses that the plan shows.
            *allow_data_loss &= !preview.data_loss.is_empty() || !warnings.is_empty();
            if *allow_data_loss && before.level >= 4 {
                *lost_parts = preview.data_loss.iter().chain(pending.map(|it| &it.name)).cloned().collect();
                lost_parts.extend(stored.into_iter().flat_map(|it| confirmed_parts(before, it)));
            }
            warnings.extend(unanswered.into_iter().chain(preview.warnings.into_vec()));
            if stored.is_some_and(|it| it.paused.is_some()) && unchanged.is_none() {
                warnings.push("it is paused, so the change takes effect after `infrakit resume`".to_owned());
            }
            *repair = preview.has_drift;
            let unchanged = unchanged.filter(|_| !preview.has_drift);
            changes.push(pb::ObjectChange {
                stored_revision: stored.map_or(0, |it| it.revision.0),
                revision: 0,
                unchanged: unchanged.is_some(),
                actions: if unchanged.is_some() { Vec::new() } else { hidden(preview.actions.into_vec()) },
                data_loss: preview.data_loss.into_vec(),
                warnings: hidden(named(&warnings)),
                name,
            });
        }
        let joined = |mut list: Vec<String>| {
            list.dedup();
            list.iter()
                .take(MAX_LINES_IN_ERROR)
                .map(|it| model::problem::excerpt(it))
                .collect::<Vec<_>>()
                .join("\n")
        };
        if !problems.is_empty() {
            return Err(
                Error::new(Code::PluginRefused, joined(problems)).remedy("fix the spec; nothing was changed")
            );
        }
        if !absent.is_empty() && !allow_missing {
            objections.truncate(MAX_LINES_IN_ERROR);
            let error = Error::new(Code::PluginUnavailable, joined(absent))
                .remedy("start the plugin if it is not running and try again, or pass --allow-missing-plugins; nothing was changed");
            return Err(Error { objections, ..error });
        }
        Ok(changes)
    }
}
