//! The pages on spec fields and plugin properties.

use super::source::table;
use crate::fields::{self, Field};

fn entry(field: &Field) -> String {
    format!("**`{}`** ({}). {}\n\n", field.path, field.summary(), field.description)
}

pub(super) fn spec() -> String {
    let mut page = "# Spec fields

A spec file declares groups and [other objects](../objects.md) in YAML or JSON. The fields from `Allocation` on are below `properties`. `infrakit explain FIELD.PATH`
prints any entry of this page. [Groups](../groups.md) has examples, and [plugin properties](plugins.md) describes what goes into
`Instance.Properties` and `Flavor.Properties`.

## Top level

"
    .to_owned();
    let is_below_properties = |it: &Field| it.path.starts_with(|c: char| c.is_ascii_uppercase());
    let (below, top): (Vec<_>, Vec<_>) = fields::of_spec().into_iter().partition(is_below_properties);
    for field in top.iter().chain(&below) {
        assert!(!field.description.is_empty(), "{} needs a description in group.schema.json", field.path);
        if is_below_properties(field) && !field.path.contains('.') {
            page += &format!("## {}\n\n", field.path);
        }
        page += &entry(field);
    }
    for field in fields::of_kinds() {
        page += &if field.kind == "kind" {
            format!("## Kind {}\n\n{}\n\n", field.path, field.description)
        } else {
            entry(&field)
        };
    }
    page
}

pub(super) fn plugins() -> String {
    let mut page = "# Plugin options and properties

*Options* configure a plugin process: `infrakit plugin start KIND --set KEY=VALUE`. *Properties* are part of a spec, under
`Instance.Properties` or `Flavor.Properties`. `infrakit explain KIND.PROPERTY` prints one property of a built-in kind, and
`infrakit schema show KIND` prints the JSON Schema. [Plugins](../plugins.md) explains how to use each kind.

"
    .to_owned();
    let mut kinds = builtin::KINDS.to_vec();
    kinds.push(&libvirt::KIND);
    kinds.sort_by_key(|it| it.name);
    for kind in kinds {
        page +=
            &format!("## {}\n\n{}{}.\n\n", kind.name, kind.summary[..1].to_uppercase(), &kind.summary[1..]);
        let option = |it: &spi::KindOption| {
            [
                format!("`{}`", it.key),
                it.summary.to_owned(),
                it.variable.map(|it| format!("`{it}`")).unwrap_or_default(),
            ]
        };
        if !kind.options.is_empty() {
            page += &(table(["option", "meaning", "environment variable"], kind.options.iter().map(option))
                + "\n");
        }
        // The hundreds of fields that mirror the Docker Engine API have no description here.
        // The combo flavor also accepts its list without the key `Flavors`; the entries are the same.
        let described = fields::of_plugin(&kind.schema.properties())
            .into_iter()
            .filter(|it| !it.description.is_empty() && !it.path.starts_with("[]"));
        page.extend(described.map(|it| entry(&it)));
    }
    page
}
