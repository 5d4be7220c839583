use std::process::Command;

use super::*;

const PUTTY: &str = "PuTTY-User-Key-File-3: ssh-ed25519\r\nEncryption: none\r\n";

fn key(number: u8) -> String {
    PublicKey::ed25519([number; 32]).to_string()
}

/// The private and the public file that ssh-keygen writes with these arguments.
fn generate(arguments: &[&str]) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key");
    assert!(Command::new("ssh-keygen").arg("-qf").arg(&path).args(arguments).status().unwrap().success());
    let read = |path| std::fs::read_to_string(path).unwrap();
    (read(path.clone()), read(path.with_extension("pub")))
}

#[test]
fn every_key_of_an_authorized_keys_file_is_read_with_its_options() {
    let options = r#"from="10.0.0.0/8,192.0.2.1",command="echo \"a # b\"",No-Pty"#;
    let text = format!(
        "# team\r\n\r\n  {}\tRen\u{fffd} at home\r\n\u{feff}no-pty {}\n{options} {} c",
        key(1),
        key(2),
        key(3)
    );
    let keys = AuthorizedKey::parse_all(&text).unwrap();
    let expected = [key(1), format!("no-pty {}", key(2)), format!("{options} {}", key(3))];
    assert_eq!(Vec::from_iter(keys.iter().map(ToString::to_string)), expected);
    assert_eq!(Vec::from_iter(keys.iter().map(AuthorizedKey::allows_commands)), [true, true, false]);
}

#[test]
fn each_wrong_public_key_is_named() {
    let whole = key(1);
    let cut = &whole[..whole.len() - 8];
    for (text, expected) in [
        (String::new(), KeyError::NotPublic),
        ("ssh-ed25519 REPLACE".to_owned(), KeyError::NotPublic),
        (cut.to_owned(), KeyError::Damaged),
        (whole.replace("ssh-ed25519", "ssh-rsa"), KeyError::Damaged),
        (format!("{whole}\n\n{cut}"), KeyError::InLine(3, Box::new(KeyError::Damaged))),
        (format!("no-ptty {whole}"), KeyError::UnknownOption),
        (format!("from=\"a {whole}"), KeyError::NotPublic),
        (generate(&["-N", "", "-t", "ed25519"]).0, KeyError::Private),
        (PUTTY.to_owned(), KeyError::Putty),
        ("---- BEGIN SSH2 PUBLIC KEY ----\nAAAA".to_owned(), KeyError::Rfc4716),
        ("-----BEGIN PUBLIC KEY-----\nMIIB".to_owned(), KeyError::Pem),
        ("ssh-ed25519-cert-v01@openssh.com AAAA".to_owned(), KeyError::Certificate),
    ] {
        assert_eq!(AuthorizedKey::parse_all(&text), Err(expected), "{text}");
    }
}

#[test]
fn a_host_key_may_come_from_known_hosts() {
    let own = key(1);
    let (_, other_type) = generate(&["-N", "", "-t", "ecdsa"]);
    for text in [
        format!("{own} root@host\n"),
        format!("[host.example]:2222,192.0.2.1 {own}"),
        format!("|1|c2FsdA==|aGFzaA== {own}"),
        format!("# host:22 SSH-2.0-OpenSSH\nhost {own}\nhost {other_type}"),
    ] {
        assert_eq!(PublicKey::of_host(&text).unwrap().to_string(), own, "{text}");
    }
    assert_eq!(PublicKey::of_host(&format!("@revoked host {own}")), Err(KeyError::Marked));
    assert_eq!(PublicKey::of_host(&format!("a {own}\nb {}", key(2))), Err(KeyError::SeveralHosts));
}

#[test]
fn a_private_key_is_repaired_or_its_fault_is_named() {
    for format in [["ed25519", "RFC4716"], ["rsa", "RFC4716"], ["ecdsa", "PEM"], ["ecdsa", "PKCS8"]] {
        let with_passphrase = |passphrase| generate(&["-N", passphrase, "-t", format[0], "-m", format[1]]);
        let (private, public) = with_passphrase("");
        let from_windows = format!("\u{feff}{}", private.trim_end().replace('\n', " \r\n"));
        let file = PrivateKeyFile::parse(from_windows.as_bytes()).unwrap();
        assert!(file.text == private && !file.has_passphrase, "{format:?}");
        assert!(public.starts_with(&PublicKey::parse(&public).unwrap().to_string()));

        let (encrypted, _) = with_passphrase("a passphrase");
        let file = PrivateKeyFile::parse(encrypted.as_bytes()).unwrap();
        assert!(file.text == encrypted && file.has_passphrase, "{format:?}");

        let cut = &private[..private.len() / 2];
        for (text, expected) in
            [(cut, KeyError::Damaged), (&public, KeyError::NotPrivate), (PUTTY, KeyError::Putty)]
        {
            assert_eq!(PrivateKeyFile::parse(text.as_bytes()).err(), Some(expected), "{format:?}");
        }
    }
}

#[test]
fn a_wrong_key_is_not_taken_for_a_path() {
    for text in
        [&key(1)[..40], &key(1)[12..], "ssh-ed25519 REPLACE", PUTTY, "-----BEGIN RSA PRIVATE KEY----- MII"]
    {
        assert!(is_key_text(text), "{text}");
    }
    for path in ["~/.ssh/id_ed25519.pub", "ssh-rsa", "AAAA.pub", "me@example.com key.pub"] {
        assert!(!is_key_text(path), "{path}");
    }
}
