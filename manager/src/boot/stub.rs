//! The user data of a machine that uses the boot service.

use api::JoinToken;
use spi::boot::ADMIN_USER;
use spi::ssh_keys::AuthorizedKey;
use template::shell_quote;

/// `authority` is the certificate of the cluster's CA, in DER.
pub(crate) fn render(token: &JoinToken, managers: &[&str], authority: &[u8], keys: &[String]) -> String {
    let lines = keys.iter().filter_map(|it| AuthorizedKey::parse(it).ok()).map(|it| it.to_string());
    let keys = Vec::from_iter(lines).join("\n");
    let admin = format!("user={ADMIN_USER} keys={}\n{}", shell_quote(&keys), include_str!("admin_user.sh"));
    let code = admin
        .lines()
        .filter(|_| !keys.is_empty())
        .chain(include_str!("stub.sh").lines())
        .map(str::trim_start)
        .filter(|it| !it.is_empty() && !it.starts_with('#'));
    let is_plain =
        |address: &&str| address.chars().all(|it| it.is_ascii_alphanumeric() || "-_.:[]".contains(it));
    let managers = Vec::from_iter(managers.iter().copied().filter(is_plain)).join(" ");
    let certificate = data_encoding::BASE64_MIME.encode(authority).replace('\r', "");
    let values = format!(
        "token={} managers='{managers}' ca='-----BEGIN CERTIFICATE-----\n{certificate}-----END CERTIFICATE-----'",
        token.expose()
    );
    // `kit::boot::join` recognizes the stub by its first two lines.
    ["#!/bin/sh", "# infrakit stub", &values].into_iter().chain(code).flat_map(|it| [it, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stub_of_a_large_cluster_is_small_and_has_no_foreign_code() {
        let token = JoinToken::draw(api::Fingerprint::of(&vec![0].into()));
        let mut managers = vec!["[2001:0db8:0000:0000:0000:0000:0000:0001]:7701"; 7];
        managers.push("';reboot;':1");
        let stub = render(&token, &managers, &[0; 500], &[]);
        assert!(stub.len() < 4096 && !stub.contains(";reboot;"), "{} bytes", stub.len());
        let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        let with_user = render(&token, &managers, &[0; 500], &[format!("{key} ';reboot;'")]);
        assert!(with_user.contains(&format!("keys='{key}'\n")) && !stub.contains("useradd"));
    }

    #[test]
    fn the_options_of_every_key_reach_the_machine_as_text() {
        let token = JoinToken::draw(api::Fingerprint::of(&vec![0].into()));
        let key = spi::ssh_keys::PublicKey::ed25519([1; 32]);
        let keys = [key.to_string(), format!(r#"command="echo 'a' $HOME \n",no-pty {key}"#)];
        let stub = render(&token, &[], &[0], &keys);
        let assignment = &stub[stub.find("user=").unwrap()..stub.find("groupadd").unwrap()];
        let script = format!(r#"{assignment}printf %s "$keys""#);
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), keys.join("\n"));
    }
}
