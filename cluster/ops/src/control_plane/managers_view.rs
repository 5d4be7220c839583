//! What a cluster's managers say before a command destroys their machines.

use std::collections::BTreeMap;

use api::{Client, proto as pb};
use model::volumes::UNREPORTED;
use model::{Description, GroupState};
use tokio::time::timeout;

use crate::access::home::Record;
use crate::access::host_keys;
use crate::console;
use crate::failure::Failure;
use crate::login::session::{self, Session};
use crate::provider::fencing::CONTACT_TIMEOUT;
use crate::spec::file::ClusterFile;
use crate::spec::update::stored;

/// The most members in one overview of a group.
const PAGE_SIZE: u32 = 200;

/// The feature level since which the managers record volumes.
const VOLUMES_LEVEL: u32 = 5;

/// The names of the volumes on each machine, by its instance ID. Nothing is known about a machine without an entry.
pub(crate) type VolumeRecord = BTreeMap<String, Vec<String>>;

/// What the state in a backup says about the members of a group.
pub(crate) fn recorded_volumes(group: &GroupState) -> VolumeRecord {
    let mut record = VolumeRecord::new();
    for member in group.members().filter(|it| !group.volumes.presumed.contains(*it)) {
        if group
            .occupied(member)
            .is_some_and(|it| it.is_ready() && group.volumes.reporting.contains(&it.template))
        {
            let names = group.volumes.on(member).map(|(name, _)| name.to_owned());
            record.insert(member.id.to_string(), names.collect());
        }
    }
    record
}

#[derive(Default)]
pub(crate) struct ManagersView {
    pub(crate) groups: Vec<pb::Group>,
    pub(crate) objects: Vec<pb::Object>,
    /// The group and the instance ID of each.
    pub(crate) protected_members: Vec<(String, String)>,
    pub(crate) volumes: VolumeRecord,
    pub(crate) applied: Option<ClusterFile>,
}

impl ManagersView {
    /// `None` if no leader answers.
    pub(crate) async fn ask(
        file: &ClusterFile,
        record: &Record,
        control_plane: &[Description],
    ) -> Option<Self> {
        if control_plane.is_empty() {
            return None;
        }
        let answer = async {
            match session::saved_client(record).await {
                Some(client) => Self::read(&client, file).await,
                None => {
                    let warn_of_host_key = |it: &Failure| {
                        if it.cause.contains(host_keys::REFUSAL) {
                            console::warn(&format!("{}: {}", it.what, it.cause));
                        }
                    };
                    let session =
                        Session::open(file, control_plane).await.inspect_err(warn_of_host_key).ok()?;
                    Self::read(&session.client, file).await
                }
            }
        };
        timeout(CONTACT_TIMEOUT, answer).await.ok()?
    }

    async fn read(client: &Client, file: &ClusterFile) -> Option<Self> {
        let (groups, objects) = diagnosis::reads::everything(client).await.ok()?;
        let applied = stored(client, &file.name).await.ok().map(|(file, _)| file);
        let mut view = Self { objects, applied, ..Self::default() };
        for group in groups.iter().filter(|it| !crate::managers::members::is_owned(it)) {
            view.read_members(client, &group.id).await?;
        }
        if client.status().await.ok()?.level < VOLUMES_LEVEL {
            view.volumes.clear();
        }
        Some(Self { groups, ..view })
    }

    /// The record of a member that is not ready may be out of date, and so does not prove that it has no volumes.
    fn add_volumes(&mut self, group: &pb::Group) {
        // The list of a group has at most this many.
        const MAX_LISTED: usize = 1000;
        for slot in group.slots.iter().filter(|_| group.volumes.len() < MAX_LISTED) {
            let own = group.volumes.iter().filter(|it| it.instance == slot.instance);
            let names = Vec::from_iter(own.map(|it| it.name.clone()));
            if names.iter().all(|it| it != UNREPORTED) && (slot.state == "Ready" || !names.is_empty()) {
                self.volumes.insert(slot.instance.clone(), names);
            }
        }
    }

    async fn read_members(&mut self, client: &Client, group: &str) -> Option<()> {
        let mut request =
            pb::GroupOverviewRequest { group: group.to_owned(), limit: PAGE_SIZE, ..Default::default() };
        loop {
            let mut stream =
                client.call(async |it| it.overviews().watch_group(request.clone()).await).await.ok()?;
            let page = stream.message().await.ok()??;
            self.protected_members.extend(page.protected.into_iter().map(|it| (group.to_owned(), it)));
            self.add_volumes(&page.group?);
            request.offset += PAGE_SIZE;
            if u64::from(request.offset) >= page.matching {
                return Some(());
            }
        }
    }
}
