//! The ground truth of a whole stack: what clients need, and which machines answer them.

use std::collections::BTreeSet;
use std::time::Duration;

use model::InstanceId;
use model::spec::Template;
use tokio::time::Instant;

/// How long the managers may act on an earlier demand, or count on a machine that has failed. It covers `ScaleDownDelay`, a
/// health check, a slow listing and an election.
const GRACE: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(crate) struct Site {
    /// The members that clients need, each since a time.
    demands: Vec<(usize, Instant)>,
    /// `MaxUnavailable`.
    pub(crate) unavailable: usize,
    /// The port of each version, by its number.
    pub(crate) ports: Vec<u32>,
    /// The flavor checks each member at its address. Otherwise it calls every member healthy.
    pub(crate) has_probe: bool,
    /// The machines that a fault has taken out of service, each from a time and until a time.
    losses: Vec<(InstanceId, Instant, Option<Instant>)>,
    /// The autoscaler's query has no data.
    pub(crate) is_signal_silent: bool,
    /// A template that refers to a resource that does not exist yet.
    pub(crate) pending: Option<Template>,
}

impl Site {
    pub(crate) fn demand(&self) -> usize {
        self.demands.last().map_or(0, |it| it.0)
    }

    pub(crate) fn set_demand(&mut self, demand: usize) {
        self.demands.push((demand, Instant::now()));
    }

    /// The managers are not to blame if this machine is missing from `from` until shortly after [`Site::end_losses`].
    pub(crate) fn lose(&mut self, id: &InstanceId, from: Instant) {
        self.losses.push((id.clone(), from, None));
    }

    /// The announced losses count from now on. A new leader's clock can be days ahead, and then their deadlines have passed.
    pub(crate) fn hasten_losses(&mut self) {
        self.losses.iter_mut().for_each(|(_, from, _)| *from = Instant::now().min(*from));
    }

    pub(crate) fn end_losses(&mut self) {
        self.losses.iter_mut().for_each(|(.., until)| _ = until.get_or_insert_with(Instant::now));
    }

    pub(crate) fn floor(&self) -> usize {
        let recent = self.demands.iter().rposition(|(_, since)| since.elapsed() > GRACE).unwrap_or(0);
        let demand = self.demands[recent..].iter().map(|it| it.0).min().unwrap_or(0);
        let counts = |(_, from, until): &&(InstanceId, Instant, Option<Instant>)| {
            *from <= Instant::now() && until.is_none_or(|it| it.elapsed() <= GRACE)
        };
        let lost = BTreeSet::from_iter(self.losses.iter().filter(counts).map(|it| &it.0));
        demand.saturating_sub(self.unavailable + lost.len())
    }
}
