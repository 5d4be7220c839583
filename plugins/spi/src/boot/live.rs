//! The settings of `BootService` that the agent changes on a running machine.

use std::path::Path;

use serde_json::Value;
use types::Opaque;
use types::problem::excerpt;

use super::{ADMIN_USER, BootService, MachineFile};
use crate::error::Error;
use crate::ssh_keys::AuthorizedKey;
use crate::steps::{Content, Step};

const LIVE_FIELDS: [&str; 4] = ["AuthorizedKeys", "Files", "Sysctls", "Packages"];
/// Sets the parameters again after a reboot. It sorts after a distribution's files.
const SYSCTL_FILE: &str = "/etc/sysctl.d/zz-infrakit.conf";
/// Updating one of these restarts the containers of a node.
pub const RUNTIME_PACKAGES: [&str; 7] =
    ["docker.io", "docker-cli", "docker-ce", "docker-ce-cli", "containerd", "containerd.io", "runc"];
/// The paths that `Files` cannot have, and what to use instead.
const RESERVED_PATHS: [(&str, &str); 12] = [
    ("/proc", "use Sysctls"),
    (SYSCTL_FILE, "use Sysctls"),
    ("/etc/docker/daemon.json", "use the Swarm flavor's Engine.Config"),
    ("/home/infrakit-admin/.ssh/authorized_keys", "use Access.SSHKey or AuthorizedKeys"),
    ("/sys", "choose another path"),
    ("/dev", "choose another path"),
    ("/etc/infrakit", "choose another path"),
    ("/var/lib/infrakit", "choose another path"),
    ("/var/lib/infrakit-boot", "choose another path"),
    ("/var/lib/docker", "choose another path"),
    ("/var/lib/etcd", "choose another path"),
    ("/usr/bin/infrakit", "choose another path"),
];

/// A flavor's properties without the live settings of their `BootService`.
pub fn without_live_settings(properties: &Opaque) -> Opaque {
    let mut value: Value = serde_json::from_str(properties.as_json()).unwrap_or_default();
    remove_live_settings(&mut value);
    Opaque::from_json(value.to_string())
}

fn remove_live_settings(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_live_settings),
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::Object(settings) if key.eq_ignore_ascii_case(types::boot::PROPERTY) => {
                        settings
                            .retain(|name, _| !LIVE_FIELDS.iter().any(|it| it.eq_ignore_ascii_case(name)));
                    }
                    other => remove_live_settings(other),
                }
            }
        }
        _ => {}
    }
}

fn is_plain_relative(path: &str) -> bool {
    !path.contains(char::is_control) && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

fn parse_mode(text: &str) -> Option<u32> {
    let is_octal = (3..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    u32::from_str_radix(text, 8).ok().filter(|_| is_octal)
}

/// The path below `/proc/sys`. As in `sysctl.d`, a `/` in a name with dots stands for a dot, as in `net.ipv4.conf.eth0/1.rp_filter`.
fn parameter_path(name: &str) -> String {
    Vec::from_iter(name.split('.').map(|part| part.replace('/', "."))).join("/")
}

fn file_problem(path: &str, file: &MachineFile) -> Option<String> {
    if !path.strip_prefix('/').is_some_and(is_plain_relative) {
        return Some("is not the absolute path of a file; write a path such as /etc/motd".to_owned());
    }
    if let Some((_, remedy)) = RESERVED_PATHS.iter().find(|(root, _)| Path::new(path).starts_with(root)) {
        return Some(format!("belongs to the system, the orchestrator or InfraKit; {remedy}"));
    }
    let mode = file.mode.as_deref().filter(|mode| parse_mode(mode).is_none())?;
    Some(format!("has the invalid Mode `{}`; write octal digits, such as \"0644\"", excerpt(mode)))
}

fn sysctl_problem(name: &str, value: &str) -> Option<&'static str> {
    let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || "_-./".contains(it))
        && name.split_once('.').is_some_and(|(first, _)| first.chars().all(|it| it.is_ascii_alphanumeric()))
        && is_plain_relative(&parameter_path(name));
    if !is_name {
        return Some("is not the name of a kernel parameter; write a name such as vm.max_map_count");
    }
    (value.trim().is_empty() || value.contains(char::is_control)).then_some("needs a value on one line")
}

fn package_problem(name: &str) -> Option<&'static str> {
    // apt reads a trailing `-` as "remove this package".
    let is_name = name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && !name.ends_with('-')
        && name.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || "+-.".contains(it));
    if !is_name {
        return Some("is not the name of a package; write one name without a version, such as nfs-common");
    }
    RUNTIME_PACKAGES
        .contains(&name)
        .then_some("belongs to the container runtime, which the flavor installs; remove it")
}

impl MachineFile {
    fn to_content(&self, has_secret: bool) -> Content {
        let mode =
            self.mode.as_deref().and_then(parse_mode).unwrap_or(if has_secret { 0o600 } else { 0o644 });
        let mut text = self.content.clone();
        // A secret is stored without its last line ending, and OpenSSH refuses a key that lacks it.
        if has_secret && text.contains('\n') && !text.ends_with('\n') {
            text.push('\n');
        }
        Content::Text { text, mode }
    }
}

impl BootService {
    pub(super) fn check_live_settings(&self) -> Result<(), Error> {
        let refuse = |field: &str, key: &str, why: &str| {
            Err(Error::invalid(format!("BootService.{field}: `{}` {why}", excerpt(key))))
        };
        for (path, file) in &self.files {
            if let Some(why) = file_problem(path, file) {
                return refuse("Files", path, &why);
            }
        }
        for (name, value) in &self.sysctls {
            if let Some(why) = sysctl_problem(name, value) {
                return refuse("Sysctls", name, why);
            }
        }
        for name in &self.packages {
            if let Some(why) = package_problem(name) {
                return refuse("Packages", name, why);
            }
        }
        Ok(())
    }

    /// The steps for these settings, which have the values of their secrets. `written` are the flavor's properties without them.
    pub fn steps(&self, written: &Opaque) -> Vec<Step> {
        let written = Self::of(written).ok().flatten().unwrap_or_default();
        let mut steps = Vec::new();
        if !self.authorized_keys.is_empty() {
            let keys = self.authorized_keys.iter().filter_map(|line| AuthorizedKey::parse(line).ok());
            let content = Content::AuthorizedKeys(keys.map(|key| key.to_string()).collect());
            steps.push(Step::new("SSH keys", format!("/home/{ADMIN_USER}/.ssh/authorized_keys"), content));
        }
        for (path, file) in &self.files {
            let has_secret = written.files.get(path).is_none_or(|it| it.content != file.content);
            steps.push(Step::new(format!("file {path}"), path, file.to_content(has_secret)));
        }
        for (name, value) in &self.sysctls {
            let path = format!("/proc/sys/{}", parameter_path(name));
            steps.push(Step::new(format!("sysctl {name}"), path, Content::KernelParameter(value.clone())));
        }
        if !self.sysctls.is_empty() {
            let text = self.sysctls.iter().map(|(name, value)| format!("{name} = {value}\n")).collect();
            steps.push(Step::new("sysctls", SYSCTL_FILE, Content::Text { text, mode: 0o644 }));
        }
        // An agent only records a component that it sees for the first time, so an empty list needs its step too.
        steps.push(Step::new("packages", "", Content::Packages(self.packages.iter().cloned().collect())));
        steps
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn properties(settings: &Value) -> Opaque {
        Opaque::from_json(json!([{"Plugin": "vanilla", "Properties": {"BootService": settings}}]).to_string())
    }

    #[test]
    fn only_the_live_settings_are_ignored_in_a_comparison() {
        let rest = |settings: Value| without_live_settings(&properties(&settings));
        assert_eq!(
            rest(json!({"sysctls": {"a.b": "1"}, "Files": {}, "AuthorizedKeys": []})),
            rest(json!({}))
        );
        assert_ne!(rest(json!({"Manager": {"Files": {"a": "b"}}})), rest(json!({"Manager": {}})));
    }

    #[test]
    fn a_file_with_a_secret_is_private_unless_its_mode_says_otherwise() {
        let settings = |text: &str| {
            let files = json!({
                "/a": {"Content": text},
                "/b": {"Content": text, "Mode": "640"},
                "/c": {"Content": "one\ntwo"},
            });
            properties(&json!({"Files": files}))
        };
        let resolved = BootService::of(&settings("x\ny")).unwrap().unwrap();
        let contents = Vec::from_iter(
            resolved.steps(&settings("secret://key")).into_iter().take(3).map(|it| it.content),
        );
        let expected = [("x\ny\n", 0o600), ("x\ny\n", 0o640), ("one\ntwo", 0o644)];
        assert!(contents == expected.map(|(text, mode)| Content::Text { text: text.to_owned(), mode }));
    }

    #[test]
    fn a_setting_that_cannot_take_effect_is_refused() {
        let file = |path: &str| json!({"Files": {path: {"Content": ""}}});
        for (settings, expected) in [
            (file("etc/motd"), "absolute path"),
            (file("/etc/../proc/x"), "absolute path"),
            (file("/etc/"), "absolute path"),
            (file("/proc/sys/vm/swappiness"), "use Sysctls"),
            (file("/etc/docker/daemon.json"), "Engine.Config"),
            (json!({"Files": {"/a": {"Content": "", "Mode": "0999"}}}), "invalid Mode"),
            (json!({"Files": {"/a": {"Mode": "0644"}}}), "Content"),
            (json!({"Sysctls": {"swappiness": "1"}}), "name of a kernel parameter"),
            (json!({"Sysctls": {"vm.//.//.etc.passwd": "1"}}), "name of a kernel parameter"),
            (json!({"Sysctls": {"vm.swappiness": "1\nkernel.x = 2"}}), "one line"),
            (json!({"Packages": ["curl jq"]}), "name of a package"),
            (json!({"Packages": ["openssh-server-"]}), "name of a package"),
            (json!({"Packages": ["containerd"]}), "container runtime"),
        ] {
            let error = BootService::of(&properties(&settings)).expect_err(expected);
            assert!(error.message.contains(expected), "{settings}: {error}");
        }
        assert_eq!(parameter_path("net.ipv4.conf.eth0/1.rp_filter"), "net/ipv4/conf/eth0.1/rp_filter");
    }
}
