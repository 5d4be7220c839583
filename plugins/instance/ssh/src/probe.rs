//! Checks, before a change replaces members, that the hosts could boot their successors.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use futures_util::future::join_all;
use spi::{Error, InstanceSpec};
use types::tags;

use crate::claiming::SshProperties;
use crate::declaration::DeclaredHost;
use crate::fleet::{Fleet, problems};
use crate::host::{Host, message};

#[derive(Clone)]
pub(crate) struct Probe {
    group: String,
    /// The hosts of the group's pool.
    candidates: Vec<usize>,
    script: String,
}

#[derive(PartialEq, Eq)]
pub(crate) enum ProbeProgress {
    Running,
    Passed,
}

impl Probe {
    pub(crate) fn new(spec: &InstanceSpec, script: &str, hosts: &[DeclaredHost]) -> Result<Self, Error> {
        Ok(Self {
            group: spec.tags.get(tags::GROUP).cloned().unwrap_or_default(),
            candidates: SshProperties::read(&spec.properties)?.candidates(hosts, "")?,
            script: script.to_owned(),
        })
    }

    /// Starts the script on the hosts, or reads its results.
    pub(crate) async fn poll(&self, fleet: &mut Fleet) -> Result<ProbeProgress, Error> {
        let chosen = self.hosts(fleet)?;
        let hosts = fleet.hosts.iter_mut().enumerate().filter(|(at, _)| chosen.contains(at));
        let results = join_all(hosts.map(|(_, host)| self.poll_host(host))).await;
        let results = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(if results.contains(&ProbeProgress::Running) {
            ProbeProgress::Running
        } else {
            ProbeProgress::Passed
        })
    }

    /// The hosts that a successor could get: the free ones, and those of the group's members.
    fn hosts(&self, fleet: &Fleet) -> Result<Vec<usize>, Error> {
        let is_own = |at: usize| {
            fleet.record(at).member().is_some_and(|it| it.tags.get(tags::GROUP) == Some(&self.group))
        };
        let candidates = self.candidates.iter().copied();
        if let Some(problem) =
            candidates.clone().filter(|at| is_own(*at)).find_map(|at| fleet.hosts[at].problem())
        {
            return Err(Error::invalid(format!(
                "the change replaces the group's members, so all their hosts must be usable; repair the host, or destroy its member first. On {problem}"
            )));
        }
        let mut chosen: Vec<usize> =
            candidates.clone().filter(|at| is_own(*at) || fleet.hosts[*at].is_free()).collect();
        if chosen.is_empty() {
            // Another group may release these in the same change.
            chosen.extend(candidates.clone().filter(|at| fleet.hosts[*at].problem().is_none()));
        }
        if chosen.is_empty() {
            let problems = problems(candidates.map(|at| &fleet.hosts[at]));
            return Err(Error::invalid(format!(
                "no host of the group's pool is usable for its new members{problems}"
            )));
        }
        Ok(chosen)
    }

    async fn poll_host(&self, host: &mut Host) -> Result<ProbeProgress, Error> {
        if self.script.is_empty() {
            return Ok(ProbeProgress::Passed);
        }
        let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.script).to_string();
        let reply = host.call(&["probe", &digest, &self.script]).await;
        let name = &host.declared.name;
        match reply.map_err(|it| Error::invalid(format!("cannot check host `{name}`: {it}")))?.as_str() {
            "running" => Ok(ProbeProgress::Running),
            "passed" => Ok(ProbeProgress::Passed),
            failed => {
                let why = message(failed.strip_prefix("failed ").unwrap_or(failed));
                Err(Error::invalid(format!("a new member would fail to boot on host `{name}`: {why}")))
            }
        }
    }
}
