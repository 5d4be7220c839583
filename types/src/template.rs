//! The configuration of a member.

mod fingerprint;

use crate::part::Part;

/// What determines an instance. Two members are alike when their templates have the same fingerprint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    pub instance: Part,
    pub flavor: Part,
}

impl Template {
    /// The instance property with the machine types that a plugin orders when the first is not available. It says nothing about a
    /// machine that exists, so changing it replaces none.
    pub const FALLBACK_TYPES: &str = "FallbackTypes";

    /// Whether the two instance parts are equal, apart from [`Self::FALLBACK_TYPES`].
    pub fn has_instance_of(&self, other: &Self) -> bool {
        let without_fallbacks = |it: &Part| {
            let mut properties: serde_json::Value = serde_json::from_str(it.properties.as_json()).ok()?;
            properties.as_object_mut()?.remove(Self::FALLBACK_TYPES);
            Some(properties)
        };
        let [own, other] = [&self.instance, &other.instance];
        own == other
            || own.plugin == other.plugin
                && [own, other].iter().any(|it| it.properties.as_json().contains(Self::FALLBACK_TYPES))
                && without_fallbacks(own).is_some_and(|it| Some(it) == without_fallbacks(other))
    }
}
