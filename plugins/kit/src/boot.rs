//! Boot data: detects its kind, and joins parts so that cloud-init uses all of them.
//!
//! cloud-init tells kinds apart by their first line, and silently ignores a text whose first line it does not know. Parts of
//! different kinds are therefore never concatenated. They become a MIME archive.

mod supervisor;

use std::fmt::Write;

pub use supervisor::{is_supervised, minify, named_step, step_name, steps_of, supervise};

/// The shell function `apt_install PACKAGE...`, which retries for ten minutes while apt is locked or a mirror is down.
pub const APT_INSTALL: &str = include_str!("boot/apt.sh");
/// The shell functions `apt_refresh` and `apt_change OPTION... PACKAGE...`, for a machine that is in service. Neither retries.
pub const APT_CHANGE: &str = include_str!("boot/apt_change.sh");
/// Defines the shell function `write_file PATH [MODE [OWNER]]`.
pub const WRITE_FILE: &str = include_str!("boot/write_file.sh");
/// Defines the shell function `raise_kernel_limits FILE`, which needs [`WRITE_FILE`] and systemd.
pub const KERNEL_LIMITS: &str = include_str!("boot/kernel_limits.sh");

/// What plain lines are run with.
pub const DEFAULT_SHEBANG: &str = "#!/bin/sh";

/// How the managers begin the user data of a machine that uses the boot service.
pub const STUB: &str = "#!/bin/sh\n# infrakit stub\n";

/// Appends lists to those of earlier parts and merges maps. Without it, the last part replaces them.
const MERGE_HEADER: &str = "Merge-Type: list(append)+dict(recurse_array)\n";

/// The kind of a boot text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format<'a> {
    /// A script, with its interpreter line.
    Script(&'a str),
    /// Shell commands without an interpreter line.
    Lines,
    /// Any other part that cloud-init knows, with its MIME type.
    Typed(&'static str),
    /// A MIME message.
    Archive,
    /// A script for a Windows agent.
    Windows,
    /// A JSON document, for Ignition or LinuxKit.
    Json,
}

const CLOUD_CONFIG: &str = "text/cloud-config";
const JINJA: &str = "text/jinja2";

/// The first lines that cloud-init knows besides `#!`. Of two that begin alike, the longer comes first.
const TYPES: [(&str, &str); 9] = [
    ("#cloud-config-archive", "text/cloud-config-archive"),
    ("#cloud-config-jsonp", "text/cloud-config-jsonp"),
    ("#cloud-config", CLOUD_CONFIG),
    ("#cloud-boothook", "text/cloud-boothook"),
    ("#include-once", "text/x-include-once-url"),
    ("#include", "text/x-include-url"),
    ("#part-handler", "text/part-handler"),
    ("#upstart-job", "text/upstart-job"),
    ("## template: jinja", JINJA),
];

/// How a MIME message begins, in lower case.
pub const ARCHIVE_MARKERS: [&str; 3] = ["content-type:", "mime-version:", "from nobody "];

/// How a script for a Windows agent begins, in lower case.
pub const WINDOWS_MARKERS: [&str; 4] = ["<powershell>", "<script>", "#ps1", "rem cmd"];

/// How everything but plain lines and JSON begins, in lower case.
pub fn markers() -> impl Iterator<Item = &'static str> {
    TYPES.iter().map(|(marker, _)| *marker).chain(ARCHIVE_MARKERS).chain(WINDOWS_MARKERS).chain(["#!"])
}

/// The kind of a text. Like cloud-init, this ignores leading blanks and case.
pub fn format(text: &str) -> Format<'_> {
    let first = text.trim_start().lines().next().unwrap_or_default().trim_end();
    let begins = |marker: &str| first.get(..marker.len()).is_some_and(|it| it.eq_ignore_ascii_case(marker));
    if begins("#!") {
        Format::Script(first)
    } else if let Some((_, kind)) = TYPES.iter().find(|(marker, _)| begins(marker)) {
        Format::Typed(kind)
    } else if ARCHIVE_MARKERS.into_iter().any(begins) {
        Format::Archive
    } else if WINDOWS_MARKERS.into_iter().any(begins) {
        Format::Windows
    } else if begins("{") && serde_json::from_str::<serde_json::Value>(text).is_ok() {
        Format::Json
    } else {
        Format::Lines
    }
}

impl Format<'_> {
    /// Whether a shell can run it.
    pub fn is_script(self) -> bool {
        matches!(self, Format::Script(_) | Format::Lines)
    }
}

/// The text as a machine must get it: plain lines become a script, and nothing precedes the first line.
pub fn user_data(text: &str) -> String {
    let trimmed = text.trim_start();
    match format(text) {
        _ if trimmed.is_empty() => String::new(),
        Format::Lines => format!("{DEFAULT_SHEBANG}\n{text}"),
        // cloud-init recognizes a MIME message by this header alone.
        Format::Archive if !has_header(trimmed, "mime-version:") => format!("MIME-Version: 1.0\n{trimmed}"),
        _ => trimmed.to_owned(),
    }
}

/// Boot data that exceeds a provider's limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the user data has {size} bytes, and the provider's limit is {limit}")]
pub struct TooLarge {
    size: usize,
    limit: usize,
}

/// Encodes boot data in base64, if it has at most `limit` bytes before that.
pub fn base64_within(data: &[u8], limit: usize) -> Result<String, TooLarge> {
    if data.len() > limit {
        Err(TooLarge { size: data.len(), limit })
    } else {
        Ok(data_encoding::BASE64.encode(data))
    }
}

/// Boot data for cloud-init that was given to an instance which only runs scripts.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the boot data requires cloud-init, but this plugin can only run a script; write every part as a \
     script for the same interpreter"
)]
pub struct NotAScript;

/// Refuses what only cloud-init understands.
pub fn require_script(text: &str) -> Result<(), NotAScript> {
    match format(text) {
        Format::Archive => Err(NotAScript),
        // `#include` may be a comment.
        Format::Typed(kind) if kind.starts_with(CLOUD_CONFIG) || kind == JINJA => Err(NotAScript),
        _ => Ok(()),
    }
}

/// The `meta-data` file of cloud-init's NoCloud data source.
pub fn meta_data(instance: &str, hostname: &str) -> String {
    let quoted = |text: &str| {
        let escaped = text.chars().map(|c| match c {
            ' '..='~' if c != '"' && c != '\\' => c.to_string(),
            _ => format!("\\U{:08x}", u32::from(c)),
        });
        format!("\"{}\"", escaped.collect::<String>())
    };
    format!("instance-id: {}\nlocal-hostname: {}\n", quoted(instance), quoted(hostname))
}

/// Two parts that no format can hold together, by the names of their sources.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the boot data of {0} and {1} cannot be combined, because a JSON document or a Windows script cannot \
     be merged with other boot data; remove the boot data from one of the two"
)]
pub struct JoinError(String, String);

/// Joins parts, each given with the name of its source. Plain lines continue the script before them, and so does a script
/// for the same interpreter. A [`named_step`] stays apart. The boot service's stub runs however the script before it ends.
pub fn join(parts: &[(&str, &str)]) -> Result<String, JoinError> {
    let mut joined: Vec<Piece<'_>> = Vec::new();
    for piece in parts
        .iter()
        .filter(|(_, text)| !text.trim().is_empty())
        .flat_map(|(source, text)| pieces(source, text))
    {
        let Some(before) = joined.last_mut() else {
            joined.push(piece);
            continue;
        };
        let continues = match (format(&before.text), format(&piece.text)) {
            (Format::Script(_) | Format::Lines | Format::Windows, Format::Lines)
            | (Format::Windows, Format::Windows) => true,
            (Format::Json | Format::Windows, _) | (_, Format::Json | Format::Windows) => {
                return Err(JoinError(before.source.to_owned(), piece.source.to_owned()));
            }
            (Format::Script(first), Format::Script(second)) => first == second,
            (Format::Lines, Format::Script(second)) => second == DEFAULT_SHEBANG,
            _ => false,
        };
        if continues && piece.text.starts_with(STUB) {
            // An archive would separate them too, but an image without cloud-init can run only a script.
            let quoted = before.text.replace('\'', r"'\''");
            before.text = format!("{DEFAULT_SHEBANG}\n(eval '{quoted}')\n{}", piece.text);
        } else if continues && step_name(&before.text).or(step_name(&piece.text)).is_none() {
            before.text = format!("{}\n{}", before.text, piece.text);
            before.is_supervised |= piece.is_supervised;
        } else {
            joined.push(piece);
        }
    }
    match &with_supervisors(&joined)[..] {
        [] => Ok(String::new()),
        [one] => Ok(one.clone()),
        several => Ok(archive(&several.iter().map(|text| user_data(text)).collect::<Vec<_>>())),
    }
}

/// A part, or one step of a supervised part.
struct Piece<'a> {
    source: &'a str,
    text: String,
    is_supervised: bool,
}

fn pieces<'a>(source: &'a str, text: &str) -> Vec<Piece<'a>> {
    let steps = steps_of(text);
    let is_supervised = steps.is_some();
    steps
        .unwrap_or_else(|| vec![text])
        .into_iter()
        .map(|it| Piece { source, text: it.to_owned(), is_supervised })
        .collect()
}

/// Puts each supervised script under one supervisor with its neighbours. Scripts can move past a cloud-config, which cloud-init
/// handles in other stages. Other kinds of parts may contain scripts, and so keep their place.
fn with_supervisors(pieces: &[Piece<'_>]) -> Vec<String> {
    let is_script = |it: &Piece<'_>| format(&it.text).is_script();
    let can_move = |it: &Piece<'_>| is_script(it) || format(&it.text) == Format::Typed(CLOUD_CONFIG);
    let mut texts = Vec::new();
    for run in pieces.chunk_by(|a, b| can_move(a) && can_move(b)) {
        let is_supervised = run.iter().any(|it| it.is_supervised);
        let (steps, others): (Vec<_>, Vec<_>) = run.iter().partition(|it| is_supervised && is_script(it));
        texts.extend(others.iter().map(|it| it.text.clone()));
        texts.extend(
            is_supervised.then(|| supervise(&steps.iter().map(|it| user_data(&it.text)).collect::<Vec<_>>())),
        );
    }
    texts
}

fn archive(parts: &[String]) -> String {
    let is_free = |boundary: &String| parts.iter().all(|text| !text.contains(boundary.as_str()));
    let boundary = (0..).map(|n| format!("==infrakit-{n}==")).find(is_free).unwrap_or_default();
    let mut out = format!("Content-Type: multipart/mixed; boundary=\"{boundary}\"\nMIME-Version: 1.0\n");
    for text in parts {
        let _ = write!(out, "\n--{boundary}\n");
        let kind = match format(text) {
            Format::Archive => {
                out.push_str(&with_merge_headers(text));
                continue;
            }
            Format::Typed(kind) => kind,
            Format::Script(_) | Format::Lines | Format::Windows | Format::Json => "text/x-shellscript",
        };
        // The first part needs the header too: this archive may become a later part of another one.
        let merge =
            if [CLOUD_CONFIG, JINJA].contains(&kind) && !sets_merging(text) { MERGE_HEADER } else { "" };
        let _ = write!(out, "Content-Type: {kind}; charset=\"utf-8\"\nMIME-Version: 1.0\n{merge}");
        if text.is_ascii() {
            let _ = write!(out, "Content-Transfer-Encoding: 7bit\n\n{text}");
        } else {
            let encoded = data_encoding::BASE64_MIME.encode(text.as_bytes()).replace("\r\n", "\n");
            let _ = write!(out, "Content-Transfer-Encoding: base64\n\n{}", encoded.trim_end());
        }
    }
    let _ = writeln!(out, "\n--{boundary}--");
    out
}

/// A MIME message whose cloud-config parts merge lists, unless the message has its own rules.
fn with_merge_headers(message: &str) -> String {
    if sets_merging(message) {
        return message.to_owned();
    }
    let (mut out, mut in_headers) = (String::new(), true);
    for line in message.split_inclusive('\n') {
        let lower = line.trim_end().to_ascii_lowercase();
        let kind = lower.strip_prefix("content-type:").and_then(|it| it.split(';').next()).map(str::trim);
        if in_headers && kind.is_some_and(|it| [CLOUD_CONFIG, JINJA].contains(&it)) {
            out.push_str(MERGE_HEADER);
        }
        in_headers = line.starts_with("--") || in_headers && !lower.is_empty();
        out.push_str(line);
    }
    out
}

/// Whether a text says how it is merged.
fn sets_merging(text: &str) -> bool {
    ["merge_how:", "merge_type:", "merge-type:", "x-merge-type:"].iter().any(|key| has_header(text, key))
}

fn has_header(text: &str, name: &str) -> bool {
    text.lines().any(|line| line.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests;
