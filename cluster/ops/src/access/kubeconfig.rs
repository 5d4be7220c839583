//! A cluster's entries in the user's kubeconfig. They are recognized by their credential command, so no other entry is ever changed.

use std::fs::File;
use std::path::{Path, PathBuf};

use model::draft::{self, Yaml};
use serde_json::{Value, json};

use super::{home, yaml_edit};
use crate::exit;
use crate::failure::Failure;

pub(crate) const EXEC_API: &str = "client.authentication.k8s.io/v1";
const LISTS: [&str; 3] = ["clusters", "users", "contexts"];

/// The files that kubectl merges. There is at least one.
pub struct Kubeconfigs {
    files: Vec<Kubeconfig>,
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

struct Kubeconfig {
    path: PathBuf,
    text: String,
    /// What kubectl reads in the text.
    config: Value,
}

/// Like kubectl, this reads only the first document, and the last value of a repeated key. None if there is no document.
fn parse(path: &Path, text: &str) -> Result<Option<Value>, Failure> {
    let documents = draft::all_to_json(&path.display().to_string(), text.as_bytes(), Yaml::V1_1)?;
    let is_kubeconfig =
        |it: &Value| it.is_object() && LISTS.iter().all(|list| it[list].is_null() || it[list].is_array());
    match documents.iter().find(|it| *it != "null").map(|it| serde_json::from_str(it)) {
        None => Ok(None),
        Some(Ok(config)) if is_kubeconfig(&config) => Ok(Some(config)),
        Some(_) => Err(Failure::new(format!("{} is not a kubeconfig", path.display()))
            .remedy("repair it, or name another file in KUBECONFIG")
            .exit(exit::INVALID_FILE)),
    }
}

impl Kubeconfig {
    fn read(path: PathBuf) -> Result<Self, Failure> {
        let text = home::read(&path).map_err(|failure| match failure.remedy.is_empty() {
            true => {
                failure.remedy("make it a file that you can read and write, or name another in KUBECONFIG")
            }
            false => failure,
        })?;
        if let Some(config) = parse(&path, &text)? {
            return Ok(Self { path, text, config });
        }
        let comments = text.lines().filter(|it| it.trim_start().starts_with('#')).flat_map(|it| [it, "\n"]);
        let config = json!({"apiVersion": "v1", "kind": "Config"});
        let text = String::from_iter(comments) + &api::yaml::write(&config);
        Ok(Self { path, text, config })
    }

    /// The text in which kubectl reads `config`.
    fn text_with(&self, config: &Value) -> Result<String, Failure> {
        yaml_edit::edited(&self.text, config, |it| parse(&self.path, it).ok()?).ok_or_else(|| {
            Failure::new(format!("cannot edit {} without changing its other entries", self.path.display()))
                .cause("it has an unusual YAML form, such as a list that is an alias, or an empty first document")
                .remedy("write it anew from `kubectl config view --raw`, or name another file first in KUBECONFIG")
                .exit(exit::INVALID_FILE)
        })
    }

    fn write(&self, config: &Value) -> Result<(), Failure> {
        if *config == self.config { Ok(()) } else { home::replace(&self.path, &self.text_with(config)?) }
    }
}

/// The configuration with a cluster's entries.
struct Addition {
    config: Value,
    /// The context's name, unless it is the current one.
    context: Option<String>,
}

impl Kubeconfigs {
    pub fn open(cluster: &str) -> Result<Self, Failure> {
        let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let mut paths =
            Vec::from_iter(std::env::split_paths(&listed).filter_map(|it| std::path::absolute(it).ok()));
        // Replacing a device, such as /dev/null, would damage the system.
        paths.retain(|it| it.is_file() || it.is_dir() || !it.exists());
        if paths.is_empty() {
            paths.push(home::in_home(".kube/config")?);
        }
        Self::of(paths, cluster)
    }

    pub fn of(paths: Vec<PathBuf>, cluster: &str) -> Result<Self, Failure> {
        // The file's own directory may not exist yet.
        let lock = std::env::home_dir().and_then(|it| File::open(it).ok()).filter(|it| it.lock().is_ok());
        // kubectl's lock is a file that a crash leaves behind, so it is awaited only briefly, and not taken.
        let is_locked = || paths.iter().any(|it| Path::new(&format!("{}.lock", it.display())).exists());
        (0..20)
            .take_while(|_| is_locked())
            .for_each(|_| std::thread::sleep(std::time::Duration::from_millis(100)));
        let files = paths.into_iter().map(Kubeconfig::read).collect::<Result<_, _>>()?;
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
    fn own(&self) -> Option<(&Kubeconfig, String)> {
        let is_own = |it: &&Value| self.is_own_user(it);
        let name = |config| Some(entries(config, "users").find(is_own)?["name"].as_str()?.to_owned());
        self.files.iter().find_map(|file| Some((file, name(&file.config)?)))
    }

    /// The file that has the entries, or else the first that can be written.
    fn target(&self) -> &Kubeconfig {
        let writable = || self.files.iter().find(|it| home::check_writable(&it.path).is_ok());
        self.own().map(|it| it.0).or_else(writable).unwrap_or(&self.files[0])
    }

    /// The file that has, or gets, the entries.
    pub fn path(&self) -> PathBuf {
        self.target().path.clone()
    }

    pub(crate) fn has_entry(&self) -> bool {
        self.own().is_some()
    }

    /// Fails if [`Self::save`] could not add the entries. It writes nothing.
    pub fn check(&self, cluster: &str) -> Result<(), Failure> {
        let file = self.target();
        home::check_writable(&file.path).map_err(|error| {
            Failure::new(format!("cannot write the kubeconfig {}", file.path.display()))
                .cause(error.to_string())
                .remedy("make it writable, or add a writable file to KUBECONFIG; nothing was changed")
        })?;
        file.text_with(&self.addition(cluster, "192.0.2.1:6443", &json!("CA")).config).map(drop)
    }

    /// Adds or updates the entries. Returns the context's name, unless it is the current one.
    pub fn save(self, cluster: &str, server: &str, authority: &Value) -> Result<Option<String>, Failure> {
        let Addition { config, context } = self.addition(cluster, server, authority);
        self.target().write(&config).map(|()| context)
    }

    /// Like [`Self::save`], but the entries get the credential `user`, and are no longer the cluster's own.
    pub(crate) fn detach(
        self,
        cluster: &str,
        server: &str,
        authority: &Value,
        user: &Value,
    ) -> Result<Option<String>, Failure> {
        let Addition { mut config, context } = self.addition(cluster, server, authority);
        let name = entries(&config, "users").find(|it| self.is_own_user(it)).map(|it| it["name"].clone());
        // An edit removes whole entries, but no keys.
        retain(&mut config, "users", |it| !self.is_own_user(it), None);
        let file = self.target();
        let between =
            Kubeconfig { path: file.path.clone(), text: file.text_with(&config)?, config: config.clone() };
        retain(&mut config, "users", |_| true, Some(json!({"name": name, "user": user})));
        between.write(&config).map(|()| context)
    }

    fn is_own_user(&self, entry: &Value) -> bool {
        ["args", "env"].iter().all(|key| entry["user"]["exec"][key] == self.exec[key])
    }

    fn addition(&self, cluster: &str, server: &str, authority: &Value) -> Addition {
        let configs = || self.files.iter().map(|it| &it.config);
        let is_free = |name: &str| {
            configs()
                .all(|config| LISTS.iter().flat_map(|it| entries(config, it)).all(|it| it["name"] != name))
        };
        let name = self.own().map_or_else(|| home::first_name(cluster, is_free), |it| it.1);
        let current =
            configs().find_map(|config| config["current-context"].as_str().filter(|name| !name.is_empty()));
        let before = &self.target().config;
        let mut config = before.clone();
        let mut put = |list: &str, key: &str, fields: Value| {
            match config[list].as_array_mut().into_iter().flatten().find(|it| it["name"] == name.as_str()) {
                // The user may have added fields, such as `proxy-url`.
                Some(old) => json_patch::merge(&mut old[key], &fields),
                None => retain(&mut config, list, |_| true, Some(json!({"name": name, key: fields}))),
            }
        };
        // Every API server's certificate has this name, but not its public address.
        let fields = json!({"server": format!("https://{server}"), "tls-server-name": "kubernetes", "certificate-authority-data": authority});
        put("clusters", "cluster", fields);
        put("users", "user", json!({"exec": self.exec}));
        // The user may have renamed the context.
        let renamed = entries(before, "contexts").find(|it| it["context"]["user"] == name.as_str());
        if renamed.is_none() && entries(before, "contexts").all(|it| it["name"] != name.as_str()) {
            put("contexts", "context", json!({"cluster": name, "user": name}));
            if current.is_none() {
                config["current-context"] = json!(name);
            }
        }
        let context = renamed.and_then(|it| it["name"].as_str()).unwrap_or(&name);
        let is_current = current.or(config["current-context"].as_str()) == Some(context);
        Addition { context: (!is_current).then(|| context.to_owned()), config }
    }

    pub fn remove(self) -> Result<(), Failure> {
        let Some((file, name)) = self.own() else { return Ok(()) };
        let mut config = file.config.clone();
        let is_own = |it: &Value| it["context"]["cluster"] == name.as_str();
        if entries(&config, "contexts").any(|it| is_own(it) && it["name"] == config["current-context"]) {
            config["current-context"] = json!("");
        }
        retain(&mut config, "contexts", |it| !is_own(it), None);
        for list in ["clusters", "users"] {
            retain(&mut config, list, |it| it["name"] != name.as_str(), None);
        }
        file.write(&config)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;

    const BLOCK: &str = "\
# Zoë's clusters
apiVersion: v1
clusters:
- cluster: &shared
    server: \"https://a\" # the 'office'
    extensions: [{name: x, extension: {mode: 0644}}]
  name: 'a'   # né
# retired: b
contexts:
  -
    name: a
    context: {cluster: a, user: a}  # usual
current-context: a
kind: Config
users:
- name: a
  user:
    token: |
      # secret

unknown: *shared
";

    fn read(path: &Path) -> Result<Value, Failure> {
        Kubeconfig::read(path.to_owned()).map(|it| it.config)
    }

    /// Logs in, changes the address and logs out. Returns the file after the change and at the end.
    fn round_trip(original: impl AsRef<[u8]>) -> [String; 2] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config");
        std::fs::write(&path, original).unwrap();
        let open = || Kubeconfigs::of(vec![path.clone()], "prod").unwrap();
        open().check("prod").unwrap();
        for server in ["b:1", "c:1"] {
            open().save("prod", server, &json!("CA")).unwrap();
            let config = read(&path).unwrap();
            assert_eq!(
                entries(&config, "clusters").last().unwrap()["cluster"]["server"],
                format!("https://{server}")
            );
        }
        let with_entries = home::read(&path).unwrap();
        open().remove().unwrap();
        assert!(!open().has_entry());
        [with_entries, home::read(&path).unwrap()]
    }

    #[test]
    fn a_login_and_a_removal_leave_every_byte_of_the_file() {
        let config = parse(Path::new("f"), BLOCK).unwrap().unwrap();
        let other = BLOCK.replace("https://a", "https://other");
        for original in [
            BLOCK.to_owned(),
            BLOCK.replace('\n', "\r\n"),
            BLOCK.replace("\n\nunknown: *shared\n", "\n  extra: last"),
            format!("{BLOCK}{other}"),
            format!("---\n{BLOCK}---\n{other}"),
            BLOCK.replace("'a'", "&name 'a'").replace("{cluster: a, user: a}", "&a {\n      user: a,\n    }"),
            config.to_string(),
            format!("{config:#}\n").replace("  ", "\t"),
            "current-context: a\nclusters: [{name: a},  # one\n]\nusers:  # none\ncontexts:\n".to_owned(),
        ] {
            let [with_entries, removed] = round_trip(&original);
            assert_eq!(removed, original);
            assert_eq!(serde_json::from_str::<Value>(&with_entries).is_ok(), original.starts_with('{'));
            assert_eq!(
                with_entries.replace("\r\n", "").contains('\n'),
                original.replace("\r\n", "").contains('\n')
            );
        }
        let utf16 = Vec::from_iter(format!("\u{feff}{BLOCK}").encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(round_trip(utf16)[1], BLOCK);
        assert_eq!(round_trip(BLOCK.replace('\n', "\r"))[1], BLOCK);
    }

    #[test]
    fn detached_entries_have_their_own_credential_and_outlive_a_logout() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config");
        let open = || Kubeconfigs::of(vec![path.clone()], "prod").unwrap();
        let user = json!({"client-key-data": "KEY"});
        for is_logged_in in [true, false] {
            std::fs::write(&path, BLOCK).unwrap();
            if is_logged_in {
                open().save("prod", "b:1", &json!("CA")).unwrap();
            }
            assert_eq!(open().detach("prod", "b:1", &json!("CA"), &user).unwrap().unwrap(), "prod");
            open().remove().unwrap();
            let config = read(&path).unwrap();
            assert_eq!(config["users"][1], json!({"name": "prod", "user": user}));
            assert_eq!(config["contexts"][1]["context"]["user"], "prod");
        }
    }

    #[test]
    fn a_file_without_entries_gets_them_and_keeps_its_comment() {
        for original in [
            "# mine",
            "---\n# mine\n",
            "# mine\n{}",
            "clusters: null # mine\nusers: []\ncontexts: ~\ncurrent-context: \"\"\npreferences: {}",
            "  kind: Config\n  current-context: # mine\n",
        ] {
            let [with_entries, removed] = round_trip(original);
            assert_eq!(parse(Path::new("f"), &with_entries).unwrap().unwrap()["current-context"], "prod");
            assert!(removed.contains("# mine") && !removed.contains("prod"), "{removed}");
        }
    }

    #[test]
    fn a_file_keeps_its_mode_and_its_hard_links() {
        let directory = tempfile::tempdir().unwrap();
        let [path, link] = ["config", "link"].map(|it| directory.path().join(it));
        std::fs::write(&path, BLOCK).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        let open = || Kubeconfigs::of(vec![path.clone()], "prod").unwrap();
        open().save("prod", "b:1", &json!("CA")).unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o640);
        std::fs::hard_link(&path, &link).unwrap();
        open().save("prod", "longer:1", &json!("CA")).unwrap();
        assert_eq!(read(&link).unwrap()["clusters"][1]["cluster"]["server"], "https://longer:1");
        open().remove().unwrap();
        assert_eq!(home::read(&link).unwrap(), BLOCK);
    }

    #[test]
    fn a_file_that_cannot_be_written_is_skipped_or_named() {
        let directory = tempfile::tempdir().unwrap();
        let writable = directory.path().join("config");
        // Not even root can create a file there.
        let unwritable = PathBuf::from("/proc/self/config");
        let refusal = Kubeconfigs::of(vec![unwritable.clone()], "prod").unwrap().check("prod").unwrap_err();
        assert!(refusal.what.contains("/proc/self/config"), "{}", refusal.what);
        Kubeconfigs::of(vec![unwritable, writable.clone()], "prod")
            .unwrap()
            .save("prod", "a:1", &json!("CA"))
            .unwrap();
        assert_eq!(read(&writable).unwrap()["current-context"], "prod");
    }

    #[test]
    fn entries_of_others_survive_a_login_an_update_and_a_removal() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second, target] = ["first", "second", "target"].map(|it| directory.path().join(it));
        let others = "current-context: prod\nclusters: [{name: prod, cluster: {server: 'https://a'}}]\n\
            users: [{name: 'yes', user: {token: '007'}}]\ncontexts: [{name: prod, context: {cluster: prod, user: 'yes'}}]\n";
        std::fs::write(&target, others).unwrap();
        std::os::unix::fs::symlink(&target, &first).unwrap();
        std::fs::write(&second, "users: [{name: prod-2}]").unwrap();
        let before = read(&first).unwrap();
        let open = || Kubeconfigs::of(vec![first.clone(), second.clone()], "prod").unwrap();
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
        for damaged in ["users: {a: b}", "a: [", "text"] {
            std::fs::write(&path, damaged).unwrap();
            assert!(open().is_err(), "{damaged}");
        }
    }
}
