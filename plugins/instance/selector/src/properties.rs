//! The properties of a group for each choice: a map by the names of the choices, with `default` for all others.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use spi::{Error, InstanceSpec};
use types::problem::nearest;
use types::{Opaque, PluginName, Problem};

use crate::options::Choice;

const DEFAULT: &str = "default";

/// A map from the name of each underlying instance plugin to the properties for that plugin. The entry
/// `default` applies to every plugin that has no entry of its own. If the map is empty or omitted, the
/// plugins get no properties.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("x-infrakit-choices" = true))]
pub(crate) struct Written<'a>(#[serde(borrow)] Option<BTreeMap<String, &'a RawValue>>);

/// Properties by choice. Without any, every choice gets none.
pub(crate) struct ByChoice(BTreeMap<String, Opaque>);

impl ByChoice {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        let Written(read) = serde_json::from_str(properties.as_json()).map_err(|error| {
            Error::invalid(format!(
                "the properties must be a map from plugin names to the properties for each plugin: {error}"
            ))
        })?;
        let own = |(name, raw): (String, &RawValue)| (name, Opaque::from_json(raw.get()));
        Ok(Self(read.unwrap_or_default().into_iter().map(own).collect()))
    }

    /// Where the properties of a choice are.
    pub(crate) fn key<'a>(&self, choice: &'a PluginName) -> &'a str {
        if self.0.contains_key(choice.as_str()) { choice.as_str() } else { DEFAULT }
    }

    /// The properties of a choice; the error says that there are none.
    pub(crate) fn of(&self, choice: &PluginName) -> Result<Opaque, Error> {
        let own = self.0.get(choice.as_str()).or_else(|| self.0.get(DEFAULT));
        match own {
            Some(own) => Ok(own.clone()),
            None if self.0.is_empty() => Ok(Opaque::null()),
            None => Err(Error::invalid(format!(
                "no properties are set for this plugin; add them under the plugin's name, or under \
                 `{DEFAULT}`"
            ))),
        }
    }

    /// The properties of the selector, in which these choices have entries of their own. All other entries keep their bytes.
    pub(crate) fn with_entries(mut self, entries: Vec<(String, Opaque)>) -> Opaque {
        self.0.extend(entries);
        let entry =
            |(name, own): (String, Opaque)| format!("{}:{}", serde_json::Value::from(name), own.as_json());
        Opaque::from_json(format!("{{{}}}", self.0.into_iter().map(entry).collect::<Vec<_>>().join(",")))
    }

    /// Names in it that belong to no choice.
    pub(crate) fn unknown(&self, choices: &[Choice]) -> Vec<Problem> {
        let known: Vec<&str> = choices.iter().map(|it| it.name.as_str()).chain([DEFAULT]).collect();
        let unknown = self.0.keys().filter(|name| !known.contains(&name.as_str()));
        let say = |name: &String| Problem {
            place: None,
            path: name.clone(),
            what: "not one of this selector's plugins".to_owned(),
            remedy: match nearest(name, &known) {
                Some(like) => format!("did you mean `{like}`?"),
                None => format!("put the properties under one of these keys: {}", known.join(", ")),
            },
        };
        unknown.map(say).collect()
    }
}

/// A spec of the selector, as one of its choices gets it.
pub(crate) fn spec_for(choice: &Choice, spec: &InstanceSpec) -> Result<InstanceSpec, Error> {
    Ok(InstanceSpec { properties: ByChoice::read(&spec.properties)?.of(&choice.name)?, ..spec.clone() })
}
