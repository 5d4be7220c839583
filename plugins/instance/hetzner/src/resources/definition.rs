//! What distinguishes one type of resource from the others.

use cloud::Order;
use schemars::JsonSchema;
use serde_json::{Value, json};
use spi::json_schema;
use spi::{ChangeMethod, Error, InstanceSpec};
use types::{Opaque, tags};

use crate::labels::LABELS;
use crate::project::Collection;

pub(super) struct Definition {
    pub(super) subtype: &'static str,
    pub(super) collection: Collection,
    /// The JSON Schema of the properties.
    pub(super) schema: fn() -> Value,
    /// Reads the properties into the body of a creation, without the name and the labels.
    pub(super) request: fn(&Opaque) -> Result<Value, Error>,
    /// Adds generated values to that body.
    pub(super) generate: fn(&mut Value) -> Result<(), Error>,
    /// The fields of the API that a description has, besides `name`.
    pub(super) fields: &'static [&'static str],
    /// If an action completes the creation: whether the resource looks complete.
    pub(super) is_ready: Option<fn(&Value) -> bool>,
    pub(super) addresses: fn(&Value) -> Vec<String>,
    /// How to get from one request to a different one.
    pub(super) change_method: fn(from: &Value, to: &Value) -> ChangeMethod,
    /// The commands that make a resource match the request `to`. `actual` has at least `fields`.
    pub(super) corrections: fn(from: &Value, to: &Value, actual: &Value) -> Vec<Correction>,
}

pub(super) struct Correction {
    /// The drift that the command corrects.
    pub(super) differences: Vec<String>,
    pub(super) command: &'static str,
    pub(super) body: Value,
}

impl Correction {
    pub(super) fn new(difference: String, command: &'static str, body: Value) -> Self {
        Self { differences: vec![difference], command, body }
    }
}

impl Definition {
    /// A type that is complete after one request, and of which only the labels change in place.
    pub(super) const fn new<Properties: JsonSchema>(
        subtype: &'static str,
        collection: Collection,
        request: fn(&Opaque) -> Result<Value, Error>,
        fields: &'static [&'static str],
    ) -> Self {
        Self {
            subtype,
            collection,
            schema: json_schema::<Properties>,
            request,
            generate: |_| Ok(()),
            fields,
            is_ready: None,
            addresses: |_| Vec::new(),
            change_method: |_, _| ChangeMethod::CreateFirst,
            corrections: |_, _, _| Vec::new(),
        }
    }

    pub(super) fn creation_request(&self, spec: &InstanceSpec, order: &Order) -> Result<Value, Error> {
        if !spec.attachments.is_empty() {
            let noun = self.collection.noun();
            return Err(Error::invalid(format!("a {noun} cannot have attachments; remove Attachments")));
        }
        let mut request = (self.request)(&spec.properties)?;
        (self.generate)(&mut request)?;
        let group = order.tags.get(tags::GROUP).map_or(self.subtype, String::as_str);
        request["name"] = order.name(group.trim_start_matches("resource.")).into();
        request["labels"] = json!(LABELS.encode(&order.tags)?);
        Ok(request)
    }
}

pub(super) fn in_place_if(condition: bool) -> ChangeMethod {
    if condition { ChangeMethod::InPlace } else { ChangeMethod::CreateFirst }
}
