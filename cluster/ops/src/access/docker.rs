//! A Swarm's Docker context. Docker passes no options to `ssh`, so the context names a host in the user's SSH configuration.

use std::path::{Path, PathBuf};

use blueprint::SshLogin;
use model::Description;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use spi::boot::ADMIN_USER;
use template::shell_quote;

use super::home;
use super::ssh::{Logins, Remote, quoted};
use crate::console;
use crate::failure::Failure;
use crate::managers::contexts::write_privately;

const HOST_FILE: &str = "ssh_host";
const SSH_CONFIG: &str = ".ssh/config";

/// Clusters in different configuration directories can have the same name.
fn alias(cluster: &str) -> String {
    let digest = Sha256::digest(home::directory(cluster).unwrap_or_default().as_os_str().as_encoded_bytes());
    format!("{cluster}.{}.infrakit", data_encoding::HEXLOWER.encode(&digest[..3]))
}

fn docker_directory() -> Result<PathBuf, Failure> {
    std::env::var_os("DOCKER_CONFIG")
        .filter(|it| !it.is_empty())
        .map_or_else(|| home::in_home(".docker"), |it| Ok(it.into()))
}

fn read_json(path: &Path) -> Option<Value> {
    serde_json::from_str(&spi::read_text(path).ok()?).ok()
}

/// The name and the directory of the cluster's context.
fn find(cluster: &str) -> Result<Option<(String, PathBuf)>, Failure> {
    let all = std::fs::read_dir(docker_directory()?.join("contexts/meta")).into_iter().flatten().flatten();
    Ok(all.map(|it| it.path()).find_map(|path| {
        let meta = read_json(&path.join("meta.json"))?;
        let is_own = meta["Endpoints"]["docker"]["Host"] == format!("ssh://{}", alias(cluster));
        is_own.then_some((meta["Name"].as_str()?.to_owned(), path))
    }))
}

/// `Include` takes a glob pattern.
fn pattern_of(path: &Path) -> Result<String, Failure> {
    let literal = |it: char| if "[*?".contains(it) { format!("[{it}]") } else { it.to_string() };
    Ok(quoted(path)?.chars().map(literal).collect())
}

fn include_line(cluster: &str) -> Result<String, Failure> {
    Ok(format!("Include {}\n", pattern_of(&home::directory(cluster)?.join("ssh_config"))?))
}

/// Fails if [`add`] could not create the context.
pub fn check() -> Result<(), Failure> {
    // A configuration manager may own that file, so this is no error.
    if let Err(error) = home::check_writable(&home::in_home(SSH_CONFIG)?) {
        console::warn(&format!(
            "cannot write ~/{SSH_CONFIG}: {error}; the Docker context will need a line there, which this command prints at the end"
        ));
    }
    let store = docker_directory()?.join("contexts/meta");
    home::check_writable(&store).map_err(|error| {
        Failure::new(format!("cannot add a Docker context to {}", store.display()))
            .cause(error.to_string())
            .remedy("make that directory writable, or name another in DOCKER_CONFIG; nothing was changed")
    })
}

/// Points the context at a control-plane machine.
pub async fn select(logins: &Logins<'_>, machine: &Description) -> Result<(), Failure> {
    let path = home::directory(logins.name)?.join(HOST_FILE);
    let text = logins.config(&alias(logins.name), machine, None)?;
    if home::read(&path)? == text {
        return Ok(());
    }
    let remote = logins.remote(machine, None)?;
    // Docker's client does not use sudo. The group gives a user with sudo no further rights.
    if !["root", ADMIN_USER].contains(&remote.login.user.as_str()) {
        let user = shell_quote(&remote.login.user);
        remote
            .run(&format!("id -nG {user} | tr ' ' '\\n' | grep -qx docker || gpasswd -a {user} docker"))
            .await?;
    }
    write_privately(&path, &text)
}

/// Docker takes everything that arrives for the engine's reply, and no option of ssh bypasses the login shell.
pub(crate) async fn warn_of_login_output(remote: &Remote) {
    if remote.has_login_output().await.unwrap_or(false) {
        let SshLogin { user, address, .. } = &remote.login;
        console::warn(&format!(
            "the login shell of {user} on {address} prints text, which breaks the Docker context; on each control-plane machine, let \
             that shell print only in interactive sessions, as with `[[ $- = *i* ]] || return` at the top of ~/.bashrc"
        ));
    }
}

/// Returns the name of the context.
pub fn add(cluster: &str) -> Result<String, Failure> {
    let directory = home::directory(cluster)?;
    let alias = alias(cluster);
    let word = |path: PathBuf| quoted(&path).map(|_| shell_quote(&path.to_string_lossy()));
    // ssh runs the command before it reads the next line, so it gets a machine that still exists.
    let text = format!(
        "Match originalhost {alias} exec \"env XDG_CONFIG_HOME={} {} cluster refresh {cluster}\"\nMatch all\nInclude {}\n",
        word(home::config_home(cluster)?)?,
        word(home::own_program())?,
        pattern_of(&directory.join(HOST_FILE))?
    );
    write_privately(&directory.join("ssh_config"), &text)?;
    let line = include_line(cluster)?;
    if let Err(failure) = set_line(&home::in_home(SSH_CONFIG)?, &line, true) {
        console::warn(&format!(
            "{}; the Docker context needs this as its first line: {}",
            failure.what,
            line.trim()
        ));
    }
    if let Some((name, _)) = find(cluster)? {
        return Ok(name);
    }
    let store = docker_directory()?.join("contexts/meta");
    let file =
        |name: &str| store.join(data_encoding::HEXLOWER.encode(&Sha256::digest(name))).join("meta.json");
    let name = home::first_name(cluster, |it| it != "default" && it.len() > 1 && !file(it).exists());
    let meta = json!({
        "Name": name,
        "Metadata": {"Description": format!("InfraKit cluster {cluster}")},
        "Endpoints": {"docker": {"Host": format!("ssh://{alias}"), "SkipTLSVerify": false}},
    });
    write_privately(&file(&name), meta.to_string()).map(|()| name)
}

/// Makes the context independent of InfraKit, and binds it to one machine. Without a context, it adds one if `is_wanted`.
/// Returns the context's name.
pub(crate) async fn detach(
    mut logins: Logins<'_>,
    machine: &Description,
    is_wanted: bool,
) -> Result<Option<String>, Failure> {
    let cluster = logins.name;
    if is_wanted {
        select(&logins, machine).await?;
        add(cluster)?;
    }
    let Some((name, directory)) = find(cluster)? else { return Ok(None) };
    select(&logins, machine).await?;
    // That directory has only public halves of the keys in an agent, and is about to be removed.
    let own = home::directory(cluster)?;
    logins.identities.retain(|it| !it.starts_with(&own));
    let alias = alias(cluster).replace(".infrakit", ".swarm");
    let path = home::in_home(&format!(".ssh/{alias}.conf"))?;
    write_privately(&path, logins.config(&alias, machine, None)? + "Match all\n")?;
    set_line(&home::in_home(SSH_CONFIG)?, &format!("Include {}\n", pattern_of(&path)?), true)?;
    let meta = json!({"Name": name, "Metadata": {}, "Endpoints": {"docker": {"Host": format!("ssh://{alias}"), "SkipTLSVerify": false}}});
    write_privately(&directory.join("meta.json"), meta.to_string()).map(|()| Some(name))
}

pub fn remove(cluster: &str) -> Result<(), Failure> {
    if let Some((name, directory)) = find(cluster)? {
        let path = docker_directory()?.join("config.json");
        // Docker refuses every command while its current context is missing.
        if let Some(mut config) = read_json(&path).filter(|it| it["currentContext"] == name.as_str()) {
            config["currentContext"] = json!("default");
            home::replace(&path, format!("{config:#}\n"))?;
        }
        home::remove_directory(&directory)?;
    }
    set_line(&home::in_home(SSH_CONFIG)?, &include_line(cluster)?, false)
}

/// Puts a line at the top of a file, or removes it. ssh reads bytes, so the other lines may be in any encoding.
fn set_line(path: &Path, line: &str, is_wanted: bool) -> Result<(), Failure> {
    let old = home::read_bytes(path)?;
    let mut lines = Vec::from_iter(old.split_inclusive(|it| *it == b'\n'));
    let is_ours = |it: &&[u8]| it.trim_ascii() == line.trim().as_bytes();
    match (lines.iter().any(is_ours), is_wanted) {
        (false, true) => lines.insert(0, line.as_bytes()),
        (true, false) => lines.retain(|it| !is_ours(it)),
        _ => return Ok(()),
    }
    home::replace(path, lines.concat())
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_included_path_is_no_pattern() {
        assert_eq!(super::pattern_of("/a(b)[c]*?".as_ref()).unwrap(), r#""/a(b)[[]c][*][?]""#);
    }

    #[test]
    fn an_ssh_configuration_in_another_encoding_keeps_its_bytes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("config");
        let original = b"# Ren\xe9\r\nHost a\r\n";
        std::fs::write(&path, original).unwrap();
        for _ in 0..2 {
            super::set_line(&path, "Include x\n", true).unwrap();
            assert_eq!(std::fs::read(&path).unwrap(), [&b"Include x\n"[..], original].concat());
        }
        super::set_line(&path, "Include x\n", false).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), original);
    }
}
