//! The interface between the leader and the kinds of objects.

use async_trait::async_trait;
use model::objects::ObjectSpec;
use model::state::ObjectState;
use model::{GroupSpec, Opaque, State};
use serde_json::Value;

use super::context::Context;
use super::status::Status;
use crate::spec_template::{self, Renderer};
use crate::world::World;

/// The behavior of one revision of an object. A new revision or a new leader gets a new controller, so whatever must survive
/// belongs in the object's records.
#[async_trait]
pub(crate) trait Controller<W: World>: Send + Sync {
    /// Says what applying the spec would do, and what speaks against it. It changes nothing.
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview;

    /// Moves the object toward its spec, or toward its deletion. It runs again when the object changes, when anything that it
    /// read through the context changes, and a second after an error.
    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String>;

    /// The records that change because of [`ObjectState::renamed_groups`].
    fn renamed_records(&self, _object: &ObjectState) -> Vec<(String, Option<String>)> {
        Vec::new()
    }
}

/// A spec that is about to be applied.
pub(crate) struct Proposal<'a, W> {
    pub(crate) spec: &'a ObjectSpec,
    pub(crate) before: &'a State,
    /// With everything that is applied together with the spec.
    pub(crate) after: &'a State,
    /// `None` if the caller's specs must not reach plugins.
    pub(crate) world: Option<&'a W>,
}

#[derive(Debug, Default)]
pub(crate) struct Preview {
    pub(crate) actions: Vec<String>,
    /// Some actions repair drift, so they are needed even if the spec is unchanged.
    pub(crate) has_drift: bool,
    /// The resources whose data the change destroys.
    pub(crate) data_loss: Vec<String>,
    /// Claims that depend on a plugin's answer.
    pub(crate) claims: Vec<String>,
    /// Reasons to refuse the spec.
    pub(crate) problems: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// The plugins that did not answer, each with its error.
    pub(crate) absent: Vec<String>,
}

impl Preview {
    /// Renders the templates of an instance, and notes what is wrong with them. False if the spec is refused.
    pub(super) fn check_templates(&mut self, name: &str, instance: &Value, context: &Value) -> bool {
        let renderer = Renderer::new(context, None);
        match spec_template::check_all(instance).and_then(|()| renderer.render(&instance.to_string())) {
            Ok(rendered) => {
                let missing = serde_json::from_str(rendered.as_json())
                    .ok()
                    .and_then(|it| spec_template::missing_value(&it, name));
                self.warnings.extend(missing.map(|it| format!("{name}: {it}")));
            }
            // The validation renders it with the values.
            Err(_) if renderer.needs_values() => {}
            Err(why) => {
                self.problems.push(format!("{name}: {why}"));
                return false;
            }
        }
        true
    }
}

impl<W: World> Proposal<'_, W> {
    /// The stored spec, if there is one.
    pub(super) fn stored(&self) -> Option<&ObjectSpec> {
        self.before.objects.get(&self.spec.key).map(|it| &*it.spec)
    }

    /// Asks the plugin of an owned group about it. If its properties are not complete yet, the plugin only has to answer.
    pub(super) async fn validate(
        &self,
        name: &str,
        mut group: GroupSpec,
        is_complete: bool,
        preview: &mut Preview,
    ) {
        let Some(world) = self.world else { return };
        if !is_complete {
            group.template.instance.properties = Opaque::from_json("{}");
            group.template.flavor.properties = Opaque::null();
        }
        for it in world.validate(&group).await {
            if it.absent {
                preview
                    .absent
                    .push(format!("{name}: plugin `{}` does not answer: {}", it.plugin, it.message));
            } else if is_complete {
                preview
                    .problems
                    .push(format!("{name}: plugin `{}` rejects the properties: {}", it.plugin, it.message));
            }
        }
    }

    /// Checks that an instance plugin answers.
    pub(super) async fn find_plugin(&self, name: &str, plugin: &model::PluginName, preview: &mut Preview) {
        let group = model::objects::owned::group(name.into(), 0, plugin, Opaque::null(), Opaque::null());
        self.validate(name, group, false, preview).await;
    }
}
