//! The files that commands read specs from: on disk, on the standard input, or behind a URL.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use model::draft::{self, Converted, LARGEST_FILE, Yaml};
use spi::Scripts;
use spi::http::{self, Trust};
use template::{Pass, Rendered, Scope};

use crate::input::read_file;
use crate::report::{self, Failure};

/// The variables of a template.
#[derive(Args, Default)]
pub(crate) struct Variables {
    /// Set a template variable, read with `{{ var "NAME" }}` (repeatable)
    #[arg(long = "var", value_name = "NAME=VALUE")]
    vars: Vec<String>,
}

impl Variables {
    /// The text of a file as a template. It may read what this user may.
    pub(crate) async fn render(&self, name: &str, bytes: Vec<u8>, pass: Pass) -> Result<Rendered, Failure> {
        let mut scope = Scope::default().pass(pass);
        for given in &self.vars {
            let (key, value) = given.split_once('=').ok_or_else(|| {
                Failure::usage(format!("--var {given}: expected NAME=VALUE"))
                    .remedy("for example, use --var size=3")
            })?;
            scope = scope.variable(key, template::Value::from_argument(value));
        }
        let invalid = |why: String| Failure::new(why).exit(report::INVALID_FILE);
        let text = draft::decode_text(&bytes).map_err(|why| invalid(format!("{name}: {why}")))?.into_owned();
        Scripts::Anywhere.render_text(name, text, scope).await.map_err(|error| invalid(error.message))
    }
}

/// How files are read.
#[derive(Args, Default)]
pub(crate) struct Reading {
    /// Render the files as templates first (implied by --var); undefined variables are errors
    #[arg(long)]
    template: bool,
    #[command(flatten)]
    variables: Variables,
    /// YAML version to parse the files with
    ///
    /// Values such as `yes` and `010` mean different things in YAML 1.1 (used by Docker's InfraKit) and YAML
    /// 1.2. Without this flag, such a value causes an error. Inside plugin properties it causes only a
    /// warning, and is read as YAML 1.1.
    #[arg(long, value_name = "VERSION", value_parser = ["1.1", "1.2"])]
    yaml: Option<String>,
}

impl Reading {
    pub(crate) fn in_version(yaml: Option<String>) -> Self {
        Self { yaml, ..Self::default() }
    }

    pub(crate) fn version(&self) -> Yaml {
        match self.yaml.as_deref() {
            None => Yaml::Unsaid,
            Some("1.1") => Yaml::V1_1,
            Some(_) => Yaml::V1_2,
        }
    }

    /// The name of a file, for messages, and its bytes; rendered, if it is a template.
    pub(crate) async fn read(&self, path: &Path) -> Result<(String, Vec<u8>), Failure> {
        let (name, bytes) = read(path).await?;
        if !self.template && self.variables.vars.is_empty() {
            return Ok((name, bytes));
        }
        let rendered = self.variables.render(&name, bytes, Pass::Strict).await?;
        Ok((name, rendered.text.into_bytes()))
    }

    /// A document as JSON, for a plugin.
    pub(crate) async fn json(&self, path: &Path) -> Result<String, Failure> {
        let (name, bytes) = self.read(path).await?;
        Ok(told(draft::to_json(&name, &bytes, self.version())?))
    }

    /// The same of a map with these fields; with the name of the file.
    pub(crate) async fn map(&self, path: &Path, known: &[&'static str]) -> Result<(String, String), Failure> {
        let (name, bytes) = self.read(path).await?;
        let json = map_of(&name, &bytes, self.version(), known)?;
        Ok((name, json))
    }
}

/// A map with these fields, as JSON for a plugin.
pub(crate) fn map_of(
    name: &str,
    bytes: &[u8],
    version: Yaml,
    known: &[&'static str],
) -> Result<String, Failure> {
    Ok(told(draft::map_to_json(name, bytes, version, known)?))
}

fn told(converted: Converted) -> String {
    cluster_ops::console::warn_of(&converted.warnings);
    converted.json
}

/// How long a URL may take.
const FETCH: Duration = Duration::from_secs(30);

/// The name of a file, for messages, and its bytes.
pub(crate) async fn read(path: &Path) -> Result<(String, Vec<u8>), Failure> {
    // As Docker's InfraKit has it: the text itself.
    if let Some(text) = path.to_str().and_then(|it| it.strip_prefix("str://")) {
        return Ok(("str://".to_owned(), text.as_bytes().to_vec()));
    }
    let Some(url) = path.to_str().filter(|text| http::is_url(text)) else { return read_file(path) };
    let failed =
        |why: String| Failure::new(format!("cannot read {url}")).cause(why).exit(report::INVALID_FILE);
    let response = http::get(url, Trust::System, LARGEST_FILE, FETCH).await.map_err(failed)?;
    match response.status {
        200 => Ok((url.to_owned(), response.body)),
        status => Err(failed(format!("the server responded with status {status}"))),
    }
}

/// The file, or the JSON and YAML files of a directory by name, without JSON Schemas. Subdirectories with such files are included
/// if `recursive`, and are warned about otherwise. If `prunes`, that is an error: the groups in those files would be destroyed.
pub(crate) fn expanded(path: &Path, recursive: bool, prunes: bool) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let cannot = |why: String| {
        Failure::new(format!("cannot read {}", path.display())).cause(why).exit(report::INVALID_FILE)
    };
    let (mut found, mut visited) = (Vec::new(), BTreeSet::from_iter(path.canonicalize()));
    let mut skipped = None;
    for entry in entries(path).map_err(|error| cannot(error.to_string()))? {
        if !entry.is_dir() {
            found.extend(is_spec(&entry).then_some(entry));
        } else if recursive {
            add_below(entry, &mut visited, &mut found).map_err(cannot)?;
        } else if skipped.is_none() {
            let mut below = Vec::new();
            // A subdirectory that is not read anyway may be unreadable.
            let _ = add_below(entry, &mut visited, &mut below);
            skipped = below.into_iter().next();
        }
    }
    let skipped =
        skipped.map(|it| format!("subdirectories are not read without -R, so {} is skipped", it.display()));
    if let Some(broken) = found.iter().find(|it| !it.exists()).filter(|_| prunes) {
        return Err(cannot(format!(
            "{} is a broken link, so --prune would destroy the groups that the missing file declared",
            broken.display()
        )));
    }
    found.retain(|it| it.is_file());
    if found.is_empty() || prunes && skipped.is_some() {
        return Err(cannot(
            skipped.unwrap_or_else(|| "the directory has no .yaml, .yml or .json spec files".to_owned()),
        ));
    }
    skipped.iter().for_each(|it| report::warn(it));
    Ok(found)
}

/// The entries of a directory by name. Hidden ones belong to editors and version control.
fn entries(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let all = std::fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    let shown = all.into_iter().filter(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
    Ok(shown.map(|it| it.path()).collect::<BTreeSet<_>>().into_iter().collect())
}

fn is_spec(path: &Path) -> bool {
    let has_suffix = path.extension().is_some_and(|it| it == "json" || it == "yaml" || it == "yml");
    has_suffix
        && !(path.is_file()
            && spi::read_limited(path, LARGEST_FILE).is_ok_and(|it| draft::is_json_schema(&it)))
}

/// Adds the spec files at any depth of a directory. `visited` keeps symbolic links from leading in a circle.
fn add_below(dir: PathBuf, visited: &mut BTreeSet<PathBuf>, found: &mut Vec<PathBuf>) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{}: {error}", dir.display());
    if !visited.insert(dir.canonicalize().map_err(failed)?) {
        return Ok(());
    }
    for entry in entries(&dir).map_err(failed)? {
        if entry.is_dir() {
            add_below(entry, visited, found)?;
        } else if is_spec(&entry) {
            found.push(entry);
        }
    }
    Ok(())
}

#[cfg(all(test, feature = "providers"))]
mod respelling;

#[cfg(test)]
mod tests {
    use model::Allocation;

    use super::*;

    #[tokio::test]
    async fn the_groups_of_the_swarm_demo_are_a_template_of_valid_specs() {
        let file = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/swarm/cluster.yaml"));
        let vars = ["network=10.9.8", "workers=7", "socket=/run/docker.sock"].map(str::to_owned).into();
        let reading = Reading { template: false, variables: Variables { vars }, yaml: None };
        let (name, text) = reading.read(file).await.unwrap_or_else(|failure| panic!("{}", failure.what));
        let draft = draft::read(&name, &text, reading.version()).expect("they are valid");
        let [managers, workers] = &draft.specs[..] else { panic!("two groups") };
        assert!(managers.template.makes_managers() && !workers.template.makes_managers());
        assert_eq!(workers.allocation, Allocation::Size(7));
        let unset = Reading { variables: Variables { vars: Vec::new() }, template: true, yaml: None };
        let failure = unset.read(file).await.expect_err("a variable is missing");
        assert!(failure.what.contains("network"), "{}", failure.what);
    }
}
