//! Deletes the copy, and checks that nothing of it remains.

use std::path::Path;
use std::time::Duration;

use template::shell_quote;

use super::{child, copy};
use crate::access::credentials::key_path;
use crate::access::home;
use crate::backups::local_backup::LocalBackup;
use crate::backups::store_of;
use crate::console;
use crate::failure::Failure;
use crate::provider::account::{Account, summary};
use crate::spec::file::ClusterFile;

const DELETE: [&str; 4] = ["cluster", "delete", "--delete-data", "--yes"];
const RETRY_DELAY: Duration = Duration::from_secs(10);

pub(crate) fn command(path: &Path) -> String {
    format!("infrakit cluster delete --delete-data {}", shell_quote(&path.to_string_lossy()))
}

pub(crate) fn warn_of_earlier_drills() -> Result<(), Failure> {
    for entry in std::fs::read_dir(home::drills()?).into_iter().flatten().flatten() {
        if home::directory(&entry.file_name().to_string_lossy())?.exists() {
            let command = command(&entry.path().join(copy::FILE));
            console::warn(&format!(
                "the copy of another drill still exists; unless that drill is running, run `{command}`"
            ));
        }
    }
    Ok(())
}

pub(crate) async fn run(file: &ClusterFile) -> Result<String, Failure> {
    let name = &file.name;
    // A killed command may still hold the cluster's lock, and a provider may fail once.
    if child::infrakit(file, &DELETE).await.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
        child::infrakit(file, &DELETE).await?;
    }
    // A new plugin has no cached listing.
    let account = Account::open(file).await?;
    let remaining = account.list().await?;
    if !remaining.is_empty() {
        return Err(Failure::new(format!("the provider still lists {}", summary(&remaining))));
    }
    if file.blueprint.features().hosts
        && let Some(problem) = account.problems().await?.pop()
    {
        return Err(
            Failure::new("cannot confirm that every host in --spare-hosts was reset").cause(problem.what)
        );
    }
    let store = store_of(file)?;
    let removed = store.remove_all(name).await;
    if removed.is_err() || !store.list(name).await?.is_empty() {
        let failure =
            Failure::new(format!("the machines are gone, but you have to delete the backups named {name}-*"));
        return Err(failure.cause(removed.err().map(|error| error.cause_text()).unwrap_or_default()));
    }
    let keys = std::fs::read_dir(key_path(name, "")?.with_file_name("")).into_iter().flatten().flatten();
    let keys = keys.filter(|it| it.file_name().to_string_lossy().starts_with(&format!("{name}-")));
    for path in keys.map(|it| it.path()).chain([home::directory(name)?.with_extension("lock")]) {
        std::fs::remove_file(&path).map_err(home::cannot_use(&path))?;
    }
    LocalBackup::remove(name)?;
    crate::managers::contexts::remove(&copy::context(file)).ok();
    home::remove_directory(&home::drills()?.join(name))?;
    Ok("nothing remains at the provider or in the backup storage".to_owned())
}
