//! Everything outside the managers: the provider and two load balancers.

use std::sync::{Arc, Mutex, MutexGuard};

use model::InstanceRef;

use crate::balancer::Balancer;
use crate::provider::Provider;

#[derive(Clone, Default)]
pub(crate) struct Outside {
    pub(crate) provider: Arc<Mutex<Provider>>,
    /// `lb-0` and `lb-1`. A load balancer locks the provider, so none may be locked while the provider is.
    pub(crate) balancers: [Arc<Mutex<Balancer>>; 2],
}

impl Outside {
    pub(crate) fn provider(&self) -> MutexGuard<'_, Provider> {
        self.provider.lock().expect("the lock is not poisoned")
    }

    pub(crate) fn balancer(&self, at: usize) -> MutexGuard<'_, Balancer> {
        self.balancers[at].lock().expect("the lock is not poisoned")
    }

    /// The violation that it would be to stop the instance now, if clients can have requests on it.
    pub(crate) fn requests_cut_by_stop(&self, instance: &InstanceRef) -> Option<String> {
        let state =
            (0..self.balancers.len()).find_map(|at| self.balancer(at).reaches(instance.id.as_str()))?;
        Some(format!("requests fail, because {instance} is stopped while it is {state:?} in a load balancer"))
    }
}
