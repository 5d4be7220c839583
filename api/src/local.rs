//! Managers on this machine: each has a local socket, found by the address it listens on. Access to the
//! socket authenticates the user.

use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directory with the sockets of this user's managers: `$INFRAKIT_RUNTIME_DIR`, or `/run/infrakit` for
/// root and its owner, or `$XDG_RUNTIME_DIR/infrakit`, or a directory of the user in the temporary directory.
pub fn runtime_dir() -> PathBuf {
    let named = |name: &str| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let user = rustix::process::geteuid();
    named("INFRAKIT_RUNTIME_DIR")
        .or_else(|| (user.is_root() || owns(SYSTEM, user.as_raw())).then(|| PathBuf::from(SYSTEM)))
        .or_else(|| named("XDG_RUNTIME_DIR").map(|it| it.join("infrakit")))
        .unwrap_or_else(|| std::env::temp_dir().join(format!("infrakit-{}", user.as_raw())))
}

/// The runtime directory of the system service.
const SYSTEM: &str = "/run/infrakit";

fn owns(path: &str, user: u32) -> bool {
    std::fs::symlink_metadata(path).is_ok_and(|it| it.is_dir() && it.uid() == user)
}

/// The network namespace of this process. An address is unique only within one.
fn namespace() -> u64 {
    std::fs::metadata("/proc/self/ns/net").map_or(0, |it| it.ino())
}

/// The runtime directory, unless it belongs to another user.
fn trusted_dir() -> Option<PathBuf> {
    let dir = runtime_dir();
    let metadata = std::fs::symlink_metadata(&dir).ok()?;
    (metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw()).then_some(dir)
}

/// The socket of this user's manager that listens on `address` in this network namespace, if one is published.
pub fn socket_of(address: &str) -> Option<PathBuf> {
    socket_in(&trusted_dir()?, address, namespace())
}

fn socket_in(dir: &Path, address: &str, namespace: u64) -> Option<PathBuf> {
    Some(dir.join(file_in(address, namespace))).filter(|link| link.is_symlink())
}

/// The socket of the only manager on this machine that listens on `address` in another network namespace, as in a test bed.
/// A loopback address never leads to another namespace.
pub(crate) fn socket_in_other_namespace(address: &str) -> Option<PathBuf> {
    only_socket(&trusted_dir()?, address)
}

fn only_socket(dir: &Path, address: &str) -> Option<PathBuf> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
    let is_local =
        host.parse().map_or(host == "localhost", |it: IpAddr| it.is_loopback() || it.is_unspecified());
    let mut live = names_of(dir, address).filter(|it| !is_local && !is_deserted(it));
    live.next().filter(|_| live.next().is_none())
}

/// The names of `address` in all network namespaces.
fn names_of(dir: &Path, address: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let prefix = file_prefix(address);
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(move |it| it.file_name().to_string_lossy().starts_with(&prefix)).map(|it| it.path())
}

/// Publishes the socket of the manager that listens on `address`.
pub fn publish(address: &str, socket: &Path) -> io::Result<()> {
    let dir = runtime_dir();
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    if std::fs::symlink_metadata(&dir)?.uid() != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other(format!(
            "the runtime directory {} belongs to another user",
            dir.display()
        )));
    }
    sweep(&dir);
    publish_in(&dir, address, namespace(), &std::path::absolute(socket)?)
}

fn publish_in(dir: &Path, address: &str, namespace: u64, socket: &Path) -> io::Result<()> {
    let link = dir.join(file_in(address, namespace));
    match std::fs::remove_file(&link) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => std::os::unix::fs::symlink(socket, link),
    }
}

/// Removes the names of managers that were killed: nobody listens there any more.
fn sweep(dir: &Path) {
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for path in entries.filter_map(|entry| Some(entry.ok()?.path())) {
        // A manager that has just published its name may not listen yet.
        let is_old = |path: &Path| {
            let published = std::fs::symlink_metadata(path).and_then(|it| it.modified());
            published.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > STALE_AFTER))
        };
        let is_name = path.extension().is_some_and(|it| it == "sock") && path.is_symlink();
        if is_name && is_old(&path) && is_deserted(&path) && is_old(&path) {
            // Whatever cannot be removed stays, and misleads nobody.
            let _ = std::fs::remove_file(&path);
        }
    }
}

/// A younger name is left alone.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// Whether nobody listens on a socket. Does not wait for whoever does.
fn is_deserted(path: &Path) -> bool {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
    let tried = SocketAddrUnix::new(path).and_then(|address| {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        connect(&socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?, &address)
    });
    matches!(tried, Err(rustix::io::Errno::CONNREFUSED | rustix::io::Errno::NOENT))
}

/// Withdraws the name of `address`, if it still points to this socket.
pub fn withdraw(address: &str, socket: &Path) {
    let link = runtime_dir().join(file_in(address, namespace()));
    if let Ok(target) = std::fs::read_link(&link)
        && std::path::absolute(socket).is_ok_and(|socket| socket == target)
    {
        // If it cannot be removed, clients find that nothing listens there.
        let _ = std::fs::remove_file(link);
    }
}

/// How the names of `address` begin in every network namespace.
fn file_prefix(address: &str) -> String {
    format!("{}@", address.replace('/', "_"))
}

fn file_in(address: &str, namespace: u64) -> String {
    format!("{}{namespace:x}.sock", file_prefix(address))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn an_address_leads_to_the_manager_in_the_callers_network_namespace() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        let start = |address: &str, namespace: u64| {
            let socket = dir.join(format!("m{namespace}"));
            let listener = UnixListener::bind(&socket).expect("a socket");
            publish_in(dir, address, namespace, &socket).expect("it is published");
            (socket, listener)
        };
        let target = |name: Option<PathBuf>| name.map(|it| std::fs::read_link(it).expect("a link"));
        let (first, second) = (start("127.0.0.1:7701", 1), start("127.0.0.1:7701", 2));
        assert_eq!(target(socket_in(dir, "127.0.0.1:7701", 1)), Some(first.0));
        assert_eq!(target(socket_in(dir, "127.0.0.1:7701", 2)), Some(second.0));
        assert_eq!((socket_in(dir, "127.0.0.1:7701", 3), only_socket(dir, "127.0.0.1:7701")), (None, None));

        let third = start("10.0.0.1:7701", 4);
        assert_eq!(target(only_socket(dir, "10.0.0.1:7701")), Some(third.0));
        let _fourth = start("10.0.0.1:7701", 5);
        assert_eq!(only_socket(dir, "10.0.0.1:7701"), None, "it is ambiguous");
    }
}
