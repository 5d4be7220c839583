//! Decides which services a change of the machines has stranded. These are pure functions.
//!
//! A *disruption* begins when a member is drained, updated, unhealthy or lost, or when the cluster's file is applied. It ends when all
//! pools are at rest, and every service that ran before runs again. The record is replicated, so a new leader knows what ran before.

use std::collections::{BTreeMap, BTreeSet};

use model::Timestamp;
use serde::{Deserialize, Serialize};
use spi::workloads::Service;

use crate::controllers::workload_view::WorkloadView;

/// With more short services than this, a further one says nothing about the machines.
const MAX_EXCUSED: usize = 200;

/// This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Baseline {
    revision: u64,
    lineage: u32,
    /// The services that were short without a disruption, each with the fewest replicas that it ran.
    pub(super) excused: BTreeMap<String, u32>,
    /// When the current disruption began.
    disrupted_ms: Option<u64>,
}

/// What the controller knows in one pass.
pub(super) struct Situation<'a> {
    pub(super) revision: u64,
    pub(super) lineage: u32,
    pub(super) now: Timestamp,
    pub(super) view: &'a WorkloadView,
    /// The services that have been short for a while.
    pub(super) lasting: &'a BTreeSet<String>,
    pub(super) is_disrupted: bool,
    /// All pools are at rest, and the view is newer than the last disruption that this controller has seen.
    pub(super) is_settled: bool,
}

impl Baseline {
    pub(super) fn is_disrupted(&self) -> bool {
        self.disrupted_ms.is_some()
    }

    pub(super) fn next(stored: Option<&Self>, situation: &Situation<'_>) -> Self {
        let Situation { revision, lineage, now, view, lasting, is_disrupted, is_settled } = *situation;
        let earlier = |service: &Service| stored.and_then(|it| it.excused.get(&service.name)).copied();
        let excuse = |is_new: &dyn Fn(&Service) -> bool| {
            let entry = |it: &Service| match earlier(it) {
                _ if is_new(it) => Some(earlier(it).unwrap_or(u32::MAX).min(it.running)),
                count => count.filter(|_| !it.is_steady() || lasting.contains(&it.name)),
            };
            view.services
                .iter()
                .filter_map(|it| Some((it.name.clone(), entry(it)?)))
                .take(MAX_EXCUSED)
                .collect()
        };
        let begun = |excused| Self { revision, lineage, excused, disrupted_ms: Some(now.0) };
        let Some(stored) = stored else {
            return Self { disrupted_ms: None, ..begun(excuse(&Service::is_short)) };
        };
        if stored.lineage != lineage {
            // A restore answers for everything that ran at the time of its backup.
            return begun(stored.excused.clone());
        }
        if stored.revision != revision {
            // The new file may be the cure, so an earlier disruption does not hold its rollout.
            return begun(excuse(&Service::is_short));
        }
        let is_calm = !stored.is_disrupted() && !is_disrupted;
        let mut next =
            Self { excused: excuse(&|it| is_calm && lasting.contains(&it.name)), ..stored.clone() };
        if !stored.is_disrupted() {
            next.disrupted_ms = is_disrupted.then_some(now.0);
        } else if is_settled && next.stranded(view).next().is_none() {
            next.disrupted_ms = None;
        }
        next
    }

    /// The services that run worse than before the disruption.
    pub(super) fn stranded<'a>(&'a self, view: &'a WorkloadView) -> impl Iterator<Item = &'a Service> {
        let began = self.disrupted_ms.filter(|_| self.excused.len() < MAX_EXCUSED);
        let is_worse = |it: &Service| self.excused.get(&it.name).is_none_or(|before| it.running < *before);
        view.services
            .iter()
            .filter(move |it| !it.is_steady() && began.is_some_and(|at| it.created_ms < at) && is_worse(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Scenario {
        baseline: Option<Baseline>,
        revision: u64,
        lineage: u32,
        lasting: BTreeSet<String>,
    }

    impl Scenario {
        /// The services `web` and `broken` exist, and `broken` has never run.
        fn new() -> Self {
            let mut scenario = Self { baseline: None, revision: 1, lineage: 1, lasting: BTreeSet::new() };
            assert_eq!(scenario.pass(false, &["broken"]), "");
            scenario
        }

        /// Returns the stranded services. `new` is created after every disruption has begun.
        fn pass(&mut self, is_disrupted: bool, short: &[&str]) -> String {
            let service = |name: &str| Service {
                name: name.to_owned(),
                desired: 1,
                running: u32::from(!short.contains(&name)),
                created_ms: if name == "new" { 200 } else { 1 },
                ..Service::default()
            };
            let view =
                WorkloadView::of_services(Timestamp(100), ["web", "broken", "new"].map(service).into());
            let situation = Situation {
                revision: self.revision,
                lineage: self.lineage,
                now: Timestamp(100),
                view: &view,
                lasting: &self.lasting,
                is_disrupted,
                is_settled: !is_disrupted,
            };
            let next = Baseline::next(self.baseline.as_ref(), &situation);
            let stranded = Vec::from_iter(next.stranded(&view).map(|it| it.name.as_str())).join(" ");
            self.baseline = Some(next);
            stranded
        }
    }

    #[test]
    fn a_service_stays_stranded_after_the_machines_are_at_rest_until_it_runs() {
        let mut scenario = Scenario::new();
        assert_eq!(scenario.pass(true, &["web", "broken", "new"]), "web");
        scenario.lasting.insert("web".into());
        assert_eq!(scenario.pass(false, &["web", "broken"]), "web");
        assert_eq!(scenario.pass(false, &["web", "broken"]), "web");
        assert_eq!(scenario.pass(false, &["broken"]), "");
        assert!(!scenario.baseline.unwrap().is_disrupted());
    }

    #[test]
    fn a_service_that_broke_by_itself_holds_no_later_change() {
        let mut scenario = Scenario::new();
        scenario.lasting.insert("web".into());
        assert_eq!(scenario.pass(false, &["web", "broken"]), "");
        assert_eq!(scenario.pass(true, &["web", "broken"]), "");
    }

    #[test]
    fn a_service_that_was_short_is_excused_only_for_the_replicas_that_it_lacked() {
        let view = |running| {
            let service = Service { name: "web".into(), desired: 10, running, ..Service::default() };
            WorkloadView::of_services(Timestamp(100), vec![service])
        };
        let before = view(9);
        let lasting = &BTreeSet::new();
        let calm = Situation {
            revision: 1,
            lineage: 1,
            now: Timestamp(100),
            view: &before,
            lasting,
            is_disrupted: false,
            is_settled: true,
        };
        let first = Baseline::next(None, &calm);
        let applied = Baseline::next(Some(&first), &Situation { revision: 2, ..calm });
        assert_eq!([9, 8].map(|it| applied.stranded(&view(it)).count()), [0, 1]);
    }

    #[test]
    fn a_repaired_service_loses_its_excuse() {
        let mut scenario = Scenario::new();
        assert_eq!(scenario.pass(false, &[]), "");
        assert_eq!(scenario.pass(true, &["broken"]), "broken");
    }

    #[test]
    fn a_new_file_is_not_held_by_an_earlier_disruption_and_a_restore_is() {
        let mut scenario = Scenario::new();
        assert_eq!(scenario.pass(true, &["web", "broken"]), "web");
        scenario.revision += 1;
        assert_eq!(scenario.pass(true, &["web", "broken"]), "");

        let mut restored = Scenario::new();
        restored.revision += 1;
        restored.lineage += 1;
        assert_eq!(restored.pass(false, &["web", "broken"]), "web");
    }
}
