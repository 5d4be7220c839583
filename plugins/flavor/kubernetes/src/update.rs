//! What the agent changes on a running machine: containerd, Kubernetes, the kubelet's settings, the keys, and access to registries.

use kit::boot::WRITE_FILE;
use spi::steps::{Component, Content, Step};
use types::versions::{VERSIONS, numbers};

use crate::hardened_settings::{ENCRYPTION, KUBELET_VERIFICATION};
use crate::install::{
    COMMON, DOWNLOAD, PROGRAMS, WITHOUT_PROXY, assignments, program_variables, runtime_functions,
};
use crate::kubeadm::{DIRECTORY, KUBELET_PATCH};
use crate::properties::{Properties, Role};
use crate::{core_dns, registries};

const ROLLBACK: &str = include_str!("update/rollback.sh");
const STAGE_RUNTIME: &str = include_str!("update/stage_runtime.sh");
const RUNTIME: &str = include_str!("update/runtime.sh");
const BEFORE_STAGING: &str = include_str!("update/before_staging.sh");
pub(crate) const CONFIGURATION: &str = include_str!("update/configuration.sh");
const IMAGES: &str = include_str!("update/images.sh");
const KUBERNETES: &str = include_str!("update/kubernetes.sh");
/// The boot script acts on the first. With the others, a kubelet rejects the state that it has stored.
const FIXED_KUBELET_SETTINGS: [&str; 3] = ["failSwapOn", "cpuManagerPolicy", "memoryManagerPolicy"];

/// The flavor installs nothing without `BootService`, so it then has no steps.
pub(crate) fn steps(role: Role, properties: &Properties, keys: Component) -> Vec<Step> {
    if properties.fields.boot_service.is_none() {
        return Vec::new();
    }
    let install = &properties.fields.install;
    let files = [
        ("Install.RegistryMirrors", registries::mirror_files(install)),
        ("Install.RegistryLogins", Vec::from_iter(registries::login_file(install))),
    ];
    let mut steps = Vec::new();
    for (name, files) in files {
        for (path, text) in files {
            let mut step = Step::new(name, path, Content::Text { text, mode: 0o600 });
            step.is_exclusive = true;
            steps.push(step);
        }
    }
    steps.push(Step::new("containerd", "", Content::Component(containerd(properties))));
    steps.push(Step::new("Kubernetes", KUBELET_PATCH, Content::Component(kubernetes(role, properties))));
    steps.push(Step::new("the keys", "", Content::Component(keys)));
    steps
}

fn containerd(properties: &Properties) -> Component {
    let Some(runtime) = &properties.fields.install.runtime else { return Component::default() };
    let mut version = format!("{} with runc {}", runtime.containerd, runtime.runc);
    // A new minimum can end the exception for the containerd of a machine's image.
    let minimum = &VERSIONS.components(&properties.version.to_string()).min_containerd;
    if !minimum.is_empty() {
        version += &format!(" (at least {minimum})");
    }
    let prepare = runtime_functions(properties) + STAGE_RUNTIME;
    let install = [&prepare, "component=containerd\n", ROLLBACK, RUNTIME].concat();
    Component { version, prepare, install, ..Component::default() }
}

/// Both scripts stage the programs, because a rollback runs `install` without `prepare`.
fn kubernetes(role: Role, properties: &Properties) -> Component {
    let switches = [ENCRYPTION, KUBELET_VERIFICATION].map(|it| format!("{}={}", it.flag, it.on));
    let variables = assignments(&[
        ("component", "kubernetes"),
        ("dir", DIRECTORY),
        ("is_control_plane", &(role == Role::ControlPlane).to_string()),
        ("switches", &switches.join(" ")),
        ("dns_annotation", core_dns::TAG_ANNOTATION),
        // After the downloads, the scripts call only the API.
        ("direct", "*"),
    ]);
    let staging = [
        &variables,
        &program_variables(properties),
        COMMON,
        WRITE_FILE,
        DOWNLOAD,
        BEFORE_STAGING,
        "if changes_version; then\n",
        PROGRAMS,
        "fi\n",
        WITHOUT_PROXY,
        CONFIGURATION,
    ]
    .concat();
    Component {
        version: properties.version.to_string(),
        settings: properties.fields.kubeadm.kubelet_configuration.clone(),
        prepare: [&staging, IMAGES].concat(),
        install: [&staging, ROLLBACK, KUBERNETES].concat(),
    }
}

/// Gives `from` each value of `to` that the [`steps`] can bring to a running machine.
pub(crate) fn apply_in_place(from: &mut Properties, to: &Properties) {
    if from.fields.boot_service.is_none() {
        return;
    }
    from.version = from.version.max(to.version);
    from.fields.key_stage = to.fields.key_stage;

    let settings = &mut from.fields.kubeadm.kubelet_configuration;
    let new_settings = &to.fields.kubeadm.kubelet_configuration;
    if FIXED_KUBELET_SETTINGS.iter().all(|name| settings.get(*name) == new_settings.get(*name)) {
        settings.clone_from(new_settings);
    }

    let old = std::mem::replace(&mut from.fields.install, to.fields.install.clone());
    let keeps_or_raises_runtime = match (&old.runtime, &to.fields.install.runtime) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(old), Some(new)) => {
            numbers(&old.containerd) <= numbers(&new.containerd) && numbers(&old.runc) <= numbers(&new.runc)
        }
    };
    if !keeps_or_raises_runtime {
        from.fields.install.runtime = old.runtime;
    }
    from.fields.install.containerd_version = old.containerd_version;
}
