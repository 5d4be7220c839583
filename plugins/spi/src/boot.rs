//! The flavor property `BootService`. A flavor only has to accept it: the managers read it, and deliver the flavor's boot script.

mod live;
mod manager;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::Opaque;

use crate::error::Error;
use crate::ssh_keys::{AuthorizedKey, KeyError};
use crate::steps::{Content, Step};
pub use live::{RUNTIME_PACKAGES, without_live_settings};
pub use manager::{ENVIRONMENT_FILE, FILES_DIR, ManagerSetup};

/// A tag of a spec for a machine that cannot join yet. No provider stores it. A flavor may then put an empty step with the name
/// [`DEFERRED_STEP`](types::boot::DEFERRED_STEP) in place of the step that joins. When the machine gets there, the managers repeat
/// `Flavor.Prepare` without the tag until it succeeds, and the machine runs the step at the same position of that script.
pub const DEFER_TAG: &str = "infrakit.defer-join";

/// The user that `BootService.AuthorizedKeys` creates.
pub const ADMIN_USER: &str = "infrakit-admin";

/// Makes new machines fetch their boot script from the managers over TLS, and report each step. Their user data then contains no
/// lasting secret. The machines must be able to reach a manager's address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct BootService {
    /// The processor architecture of the machines. A plan fails if the managers have no `infrakit` program for it. By default, that
    /// of the managers.
    pub architecture: Option<Architecture>,
    /// Environment variables for every boot step, such as `https_proxy` and `no_proxy`.
    pub environment: BTreeMap<String, String>,
    /// Public SSH keys of the user `infrakit-admin`, who has `sudo`. The user data creates that user, so you can log in even if the
    /// machine reaches no manager. It also turns off logins by password.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-infrakit-phrases" = true))]
    pub authorized_keys: Vec<String>,
    /// Closes the ports of the `cluster` that the group belongs to with an nftables table, before the boot script runs. A `cluster` sets
    /// this itself if its provider has no firewall.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub firewall: bool,
    /// Runs the agent on each member, with which `AuthorizedKeys`, `Files`, `Sysctls` and `Packages` change without replacing the member. The
    /// agent gives the managers root on the running machine. The pools of a `cluster` always have it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub agent: bool,
    /// Files by their absolute paths. They are written before the boot script runs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, MachineFile>,
    /// Kernel parameters, such as `vm.max_map_count: 262144`. They are set after the boot script has run.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sysctls: BTreeMap<String, String>,
    /// Packages to install with apt, after the files are written and before the boot script runs. A change drains each member in turn.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub packages: BTreeSet<String>,
    /// Runs an InfraKit manager on each member, as the last boot step.
    pub manager: Option<ManagerSetup>,
}

/// A file on each member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct MachineFile {
    /// The file's text, which may contain `secret://NAME`.
    pub content: String,
    /// The permissions in octal, such as `"0755"`. The default is `"0644"`, or `"0600"` if the text contains a secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
}

/// A processor architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Architecture {
    /// 64-bit x86.
    Amd64,
    /// 64-bit Arm.
    Arm64,
}

impl Architecture {
    /// Every architecture that the boot service supports.
    pub const ALL: &[Self] = &[Self::Amd64, Self::Arm64];

    /// The architecture with this name in a spec, or in the output of `uname -m`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "amd64" | "x86_64" => Some(Self::Amd64),
            "arm64" | "aarch64" => Some(Self::Arm64),
            _ => None,
        }
    }

    /// Its name in a spec.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }
}

impl BootService {
    /// Reads and checks the property, wherever it is in a flavor's properties.
    pub fn of(properties: &Opaque) -> Result<Option<Self>, Error> {
        let mut found = types::boot::settings_in(properties);
        let Some(value) = found.pop() else { return Ok(None) };
        if !found.is_empty() {
            return Err(Error::invalid(
                "BootService is set for several flavors; set it on only one flavor; it then applies to all of them",
            ));
        }
        let read: Self = crate::properties::read(value, &|_, _| None)
            .map_err(|it| Error::in_properties(types::boot::PROPERTY, it))?;
        check_names("Environment", &read.environment, "_")?;
        for (at, line) in read.authorized_keys.iter().enumerate() {
            match AuthorizedKey::parse(line) {
                // A stored spec may have a certificate, which sshd ignores.
                Ok(_) | Err(KeyError::Certificate) => {}
                Err(why) => return Err(Error::invalid(format!("BootService.AuthorizedKeys[{at}] {why}"))),
            }
        }
        read.check_live_settings()?;
        if let Some(manager) = &read.manager {
            check_names("Manager.Environment", &manager.environment, "_")?;
            check_names("Manager.Options", &manager.options, "_-.")?;
            check_names("Manager.Files", &manager.files, "_-.")?;
        }
        Ok(Some(read))
    }
}

fn check_names(field: &str, values: &BTreeMap<String, String>, marks: &str) -> Result<(), Error> {
    for (name, value) in values {
        let is_valid = name.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
            && name.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it));
        let why = match () {
            () if !is_valid => format!(
                "is not a valid name; begin with a letter, and use only letters, digits and `{marks}`"
            ),
            () if value.contains('\0') => "has a NUL character in its value; remove that".to_owned(),
            () => continue,
        };
        return Err(Error::invalid(format!(
            "BootService.{field}: `{}` {why}",
            types::problem::excerpt(name)
        )));
    }
    Ok(())
}

/// What `infrakit boot` fetches from the managers.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct BootData {
    /// The boot script, as the flavor has prepared it.
    pub script: String,
    /// The property, with the values of its secrets.
    pub settings: BootService,
    /// The plugins that the group's template names, without their types.
    pub plugins: BTreeSet<String>,
    /// The member's logical ID, or nothing.
    pub logical_id: String,
    /// The token with which the machine's manager joins, if it runs one.
    pub join_token: String,
    /// The private SSH host key that the machine installs, or nothing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub host_key: String,
    /// The nftables rules for `BootService.Firewall`, or nothing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub firewall_rules: String,
    /// Whether the machine joins its cluster's WireGuard mesh.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_mesh: bool,
    /// The tags with which the machine was prepared, if its script has a [deferred step](DEFER_TAG).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub deferred_tags: BTreeMap<String, String>,
    /// The machine is the first of a new cluster, and starts its manager as early as it can.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_founder: bool,
    /// The steps of the property and of the flavor.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// The [`AgentCredential`] of a machine that gets the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentCredential>,
}

/// What identifies an agent to the managers.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AgentCredential {
    /// Names the machine. Only the managers interpret it.
    pub subject: String,
    /// A token for each certificate authority that signs now, or will sign next.
    pub tokens: Vec<String>,
}

impl BootData {
    /// Fails if `script` is boot data that only cloud-init understands.
    pub fn new(template: &types::Template, settings: BootService, script: String) -> Result<Self, Error> {
        if !script.is_empty() && !script.starts_with("#!") {
            return Err(Error::invalid(
                "BootService runs only scripts; write any cloud-config as a script, or remove BootService",
            ));
        }
        let mut plugins =
            BTreeSet::from([&template.instance, &template.flavor].map(|it| it.plugin.lookup().to_owned()));
        let flavors: serde_json::Value =
            serde_json::from_str(template.flavor.properties.as_json()).unwrap_or_default();
        let children = flavors.get("Flavors").unwrap_or(&flavors).as_array().into_iter().flatten();
        plugins.extend(
            children.filter_map(|it| it["Plugin"].as_str()?.split(['/', '@']).next().map(str::to_owned)),
        );
        let mut steps = settings.steps(&template.flavor.properties);
        // The user data writes the keys. Only an agent needs them as a step.
        steps.retain(|step| !matches!(step.content, Content::AuthorizedKeys(_)));
        Ok(Self { script, settings, plugins, steps, ..Self::default() })
    }
}
