//! `infrakit delete`.

use std::path::PathBuf;

use api::{Client, proto as pb};
use clap::Args;
use model::ObjectKey;
use model::problem::excerpt;
use serde_json::{Value, json};

use super::deletion::{start, until_gone};
use super::{DryRun, Named, Wait, names, summaries};
use crate::commands::{client, confirm, duration};
use crate::files::Reading;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct DeleteArgs {
    /// Groups (web), objects (ingress/web), or a kind followed by names (group web api)
    #[arg(value_name = "OBJECT", required_unless_present = "file")]
    names: Vec<String>,
    /// Delete everything that this spec file or directory declares (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Also read the subdirectories of a directory
    #[arg(short = 'R', long, requires = "file")]
    recursive: bool,
    /// Succeed even if a named object does not exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    dry_run: DryRun,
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
    let declared = Named::of(args.file).recursive(args.recursive).read(&args.reading).await?;
    if let Some(file) = declared.cluster()? {
        return Err(Failure::new(format!(
            "{} declares a cluster, which this command cannot delete",
            file.path
        ))
        .remedy(format!("run `infrakit cluster delete {}`; nothing was changed", file.argument()))
        .exit(report::REFUSED));
    }
    let (client, mut keys) = (client(global).await?, Vec::new());
    let named = names::keys(&client, &args.names).await?;
    for key in named.iter().cloned().chain(declared.keys()) {
        match summaries::one(&client, &key).await {
            // So that an interrupted command can be repeated.
            Err(error)
                if error.code == api::Code::NotFound && (args.ignore_not_found || !named.contains(&key)) => {}
            other => keys.push(other.map(|_| key)?),
        }
    }
    if keys.is_empty() {
        return output::done(global.output, "nothing to delete").map(|()| 0);
    }
    if args.dry_run.is_set() {
        return preview(&client, &keys, args.orphan, global).await.map(|()| 0);
    }
    let names = Vec::from_iter(keys.iter().map(ObjectKey::path)).join(", ");
    let effect = match args.orphan {
        true => format!("This stops managing {names}"),
        false => {
            let losses =
                Vec::from_iter(plan(&client, &keys, false).await?.into_iter().flat_map(|it| it.data_loss));
            let named =
                if losses.is_empty() { String::new() } else { format!(" ({})", excerpt(&losses.join(", "))) };
            format!("This deletes {names}, and destroys their instances and resources with all data{named}")
        }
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

async fn plan(client: &Client, keys: &[ObjectKey], orphan: bool) -> Result<Vec<pb::PrunedObject>, Failure> {
    let request = pb::DeleteObjectsRequest {
        names: keys.iter().map(ObjectKey::path).collect(),
        orphan,
        ..Default::default()
    };
    Ok(client.call(async |c| c.objects().plan_delete(request.clone()).await).await?.items)
}

async fn preview(client: &Client, keys: &[ObjectKey], orphan: bool, global: &Global) -> Result<(), Failure> {
    let mut items = plan(client, keys, orphan).await?;
    items.iter_mut().filter(|_| orphan).for_each(|it| (it.instances, it.data_loss) = (0, Vec::new()));
    let as_json =
        |it: &pb::PrunedObject| json!({"name": it.name, "instances": it.instances, "dataLoss": it.data_loss});
    if output::object(
        global.output,
        "DeletionPlan",
        json!({"orphan": orphan, "items": Value::from_iter(items.iter().map(as_json))}),
    )? {
        return Ok(());
    }
    for it in &items {
        let mut line =
            format!("{}: would {}", it.name, if orphan { "no longer be managed" } else { "be deleted" });
        if it.instances > 0 {
            line += &format!(", with {}", output::counted(it.instances, "instance"));
        }
        if !it.data_loss.is_empty() {
            line += &format!("; this destroys the data of {}", it.data_loss.join(", "));
        }
        output::line(&line)?;
    }
    output::line("dry run; nothing was changed")
}
