//! Reads SSH keys as OpenSSH does, and names what is wrong with them.

mod host;

use std::fmt;

use ssh_key::Algorithm;
use ssh_key::public::{Ed25519PublicKey, KeyData};
use types::document::decode_text_lossy;

pub use host::{Fingerprint, generate_host_key};

/// How every public key begins in Base64, because of the length of its type's name.
const KEY_START: &str = "AAAA";
/// The options in sshd(8). sshd ignores a line with any other, which would lock the key's owner out.
const OPTIONS: &str = "agent-forwarding cert-authority command environment expiry-time from no-agent-forwarding \
    no-port-forwarding no-pty no-touch-required no-user-rc no-x11-forwarding permitlisten permitopen port-forwarding \
    principals pty restrict touch-required tunnel user-rc verify-required x11-forwarding";

/// Begins the line of a user's key. Unlike a comment, an option survives in user data. By default, sshd ignores this one.
const USER_MARK: &str = "environment=\"INFRAKIT_USER=";

/// Why a text is not the expected key. Each message has the form `WHAT; REMEDY`, follows the text's name, and quotes no key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum KeyError {
    #[error("is not a public key; use the line in a .pub file, which begins with a type such as ssh-ed25519")]
    NotPublic,
    #[error("is not a private key; use the file that ssh-keygen has written, without `.pub`")]
    NotPrivate,
    #[error(
        "is a private key; use the public key, whose file ends in .pub, or print it with `ssh-keygen -y -f FILE`"
    )]
    Private,
    #[error("has a key that is cut off or damaged; copy the whole key again")]
    Damaged,
    #[error("has a passphrase, which a manager cannot enter; create a separate key with `ssh-keygen -N ''`")]
    Passphrase,
    #[error(
        "is in PuTTY's format; convert it with `puttygen FILE -O private-openssh -o KEY`, and print its public key with `puttygen FILE -L`"
    )]
    Putty,
    #[error("is in the format of RFC 4716, which PuTTY saves; convert it with `ssh-keygen -i -f FILE`")]
    Rfc4716,
    #[error("is a public key in PEM format; convert it with `ssh-keygen -i -m PKCS8 -f FILE`")]
    Pem,
    #[error("has the mode {0:04o}, and ssh ignores a key that others can access; run `chmod 600` on it")]
    Mode(u32),
    #[error("is a certificate; use the public key that it certifies")]
    Certificate,
    #[error("has text before the key that is no option of authorized_keys; remove that text")]
    UnknownOption,
    #[error("is marked with @revoked or @cert-authority; use the host's own key")]
    Marked,
    #[error("has several keys; write each key separately")]
    Several,
    #[error("has the keys of several hosts; keep only this host's line")]
    SeveralHosts,
    #[error("(line {0}) {1}")]
    InLine(usize, Box<KeyError>),
}

/// A public key. It is displayed as its type and its data, without the comment, and is then safe in a shell's single quotes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    kind: String,
    data: String,
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.data)
    }
}

impl PublicKey {
    /// Reads the one line of a `.pub` file.
    pub fn parse(line: &str) -> Result<Self, KeyError> {
        match AuthorizedKey::parse(line)? {
            entry if entry.options.is_empty() => Ok(entry.key),
            _ => Err(KeyError::NotPublic),
        }
    }

    /// Reads a host's key: its `.pub` file, or its lines from `known_hosts` or `ssh-keyscan`, of which the first counts.
    pub fn of_host(text: &str) -> Result<Self, KeyError> {
        let keys = read_lines(text, |line| match line.starts_with('@') {
            true => Err(KeyError::Marked),
            false => Ok(Self::after_field(line)?.1),
        })?;
        let is_contradicted = |key: &Self| keys.iter().any(|it| it.kind == key.kind && it != key);
        if keys.iter().any(is_contradicted) {
            return Err(KeyError::SeveralHosts);
        }
        keys.into_iter().next().ok_or(KeyError::NotPublic)
    }

    /// The Ed25519 key with these bytes.
    pub fn ed25519(bytes: [u8; 32]) -> Self {
        let key = ssh_key::PublicKey::from(KeyData::Ed25519(Ed25519PublicKey(bytes)));
        let line = key.to_openssh().expect("an Ed25519 key has a fixed length");
        Self::at_start(&line).expect("the library reads what it has written")
    }

    /// The value of ssh's option `HostKeyAlgorithms` with which a server presents this key.
    pub fn host_key_algorithms(&self) -> &str {
        if self.kind == "ssh-rsa" { "rsa-sha2-512,rsa-sha2-256" } else { &self.kind }
    }

    /// Whether the private half is on a FIDO device, which may need a touch or a PIN.
    pub fn is_on_security_key(&self) -> bool {
        self.kind.starts_with("sk-")
    }

    fn at_start(line: &str) -> Result<Self, KeyError> {
        let mut words = line.split_whitespace();
        let kind = words.next().unwrap_or_default();
        let data = words.next().unwrap_or_default();
        if kind.ends_with("-cert-v01@openssh.com") {
            return Err(KeyError::Certificate);
        }
        match ssh_key::PublicKey::from_openssh(&format!("{kind} {data}")) {
            Ok(_) => Ok(Self { kind: kind.to_owned(), data: data.to_owned() }),
            Err(_) if is_key_type(kind) && data.starts_with(KEY_START) => Err(KeyError::Damaged),
            Err(_) => Err(KeyError::NotPublic),
        }
    }

    /// A key, and the optional field before it. The library's reader of such lines refuses options with a space or a `#`.
    fn after_field(line: &str) -> Result<(&str, Self), KeyError> {
        match Self::at_start(line) {
            Err(KeyError::NotPublic) => {
                let field = split_unquoted(line, char::is_whitespace).next().unwrap_or_default();
                Ok((field, Self::at_start(&line[field.len()..])?))
            }
            result => Ok(("", result?)),
        }
    }
}

/// A line of `authorized_keys`. It is displayed with its options, because a key without them would have more rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorizedKey {
    options: String,
    /// The key without the options.
    pub key: PublicKey,
}

impl fmt::Display for AuthorizedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.options.as_str() {
            "" => self.key.fmt(f),
            options => write!(f, "{options} {}", self.key),
        }
    }
}

impl AuthorizedKey {
    /// Reads a text with exactly one key.
    pub fn parse(line: &str) -> Result<Self, KeyError> {
        let [key] = Self::parse_all(line)?.try_into().map_err(|_| KeyError::Several)?;
        Ok(key)
    }

    /// Reads a `.pub` file or `authorized_keys`, with at least one key. Unlike sshd, it skips no damaged line.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, KeyError> {
        read_lines(text, |line| {
            let (options, key) = PublicKey::after_field(line)?;
            let entry = Self { options: options.to_owned(), key };
            let is_known = |name: &str| OPTIONS.split(' ').any(|it| it.eq_ignore_ascii_case(name));
            let is_valid = entry.option_names().all(is_known) && !options.contains(char::is_control);
            if is_valid { Ok(entry) } else { Err(KeyError::UnknownOption) }
        })
    }

    /// The same key, marked as that of a cluster's user. `expiry` is `YYYYMMDDHHMMSS`, from which sshd itself refuses the key.
    pub fn of_user(&self, name: &str, expiry: Option<&str>) -> Self {
        let mut options = vec![format!("{USER_MARK}{name}\"")];
        options.extend(expiry.map(|it| format!("expiry-time=\"{it}\"")));
        options.extend(Some(self.options.clone()).filter(|it| !it.is_empty()));
        Self { options: options.join(","), key: self.key.clone() }
    }

    /// Whether the line comes from [`Self::of_user`].
    pub fn is_of_user(&self) -> bool {
        self.options.starts_with(USER_MARK)
    }

    /// Whether the key's owner can run commands of their own choice with the key itself.
    pub fn allows_commands(&self) -> bool {
        !self.option_names().any(|it| ["command", "cert-authority"].contains(&&*it.to_ascii_lowercase()))
    }

    fn option_names(&self) -> impl Iterator<Item = &str> {
        let options = split_unquoted(&self.options, |it| it == ',').filter(|it| !it.is_empty());
        options.map(|it| it.split_once("=\"").map_or(it, |(name, _)| name))
    }
}

/// The file of a private key.
pub struct PrivateKeyFile {
    /// As ssh needs it: in UTF-8 without a byte-order mark, and with LF after every line.
    pub text: String,
    /// Whether the key is encrypted.
    pub has_passphrase: bool,
}

impl PrivateKeyFile {
    /// Fails if ssh would ignore the file because of its permissions.
    pub fn check_mode(path: &std::path::Path) -> Result<(), KeyError> {
        use std::os::unix::fs::MetadataExt;
        let own = path.metadata().ok().filter(|it| it.uid() == rustix::process::getuid().as_raw());
        match own.map(|it| it.mode() & 0o777) {
            Some(mode) if mode & 0o077 != 0 => Err(KeyError::Mode(mode)),
            _ => Ok(()),
        }
    }

    /// Reads a key in OpenSSH's format or in PEM. Of a key in PEM, as clouds issue them, only the envelope is checked.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeyError> {
        let written = decode_text_lossy(bytes);
        match other_format(&written) {
            Some(KeyError::Private) => {}
            Some(KeyError::Putty) => return Err(KeyError::Putty),
            _ => return Err(KeyError::NotPrivate),
        }
        // An empty line ends the headers of an encrypted key. Elsewhere, ssh refuses it.
        let has_headers = written.contains("Proc-Type: 4,ENCRYPTED");
        let kept = lines(&written).filter(|it| has_headers || !it.is_empty());
        let text: String = kept.flat_map(|it| [it, "\n"]).collect();
        let blocks = pem::parse_many(&text).map_err(|_| KeyError::Damaged)?;
        let block = blocks.iter().find(|it| it.tag().ends_with("PRIVATE KEY")).ok_or(KeyError::Damaged)?;
        let has_passphrase = match block.tag() {
            "OPENSSH PRIVATE KEY" => ssh_key::PrivateKey::from_bytes(block.contents())
                .map_err(|_| KeyError::Damaged)?
                .is_encrypted(),
            tag => has_headers || tag == "ENCRYPTED PRIVATE KEY",
        };
        Ok(Self { text, has_passphrase })
    }
}

/// Whether the text is meant as a key, possibly a wrong one, rather than as a path.
pub fn is_key_text(text: &str) -> bool {
    let words = Vec::from_iter(text.split_whitespace());
    let is_key_data = |word: &&str| word.starts_with(KEY_START) && word.len() > 32;
    let begins_with_type = matches!(words[..], [kind, _, ..] if is_key_type(kind));
    begins_with_type || words.iter().any(is_key_data) || other_format(text).is_some()
}

fn is_key_type(word: &str) -> bool {
    Algorithm::new(word).is_ok_and(|it| !matches!(it, Algorithm::Other(_)))
}

/// The error for a text that is in one of the formats that have a header.
fn other_format(text: &str) -> Option<KeyError> {
    let headers = [
        ("PuTTY-User-Key-File-", KeyError::Putty),
        ("PRIVATE KEY-----", KeyError::Private),
        ("BEGIN SSH2 PUBLIC KEY", KeyError::Rfc4716),
        ("PUBLIC KEY-----", KeyError::Pem),
    ];
    headers.into_iter().find(|(header, _)| text.contains(header)).map(|(_, error)| error)
}

/// The trimmed lines. Files that were joined have a byte-order mark in the middle.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|it| it.split('\r')).map(|it| it.trim_start_matches('\u{feff}').trim())
}

/// Reads the lines that are neither empty nor comments, of which there must be at least one.
fn read_lines<T>(text: &str, read: impl Fn(&str) -> Result<T, KeyError>) -> Result<Vec<T>, KeyError> {
    let entries = lines(text).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let entries = Vec::from_iter(entries);
    let explain = |error, number| match other_format(text) {
        Some(format) => format,
        None if entries.len() > 1 => KeyError::InLine(number, Box::new(error)),
        None => error,
    };
    if entries.is_empty() {
        return Err(KeyError::NotPublic);
    }
    entries.iter().map(|(line, number)| read(line).map_err(|it| explain(it, *number))).collect()
}

/// Splits at the separators outside of double quotes. As in sshd, `\"` is no quote.
fn split_unquoted(text: &str, is_separator: fn(char) -> bool) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut previous = ' ';
    text.split(move |it: char| {
        is_quoted ^= it == '"' && previous != '\\';
        previous = it;
        !is_quoted && is_separator(it)
    })
}

#[cfg(test)]
mod tests;
