//! Templates as Docker's InfraKit rendered them (`infrakit template`).

use serde_json::Value as Json;
use template::{Host, Nowhere, Pass, Scope, Template, Value, Wish, Zone};

/// The machine where they were rendered.
struct Machine;

impl Host for Machine {
    fn fetch(&self, url: &str, headers: &[(String, String)]) -> Result<String, String> {
        Nowhere.fetch(url, headers)
    }

    fn now(&self) -> std::time::Duration {
        Nowhere.now()
    }

    fn zone(&self, name: &str, at: i64) -> Option<Zone> {
        Nowhere.zone(name, at)
    }

    fn env(&self, name: &str) -> Option<String> {
        (name == "USER").then(|| "tester".to_owned())
    }

    fn random(&self, buffer: &mut [u8]) {
        Nowhere.random(buffer);
    }

    fn metadata(&self, _: &str, _: Wish<'_>) -> Result<Option<Value>, String> {
        Ok(None)
    }

    fn variable(&self, _: &str) -> Option<Value> {
        None
    }
}

fn rendered(line: &Json) -> Result<String, String> {
    let mut scope = Scope::default();
    let flags: Vec<&str> = line["flags"].as_array().unwrap().iter().filter_map(Json::as_str).collect();
    for (at, flag) in flags.iter().enumerate() {
        match *flag {
            "-f" => scope = scope.pass(Pass::Final),
            "--var" => {
                let (name, value) = flags[at + 1].split_once('=').unwrap();
                scope = scope.variable(name, Value::from_argument(value));
            }
            _ => {}
        }
    }
    let text = line["template"].as_str().unwrap();
    let template = Template::parse("str://", text, &scope.names()).map_err(|error| error.to_string())?;
    template.render(&scope, &Machine).map(|rendered| rendered.text).map_err(|error| error.to_string())
}

#[test]
fn every_template_renders_as_in_infrakit() {
    for line in include_str!("../infrakit.jsonl").lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        let found = rendered(&line);
        match line["stdout"].as_str() {
            Some(output) => assert_eq!(found.as_deref(), Ok(output), "{line}"),
            None => assert!(found.is_err(), "{line}: {found:?}"),
        }
    }
}
