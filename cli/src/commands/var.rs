//! `infrakit var`: variables and cluster settings.

use api::proto as pb;
use clap::Subcommand;
use serde_json::{Value, json};

use super::{client, request_id};
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Subcommand)]
pub(crate) enum VarVerb {
    /// List variables and cluster settings, including default values
    #[command(alias = "list")]
    Ls,
    /// Print a variable's value
    #[command(alias = "show")]
    Get {
        /// Variable name
        key: String,
    },
    /// Remove a variable, or reset a cluster setting to its default
    #[command(aliases = ["delete", "remove"])]
    Rm {
        /// Variable name
        key: String,
        #[command(flatten)]
        only: OnlyIf,
    },
    /// Set a variable or a cluster setting
    ///
    /// Names that begin with `infrakit/` are cluster settings:
    ///
    /// infrakit/max-instances (a number or `none`): maximum number of instances across all groups.
    ///
    /// infrakit/dead-manager-after (default 300s, or `never`): how long a voting manager can be unreachable
    /// before it is removed from the cluster automatically.
    ///
    /// infrakit/start-managers-after (default 30s, or `never`): how long the cluster can be without a leader
    /// before stopped manager machines are restarted.
    ///
    /// infrakit/certificate-life (default 2592000s, or 30 days): how long the managers' certificates are
    /// valid.
    ///
    /// infrakit/plugin/NAME/class (C, D or `none`): what the managers do when a request to the plugin NAME to
    /// create an instance gets no reply. With class C, the managers retry if the instance has not appeared
    /// after 30 s. With class D, they never retry. With `none`, they use the retry class that the plugin
    /// reports for itself.
    Set {
        /// Variable name
        key: String,
        /// Value to store
        value: String,
        #[command(flatten)]
        only: OnlyIf,
    },
}

/// For whoever changes what others change, too.
#[derive(clap::Args)]
pub(crate) struct OnlyIf {
    /// Fail with exit code 5 if the variable has changed since it had this index (compare-and-swap)
    ///
    /// The index is the variable's version number, which `var get -o json` shows. Use 0 to require that the
    /// variable is not set.
    #[arg(long, value_name = "INDEX")]
    if_index: Option<u64>,
}

pub(crate) async fn run(verb: VarVerb, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    match verb {
        VarVerb::Ls => {
            let list = client.call(async |c| c.variables().list(pb::ListVariablesRequest {}).await).await?;
            let items: Vec<Value> = list.variables.iter().map(as_json).collect();
            if !output::object(global.output, "VariableList", json!({ "items": items }))? {
                let row = |it: &pb::Variable| {
                    let value = it.value.lines().next().unwrap_or_default();
                    let value =
                        if value.len() < it.value.len() { format!("{value} …") } else { value.to_owned() };
                    vec![it.key.clone(), value, if it.default { "default".to_owned() } else { String::new() }]
                };
                output::table(global.output, &["NAME", "VALUE", ""], list.variables.iter().map(row))?;
            }
        }
        VarVerb::Get { key } => {
            let request = pb::GetVariableRequest { key: key.clone() };
            let found = client.call(async |c| c.variables().get(request.clone()).await).await?;
            let value = json!({"key": key, "value": found.value, "index": found.index});
            if !output::object(global.output, "Variable", value)? {
                output::block(&found.value)?;
            }
        }
        VarVerb::Rm { key, only } => {
            let done = format!("{key}: removed");
            if only.if_index.is_some() {
                change(&client, pb::VariableChange { key, value: None, if_index: only.if_index }).await?;
            } else {
                let request = pb::RemoveVariableRequest { request_id: request_id(), key };
                client.call(async |c| c.variables().remove(request.clone()).await).await?;
            }
            output::done(global.output, &done)?;
        }
        VarVerb::Set { key, value, only } => {
            let done = format!("{key}: set to `{value}`");
            if only.if_index.is_some() {
                let value = Some(value);
                change(&client, pb::VariableChange { key, value, if_index: only.if_index }).await?;
            } else {
                let request = pb::SetVariableRequest { request_id: request_id(), key, value };
                client.call(async |c| c.variables().set(request.clone()).await).await?;
            }
            output::done(global.output, &done)?;
        }
    }
    Ok(0)
}

async fn change(client: &api::Client, change: pb::VariableChange) -> Result<(), Failure> {
    let request =
        pb::ChangeVariablesRequest { request_id: request_id(), changes: vec![change], if_version: None };
    client.call(async |c| c.variables().change(request.clone()).await).await?;
    Ok(())
}

fn as_json(it: &pb::Variable) -> Value {
    json!({ "key": it.key, "value": it.value, "index": it.index, "default": it.default })
}
