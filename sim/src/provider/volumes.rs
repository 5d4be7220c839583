//! Volumes and their contents, and instances that the managers must not touch.

use manager::ChangeMethod;
use model::ids::IntentId;
use model::spec::Template;
use model::tags::Tags;
use model::{InstanceRef, LogIndex, Slot};

use super::instance::Instance;
use super::state::Provider;
use super::zones::version_of;

/// This plugin declares that its instances hold data. Their properties are `[TYPE, SIZE]`, and the size can change in place.
pub(crate) const VOLUMES: &str = "ours/v";
/// The plugin accepts this type, and then fails to create it.
pub(crate) const BROKEN_TYPE: usize = 0;

pub(crate) fn change_method(from: &Template, to: &Template) -> ChangeMethod {
    match to.instance.plugin.as_str() {
        VOLUMES if version_of(from) == version_of(to) => ChangeMethod::InPlace,
        VOLUMES => ChangeMethod::CreateFirst,
        _ => ChangeMethod::DestroyFirst,
    }
}

impl Provider {
    /// Adds a volume with contents that this cluster has not created.
    pub(crate) fn add_foreign_volume(&mut self, tags: Tags) -> InstanceRef {
        let at = InstanceRef::new(&VOLUMES.into(), &format!("foreign-{}", self.instances.len()).into());
        self.instances.push(Instance::new(
            at.clone(),
            Slot::Ordinal(0),
            tags,
            IntentId { index: LogIndex(0), offset: 0 },
        ));
        self.foreign.insert(at.clone());
        self.contents.insert(at.clone());
        at
    }

    /// An instance that the managers are about to change.
    pub(crate) fn touch(&mut self, at: &InstanceRef) -> Option<&mut Instance> {
        if self.foreign.contains(at) {
            self.violate(format!("the foreign instance {at} was touched"));
        }
        self.get_mut(at)
    }
}
