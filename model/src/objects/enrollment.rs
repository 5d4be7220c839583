//! `kind: enrollment`: one instance of a plugin for each member of a list.

use serde_json::Value;
use types::field::Field;

use super::source::GroupSource;
use super::spec::{Kind, Relations};
use crate::ids::PluginName;
use crate::part::Opaque;
use crate::planner::observed::Description;
use crate::tags::Tags;

pub(super) const KIND: Kind = Kind {
    name: "enrollment",
    plugins: |root| vec![Enrollment::read(root).plugin],
    check: |root| match Enrollment::read(root).list {
        List::Group(source) => Relations { uses: [source.key.into()].into(), ..Relations::default() },
        List::Fixed(_) => Relations::default(),
    },
};

#[derive(Debug, Clone, PartialEq)]
pub struct Enrollment {
    pub list: List,
    pub plugin: PluginName,
    pub labels: Tags,
    /// A template over the member. If it is null, the entry gets the member's description.
    pub properties: Value,
    pub key_selector: Option<String>,
    /// Remove no entry while the key selector fails for any member.
    pub needs_all_keys: bool,
    pub destroy_on_terminate: bool,
    /// `None` leaves it to the plugin's declaration.
    pub holds_data: Option<bool>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum List {
    Group(GroupSource),
    Fixed(Vec<Description>),
}

impl Enrollment {
    pub fn read(root: &Field<'_>) -> Self {
        // The managers record the key of each entry, so they need not derive it from the entry.
        let ignored = &["EnrollmentKeySelector", "EnrollmentParseErrPolicy", "SyncInterval"];
        let options = root
            .get("options")
            .with_keys(&[&["SourceKeySelector", "SourceParseErrPolicy", "DestroyOnTerminate"], ignored]);
        let properties = root.get("properties").required().with_keys(&[&["List", "Instance"]]);
        let instance = properties.get("Instance").required().with_keys(&[&[
            "Plugin",
            "Labels",
            "Properties",
            "HoldsData",
        ]]);
        let list = properties.get("List").required();
        let policy = options.get("SourceParseErrPolicy").choice(&["EnableDestroy", "DisableDestroy"]);
        Self {
            list: match list.value {
                Value::String(_) => GroupSource::read(&list).map_or(List::Fixed(Vec::new()), List::Group),
                _ => List::Fixed(list.items().into_iter().map(description).collect()),
            },
            plugin: instance.get("Plugin").plugin(),
            holds_data: instance.get("HoldsData").flag(),
            labels: instance.get("Labels").tags(),
            properties: instance.get("Properties").value.clone(),
            key_selector: options.get("SourceKeySelector").text(),
            needs_all_keys: policy == Some("DisableDestroy"),
            destroy_on_terminate: options.get("DestroyOnTerminate").flag().unwrap_or(false),
        }
    }
}

fn description(field: Field<'_>) -> Description {
    let field = field.with_keys(&[&["ID", "LogicalID", "Tags", "Properties"]]);
    Description {
        id: field.get("ID").required().text().unwrap_or_default().into(),
        logical_id: field.get("LogicalID").text().map(Into::into),
        tags: field.get("Tags").tags(),
        properties: Some(Opaque::from_json(field.get("Properties").value.to_string())),
        state: None,
    }
}
