//! `infrakit cluster take-backup`.

use agent::backup::serve;
use agent::backup_request::Request;
use cluster_backup::Error;
use cluster_backup::archive::Chunks;
use serde_json::json;

use crate::output;
use crate::report::Failure;

/// Prints the result as JSON.
pub(super) async fn take(request: &str) -> Result<(), Failure> {
    let request = if request == "check" { Request::Check } else { Request::Take };
    let result = serve(request, etcd_snapshot).await.map_err(|error| in_one_line(error.into()));
    output::raw(json!(result).to_string().as_bytes())
}

fn in_one_line(failure: Failure) -> String {
    let mut line = failure.what;
    for (separator, part) in [(": ", failure.cause), ("; ", failure.remedy)] {
        if !part.is_empty() {
            line += separator;
            line += &part;
        }
    }
    line
}

#[cfg(feature = "kubernetes")]
async fn etcd_snapshot(authority: &str) -> Result<Chunks<'static>, Error> {
    use futures_util::{StreamExt, TryStreamExt};

    let failed = |why: String| Error::Producer { what: "cannot take a snapshot of etcd", source: why.into() };
    Ok(builtin::etcd_snapshot(authority).await.map_err(failed)?.map_err(failed).boxed_local())
}

#[cfg(not(feature = "kubernetes"))]
async fn etcd_snapshot(_: &str) -> Result<Chunks<'static>, Error> {
    Err(Error::MissingFeature("kubernetes"))
}
