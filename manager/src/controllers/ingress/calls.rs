//! Makes the calls of one step to a load balancer.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use model::PluginName;
use spi::{Balancers, Class, Error};
use tokio::time::Instant;

use super::plan::{Drains, Steps};
use crate::controllers::status::{Item, Progress};
use crate::lease::Lease;

/// Concurrent calls let a plugin apply them together, such as with one reload.
const MAX_CONCURRENT_CALLS: usize = 256;

pub(super) struct Calls<'a> {
    pub(super) balancer: &'a dyn Balancers,
    pub(super) name: &'a PluginName,
    pub(super) lease: &'a Lease,
    /// Routes that share their backends also share their health check, so the order of their calls matters.
    pub(super) is_sequential: bool,
}

/// A call, and what it does in the words of an error.
type Call<'a> = (String, BoxFuture<'a, Result<(), Error>>);

impl Calls<'_> {
    /// Updates `steps.records` by the results, and returns the events. A call that fails does not keep the others from being made.
    pub(super) async fn make(&self, steps: &mut Steps, drains: &mut Drains) -> Vec<String> {
        let (balancer, name, subtype) = (self.balancer, self.name, self.name.subtype());
        let Steps { records, put_routes, remove_routes, register, deregister, leaving, items, .. } = steps;
        let mut events = Vec::new();

        drains.retain(|backend, _| leaving.contains(backend));
        let calls = Vec::from_iter(deregister.iter().map(|(pool, ids)| {
            (
                format!("deregister {}", listed(ids)),
                balancer.deregister(subtype, *pool, ids).map(ignore_missing).boxed(),
            )
        }));
        for (succeeded, (pool, ids)) in self.all(calls, items).await.into_iter().zip(&*deregister) {
            for id in ids.iter().filter(|_| succeeded) {
                drains.entry((*pool, id.clone())).or_insert_with(Instant::now);
            }
        }

        let calls = Vec::from_iter(put_routes.iter().map(|it| {
            let what = format!("route port {}", it.route.load_balancer_port);
            (what, balancer.put_route(subtype, &it.route, it.check.as_ref()))
        }));
        let mut unrouted = BTreeSet::new();
        for (succeeded, config) in self.all(calls, items).await.into_iter().zip(&*put_routes) {
            let port = config.route.load_balancer_port;
            if !succeeded && records.routes.get(&port).is_none_or(String::is_empty) {
                unrouted.insert(port);
            }
            if succeeded
                && records.routes.insert(port, config.encode()).is_none_or(|it| it != config.encode())
            {
                events.push(format!("routed port {port} of {name} to port {}", config.route.port));
            }
        }

        // A route whose change was refused still needs its backends.
        register.retain(|pool, backends| !backends.is_empty() && !unrouted.contains(pool));
        let calls = Vec::from_iter(register.iter().map(|(pool, backends)| {
            let what = format!("register {}", listed(backends.iter().map(|it| &it.id)));
            (what, balancer.register(subtype, *pool, backends))
        }));
        self.all(calls, items).await;

        let calls = Vec::from_iter(remove_routes.iter().map(|port| {
            let what = format!("remove the route of port {port}");
            (what, balancer.remove_route(subtype, *port).map(ignore_missing).boxed())
        }));
        for (_, port) in self.all(calls, items).await.into_iter().zip(&*remove_routes).filter(|it| it.0) {
            records.forget_route(*port);
            events.push(format!("removed the route of port {port} of {name}"));
        }
        events
    }

    /// Whether each call has succeeded. Failures are added to `items`.
    async fn all(&self, calls: Vec<Call<'_>>, items: &mut Vec<Item>) -> Vec<bool> {
        let at_once = if self.is_sequential { 1 } else { MAX_CONCURRENT_CALLS };
        let (names, mut calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        let mut results = Vec::new();
        for batch in calls.chunks_mut(at_once) {
            self.lease.held().await;
            results.extend(join_all(batch).await);
        }
        let failures = names.iter().zip(&results).filter_map(|(what, it)| Some((what, it.as_ref().err()?)));
        items.extend(failures.map(|(what, error)| {
            Progress::Stalled.of(self.name.as_str(), format!("cannot {what}: {error}"))
        }));
        results.iter().map(Result::is_ok).collect()
    }
}

fn ignore_missing(result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|it| if it.class == Class::NotFound { Ok(()) } else { Err(it) })
}

fn listed<'a>(ids: impl IntoIterator<Item = &'a String>) -> String {
    model::problem::excerpt(&Vec::from_iter(ids.into_iter().map(String::as_str)).join(", "))
}
