//! The user data of a machine that uses the boot service.

use api::JoinToken;
use spi::boot::{ADMIN_USER, public_key};

/// `authority` is the certificate of the cluster's CA, in DER.
pub(crate) fn render(token: &JoinToken, managers: &[&str], authority: &[u8], keys: &[String]) -> String {
    let keys = Vec::from_iter(keys.iter().filter_map(|it| public_key(it))).join("\n");
    let admin = format!("user={ADMIN_USER} keys='{keys}'\n{}", include_str!("admin_user.sh"));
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
}
