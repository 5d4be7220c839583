//! Ends a creation whose provider keeps refusing. Nothing is lost by that, because the command continues when it is run again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::proto as pb;
use blueprint::group_name;

use crate::failure::Failure;
use crate::spec::file::ClusterFile;

/// A provider may not know its own new resources for a minute.
const TIMEOUT: Duration = Duration::from_secs(80);
/// A refusal is not shown during the next attempt. After this long without one, that attempt has not been refused.
const MAX_GAP: Duration = Duration::from_secs(45);
const REMEDY: &str = "correct the file or the account; if the provider is throttling requests or has an outage, try again later";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The provider lacks capacity, or the account lacks quota.
    Shortage,
    /// A plugin rejects the spec, or the provider the request.
    Rejection,
    /// The plugin cannot list the machines, as with wrong credentials.
    Plugin,
}

fn cause_of(wait: &pb::Wait) -> Option<Cause> {
    match (wait.reason.as_str(), wait.refusal.as_str()) {
        (_, "Shortage") => Some(Cause::Shortage),
        (_, "Failure") | ("PluginsHaveNotAccepted" | "PluginsNoLongerAccept", _) => Some(Cause::Rejection),
        // The managers themselves wait for the end of throttling.
        ("PluginUnreachable", _) if wait.acts == "Operator" => Some(Cause::Plugin),
        _ => None,
    }
}

struct Series {
    first: Instant,
    last: Instant,
    progress: usize,
}

/// By the name of a group or of an object.
#[derive(Default)]
pub(crate) struct Refusals(BTreeMap<String, Series>);

impl Refusals {
    /// Records a refusal. Returns whether it has lasted, without a change of `progress`.
    fn has_lasted(&mut self, name: &str, progress: usize, now: Instant) -> bool {
        let earlier = self.0.get(name).filter(|it| it.progress == progress && now - it.last < MAX_GAP);
        let first = earlier.map_or(now, |it| it.first);
        self.0.insert(name.to_owned(), Series { first, last: now, progress });
        now - first >= TIMEOUT
    }

    pub(crate) async fn check_group(&mut self, file: &ClusterFile, group: &pb::Group) -> Result<(), Failure> {
        let Some((wait, cause)) = group.waits.iter().find_map(|it| Some((it, cause_of(it)?))) else {
            return Ok(());
        };
        let machines = group.slots.iter().filter(|it| !it.instance.is_empty()).count();
        let pool = file.cluster.pools().find(|it| group_name(&file.name, &it.name) == group.id);
        let Some(pool) = pool.filter(|_| self.has_lasted(&group.id, machines, Instant::now())) else {
            return Ok(());
        };
        let failure =
            Failure::new(format!("cannot create the machines of `{}`", group.id)).cause(&wait.message);
        Err(match cause {
            Cause::Shortage => failure.remedy(file.remedy_for_shortage(pool, &file.offers().await)),
            Cause::Rejection => failure.remedy(REMEDY),
            Cause::Plugin => {
                failure.remedy("check the provider's credentials; see `infrakit cluster update-credentials`")
            }
        })
    }

    pub(crate) fn check_resources(&mut self, object: &pb::Object) -> Result<(), Failure> {
        if object.state == "Stalled" && self.has_lasted(&object.name, 0, Instant::now()) {
            return Err(Failure::new("cannot create the resources").cause(&object.summary).remedy(REMEDY));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_lasts_unless_a_machine_appears_or_an_attempt_gets_further() {
        let start = Instant::now();
        let lasts = |steps: &[(u64, usize)]| {
            let mut refusals = Refusals::default();
            steps
                .iter()
                .any(|(at, machines)| refusals.has_lasted("a", *machines, start + Duration::from_secs(*at)))
        };
        assert!(lasts(&[(0, 0), (40, 0), (80, 0)]));
        assert!(!lasts(&[(0, 0), (40, 0), (79, 0)]));
        assert!(!lasts(&[(0, 0), (40, 1), (80, 1)]));
        assert!(!lasts(&[(0, 0), (50, 0), (90, 0)]));
    }
}
