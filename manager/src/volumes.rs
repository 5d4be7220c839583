//! Asks the flavors which volumes a group's instances hold, and writes what is new to the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::failpoints::{Protection, is_left_out};
use model::limits::HEAVIEST_PART;
use model::problem::excerpt;
use model::volumes::{GroupVolumes, Holding, MAX_VOLUMES, UNREPORTED, VolumeReport};
use model::{
    Actor, Change, Command, Description, GroupState, InstanceRef, Observed, RequestId, Revision, Timestamp,
    tags,
};
use spi::volumes::VolumeQuery;

use crate::lease::Lease;
use crate::world::World;

/// The most workloads that are recorded for one volume.
const MAX_USERS: usize = 5;
/// Longer than a path on any supported system.
const MAX_NAME_CHARACTERS: usize = 1000;

/// The instances to ask about, by their templates.
pub(crate) struct Inspection {
    group: Arc<GroupState>,
    instances: BTreeMap<Revision, Vec<(InstanceRef, VolumeQuery)>>,
}

impl Inspection {
    /// Covers the listed instances that have served or have a record. A flavor cannot find the node of an unlisted instance.
    pub(crate) fn of_group(group: &Arc<GroupState>, observed: &Observed) -> Self {
        let instances = group.templates.keys().map(|it| (*it, Vec::new())).collect();
        let mut inspection = Self { group: group.clone(), instances };
        let members = group.roster.taken(None).flat_map(|(_, it)| it.instances());
        let members = members.filter(|it| it.health.is_settled() || group.volumes.exist_on(&it.instance));
        // Not the machines that a restore has retired: the restored orchestrator knows only what they held at the time of the backup.
        let set_aside = group.volumes.set_aside.iter().map(|(instance, it)| (instance, it.template));
        for (instance, template) in members.map(|it| (&it.instance, it.template)).chain(set_aside) {
            if let Some(seen) = observed.seen(instance) {
                inspection.add(instance, template, seen.description.unpack());
            }
        }
        inspection
    }

    pub(crate) fn of_instance(
        group: &Arc<GroupState>,
        instance: &InstanceRef,
        template: Revision,
        description: Description,
    ) -> Self {
        let mut inspection = Self { group: group.clone(), instances: BTreeMap::new() };
        inspection.add(instance, template, description);
        inspection
    }

    fn add(&mut self, instance: &InstanceRef, template: Revision, description: Description) {
        let recorded = self.group.volumes.holders.get(instance);
        let known = recorded.into_iter().flat_map(|it| it.volumes.keys().cloned()).collect();
        let query = VolumeQuery { instance: description, known };
        self.instances.entry(template).or_default().push((instance.clone(), query));
    }

    /// Returns when the state has the answers. After an error, it has those of the flavors that did answer.
    pub(crate) async fn run(self, world: &impl World, lease: &Lease, at: Timestamp) -> Result<(), String> {
        let mut result = Ok(());
        for (template, instances) in &self.instances {
            result = result.and(self.inspect(*template, instances, world, lease, at).await);
        }
        result
    }

    async fn inspect(
        &self,
        template: Revision,
        instances: &[(InstanceRef, VolumeQuery)],
        world: &impl World,
        lease: &Lease,
        at: Timestamp,
    ) -> Result<(), String> {
        let group = &self.group;
        let id = &group.spec.id;
        let flavor = &group.template_of(template).template.flavor;
        let record = async |reporting: Vec<Revision>, reports: Vec<VolumeReport>| {
            let change = Change::ReportVolumes(GroupVolumes { group: id.clone(), reporting, reports });
            let command = Command { id: RequestId(raft::unique()), by: Actor("leader".into()), at, change };
            lease.propose(&command).await.map(drop).map_err(|it| it.to_string())
        };
        let is_known_to_report = group.volumes.reporting.contains(&template);
        // Without members, a flavor answers even while its orchestrator is down.
        let reports = is_known_to_report || world.volumes(id, flavor, &[]).await?.is_some();
        if reports && !is_known_to_report {
            record(vec![template], Vec::new()).await?;
        }
        let answers = if reports && !instances.is_empty() {
            let queries = Vec::from_iter(instances.iter().map(|(_, query)| query.clone()));
            let answers = world.volumes(id, flavor, &queries).await?;
            answers.ok_or_else(|| format!("flavor `{}` no longer reports volumes", flavor.plugin))?
        } else {
            // Only another template of the group can have caused a presumption about these instances.
            let empty = |(it, _): &(InstanceRef, _)| spi::volumes::VolumeReport {
                instance: it.id.to_string(),
                ..Default::default()
            };
            instances.iter().map(empty).collect()
        };
        let mut answers = BTreeMap::from_iter(answers.into_iter().map(|it| (it.instance.clone(), it)));
        let all = instances.iter().map(|(instance, query)| match answers.remove(instance.id.as_str()) {
            Some(answer) => report_of(instance, query, answer),
            // The instance has no node, so it is not in maintenance. Its disk may still hold anything.
            None => VolumeReport {
                instance: instance.clone(),
                holding: Holding::default(),
                released: BTreeSet::new(),
                in_maintenance: false,
            },
        });
        let news = all.filter(|it| reports && !is_known_to_report || group.is_news(it));
        for batch in in_batches(news) {
            record(Vec::new(), batch).await?;
        }
        Ok(())
    }
}

/// A flavor's answer, within the limits of the log.
fn report_of(
    instance: &InstanceRef,
    query: &VolumeQuery,
    answer: spi::volumes::VolumeReport,
) -> VolumeReport {
    // One more than the limit, so that the state records that there are further volumes.
    let volumes = answer.volumes.into_iter().take(MAX_VOLUMES + 1).map(|it| {
        let users = BTreeSet::from_iter(it.users).into_iter().take(MAX_USERS).map(|it| excerpt(&it));
        (it.name.chars().take(MAX_NAME_CHARACTERS).collect(), users.collect())
    });
    let volumes: BTreeMap<String, _> = volumes.collect();
    let is_released = |name: &&String| {
        (answer.released.contains(name) || is_left_out(Protection::VolumeMemory))
            && !volumes.contains_key(*name)
    };
    let released = query.known.iter().filter(is_released).cloned().chain([UNREPORTED.to_owned()]).collect();
    let survives_destroy = query.instance.tags.get(tags::KEEPS_VOLUMES).is_some_and(|it| it == "true");
    VolumeReport {
        instance: instance.clone(),
        holding: Holding { volumes, survives_destroy },
        released,
        in_maintenance: answer.in_maintenance,
    }
}

/// Splits reports so that each part fits one log entry.
fn in_batches(reports: impl Iterator<Item = VolumeReport>) -> Vec<Vec<VolumeReport>> {
    let mut batches: Vec<Vec<VolumeReport>> = Vec::new();
    let mut room = 0;
    for report in reports {
        let texts = report.holding.volumes.iter().flat_map(|(name, users)| users.iter().chain([name]));
        let bytes =
            report.instance.id.as_str().len() + texts.chain(&report.released).map(String::len).sum::<usize>();
        match batches.last_mut().filter(|_| bytes <= room) {
            Some(batch) => batch.push(report),
            None => {
                batches.push(vec![report]);
                room = HEAVIEST_PART;
            }
        }
        room = room.saturating_sub(bytes);
    }
    batches
}
