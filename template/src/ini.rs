//! INI files, such as those with the credentials of clouds.

use std::collections::BTreeMap;

use crate::error::Failure;
use crate::value::Value;

/// The sections by name, each with its texts by name. What stands before the first section has the name ``.
pub(crate) fn read(text: &str) -> Result<Value, Failure> {
    let mut sections: BTreeMap<&str, BTreeMap<String, Value>> = BTreeMap::new();
    // The section that is being read, with its values.
    let mut open: Option<(&str, BTreeMap<String, Value>)> = None;
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            sections.extend(open.take());
            open = Some((name.trim(), sections.remove(name.trim()).unwrap_or_default()));
            continue;
        }
        let Some((name, value)) = line.split_once('=') else {
            return Err(format!("line {} is neither `[section]` nor `name = value`", index + 1).into());
        };
        let value = value.trim();
        let bare = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
        let (_, values) = open.get_or_insert_default();
        values.insert(name.trim().to_owned(), bare.unwrap_or(value).into());
    }
    sections.extend(open);
    Ok(Value::map(sections.into_iter().map(|(name, values)| (name, Value::from(values)))))
}
