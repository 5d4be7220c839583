//! Add-ons whose `Manifest` is a file or a folder. Their objects go into the control plane's spec, so no manager reads a path.
//!
//! The objects are packed. Those with a literal credential stand in a list after the packed ones, where the managers can hide it.

use std::path::{Path, PathBuf};

use cluster_expand::manifests;
use kit::packed_manifest;
use model::draft::manifest::{self, BUILD_KUSTOMIZATION, MAX_BYTES};
use model::text::{Piece, Text};
use model::{Opaque, Problems};
use serde_json::Value;

use super::file::ClusterFile;
use crate::console;
use crate::failure::Failure;

/// For all local manifests together. The rest of the limit on a group's properties is for the built-in add-ons and the settings.
const MAX_PACKED_BYTES: usize = 448 << 10;
/// The files of a folder that `kubectl apply -f` reads.
const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];
const KUSTOMIZATIONS: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("cannot read {}: {}", .0.display(), .1)]
    Unreadable(PathBuf, #[source] std::io::Error),
    #[error("{} is a kustomization, not a manifest", .0.display())]
    Kustomization(PathBuf),
    #[error("{} is a Helm chart, not a manifest", .0.display())]
    Chart(PathBuf),
    #[error("{} has no objects", .0.display())]
    Empty(PathBuf),
    #[error("{} is larger than the limit of {} MiB", .0.display(), MAX_BYTES >> 20)]
    TooLarge(PathBuf),
    #[error("{} has an object with both a literal credential and a placeholder, such as `secret://`", .0.display())]
    Placeholder(PathBuf),
    #[error("{0}")]
    Invalid(Problems),
}

impl ReadError {
    fn remedy(&self) -> &'static str {
        match self {
            Self::Unreadable(..) => "check the path, which is relative to the cluster's file",
            Self::Kustomization(_) => BUILD_KUSTOMIZATION,
            Self::Chart(_) => "use the project's plain manifest, or install the chart with Helm",
            Self::Empty(_) => {
                "name a manifest, or a folder with .yaml, .yml or .json files; subfolders are not read"
            }
            Self::TooLarge(_) => "split it into several add-ons",
            Self::Placeholder(_) => {
                "move that object into the cluster's file, where placeholders are replaced"
            }
            Self::Invalid(_) => "fix the manifest",
        }
    }
}

/// The file, or the manifests in a folder by name.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, ReadError> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        let entries = std::fs::read_dir(path).and_then(|all| all.map(|it| Ok(it?.path())).collect());
        files = entries.map_err(|it| ReadError::Unreadable(path.to_owned(), it))?;
    }
    if files.iter().any(|file| KUSTOMIZATIONS.iter().any(|it| file.ends_with(it))) {
        return Err(ReadError::Kustomization(path.to_owned()));
    }
    if files.iter().any(|it| it.ends_with("Chart.yaml")) {
        return Err(ReadError::Chart(path.to_owned()));
    }
    let has_extension =
        |file: &Path| file.extension().is_some_and(|own| EXTENSIONS.iter().any(|it| own == *it));
    files.retain(|it| it == path || has_extension(it) && !it.is_dir());
    files.sort();
    Ok(files)
}

/// The examples in a CRD are no credentials, and a CRD may be too large to stay unpacked.
fn has_credential(object: &Value) -> bool {
    object["kind"] != "CustomResourceDefinition" && api::literals::has_any(object)
}

fn has_placeholder(object: &Value) -> bool {
    Text::parse(&object.to_string()).0.iter().any(|it| matches!(it, Piece::Placeholder(_)))
}

/// The value of the add-on's `Manifest` in the control plane's spec.
fn read_packed(path: &Path) -> Result<Value, ReadError> {
    let mut with_credentials = Vec::new();
    let too_large = || ReadError::TooLarge(path.to_owned());
    let mut objects = Vec::new();
    let mut remaining = MAX_BYTES;
    for file in files_of(path)? {
        let bytes =
            spi::read_limited(&file, remaining).map_err(|it| ReadError::Unreadable(file.clone(), it))?;
        remaining = remaining.checked_sub(bytes.len()).ok_or_else(too_large)?;
        let name = file.display().to_string();
        let own = manifest::read(&name, &bytes).map_err(ReadError::Invalid)?;
        let (sensitive, plain): (Vec<_>, Vec<_>) = own.into_iter().partition(has_credential);
        if sensitive.iter().any(has_placeholder) {
            return Err(ReadError::Placeholder(file));
        }
        with_credentials.extend(sensitive);
        objects.extend(plain);
        if model::draft::decode_text_lossy(&bytes).contains("secret://") {
            console::warn(&format!(
                "{name}: `secret://` is not replaced in a local manifest; to use a secret, put that object into the cluster's file"
            ));
        }
    }
    if objects.is_empty() && with_credentials.is_empty() {
        return Err(ReadError::Empty(path.to_owned()));
    }
    let packed = Value::from(packed_manifest::pack(objects).map_err(|_| too_large())?);
    Ok(if with_credentials.is_empty() {
        packed
    } else {
        std::iter::once(packed).chain(with_credentials).collect()
    })
}

impl ClusterFile {
    /// The add-ons with a path, and those paths as they were written.
    pub(crate) fn local_add_ons(&self) -> Vec<(String, String)> {
        let all = self.cluster.add_ons.as_object().into_iter().flatten();
        let paths = all.filter_map(|(name, _)| {
            let text = manifests::written(&self.cluster, name)?.as_str()?;
            packed_manifest::is_path(text).then_some((name, text))
        });
        paths.map(|(name, path)| (name.clone(), path.to_owned())).collect()
    }

    fn wrong_manifest(&self, name: &str, what: &str, remedy: &str) -> Failure {
        self.invalid(format!("Kubernetes.AddOns.{name}.Manifest: {what}"))
            .remedy(format!("{remedy}; nothing was changed"))
    }

    /// The absolute path of a local manifest.
    pub(crate) fn manifest_path(&self, name: &str, written: &str) -> Result<PathBuf, Failure> {
        if spi::http::is_url(written) {
            return Err(self.wrong_manifest(
                name,
                "this is a URL",
                "put it into the field URL, and add SHA256",
            ));
        }
        if spi::http::is_url(&self.path) {
            let what = "a cluster's file that comes from a URL cannot name a local file";
            return Err(self.wrong_manifest(
                name,
                what,
                "download the cluster's file, or use URL and SHA256",
            ));
        }
        Ok(self.local_path(written))
    }

    /// Reads the local manifests that `packed_manifests` lacks.
    pub(crate) fn read_manifests(&mut self) -> Result<(), Failure> {
        for (name, written) in self.local_add_ons() {
            if self.packed_manifests.contains_key(&name) {
                continue;
            }
            let packed = read_packed(&self.manifest_path(&name, &written)?).map_err(|error| match error {
                ReadError::Invalid(problems) => problems.into(),
                other => self.wrong_manifest(&name, &other.to_string(), other.remedy()),
            })?;
            self.packed_manifests.insert(name, packed);
            self.check_packed_size()?;
        }
        Ok(())
    }

    fn check_packed_size(&self) -> Result<(), Failure> {
        let size = |manifest: &Value| manifest.to_string().len();
        if self.packed_manifests.values().map(size).sum::<usize>() <= MAX_PACKED_BYTES {
            return Ok(());
        }
        let sizes = self
            .packed_manifests
            .iter()
            .map(|(name, it)| format!("{name} has {} KiB", size(it).div_ceil(1024)));
        let failure = self.invalid(format!(
            "Kubernetes.AddOns: after compression, the local manifests exceed the limit of {} KiB: {}",
            MAX_PACKED_BYTES >> 10,
            Vec::from_iter(sizes).join(", ")
        ));
        Err(failure.remedy("put the largest on a web server, and use URL and SHA256; nothing was changed"))
    }

    /// For a restore: takes the manifests that this machine lacks from the flavor properties of the backup's control plane.
    pub(crate) fn take_missing_manifests(&mut self, flavor: &Opaque) {
        let stored = manifests::stored(flavor);
        for (name, written) in self.local_add_ons() {
            let Some(packed) = stored.get(&name).filter(|it| manifests::is_packed(it)) else { continue };
            if !self.manifest_path(&name, &written).is_ok_and(|it| it.exists()) {
                console::warn(&format!(
                    "{written} was not found, so the add-on `{name}` gets its manifest from the backup"
                ));
                self.packed_manifests.insert(name, packed.to_owned());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::draft::{self, Yaml};
    use serde_json::json;

    use super::*;

    fn namespace(name: &str) -> String {
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}).to_string()
    }

    fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        root
    }

    fn cluster(path: &Path, manifest: &str) -> ClusterFile {
        let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        let properties = json!({
            "Kubernetes": {"Version": "1.34.3", "AddOns": {"shop": {"manifest": manifest}}},
            "Provider": {"Plugin": "digitalocean", "Properties": {"region": "fra1", "size": "small", "image": "debian"}},
            "Access": {"SSHKey": key},
        });
        let text =
            json!({"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties}).to_string();
        let draft = draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap();
        ClusterFile::new(path.join("prod.yaml").to_str().unwrap(), &draft.objects[0]).unwrap()
    }

    async fn flavor_of(mut file: ClusterFile) -> Opaque {
        file.resolve().await.unwrap();
        let draft = draft::read("f", &file.expand().unwrap().text.1, Yaml::Unsaid).unwrap();
        draft.specs[0].template.flavor.properties.clone()
    }

    #[tokio::test]
    async fn a_folder_is_read_as_kubectl_reads_it_and_a_restore_does_not_need_it() {
        let root = folder(&[
            ("shop/b.yml", &namespace("b")),
            ("shop/a.json", &namespace("a")),
            ("shop/c.yaml", "# nothing yet\n"),
            ("shop/README.md", "no manifest"),
            ("shop/below.yaml/d.yaml", &namespace("d")),
        ]);
        let stored = flavor_of(cluster(root.path(), "shop")).await;
        let parts: Value = serde_json::from_str(stored.as_json()).unwrap();
        let packed = parts[1]["Properties"]["AddOns"]["shop"]["Manifest"].as_str().unwrap();
        let objects = packed_manifest::unpack(packed).unwrap().unwrap();
        assert_eq!(Vec::from_iter(objects.iter().map(|it| &it["metadata"]["name"])), ["a", "b"]);
        for (manifest, is_from_backup) in [("gone", true), ("shop/a.json", false)] {
            let mut file = cluster(root.path(), manifest);
            file.take_missing_manifests(&stored);
            assert_eq!(flavor_of(file).await == stored, is_from_backup, "{manifest}");
        }
    }

    #[tokio::test]
    async fn an_object_with_a_credential_is_not_packed() {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"a": "eA=="}});
        let root = folder(&[("shop/a.json", &secret.to_string()), ("shop/b.json", &namespace("b"))]);
        let stored = flavor_of(cluster(root.path(), "shop")).await;
        let parts: Value = serde_json::from_str(stored.as_json()).unwrap();
        let manifest = &parts[1]["Properties"]["AddOns"]["shop"]["Manifest"];
        let packed = packed_manifest::unpack(manifest[0].as_str().unwrap()).unwrap().unwrap();
        assert_eq!(Vec::from_iter(packed.iter().map(|it| &it["kind"])), ["Namespace"]);
        assert_eq!(manifest[1], secret);
        let mut restored = cluster(root.path(), "gone");
        restored.take_missing_manifests(&stored);
        assert_eq!(flavor_of(restored).await, stored);
    }

    #[test]
    fn a_wrong_path_or_file_is_refused_with_its_cause() {
        let noise =
            String::from_iter((0..MAX_PACKED_BYTES / 8).map(|_| format!("{:x}", rand::random::<u64>())));
        let root = folder(&[
            ("good.yaml", &namespace("a")),
            ("base/kustomization.yaml", "resources: [a.yaml]"),
            ("chart/Chart.yaml", "name: a"),
            ("nested/below/a.yaml", &namespace("a")),
            ("bad/a.yaml", "---\n\nkind: Pod"),
            (
                "mixed.yaml",
                "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: b, c: 'secret://c'}}",
            ),
            ("noise.yaml", &namespace(&noise)),
            ("huge.yaml", &" ".repeat(MAX_BYTES + 1)),
        ]);
        for (manifest, expected) in [
            ("./gone.yaml", "prod.yaml: Kubernetes.AddOns.shop.Manifest: cannot read /"),
            ("base", "base is a kustomization"),
            ("base/kustomization.yaml", "is a kustomization"),
            ("chart", "is a Helm chart"),
            ("nested", "nested has no objects"),
            ("bad", "bad/a.yaml:3:1: the object has no valid apiVersion"),
            ("mixed.yaml", "both a literal credential and a placeholder"),
            ("noise.yaml", "exceed the limit of 448 KiB: shop has"),
            ("huge.yaml", "larger than the limit of 16 MiB"),
            ("https://example.invalid/a.yaml", "this is a URL"),
        ] {
            let error = cluster(root.path(), manifest).read_manifests().unwrap_err().what;
            assert!(error.contains(expected), "{manifest}: {error}");
        }
        let good = root.path().join("good.yaml");
        let mut downloaded = cluster(Path::new("https://example.invalid"), good.to_str().unwrap());
        assert!(downloaded.read_manifests().unwrap_err().what.contains("cannot name a local file"));
    }
}
