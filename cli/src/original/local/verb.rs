//! A verb: its name, its arguments, and what it does.

use clap::{ArgMatches, Args, Command};
use futures_util::future::LocalBoxFuture;

use super::target::Target;
use crate::commands::wrong;
use crate::report::Failure;

/// The arguments of a verb, whose first sentence is its help.
pub(super) trait Act: Args + 'static {
    async fn run(self, target: &Target) -> Result<u8, Failure>;
}

type Run = for<'a> fn(&'a ArgMatches, &'a Target) -> LocalBoxFuture<'a, Result<u8, Failure>>;

/// A verb of an interface.
pub(super) struct Verb {
    pub(super) name: &'static str,
    /// Adds its arguments and its help to a command.
    pub(super) args: fn(Command) -> Command,
    pub(super) run: Run,
}

impl Verb {
    pub(super) const fn of<A: Act>(name: &'static str) -> Self {
        Self { name, args: A::augment_args, run: act::<A> }
    }
}

fn act<'a, A: Act>(matches: &'a ArgMatches, target: &'a Target) -> LocalBoxFuture<'a, Result<u8, Failure>> {
    Box::pin(async move { A::from_arg_matches(matches).map_err(|error| wrong(&error))?.run(target).await })
}
