//! `infrakit agent`: the arguments of [`agent::resident`].

use std::path::PathBuf;

use agent::resident::{self, STATE_DIR};
use clap::{Args, ValueEnum};

use crate::report::Failure;

#[derive(Args)]
pub(crate) struct AgentArgs {
    /// What to do
    action: Action,
    /// Directory with the agent's credential, and its record of what it has changed
    #[arg(long, value_name = "DIR", default_value = STATE_DIR)]
    state_dir: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// Follow the managers' changes
    Run,
    /// Store the credential on the standard input, and start the service
    Install,
    /// Join the cluster's network, with the credential on the standard input
    Connect,
    /// Apply the steps on the standard input
    Apply,
    /// Remove everything that steps have added
    Undo,
    /// Replace the program of this machine's manager by this one
    Upgrade,
}

pub(crate) async fn run(args: AgentArgs) -> Result<u8, Failure> {
    let input = || {
        std::io::read_to_string(std::io::stdin())
            .map_err(|error| Failure::new("cannot read the standard input").cause(error.to_string()))
    };
    match args.action {
        Action::Run => match resident::run(&args.state_dir).await? {},
        Action::Install => resident::install(&args.state_dir, &input()?).await?,
        Action::Connect => resident::connect(&args.state_dir, &input()?).await?,
        Action::Apply => resident::apply(&args.state_dir, &input()?).await?,
        Action::Undo => resident::undo(&args.state_dir).await?,
        Action::Upgrade => agent::upgrade::run().await?,
    }
    Ok(0)
}
