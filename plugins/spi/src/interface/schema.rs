//! `Schema/0.1.0`, an extension of this project: the version of a plugin, and the JSON Schema of its properties. The contract,
//! its messages, and both ends of the wire; and where plugins of Docker's InfraKit tell something like it.

use std::collections::BTreeMap;

use async_trait::async_trait;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{Allocation, Opaque, Problem};

use super::handshake::Hello;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::json;
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Addressed, Request};

/// Its name and version.
pub const ID: &str = "Schema/0.1.0";

pub(crate) static INTERFACE: Interface =
    Interface { id: ID, older: &[], methods: &[Method::plain("Properties")] };

/// Prefix of an object of this interface in Hello with the version of the plugin.
const VERSION: &str = "version=";

/// What a kind of plugins takes as properties, and its version.
#[derive(Clone, Copy)]
pub struct Schema {
    version: &'static str,
    properties: fn() -> Value,
    types: fn() -> TypeSchemas,
    check: Option<OfflineCheck>,
}

/// JSON Schemas by the name of a plugin's type. The empty name stands for every other type.
pub type TypeSchemas = BTreeMap<&'static str, Value>;

/// Checks the properties of a group without contacting a provider. It returns warnings: what is valid but probably a mistake.
pub type OfflineCheck = fn(&Opaque, &Allocation) -> Result<Vec<Problem>, Error>;

impl Schema {
    /// The schema of the type that reads the properties, by [`properties::read_opaque`](crate::properties::read_opaque): a
    /// field that it does not have is refused, unless the type says otherwise (`extend("additionalProperties" = true)`).
    ///
    /// A spec may require the first number of the version, as in `docker@1`. It grows when properties that were accepted
    /// are refused, or mean something else.
    pub const fn of<T: JsonSchema>(version: &'static str) -> Self {
        Self { version, properties: json_schema::<T>, types: BTreeMap::new, check: None }
    }

    /// Adds the check that `infrakit validate`, `plan` and `apply` run for a built-in kind.
    #[must_use]
    pub const fn with_check(self, check: OfflineCheck) -> Self {
        Self { check: Some(check), ..self }
    }

    /// Adds the schemas of types whose properties differ from the published schema, or are too large for it.
    #[must_use]
    pub const fn with_types(self, types: fn() -> TypeSchemas) -> Self {
        Self { types, ..self }
    }

    /// The schemas that decide how the values in a spec file are read.
    pub fn types(&self) -> TypeSchemas {
        let mut types = (self.types)();
        types.entry("").or_insert_with(self.properties);
        types
    }

    /// The check that needs no provider, if the kind has one.
    pub fn check(&self) -> Option<OfflineCheck> {
        self.check
    }

    /// Of a plugin that takes any JSON.
    pub const fn of_anything(version: &'static str) -> Self {
        Self::of::<Value>(version)
    }

    /// The version, such as `1.0.0`.
    pub fn version(&self) -> &'static str {
        self.version
    }

    /// The JSON Schema of the properties, draft 2020-12, without references.
    pub fn properties(&self) -> Value {
        (self.properties)()
    }
}

/// The JSON Schema of a type, without references. It refuses unknown fields.
pub fn json_schema<T: JsonSchema>() -> Value {
    let refined = RecursiveTransform(|schema: &mut schemars::Schema| {
        let Some(fields) = schema.as_object_mut() else { return };
        if fields.contains_key("properties") && !fields.contains_key("additionalProperties") {
            fields.insert("additionalProperties".to_owned(), Value::Bool(false));
        }
        // That it may be left out is no value of it.
        if fields.get("default").is_some_and(Value::is_null) {
            fields.remove("default");
        }
    });
    let mut settings = SchemaSettings::draft2020_12().with_transform(refined);
    settings.inline_subschemas = true;
    let mut schema = settings.into_generator().into_root_schema_for::<T>();
    // The name of a type in Rust.
    schema.remove("title");
    schema.to_value()
}

/// A schema, as it is served.
pub(crate) struct Served(pub(crate) Schema);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned(), format!("{VERSION}{}", self.0.version)]
    }

    async fn answer(&self, _: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let Addressed { r#type } = request.params()?;
        let (version, properties) = (self.0.version.to_owned(), self.0.properties());
        rpc::done(&Properties { r#type, version, properties })
    }
}

/// What a plugin tells of its properties.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Described {
    /// Its version, if it has one.
    pub version: Option<String>,
    /// The JSON Schema of its properties; plugins of Docker's InfraKit have none.
    pub schema: Option<Value>,
    /// The properties that such a plugin gives as examples, by the interface that takes them.
    pub examples: BTreeMap<String, Value>,
}

impl Hello {
    /// The version of the plugin, if it has a schema.
    pub fn version(&self) -> Option<&str> {
        self.interfaces.get(ID)?.iter().find_map(|it| it.strip_prefix(VERSION))
    }
}

impl Client {
    /// What the plugin tells of its properties.
    pub async fn described(&self) -> Result<Described, Error> {
        if !self.hello().await?.serves(ID, "") {
            return Ok(self.about().await?.described());
        }
        let reply = self.call("Schema.Properties", &serde_json::Map::new(), &Call::default()).await;
        let Properties { version, properties, .. } =
            reply.map_err(|fault| fault.into_error(Class::Internal))?;
        Ok(Described { version: Some(version), schema: Some(properties), examples: BTreeMap::new() })
    }

    /// Fails unless the plugin has this major version.
    pub async fn has_major(&self, major: u32) -> Result<(), Error> {
        let version = match self.hello().await?.version() {
            Some(version) => Some(version.to_owned()),
            None => self.about().await?.described().version,
        };
        let first = version.as_ref().and_then(|it| it.trim_start_matches('v').split('.').next());
        match (&version, first.and_then(|it| it.parse::<u32>().ok())) {
            (_, Some(other)) if other == major => Ok(()),
            (Some(version), Some(other)) => Err(Error::invalid(format!(
                "the plugin has version {version}, but the spec requires version {major}; run version \
                 {major} of the plugin, or write `@{other}` and adapt the properties to that version"
            ))),
            _ => Err(Error::invalid(format!(
                "the plugin reports no version, but the spec requires version {major}; remove `@{major}` \
                 from the plugin name"
            ))),
        }
    }

    async fn about(&self) -> Result<About, Error> {
        match self.info("api").await {
            Err(error) if error.class == Class::Unavailable => Err(error),
            // One without such a page is older, and has nothing to tell.
            told => Ok(told.ok().and_then(|text| json::read(&text).ok()).unwrap_or_default()),
        }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Properties {
    r#type: String,
    version: String,
    properties: Value,
}

/// `GET /info/api.json`, as far as it is about properties.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct About {
    vendor: Option<Vendor>,
    interfaces: Vec<Interfaced>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Vendor {
    version: String,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Interfaced {
    name: String,
    methods: Vec<Exampled>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Exampled {
    request: Value,
}

impl About {
    fn described(self) -> Described {
        let example = |it: Interfaced| {
            let validate = format!("{}.Validate", it.name);
            let asked =
                it.methods.into_iter().map(|it| it.request).find(|it| it["method"] == validate.as_str())?;
            let properties = asked.pointer("/params/Properties").filter(|it| !it.is_null())?;
            Some((it.name, properties.clone()))
        };
        Described {
            version: self.vendor.map(|it| it.version).filter(|it| !it.is_empty()),
            schema: None,
            examples: self.interfaces.into_iter().filter_map(example).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use types::{Allocation, Description, Opaque};

    use super::*;
    use crate::interface::flavor::{Flavors, Index, Verdict};
    use crate::interface::instance::InstanceSpec;
    use crate::{Directory, Plugin};

    /// Lamps in a hall.
    #[derive(Deserialize, JsonSchema)]
    #[serde(rename_all = "PascalCase")]
    struct Lamps {
        /// How many they are.
        size: u32,
        /// Theirs.
        #[serde(default)]
        colour: Option<String>,
    }

    struct Hall;

    #[async_trait]
    impl Flavors for Hall {
        async fn validate(&self, properties: &Opaque, _: &Allocation) -> Result<(), Error> {
            let read = crate::properties::read_opaque::<Lamps>("lamps", properties);
            read.map(|it| drop((it.size, it.colour))).map_err(|error| error.of("hall", "[1].Properties"))
        }

        async fn prepare(
            &self,
            _: &Opaque,
            spec: InstanceSpec,
            _: &Allocation,
            _: &Index,
        ) -> Result<InstanceSpec, Error> {
            Ok(spec)
        }

        async fn healthy(&self, _: &Opaque, _: &Description) -> Result<Verdict, Error> {
            Ok(Verdict::healthy())
        }

        async fn drain(&self, _: &Opaque, _: &Description) -> Result<(), Error> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_plugin_tells_its_version_and_its_properties() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let plugin = || Plugin::default().with_flavor("", Arc::new(Hall));
        let _running = [
            crate::serve(dir.path(), "lamps", plugin().with_schema("lamps", Schema::of::<Lamps>("2.1.0"))),
            crate::serve(dir.path(), "plain", plugin()),
        ];
        let client = |name: &str| Directory::new(dir.path()).find(&name.into()).expect(name).client();
        let lamps = client("lamps");
        let hello = lamps.hello().await.expect("a handshake");
        assert_eq!(hello.version(), Some("2.1.0"));
        assert_eq!(lamps.has_major(2).await, Ok(()));
        let other = lamps.has_major(1).await.expect_err("it is another");
        assert!(
            other.message.starts_with("the plugin has version 2.1.0, but the spec requires version 1; run"),
            "{other}"
        );
        let told = lamps.described().await.expect("it answers");
        let schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "description": "Lamps in a hall.",
            "type": "object",
            "properties": {
                "Size": {"description": "How many they are.", "type": "integer", "format": "uint32", "minimum": 0},
                "Colour": {"description": "Theirs.", "type": ["string", "null"]},
            },
            "required": ["Size"],
            "additionalProperties": false,
        });
        assert_eq!((told.version.as_deref(), told.schema.as_ref()), (Some("2.1.0"), Some(&schema)));
        let info: Value = serde_json::from_str(&lamps.info("api").await.expect("a page")).expect("JSON");
        assert_eq!((&info["Vendor"]["Version"], &info["Properties"]), (&json!("2.1.0"), &schema));

        // One without a schema has the version of this project, as those of Docker's InfraKit have theirs.
        let plain = client("plain").described().await.expect("it answers");
        assert_eq!((plain.version.as_deref(), plain.schema), (Some(env!("CARGO_PKG_VERSION")), None));
    }

    #[tokio::test]
    async fn what_is_wrong_with_a_property_is_told_with_its_path() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let _running = crate::serve(dir.path(), "hall", Plugin::default().with_flavor("", Arc::new(Hall)));
        let client = Directory::new(dir.path()).find(&"hall".into()).expect("it is there").client();
        let wrong = Opaque::from_json(r#"{"size": "3", "Color": "red"}"#);
        let error =
            client.flavors("").validate(&wrong, &Allocation::Size(1)).await.expect_err("two mistakes");
        let told: Vec<(&str, &str)> =
            error.problems.iter().map(|it| (it.path.as_str(), it.remedy.as_str())).collect();
        assert_eq!(told, [("[1].Properties.Color", "did you mean `Colour`?"), ("[1].Properties.size", "")]);
        assert!(error.message.starts_with("hall: lamps: Color: unknown field `Color`"), "{error}");
    }

    #[test]
    fn plugins_of_infrakit_tell_examples() {
        let recorded = include_str!("../../tests/transcripts/info.jsonl");
        let of = |name: &str| -> Described {
            let lines = recorded.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
            let found = lines.filter(|it| it["sock"] == name && it["response"]["Interfaces"].is_array());
            let answer = found.map(|it| it["response"].to_string()).next().expect("it was asked");
            json::read::<About>(&answer).expect("a page").described()
        };
        let file = of("file");
        assert_eq!(file.version.as_deref(), Some("0.3.0"));
        assert_eq!(file.examples["Instance"]["exampleString"], "a_string");
        assert_eq!(of("swarm"), Described::default());
    }
}
