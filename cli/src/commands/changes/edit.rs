//! `infrakit edit`.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::Command;

use api::{Client, proto as pb};
use clap::Args;
use cluster_ops::interrupt::interrupted;
use cluster_ops::spec::declared::Declared;
use model::objects::cluster::is_cluster;
use model::{ObjectKey, draft};
use serde_json::Value;

use super::apply::{finish, send};
use super::names::Target;
use super::request::Wait;
use super::summaries;
use crate::commands::{client, interruptible};
use crate::files::Reading;
use crate::global::Global;
use crate::input::read_file;
use crate::output;
use crate::report::{self, Failure};

const HINT: &str = "Save and quit to apply; an empty file cancels.";
/// Starts each line of an error that is shown in the editor.
const ERROR_PREFIX: &str = "# error: ";

#[derive(Args)]
pub(crate) struct EditArgs {
    #[command(flatten)]
    target: Target,
    /// Reason for the change; shown by `rollout history` and in events
    #[arg(long, short = 'm', value_name = "TEXT")]
    note: Option<String>,
    /// Confirm that resources which hold data, such as volumes, may be replaced or removed
    #[arg(long)]
    allow_data_loss: bool,
    /// YAML version for ambiguous values, such as `yes` and `010`
    #[arg(long, value_name = "VERSION", value_parser = ["1.1", "1.2"])]
    yaml: Option<String>,
    #[command(flatten)]
    wait: Wait,
}

struct Edit<'a> {
    args: &'a EditArgs,
    client: &'a Client,
    key: ObjectKey,
    /// The revision and the spec that the edit is based on.
    base: (u64, Value),
}

pub(crate) async fn run(args: EditArgs, global: &Global) -> Result<u8, Failure> {
    args.wait.timeout()?;
    let key = args.target.key()?;
    if is_cluster(&key) {
        return Err(Failure::usage(
            "a cluster is changed through its file, because `cluster restore` and the next `apply` read that file",
        )
        .remedy("edit that file, and run `infrakit apply FILE`"));
    }
    let client = client(global).await?;
    warn_if_generated(&summaries::one(&client, &key).await?);
    let edit = Edit { args: &args, client: &client, base: summaries::spec(&client, &key).await?, key };
    let (name, (revision, spec)) = (edit.key.path(), &edit.base);
    let original = format!("# {name}, revision {revision}. {HINT}\n{}\n", api::yaml::write(spec).trim_end());
    // Kept until the edit is stored, so that it also survives a killed process.
    let file =
        tempfile::Builder::new().prefix("infrakit-edit-").suffix(".yaml").disable_cleanup(true).tempfile();
    let path = file.map_err(cannot_write)?.path().to_owned();
    let result = edit.until_applied(&path, original.clone()).await;
    if result.is_err() && std::fs::read(&path).is_ok_and(|it| it != original.as_bytes()) {
        report::note(&format!(
            "your edit is saved in {}; compare it with `infrakit diff {}`",
            path.display(),
            report::argument(path.display())
        ));
    } else {
        std::fs::remove_file(&path).ok();
    }
    match result? {
        Some(applied) => interruptible(finish(&client, &applied, &args.wait, global)).await,
        None => {
            output::done(global.output, &format!("{name}: edit cancelled; nothing was changed")).map(|()| 0)
        }
    }
}

pub(super) fn warn_if_generated(object: &pb::Object) {
    if object.apply_set.starts_with("cluster/") {
        report::warn(&format!(
            "{} comes from the file of {}; change that file too, or its next apply may undo this change",
            object.name, object.apply_set
        ));
    }
}

impl Edit<'_> {
    /// In a terminal, an invalid spec is opened again with its errors, until the user saves it unchanged.
    async fn until_applied(
        &self,
        path: &Path,
        mut text: String,
    ) -> Result<Option<pb::ObjectsApplied>, Failure> {
        let (mut last_failure, original) = (None, content(&text));
        loop {
            std::fs::write(path, &text).map_err(cannot_write)?;
            open_editor(path).await?;
            let (name, bytes) = read_file(path)?;
            let edited = model::draft::decode_text_lossy(&bytes).into_owned();
            if edited == text {
                return last_failure.map_or(Ok(None), Err);
            }
            let is_empty = edited.lines().map(str::trim).all(|it| it.is_empty() || it.starts_with('#'));
            if is_empty || original.is_some() && content(&edited) == original {
                return Ok(None);
            }
            let can_reopen = io::stdin().is_terminal() && model::draft::decode_text(&bytes).is_ok();
            let result = tokio::select! {
                result = self.apply((name, bytes)) => result,
                () = interrupted()? => Err(Failure::new("interrupted; the edit may have been applied").exit(report::INTERRUPTED)),
            };
            match result {
                Err(failure) if failure.exit == report::INVALID_FILE && can_reopen => {
                    text = with_errors(&edited, &failure);
                    last_failure = Some(failure);
                }
                other => return other.map(Some),
            }
        }
    }

    async fn apply(&self, file: (String, Vec<u8>)) -> Result<pb::ObjectsApplied, Failure> {
        let (declared, name) = (
            Declared::in_texts(&[file], Reading::in_version(self.args.yaml.clone()).version())?,
            self.key.path(),
        );
        if !declared.keys().eq([self.key.clone()]) {
            return Err(Failure::new(format!("the edited file must declare {name} and nothing else"))
                .remedy("to rename or add objects, use `infrakit apply`; nothing was changed")
                .exit(report::INVALID_FILE));
        }
        // A resize keeps the revision, so the revision alone would let the edit restore an old size.
        if summaries::spec(self.client, &self.key).await? != self.base {
            return Err(Failure::new(format!("{name} was changed while you edited it"))
                .remedy("run `infrakit edit` again; your edit was not applied")
                .exit(report::CONFLICT));
        }
        let request = pb::ApplyObjectsRequest {
            note: self.args.note.clone().unwrap_or_default(),
            allow_data_loss: self.args.allow_data_loss,
            ..declared.request(false, Some(self.base.0))
        };
        send(self.client, &declared, &request).await
    }
}

/// The errors go to the end, and the first one replaces the heading, so that their line numbers stay true.
fn with_errors(text: &str, failure: &Failure) -> String {
    let errors = failure.what.lines().chain(failure.cause.lines());
    let errors = Vec::from_iter(errors.map(|it| format!("{ERROR_PREFIX}{}", kit::escape::line(it))));
    let mut lines = text.lines().peekable();
    let heading = lines.next_if(|it| it.ends_with(HINT) || it.starts_with(ERROR_PREFIX)).and(errors.first());
    let body = lines.filter(|it| !it.starts_with(ERROR_PREFIX));
    let heading = heading.map(|it| format!("{it} (all errors are at the end)\n")).unwrap_or_default();
    heading + &String::from_iter(body.chain(errors.iter().map(String::as_str)).flat_map(|it| [it, "\n"]))
}

/// What a text declares, without its comments and layout.
fn content(text: &str) -> Option<String> {
    draft::to_json("", text.as_bytes(), draft::Yaml::V1_2).ok().map(|it| it.json)
}

async fn open_editor(path: &Path) -> Result<(), Failure> {
    let named =
        ["VISUAL", "EDITOR"].iter().find_map(|it| std::env::var(it).ok().filter(|it| !it.trim().is_empty()));
    let editor = named.or_else(|| io::stdin().is_terminal().then(|| "vi".to_owned())).ok_or_else(|| {
        Failure::usage("`infrakit edit` needs a terminal, or a command in EDITOR")
            .remedy("in a script, use `infrakit get OBJECT --spec` and `infrakit apply`")
    })?;
    // Ctrl-C belongs to the editor, and must not end this process or the shell.
    drop(interrupted()?);
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("trap : INT; {editor} \"$1\"")).arg("sh").arg(path);
    let cause = match tokio::process::Command::from(command).status().await {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(format!("the editor `{editor}` failed"))
        .cause(cause)
        .remedy("check VISUAL and EDITOR; nothing was changed"))
}

fn cannot_write(error: io::Error) -> Failure {
    Failure::new("cannot write a temporary file")
        .cause(error.to_string())
        .remedy("set TMPDIR to a writable directory")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_errors_replace_old_ones_and_move_no_line() {
        let first = with_errors(&format!("# web. {HINT}\na: 1\n"), &Failure::new("old"));
        let second = with_errors(&first, &Failure::new("new").cause("why"));
        assert_eq!(second, "# error: new (all errors are at the end)\na: 1\n# error: new\n# error: why\n");
    }
}
