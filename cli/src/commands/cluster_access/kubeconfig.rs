//! A cluster's entries in the user's kubeconfig. They are recognized by their credential command, so no other entry is ever changed.

use std::fs::File;
use std::path::{Path, PathBuf};

use model::draft::{self, Yaml};
use serde_json::{Value, json};

use super::home;
use crate::report::{self, Failure};

pub(crate) const EXEC_API: &str = "client.authentication.k8s.io/v1";
const LISTS: [&str; 3] = ["clusters", "users", "contexts"];

/// The files that kubectl merges. There is at least one.
pub(crate) struct Kubeconfigs {
    files: Vec<(PathBuf, Value)>,
    /// The credential command of this cluster.
    exec: Value,
    _lock: Option<File>,
}

fn entries<'a>(config: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    config[list].as_array().into_iter().flatten()
}

fn retain(config: &mut Value, list: &str, stays: impl Fn(&Value) -> bool, new: Option<Value>) {
    config[list] = entries(config, list).filter(|it| stays(it)).cloned().chain(new).collect();
}

fn read(path: &Path) -> Result<Value, Failure> {
    let documents =
        draft::all_to_json(&path.display().to_string(), home::read(path)?.as_bytes(), Yaml::V1_1)?;
    match documents.first().and_then(|it| serde_json::from_str(it).ok()) {
        None | Some(Value::Null) if documents.iter().all(|it| it == "null") => {
            Ok(json!({"apiVersion": "v1", "kind": "Config"}))
        }
        Some(config @ Value::Object(_))
            if documents.len() == 1
                && LISTS.iter().all(|it| config[it].is_null() || config[it].is_array()) =>
        {
            Ok(config)
        }
        _ => Err(Failure::new(format!("{} is not a kubeconfig", path.display()))
            .remedy("repair it, or name another file in KUBECONFIG")
            .exit(report::INVALID_FILE)),
    }
}

impl Kubeconfigs {
    pub(crate) fn open(cluster: &str) -> Result<Self, Failure> {
        let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let mut paths =
            Vec::from_iter(std::env::split_paths(&listed).filter_map(|it| std::path::absolute(it).ok()));
        // Replacing a device, such as /dev/null, would damage the system.
        paths.retain(|it| it.is_file() || !it.exists());
        if paths.is_empty() {
            paths.push(home::in_home(".kube/config")?);
        }
        Self::of(paths, cluster)
    }

    pub(crate) fn of(paths: Vec<PathBuf>, cluster: &str) -> Result<Self, Failure> {
        // The file's own directory may not exist yet.
        let lock = std::env::home_dir().and_then(|it| File::open(it).ok()).filter(|it| it.lock().is_ok());
        // kubectl's lock is a file that a crash leaves behind, so it is awaited only briefly, and not taken.
        let is_locked = || paths.iter().any(|it| Path::new(&format!("{}.lock", it.display())).exists());
        (0..20)
            .take_while(|_| is_locked())
            .for_each(|_| std::thread::sleep(std::time::Duration::from_millis(100)));
        let files =
            paths.into_iter().map(|path| read(&path).map(|it| (path, it))).collect::<Result<_, _>>()?;
        let exec = json!({
            "apiVersion": EXEC_API,
            "command": home::own_program().to_string_lossy(),
            "args": ["cluster", "refresh", cluster],
            "env": [{"name": "XDG_CONFIG_HOME", "value": home::config_home(cluster)?.to_string_lossy()}],
            "interactiveMode": "Never",
        });
        Ok(Self { files, exec, _lock: lock })
    }

    /// The file and the name of this cluster's entries.
    fn own(&self) -> Option<(usize, String)> {
        let is_own =
            |it: &&Value| ["args", "env"].iter().all(|key| it["user"]["exec"][key] == self.exec[key]);
        let name = |config| Some(entries(config, "users").find(is_own)?["name"].as_str()?.to_owned());
        self.files.iter().enumerate().find_map(|(at, (_, config))| Some((at, name(config)?)))
    }

    /// The file that has, or gets, the entries.
    pub(crate) fn path(&self) -> PathBuf {
        self.files[self.own().map_or(0, |it| it.0)].0.clone()
    }

    pub(crate) fn has_entry(&self) -> bool {
        self.own().is_some()
    }

    /// Adds or updates the entries. Returns the context's name, unless it is the current one.
    pub(crate) fn save(
        mut self,
        cluster: &str,
        server: &str,
        authority: &Value,
    ) -> Result<Option<String>, Failure> {
        let configs = || self.files.iter().map(|(_, it)| it);
        let is_free = |name: &str| {
            configs()
                .all(|config| LISTS.iter().flat_map(|it| entries(config, it)).all(|it| it["name"] != name))
        };
        let (at, name) = self.own().unwrap_or_else(|| (0, home::first_name(cluster, is_free)));
        let current = configs()
            .find_map(|it| it["current-context"].as_str().filter(|it| !it.is_empty()))
            .map(str::to_owned);
        let (path, config) = &mut self.files[at];
        let before = config.clone();
        let mut put = |list: &str, key: &str, fields: Value| {
            match config[list].as_array_mut().into_iter().flatten().find(|it| it["name"] == name.as_str()) {
                // The user may have added fields, such as `proxy-url`.
                Some(old) => json_patch::merge(&mut old[key], &fields),
                None => retain(config, list, |_| true, Some(json!({"name": name, key: fields}))),
            }
        };
        // Every API server's certificate has this name, but not its public address.
        let fields = json!({"server": format!("https://{server}"), "tls-server-name": "kubernetes", "certificate-authority-data": authority});
        put("clusters", "cluster", fields);
        put("users", "user", json!({"exec": self.exec}));
        // The user may have renamed the context.
        let renamed = entries(&before, "contexts").find(|it| it["context"]["user"] == name.as_str());
        if renamed.is_none() && entries(&before, "contexts").all(|it| it["name"] != name.as_str()) {
            put("contexts", "context", json!({"cluster": name, "user": name}));
            if current.is_none() {
                config["current-context"] = json!(name);
            }
        }
        if *config != before {
            home::replace(path, &api::yaml::write(config))?;
        }
        let context = renamed.and_then(|it| it["name"].as_str()).unwrap_or(&name);
        Ok((current.as_deref().or(config["current-context"].as_str()) != Some(context))
            .then(|| context.to_owned()))
    }

    pub(crate) fn remove(mut self) -> Result<(), Failure> {
        let Some((at, name)) = self.own() else { return Ok(()) };
        let (path, config) = &mut self.files[at];
        let is_own = |it: &Value| it["context"]["cluster"] == name.as_str();
        if entries(config, "contexts").any(|it| is_own(it) && it["name"] == config["current-context"]) {
            config["current-context"] = json!("");
        }
        retain(config, "contexts", |it| !is_own(it), None);
        for list in ["clusters", "users"] {
            retain(config, list, |it| it["name"] != name.as_str(), None);
        }
        home::replace(path, &api::yaml::write(config))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_others_survive_a_login_an_update_and_a_removal() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second, target] = ["first", "second", "target"].map(|it| directory.path().join(it));
        let others = "current-context: prod\nclusters: [{name: prod, cluster: {server: 'https://a'}}]\n\
            users: [{name: 'yes', user: {token: '007'}}]\ncontexts: [{name: prod, context: {cluster: prod, user: 'yes'}}]\n";
        std::fs::write(&target, others).unwrap();
        std::os::unix::fs::symlink(&target, &first).unwrap();
        std::fs::write(&second, "users: [{name: prod-2}]").unwrap();
        let (before, open) =
            (read(&first).unwrap(), || Kubeconfigs::of(vec![first.clone(), second.clone()], "prod").unwrap());
        for server in ["b:1", "c:1"] {
            assert_eq!(open().save("prod", server, &json!("CA")).unwrap().as_deref(), Some("prod-3"));
            assert_eq!(
                read(&target).unwrap()["clusters"][1]["cluster"]["server"],
                format!("https://{server}")
            );
        }
        open().remove().unwrap();
        assert_eq!(read(&target).unwrap(), before);
    }

    #[test]
    fn the_first_entry_becomes_current_and_a_damaged_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/config");
        let open = || Kubeconfigs::of(vec![path.clone()], "prod");
        assert_eq!(open().unwrap().save("prod", "a:1", &json!("CA")).unwrap(), None);
        for damaged in ["users: {a: b}", "a: [", "a: 1\n---\nb: 2", "text"] {
            std::fs::write(&path, damaged).unwrap();
            assert!(open().is_err(), "{damaged}");
        }
    }
}
