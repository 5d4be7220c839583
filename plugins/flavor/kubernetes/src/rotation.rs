//! The files of each [stage](types::cluster::KeyStage) of the cluster's keys, and the component that brings them to a running machine.

use kit::boot::WRITE_FILE;
use serde_json::json;
use spi::Error;
use spi::steps::Component;
use template::shell_quote;

use crate::cluster::Cluster;
use crate::install::{COMMON, WITHOUT_PROXY, assignments};
use crate::keys::{KeyKind, of_generation};
use crate::kubeadm::DIRECTORY;
use crate::properties::Role;
use crate::topology::scope_name;
use crate::update::CONFIGURATION;
use crate::{encryption, hardened_settings};

const PKI: &str = "/etc/kubernetes/pki";
/// The controller manager cannot sign with a file that has two certificates, so during a rotation this one has only the first.
const SIGNER: &str = "/etc/kubernetes/pki/signer.crt";
const SIGNER_PATCH: &str = "/etc/kubernetes/infrakit/patches/kube-controller-manager~signer+json.json";
const SCRIPT: &str = include_str!("update/keys.sh");

/// The names and values of the secrets for a new generation of a cluster's keys.
pub fn new_keys(cluster: &str, generation: u32) -> Result<Vec<(String, String)>, Error> {
    let name = |last| format!("{}.{}", scope_name(cluster), of_generation(last, generation));
    let mut secrets = vec![(name(encryption::SECRET), encryption::generate_key())];
    for kind in KeyKind::ALL {
        secrets.push((name(kind.secret()), kind.generate(generation).map_err(Error::internal)?));
    }
    Ok(secrets)
}

impl Cluster<'_> {
    fn signer_certificate(&self) -> Result<String, Error> {
        Ok(self.key_of(KeyKind::Cluster, self.properties.key_stage().signer())?.public)
    }

    /// The paths and contents of a control-plane machine's authorities and service-account keys.
    pub(crate) fn key_files(&self) -> Result<Vec<(String, String)>, Error> {
        let mut files = Vec::new();
        for kind in KeyKind::ALL {
            let key = self.key(kind)?;
            files.extend(kind.files().map(|it| format!("{PKI}/{it}")).into_iter().zip([key.public, key.key]));
        }
        if self.properties.key_stage().is_rotating() {
            let flag = format!("--cluster-signing-cert-file={SIGNER}");
            let patch = json!([{"op": "add", "path": "/spec/containers/0/command/-", "value": flag}]);
            files.push((SIGNER.to_owned(), self.signer_certificate()?));
            files.push((SIGNER_PATCH.to_owned(), patch.to_string()));
        }
        Ok(files)
    }

    /// A worker gets no private key.
    pub(crate) fn keys_component(&self) -> Result<Component, Error> {
        let stage = self.properties.key_stage();
        let write = |(path, text): (String, String)| {
            format!("printf %s {} | write_file {} 600\n", shell_quote(&text), shell_quote(&path))
        };
        let mut writes = String::new();
        if self.role == Role::ControlPlane {
            writes.extend(self.key_files()?.into_iter().map(write));
            // Only a hardened machine has these files.
            for file in hardened_settings::encryption_files(&self.stored_encryption_keys()?) {
                writes += &format!("[ ! -e {} ] || {}", file.0.clone(), write(file));
            }
        } else {
            writes = write((format!("{PKI}/ca.crt"), self.key(KeyKind::Cluster)?.public));
        }
        let variables = assignments(&[
            ("dir", DIRECTORY),
            ("pki", PKI),
            ("is_control_plane", &(self.role == Role::ControlPlane).to_string()),
            ("is_rotating", &stage.is_rotating().to_string()),
            ("signs_with_newest", &(stage.signer() == stage.newest()).to_string()),
            ("generation", &stage.newest().to_string()),
            ("signer", &self.signer_certificate()?),
            ("signer_file", SIGNER),
            ("signer_patch", SIGNER_PATCH),
            ("switches", ""),
            ("direct", "*"),
        ]);
        let write_keys = format!("write_keys() {{\n{writes}}}\n");
        Ok(Component {
            version: if stage.0 == 0 { String::new() } else { format!("stage {}", stage.0) },
            prepare: format!("{COMMON}has openssl || refuse 'rotating the keys needs openssl; install it'\n"),
            install: [&variables, COMMON, WRITE_FILE, WITHOUT_PROXY, CONFIGURATION, &write_keys, SCRIPT]
                .concat(),
            ..Component::default()
        })
    }
}
