//! The `infrakit` programs that a manager gives to new machines.

use std::path::PathBuf;

use api::{Code, Error, JoinToken};
use model::State;
use spi::boot::Architecture;

const DEFAULT_DIRECTORY: &str = "/usr/lib/infrakit/programs";

/// An operator's file, or else the running program. The error says what to do.
pub fn find(architecture: Architecture) -> Result<PathBuf, String> {
    let directory = std::env::var_os("INFRAKIT_PROGRAMS_DIR").map_or(DEFAULT_DIRECTORY.into(), PathBuf::from);
    let name = architecture.as_str();
    let path = directory.join(format!("infrakit-{name}"));
    if path.is_file() {
        Ok(path)
    } else if cfg!(target_os = "linux") && Architecture::named(std::env::consts::ARCH) == Some(architecture) {
        // This still works after a package upgrade has replaced the file.
        Ok("/proc/self/exe".into())
    } else {
        Err(format!(
            "the manager has no program for {name} (the `infrakit` binary that new machines download); copy one to {} on every manager",
            path.display()
        ))
    }
}

/// The program for a machine that is still booting.
pub(crate) fn for_machine(state: &State, token: &str, architecture: &str) -> Result<PathBuf, Error> {
    let boot = token.parse::<JoinToken>().ok().and_then(|it| state.boots.get(&it.id()));
    if boot.is_none_or(|it| it.data.is_none()) {
        return Err(Error::new(Code::Forbidden, "the boot token is unknown or has expired"));
    }
    let architecture =
        Architecture::named(architecture).ok_or_else(|| "only amd64 and arm64 are supported".to_owned());
    architecture.and_then(find).map_err(|why| Error::new(Code::NotFound, why))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_manager_serves_its_own_program_by_default() {
        let path = find(Architecture::named(std::env::consts::ARCH).unwrap()).unwrap();
        assert_eq!(path.canonicalize().unwrap(), std::env::current_exe().unwrap());
    }
}
