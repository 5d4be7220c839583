//! The boot step for `BootService.Firewall`, and the script that gives a running machine new rules where its agent cannot.

use kit::boot::{APT_INSTALL, WRITE_FILE, named_step};
use template::shell_quote;

const FUNCTIONS: &str = include_str!("firewall.sh");

fn script(rules: &str, function: &str) -> String {
    format!("rules={}\n{APT_INSTALL}{WRITE_FILE}{FUNCTIONS}{function}\n", shell_quote(rules))
}

pub(super) fn step(rules: &str) -> String {
    named_step("set up the firewall", &script(rules, "install_firewall"))
}

pub fn update_script(rules: &str) -> String {
    script(rules, "update_firewall")
}
