//! Checks the references to resources in the spec of an object.

use types::field::Field;

use super::reference::scan;
use super::spec::Relations;
use crate::ids::ObjectKey;
use crate::problem::excerpt;

/// Checks the references of a document, and adds those to other objects to `relations`.
pub(super) fn check(root: &Field<'_>, own: &ObjectKey, relations: &mut Relations) {
    root.each_text(&mut |field, text| {
        for (range, reference) in scan(text) {
            match reference.map(|it| (it.target(), it.name)) {
                None => field.wrong(
                    format!("`{}` is not a valid reference", excerpt(&text[range.start..])),
                    "write @depend('NAME/ID')@, or use Tags/KEY or Properties/PATH in place of ID",
                ),
                Some((Some(target), name)) if target.key == *own => {
                    field.wrong(
                        "the reference names its own object",
                        format!("remove the object's name, so that the reference starts with `{name}/`"),
                    );
                }
                Some((Some(target), _)) => drop(relations.uses.insert(target)),
                Some((None, name)) if relations.provides.contains(&name) => {}
                Some((None, name)) => field.wrong(
                    format!("this object has no resource named `{name}`"),
                    format!("declare it, or name its object too: @depend('OBJECT/{name}/ID')@"),
                ),
            }
        }
    });
}
