//! Gives each value of a document the type that its schema asks for, if the value has only one possible meaning.
//!
//! Everything after this step reads exact types, and a file gives the same stored spec however it is spelled. A value that cannot
//! be converted stays as it is, and its own reader refuses it.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::notes::{Notes, join};
use super::scalar::{is_whole, truth};
use super::shape::Shape;
use super::tree::{Key, Node, Value};
use crate::ids::PluginName;
use crate::reference;

/// The JSON Schema of a plugin's properties, if it is known.
pub type PluginSchemas = fn(&PluginName) -> Option<&'static Json>;

/// Whose field a value is in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    InfraKit,
    /// Any change to the stored text of a plugin's properties replaces machines. So only a value that the plugin would refuse is
    /// converted, and the names of fields, which plugins match in any case, keep their spelling.
    Plugin,
    /// A merge patch for a plugin's properties, in which null removes a field.
    Patch,
}

pub struct Conformer<'a> {
    notes: &'a mut Notes,
    plugins: PluginSchemas,
    /// The plugins of the cluster that is being read.
    provider: Option<&'static Json>,
    flavor: Option<&'static Json>,
}

impl<'a> Conformer<'a> {
    pub fn new(notes: &'a mut Notes, plugins: PluginSchemas) -> Self {
        Self { notes, plugins, provider: None, flavor: None }
    }

    /// A file that is not a spec.
    pub(super) fn file(&mut self, root: &mut Node, schema: &Json) {
        self.node(root, &Shape::of(schema), Owner::InfraKit, "");
    }

    /// A value whose fields InfraKit defines.
    pub fn fields(&mut self, node: &mut Node, shape: &Shape<'_>, path: &str) {
        self.node(node, shape, Owner::InfraKit, path);
    }

    /// Selects the plugins that the patches in an object with these `properties` are for.
    pub fn select_plugins(&mut self, properties: Option<&Node>) {
        let is_kubernetes =
            properties.and_then(|it| it.get("Kubernetes")).is_some_and(|it| it.value != Value::Null);
        self.provider = properties.and_then(|it| self.schema_named_in(it.get("Provider")?));
        self.flavor = (self.plugins)(&if is_kubernetes { "kubernetes" } else { "swarm" }.into());
    }

    /// The properties of a plugin with this schema.
    pub(super) fn properties(&mut self, node: &mut Node, schema: &Json, path: &str) {
        self.node(node, &Shape::of(schema), Owner::Plugin, path);
    }

    pub(super) fn schema_of(&self, plugin: &str) -> Option<&'static Json> {
        (self.plugins)(&PluginName::with_major(plugin).ok()?.0)
    }

    fn schema_named_in(&self, part: &Node) -> Option<&'static Json> {
        self.schema_of(part.get("Plugin")?.as_text()?)
    }

    fn node(&mut self, node: &mut Node, shape: &Shape<'_>, owner: Owner, path: &str) {
        if !shape.is_known() {
            return;
        }
        if is_single_item(node, shape) {
            let item = node.clone();
            node.replace(Value::Sequence(vec![item]));
        }
        match &mut node.value {
            Value::Sequence(items) => {
                let item_shape = shape.items();
                for (at, item) in items.iter_mut().enumerate() {
                    self.node(item, &item_shape, owner, &format!("{path}[{at}]"));
                }
            }
            Value::Mapping(_) => self.map(node, shape, owner, path),
            _ if shape.is_untyped() => {}
            _ => self.scalar(node, shape, owner, path),
        }
        node.inherit_rewrites();
    }

    fn scalar(&mut self, node: &mut Node, shape: &Shape<'_>, owner: Owner, path: &str) {
        if let Some(value) = converted(node, shape, owner) {
            node.replace(value);
        }
        if owner == Owner::InfraKit
            && let Some(remark) = node.remark.take_if(|it| it.is_refused)
        {
            self.notes.wrong(remark.place, path, remark.what, remark.remedy);
        }
    }

    fn map(&mut self, node: &mut Node, shape: &Shape<'_>, owner: Owner, path: &str) {
        let Value::Mapping(entries) = &mut node.value else { return };
        let entry_shape = shape.entries();
        let count = entries.len();
        let mut names = BTreeSet::new();
        let mut is_renamed = false;
        entries.retain_mut(|(key, value)| {
            let field = shape.field(&key.name);
            let (name, value_shape) = field.clone().unwrap_or_else(|| (&key.name, entry_shape.clone()));
            if !value_shape.is_known() {
                return true;
            }
            let name = if owner == Owner::InfraKit { name.to_owned() } else { key.name.clone() };
            let path = join(path, &name);
            if owner == Owner::InfraKit && !names.insert(name.clone()) {
                self.notes.wrong(key.place, &path, format!("`{name}` is repeated"), "remove the duplicate");
                return false;
            }
            is_renamed |= name != key.name;
            *key = Key { place: key.place, name, older: None };
            if value.is_bare() && owner != Owner::Patch && !value_shape.allows("null") {
                match (field, owner) {
                    (Some(_), Owner::Plugin) => return false,
                    (Some(_), _) if value_shape.keyword("x-infrakit-bare").is_none() => {}
                    _ => fill_bare(value, &value_shape),
                }
            }
            self.node(value, &value_shape, owner, &path);
            true
        });
        if is_renamed || entries.len() != count {
            node.mark_rewritten();
        }
        self.plugin_properties(node, shape, path);
    }

    /// Continues with the schemas of the plugins that a map names, or that it is a patch for.
    fn plugin_properties(&mut self, node: &mut Node, shape: &Shape<'_>, path: &str) {
        if let Some(target) = shape.keyword("x-infrakit-patch") {
            let schema = if target == "provider" { self.provider } else { self.flavor };
            schema.into_iter().for_each(|it| self.node(node, &Shape::of(it), Owner::Patch, path));
        } else if shape.keyword("x-infrakit-plugin").is_some() {
            if let Some((schema, properties)) = self.schema_named_in(node).zip(node.get_mut("Properties")) {
                self.properties(properties, schema, &join(path, "Properties"));
            }
        } else if shape.keyword("x-infrakit-choices").is_some()
            && let Value::Mapping(entries) = &mut node.value
        {
            for (key, properties) in entries {
                let Some(schema) = self.schema_of(&key.name) else { continue };
                self.properties(properties, schema, &join(path, &key.name));
            }
        }
    }
}

fn fill_bare(node: &mut Node, shape: &Shape<'_>) {
    if shape.allows("string") {
        node.replace(Value::String(String::new()));
    } else if shape.allows("object") {
        node.replace(Value::Mapping(Vec::new()));
    }
}

/// Whether the value stands for a list of one.
fn is_single_item(node: &Node, shape: &Shape<'_>) -> bool {
    if matches!(node.value, Value::Null | Value::Sequence(_)) || !shape.allows("array") {
        return false;
    }
    let Some(text) = node.as_typed() else {
        return !shape.allows("object") && shape.items().allows("object");
    };
    let may_be_several = text.contains(|it: char| it == ',' || it.is_whitespace());
    // A reference or a template may become a list.
    let is_placeholder = text.contains(reference::START) || text.contains("{{");
    let is_phrase = shape.keyword("x-infrakit-phrases").is_some() && !text.trim_end().contains('\n');
    allows_no_scalar(shape)
        && !allows_no_scalar(&shape.items())
        && !text.is_empty()
        && !is_placeholder
        && (is_phrase || !may_be_several)
}

fn allows_no_scalar(shape: &Shape<'_>) -> bool {
    !["string", "integer", "boolean"].iter().any(|it| shape.allows(it))
}

/// The scalar in the form that the schema asks for, unless it has that form already or cannot get it.
fn converted(node: &Node, shape: &Shape<'_>, owner: Owner) -> Option<Value> {
    let typed = node.as_typed()?;
    let is_allowed = |value: &Value| match value {
        Value::Number(number) => shape.allows(if is_whole(number) { "integer" } else { "number" }),
        Value::Bool(_) => shape.allows("boolean"),
        _ => shape.allows("string"),
    };
    if node.is_tagged() {
        return None;
    }
    if is_allowed(node.taken()) && !matches!(node.taken(), Value::String(_)) {
        // The YAML versions differ, as for `yes` and `1_000`, but the schema allows only one of their readings.
        return (node.remark.is_some() && !is_allowed(&node.value)).then(|| node.taken().clone());
    }
    let number = decimal(typed).map(Value::Number).filter(is_allowed);
    if !shape.allows("string") {
        return number.or_else(|| truth(typed).map(Value::Bool).filter(is_allowed));
    }
    let word = match owner {
        Owner::InfraKit if number.is_some() => return number,
        Owner::InfraKit => shape.constant(typed).or_else(|| shape.example(typed)),
        Owner::Plugin | Owner::Patch => shape.constant(typed),
    };
    let text = Value::String(word.unwrap_or(typed).to_owned());
    (text != *node.taken()).then_some(text)
}

/// The text if it is a number in JSON, without a fraction of zeros: programs that have only floating-point numbers write 3 as `3.0`.
fn decimal(text: &str) -> Option<String> {
    text.parse::<serde_json::Number>().ok()?;
    let whole = text.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0'));
    Some(whole.map_or(text, |(whole, _)| whole).to_owned())
}
