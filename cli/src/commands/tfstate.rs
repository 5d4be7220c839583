//! `infrakit tfstate`: the Terraform states that the managers keep.

use api::proto as pb;
use clap::Subcommand;
use serde_json::{Value, json};

use super::{client, confirm, request_id};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::Failure;

#[derive(Subcommand)]
pub(crate) enum TfstateVerb {
    /// List the stored Terraform states and their locks
    #[command(alias = "list")]
    Ls,
    /// Print a Terraform state, including any passwords that it contains
    Get {
        /// State name
        name: String,
        /// Print an older version, selected by its index in `tfstate ls -o json` [default: the latest]
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        index: u64,
    },
    /// Force-release the lock on a Terraform state, for example after Terraform was killed
    ///
    /// If the Terraform process that holds the lock is still running, it can no longer write the state.
    Unlock {
        /// State name
        name: String,
        /// Lock ID, as shown by `tfstate ls`
        id: String,
    },
    /// Remove a Terraform state and all its versions, without destroying the resources that the state tracks
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// State name
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

pub(crate) async fn run(verb: TfstateVerb, global: &Global) -> Result<u8, Failure> {
    match verb {
        TfstateVerb::Ls => list(global).await?,
        TfstateVerb::Get { name, index } => {
            let request = pb::GetTerraformStateRequest { name, index };
            let got =
                client(global).await?.call(async |c| c.terraform_states().get(request.clone()).await).await?;
            output::raw(&got.content)?;
        }
        TfstateVerb::Unlock { name, id } => {
            let done = format!("released lock {id} on Terraform state `{name}`");
            let request = pb::UnlockTerraformStateRequest { request_id: request_id(), name, id };
            client(global).await?.call(async |c| c.terraform_states().unlock(request.clone()).await).await?;
            output::done(global.output, &done)?;
        }
        TfstateVerb::Rm { name, yes } => {
            let what = format!(
                "This removes the Terraform state `{name}`; Terraform will no longer track the resources \
                 in it"
            );
            confirm(yes, &what, &name).await?;
            let done = format!("removed Terraform state `{name}`");
            let request = pb::RemoveTerraformStateRequest { request_id: request_id(), name };
            client(global).await?.call(async |c| c.terraform_states().remove(request.clone()).await).await?;
            output::done(global.output, &done)?;
        }
    }
    Ok(0)
}

async fn list(global: &Global) -> Result<(), Failure> {
    let request = pb::ListTerraformStatesRequest {};
    let list = client(global).await?.call(async |c| c.terraform_states().list(request).await).await?;
    let version = |it: &pb::TerraformStateVersion| json!({"index": it.index, "written": rfc3339(it.written_ms), "bytes": it.size});
    let lock = |it: &pb::TerraformLock| {
        let about: Value = serde_json::from_str(&it.about).unwrap_or_default();
        json!({"id": it.id, "since": rfc3339(it.locked_ms), "who": about["Who"], "operation": about["Operation"]})
    };
    let json = |it: &pb::TerraformState| {
        let versions: Vec<Value> = it.versions.iter().map(version).collect();
        json!({"name": it.name, "versions": versions, "lock": it.lock.as_ref().map(lock)})
    };
    let items: Vec<Value> = list.states.iter().map(json).collect();
    if output::object(global.output, "TerraformStateList", json!({ "items": items }))? {
        return Ok(());
    }
    let row = |it: &pb::TerraformState| {
        let newest = it.versions.last();
        let lock = it.lock.as_ref().map(|it| format!("{} ({})", it.id, output::ago(it.locked_ms)));
        let written = newest.map_or_else(|| "-".to_owned(), |it| output::ago(it.written_ms));
        let size = newest.map_or_else(|| "-".to_owned(), |it| it.size.to_string());
        vec![it.name.clone(), written, size, lock.unwrap_or_else(|| "-".to_owned())]
    };
    output::table(global.output, &["NAME", "WRITTEN", "BYTES", "LOCKED BY"], list.states.iter().map(row))
}
