//! `infrakit why`: prints the managers' explanation.

mod text;

use api::proto as pb;
use clap::Args;
use serde_json::{Value, json};

use super::changes::names::joined;
use super::{client, objects};
use crate::global::Global;
use crate::output::{self, rfc3339};
use crate::report::Failure;

#[derive(Args)]
pub(crate) struct WhyArgs {
    /// What to explain: a group (web), a slot, which is one member's position in a group (web/3), an
    /// instance ID, a host name, or another object (ingress/web)
    #[arg(value_name = "GROUP|GROUP/SLOT|INSTANCE|KIND/NAME")]
    what: String,
    #[arg(hide = true, value_name = "NAME")]
    name_after_kind: Option<String>,
}

pub(crate) async fn run(args: WhyArgs, global: &Global) -> Result<u8, Failure> {
    let about = joined(&args.what, args.name_after_kind.as_deref())?;
    let client = client(global).await?;
    let request = pb::ExplainRequest { about };
    let explanation = client.call(async |c| c.diagnostics().explain(request.clone()).await).await?;
    match &explanation.object {
        Some(object) => objects::print_explanation(object, &explanation.summary, global)?,
        None => print(&request.about, &explanation, global)?,
    }
    Ok(0)
}

fn print(what: &str, explanation: &pb::Explanation, global: &Global) -> Result<(), Failure> {
    let pb::Explanation { summary, steps, matches, log, .. } = explanation;
    let value = json!({
        "about": what,
        "summary": summary,
        "log": log.as_ref().map(|it| json!({"instance": it.instance, "text": it.text})),
        "found": matches.iter().map(match_json).collect::<Vec<_>>(),
        "links": steps.iter().map(step_json).collect::<Vec<_>>(),
    });
    if output::object(global.output, "Explanation", value)? {
        return Ok(());
    }
    output::line(summary)?;
    let now = jiff::Timestamp::now().as_millisecond() as u64;
    output::block(&text::lines(steps, now, output::width()))?;
    let Some(log) = log else { return Ok(()) };
    output::line(&format!("Last output of {}:", log.instance))?;
    log.text.lines().try_for_each(|line| output::line(&format!("  {}", line.replace('\t', "    "))))
}

fn match_json(it: &pb::Match) -> Value {
    match it.r#type.as_str() {
        "Member" => json!({"is": "Member", "group": it.group, "slot": it.slot, "plugin": it.plugin}),
        "Stray" => json!({"is": "Stray", "group": it.group, "own": it.own}),
        other => json!({"is": other, "group": it.group, "last": it.last_event}),
    }
}

fn step_json(it: &pb::Step) -> Value {
    let some = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    json!({
        "at": it.at_ms.map(rfc3339),
        "type": it.r#type,
        "reason": it.reason,
        "message": it.message,
        "holds": it.holds,
        "times": it.times,
        "until": it.until_ms.map(rfc3339),
        "acts": some(&it.acts),
        "next": some(&it.next),
    })
}
