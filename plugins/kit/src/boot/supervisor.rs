//! Wraps boot scripts so that they run again after a reboot, and so that a flavor learns when all of them have ended.
//!
//! The scripts are saved as `/var/lib/infrakit-boot/step-NN`, and run in order until one fails. A flavor's script may write a shell
//! script `report-FLAVOR` into that directory, which is then called with `finished` or `failed`.

use std::fmt::Write;
use std::sync::LazyLock;

const SCRIPT: &str = include_str!("supervisor.sh");

// A flavor, a `combo` and `infrakit boot` may be of different versions. They recognize the steps by these three texts, which must not
// change. The rest of the supervisor may.
const BEGIN: &str = "#!/bin/sh\n# infrakit supervisor\n";
const SAVE_STEP: &str = "cat >$d/step-";
const END: &str = "# infrakit supervisor end\n";

/// The text before the steps, and the text after them.
static FRAME: LazyLock<(String, String)> = LazyLock::new(|| {
    let script = minify(SCRIPT);
    let (head, tail) = script.split_once(": @STEPS@\n").expect("the script has a place for the steps");
    (format!("{BEGIN}{head}"), format!("{tail}{END}"))
});

/// One of our own shell scripts without its comment lines and indentation, because EC2 takes only 16 KiB of user data.
pub fn minify(script: &str) -> String {
    let code = script.lines().map(str::trim_start).filter(|it| !it.is_empty() && !it.starts_with('#'));
    code.flat_map(|it| [it, "\n"]).collect()
}

/// One script that runs these scripts, each of which begins with its interpreter line. [`join`](super::join) moves neighbouring
/// scripts into it.
pub fn supervise(steps: &[impl AsRef<str>]) -> String {
    let (head, tail) = &*FRAME;
    let mut script = head.clone();
    for (number, step) in steps.iter().map(AsRef::as_ref).enumerate() {
        let end =
            (0..).map(|n| format!("__STEP_{n}")).find(|it| !step.contains(it.as_str())).unwrap_or_default();
        let _ = write!(script, "{SAVE_STEP}{number:02} <<'{end}' || exit\n{step}\n{end}\n");
    }
    script + tail
}

const NAMED_STEP: &str = "#!/bin/sh\n# infrakit step: ";

/// A step for [`supervise`] that the boot service reports by its name, such as `install Docker`. The commands must be idempotent,
/// because the boot service repeats them after a failure, unless they exit with 78.
pub fn named_step(name: &str, commands: &str) -> String {
    format!("{NAMED_STEP}{name}\n{commands}")
}

/// The name of a [`named_step`].
pub fn step_name(script: &str) -> Option<&str> {
    script.strip_prefix(NAMED_STEP)?.lines().next()
}

/// Whether boot data contains the result of [`supervise`].
pub fn is_supervised(text: &str) -> bool {
    text.contains(BEGIN)
}

/// The reverse of [`supervise`]. `None` for any other text.
pub fn steps_of(script: &str) -> Option<Vec<&str>> {
    let (mut rest, mut steps) = (script.strip_prefix(BEGIN)?, Vec::new());
    while !rest.starts_with(END) {
        let (line, text) = rest.split_once('\n')?;
        rest = text;
        if line.starts_with(SAVE_STEP) {
            let (step, after) = text.split_once(&format!("\n{}\n", line.split('\'').nth(1)?))?;
            steps.push(step);
            rest = after;
        }
    }
    // Commands that were appended are in no step, and would be lost.
    (rest == END).then_some(steps)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::super::{Format, format, join};
    use super::*;

    const FLAVOR: &str =
        "#!/bin/sh\necho flavor; echo 'echo $1 >>/var/lib/reports' >/var/lib/infrakit-boot/report-test";

    /// Runs a script with `root` in place of the system's directories. Returns its exit code, its output and all reports so far.
    fn run(root: &Path, script: &str) -> (Option<i32>, String, String) {
        let moved = |script: String, path| script.replace(path, root.to_str().unwrap());
        let script = ["/var/lib", "/run/systemd", "/etc/systemd"].into_iter().fold(script.to_owned(), moved);
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), text, std::fs::read_to_string(root.join("reports")).unwrap_or_default())
    }

    fn between(before: &str, after: &str) -> String {
        join(&[("a", before), ("b", &supervise(&[FLAVOR])), ("c", after)]).unwrap()
    }

    #[test]
    fn the_report_covers_the_commands_of_other_flavors() {
        let failure = format!("flavor\n{}: exit status 7\n", spi::LogChunk::BOOT_FAILED);
        for (before, after, code, output, report) in [
            ("a='ä $x __STEP_0'", "echo \"$a\"", 0, "flavor\nä $x __STEP_0\n", "finished\n"),
            ("#!/bin/bash\necho {a,b}", "sleep 60 >/dev/null 2>&1 &", 0, "a b\nflavor\n", "finished\n"),
            ("", "exit 7", 7, &failure, "failed\n"),
            ("", "#!/bin/bash\nexit 7", 7, &failure, "failed\n"),
            ("exit 0", "", 0, "", ""),
        ] {
            let root = tempfile::tempdir().unwrap();
            assert_eq!(run(root.path(), &between(before, after)), (Some(code), output.into(), report.into()));
            assert_eq!(root.path().join("infrakit-boot/step-00").exists(), code != 0);
        }
    }

    #[test]
    fn an_interrupted_script_runs_again_but_not_forever() {
        for (interruptions, report) in [(2, "finished\n"), (9, "failed\n")] {
            let root = tempfile::tempdir().unwrap();
            let reboot = format!(
                "echo >>/var/lib/boots; [ $(wc -l </var/lib/boots) -gt {interruptions} ] || kill -9 $PPID"
            );
            assert_eq!(run(root.path(), &between("", &reboot)).2, "");
            let reports = (0..5).map(|_| run(root.path(), "sh /var/lib/infrakit-boot/run").2);
            assert_eq!(reports.collect::<Vec<_>>()[4], report);
        }
    }

    #[test]
    fn a_reboot_before_the_steps_are_saved_again_reports_no_success() {
        let root = tempfile::tempdir().unwrap();
        run(root.path(), &between("", "exit 7"));
        run(root.path(), &format!("{})", FRAME.0));
        assert_eq!(run(root.path(), "sh /var/lib/infrakit-boot/run").2, "failed\n");
    }

    #[test]
    fn a_script_that_has_succeeded_once_reports_no_later_failure() {
        let (root, script) = (tempfile::tempdir().unwrap(), between("", "mkdir /var/lib/once"));
        for code in [0, 1] {
            let (status, _, reports) = run(root.path(), &script);
            assert_eq!((status, reports.as_str()), (Some(code), "finished\n"));
        }
    }

    #[test]
    fn a_named_step_is_not_merged_with_its_neighbours() {
        let script =
            join(&[("a", "first"), ("b", &supervise(&[named_step("install", ":")])), ("c", "last")]).unwrap();
        assert_eq!(
            Vec::from_iter(steps_of(&script).unwrap().into_iter().map(step_name)),
            [None, Some("install"), None]
        );
    }

    #[test]
    fn the_steps_of_another_version_are_found_and_no_command_is_dropped() {
        let other = "#!/bin/sh\n# infrakit supervisor\nnew\ncat >$d/step-00 <<'E'\none\nE\nnew\n# infrakit supervisor end\n";
        assert_eq!(steps_of(other).unwrap(), ["one"]);
        assert_eq!(steps_of(&supervise(&[other, "two"])).unwrap(), [other, "two"]);
        for text in [format!("{other}echo"), other.repeat(2), other.replace(END, "")] {
            assert_eq!(steps_of(&text), None, "{text}");
        }
    }

    #[test]
    fn joining_again_adds_no_second_supervisor() {
        let twice = join(&[("a", &between("first", "#!/bin/bash\nsecond")), ("b", "third")]).unwrap();
        assert_eq!(
            steps_of(&twice).unwrap(),
            [&format!("#!/bin/sh\nfirst\n{FLAVOR}"), "#!/bin/bash\nsecond\nthird"]
        );
        let mixed =
            join(&[("a", &supervise(&[FLAVOR])), ("b", "#cloud-config\na: 1"), ("c", "last")]).unwrap();
        assert!(
            format(&mixed) == Format::Archive && mixed.contains(&supervise(&[FLAVOR, "#!/bin/sh\nlast"])),
            "{mixed}"
        );
    }
}
