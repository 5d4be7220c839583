//! `infrakit boot`: the arguments and the output of [`agent::boot`].

use std::path::PathBuf;

use agent::boot::{Outcome, STATE_DIR};
use clap::Args;

use crate::output;
use crate::report::{FAILED, Failure};

#[derive(Args)]
pub(crate) struct BootArgs {
    /// Directory with the machine's token, its progress and its log
    #[arg(long, value_name = "DIR", default_value = STATE_DIR)]
    state_dir: PathBuf,
    /// Run the steps that `infrakit bootstrap` has saved, and report to no manager
    #[arg(long, hide = true)]
    seed: bool,
}

pub(crate) async fn run(args: BootArgs) -> Result<u8, Failure> {
    match agent::boot::run(args.state_dir, args.seed).await? {
        Outcome::Finished => Ok(0),
        Outcome::AwaitsRetry => Ok(FAILED),
        // `infrakit bootstrap` shows the last of these lines, with a remedy of its own.
        Outcome::SeedFailed { error, log } => {
            output::raw(&log)?;
            output::line(format!("infrakit: {error} {}", error.cause_text()).trim_end())?;
            Ok(FAILED)
        }
    }
}
