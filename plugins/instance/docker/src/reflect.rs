//! The JSON Schema of the types of the engine's API, which have none of their own: what their readers ask for, they say to the
//! deserializer that they read from.

use bollard::models::{ContainerCreateBody, HostConfig, NetworkCreateRequest, VolumeCreateRequest};
use schemars::{Schema, SchemaGenerator};
use serde::de::value::StrDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Map, Value, json};

/// The schema of `Config`, without what belongs beside it.
pub(crate) fn config(_: &mut SchemaGenerator) -> Schema {
    let mut schema = of::<ContainerCreateBody>();
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.remove("HostConfig");
    }
    schema.insert("required".to_owned(), json!(["Image"]));
    schema.into()
}

/// The schema of `HostConfig`.
pub(crate) fn host_config(_: &mut SchemaGenerator) -> Schema {
    let mut schema = of::<HostConfig>();
    allow_null(&mut schema);
    schema.into()
}

/// The schemas of the types `network` and `volume`.
pub(crate) fn resources() -> spi::TypeSchemas {
    [("network", of::<NetworkCreateRequest>().into()), ("volume", of::<VolumeCreateRequest>().into())].into()
}

fn of<T: DeserializeOwned>() -> Map<String, Value> {
    let mut schema = Map::new();
    // A type that refuses the smallest value of what it asks for accepts anything, as far as is known here.
    if T::deserialize(Reader(&mut schema)).is_err() {
        schema.clear();
    }
    schema
}

fn allow_null(schema: &mut Map<String, Value>) {
    if let Some(kind) = schema.get_mut("type") {
        *kind = json!([kind.take(), "null"]);
    }
    if let Some(Value::Array(words)) = schema.get_mut("enum") {
        words.push(Value::Null);
    }
}

/// Notes what a type asks for, and gives it the smallest value of that.
struct Reader<'a>(&'a mut Map<String, Value>);

impl Reader<'_> {
    fn note(&mut self, keyword: &str, value: impl Into<Value>) {
        self.0.insert(keyword.to_owned(), value.into());
    }
}

macro_rules! smallest {
    ($($method:ident: $kind:literal, $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
            self.note("type", $kind);
            visitor.$visit($($value)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    smallest! {
        deserialize_bool: "boolean", visit_bool(false);
        deserialize_i8: "integer", visit_i64(0);
        deserialize_i16: "integer", visit_i64(0);
        deserialize_i32: "integer", visit_i64(0);
        deserialize_i64: "integer", visit_i64(0);
        deserialize_u8: "integer", visit_u64(0);
        deserialize_u16: "integer", visit_u64(0);
        deserialize_u32: "integer", visit_u64(0);
        deserialize_u64: "integer", visit_u64(0);
        deserialize_f32: "number", visit_f64(0.0);
        deserialize_f64: "number", visit_f64(0.0);
        deserialize_str: "string", visit_str("");
        deserialize_string: "string", visit_str("");
        deserialize_unit: "null", visit_unit();
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_some(Reader(&mut *self.0))?;
        allow_null(self.0);
        Ok(value)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let mut items = Map::new();
        let value = visitor.visit_seq(One(Some(&mut items)))?;
        self.note("type", "array");
        self.note("items", items);
        Ok(value)
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let (mut key, mut values) = (Map::new(), Map::new());
        let value = visitor.visit_map(Entry { key: Some(&mut key), value: &mut values })?;
        self.note("type", "object");
        // A map whose keys are no texts is one that stays empty.
        match key.get("type").is_some_and(|kind| kind == "string") {
            true => self.note("additionalProperties", values),
            false => self.note("maxProperties", 0),
        }
        Ok(value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut properties = Map::new();
        let value = visitor.visit_map(Fields { rest: fields, properties: &mut properties })?;
        self.note("type", "object");
        self.note("properties", properties);
        Ok(value)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.note("enum", variants.to_vec());
        let first: StrDeserializer<'_, Error> =
            variants.first().copied().unwrap_or_default().into_deserializer();
        visitor.visit_enum(first)
    }

    forward_to_deserialize_any! {
        i128 u128 char bytes byte_buf unit_struct tuple tuple_struct identifier ignored_any
    }
}

/// The one item of a list.
struct One<'a>(Option<&'a mut Map<String, Value>>);

impl<'de> SeqAccess<'de> for One<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        self.0.take().map(|schema| seed.deserialize(Reader(schema))).transpose()
    }
}

/// The one entry of a map.
struct Entry<'a> {
    key: Option<&'a mut Map<String, Value>>,
    value: &'a mut Map<String, Value>,
}

impl<'de> MapAccess<'de> for Entry<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        self.key.take().map(|schema| seed.deserialize(Reader(schema))).transpose()
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(Reader(self.value))
    }
}

/// Every field of a struct.
struct Fields<'a> {
    rest: &'static [&'static str],
    properties: &'a mut Map<String, Value>,
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        let Some(name) = self.rest.first() else { return Ok(None) };
        let name: StrDeserializer<'_, Error> = name.into_deserializer();
        seed.deserialize(name).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        let mut schema = Map::new();
        let value = seed.deserialize(Reader(&mut schema))?;
        if let Some((name, rest)) = self.rest.split_first() {
            self.properties.insert((*name).to_owned(), schema.into());
            self.rest = rest;
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_types_of_the_engine_say_what_they_read() {
        let host = Value::from(of::<HostConfig>());
        let at = |path: &str| host.pointer(path).unwrap_or_else(|| panic!("{path} in {host}"));
        assert_eq!(at("/properties/Memory"), &json!({"type": ["integer", "null"]}));
        assert_eq!(at("/properties/Privileged/type"), &json!(["boolean", "null"]));
        assert_eq!(at("/properties/Binds/items"), &json!({"type": "string"}));
        assert_eq!(at("/properties/Sysctls/additionalProperties"), &json!({"type": "string"}));
        let policies = at("/properties/RestartPolicy/properties/Name/enum").as_array().expect("words");
        assert!(policies.contains(&json!("on-failure")), "{policies:?}");
        let config = Value::from(of::<ContainerCreateBody>());
        assert_eq!(config["properties"]["ExposedPorts"]["additionalProperties"]["maxProperties"], 0);
    }
}
