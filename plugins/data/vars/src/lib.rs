//! Values by their paths, which anybody who reaches the plugin may read and change (`Updatable/0.1.1`). They are kept in memory
//! or in a file, without a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Value, json};
use spi::{Error, Kind, KindOption, NotMade, Plugin, Schema, Scripts, Setup, Updatable};
use template::{Pass, Scope};
use types::document::{self, Yaml};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "vars",
    summary: "stores values by path, for use in scripts and templates",
    options: &[
        KindOption {
            key: "file",
            summary: "JSON file in which the values are stored [default: none; values are lost when the \
                      plugin stops]",
            variable: None,
        },
        KindOption {
            key: "initial",
            summary: "YAML or JSON template with the initial values, as a file, a URL or str://TEXT; \
                      ignored if `file` already exists",
            variable: Some("INFRAKIT_VARS_TEMPLATE"),
        },
    ],
    schema: Schema::of::<()>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup).await.map_err(NotMade::Failed) }),
};

async fn make(setup: &Setup) -> Result<Plugin, String> {
    let file = setup.options.get("file").map(PathBuf::from);
    let kept = file.as_deref().map(read).transpose()?.flatten();
    let tree = match (kept, setup.options.get("initial")) {
        (Some(kept), _) => kept,
        (None, Some(url)) => initial(url).await?,
        (None, None) => json!({}),
    };
    Ok(Plugin::default().with_updatable(Arc::new(Values { tree: Mutex::new(tree), file })))
}

/// What a file has; none if it is not there yet.
fn read(path: &Path) -> Result<Option<Value>, String> {
    let failed = |why: String| format!("{}: {why}", path.display());
    let text = match spi::read_text(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| failed(error.to_string()))?,
    };
    let tree: Value = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    if tree.is_object() {
        Ok(Some(tree))
    } else {
        Err(failed("the file must contain a JSON object".to_owned()))
    }
}

/// What a template says: the map that it is, and every variable that it sets.
async fn initial(url: &str) -> Result<Value, String> {
    let rendered = Scripts::Anywhere.render(url, Scope::default().pass(Pass::Strict)).await;
    let rendered = rendered.map_err(|error| error.message)?;
    let mut tree = json!({});
    if !rendered.text.trim().is_empty() {
        let read =
            document::to_json(url, rendered.text.as_bytes(), Yaml::V1_1).map_err(|why| why.to_string())?;
        tree = serde_json::from_str(&read.json).map_err(|error| format!("{url}: {error}"))?;
    }
    if !tree.is_object() {
        return Err(format!("{url}: the template must render to a map of values"));
    }
    for (name, value) in &rendered.variables {
        spi::put(&mut tree, name, value.to_json()?).map_err(|error| format!("{url}: {error}"))?;
    }
    Ok(tree)
}

struct Values {
    tree: Mutex<Value>,
    /// What is in it is the same.
    file: Option<PathBuf>,
}

fn version(tree: &Value) -> String {
    blake3::hash(tree.to_string().as_bytes()).to_hex().to_string()
}

#[async_trait]
impl Updatable for Values {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn tree(&self, _: &str) -> Result<(Value, Option<String>), Error> {
        let tree = self.tree.lock().clone();
        let version = version(&tree);
        Ok((tree, Some(version)))
    }

    async fn store(&self, _: &str, proposed: &Value, expected: &str) -> Result<bool, Error> {
        let mut tree = self.tree.lock();
        if version(&tree) != expected {
            return Ok(false);
        }
        if let Some(path) = &self.file {
            spi::replace_file(path, &format!("{proposed:#}\n"))
                .map_err(|error| Error::internal(format!("{}: {error}", path.display())))?;
        }
        *tree = proposed.clone();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use spi::{Directory, Running, interface};

    use super::*;

    async fn served(dir: &Path, options: &[(&str, &str)]) -> Result<(Running, spi::Values), NotMade> {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let plugin = KIND.plugin("vars", dir, options.collect::<BTreeMap<_, _>>(), |_| None).await?;
        let running = spi::serve(dir, "vars", plugin).expect("it is served");
        let client = Directory::new(dir).find(&"vars".into()).expect("found").client();
        assert!(client.hello().await.expect("a hello").serves(interface::UPDATABLE, ""));
        Ok((running, client.values(interface::UPDATABLE, "")))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn values_are_changed_by_whoever_saw_the_latest_and_outlive_the_plugin_in_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("values.json").display().to_string();
        let initial = "str://{{ var `zones/east/cidr` `10.20.0.0/16` }}\nsize: 3\nzones: {west: yes}\n";
        let options = [("file", file.as_str()), ("initial", initial)];
        let (running, values) = served(dir.path(), &options).await.expect("a plugin");
        let all = json!({"size": 3, "zones": {"east": {"cidr": "10.20.0.0/16"}, "west": true}});
        assert_eq!(values.get(".").await, Ok(all));
        assert_eq!(values.keys("zones").await, Ok(Some(vec!["east".to_owned(), "west".to_owned()])));
        assert_eq!(values.keys("nosuch").await, Ok(None));

        let first = values.propose(vec![("size".into(), json!(5))]).await.expect("a proposal");
        let late = values.propose(vec![("size".into(), json!(7))]).await.expect("a proposal");
        values.commit(first).await.expect("nothing was changed meanwhile");
        let error = values.commit(late).await.expect_err("something was changed meanwhile");
        assert_eq!(error.message, "cas mismatch");
        running.stop(async {}).await;

        let (running, values) = served(dir.path(), &options).await.expect("a plugin");
        assert_eq!(values.get("size").await, Ok(json!(5)), "the first values are for the first time");
        running.stop(async {}).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_cannot_be_read_is_said_at_the_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let torn = dir.path().join("torn").display().to_string();
        std::fs::write(&torn, "{\"a\":").expect("a file");
        for (option, value, said) in [
            ("file", torn.as_str(), "torn: EOF while parsing"),
            ("initial", "str://[1, 2]", "must render to a map of values"),
            ("initial", "str://a: {{ var `nosuch` }}", "nosuch"),
            ("initial", "/nonexistent/values.yaml", "/nonexistent/values.yaml: No such file"),
        ] {
            let error = served(dir.path(), &[(option, value)]).await.err().expect(value).to_string();
            assert!(error.contains(said), "{value}: {error}");
        }
    }
}
