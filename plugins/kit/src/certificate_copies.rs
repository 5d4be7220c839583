//! Copies of the certificates that a load balancer has accepted. Its configuration names the copies, so a renewal that breaks or
//! deletes the original cannot keep the load balancer from reloading or starting.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::route_table::{self, Entry, RouteTable};

/// The copies of one plugin. They are below the originals, because a load balancer in a container sees that path.
pub struct CertificateCopies {
    originals: Option<PathBuf>,
    name: String,
}

impl CertificateCopies {
    /// Plugins with different configuration files can share the directory of the originals.
    pub fn new(originals: Option<&Path>, configuration: &Path) -> Self {
        let name = configuration.to_string_lossy().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        Self { originals: originals.map(Path::to_owned), name: format!(".infrakit{name}") }
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.originals.as_ref()?.join(&self.name))
    }

    /// Copies the certificate of a route that has just been set. If no equivalent copy can be made, the route uses the original.
    pub fn keep(&self, entry: &mut Entry) {
        let original = route_table::certificate(&entry.route, self.originals.as_deref()).ok().flatten();
        entry.certificate_copy = original.zip(self.directory()).and_then(|(original, directory)| {
            let copy = directory.join(format!("{}.pem", entry.certificate_version));
            (stands_alone(&original)
                && !would_expose(&original, &directory)
                && (copy.is_file() || duplicate(&original, &directory, &copy).is_ok()))
            .then_some(copy)
        });
    }

    /// Deletes the copies that no route uses.
    pub fn remove_unused(&self, table: &RouteTable) {
        let copies =
            self.directory().into_iter().flat_map(fs::read_dir).flatten().flatten().map(|it| it.path());
        for path in copies.filter(|path| table.values().all(|it| it.certificate_copy.as_ref() != Some(path)))
        {
            let _ = fs::remove_file(path);
        }
    }
}

/// A copy would lack the access control list, and the files that HAProxy loads with a certificate.
fn stands_alone(original: &Path) -> bool {
    let has_companion = |suffix: &&str| Path::new(&format!("{}.{suffix}", original.display())).exists();
    !["key", "ocsp", "issuer", "sctl"].iter().any(has_companion)
        && rustix::fs::getxattr(original, "system.posix_acl_access", &mut [0; 0]).is_err()
}

/// Whether the original is a link to a readable file that only a closed directory protects, such as `/etc/ssl/private`.
fn would_expose(original: &Path, copies: &Path) -> bool {
    let has_mode = |path: &Path, bits: u32| path.metadata().is_ok_and(|it| it.mode() & bits != 0);
    let Ok(real) = original.canonicalize() else { return true };
    let shared = copies.parent().and_then(|it| it.canonicalize().ok()).unwrap_or_default();
    has_mode(&real, 0o044)
        && real.ancestors().skip(1).any(|it| !shared.starts_with(it) && !has_mode(it, 0o001))
}

/// The copy has the owner and the permissions of the original.
fn duplicate(original: &Path, directory: &Path, copy: &Path) -> io::Result<()> {
    let mut source = File::open(original)?;
    let metadata = source.metadata()?;
    fs::create_dir_all(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    let new = spi::AtomicFile::create(copy, 0o600)?;
    fchown(new.file(), Some(metadata.uid()), Some(metadata.gid()))?;
    new.file().set_permissions(metadata.permissions())?;
    io::copy(&mut source, &mut new.file())?;
    new.commit()
}

#[cfg(test)]
mod tests {
    use spi::Route;

    use super::*;
    use crate::route_table::Site;

    #[test]
    fn a_route_keeps_the_accepted_content_until_it_is_set_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let (originals, original) = (Some(directory.path()), directory.path().join("site.pem"));
        let copies = CertificateCopies::new(originals, Path::new("/etc/routes"));
        let route = Route {
            load_balancer_protocol: "HTTPS".into(),
            certificate: Some("site.pem".into()),
            ..Route::default()
        };
        let (mut entry, mut paths) = (Entry::default(), Vec::new());
        for content in ["first", "renewed"] {
            fs::write(&original, content).unwrap();
            fs::set_permissions(&original, Permissions::from_mode(0o640)).unwrap();
            entry.set_route(&route, None, originals);
            copies.keep(&mut entry);
            fs::write(&original, "broken").unwrap();
            let path = entry.certificate(originals).unwrap().unwrap();
            assert_eq!(
                (fs::read_to_string(&path).unwrap().as_str(), path.metadata().unwrap().mode() & 0o777),
                (content, 0o640)
            );
            paths.push(path);
        }
        copies.remove_unused(&[(Site::of("", 443).unwrap(), entry.clone())].into());
        assert_eq!([paths[0].exists(), paths[1].exists()], [false, true]);
        fs::write(directory.path().join("site.pem.ocsp"), "").unwrap();
        copies.keep(&mut entry);
        assert_eq!(entry.certificate(originals), Ok(Some(original)));
    }

    #[test]
    fn a_copy_is_never_more_readable_than_its_original_and_is_missed_when_it_is_deleted() {
        let directory = tempfile::tempdir().expect("a directory");
        let (originals, original) = (Some(directory.path()), directory.path().join("site.pem"));
        let (copies, mut entry) = (CertificateCopies::new(originals, Path::new("/routes")), Entry::default());
        let route = Route {
            load_balancer_protocol: "SSL".into(),
            certificate: Some("site.pem".into()),
            ..Route::default()
        };
        let mut follow = || {
            assert_ne!(entry.described_route(originals), route);
            entry.set_route(&route, None, originals);
            copies.keep(&mut entry);
            entry.certificate_copy.clone()
        };
        let set_mode = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        fs::write(&original, "key").unwrap();
        for mode in [0o644, 0o600] {
            set_mode(&original, mode);
            let copy = follow().unwrap();
            assert_eq!(copy.metadata().unwrap().mode() & 0o777, mode);
        }
        fs::remove_dir_all(copies.directory().unwrap()).unwrap();
        assert!(follow().unwrap().is_file());

        let private = tempfile::tempdir().expect("a directory");
        let real = private.path().join("key.pem");
        fs::rename(&original, &real).unwrap();
        set_mode(&real, 0o644);
        set_mode(private.path(), 0o710);
        std::os::unix::fs::symlink(real, original).unwrap();
        assert_eq!(follow(), None);
    }
}
