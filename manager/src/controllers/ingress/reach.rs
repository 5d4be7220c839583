//! Asks a load balancer what it has. One that hangs is asked in the background, so that it does not delay the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::PluginName;
use model::failpoints::{Protection, is_left_out};
use spi::{BalancerState, Balancers, Class};
use tokio::time::Instant;

use super::wanted::Wanted;
use crate::controllers::background::Background;
use crate::controllers::context::Context;
use crate::world::World;

/// A load balancer that takes this long to fail counts as hanging.
const SLOW_FAILURE: Duration = Duration::from_secs(2);

/// A load balancer that has answered.
pub(super) struct Found {
    pub(super) balancer: Arc<dyn Balancers>,
    pub(super) actual: Arc<BalancerState>,
    pub(super) has_backend_ports: bool,
}

/// The inner error means that the load balancer certainly does not exist.
type Reached = Result<Result<Found, String>, String>;

/// The hanging load balancers, each with its last error and the call that is under way.
#[derive(Default)]
pub(super) struct Hanging(BTreeMap<PluginName, (String, Background<Result<(), String>>)>);

impl Hanging {
    /// Asks the load balancers concurrently.
    pub(super) async fn find_all<W: World>(
        &mut self,
        context: &Context<W>,
        names: &[&PluginName],
        wanted: &Wanted,
        newer_than: Option<Instant>,
    ) -> Vec<Reached> {
        for &name in names {
            match self.0.get_mut(name).and_then(|(_, call)| call.take()) {
                Some(Ok(())) => drop(self.0.remove(name)),
                Some(Err(why)) => self.ask_in_background(context, name, why),
                None => {}
            }
        }
        let (hanging, began) = (&self.0, Instant::now());
        let results = join_all(names.iter().map(|&name| async move {
            match hanging.get(name) {
                Some((why, _)) => (Err(why.clone()), false),
                None => (find(context, name, wanted, newer_than).await, began.elapsed() >= SLOW_FAILURE),
            }
        }))
        .await;
        for (name, result) in names.iter().zip(&results) {
            if let (Err(why), true) = result {
                self.ask_in_background(context, name, why.clone());
            }
        }
        results.into_iter().map(|(reached, _)| reached).collect()
    }

    fn ask_in_background<W: World>(&mut self, context: &Context<W>, name: &PluginName, why: String) {
        let asked = name.clone();
        let call = context.spawn(|world, _| async move {
            let described = async { world.balancer(&asked).await?.describe(asked.subtype()).await }.await;
            described.err().filter(|it| it.class != Class::NotFound).map_or(Ok(()), |it| Err(it.message))
        });
        self.0.insert(name.clone(), (why, call));
    }
}

async fn find<W: World>(
    context: &Context<W>,
    name: &PluginName,
    wanted: &Wanted,
    newer_than: Option<Instant>,
) -> Reached {
    let balancer = context.world().balancer(name).await.map_err(|it| it.message)?;
    let actual = match context.balancer_states().describe(&*balancer, name, newer_than).await {
        Err(error) if error.class == Class::NotFound => return Ok(Err(error.message)),
        other => other.map_err(|it| it.message)?,
    };
    let has_backend_ports = wanted.balancers.get(name).is_some_and(|it| it.changes_a_port(&actual))
        && !is_left_out(Protection::BackendPorts)
        && balancer.features(name.subtype()).await.map_err(|it| it.message)?.backend_ports;
    Ok(Ok(Found { balancer, actual, has_backend_ports }))
}
