//! `infrakit delete`.

use std::path::PathBuf;

use clap::Args;
use model::ObjectKey;

use super::deletion::{start, until_gone};
use super::{Named, Wait, briefly, key};
use crate::commands::{client, confirm, duration};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::Failure;
use diagnosis::reads::object as get;

#[derive(Args)]
pub(crate) struct DeleteArgs {
    /// The objects to delete, such as ingress/web or group/web
    #[arg(value_name = "KIND/NAME", required_unless_present = "file")]
    names: Vec<String>,
    /// Delete everything that this spec file or directory declares (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Only stop managing the objects; their instances, resources and routes stay
    #[arg(long)]
    orphan: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    reading: Reading,
}

pub(crate) async fn run(args: DeleteArgs, global: &Global) -> Result<u8, Failure> {
    let timeout = duration(&args.wait.timeout)?;
    let named = args.names.iter().map(|it| key(it)).collect::<Result<Vec<_>, _>>()?;
    let declared = Named::of(args.file).read(&args.reading).await?;
    let in_files = declared
        .objects
        .iter()
        .map(|it| it.key.clone())
        .chain(declared.specs.iter().map(|it| ObjectKey::group(&it.id)));
    let (client, mut keys) = (client(global).await?, Vec::new());
    for key in named.iter().cloned().chain(in_files) {
        let found = match key.as_group() {
            Some(id) => {
                client.call(async |c| c.groups().describe(briefly(id.as_str())).await).await.map(drop)
            }
            None => get(&client, &key.path(), true).await.map(drop),
        };
        match found {
            // So that an interrupted command can be repeated.
            Err(error) if error.code == api::Code::NotFound && !named.contains(&key) => {}
            other => keys.push(other.map(|()| key)?),
        }
    }
    if keys.is_empty() {
        return output::done(global.output, "nothing to delete").map(|()| 0);
    }
    let names = Vec::from_iter(keys.iter().map(ObjectKey::path)).join(", ");
    let effect = match args.orphan {
        true => format!("This stops managing {names}"),
        false => format!("This deletes {names}, and destroys their instances and resources with all data"),
    };
    confirm(args.yes, &effect, if keys.len() == 1 { &keys[0].name } else { "delete" }).await?;
    start(&client, &keys, args.orphan).await?;
    if args.wait.wait {
        until_gone(&client, &keys, timeout).await?;
    }
    let state = if args.orphan {
        "no longer managed"
    } else if args.wait.wait {
        "deleted"
    } else {
        "being deleted"
    };
    output::done(global.output, &format!("{names}: {state}")).map(|()| 0)
}
