//! Files as Docker's InfraKit read them: always as templates, and YAML by version 1.1.

use std::path::{Path, PathBuf};

use clap::Args;
use cluster_ops::console;
use model::draft::{self, Yaml};
use model::{Opaque, Revision};
use serde_json::Value;
use template::Pass;

use crate::files::{self, Variables};
use crate::report::{self, Failure};

/// A file that a verb takes.
#[derive(Args)]
pub(super) struct Input {
    /// The input in JSON or YAML, rendered as a template: a file, a URL, or `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    variables: Variables,
    /// Render unset variables as `<no value>` instead of leaving them for a later rendering pass
    #[arg(long = "final", short = 'f')]
    is_final: bool,
}

/// What a file declares.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Declared {
    pub(super) name: String,
    /// `kind`, `metadata` and `properties`, at least.
    pub(super) spec: Value,
}

impl Declared {
    pub(super) fn whole(&self) -> Opaque {
        Opaque::from_json(self.spec.to_string())
    }

    pub(super) fn properties(&self) -> Opaque {
        Opaque::from_json(self.spec["properties"].to_string())
    }
}

impl Input {
    async fn read(&self) -> Result<(String, Vec<u8>), Failure> {
        read(&self.file, &self.variables, if self.is_final { Pass::Final } else { Pass::Early }).await
    }

    pub(super) async fn json(&self) -> Result<Opaque, Failure> {
        converted(self.read().await?)
    }

    /// A map with these fields, and the name of the file.
    pub(super) async fn map(&self, known: &[&'static str]) -> Result<(String, String), Failure> {
        let (name, bytes) = self.read().await?;
        let converted = draft::map_to_json(&name, &bytes, Yaml::V1_1, known)?;
        console::warn_of(&converted.warnings);
        Ok((name, converted.json))
    }

    /// Groups in any of the three forms that they have, or one spec of another kind.
    pub(super) async fn specs(&self) -> Result<Vec<Declared>, Failure> {
        let (name, bytes) = self.read().await?;
        declared(&name, &bytes)
    }
}

/// A document for a plugin.
pub(super) async fn json(file: &Path, variables: &Variables) -> Result<Opaque, Failure> {
    converted(read(file, variables, Pass::Early).await?)
}

fn converted((name, bytes): (String, Vec<u8>)) -> Result<Opaque, Failure> {
    let converted = draft::to_json(&name, &bytes, Yaml::V1_1)?;
    console::warn_of(&converted.warnings);
    Ok(Opaque::from_json(converted.json))
}

async fn read(file: &Path, variables: &Variables, pass: Pass) -> Result<(String, Vec<u8>), Failure> {
    let (name, bytes) = files::read(file).await?;
    let rendered = variables.render(&name, bytes, pass).await?;
    rendered.said.iter().for_each(|said| report::note(said));
    Ok((name, rendered.text.into_bytes()))
}

fn declared(file: &str, bytes: &[u8]) -> Result<Vec<Declared>, Failure> {
    let named = |spec: Value| {
        let name = spec["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        Declared { name, spec }
    };
    let whole = draft::to_json(file, bytes, Yaml::V1_1).ok();
    let whole: Option<Value> = whole.and_then(|it| serde_json::from_str(&it.json).ok());
    if let Some(other) =
        whole.filter(|it| it["kind"].as_str().is_some_and(|kind| !kind.eq_ignore_ascii_case("group")))
    {
        return Ok(vec![named(other)]);
    }
    let draft = draft::read(file, bytes, Yaml::V1_1)?;
    console::warn_of(&draft.warnings);
    if !draft.takeovers.is_empty() {
        return Err(Failure::usage(format!(
            "{file} declares a rename or an import, which this command cannot apply"
        ))
        .remedy("use `infrakit apply`"));
    }
    let groups = draft.specs.iter().map(|spec| api::written_spec(api::spec(spec, Revision(0))));
    let objects = draft.objects.iter().map(|spec| api::object_document(&api::object_spec(spec)));
    // Groups may use resources, and the other objects may use groups.
    let (resources, others): (Vec<_>, Vec<_>) = objects.partition(|it| it["kind"] == "resource");
    Ok(resources.into_iter().chain(groups).chain(others).map(named).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_read_in_three_forms_and_other_kinds_as_they_are() {
        let properties = r#"{"Allocation": {"Size": 2}, "Instance": {"Plugin": "simulator", "Properties": {}},
            "Flavor": {"Plugin": "vanilla", "Properties": {}}}"#;
        for file in [
            format!(r#"{{"kind": "group", "metadata": {{"name": "web"}}, "properties": {properties}}}"#),
            format!(r#"{{"ID": "web", "Properties": {properties}}}"#),
            format!(r#"[{{"Plugin": "group", "Properties": {{"ID": "web", "Properties": {properties}}}}}]"#),
        ] {
            let found = declared("f", file.as_bytes()).unwrap_or_else(|failure| panic!("{}", failure.what));
            assert_eq!((found.len(), found[0].name.as_str()), (1, "web"), "{file}");
            assert_eq!(found[0].spec["properties"]["Allocation"]["Size"], 2);
            assert!(found[0].properties().as_json().contains("vanilla"));
        }
        let pool = "kind: pool\nmetadata: {name: p1}\nproperties: {anything: yes}\n";
        let found = declared("f", pool.as_bytes()).expect("another kind");
        assert_eq!((found[0].name.as_str(), &found[0].spec["properties"]["anything"]), ("p1", &true.into()));
        assert_eq!(declared("f", b"kind: group\n").expect_err("incomplete").exit, report::INVALID_FILE);
    }
}
