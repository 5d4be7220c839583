//! `metadata` in templates: the values of the plugins of this machine, by `PLUGIN/PATH`.

use std::time::Duration;

use template::{Value, Wish};
use tokio::time::{Instant, sleep};

use crate::directory::Directory;
use crate::error::{Class, Error};
use crate::interface::metadata::Values;
use crate::interface::{METADATA, UPDATABLE};

/// A template that asks for a shorter polling interval would keep the plugin busy.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Reads a value, waits for it, or changes it. Nothing if there is no such plugin, or no such value.
pub(super) async fn ask(directory: &Directory, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String> {
    let failed = |error: Error| format!("metadata `{path}`: {error}");
    match wish {
        Wish::Read => read(directory, path).await.map_err(failed),
        Wish::Write(value) => {
            write(directory, path, value.to_json()?).await.map_err(failed)?;
            Ok(None)
        }
        Wish::Await { every, timeout } => {
            let until = Instant::now() + timeout;
            loop {
                let found = read(directory, path).await.map_err(failed)?;
                let left = until.saturating_duration_since(Instant::now());
                if found.is_some() || left.is_zero() {
                    return Ok(found);
                }
                sleep(every.max(MIN_POLL_INTERVAL).min(left)).await;
            }
        }
    }
}

/// Where a value is.
enum Place {
    Nowhere,
    /// The plugin itself, which is there.
    Plugin,
    Within(Box<Values>, String),
}

async fn find(directory: &Directory, path: &str) -> Result<Place, Error> {
    let (plugin, rest) = path.split_once('/').unwrap_or((path, ""));
    let Ok(found) = directory.find(&plugin.into()) else { return Ok(Place::Nowhere) };
    let client = found.client();
    let hello = match client.hello().await {
        // A socket that a dead process left.
        Err(error) if error.class == Class::Unavailable => return Ok(Place::Nowhere),
        hello => hello?,
    };
    if rest.is_empty() {
        return Ok(Place::Plugin);
    }
    // A tree of that name counts before a value of the plugin itself.
    let (object, inner) = rest.split_once('/').unwrap_or((rest, ""));
    let places = [(object, inner), ("", rest)];
    let all = places.into_iter().flat_map(|place| [UPDATABLE, METADATA].map(|interface| (interface, place)));
    let place = all.into_iter().find(|(interface, (object, _))| hello.serves(interface, object));
    Ok(place.map_or(Place::Nowhere, |(interface, (object, inner))| {
        Place::Within(Box::new(client.values(interface, object)), inner.to_owned())
    }))
}

async fn read(directory: &Directory, path: &str) -> Result<Option<Value>, Error> {
    Ok(match find(directory, path).await? {
        Place::Nowhere => None,
        Place::Plugin => Some(Value::Bool(true)),
        Place::Within(values, inner) => {
            Some(values.get(&inner).await?).filter(|it| !it.is_null()).map(Value::from)
        }
    })
}

async fn write(directory: &Directory, path: &str, value: serde_json::Value) -> Result<(), Error> {
    let Place::Within(values, inner) = find(directory, path).await? else {
        return Err(Error::not_found(
            "cannot write the value: the path must be PLUGIN/KEY, where PLUGIN is a running metadata plugin",
        ));
    };
    values.commit(values.propose(vec![(inner, value)]).await?).await
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use async_trait::async_trait;
    use serde_json::json;

    use super::*;
    use crate::{Plugin, Updatable, serve};

    /// A tree of its own under `vars`, and one of the plugin itself.
    struct Trees([Mutex<serde_json::Value>; 2]);

    #[async_trait]
    impl Updatable for Trees {
        fn names(&self) -> Vec<String> {
            [".", "vars"].map(str::to_owned).into()
        }

        async fn tree(&self, name: &str) -> Result<(serde_json::Value, Option<String>), Error> {
            let tree = self.0[usize::from(name == "vars")].lock().expect("a lock").clone();
            Ok((tree, Some("1".to_owned())))
        }

        async fn store(&self, name: &str, proposed: &serde_json::Value, _: &str) -> Result<bool, Error> {
            *self.0[usize::from(name == "vars")].lock().expect("a lock") = proposed.clone();
            Ok(true)
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_path_leads_through_the_plugin_to_a_value() {
        let dir = tempfile::tempdir().expect("a directory");
        let trees = Trees([json!({"a": {"b": "own"}}), json!({"a": 1})].map(Mutex::new));
        let running = serve(dir.path(), "group", Plugin::default().with_updatable(Arc::new(trees)));
        let running = running.expect("it is served");
        let directory = Directory::new(dir.path());
        let ask = async |path: &str, wish: Wish<'_>| ask(&directory, path, wish).await;
        let text = |text: &str| Ok(Some(Value::from(text)));
        assert_eq!(ask("group/vars/a", Wish::Read).await, Ok(Some(Value::Float(1.0))));
        assert_eq!(ask("group/a/b", Wish::Read).await, text("own"));
        assert_eq!(ask("group", Wish::Read).await, Ok(Some(Value::Bool(true))), "it is there");
        for nothing in ["group/nosuch", "nosuch/a", "nosuch"] {
            assert_eq!(ask(nothing, Wish::Read).await, Ok(None), "{nothing}");
        }
        assert_eq!(ask("group/vars/c/d", Wish::Write(&"new".into())).await, Ok(None));
        let (every, timeout) = (Duration::from_millis(1), Duration::from_secs(10));
        assert_eq!(ask("group/vars/c/d", Wish::Await { every, timeout }).await, text("new"));
        let timeout = Duration::from_millis(5);
        assert_eq!(ask("group/vars/e", Wish::Await { every, timeout }).await, Ok(None));
        let error = ask("nosuch/a", Wish::Write(&"new".into())).await.expect_err("nobody keeps it");
        assert!(error.contains("`nosuch/a`"), "{error}");
        running.stop(async {}).await;
    }
}
