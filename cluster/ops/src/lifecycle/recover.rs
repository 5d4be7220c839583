//! `infrakit cluster recover`: makes one surviving machine the only voter of the orchestrator and of the managers.

use std::time::Duration;

use futures_util::future::join_all;
use model::Description;

use super::phases::{END_OF_RECOVERY, RECOVERY};
use super::run::{Recovery, Run};
use super::runner;
use crate::access::home::{self, Record};
use crate::access::host_keys;
use crate::console::{self, confirm};
use crate::control_plane::managers_view::VolumeRecord;
use crate::control_plane::old_machines::{self, Access, OldMachine};
use crate::control_plane::repair;
use crate::exit;
use crate::failure::Failure;
use crate::login::session;
use crate::provider::account::{Account, Asset};
use crate::spec::file::ClusterFile;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Condition {
    /// It is part of both quorums.
    Working,
    /// It is part of the orchestrator's quorum only, and so has the current data.
    Voting,
    /// It has the data of both.
    Intact,
    Unusable(String),
}

/// The flags of `infrakit cluster recover`.
pub struct Options {
    pub survivor: Option<String>,
    pub hosts_are_off: bool,
    pub allow_data_loss: bool,
    pub yes: bool,
    pub timeout: Duration,
}

pub async fn run(file: ClusterFile, options: &Options) -> Result<String, Failure> {
    let name = file.name.clone();
    let _lock = home::lock(&name)?;
    let account = Account::open(&file).await?;
    let record = Record::load(&name)?;
    let assets = account.machines().await?;
    session::check_account(&file, &record, &assets).await?;
    console::note("examining the control plane");
    let no_record = VolumeRecord::new();
    let mut others =
        OldMachine::inspect_all(&file, &account.control_plane_in(&assets), &no_record, &no_record).await;
    others.sort_by_key(|it| it.access == Access::Retired);

    let examine = async |it: &Description| {
        let condition = match repair::call(&file, it, "examine").await {
            Ok(output) if output.ends_with("working") => Condition::Working,
            Ok(output) if output.ends_with("intact") => Condition::Intact,
            Ok(output) if output.ends_with("voting") => Condition::Voting,
            Ok(_) => Condition::Unusable("it lacks the cluster's data".to_owned()),
            Err(failure) => Condition::Unusable(format!("{}: {}", failure.what, failure.cause)),
        };
        (it.id.to_string(), condition)
    };
    let candidates = others.iter().filter(|it| it.access != Access::Retired);
    let conditions = join_all(candidates.map(|it| examine(&it.instance))).await;
    // A server has answered there, so that machine may be part of a quorum.
    let refusal = |(_, it): &(String, Condition)| match it {
        Condition::Unusable(why) if why.contains(host_keys::REFUSAL) => Some(why.clone()),
        _ => None,
    };
    let refusals = Vec::from_iter(conditions.iter().filter_map(refusal));
    if !refusals.is_empty() {
        return Err(Failure::new("cannot examine every control-plane machine that answers")
            .cause(refusals.join("\n"))
            .remedy("confirm their host keys, or switch those machines off; nothing was changed")
            .exit(exit::UNREACHABLE));
    }
    let chosen = choose(&conditions, options.survivor.as_deref())?;
    let survivor = others.remove(chosen).instance;
    let allows_data_loss = options.allow_data_loss || file.cluster.control_plane.discards_data;
    let recovery = Recovery { survivor, others, allows_data_loss };
    let phases = if conditions[chosen].1 == Condition::Working {
        console::note("the cluster has its quorums, so nothing is repaired");
        END_OF_RECOVERY
    } else {
        old_machines::check_are_replaceable(&file, &recovery.others)?;
        check_and_confirm(&file, &recovery, &assets, options).await?;
        RECOVERY
    };
    let mut run = Run { recovery: Some(recovery), ..Run::new(file, account, record, options.timeout) };
    runner::run(phases, &mut run).await?;
    if run.applied.is_some_and(|it| it.cluster.is_observed()) {
        let path = run.file.argument();
        return Ok(format!(
            "cluster `{name}` has its quorums; its managers only observe, until you run `infrakit apply {path}` with `Adopted.Observe: false`"
        ));
    }
    Ok(format!("cluster `{name}` is ready; try:\n{}", run.commands))
}

async fn check_and_confirm(
    file: &ClusterFile,
    recovery: &Recovery,
    assets: &[Asset],
    options: &Options,
) -> Result<(), Failure> {
    let Recovery { survivor, others, .. } = recovery;
    if !options.hosts_are_off {
        old_machines::check_hosts_are_reachable(file, others)?;
    }
    old_machines::check(others, recovery.consent(), assets)?;
    // The others may have the only usable data.
    if !others.is_empty() {
        repair::call(file, survivor, "rehearse").await.map_err(|failure| {
            failure.remedy("fix this error, or choose another machine with --survivor; nothing was changed")
        })?;
    }
    others.iter().for_each(|machine| console::note(&machine.describe(recovery.consent())));
    let effect = format!(
        "This makes {} the only voter of cluster `{}`, and loses any write that was not replicated to the surviving machine",
        survivor.id, file.name
    );
    confirm(options.yes, &effect, &file.name).await
}

/// A machine that cannot be reached may only be stopped, and may have newer data, so it is destroyed only if the operator names another.
fn choose(all: &[(String, Condition)], named: Option<&str>) -> Result<usize, Failure> {
    let is_meant = |id: &str| named.map_or(all.len() == 1, |it| it == id);
    let best = if all.iter().any(|(_, it)| *it == Condition::Voting) {
        Condition::Voting
    } else {
        Condition::Intact
    };
    let working = all.iter().position(|(_, it)| *it == Condition::Working);
    working.or_else(|| all.iter().position(|(id, it)| *it == best && is_meant(id))).ok_or_else(|| {
        let lines = all.iter().map(|(id, it)| match it {
            Condition::Unusable(why) => format!("{id}: {why}"),
            Condition::Voting => format!("{id}: it has the current data; only the InfraKit managers have no quorum"),
            _ => format!("{id}: it has the cluster's data, but no quorum"),
        });
        let what = named.map_or("--survivor is required, to choose the machine whose data is kept".to_owned(), |it| format!("--survivor: `{it}` is not a machine with the latest data"));
        let failure = match all.iter().any(|(_, it)| *it == best) {
            true => Failure::new(what).remedy(
                "start a majority of the machines and their managers if you can, which loses nothing; otherwise pass --survivor with one that has the latest data; nothing was changed",
            ),
            false => Failure::new("no reachable control-plane machine has the cluster's data")
                .remedy("start the machines, check your access to them, or run `infrakit cluster restore`; nothing was changed"),
        };
        failure.cause(Vec::from_iter(lines).join("\n")).exit(exit::REFUSED)
    })
}

#[cfg(test)]
mod tests {
    use super::Condition::*;
    use super::*;

    #[test]
    fn a_working_quorum_is_never_replaced_and_no_machine_is_given_up_by_default() {
        let off = || Unusable(String::new());
        for (conditions, named, expected) in [
            (vec![], None, None),
            (vec![Intact], None, Some(0)),
            (vec![Intact], Some("9"), None),
            (vec![Intact, off()], None, None),
            (vec![Intact, off()], Some("0"), Some(0)),
            (vec![Intact, off()], Some("1"), None),
            (vec![Intact, Voting], Some("0"), None),
            (vec![Intact, Voting], Some("1"), Some(1)),
            (vec![Intact, Working], Some("0"), Some(1)),
        ] {
            let all = Vec::from_iter((0..).map(|it: u8| it.to_string()).zip(conditions));
            assert_eq!(choose(&all, named).ok(), expected, "{all:?} {named:?}");
        }
    }
}
