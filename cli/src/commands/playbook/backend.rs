//! What is done with the text of a script.

use std::io::{IsTerminal, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use model::draft::{LARGEST_FILE, Yaml};
use playbook::{Backend, File, Filled};
use serde_json::json;
use spi::http::{self, Trust};

use crate::commands::changes::{Wait, commit_text};
use crate::commands::instance::{SPEC, provision};
use crate::files::map_of;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

/// How long a server may take to answer.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);

/// Shows what a script would do.
pub(super) fn show(filled: &Filled, global: &Global) -> Result<u8, Failure> {
    let what = match &filled.backend {
        Backend::Shell => "this script would be run by /bin/sh".to_owned(),
        Backend::Print { .. } => "this text would be printed".to_owned(),
        Backend::Http { method, url, .. } => format!("this text would be sent as the body of {method} {url}"),
        Backend::Provision { plugin } => {
            format!("plugin `{plugin}` would provision an instance from this spec")
        }
        Backend::Commit => "the groups in this spec would be applied".to_owned(),
    };
    let (what, text) = (filled.shown(&what), filled.shown(&filled.text));
    let files: Vec<String> = filled.files.iter().map(|file| filled.shown(&file.path)).collect();
    let metadata: Vec<String> = filled.metadata_writes.iter().map(|path| filled.shown(path)).collect();
    let script = json!({ "text": text, "does": what, "writes": files, "metadataWrites": metadata });
    if !output::object(global.output, "Script", script)? {
        metadata.iter().for_each(|path| report::note(&format!("metadata `{path}` would be set")));
        files.iter().for_each(|path| report::note(&format!("{path} would be written")));
        report::note(&format!("{what}; nothing was done"));
        output::raw(text.as_bytes())?;
    }
    Ok(0)
}

/// Does it. A shell takes the place of this program, with its terminal, its signals and its exit code.
pub(super) async fn run(
    path: &str,
    filled: &Filled,
    arguments: &[String],
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    // What is wrong with a text may be said with a part of it.
    act(path, filled, arguments, wait, global).await.map_err(|failure| Failure {
        what: filled.shown(&failure.what),
        cause: filled.shown(&failure.cause),
        remedy: filled.shown(&failure.remedy),
        ..failure
    })
}

async fn act(
    path: &str,
    filled: &Filled,
    arguments: &[String],
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    if let Some(argument) = arguments.first().filter(|_| filled.backend != Backend::Shell) {
        return Err(Failure::usage(format!(
            "unexpected argument `{argument}`: only shell scripts (those with the directive `=% sh %=`) \
             take arguments"
        )));
    }
    filled.files.iter().try_for_each(write)?;
    let text = &filled.text;
    let name = format!("the output of `{path}`");
    match &filled.backend {
        Backend::Shell => Err(shell(path, text, arguments, global)),
        Backend::Print { before } => {
            let text = format!("{before}{text}");
            // Whoever wants to have a secret sends it to a file or a program; nobody reads it over a shoulder.
            let text = if std::io::stdout().is_terminal() { filled.shown(&text) } else { text };
            output::raw(text.as_bytes())?;
            Ok(0)
        }
        Backend::Http { method, url, headers } => {
            let body = text.clone().into_bytes();
            let sent =
                http::send(method, url, headers, body, Trust::System, LARGEST_FILE, ANSWERS_WITHIN).await;
            let failed = |why: String| Failure::new(format!("{method} {url} failed")).cause(why);
            let response = sent.map_err(failed)?;
            if !(200..300).contains(&response.status) {
                let says: String = String::from_utf8_lossy(&response.body).chars().take(300).collect();
                return Err(failed(format!("status {}: {says}", response.status)));
            }
            output::raw(&response.body)?;
            Ok(0)
        }
        Backend::Provision { plugin } => {
            let json = map_of(&name, text.as_bytes(), Yaml::Unsaid, &SPEC)?;
            provision(plugin, &name, &json, global).await
        }
        Backend::Commit => commit_text((name, text.clone().into_bytes()), wait, global).await,
    }
}

/// Writes a file below the current directory: a script from elsewhere may not replace what is in others.
fn write(file: &File) -> Result<(), Failure> {
    let refused =
        |why: &str| Failure::new(format!("cannot write {}", file.path)).cause(why).exit(report::REFUSED);
    let path = Path::new(&file.path);
    let here = std::env::current_dir().and_then(std::fs::canonicalize);
    let folder = std::fs::canonicalize(match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    });
    let (Ok(here), Ok(folder), Some(name)) = (here, folder, path.file_name()) else {
        return Err(refused("its directory does not exist"));
    };
    let target = folder.join(name);
    if !folder.starts_with(here) || target.is_symlink() {
        return Err(refused(
            "scripts can write only below the current directory, and not through symbolic links",
        ));
    }
    let mode = if file.is_secret { 0o600 } else { 0o666 };
    let opened = std::fs::File::options().create(true).truncate(true).write(true).mode(mode).open(target);
    let written = opened.and_then(|mut opened| opened.write_all(file.text.as_bytes()));
    written.map_err(|error| Failure::new(format!("cannot write {}", file.path)).cause(error.to_string()))
}

/// Lets a shell run a text in place of this program; it returns only if that fails.
fn shell(path: &str, text: &str, arguments: &[String], global: &Global) -> Failure {
    let start = || -> std::io::Result<std::io::Error> {
        // A file without a name: no secret stays on a disk or is seen among the processes, and the standard input is free
        // for what the script runs.
        let mut file = tempfile::tempfile()?;
        file.write_all(text.as_bytes())?;
        rustix::io::fcntl_setfd(&file, rustix::io::FdFlags::empty())?;
        let mut command = Command::new("/bin/sh");
        command.arg("-c").arg(format!(". /dev/fd/{}", file.as_raw_fd())).arg(path).args(arguments);
        // What it says to `infrakit` is for the same managers and plugins.
        command.envs(global.host.iter().map(|host| ("INFRAKIT_HOST", host)));
        command.envs(global.plugins_dir.iter().map(|dir| ("INFRAKIT_PLUGINS_DIR", dir)));
        Ok(command.exec())
    };
    let error = start().unwrap_or_else(|error| error);
    Failure::new("cannot start /bin/sh").cause(error.to_string())
}
