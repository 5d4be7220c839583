//! The boot step for `BootService.Manager`. It installs what the Debian package installs, then configures and starts the manager.

use std::collections::BTreeMap;

use kit::boot::{WRITE_FILE, named_step};
use spi::boot::{Architecture, BootData, ENVIRONMENT_FILE, ManagerSetup};
use template::shell_quote;

const SCRIPT: &str = include_str!("manager.sh");
const MANAGER_UNIT: &str = include_str!("../../../deploy/systemd/infrakit.service");
const PLUGINS_UNIT: &str = include_str!("../../../deploy/systemd/infrakit-plugins.service");
pub(crate) const UNITS_DIR: &str = "/lib/systemd/system";
pub(crate) const UNITS: [(&str, &str); 3] = [
    ("infrakit.service", MANAGER_UNIT),
    ("infrakit-plugins.service", PLUGINS_UNIT),
    ("infrakit-backup@.service", include_str!("infrakit-backup@.service")),
];

pub const PLUGINS_DIR: &str = "/run/infrakit/plugins";
pub const SOCKET: &str = "/var/lib/infrakit/manager.sock";

/// The `KIND[:NAME]` of each plugin to run, by its name.
pub fn plugins<'a>(data: &'a BootData, setup: &'a ManagerSetup) -> BTreeMap<&'a str, &'a str> {
    let named = data.plugins.iter().chain(&setup.plugins).map(String::as_str);
    let all = ["vanilla", "combo"].into_iter().chain(named);
    all.map(|entry| (entry.split_once(':').map_or(entry, |(_, name)| name), entry)).collect()
}

/// One argument of a command in a unit file.
fn unit_word(text: &str) -> String {
    let escaped = text.chars().map(|character| match character {
        '%' | '$' => format!("{character}{character}"),
        '\0'..' ' | '"' | '\\' => format!("\\x{:02x}", u32::from(character)),
        _ => character.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

fn put(path: &str, text: &str, mode: u32) -> String {
    format!("put {} {} {mode:o}\n", shell_quote(path), shell_quote(text))
}

/// The script reads `managers`, `caller` and `seed.yaml` in `$INFRAKIT_BOOT_DIR`.
pub fn step(data: &BootData, setup: &ManagerSetup) -> String {
    let plugins = plugins(data, setup);
    let options = setup.options.iter().map(|(key, value)| unit_word(&format!("--set={key}={value}")));
    let arguments = Vec::from_iter(plugins.values().map(|it| unit_word(it)).chain(options)).join(" ");
    let drop_in = format!(
        "[Service]\nEnvironmentFile={ENVIRONMENT_FILE}\nExecStart=\nExecStart=/usr/bin/infrakit plugin start {arguments}\n"
    );
    let mut files = Vec::from(UNITS.map(|(name, text)| put(&format!("{UNITS_DIR}/{name}"), text, 0o644)));
    files.push(put("/etc/systemd/system/infrakit-plugins.service.d/boot.conf", &drop_in, 0o644));
    files.extend(setup.plugin_files().iter().map(|(path, text, mode)| put(path, text, *mode)));

    let own_architecture = Architecture::named(std::env::consts::ARCH);
    let others = Architecture::ALL.iter().filter(|it| Some(**it) != own_architecture);
    let needs_docker = plugins.values().any(|it| matches!(it.split(':').next(), Some("swarm" | "docker")));
    let variables = [
        ("token", data.join_token.as_str()),
        ("plugins", &Vec::from_iter(plugins.into_keys()).join(" ")),
        ("other_architectures", &Vec::from_iter(others.map(|it| it.as_str())).join(" ")),
        ("needs_docker", if needs_docker { "1" } else { "" }),
        ("is_founder", if data.is_founder { "1" } else { "" }),
    ]
    .map(|(name, value)| format!("{name}={}\n", shell_quote(value)));
    named_step(
        "start the manager",
        &format!("{}write_files() {{\n{}}}\n{WRITE_FILE}{SCRIPT}", variables.concat(), files.concat()),
    )
}

/// The last step of a founder.
pub(super) fn end_founding() -> String {
    let script =
        format!("socket={SOCKET} variable={}\n{}", model::boot::FOUNDING, include_str!("end_founding.sh"));
    named_step("let the other machines join", &script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_reach_their_files_as_text() {
        let data = serde_json::json!({"Plugins": ["east"], "Settings": {"Manager": {
            "Plugins": ["aws:east"],
            "Options": {"east.namespace": "a=\"%h $b\n"},
            "Environment": {"KEY": "it's \"$x\\"},
            "Files": {"key": "`one`\n'two'"},
        }}});
        let data: BootData = serde_json::from_value(data).unwrap();
        let script = step(&data, data.settings.manager.as_ref().unwrap());
        let script = script.replace(SCRIPT, r#"put() { printf '%s\n' "$1 $3 $2"; }; write_files"#);
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        for part in [
            r#"start "combo" "aws:east" "vanilla" "--set=east.namespace=a=\x22%%h $$b\x0a""#,
            r#"plugins.env 600 KEY="it's \"$x\\""#,
            "files/key 640 `one`\n'two'\n\n",
            MANAGER_UNIT,
        ] {
            assert!(output.contains(part), "{part} is not in {output}");
        }
    }
}
