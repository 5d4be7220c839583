//! Joins the user data that a resource has with the boot data of the flavor.

use data_encoding::BASE64;
use kit::boot::{self, Format};

use crate::text::{is_template, literal, quoted};

/// The new value of the argument. `own` is its present value, a Terraform template; with `base64`, both values are encoded.
pub(crate) fn join(own: &str, init: &str, base64: bool) -> Result<String, String> {
    if is_template(own) {
        return expression(own, init, base64);
    }
    let decoded = || String::from_utf8(BASE64.decode(own.trim().as_bytes()).ok()?).ok();
    let own = if base64 { decoded().ok_or("the value must be base64-encoded text")? } else { own.to_owned() };
    let joined = boot::user_data(&join_texts(&own, init)?);
    Ok(if base64 { BASE64.encode(joined.as_bytes()) } else { literal(&joined) })
}

/// The same for a startup script, which cannot be an archive. The boot service's stub runs however `own` ends.
pub(crate) fn join_scripts(own: &str, init: &str) -> String {
    if own.is_empty() {
        literal(init)
    } else if init.starts_with(boot::STUB) {
        let end = delimiter_for(own);
        // A template's `~` would otherwise strip the line breaks of the here-document.
        let guard = if is_template(own) { r#"${""}"# } else { "" };
        // The temporary directory may be mounted with `noexec`.
        let run = r#"chmod u+x "$own"; if [ -x "$own" ]; then "$own"; else bash "$own"; fi; rm "$own""#;
        format!(
            "own=$(mktemp)\ncat >\"$own\" <<'{end}'\n{guard}{own}\n{guard}\n{end}\n{run}\n{}",
            literal(init)
        )
    } else {
        format!("{own}\n{}", literal(init))
    }
}

/// A word that can end a here-document with this text.
fn delimiter_for(text: &str) -> String {
    (0..).map(|n| format!("INFRAKIT{n}")).find(|it| !text.contains(it.as_str())).unwrap_or_default()
}

fn join_texts(own: &str, init: &str) -> Result<String, String> {
    boot::join(&[("the resource", own), ("the flavor", init)]).map_err(|why| why.to_string())
}

/// Only Terraform knows what `own` evaluates to, so this expression makes the choices of [`boot::join`] there.
fn expression(own: &str, init: &str, base64: bool) -> Result<String, String> {
    let begins = |name: &str, markers: &[&str]| {
        format!("can(regex({}, {name}))", quoted(&format!(r"(?i)^\s*(?:{})", markers.join("|"))))
    };
    let end = delimiter_for(own);
    let mut value = format!("<<{end}\n{own}\n{end}\n");
    if base64 {
        value = format!(r#"join("", [base64decode(trimspace({value})), "\n"])"#);
    }
    let has_marker = begins("raw", &boot::markers().collect::<Vec<_>>());
    let shebang = quoted(&format!("{}\n", boot::DEFAULT_SHEBANG));
    let own = format!(
        r#"[for raw in [{value}] : {has_marker} ? regex("(?s)\\S.*", raw) : join("", [{shebang}, raw])]"#
    );
    let continued = if init.starts_with(boot::STUB) {
        let escaped = format!(r#"replace(own, "'", {})"#, quoted(r"'\''"));
        format!(r#"join("", [{shebang}, "(eval '", {escaped}, "')\n", {}])"#, quoted(init))
    } else {
        format!(r#"join("", [own, {}])"#, quoted(init))
    };
    let joined = match boot::format(init) {
        Format::Windows => continued,
        Format::Lines => {
            let is_script = begins("own", &[&["#!"][..], &boot::WINDOWS_MARKERS].concat());
            format!("{is_script} ? {continued} : {}", archive(init, &begins("own", &boot::ARCHIVE_MARKERS))?)
        }
        Format::Script(first) => {
            let is_alike = format!(r#"trimspace(split("\n", own)[0]) == {}"#, quoted(first));
            format!("{is_alike} ? {continued} : {}", archive(init, &begins("own", &boot::ARCHIVE_MARKERS))?)
        }
        Format::Typed(_) | Format::Archive | Format::Json => {
            archive(init, &begins("own", &boot::ARCHIVE_MARKERS))?
        }
    };
    let whole = format!("[for own in {own} : {joined}][0]");
    Ok(if base64 { format!("${{base64encode({whole})}}") } else { format!("${{{whole}}}") })
}

/// An expression for the archive of `own` and `init`.
fn archive(init: &str, is_archive: &str) -> Result<String, String> {
    // An archive is nested unchanged, so this one marks the place of the first part.
    const PLACE: &str = "MIME-Version: 1.0\nX-Place: own";
    let skeleton = join_texts(PLACE, init)?;
    let (before, after) = skeleton
        .split_once(PLACE)
        .ok_or("internal error: the placeholder is missing from the MIME archive")?;
    // cloud-init takes the type of a `text/plain` part from its first line.
    let headers =
        quoted("Content-Type: text/plain; charset=\"utf-8\"\nContent-Transfer-Encoding: base64\n\n");
    let part = format!(r#"{is_archive} ? own : join("", [{headers}, base64encode(own)])"#);
    Ok(format!(r#"join("", [{}, {part}, {}])"#, quoted(before), quoted(after)))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const OWN: &str = "#!/bin/sh\necho 'a  b'; exit 3";

    fn stub() -> String {
        format!("{}echo stub\n", boot::STUB)
    }

    fn assert_both_run(script: &str) {
        assert_eq!(
            Command::new("sh").args(["-c", script]).output().unwrap().stdout,
            b"a  b\nstub\n",
            "{script}"
        );
    }

    #[test]
    fn the_stub_runs_after_a_startup_script_that_exits() {
        assert_both_run(&join_scripts(OWN, &stub()));
    }

    #[test]
    #[ignore = "needs terraform"]
    fn the_stub_runs_after_an_expression_that_exits() {
        assert_both_run(&evaluate(&join("${local.own}", &stub(), false).unwrap()));
        assert_both_run(&evaluate(&join_scripts("${~ local.own ~}", &stub())));
    }

    fn evaluate(value: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let module = serde_json::json!({"locals": {"own": OWN}, "output": {"it": {"value": value}}});
        std::fs::write(dir.path().join("main.tf.json"), module.to_string()).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "terraform apply -auto-approve >&2 && terraform output -raw it"]);
        let output = command.env("CHECKPOINT_DISABLE", "1").current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}
