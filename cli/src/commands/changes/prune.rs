//! Apply sets: the groups that one directory or pipeline declares, of which those that it no longer declares can be pruned.

use std::collections::BTreeSet;

use api::{Client, Code, proto as pb};
use clap::Args;
use model::command::Origin;
use model::objects::ObjectSpec;
use model::objects::resource::Resources;
use model::{GroupSpec, ObjectKey};

use super::deletion;
use super::request::about;
use crate::report::Failure;
use diagnosis::reads;

#[derive(Args)]
pub(super) struct ApplySet {
    /// The apply set that the groups belong to once committed: a set of groups that you apply together, and
    /// that --prune cleans up
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    applyset: Option<String>,
    /// Also select for destruction every group or other object that belongs to the --applyset but is no longer declared in
    /// the files; `apply` and `commit` destroy these groups, and `plan` only lists them
    #[arg(long, requires = "applyset")]
    pub(super) prune: bool,
}

impl ApplySet {
    /// Empty if none was given.
    pub(super) fn name(&self) -> String {
        self.applyset.clone().unwrap_or_default()
    }

    /// What `--prune` destroys; nothing without that flag.
    pub(super) async fn to_prune(
        &self,
        client: &Client,
        declared: &[GroupSpec],
        objects: &[ObjectSpec],
    ) -> Result<Pruned, Failure> {
        let Some(set) = self.applyset.as_ref().filter(|_| self.prune) else { return Ok(Pruned::default()) };
        let declared: BTreeSet<&str> = declared.iter().map(|it| it.id.as_str()).collect();
        let mut groups =
            client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups;
        let is_leaving = |it: &pb::Group| matches!(it.lifecycle.as_str(), "Destroying" | "Releasing");
        groups.retain(|it| it.apply_set == *set && !declared.contains(it.id.as_str()) && !is_leaving(it));
        let stored = reads::objects(client, "")
            .await?
            .into_iter()
            .filter(|it| it.apply_set == *set && it.state != "Deleting");
        let keys = stored.filter_map(|it| model::objects::key(&it.name).ok());
        Ok(Pruned { groups, objects: keys.filter(|key| objects.iter().all(|it| it.key != *key)).collect() })
    }
}

#[derive(Default)]
pub(super) struct Pruned {
    pub(super) groups: Vec<pb::Group>,
    pub(super) objects: Vec<ObjectKey>,
}

impl Pruned {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.objects.is_empty()
    }

    pub(super) fn object_names(&self) -> Vec<String> {
        self.objects.iter().map(ObjectKey::path).collect()
    }

    pub(super) fn keys(&self) -> Vec<ObjectKey> {
        self.groups
            .iter()
            .map(|it| ObjectKey::group(&it.id.as_str().into()))
            .chain(self.objects.iter().cloned())
            .collect()
    }
}

/// Refuses to prune resources that hold data, as after a rename of their object.
pub(super) async fn check_data_loss(client: &Client, pruned: &Pruned) -> Result<(), Failure> {
    for key in pruned.objects.iter().filter(|it| it.kind.as_str() == "resource") {
        let spec = api::object_spec_from(
            &reads::object(client, &key.path(), false).await?.spec.unwrap_or_default(),
        )?;
        if let Some((name, _)) = spec.read(Resources::read).0.into_iter().find(|(_, it)| it.holds_data) {
            let error =
                api::Error::new(Code::Guarded, format!("pruning {} destroys the data of {name}", key.path()));
            return Err(error.remedy("pass --allow-data-loss to confirm; nothing was changed").into());
        }
    }
    Ok(())
}

pub(super) async fn confirm(pruned: &Pruned, origin: &Origin, yes: bool) -> Result<(), Failure> {
    let names: Vec<String> = pruned
        .groups
        .iter()
        .map(|it| format!("`{}` ({} instances)", it.id, it.running))
        .chain(pruned.object_names())
        .collect();
    let effect = format!("Pruning destroys {}", names.join(", "));
    crate::commands::confirm(yes || pruned.is_empty(), &effect, &origin.apply_set).await
}

pub(super) async fn destroy(client: &Client, pruned: &Pruned) -> Result<(), Failure> {
    if !pruned.objects.is_empty() {
        // They may use each other, so they are deleted together.
        return deletion::start(client, &pruned.keys(), false).await.map_err(|error| {
            let failure = Failure::from(error);
            let remedy = failure.remedy.replace("nothing was changed", "then repeat the command");
            Failure {
                what: format!("the specs were applied, but nothing was pruned: {}", failure.what),
                remedy,
                ..failure
            }
        });
    }
    for group in &pruned.groups {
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
