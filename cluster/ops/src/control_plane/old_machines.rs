//! What `cluster restore` and `cluster recover` do with the control-plane machines that must never run the cluster again.
//!
//! Such a machine is destroyed, unless that would erase volumes. It is then *retired*: its manager and its orchestrator are stopped for
//! good, and its disk stays.

use std::time::Instant;

use futures_util::future::join_all;
use model::{Description, RunStatus, tags};
use tokio::time::timeout;

use super::managers_view::VolumeRecord;
use super::repair;
use crate::console::{self, Steps};
use crate::exit;
use crate::failure::Failure;
use crate::provider::account::{Account, Asset};
use crate::provider::fencing::{self, CONTACT_TIMEOUT};
use crate::spec::file::ClusterFile;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Access {
    Reachable,
    /// An earlier command has retired it.
    Retired,
    /// The provider lists it as not running.
    Off,
    /// It may be running. The text says why the login has failed.
    Unreachable(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Destroy,
    Retire,
    /// It can neither be destroyed without a loss, nor be stopped for good.
    Undecided,
}

pub(crate) struct OldMachine {
    pub(crate) instance: Description,
    pub(crate) access: Access,
    /// `None` if they are unknown.
    pub(crate) volumes: Option<Vec<String>>,
}

impl OldMachine {
    /// Combines what is on the machines' disks with the managers' `current` record, or else with the record in the `backup`.
    pub(crate) async fn inspect_all(
        file: &ClusterFile,
        machines: &[Description],
        current: &VolumeRecord,
        backup: &VolumeRecord,
    ) -> Vec<Self> {
        let machines = join_all(machines.iter().map(|it| Self::inspect(file, it, None))).await;
        machines.into_iter().map(|it| it.with_records(current, backup)).collect()
    }

    pub(crate) async fn inspect(
        file: &ClusterFile,
        instance: &Description,
        via: Option<&Description>,
    ) -> Self {
        let run = async { file.logins().remote(instance, via)?.run(&repair::script(file, "inspect")).await };
        let timed_out = || Failure::new("it timed out").exit(exit::UNREACHABLE);
        let output = timeout(CONTACT_TIMEOUT, run).await.unwrap_or_else(|_| Err(timed_out()));
        Self::from_inspection(instance.clone(), output)
    }

    /// Each source misses some volumes, so none overrides another. A backup cannot show that no volume was created since.
    fn with_records(mut self, current: &VolumeRecord, backup: &VolumeRecord) -> Self {
        let id = self.instance.id.as_str();
        if let Some(recorded) = current.get(id).or(backup.get(id).filter(|it| !it.is_empty())) {
            let names = self.volumes.get_or_insert_default();
            names.extend(recorded.iter().cloned());
            names.sort();
            names.dedup();
        }
        self
    }

    fn from_inspection(instance: Description, output: Result<String, Failure>) -> Self {
        let output = match output {
            Ok(output) => output,
            Err(failure) => {
                let is_off = |it: &model::InstanceState| it.status == RunStatus::Stopped || it.ended;
                let access = match instance.state.as_ref().is_some_and(is_off) {
                    true => Access::Off,
                    false => Access::Unreachable(format!("{}: {}", failure.what, failure.cause)),
                };
                return Self { instance, access, volumes: None };
            }
        };
        let has = |word: &str| output.lines().any(|it| it == word);
        let names = output.lines().filter_map(|it| it.strip_prefix("holds ")).map(kit::escape::line);
        let access = if has("retired") { Access::Retired } else { Access::Reachable };
        Self { instance, access, volumes: has("complete").then(|| names.collect()) }
    }

    fn is_reset(&self) -> bool {
        self.instance.tags.get(tags::KEEPS_VOLUMES).is_some_and(|it| it == "true")
    }

    /// `consent` has the machines as a plan has shown them, if the user has passed `--allow-data-loss`.
    pub(crate) fn fate(&self, consent: &[Self]) -> Fate {
        let is_covered_by = |shown: &Self| match (&shown.volumes, &self.volumes) {
            (None, _) => true,
            (Some(shown), Some(now)) => now.iter().all(|it| shown.contains(it)),
            (Some(_), None) => false,
        };
        let loses_nothing = self.is_reset() || self.volumes.as_ref().is_some_and(Vec::is_empty);
        let has_consent = consent.iter().any(|it| it.instance.id == self.instance.id && is_covered_by(it));
        match self.access {
            Access::Retired => Fate::Retire,
            _ if loses_nothing || has_consent => Fate::Destroy,
            Access::Reachable => Fate::Retire,
            Access::Off | Access::Unreachable(_) => Fate::Undecided,
        }
    }

    /// `None` if it holds no data.
    fn data(&self) -> Option<String> {
        match &self.volumes {
            None => Some("unknown data".to_owned()),
            Some(names) => (!names.is_empty()).then(|| names.join(", ")),
        }
    }

    /// Its line in a plan.
    pub(crate) fn describe(&self, consent: &[Self]) -> String {
        let id = &self.instance.id;
        match (self.fate(consent), self.data()) {
            (Fate::Destroy, None) if self.is_reset() => format!("to reset: {id}, which holds no volumes"),
            (Fate::Destroy, None) => format!("to destroy: {id}, which holds no volumes"),
            (Fate::Destroy, Some(data)) if self.is_reset() => {
                format!("to reset: {id}; its host keeps {data}")
            }
            (Fate::Destroy, Some(data)) => format!("to destroy: {id}, and with it {data}"),
            (Fate::Retire, _) if self.access == Access::Retired => format!("to keep: {id}, which is retired"),
            (Fate::Retire, data) => format!(
                "to retire: {id} leaves the cluster, and stays at the provider with {}; --allow-data-loss destroys it instead",
                data.unwrap_or_default()
            ),
            (Fate::Undecided, data) => {
                format!("{id} cannot be reached, and is presumed to hold {}", data.unwrap_or_default())
            }
        }
    }
}

/// Fails if the command could not finish without a loss of data.
pub(crate) fn check(
    machines: &[OldMachine],
    consent: &[OldMachine],
    assets: &[Asset],
) -> Result<(), Failure> {
    let with_fate = |fate: Fate| machines.iter().filter(move |it| it.fate(consent) == fate);
    let undecided = Vec::from_iter(with_fate(Fate::Undecided).map(|it| it.describe(consent)));
    if !undecided.is_empty() {
        return Err(Failure::new("destroying the old control-plane machines may erase volumes")
            .cause(undecided.join("\n"))
            .remedy("start those machines, so that they can be inspected and kept, or pass --allow-data-loss; nothing was destroyed")
            .exit(exit::REFUSED));
    }
    let is_destroyed = |asset: &&Asset| with_fate(Fate::Destroy).any(|it| it.instance == asset.instance);
    fencing::check_unlocked(assets.iter().filter(is_destroyed))
}

/// A provider destroys a machine whether it answers or not. An existing host that is only cut off would keep running the old cluster.
pub(crate) fn check_hosts_are_reachable(file: &ClusterFile, machines: &[OldMachine]) -> Result<(), Failure> {
    for machine in machines.iter().filter(|_| file.blueprint.features().hosts) {
        if let Access::Unreachable(why) = &machine.access {
            let id = &machine.instance.id;
            return Err(Failure::new(format!(
                "cannot stop `{id}`, which may still run the old control plane"
            ))
            .cause(why)
            .remedy("switch the unreachable hosts off, and pass --hosts-are-off; nothing was changed")
            .exit(exit::REFUSED));
        }
    }
    Ok(())
}

/// Retires or destroys each machine, and destroys the further control-plane machines that `is_late` selects: the old managers may have
/// requested one just before they stopped. Returns what the cluster still has.
pub(crate) async fn remove(
    file: &ClusterFile,
    account: &Account,
    machines: &[OldMachine],
    consent: &[OldMachine],
    is_late: impl Fn(&Asset) -> bool,
    until: Instant,
    steps: &mut Steps,
) -> Result<Vec<Asset>, Failure> {
    let mut destroyed = Vec::new();
    for machine in machines {
        let instance = &machine.instance;
        if machine.fate(consent) == Fate::Destroy {
            destroyed.push(instance.clone());
        } else if machine.access != Access::Retired {
            steps.waits(&format!("retiring {}", instance.id), "");
            repair::call(file, instance, "retire").await?;
            console::warn(&format!(
                "{0} has left the cluster, and still holds {1}; copy that data to where its workloads run now, and then run \
                 `infrakit instance destroy {0} --allow-data-loss`",
                instance.id,
                machine.data().unwrap_or_default()
            ));
        }
    }
    let selects = |asset: &Asset| {
        let known = machines.iter().find(|it| it.instance.id == asset.instance.id);
        asset.tag(tags::GROUP) == account.control_plane
            && known.map_or_else(|| is_late(asset), |it| it.fate(consent) == Fate::Destroy)
    };
    fencing::tear_down(file, account, &destroyed, selects, until, steps).await
}

/// Refuses to end machines that InfraKit does not manage, or that the cluster cannot do without.
pub(crate) fn check_are_replaceable(file: &ClusterFile, machines: &[OldMachine]) -> Result<(), Failure> {
    let refuse = |what: String, remedy: &str| {
        Err(Failure::new(what).remedy(format!("{remedy}; nothing was changed")).exit(exit::REFUSED))
    };
    if file.cluster.is_observed() {
        return refuse(
            "this replaces control-plane machines, which InfraKit does not do while it only observes"
                .to_owned(),
            "set Adopted.Observe to false",
        );
    }
    let endpoint = file.cluster.control_plane.flavor["Endpoint"].as_str().and_then(|it| it.rsplit_once(':'));
    for OldMachine { instance, .. } in machines {
        if instance.tags.get(tags::ORIGIN).is_some_and(|it| it == tags::RELEASED) {
            return refuse(
                format!("the machine `{}` belongs to a cluster that was released", instance.id),
                "use the orchestrator's own tools",
            );
        }
        if endpoint.is_some_and(|(host, _)| spi::Location::of(instance).addresses.iter().any(|it| it == host))
        {
            return refuse(
                format!("all nodes reach the API at the address of the machine `{}`", instance.id),
                "run `infrakit cluster recover` with that machine as the survivor",
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(access: Access, volumes: Option<&[&str]>) -> OldMachine {
        let volumes = volumes.map(|all| all.iter().map(|it| (*it).to_owned()).collect());
        OldMachine { instance: Asset::example("1", &[]).instance, access, volumes }
    }

    #[test]
    fn a_machine_that_may_hold_volumes_is_not_destroyed_without_consent() {
        let unreachable = Access::Unreachable(String::new());
        for volumes in [None, Some(&["volume/db"][..])] {
            assert_eq!(machine(Access::Reachable, volumes).fate(&[]), Fate::Retire);
            for access in [Access::Off, unreachable.clone()] {
                let all = [machine(access, volumes)];
                assert!(check(&all, &[], &[]).is_err());
                assert_eq!(all[0].fate(&all), Fate::Destroy);
            }
            let mut host = machine(Access::Reachable, volumes);
            host.instance.tags.insert(tags::KEEPS_VOLUMES.to_owned(), "true".to_owned());
            assert_eq!(host.fate(&[]), Fate::Destroy);
        }
        assert_eq!(machine(Access::Off, Some(&[])).fate(&[]), Fate::Destroy);
    }

    #[test]
    fn consent_covers_only_what_the_plan_has_named() {
        let consent = [machine(Access::Reachable, Some(&["volume/db"]))];
        assert_eq!(consent[0].describe(&consent), "to destroy: 1, and with it volume/db");
        assert_eq!(
            machine(Access::Reachable, Some(&["volume/db", "volume/new"])).fate(&consent),
            Fate::Retire
        );
        assert_eq!(machine(Access::Off, None).fate(&consent), Fate::Undecided);
        assert_eq!(machine(Access::Retired, Some(&["volume/db"])).fate(&consent), Fate::Retire);
    }

    #[test]
    fn no_record_hides_a_volume_and_an_empty_backup_proves_nothing() {
        let none = VolumeRecord::new();
        let empty = VolumeRecord::from([("1".to_owned(), Vec::new())]);
        let holding = VolumeRecord::from([("1".to_owned(), vec!["pv/db".to_owned()])]);
        let fate = |on_disk, current, backup| {
            machine(Access::Reachable, on_disk).with_records(current, backup).fate(&[])
        };
        assert_eq!(fate(None, &none, &empty), Fate::Retire);
        assert_eq!(fate(Some(&["volume/db"]), &empty, &empty), Fate::Retire);
        assert_eq!(fate(Some(&[]), &none, &holding), Fate::Retire);
        assert_eq!(fate(None, &empty, &holding), Fate::Destroy);
    }

    #[test]
    fn an_inspection_that_has_not_finished_proves_nothing() {
        let inspected = |output: &str| {
            OldMachine::from_inspection(Asset::example("1", &[]).instance, Ok(output.to_owned())).volumes
        };
        assert_eq!(inspected("holds volume/db"), None);
        assert_eq!(inspected("complete"), Some(Vec::new()));
        assert_eq!(inspected("holds volume/db\ncomplete"), Some(vec!["volume/db".to_owned()]));
    }
}
