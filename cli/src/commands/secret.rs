//! `infrakit secret`: the values of `secret://NAME` in specs.

use std::io::{BufRead, IsTerminal};
use std::path::{Path, PathBuf};

use api::proto as pb;
use clap::Subcommand;
use cluster_ops::interrupt::interrupted;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use serde_json::{Value, json};

use super::{client, confirm, request_id};
use crate::global::Global;
use crate::input::read_text;
use crate::output::{self, rfc3339};
use crate::report::{self, Failure};

#[derive(Subcommand)]
pub(crate) enum SecretVerb {
    /// Create or update a secret
    ///
    /// A spec refers to the secret as `secret://NAME`. After an update, existing group members keep the old
    /// value until they are replaced.
    Set {
        /// Secret name: letters, digits, `-`, `_` and `.`
        name: String,
        /// File containing the value; `-` reads standard input, or prompts in a terminal
        ///
        /// One trailing newline is removed from the value.
        #[arg(long, value_name = "FILE", default_value = "-")]
        file: PathBuf,
    },
    /// List secrets, without their values
    #[command(alias = "list")]
    Ls,
    /// Remove a secret that no group references
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// Secret name
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

pub(crate) async fn run(verb: SecretVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        SecretVerb::Set { name, file } => {
            let value = read_value(&file, &name).await?;
            let done = format!(
                "secret `{name}` is set; existing members receive the new value when they are replaced"
            );
            let request = pb::SetSecretRequest { request_id: request_id(), name, value };
            client(global).await?.call(async |c| c.secrets().set(request.clone()).await).await?;
            output::done(global.output, &done)?;
        }
        SecretVerb::Ls => {
            let list = client(global)
                .await?
                .call(async |c| c.secrets().list(pb::ListSecretsRequest {}).await)
                .await?;
            let json = |it: &pb::Secret| json!({"name": it.name, "set": rfc3339(it.set_ms), "by": it.by});
            let items: Vec<Value> = list.secrets.iter().map(json).collect();
            if !output::object(global.output, "SecretList", json!({ "items": items }))? {
                let row = |it: &pb::Secret| vec![it.name.clone(), output::ago(it.set_ms), it.by.clone()];
                output::table(global.output, &["NAME", "SET", "BY"], list.secrets.iter().map(row))?;
            }
        }
        SecretVerb::Rm { name, yes } => {
            confirm(yes, &format!("This removes the secret `{name}` permanently"), &name).await?;
            let done = format!("removed secret `{name}`");
            let request = pb::RemoveSecretRequest { request_id: request_id(), name };
            client(global).await?.call(async |c| c.secrets().remove(request.clone()).await).await?;
            output::done(global.output, &done)?;
        }
    }
    Ok(0)
}

/// The value of a secret: from a file, from a pipe, or typed without being shown.
async fn read_value(file: &Path, name: &str) -> Result<Vec<u8>, Failure> {
    if file.as_os_str() == "-" && std::io::stdin().is_terminal() {
        return typed(format!("Value of secret `{name}`: ")).await;
    }
    Ok(without_line_ending(read_text(file)?.into_bytes()))
}

/// A terminal drops what a line has beyond so many bytes, its ending included (termios(3)).
const LONGEST_LINE: usize = 4096;

/// What is typed without being shown.
#[allow(clippy::print_stderr)]
pub(super) async fn typed(prompt: String) -> Result<Vec<u8>, Failure> {
    let cannot = |why: std::io::Error| Failure::new("cannot read from the terminal").cause(why.to_string());
    let interrupted = interrupted()?;
    let _silence = Silence::begin().map_err(cannot)?;
    eprint!("{prompt}");
    // This thread outlives an interruption, so it must leave the modes of the terminal alone.
    let reading = tokio::task::spawn_blocking(|| {
        let mut line = Vec::new();
        std::io::stdin().lock().read_until(b'\n', &mut line).map(|_| line)
    });
    let line = tokio::select! {
        biased;
        () = interrupted => Err(Failure::new("interrupted; nothing was changed").exit(report::INTERRUPTED)),
        line = reading => line.unwrap_or_else(|error| Err(error.into())).map_err(cannot),
    };
    eprintln!();
    match line? {
        line if line.is_empty() => Err(Failure::new("no value was entered; nothing was changed")),
        line if line.len() >= LONGEST_LINE => {
            Err(Failure::new("the value is too long to enter in a terminal")
                .remedy("pipe the value to the command instead; nothing was changed"))
        }
        line => Ok(without_line_ending(line)),
    }
}

/// The terminal does not show what is typed until this is dropped. It has the modes of before.
struct Silence(Termios);

impl Silence {
    fn begin() -> std::io::Result<Self> {
        let before = tcgetattr(std::io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ECHONL);
        tcsetattr(std::io::stdin(), OptionalActions::Now, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        // It fails when the terminal is gone.
        let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Shells and editors end a text with one, which is no part of it.
pub(super) fn without_line_ending(mut value: Vec<u8>) -> Vec<u8> {
    if value.pop_if(|last| *last == b'\n').is_some() {
        value.pop_if(|last| *last == b'\r');
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_byte_order_mark_is_no_part_of_a_secret() {
        let text = "\u{feff}pässword\r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.as_bytes().to_vec()] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_value(file.path(), "s").await.ok(), Some("pässword".into()));
        }
    }

    #[test]
    fn a_secret_loses_one_line_ending() {
        for (file, value) in [
            ("s", "s"),
            ("s\n", "s"),
            ("s\r\n", "s"),
            ("s\n\n", "s\n"),
            ("s\r\n\r\n", "s\r\n"),
            ("s\r", "s\r"),
            ("\n", ""),
            ("", ""),
        ] {
            assert_eq!(without_line_ending(file.as_bytes().to_vec()), value.as_bytes(), "{file:?}");
        }
    }
}
