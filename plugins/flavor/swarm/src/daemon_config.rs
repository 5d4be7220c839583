//! The agent's step for the settings that Docker Engine reloads while its containers keep running.

use std::collections::BTreeMap;

use spi::steps::{Content, Step};
use template::shell_quote;

use crate::install::{CONFIG_FILE, MIRRORS};

const RELOAD: &str = r#"kill -HUP "$(cat /var/run/docker.pid 2>/dev/null || pidof dockerd)""#;

pub(crate) fn step(labels: &BTreeMap<String, String>, mirrors: Vec<String>) -> Step {
    let labels = Vec::from_iter(labels.iter().map(|(key, value)| format!("{key}={value}")));
    let expected =
        Vec::from_iter(labels.iter().chain(&mirrors).map(|it| it.trim_end_matches('/'))).join("\n");
    let check = format!("expected={}\n{}", shell_quote(&expected), include_str!("daemon_config.sh"));
    let lists = BTreeMap::from([("labels".to_owned(), labels), (MIRRORS.to_owned(), mirrors)]);
    let name = "Docker's labels and registry mirrors";
    let mut step = Step::new(name, CONFIG_FILE, Content::JsonLists(lists));
    step.reload = RELOAD.to_owned();
    step.check = check;
    step
}
