//! The three forms of a group, decoded from a tree.

use std::sync::Arc;

use types::document::notes::{Notes, join};
use types::document::spot::Spot;
use types::document::tree::{Key, Node, Tree, Value};

use super::reader::{Declared, Fields, Reader};
use crate::group::spec::{Allocation, GroupSpec, Healing, Majors, SizeLimits, SpecError, Template, Updating};
use crate::ids::{GroupId, LogicalId, ObjectKey, ObjectKind, PluginName};
use crate::objects;
use crate::part::{Opaque, Part};
use crate::problem::Place;

/// Adds the groups of one document to `specs`.
pub(super) fn decode(tree: &Tree, notes: &mut Notes, declared: &mut Declared, specs: &mut Vec<GroupSpec>) {
    let mut reader = Reader { tree, notes, declared };
    match &tree.root.value {
        Value::Sequence(items) => {
            reader.agrees(&tree.root, "");
            for (i, item) in items.iter().enumerate() {
                reader.any_form(item, &format!("[{i}]"), specs);
            }
        }
        _ => reader.any_form(&tree.root, "", specs),
    }
}

/// The fields of a map as JSON, under the names that are known.
pub(super) fn decode_map(tree: &Tree, known: &[&'static str], notes: &mut Notes) -> String {
    let mut declared = Declared::default();
    let mut reader = Reader { tree, notes, declared: &mut declared };
    let found = reader.fields(&tree.root, "", known).map(|fields| fields.found).unwrap_or_default();
    for (name, value) in &found {
        reader.notes.opaque(value, name);
    }
    let fields: Vec<String> =
        found.iter().map(|(name, value)| format!("\"{name}\":{}", tree.json(value))).collect();
    format!("{{{}}}", fields.join(","))
}

/// The properties of a group.
struct Body {
    allocation: Allocation,
    size_limits: SizeLimits,
    template: Template,
    majors: Majors,
    updating: Updating,
    healing: Healing,
    discards_data: bool,
}

impl<'a> Reader<'a> {
    fn any_form(&mut self, node: &'a Node, path: &str, specs: &mut Vec<GroupSpec>) {
        let Value::Mapping(entries) = &node.value else {
            self.notes.wrong(
                node.place,
                path,
                format!("expected a group, found {}", node.value.kind()),
                "begin with `kind: group`",
            );
            return;
        };
        let has = |name: &str| entries.iter().any(|(key, _)| key.name.eq_ignore_ascii_case(name));
        // In the list form, `Properties` has the `ID`. If it has the allocation instead, the `ID` is missing here.
        let has_allocation = |(key, value): &(Key, Node)| {
            key.name == "Properties"
                && matches!(&value.value, Value::Mapping(inner) if inner.iter().any(|(key, _)| key.name == "Allocation"))
        };
        let spec = if has("kind") || has("metadata") {
            self.v1(node, path)
        } else if has("ID") || entries.iter().any(has_allocation) {
            self.legacy(node, path)
        } else if has("Plugin") {
            self.listed(node, path)
        } else if has("Allocation") || has("Instance") || has("Flavor") {
            self.notes.wrong(
                node.place,
                path,
                "these are group properties, but the group has no name",
                "put them under `properties`, next to `kind: group` and `metadata: {name: NAME}`",
            );
            None
        } else {
            self.notes.wrong(
                node.place,
                path,
                "this is not a group: it has neither `kind` nor `ID`",
                "begin with `kind: group`",
            );
            None
        };
        if let Some(spec) = spec {
            self.declare(ObjectKey::group(&spec.id), node, path);
            specs.push(spec);
        }
    }

    fn declare(&mut self, key: ObjectKey, node: &Node, path: &str) {
        let twice = format!("the {key} is declared twice");
        if !self.declared.names.insert(key) {
            self.notes.wrong(node.place, path, twice, "remove or rename one of the declarations");
        }
    }

    fn object(&mut self, kind: ObjectKind, node: &'a Node, fields: &Fields<'a>, path: &str) {
        let Some((name, _)) = self.metadata(kind, fields, path) else { return };
        let key = ObjectKey { kind, name: name.as_str().into() };
        self.declare(key.clone(), node, path);
        let names = ["properties", "options"];
        for (name, node) in names.iter().filter_map(|it| Some((it, fields.get(it)?))) {
            self.notes.opaque(node, &join(path, name));
        }
        match super::object::decode(self.tree, key, (node, path), names.map(|it| fields.get(it))) {
            Ok((spec, warnings)) => {
                self.declared.objects.push(spec);
                self.notes.warnings.extend(warnings);
            }
            Err(problems) => self.notes.problems.extend(problems),
        }
    }

    /// `{kind, version, metadata: {name}, properties}`.
    fn v1(&mut self, node: &'a Node, path: &str) -> Option<GroupSpec> {
        let fields = self.fields(
            node,
            path,
            &["kind", "version", "metadata", "properties", "options", "template", "depends", "$schema"],
        )?;
        let kind = self.text(&fields, path, "kind")?;
        let Some(kind) = objects::kind(kind) else {
            let place = fields.get("kind").map_or(node.place, |kind| kind.place);
            self.notes.wrong(
                place,
                &join(path, "kind"),
                format!("unknown kind `{kind}`"),
                format!("the kinds are {}", objects::kind_names()),
            );
            return None;
        };
        for unused in ["template", "depends"] {
            if let Some(node) = fields.get(unused) {
                self.notes.wrong(node.place, &join(path, unused), "this field is not supported", "remove it");
            }
        }
        if kind != ObjectKind::Group {
            self.object(kind, node, &fields, path);
            return None;
        }
        if let Some(options) = fields.get("options") {
            let path = join(path, "options");
            self.notes.warn(options.place, &path, "group options are ignored", "remove them");
        }
        let id = self.metadata(kind, &fields, path);
        let properties = self.required(&fields, path, "properties");
        let body = properties.and_then(|node| self.body(node, &join(path, "properties")));
        self.spec(id?, body?)
    }

    fn metadata(&mut self, kind: ObjectKind, fields: &Fields<'a>, path: &str) -> Option<(GroupId, Place)> {
        let node = self.required(fields, path, "metadata")?;
        let path = join(path, "metadata");
        let metadata = self.fields(node, &path, &["name", "id", "tags", "renamedFrom", "import"])?;
        if let Some(tags) = metadata.get("tags") {
            self.notes.warn(tags.place, &join(&path, "tags"), "group tags are ignored", "remove them");
        }
        let (id, place) = match metadata.get("id") {
            Some(_) => self.group_id(&metadata, &path, "id", |text| text),
            // `workers` and `group/workers` name the same group.
            None => self.group_id(&metadata, &path, "name", |text| {
                text.rsplit_once('/').map_or(text, |(_, last)| last)
            }),
        }?;
        self.takeover(ObjectKey { kind, name: id.as_str().into() }, &metadata, &path);
        Some((id, place))
    }

    /// `{ID, Properties}`, optionally with `Plugin: group`.
    fn legacy(&mut self, node: &'a Node, path: &str) -> Option<GroupSpec> {
        let fields = self.fields(node, path, &["ID", "Plugin", "Properties", "$schema"])?;
        if let Some(node) = fields.get("Plugin") {
            let plugin = self.text(&fields, path, "Plugin")?;
            // The properties of another group plugin follow other rules, so checking them would only add noise.
            if plugin != "group" {
                self.notes.wrong(
                    node.place,
                    &join(path, "Plugin"),
                    format!(
                        "the group plugin `{plugin}` is not supported, because the managers run all groups"
                    ),
                    "set `Plugin` to `group`, or remove it",
                );
                return None;
            }
        }
        let id = self.group_id(&fields, path, "ID", |text| text);
        let properties = self.required(&fields, path, "Properties");
        let body = properties.and_then(|node| self.body(node, &join(path, "Properties")));
        self.spec(id?, body?)
    }

    /// `{Plugin, Properties: {ID, Properties}}`: an element of the list form.
    fn listed(&mut self, node: &'a Node, path: &str) -> Option<GroupSpec> {
        let fields = self.fields(node, path, &["Plugin", "Properties"])?;
        self.text(&fields, path, "Plugin");
        let inner = self.required(&fields, path, "Properties")?;
        self.legacy(inner, &join(path, "Properties"))
    }

    fn group_id(
        &mut self,
        fields: &Fields<'a>,
        path: &str,
        field: &'static str,
        part: fn(&str) -> &str,
    ) -> Option<(GroupId, Place)> {
        let text = self.text(fields, path, field)?;
        let place = fields.get(field).map_or(fields.place, |node| node.place);
        match GroupId::check(part(text)) {
            Ok(id) => Some((id, place)),
            Err(why) => {
                self.notes.wrong(place, &join(path, field), why.to_string(), "choose a name such as `web`");
                None
            }
        }
    }

    fn spec(
        &mut self,
        (id, place): (GroupId, Place),
        Body { allocation, size_limits, template, majors, updating, healing, discards_data }: Body,
    ) -> Option<GroupSpec> {
        match GroupSpec::new(id, allocation, template, updating, healing) {
            Ok(spec) => Some(GroupSpec { size_limits, majors, discards_data, ..spec }),
            Err(errors) => {
                for error in &errors {
                    self.refuse(place, "", error);
                }
                None
            }
        }
    }

    /// Notes what is wrong with a block, at the place of the field or of the block.
    pub(super) fn refuse(&mut self, place: Place, path: &str, error: &SpecError) {
        let field = error.field();
        let path = if field.is_empty() { path.to_owned() } else { join(path, &field) };
        self.notes.wrong(place, &path, error.to_string(), error.remedy());
    }

    /// The properties of the group: all blocks are read, so that all problems are reported.
    fn body(&mut self, node: &'a Node, path: &str) -> Option<Body> {
        let fields =
            self.fields(node, path, &["Allocation", "Instance", "Flavor", "Updating", "Healing", "Data"])?;
        let allocation = self
            .required(&fields, path, "Allocation")
            .and_then(|node| self.allocation(node, &join(path, "Allocation")));
        let instance = self
            .required(&fields, path, "Instance")
            .and_then(|node| self.part(node, &join(path, "Instance")));
        let flavor =
            self.required(&fields, path, "Flavor").and_then(|node| self.part(node, &join(path, "Flavor")));
        // Without `Size`, the number of members is not known here.
        let members = allocation.as_ref().filter(|(_, limits)| !limits.keeps_size).map(|(it, _)| it);
        let updating = match fields.get("Updating") {
            None => Some(Updating::default()),
            Some(node) => self.updating(node, &join(path, "Updating"), members),
        };
        let healing = match fields.get("Healing") {
            None => Some(Healing::default()),
            Some(node) => self.healing(node, &join(path, "Healing")),
        };
        let discards_data = match fields.get("Data") {
            None => Some(false),
            Some(node) => self.one_of(node, &join(path, "Data"), &["Keep", "Discard"]).map(|at| at == 1),
        };
        let ((instance, instance_major), (flavor, flavor_major)) = (instance?, flavor?);
        let template = Template { instance, flavor };
        let majors = Majors { instance: instance_major, flavor: flavor_major };
        let (allocation, size_limits) = allocation?;
        Some(Body {
            allocation,
            size_limits,
            template,
            majors,
            updating: updating?,
            healing: healing?,
            discards_data: discards_data?,
        })
    }

    fn allocation(&mut self, node: &'a Node, path: &str) -> Option<(Allocation, SizeLimits)> {
        let fields = self.fields(node, path, &["Size", "Min", "Max", "LogicalIDs"])?;
        if !fields.misnamed.is_empty() {
            return None;
        }
        let [size, min, max] = ["Size", "Min", "Max"].map(|name| match fields.get(name) {
            None => Some(None),
            Some(node) => self.whole_number(node, &join(path, name)).map(Some),
        });
        let (size, limits) = (size?, (min?, max?));
        let ids = match fields.get("LogicalIDs") {
            None => Vec::new(),
            Some(node) => self.logical_ids(node, &join(path, "LogicalIDs"))?,
        };
        let errors = match crate::group::spec::check_limited_allocation(size, ids, limits) {
            Ok(allocation) => return Some(allocation),
            Err(errors) => errors,
        };
        for error in &errors {
            let place = match (error, fields.get("LogicalIDs").map(|node| (&node.value, node.place))) {
                (
                    SpecError::EmptyName { at } | SpecError::RepeatedName { at, .. },
                    Some((Value::Sequence(items), _)),
                ) => items[*at].place,
                (SpecError::TooManyMembers { named: true, .. }, Some((_, place))) => place,
                _ => fields.place,
            };
            self.refuse(place, path, error);
        }
        None
    }

    fn logical_ids(&mut self, node: &'a Node, path: &str) -> Option<Vec<LogicalId>> {
        let Value::Sequence(items) = &node.value else {
            self.mistyped(node, path, "a list of strings");
            return None;
        };
        let mut ids: Vec<LogicalId> = Vec::new();
        for (i, item) in items.iter().enumerate() {
            self.agrees(item, &format!("{path}[{i}]"));
            match &item.value {
                Value::String(text) => {
                    if text.contains(char::is_control) || text.trim_matches(' ') != text {
                        let what =
                            format!("the logical ID {text:?} has a control character or surrounding spaces");
                        self.notes.warn(
                            item.place,
                            &format!("{path}[{i}]"),
                            what,
                            "remove them, unless they belong to the ID",
                        );
                    }
                    ids.push(LogicalId::new(text));
                }
                _ => self.mistyped(item, &format!("{path}[{i}]"), "a string"),
            }
        }
        (ids.len() == items.len()).then_some(ids)
    }

    /// A plugin with its properties, and the major version that it must have.
    fn part(&mut self, node: &'a Node, path: &str) -> Option<(Part, Option<u32>)> {
        let fields = self.fields(node, path, &["Plugin", "Properties", "Options"])?;
        if let Some(options) = fields.get("Options") {
            self.notes.warn(
                options.place,
                &join(path, "Options"),
                "plugin options in a spec are ignored",
                "remove them, and set the options when you start the plugin",
            );
        }
        let properties = fields.get("Properties").cloned().map(Arc::new);
        self.declared.parts.push(Spot { place: node.place, path: path.to_owned(), properties });
        let text = self.text(&fields, path, "Plugin")?;
        let properties = match fields.get("Properties") {
            None => Opaque::null(),
            Some(node) => {
                self.notes.opaque(node, &join(path, "Properties"));
                self.notes.near_misses(node, &join(path, "Properties"));
                Opaque::from_json(self.tree.json(node))
            }
        };
        match PluginName::with_major(text) {
            Ok((plugin, major)) => Some((Part { plugin, properties }, major)),
            Err(why) => {
                let place = fields.get("Plugin").map_or(fields.place, |node| node.place);
                self.notes.wrong(place, &join(path, "Plugin"), why.to_string(), "");
                None
            }
        }
    }
}
