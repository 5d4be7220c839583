//! Data in other forms: the functions of InfraKit that read and write it.

use super::builtin::{Answer, Builtin, function};
use crate::error::Failure;
use crate::run::Run;
use crate::value::Value;
use crate::weight::{BUILT_PART, build_cost};
use crate::{hcl, ini, json, query, yaml};

pub(super) const ALL: &[Builtin] = &[
    function(&["jsonDecode", "from_json"], (1, 1), |run, a| decode(run, a.text(0)?, b",:[{", json::read)),
    function(&["jsonEncode", "to_json"], (1, 1), |_, a| Ok(json::write(a.value(0), "", "  ")?.into())),
    function(&["jsonEncodeIndent", "to_json_format"], (3, 3), |_, a| {
        Ok(json::write(a.value(2), a.text(0)?, a.text(1)?)?.into())
    }),
    function(&["yamlDecode"], (1, 1), |run, a| decode(run, a.text(0)?, b",:[{-?\n", yaml::read)),
    function(&["yamlEncode"], (1, 1), |_, a| Ok(yaml::write(a.value(0))?.into())),
    function(&["hclDecode"], (1, 1), |run, a| decode(run, a.text(0)?, b",:[{=\" \t\n", hcl::read)),
    function(&["iniDecode"], (1, 1), |run, a| decode(run, a.text(0)?, b"[=", ini::read)),
    function(&["q"], (2, 2), |run, a| {
        let found = query::search(run, a.text(0)?, a.value(1))?;
        run.handle(build_cost(&found)?)?;
        Ok(found)
    }),
];

/// Parses a text. Each of the `delimiters` can begin a part of the value, and is charged before anything is built.
fn decode(
    run: &mut Run<'_>,
    text: &str,
    delimiters: &[u8],
    read: fn(&str) -> Result<Value, Failure>,
) -> Answer {
    let begins_part = |pair: &&[u8]| delimiters.contains(&pair[1]) && !(pair[1] == b' ' && pair[0] == b' ');
    let paid = text.as_bytes().windows(2).filter(begins_part).count() * BUILT_PART;
    run.handle(paid)?;
    let value = read(text)?;
    // YAML's aliases can make the value larger than its text.
    run.handle(build_cost(&value)?.saturating_sub(paid))?;
    Ok(value)
}
