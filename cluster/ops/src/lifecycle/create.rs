//! `infrakit cluster create`: checks the file, decides where to begin, and runs the phases of a creation.

use std::time::Duration;

use serde_json::Value;

use super::phases::CREATION;
use super::run::Run;
use super::runner::{self, Progress};
use super::{checks, handover};
use crate::access::credentials;
use crate::access::home::{self, Record, StoredPhase};
use crate::console::{self, confirm};
use crate::exit;
use crate::failure::Failure;
use crate::login::session;
use crate::provider::account::{Account, Asset, summary};
use crate::spec::file::ClusterFile;

/// The flags of `infrakit cluster create`.
pub struct Options {
    pub dry_run: bool,
    pub yes: bool,
    pub timeout: Duration,
}

pub async fn run(mut file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let _lock = home::lock(&file.name)?;
    let account = Account::open(&file).await?;
    let mut record = Record::load(&file.name)?;
    let mut assets = account.list().await?;
    assets.retain(|it| !it.holds_data && !record.has_abandoned(it.owner()));
    session::check_account(&file, &record, &assets).await?;
    let start = Start::of(&file, &record, &assets)?;
    if start != Start::Continue && file.cluster.adopted.is_some() {
        return Err(file
            .invalid("Adopted: this file describes a cluster that exists")
            .remedy(format!("run `infrakit cluster adopt {}`; nothing was changed", file.argument())));
    }
    let mut declared = None;
    if start != Start::Continue || record.phase == StoredPhase::Creating {
        let checked = checks::run(&mut file, &account, Default::default()).await?;
        if start != Start::Continue {
            checks::check_ranges(&file, &checked)?;
        }
        declared = Some(checked);
        credentials::check_storage(&file.name, file.cluster.backups.as_ref()).await?;
    }
    let plan = match &declared {
        Some(declared) if start != Start::Continue => checks::plan(&file, declared).await,
        _ => format!(
            "continuing with cluster `{}`, which has {}\n{}",
            file.name,
            summary(&assets),
            file.account_line().await
        ),
    };
    if options.dry_run {
        let assumed = match start {
            Start::Continue => record,
            Start::Fresh if record.abandoned.is_empty() => Record::default(),
            Start::Fresh | Start::Again => Record { phase: StoredPhase::Discarding, ..Record::default() },
        };
        return Ok(runner::dry_run(CREATION, &Progress::new(&file, &assumed, None), &plan));
    }
    plan.lines().for_each(console::note);
    if start != Start::Continue {
        let earlier = if start == Start::Again { "removes the unfinished earlier attempt, and " } else { "" };
        confirm(options.yes, &format!("This {earlier}creates cluster `{}`", file.name), &file.name).await?;
    }
    match (start, assets.iter().find(|it| it.instance.id.as_str() == record.seed)) {
        (Start::Fresh, _) if !record.abandoned.is_empty() => {
            record.enter(&file.name, StoredPhase::Discarding)?
        }
        (Start::Fresh, _) => session::forget(&file.name, &mut record)?,
        (Start::Again, Some(seed))
            if record.phase == StoredPhase::HandingOver
                && !handover::revoke(&file, &seed.instance).await? =>
        {
            console::note(
                "continuing the earlier attempt instead of removing it, because its first machine has finished its boot",
            );
        }
        (Start::Again, _) => record.enter(&file.name, StoredPhase::Discarding)?,
        (Start::Continue, _) => {}
    }
    Run { declared, ..Run::new(file, account, record, options.timeout) }.build(CREATION).await
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Fresh,
    Continue,
    /// After removing what an earlier run has created.
    Again,
}

/// The part of `Provider` that decides which machines the plugin lists. A listing does not depend on the machines' properties.
fn account_of(properties: &Value) -> Vec<(&String, &Value)> {
    let fields = properties["Provider"].as_object().into_iter().flatten();
    fields.filter(|(name, _)| *name != "Properties").collect()
}

impl Start {
    fn of(file: &ClusterFile, record: &Record, assets: &[Asset]) -> Result<Self, Failure> {
        let own = || assets.iter().filter(|it| it.owner() == record.id);
        let has_seed = own().any(|it| it.instance.id.as_str() == record.seed);
        let has_managers = own().any(|it| it.name() == file.control_plane());
        let is_changed = record.properties != file.properties;
        let is_elsewhere =
            own().next().is_none() && account_of(&record.properties) != account_of(&file.properties);
        Ok(match record.phase {
            // The cluster would get the old keys without the old data.
            phase if record.restores.is_some() && phase != StoredPhase::Running => {
                return Err(Failure::new(format!("a restore of cluster `{}` is unfinished", file.name))
                    .remedy(format!(
                        "run `infrakit cluster restore {}` again; nothing was changed",
                        file.argument()
                    ))
                    .exit(exit::CONFLICT));
            }
            StoredPhase::Creating | StoredPhase::Seeded | StoredPhase::HandingOver if is_elsewhere => {
                return Err(file
                    .invalid("Provider has changed, so the unfinished earlier attempt cannot be found")
                    .remedy(format!(
                        "set Provider back to {}, and run `infrakit cluster delete` first",
                        record.properties["Provider"]
                    )));
            }
            StoredPhase::Discarding => Self::Again,
            StoredPhase::Creating | StoredPhase::Seeded if is_changed => Self::Again,
            StoredPhase::Seeded if !has_seed => Self::Again,
            StoredPhase::HandingOver if is_changed && has_seed => Self::Again,
            StoredPhase::Creating | StoredPhase::Seeded => Self::Continue,
            StoredPhase::HandingOver | StoredPhase::Running if has_managers => Self::Continue,
            _ if assets.is_empty() => Self::Fresh,
            _ => {
                let name = &file.name;
                let path = file.argument();
                return Err(Failure::new(format!("a cluster named `{name}` exists, at least in part"))
                    .cause(format!("the provider lists {}", summary(assets)))
                    .remedy(format!(
                        "run `infrakit cluster login {path}` or `infrakit cluster delete {path}`, or use another name; if its \
                         control plane is lost and it has backups, run `infrakit cluster restore {path}`; nothing was changed"
                    ))
                    .exit(exit::CONFLICT));
            }
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::lifecycle::runner::tests::example_file;

    #[test]
    fn a_refused_creation_starts_again_with_another_size_but_not_in_another_account() {
        let properties = example_file("digitalocean, Properties: {size: small}").properties;
        let record = Record { phase: StoredPhase::Creating, properties, ..Record::default() };
        let start = |provider: &str| Start::of(&example_file(provider), &record, &[]).ok();
        assert_eq!(start("digitalocean, Properties: {size: large}"), Some(Start::Again));
        assert_eq!(start("packet, Properties: {size: small}"), None);
    }
}
