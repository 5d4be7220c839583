//! `infrakit login`: access to a remote cluster.

use std::path::PathBuf;

use clap::Args;
use cluster_ops::managers::connect::addresses;
use cluster_ops::managers::{contexts, token_login};

use super::cloud_config;
use super::token::TokenArg;
use crate::global::Global;
use crate::output;
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct Login {
    /// Manager addresses, as HOST:PORT[,HOST:PORT...]
    pub(crate) managers: String,
    #[command(flatten)]
    pub(crate) token: TokenArg,
    /// Your user name in the cluster's event log; ignored if the token was created for a specific user name
    /// [default: $USER]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Name of the context in which to save this login
    #[arg(long = "as", value_name = "CONTEXT", default_value = "default")]
    pub(crate) context: String,
    /// Instead of saving a context, write the certificates and the cloud-config of Kubernetes' cluster-autoscaler
    /// to this directory
    #[arg(long, value_name = "DIR", conflicts_with = "context")]
    pub(crate) cluster_autoscaler: Option<PathBuf>,
    /// The directory in which cluster-autoscaler will find those files [default: /etc/infrakit]
    #[arg(long, value_name = "DIR", requires = "cluster_autoscaler")]
    pub(crate) mount_path: Option<PathBuf>,
}

pub(crate) async fn run(login: Login, global: &Global) -> Result<u8, Failure> {
    let remedy = "create a token with `infrakit token create`, and pass it with --token-file, --token or \
         INFRAKIT_TOKEN";
    let none = |why: String| Failure::usage("a token is required to log in").cause(why).remedy(remedy);
    let given = login.token.given().map(|from| from.read()).transpose().map_err(none)?;
    let token = given.flatten().ok_or_else(|| none("no token was given".into()))?;
    if let Some(directory) = &login.cluster_autoscaler {
        let name = login.name.as_deref().unwrap_or("cluster-autoscaler");
        let mount_path = login.mount_path.unwrap_or_else(|| "/etc/infrakit".into());
        let done =
            cloud_config::write(&addresses(&login.managers)?, &token, name, directory, &mount_path).await?;
        return output::done(global.output, &done).map(|()| 0);
    }
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    // The token may have a name. If it has none, the managers refuse the empty one.
    let name = login.name.or(user).unwrap_or_default();
    let (context, file) =
        token_login::log_in_and_save(&login.managers, &token, &name, &login.context).await?;
    cluster_ops::managers::following::discover(&login.context).await;
    output::done(
        global.output,
        &format!(
            "logged in as {} with the role {}; saved as context `{}` in {}",
            context.user,
            context.role,
            login.context,
            file.display()
        ),
    )?;
    if !contexts::is_current(&login.context) {
        crate::report::note(&format!("to switch to it, run `infrakit context use {}`", login.context));
    }
    Ok(0)
}
