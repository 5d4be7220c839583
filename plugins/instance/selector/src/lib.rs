//! Instance plugins over other instance plugins: `spread` puts as many instances in each, `weighted` gives each its share, and
//! `tiered` takes the first that accepts them.
//!
//! They take the properties and options of the selectors of Docker's InfraKit. An instance is called
//! `CHOICE::ID`, and an id without its choice is found, too.

mod choices;
mod creations;
mod doubts;
mod events;
mod options;
mod outages;
mod place;
mod preflight;
mod promises;
mod properties;
mod provision;
mod reconfigure;
mod selector;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use spi::{Directory, Kind, KindOption, NotMade, Plugin, Schema};

use choices::Choices;
use creations::Creations;
use doubts::Doubts;
use promises::Behind;
use selector::{Selector, Selectors};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "selector",
    summary: "distributes instances across several instance plugins; use it as selector/spread, \
              selector/weighted or selector/tiered",
    options: &[
        KindOption {
            key: "spread",
            summary: "plugins across which selector/spread distributes instances evenly, as NAME;NAME",
            variable: Some("INFRAKIT_SELECTOR_SPREAD_PLUGINS"),
        },
        KindOption {
            key: "weighted",
            summary: "plugins across which selector/weighted distributes instances in proportion to \
                      their weights, as NAME=80;NAME=20",
            variable: Some("INFRAKIT_SELECTOR_WEIGHTED_PLUGINS"),
        },
        KindOption {
            key: "tiered",
            summary: "plugins that selector/tiered tries in order until one accepts the instance, as \
                      NAME;NAME",
            variable: Some("INFRAKIT_SELECTOR_TIERED_PLUGINS"),
        },
        KindOption {
            key: options::CLOSED,
            summary: "plugins from those lists that keep their instances but get no new ones, as NAME;NAME",
            variable: None,
        },
        KindOption {
            key: options::PLACEMENT,
            summary: "what to do when the plugin chosen for a new instance has no capacity: `flexible` uses \
                      another plugin, `strict` waits [default: flexible]",
            variable: None,
        },
        KindOption {
            key: options::PIN_IMAGES,
            summary: "`true` stores the current image of each plugin when a spec is applied, so that all members \
                      of a revision are alike [default: false]",
            variable: None,
        },
    ],
    schema: Schema::of::<properties::Written>("1.0.0"),
    make: |setup| {
        Box::pin(async move {
            plugin(&setup.name, &Directory::new(setup.directory), &setup.options).map_err(NotMade::Options)
        })
    },
};

/// The plugin `name` with these options; its choices are looked up in `directory`. The error has everything that is wrong.
pub fn plugin(
    name: &str,
    directory: &Directory,
    options: &BTreeMap<String, String>,
) -> Result<Plugin, String> {
    let rules = options::read(name, options).map_err(|problems| problems.join("; "))?;
    let is_strict = options::is_strict(options)?;
    let mut selectors = Selectors { all: Vec::new(), pins_images: options::pins_images(options)? };
    let names = rules.iter().flat_map(|(rule, all)| all.iter().map(|it| (*rule, it.name.clone())));
    let behind = Arc::new(Behind::new(directory.clone(), names.collect()));
    let events = events::of(rules.iter().map(|(rule, _)| *rule));
    let mut plugin = Plugin::default()
        .with_events(events.clone())
        .wrapping(spi::interface::INSTANCE)
        .promising(behind.clone());
    for (rule, all) in rules {
        let selector = Selector {
            rule,
            is_strict,
            behind: behind.clone(),
            doubts: Doubts::default(),
            creations: Creations::default(),
            counting: tokio::sync::Mutex::default(),
            under_way: Mutex::new(vec![0; all.len()]),
            _following: events::follow(directory, rule, &all, &events),
            choices: Choices { directory: directory.clone(), all, outages: Arc::default() },
        };
        let selector = Arc::new(selector);
        plugin = plugin.with_instances(rule.name(), selector.clone());
        selectors.all.push(selector);
    }
    let selectors = Arc::new(selectors);
    Ok(plugin.with_preflight(selectors.clone()).with_reconfigure(selectors))
}

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
