//! Apply sets: the groups that one directory or pipeline declares, of which those that it no longer declares can be pruned.

use std::collections::BTreeSet;

use api::{Client, Code, proto as pb};
use clap::Args;
use model::GroupSpec;
use model::command::Origin;

use super::request::about;
use crate::report::Failure;

#[derive(Args)]
pub(super) struct ApplySet {
    /// The apply set that the groups belong to once committed: a set of groups that you apply together, and
    /// that --prune cleans up
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    applyset: Option<String>,
    /// Also select for destruction every group that belongs to the --applyset but is no longer declared in
    /// the files; `apply` and `commit` destroy these groups, and `plan` only lists them
    #[arg(long, requires = "applyset")]
    pub(super) prune: bool,
}

impl ApplySet {
    /// Empty if none was given.
    pub(super) fn name(&self) -> String {
        self.applyset.clone().unwrap_or_default()
    }

    /// The groups that `--prune` destroys; none without that flag.
    pub(super) async fn groups_to_prune(
        &self,
        client: &Client,
        declared: &[GroupSpec],
    ) -> Result<Vec<pb::Group>, Failure> {
        let Some(set) = self.applyset.as_ref().filter(|_| self.prune) else { return Ok(Vec::new()) };
        let declared: BTreeSet<&str> = declared.iter().map(|it| it.id.as_str()).collect();
        let mut groups =
            client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups;
        let is_leaving = |it: &pb::Group| matches!(it.lifecycle.as_str(), "Destroying" | "Releasing");
        groups.retain(|it| it.apply_set == *set && !declared.contains(it.id.as_str()) && !is_leaving(it));
        Ok(groups)
    }
}

pub(super) async fn confirm(pruned: &[pb::Group], origin: &Origin, yes: bool) -> Result<(), Failure> {
    let names: Vec<String> =
        pruned.iter().map(|it| format!("`{}` ({} instances)", it.id, it.running)).collect();
    let effect = format!("Pruning destroys {}", names.join(", "));
    crate::commands::confirm(yes || pruned.is_empty(), &effect, &origin.apply_set).await
}

pub(super) async fn destroy(client: &Client, pruned: &[pb::Group]) -> Result<(), Failure> {
    for group in pruned {
        let request = about(&group.id);
        match client.call(async |c| c.groups().destroy(request.clone()).await).await {
            Err(error) if error.code != Code::NotFound => {
                let failure = Failure::from(error);
                let what = format!(
                    "the specs were applied, but pruning stopped at `{}`: {}",
                    group.id, failure.what
                );
                let remedy = failure.remedy.replace("nothing was changed", "then repeat the command");
                return Err(Failure { what, remedy, ..failure });
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}
