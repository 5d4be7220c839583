//! Finds the operator's private key for one of a cluster's public keys: in a file, or in the agent that `ssh` would use.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use model::draft::decode_text_lossy;
use sha2::{Digest, Sha256};
use spi::ssh_keys::{AuthorizedKey, PrivateKeyFile, PublicKey};
use tempfile::NamedTempFile;

use super::home;
use super::ssh::{ALIAS, USER_CONFIG};
use crate::exit;
use crate::failure::Failure;
use crate::managers::contexts::write_privately;

const MAX_KEY_FILE_BYTES: usize = 256 << 10;
const MAX_MESSAGE_BYTES: usize = 200;

/// The output of `ssh -G`.
static SETTINGS: LazyLock<Result<String, String>> = LazyLock::new(|| {
    let mut config = NamedTempFile::new().map_err(|it| it.to_string())?;
    config.write_all(USER_CONFIG.as_bytes()).map_err(|it| it.to_string())?;
    output(Command::new("ssh").arg("-G").arg("-F").arg(config.path()).arg(ALIAS))
});

/// The output of `ssh-add -L`, which does not read the configuration itself.
static AGENT_KEYS: LazyLock<Result<String, String>> = LazyLock::new(|| {
    let socket = match values(SETTINGS.as_ref()?, "identityagent").next() {
        Some("none") => return Err("your SSH configuration has `IdentityAgent none`".to_owned()),
        None | Some("SSH_AUTH_SOCK") => std::env::var_os("SSH_AUTH_SOCK"),
        Some(value) => value.strip_prefix('$').map_or_else(|| Some(in_home(value).into()), std::env::var_os),
    };
    let socket = socket.ok_or("neither SSH_AUTH_SOCK nor IdentityAgent names an SSH agent")?;
    output(Command::new("ssh-add").arg("-L").env("SSH_AUTH_SOCK", &socket))
        .map_err(|why| format!("the SSH agent at {}: {why}", socket.display()))
});

/// The files that `ssh` should try. Without them, an agent with many keys would use up the server's attempts.
pub struct Identities<'a> {
    cluster: &'a str,
    pub files: Vec<PathBuf>,
    /// Whether one of the keys works without a passphrase.
    is_usable: bool,
    problems: Vec<String>,
}

impl<'a> Identities<'a> {
    /// `public_files` are those that the keys were read from.
    pub fn find(cluster: &'a str, keys: &[PublicKey], public_files: &[PathBuf]) -> Self {
        let mut found = Self { cluster, files: Vec::new(), is_usable: false, problems: Vec::new() };
        found.add_beside(public_files, keys);
        if !found.is_usable {
            let mut others = public_files_in_home(keys);
            others.retain(|it| !public_files.contains(it));
            found.add_beside(&others, keys);
        }
        if !found.is_usable {
            found.add_configured(keys);
        }
        if !found.is_usable {
            found.add_from_agent(keys);
        }
        found
    }

    /// Adds a private key, or a copy if ssh cannot read its line ends or its encoding. Returns the file, unless it has a passphrase.
    pub fn add(&mut self, path: &Path) -> Option<PathBuf> {
        let added = self.try_add(path);
        added.map_err(|why| self.problems.push(format!("{} {why}", path.display()))).ok()
    }

    fn try_add(&mut self, path: &Path) -> Result<PathBuf, String> {
        let bytes =
            spi::read_limited(path, MAX_KEY_FILE_BYTES).map_err(|it| format!("cannot be read: {it}"))?;
        let key = PrivateKeyFile::parse(&bytes).map_err(|it| it.to_string())?;
        let file = if key.text.as_bytes() == bytes {
            PrivateKeyFile::check_mode(path).map_err(|it| it.to_string())?;
            path.to_owned()
        } else {
            self.store(&key.text)?
        };
        if !self.files.contains(&file) {
            self.files.push(file.clone());
        }
        if key.has_passphrase { Err("has a passphrase".to_owned()) } else { Ok(file) }
    }

    fn add_beside(&mut self, public_files: &[PathBuf], keys: &[PublicKey]) {
        for public in public_files {
            let private = public.with_extension("");
            if private == *public || !private.is_file() {
                continue;
            }
            match self.add(&private).map(|it| public_half(&it)) {
                Some(Ok(key)) if keys.contains(&key) => self.is_usable = true,
                Some(Ok(_)) => self.problems.push(format!("{} is another key", private.display())),
                Some(Err(why)) => self.problems.push(why),
                None => {}
            }
        }
    }

    fn add_configured(&mut self, keys: &[PublicKey]) {
        let mut files = values(SETTINGS.as_deref().unwrap_or_default(), "identityfile").map(in_home);
        if let Some(file) =
            files.find(|it| it.is_file() && public_half(it).is_ok_and(|key| keys.contains(&key)))
        {
            self.files.push(file);
            self.is_usable = true;
        }
    }

    /// For a file with a public key, ssh asks the agent.
    fn add_from_agent(&mut self, keys: &[PublicKey]) {
        let listed = match &*AGENT_KEYS {
            Ok(listed) => listed,
            Err(why) => return self.problems.push(why.clone()),
        };
        let mut held = listed.lines().filter_map(|it| PublicKey::parse(it).ok());
        match held.find(|it| keys.contains(it)).map(|key| self.store(&format!("{key}\n"))) {
            Some(Ok(file)) => {
                self.files.push(file);
                self.is_usable = true;
            }
            Some(Err(why)) => self.problems.push(format!("the key {why}")),
            None => self.problems.push("the SSH agent has only other keys".to_owned()),
        }
    }

    /// The file is in the cluster's directory, because a Docker context needs it after this command.
    fn store(&self, key: &str) -> Result<PathBuf, String> {
        let write = || {
            let name = data_encoding::HEXLOWER.encode(&Sha256::digest(key)[..8]);
            let path = home::directory(self.cluster)?.join("keys").join(name);
            if !path.exists() {
                write_privately(&path, key)?;
            }
            Ok(path)
        };
        write().map_err(|it: Failure| format!("cannot be prepared for ssh: {}: {}", it.what, it.cause))
    }

    /// Fails unless `ssh` can use one of the keys without a passphrase.
    pub fn check(&self) -> Result<(), Failure> {
        if self.is_usable {
            return Ok(());
        }
        Err(Failure::new("Access.SSHKey or Access.Users: found no usable private key, in a file or in your SSH agent")
            .cause(self.problems.join("\n"))
            .remedy(
                "put the private key beside the public key, or run `ssh-add` if it has a passphrase; nothing was changed",
            )
            .exit(exit::INVALID_FILE))
    }
}

/// Reads a `.pub` file or `authorized_keys`. The inner error follows the file's name.
pub(crate) fn read_public_file(
    path: &Path,
) -> std::io::Result<Result<Vec<AuthorizedKey>, spi::ssh_keys::KeyError>> {
    let bytes = spi::read_limited(path, MAX_KEY_FILE_BYTES)?;
    if bytes.len() > MAX_KEY_FILE_BYTES {
        return Err(std::io::ErrorKind::FileTooLarge.into());
    }
    Ok(AuthorizedKey::parse_all(&decode_text_lossy(&bytes)))
}

/// The `.pub` files in `~/.ssh` that have one of the keys.
fn public_files_in_home(keys: &[PublicKey]) -> Vec<PathBuf> {
    let has_key = |path: &PathBuf| {
        let entries = read_public_file(path).into_iter().flatten().flatten();
        entries.map(|it| it.key).any(|it| keys.contains(&it))
    };
    let files = std::fs::read_dir(in_home("~/.ssh")).into_iter().flatten().flatten().map(|it| it.path());
    files.filter(|it| it.extension().is_some_and(|suffix| suffix == "pub")).filter(has_key).collect()
}

/// Asks ssh-keygen, which refuses what ssh refuses.
pub(crate) fn public_half(private: &Path) -> Result<PublicKey, String> {
    let line = output(Command::new("ssh-keygen").args(["-y", "-P", "", "-f"]).arg(private))?;
    PublicKey::parse(&line).map_err(|it| format!("the public half of {} {it}", private.display()))
}

fn values<'a>(settings: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    settings.lines().filter_map(move |it| it.strip_prefix(name)?.strip_prefix(' '))
}

/// `ssh -G` does not expand the paths of identities.
fn in_home(path: &str) -> PathBuf {
    let rest = path.strip_prefix("~/").or(path.strip_prefix("%d/"));
    rest.and_then(|it| home::in_home(it).ok()).unwrap_or_else(|| path.into())
}

/// The error is what the program has printed.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output().map_err(|error| {
        format!("cannot run {}: {error}; install OpenSSH's client", command.get_program().display())
    })?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => {
            Err(kit::process::tail(&[output.stdout, output.stderr].concat(), MAX_MESSAGE_BYTES)
                .replace('\r', ""))
        }
    }
}
