//! Asks the AWS CLI for the credentials of a profile that the SDK cannot load, such as a role that needs an MFA code.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use kit::process::{RunError, Runner};
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use spi::Error;
use tokio::process::Command;

use crate::expiry::{RENEWAL_MARGIN, epoch_seconds};

/// Shorter than a plugin call. A program that waits for a code stops at the terminal until this time is over.
const TIMEOUT: Duration = Duration::from_secs(8);

/// By profile. All clients of a process share the credentials, so that the user enters only one code.
fn exported() -> MutexGuard<'static, BTreeMap<String, Credentials>> {
    static EXPORTED: Mutex<BTreeMap<String, Credentials>> = Mutex::new(BTreeMap::new());
    EXPORTED.lock()
}

/// If `may_prompt`, the program gets the terminal, and as long as the user needs. `obstacle` says why the program is needed.
pub(crate) async fn credentials(
    profile: &str,
    obstacle: &str,
    may_prompt: bool,
) -> Result<Credentials, Error> {
    let is_fresh = |it: &&Credentials| it.expiry().is_some_and(|it| it > SystemTime::now() + RENEWAL_MARGIN);
    let known = exported().get(profile).filter(is_fresh).cloned();
    if let Some(credentials) = known {
        return Ok(credentials);
    }
    let mut command = Command::new("aws");
    command.args(["configure", "export-credentials", "--format=process", &format!("--profile={profile}")]);
    let output = if may_prompt && std::io::stdin().is_terminal() {
        run_in_foreground(&mut command).await
    } else {
        Runner::new(TIMEOUT).run(&mut command).await.map(|it| (it.stdout, it.stderr))
    };
    let failed = |why: &str| {
        Error::internal(format!(
            "the AWS profile `{profile}` {obstacle}, and `aws configure export-credentials` {why}; install the AWS CLI 2.9 or \
             later, sign in with `aws sts get-caller-identity --profile '{profile}'`, and try again"
        ))
    };
    let (stdout, stderr) = output.map_err(|it| failed(&it.to_string()))?;
    let last_words = stderr.lines().rfind(|it| !it.trim().is_empty()).unwrap_or("it printed nothing");
    let credentials = read(&stdout).ok_or_else(|| failed(&format!("failed: {}", last_words.trim())))?;
    exported().insert(profile.to_owned(), credentials.clone());
    Ok(credentials)
}

/// The program prompts on the controlling terminal, which only the foreground process group may read.
async fn run_in_foreground(command: &mut Command) -> Result<(Vec<u8>, String), RunError> {
    let output = command.stdin(Stdio::inherit()).kill_on_drop(true).output().await;
    let output = output.map_err(RunError::NotStarted)?;
    Ok((output.stdout, String::from_utf8_lossy(&output.stderr).into_owned()))
}

fn read(output: &[u8]) -> Option<Credentials> {
    let fields: Value = serde_json::from_slice(output).ok()?;
    let expiry = fields["Expiration"].as_str().map(|it| it.replace("+00:00", "Z"));
    let expiry = expiry.and_then(|it| u64::try_from(epoch_seconds(&it)?).ok());
    Some(Credentials::new(
        fields["AccessKeyId"].as_str()?,
        fields["SecretAccessKey"].as_str()?,
        fields["SessionToken"].as_str().map(str::to_owned),
        expiry.map(|it| SystemTime::UNIX_EPOCH + Duration::from_secs(it)),
        "aws configure export-credentials",
    ))
}
