//! `infrakit cluster adopt` and `release`.

use clap::Args;
use cluster_ops::adoption::{adopt, release};

use super::source::Source;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct AdoptionArgs {
    #[command(flatten)]
    source: Source,
    /// Only run the checks and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn adopt(args: AdoptionArgs, global: &Global) -> Result<(), Failure> {
    let options = adopt::Options { dry_run: args.dry_run, yes: args.yes };
    output::done(global.output, &adopt::run(args.source.read().await?, &options).await?)
}

pub(super) async fn release(args: AdoptionArgs, global: &Global) -> Result<(), Failure> {
    let options = release::Options { dry_run: args.dry_run, yes: args.yes };
    output::done(global.output, &release::run(args.source.read().await?, &options).await?)
}
