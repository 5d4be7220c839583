//! The interface between the leader and the kinds of objects.

use async_trait::async_trait;
use model::objects::{ObjectSpec, owned};
use model::state::ObjectState;
use model::{GroupSpec, Opaque, PluginName, State};
use serde_json::Value;

use super::context::Context;
use super::lines::Lines;
use super::status::Status;
use crate::spec_template::{self, Renderer};
use crate::world::{Rejection, World};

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
    pub(crate) actions: Lines,
    /// Some actions repair drift, so they are needed even if the spec is unchanged.
    pub(crate) has_drift: bool,
    /// The resources whose data the change destroys.
    pub(crate) data_loss: Lines,
    /// Claims that depend on a plugin's answer.
    pub(crate) claims: Lines,
    /// Reasons to refuse the spec.
    pub(crate) problems: Lines,
    pub(crate) warnings: Lines,
    pub(crate) absent: Vec<Absent>,
    /// The caller runs these concurrently, as it does for groups, and passes the results to [`Preview::add_rejections`].
    pub(crate) validations: Vec<Validation>,
}

/// A plugin that did not answer, or that has not finished yet.
#[derive(Debug)]
pub(crate) struct Absent {
    pub(crate) plugin: PluginName,
    /// What could not be checked.
    pub(crate) what: String,
    /// The plugin's own error, by which a client decides whether to wait.
    pub(crate) cause: String,
}

/// An owned group that its plugin has to accept.
#[derive(Debug)]
pub(crate) struct Validation {
    name: String,
    pub(crate) group: GroupSpec,
    /// If false, the plugin only has to answer.
    is_complete: bool,
}

impl Preview {
    pub(super) fn add_absent(&mut self, plugin: &PluginName, what: String, cause: String) {
        self.absent.push(Absent { plugin: plugin.clone(), what, cause });
    }

    pub(crate) fn add_rejections(&mut self, validation: &Validation, rejections: Vec<Rejection>) {
        let name = &validation.name;
        for Rejection { plugin, absent, message, .. } in rejections {
            if absent {
                self.add_absent(&plugin, format!("{name}: plugin `{plugin}` does not answer"), message);
            } else if validation.is_complete {
                self.problems.push(format!("{name}: plugin `{plugin}` rejects the properties: {message}"));
            }
        }
    }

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

    /// Checks an owned group against the limits of groups, and has its plugin asked about it. If its properties are not complete
    /// yet, the plugin only has to answer.
    pub(super) fn validate(
        &self,
        name: &str,
        mut group: GroupSpec,
        is_complete: bool,
        preview: &mut Preview,
    ) {
        if let Err(why) = self.before.check_owned_limits(&group) {
            return preview.problems.push(format!("{name}: {why}"));
        }
        if self.world.is_none() {
            return;
        }
        if !is_complete {
            group.template.instance.properties = Opaque::from_json("{}");
            group.template.flavor.properties = Opaque::null();
        }
        preview.validations.push(Validation { name: name.to_owned(), group, is_complete });
    }

    /// Checks that an instance plugin answers.
    pub(super) fn find_plugin(&self, name: &str, plugin: &PluginName, preview: &mut Preview) {
        let group = owned::group(name.into(), 0, plugin, Opaque::null(), Opaque::null());
        self.validate(name, group, false, preview);
    }
}
