//! `infrakit cluster recover`: makes one surviving machine the only voter of the orchestrator and of the managers.

use std::time::{Duration, Instant};

use api::proto::member_request::Order;
use futures_util::future::join_all;
use model::Description;

use super::growth;
use crate::access::home::{self, Record};
use crate::access::host_keys;
use crate::console::{self, confirm};
use crate::control_plane::managers_view::VolumeRecord;
use crate::control_plane::old_machines::{self, Access, Fate, OldMachine};
use crate::control_plane::repair;
use crate::exit;
use crate::failure::Failure;
use crate::login::session::{self, Session};
use crate::provider::account::Account;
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
    let (name, logins, _lock) = (&file.name, file.logins(), home::lock(&file.name)?);
    let (account, mut record) = (Account::open(&file).await?, Record::load(name)?);
    let assets = account.machines().await?;
    session::check_account(&file, &record, &assets).await?;
    console::note("examining the control plane");
    let no_record = VolumeRecord::new();
    let mut others =
        OldMachine::inspect_all(&file, &account.control_plane_in(&assets), &no_record, &no_record).await;
    others.sort_by_key(|it| it.access == Access::Retired);
    let call = async |it: &Description, function: &str| {
        logins.remote(it, None)?.run(&repair::script(&file, function)).await
    };
    let examine = async |it: &Description| {
        let condition = match call(it, "examine").await {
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
    let consent = if allows_data_loss { &others[..] } else { &[] };
    let mut retired = Vec::from_iter(others.iter().filter(|it| it.access == Access::Retired));
    if conditions[chosen].1 == Condition::Working {
        console::note("the cluster has its quorums, so nothing is repaired");
    } else {
        if !options.hosts_are_off {
            old_machines::check_hosts_are_reachable(&file, &others)?;
        }
        old_machines::check(&others, consent, &assets)?;
        // The others may have the only usable data.
        if !others.is_empty() {
            call(&survivor, "rehearse").await.map_err(|it| {
                it.remedy("fix this error, or choose another machine with --survivor; nothing was changed")
            })?;
        }
        others.iter().for_each(|it| console::note(&it.describe(consent)));
        let effect = format!(
            "This makes {} the only voter of cluster `{name}`, and loses any write that was not replicated to the surviving machine",
            survivor.id
        );
        confirm(options.yes, &effect, name).await?;
        let until = Instant::now() + options.timeout;
        let remaining =
            old_machines::remove(&file, &account, &others, consent, |_| false, until, &mut console::steps())
                .await?;
        retired = others.iter().filter(|it| it.fate(consent) == Fate::Retire).collect();
        if account.control_plane_in(&remaining).len() > 1 + retired.len() {
            return Err(Failure::new(
                "the recovery stopped, because the provider now lists another control-plane machine",
            )
            .remedy("run the command again")
            .exit(exit::CONFLICT));
        }
        console::note(&format!("repairing the quorums on {}", survivor.id));
        call(&survivor, "recover")
            .await
            .map_err(|it| it.remedy("run the command again; the machine keeps its earlier data"))?;
    }
    let session = Session::open(&file, &[survivor]).await?;
    session.save_context(&file, &mut record).await?;
    let slots = diagnosis::reads::group(&session.client, &file.control_plane()).await?.slots;
    for slot in slots.iter().filter(|slot| retired.iter().any(|it| it.instance.id.as_str() == slot.instance))
    {
        session.order(&slot.instance, Order::Preserve).await?;
    }
    let mut steps = console::steps();
    growth::follow(&session.client, &file, Instant::now() + options.timeout, &mut steps).await?;
    let commands = session.save_all(&file, &mut record).await?;
    growth::run_test_workload(&file, &session.remote, &mut steps).await?;
    drop(steps);
    Ok(format!("cluster `{name}` is ready; try:\n{commands}"))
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
