//! What groups will do, as `infrakit plan` shows it: every action, or those of a large group by their steps.

use api::proto as pb;
use kit::escape;
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{objects, prune, takeovers};
use crate::global::{Format, Global};
use crate::output;
use crate::output::{volume_json, volume_text};
use crate::report::Failure;

/// About a screen; `-o json` prints all.
const MOST_LINES: usize = 20;
/// Of a terminal.
const COLUMNS: usize = 80;
/// The least that is shown of the id of an instance.
const SHORTEST_ID: usize = 12;

pub(super) fn has_changes(planned: &pb::Planned) -> bool {
    planned.summary != "Noop" || !planned.actions.is_empty()
}

/// A summary in plain words. The API keeps the sentences of Docker's InfraKit, which programs compare.
pub(super) fn effect(summary: &str, if_none: &str) -> String {
    let verbs = [
        ("Managing ", ""),
        ("Adding ", "add "),
        ("Terminating ", "remove "),
        ("Performing a rolling update on ", "update "),
    ];
    let reword = |part: &str| {
        let (verb, rest) = verbs.iter().find_map(|(old, new)| Some((new, part.strip_prefix(old)?)))?;
        let (count, rest) = rest.split_once(" instances")?;
        let rest = match rest.split_once("the group size to ") {
            Some((_, size)) => format!(" for a size of {size}"),
            None => rest.replace(" that are", ""),
        };
        Some(format!("{verb}{}{rest}", output::counted(count, "member")))
    };
    match summary {
        "Noop" => if_none.to_owned(),
        _ => Vec::from_iter(summary.split(", then ").map(|it| reword(it).unwrap_or_else(|| it.to_owned())))
            .join(", then "),
    }
}

pub(super) fn print(plan: &pb::ObjectsPlan, global: &Global) -> Result<(), Failure> {
    let none = pb::PlanReply::default();
    let (groups, pruned) = (plan.groups.as_ref().unwrap_or(&none), prune::items(&plan.pruned));
    let pruned_groups = pruned
        .iter()
        .filter_map(|it| Some(json!({"group": prune::group_name(it)?, "instances": it.instances})));
    let pruned_data = pruned.iter().filter(|it| !it.data_loss.is_empty());
    let value = json!({
        "items": Value::from_iter(groups.planned.iter().map(as_json)),
        "prune": Value::from_iter(pruned_groups),
        "objects": objects::as_json(&plan.objects),
        "pruneObjects": prune::object_names(pruned),
        "pruneDataLoss": Value::from_iter(pruned_data.map(|it| json!({"name": it.name, "dataLoss": it.data_loss}))),
        "takeovers": takeovers::items(&plan.takeovers),
        "needs": Value::from_iter(plan.needs.iter().map(|it| json!({"code": it.code, "reason": it.reason, "metBy": it.met_by}))),
        "fields": Value::from_iter(groups.fields.iter().map(fields::as_json)),
    });
    if output::object(global.output, "Plan", value)? {
        return Ok(());
    }
    takeovers::print(&plan.takeovers)?;
    objects::print(&plan.objects, &groups.fields)?;
    let fields = Fields::of(&groups.fields);
    for planned in &groups.planned {
        let name = format!("group/{}", planned.group);
        let summary =
            effect(&planned.summary, if fields.has(&name) { "no member changes" } else { "unchanged" });
        let text = text(&pb::Planned { summary, ..planned.clone() }, global.output);
        let mut parts = text.splitn(2, '\n');
        parts.next().into_iter().try_for_each(output::block)?;
        fields.print(&name)?;
        parts.try_for_each(output::block)?;
        for it in &planned.volumes {
            output::line(&format!("  destroys {}", volume_text(&planned.group, it)))?;
        }
        objects::print_data_loss(
            (planned.data_loss > 0).then(|| format!("{} of its instances", planned.data_loss)).as_slice(),
        )?;
    }
    for it in pruned {
        output::line(&match prune::group_name(it) {
            Some(name) => format!(
                "{name} (at revision {}): Prune the group, and destroy its {}",
                it.revision,
                output::counted(it.instances, "instance")
            ),
            None if it.is_renamed => {
                format!("{}: Prune it; its successor takes over what it has created", it.name)
            }
            None => format!("{}: Prune it, and delete what it has created", it.name),
        })?;
        objects::print_data_loss(&it.data_loss)?;
    }
    for need in plan.needs.iter().filter(|it| it.met_by == "user") {
        output::line(&escape::line(&format!("`apply` asks for confirmation: {}", need.reason)))?;
    }
    Ok(())
}

fn text(planned: &pb::Planned, format: Format) -> String {
    let stored = match planned.stored_revision {
        0 => "new".to_owned(),
        revision => format!("at revision {revision}"),
    };
    let mut lines = vec![escape::line(&format!("{} ({stored}): {}", planned.group, planned.summary))];
    let indented = |table: String| table.lines().map(|line| format!("  {line}")).collect::<Vec<_>>();
    match planned.actions.len() {
        0 => {}
        1..=MOST_LINES => lines.extend(indented(each(planned, format))),
        _ => lines.extend(indented(by_step(planned))),
    }
    if let Some(takes) = planned.takes_ms {
        lines.push(format!("  estimated duration: {}, based on recent member start times", roughly(takes)));
    }
    if planned.truncated {
        lines.push("  plan truncated: the group is too large to list every action".to_owned());
    }
    if !planned.strays.is_empty() {
        let some: Vec<&str> = planned.strays.iter().take(MOST_LINES).map(String::as_str).collect();
        let more = (planned.strays.len() - some.len()) as u64 + planned.more_strays;
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        lines.push(escape::line(&format!("  stray instances, left unchanged: {}{more}", some.join(", "))));
    }
    if !planned.not_validated.is_empty() {
        lines.push(escape::line(&format!("  not checked by its plugins yet: {}", planned.not_validated)));
    }
    lines.join("\n")
}

/// One line for each action.
fn each(planned: &pb::Planned, format: Format) -> String {
    let row = |it: &pb::PlannedAction, id: String| {
        vec![step(it), it.verb.clone(), it.slot.clone(), id, after(planned, it), it.message.clone()]
    };
    let header = ["STEP", "ACTION", "SLOT", "INSTANCE", "AFTER", "WHY"];
    let bare = output::aligned(&header, planned.actions.iter().map(|it| row(it, String::new())));
    let taken = bare.lines().map(|line| line.chars().count()).max().unwrap_or_default() + 2;
    // The column is as wide as its head in any case.
    let left = (COLUMNS + header[3].len()).saturating_sub(taken).max(SHORTEST_ID);
    let most = if format == Format::Wide { usize::MAX } else { left };
    let rows = planned.actions.iter().map(|it| row(it, shortened(&it.instance, most)));
    without_empty(&header, rows.collect())
}

/// One line for what is done at the same time, in the same way and for the same reason.
fn by_step(planned: &pb::Planned) -> String {
    let mut rows: Vec<Vec<&pb::PlannedAction>> = Vec::new();
    for action in &planned.actions {
        let alike = |it: &pb::PlannedAction| {
            (it.batch, &it.verb, &it.reason) == (action.batch, &action.verb, &action.reason)
        };
        match rows.iter_mut().rev().take(MOST_LINES).find(|row| alike(row[0])) {
            Some(row) => row.push(action),
            None => rows.push(vec![action]),
        }
    }
    let row = |all: &Vec<&pb::PlannedAction>| {
        let first = all[0];
        let slots: Vec<&str> = all.iter().map(|it| it.slot.as_str()).collect();
        let (count, after) = (all.len().to_string(), after(planned, first));
        vec![step(first), first.verb.clone(), count, ranges(slots), after, first.message.clone()]
    };
    let shown = if rows.len() > MOST_LINES { MOST_LINES - 1 } else { rows.len() };
    let header = ["STEP", "ACTION", "COUNT", "SLOTS", "AFTER", "WHY"];
    let mut text = without_empty(&header, rows.iter().take(shown).map(row).collect());
    let left = &rows[shown..];
    if !left.is_empty() {
        let actions: usize = left.iter().map(Vec::len).sum();
        text.push_str(&format!("\nand {actions} more actions; use `-o json` to list all"));
    }
    text
}

fn step(it: &pb::PlannedAction) -> String {
    if it.batch == 0 { "later".to_owned() } else { it.batch.to_string() }
}

/// What it waits for at least, beside the steps before it.
fn after(planned: &pb::Planned, it: &pb::PlannedAction) -> String {
    let waits_for_promotion =
        planned.promoted_after > 0 && (it.batch == 0 || it.batch > planned.promoted_after);
    match it.after_ms {
        _ if waits_for_promotion => "promotion".to_owned(),
        Some(ms) => roughly(ms),
        None => String::new(),
    }
}

/// In full seconds from ten on, and in full minutes from an hour on: it is an estimate.
fn roughly(ms: u64) -> String {
    let unit = match ms {
        0..10_000 => 100,
        10_000..3_600_000 => 1_000,
        _ => 60_000,
    };
    model::Millis(ms.div_ceil(unit) * unit).to_string()
}

/// The table without the columns in which nobody has anything.
fn without_empty(header: &[&str], rows: Vec<Vec<String>>) -> String {
    let used: Vec<usize> =
        (0..header.len()).filter(|at| rows.iter().any(|row| !row[*at].is_empty())).collect();
    let header: Vec<&str> = used.iter().map(|at| header[*at]).collect();
    output::aligned(&header, rows.iter().map(|row| used.iter().map(|at| row[*at].clone()).collect()))
}

/// The beginning and the end of a long id: providers number at either.
fn shortened(id: &str, most: usize) -> String {
    let length = id.chars().count();
    if length <= most {
        return id.to_owned();
    }
    let (head, tail) = (most / 2, most - most / 2 - 1);
    let start: String = id.chars().take(head).collect();
    let end: String = id.chars().skip(length - tail).collect();
    format!("{start}…{end}")
}

/// The widest list of slots.
const WIDEST: usize = 22;

/// Numbers as `0-4,7`, names one after the other; as much as fits.
fn ranges(slots: Vec<&str>) -> String {
    let numbers: Option<Vec<u32>> = slots.iter().map(|it| it.parse().ok()).collect();
    let pieces: Vec<String> = match numbers {
        None => slots.into_iter().map(str::to_owned).collect(),
        Some(mut numbers) => {
            numbers.sort_unstable();
            let runs = numbers.chunk_by(|a, b| a + 1 == *b);
            let run = |it: &[u32]| match it {
                [one] => one.to_string(),
                _ => format!("{}-{}", it[0], it[it.len() - 1]),
            };
            runs.map(run).collect()
        }
    };
    let mut text = String::new();
    for piece in pieces.iter().filter(|piece| !piece.is_empty()) {
        let comma = if text.is_empty() { "" } else { "," };
        if text.chars().count() + piece.chars().count() + 2 > WIDEST {
            return if text.is_empty() { shortened(piece, WIDEST) } else { format!("{text},…") };
        }
        text.push_str(comma);
        text.push_str(piece);
    }
    text
}

fn as_json(planned: &pb::Planned) -> Value {
    let action = |it: &pb::PlannedAction| {
        json!({
            "verb": it.verb,
            "slot": it.slot,
            "instance": it.instance,
            "reason": it.reason,
            "message": it.message,
            "step": (it.batch > 0).then_some(it.batch),
            "afterMs": it.after_ms,
        })
    };
    json!({
        "group": planned.group,
        "warnings": planned.warnings,
        "storedRevision": planned.stored_revision,
        "dataLoss": planned.data_loss,
        "volumes": Value::from_iter(planned.volumes.iter().map(volume_json)),
        "summary": planned.summary,
        "actions": planned.actions.iter().map(action).collect::<Vec<_>>(),
        "promotedAfterStep": (planned.promoted_after > 0).then_some(planned.promoted_after),
        "takesMs": planned.takes_ms,
        "strays": planned.strays,
        "moreStrays": planned.more_strays,
        "truncated": planned.truncated,
        "notValidated": (!planned.not_validated.is_empty()).then_some(&planned.not_validated),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(slot: &str, instance: &str, batch: u32) -> pb::PlannedAction {
        pb::PlannedAction {
            verb: "replace".into(),
            slot: slot.into(),
            instance: instance.into(),
            reason: "OutdatedTemplate".into(),
            message: "it has another template".into(),
            batch,
            after_ms: (batch > 1).then_some(30_000 * u64::from(batch)),
        }
    }

    fn planned(actions: Vec<pb::PlannedAction>) -> pb::Planned {
        let (group, summary) = ("web".into(), "Performing a rolling update".into());
        pb::Planned { group, summary, actions, stored_revision: 1, ..pb::Planned::default() }
    }

    #[test]
    fn each_action_of_a_small_group_has_its_step_its_time_and_its_reason() {
        let text = text(&planned(vec![replaced("0", "i-1", 1), replaced("1", "i-2", 2)]), Format::Table);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "web (at revision 1): Performing a rolling update",
                "  STEP  ACTION   SLOT  INSTANCE  AFTER  WHY",
                "  1     replace  0     i-1              it has another template",
                "  2     replace  1     i-2       1m0s   it has another template",
            ]
        );
    }

    #[test]
    fn a_plan_fits_a_terminal_whatever_ids_look_like() {
        for (slot, id) in [("0", "0123456789abcdef".repeat(4)), ("10.100.100.100", "i".repeat(30))] {
            let one = planned(vec![replaced(slot, &id, 12)]);
            let told = text(&one, Format::Table);
            assert!(told.lines().all(|line| line.chars().count() <= COLUMNS), "{told}");
            assert!(text(&one, Format::Wide).contains(&id), "wide shows all of it");
        }
        let many = (0..10_000).map(|n| replaced(&(n * 2).to_string(), "i", n / 50 + 1)).collect();
        let told = text(&planned(many), Format::Table);
        assert!(told.lines().all(|line| line.chars().count() <= COLUMNS), "{told}");
        assert_eq!(told.lines().count(), MOST_LINES + 2, "{told}");
        assert!(told.ends_with("and 9050 more actions; use `-o json` to list all"), "{told}");
    }

    #[test]
    fn what_waits_for_an_operator_says_so() {
        let mut plan = planned(vec![replaced("0", "i", 1), replaced("1", "j", 2), replaced("2", "k", 0)]);
        plan.promoted_after = 1;
        let told = text(&plan, Format::Table);
        assert_eq!(told.matches("promotion").count(), 2, "{told}");
        assert!(told.contains("later"), "{told}");
    }

    #[test]
    fn summaries_are_reworded() {
        for (old, new) in [
            ("Noop", "unchanged"),
            ("Managing 1 instances", "1 member"),
            (
                "Terminating 2 instances to reduce the group size to 1, then Performing a rolling update on 1 instances",
                "remove 2 members for a size of 1, then update 1 member",
            ),
            (
                "Terminating 1 instances that are no longer in LogicalIDs",
                "remove 1 member no longer in LogicalIDs",
            ),
            ("refused: why", "refused: why"),
        ] {
            assert_eq!(effect(old, "unchanged"), new);
        }
    }

    #[test]
    fn slots_are_shown_as_ranges() {
        assert_eq!(ranges(vec!["4", "0", "1", "2", "7"]), "0-2,4,7");
        assert_eq!(ranges(vec!["db-1", "db-2"]), "db-1,db-2");
        assert_eq!(ranges((0..100).map(|_| "10.0.0.1").collect()), "10.0.0.1,10.0.0.1,…");
        assert_eq!(ranges(vec!["", ""]), "");
    }
}
