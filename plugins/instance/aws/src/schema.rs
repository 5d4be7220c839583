//! The schema and the offline check of the plugin. A kind has one of each for all its types.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};
use spi::Error;
use spi::{TypeSchemas, json_schema};
use types::{Allocation, Opaque, Problem};

use crate::instances::{InstanceProperties, Launch};
use crate::{resources, shapes};

/// The properties of an instance, and those of every other type.
pub(crate) struct AnyType;

impl JsonSchema for AnyType {
    fn schema_name() -> Cow<'static, str> {
        "AnyType".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = InstanceProperties::json_schema(generator);
        let Some(fields) = schema.get_mut("properties") else { return schema };
        for definition in resources::all() {
            let (subtype, create) = (definition.subtype, definition.create);
            let description = format!("For `aws/{subtype}`: the request of the AWS operation `{create}`.");
            fields[definition.input_name()] = json!({"type": ["object", "null"], "description": description});
            for step in definition.steps {
                let description = format!(
                    "For `aws/{subtype}`: one request, or a list of requests, of the AWS operation `{}`. They are sent after the \
                     resource is created, with its `{}` filled in.",
                    step.operation, step.target
                );
                fields[step.property] =
                    json!({"type": ["object", "array", "null"], "description": description});
            }
        }
        schema
    }
}

/// The schemas of the types with the fields of their requests, which would fill hundreds of pages of the reference.
pub(crate) fn types() -> TypeSchemas {
    let mut instance = json_schema::<InstanceProperties>();
    let fields = &mut instance["properties"];
    fields["RunInstancesInput"] = shapes::schema("ec2:RunInstances");
    fields["RequestSpotInstancesInput"] = shapes::schema("ec2:RequestSpotInstances");
    fields["AttachVolumeInputs"]["items"] = shapes::schema("ec2:AttachVolume");
    let tags = fields["Tags"].clone();
    let mut types = TypeSchemas::from([("", instance)]);
    for definition in resources::all() {
        let mut fields = json!({"Tags": tags, definition.input_name(): shapes::schema(definition.create)});
        for step in definition.steps {
            let request = shapes::schema(step.operation);
            fields[step.property] = json!({"anyOf": [request, {"type": "array", "items": request}]});
        }
        types.insert(definition.subtype, json!({"properties": fields}));
    }
    types
}

/// The check is not told the type, and recognizes it by the fields.
pub(crate) fn check(properties: &Opaque, allocation: &Allocation) -> Result<Vec<Problem>, Error> {
    let value: Value = serde_json::from_str(properties.as_json()).unwrap_or_default();
    let has =
        |name: &str| value.as_object().is_some_and(|it| it.keys().any(|key| key.eq_ignore_ascii_case(name)));
    let is_meant =
        |it: &&resources::Definition| has(&it.input_name()) || it.steps.iter().any(|step| has(step.property));
    match resources::all().find(is_meant) {
        Some(definition) => definition.read(properties).map(|_| Vec::new()),
        None => Launch::read(properties)?.check_allocation(allocation).map(|()| Vec::new()),
    }
}
