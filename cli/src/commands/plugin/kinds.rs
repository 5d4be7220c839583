//! `infrakit plugin kinds`.

use serde_json::{Value, json};

use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

pub(super) fn run(name: Option<&str>, global: &Global) -> Result<(), Failure> {
    let Some(name) = name else {
        return print(
            "PluginKindList",
            builtin::KINDS.iter().map(|it| [it.name, it.summary]).collect(),
            global,
        );
    };
    let kind = builtin::kind(name).ok_or_else(|| {
        Failure::new(format!("`{name}` is not a built-in plugin"))
            .remedy("run `infrakit plugin kinds` to list them")
            .exit(report::NOT_FOUND)
    })?;
    print("PluginOptionList", kind.options.iter().map(|it| [it.key, it.summary]).collect(), global)
}

fn print(list: &str, rows: Vec<[&str; 2]>, global: &Global) -> Result<(), Failure> {
    let items = Value::from_iter(
        rows.iter().map(|[name, description]| json!({"name": name, "description": description})),
    );
    if output::object(global.output, list, json!({ "items": items }))? {
        return Ok(());
    }
    output::table(global.output, &["NAME", "DESCRIPTION"], rows.iter().map(|it| it.map(str::to_owned).into()))
}
