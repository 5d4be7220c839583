//! Reads `metadata.renamedFrom` and `metadata.import`.

use types::document::notes::join;
use types::document::tree::{Node, Value};

use super::reader::{Fields, Reader};
use crate::ids::ObjectKey;
use crate::objects;
use crate::objects::takeover::{Import, Takeover};

impl<'a> Reader<'a> {
    pub(super) fn takeover(&mut self, key: ObjectKey, metadata: &Fields<'a>, path: &str) {
        let renamed_from = self.former_name(&key, metadata, path);
        let imports = metadata
            .get("import")
            .map(|it| self.imports(&key, it, &join(path, "import")))
            .unwrap_or_default();
        if renamed_from.is_some() || !imports.is_empty() {
            self.declared.takeovers.push(Takeover { key, renamed_from, imports });
        }
    }

    fn former_name(&mut self, key: &ObjectKey, metadata: &Fields<'a>, path: &str) -> Option<ObjectKey> {
        let (place, text) = (metadata.get("renamedFrom")?.place, self.text(metadata, path, "renamedFrom")?);
        let whole =
            if text.contains('/') { text.to_owned() } else { format!("{}/{text}", key.kind.as_str()) };
        let why = match objects::key(&whole) {
            Ok(it) if it.kind != key.kind => "a rename cannot change the kind".to_owned(),
            Ok(it) if it == *key => "the former name is the same as the current name".to_owned(),
            Ok(it) => return Some(it),
            Err(why) => why,
        };
        self.notes.wrong(
            place,
            &join(path, "renamedFrom"),
            why,
            "write the former name, as `infrakit get` lists it",
        );
        None
    }

    fn imports(&mut self, key: &ObjectKey, node: &'a Node, path: &str) -> Vec<Import> {
        let entries = match &node.value {
            _ if key.as_group().is_none() => {
                self.notes.wrong(
                    node.place,
                    path,
                    "only a group has this field",
                    "to import a resource, set `Import` in its entry",
                );
                Vec::new()
            }
            Value::Sequence(items) => items.iter().map(|it| (None, it)).collect(),
            Value::Mapping(entries) => {
                entries.iter().map(|(key, it)| (Some(key.name[..].into()), it)).collect()
            }
            _ => {
                self.mistyped(node, path, "a list of instance IDs, or a mapping from logical IDs to them");
                Vec::new()
            }
        };
        let mut imports = Vec::new();
        for (logical_id, node) in entries {
            match &node.value {
                Value::String(id) => imports.push(Import { instance: id[..].into(), logical_id }),
                _ => self.mistyped(node, path, "an instance ID"),
            }
        }
        imports
    }
}
