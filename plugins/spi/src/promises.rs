//! The extensions and guarantees that a served plugin declares in its handshake.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use types::plugin::PluginClass;
use types::{Millis, PluginName};

use crate::call::Call;
use crate::extensions;
use crate::interface::handshake::Hello;
use crate::powers::{
    DATA, FENCE, INTERVAL, LAG, LISTING, LISTS_NEVER, LISTS_WITHIN, RESTART, START, WITHOUT_TOKENS,
};

/// What a plugin that calls others can promise, which depends on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promised {
    /// What can be done after a lost reply.
    pub class: PluginClass,
    /// How long a new instance may be missing from listings.
    pub lists_within: Millis,
    /// It can start stopped instances.
    pub starts: bool,
    /// It can restart instances that run.
    pub restarts: bool,
}

/// Says at each handshake what a plugin can promise.
#[async_trait]
pub trait Promises: Send + Sync + 'static {
    /// The plugin's current guarantees. `call` has the caller's leadership epoch, to pass on to wrapped plugins. Every client
    /// begins with a handshake, so this must return quickly.
    async fn promised(&self, call: &Call) -> Promised;

    /// For a [wrapper](crate::extensions): the plugins behind one of its types, each with its latest handshake. The handshake of a
    /// plugin that has never answered is empty. This is called after [`promised`](Self::promised).
    fn wrapped(&self, _subtype: &str) -> Option<Vec<(PluginName, Hello)>> {
        None
    }
}

/// The extensions of a plugin.
#[derive(Clone, Default)]
pub(crate) struct Powers {
    pub(crate) knows_tokens: bool,
    pub(crate) lists_within: Millis,
    pub(crate) listing_interval: Millis,
    /// The object of [`LISTING`] for the file that declares the plugin's hosts.
    pub(crate) hosts: Option<String>,
    pub(crate) without_tokens: Vec<String>,
    pub(crate) data_types: Vec<String>,
    pub(crate) proves_nothing: bool,
    /// The rows of [`extensions::ALL`] that hold for every type.
    pub(crate) enabled: BTreeSet<&'static str>,
}

impl Powers {
    /// Whether the plugin has this extension.
    pub(crate) fn has(&self, extension: &str) -> bool {
        self.enabled.contains(extension)
    }

    /// The same, as far as it can be promised now.
    pub(crate) fn limited_to(&self, promised: Promised) -> Self {
        let mut limited = Self {
            knows_tokens: promised.class.dedupes(),
            lists_within: promised.lists_within,
            proves_nothing: promised.class == PluginClass::D,
            ..self.clone()
        };
        limited
            .enabled
            .retain(|it| (*it != START || promised.starts) && (*it != RESTART || promised.restarts));
        limited
    }

    /// The extensions and their objects for Hello. `served` has the objects of the plugin's other interfaces.
    pub(crate) fn objects(
        &self,
        served: &BTreeMap<String, Vec<String>>,
        promises: Option<&dyn Promises>,
    ) -> BTreeMap<String, Vec<String>> {
        let behind = |name: &str| promises?.wrapped(if name == "." { "" } else { name });
        let wrapped: BTreeMap<&String, _> =
            served.values().flatten().filter_map(|it| Some((it, behind(it)?))).collect();
        let intervals = wrapped.values().flatten().map(|(_, hello)| hello.listing_interval());
        let interval = intervals.fold(self.listing_interval, Ord::max);
        let mut objects: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for extension in extensions::ALL.iter().filter(|it| it.is_per_type && self.has(it.id)) {
            for name in extension.extends.iter().filter_map(|it| served.get(*it)).flatten() {
                if wrapped.get(name).is_none_or(|it| extension.is_offered_over(it)) {
                    objects.entry(extension.id.to_owned()).or_default().push(name.clone());
                }
            }
        }
        if !self.data_types.is_empty() {
            objects.insert(DATA.to_owned(), self.data_types.clone());
        }
        if self.knows_tokens || self.proves_nothing {
            let mut names = vec![".".to_owned()];
            if self.proves_nothing {
                names.push(LISTS_NEVER.to_owned());
            } else if self.lists_within > Millis(0) {
                names.push(format!("{LISTS_WITHIN}{}", self.lists_within));
            }
            names.extend(self.without_tokens.iter().map(|it| format!("{WITHOUT_TOKENS}{it}")));
            objects.insert(FENCE.to_owned(), names);
        }
        let declared = [(LAG, self.lists_within), (INTERVAL, interval)];
        let declared =
            declared.iter().filter(|(_, span)| span.0 > 0).map(|(key, span)| format!("{key}{span}"));
        let declared = declared.chain(self.hosts.clone());
        objects.extend(
            Some(declared.collect::<Vec<_>>()).filter(|it| !it.is_empty()).map(|it| (LISTING.to_owned(), it)),
        );
        objects
    }
}
