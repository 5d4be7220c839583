//! Checks for `infrakit doctor` that the distribution's repositories still serve the release of this machine.

use std::process::Stdio;
use std::time::Duration;

use spi::Finding;
use tokio::process::Command;

/// Downloads and verifies only the signed release files, into a directory of its own, and runs no hook. This needs no privileges.
const SCRIPT: &str = r#"
command -v apt-get >/dev/null || exit 127
work=$(mktemp -d) || exit
trap 'rm -rf "$work"' EXIT
printf '#clear APT::Update;\n#clear Acquire::IndexTargets;\n' >"$work/apt.conf"
LC_ALL=C timeout "$0" apt-get -qq -c "$work/apt.conf" -o Dir::State::Lists="$work" -o Dir::Cache="$work" \
    -o Acquire::Retries=0 -o APT::Update::Error-Mode=any "$@" update
"#;
const TIMED_OUT: i32 = 124;
const NO_APT: i32 = 127;

/// `None` on a machine without apt.
pub(super) async fn check(timeout: Duration, apt_options: &[&str]) -> Option<Finding> {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, &timeout.as_secs().to_string()]).args(apt_options).stdin(Stdio::null());
    let output = shell.output().await.ok().filter(|it| it.status.code() != Some(NO_APT))?;
    if output.status.success() {
        return Some(Finding::good("the package repositories of its machines respond"));
    }
    // apt leaves passwords out of the URLs in its messages.
    let errors = String::from_utf8_lossy(&output.stderr);
    let what = match errors.lines().find_map(|it| it.strip_prefix("E: ")) {
        Some(why) => format!("a new machine may fail to install its packages: {why}"),
        None => {
            let why = if output.status.code() == Some(TIMED_OUT) {
                "did not finish in time"
            } else {
                "cannot be run by the manager process"
            };
            format!("cannot tell whether a new machine could install its packages: apt {why}")
        }
    };
    Some(Finding::bad(
        what,
        "run `apt-get update` on the leader's machine, and repair the repository or choose a newer image",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_expired_repository_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        std::fs::write(
            format!("{path}/own.list"),
            format!("deb [trusted=yes check-date=yes check-valid-until=yes] file:{path} ./"),
        )
        .unwrap();
        let options =
            ["-o", "Dir::Etc::SourceList=/dev/null", "-o", &format!("Dir::Etc::SourceParts={path}")];
        for (until, expected) in [("Fri, 01 Jan 2100", "respond"), ("Fri, 01 Jan 2021", "is expired")] {
            let release = format!(
                "Date: Wed, 01 Jan 2020 00:00:00 UTC\nValid-Until: {until} 00:00:00 UTC\nSHA256:\n {} 1 Packages\n",
                "a".repeat(64)
            );
            std::fs::write(format!("{path}/Release"), release).unwrap();
            let found = check(Duration::from_secs(60), &options).await.unwrap();
            assert!(found.what.contains(expected), "{}", found.what);
        }
    }
}
