//! Whether a state that lacks machines is still the one that had them. If it is another, or an older one, they are not gone, and
//! whoever believed it would make them a second time.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use spi::{Class, Error};

use crate::directory::{Directory, Entry};
use crate::program::Terraform;
use crate::state::State;

/// Has the version of the state at which the known machines have changed last.
const FILE: &str = "infrakit-lineage.json";
/// So many machines do not go at once, unless somebody says so.
const MANY: usize = 3;

/// What Terraform writes into every state.
#[derive(Serialize, Deserialize)]
pub(crate) struct Version {
    /// Random, and the same in all later versions.
    lineage: String,
    /// Grows with every change.
    serial: u64,
}

/// None if there is no state.
async fn version(directory: &Directory, terraform: &Terraform) -> Result<Option<Version>, Error> {
    let text = match directory.state_text() {
        Some(text) => text,
        None => {
            let answer = terraform.ask(directory.path(), &["state", "pull", "-no-color"]).await?;
            if !answer.is_yes {
                return Err(Error::new(
                    Class::Unavailable,
                    format!("terraform state pull: {}", answer.errors.trim()),
                ));
            }
            answer.said
        }
    };
    Ok(serde_json::from_str(&text).ok())
}

/// Notes which state it is now.
pub(crate) async fn remember(directory: &Directory, terraform: &Terraform) -> Result<(), Error> {
    directory.write_json(&directory.path().join(FILE), &version(directory, terraform).await?)
}

/// What was noted last.
pub(crate) fn remembered(directory: &Directory) -> Option<Version> {
    serde_json::from_slice(&std::fs::read(directory.path().join(FILE)).ok()?).ok()
}

/// Fails if it is not to be believed that the known machines are gone which the state lacks.
pub(crate) async fn check(
    directory: &Directory,
    terraform: &Terraform,
    state: &State,
    all: &[Entry],
    known: &BTreeSet<String>,
) -> Result<(), Error> {
    let known = all.iter().filter(|it| known.contains(it.id.as_str()));
    let (there, gone): (Vec<_>, Vec<_>) = known.partition(|it| it.address().is_none_or(|it| state.has(&it)));
    let Some(first) = gone.first() else { return Ok(()) };
    let refused = |what: String, file: &str| {
        let place = directory.path().display();
        let why = format!(
            "terraform: the state {what}; restore the correct state, or remove {file} in {place} if \
                 the machines really are gone"
        );
        Err(Error::new(Class::Unavailable, why))
    };
    let staying = |of: &[&Entry]| of.iter().filter(|it| it.leaving.is_none()).count();
    if staying(&there) == 0 && staying(&gone) >= MANY {
        let what =
            format!("contains none of the {} known machines and may be the wrong state", staying(&gone));
        return refused(what, "infrakit-known.json");
    }
    let Some(before) = remembered(directory) else { return Ok(()) };
    let what = match version(directory, terraform).await? {
        None => "is missing".to_owned(),
        Some(now) if now.lineage != before.lineage => {
            format!("has the lineage {} (a state's unique ID) instead of {}", now.lineage, before.lineage)
        }
        Some(now) if now.serial < before.serial => {
            format!("went back from serial {} to {}", before.serial, now.serial)
        }
        Some(_) => return Ok(()),
    };
    refused(format!("{what}, and lacks machines such as {}", first.id), FILE)
}
