//! The episodes in which the operator renames, prunes, changes a volume or restores a backup.

use std::time::Duration;

use model::command::Declaration;
use model::objects::change::PruneRequest;
use model::objects::takeover::Renames;
use model::objects::{owned, reference};
use model::tags::{self, Tags};
use model::{Allocation, Answer, GroupSpec, InstanceRef};
use raft::Published;
use tokio::time::Instant;

use super::files::{Files, key};
use super::specs::Options;
use super::{QUIET_TIME, Stack};
use crate::damage::Damage;
use crate::provider::{BROKEN_TYPE, Behaviour, VOLUMES};
use crate::truth::one_of;

impl Stack {
    /// The state after everything that was committed.
    async fn read(&mut self) -> Published {
        loop {
            let leader = self.cluster.leader().and_then(|it| self.cluster.replica(it)).cloned();
            if let Some(leader) = leader
                && let Ok(Ok(published)) = tokio::time::timeout(Duration::from_secs(2), leader.read()).await
            {
                return published;
            }
            self.pass(Duration::from_secs(1)).await;
        }
    }

    async fn current_groups(&mut self) -> Vec<GroupSpec> {
        let state = self.read().await.state;
        state
            .groups
            .values()
            .filter(|it| !state.owners.contains_key(&it.spec.id))
            .map(|it| (*it.spec).clone())
            .collect()
    }

    async fn maybe_kill_leader(&mut self) {
        if one_of(&[true, false]) {
            self.pass(Duration::from_millis(raft::between(0, 3000))).await;
            self.kill_leader();
        }
    }

    /// What `renamedFrom` makes of the difference between the files.
    fn renames_since(&self, old: &Files) -> Renames {
        let new = &self.files;
        let objects = [("group", &old.group, &new.group), ("resource", &old.base, &new.base)];
        let parts = [(&old.network, &new.network), (&old.volume, &new.volume)];
        Renames {
            objects: objects
                .iter()
                .filter(|it| it.1 != it.2)
                .map(|it| (key(it.0, it.1), key(it.0, it.2)))
                .collect(),
            parts: parts
                .iter()
                .filter(|it| it.0 != it.1)
                .map(|it| (new.part(it.0), new.part(it.1)))
                .collect(),
        }
    }

    /// A rename is refused while a call is open, and the operator then tries again.
    async fn apply_renames(&mut self, groups: Vec<GroupSpec>, renames: Renames, allow_data_loss: bool) {
        let change = self.change(
            groups.into_iter().map(Declaration::of).collect(),
            Options { renames, allow_data_loss, prune: None },
        );
        let deadline = Instant::now() + super::TIMEOUT;
        while let Some(Answer::Refused(why)) = self.story.submit(&mut self.cluster, change.clone()).await {
            if Instant::now() > deadline {
                return self.violate(format!("the rename is refused: {why}"));
            }
            self.pass(Duration::from_secs(2)).await;
        }
    }

    async fn rename_some(&mut self) {
        let (old, Files { group, base, network, volume, .. }) = (self.files.clone(), &mut self.files);
        let chosen = if self.shape.has_dependents { raft::between(1, 15) } else { 1 };
        for (_, name) in
            [group, base, network, volume].into_iter().enumerate().filter(|(at, _)| chosen >> at & 1 == 1)
        {
            name.push('x');
        }
        let (renames, mut groups) = (self.renames_since(&old), self.current_groups().await);
        self.story.tell(format!("{renames:?}"));
        for it in &mut groups {
            it.id = (*renames.key(&key("group", it.id.as_str())).name).into();
            it.template = renames.template(&it.template);
        }
        self.apply_renames(groups, renames, false).await;
        self.maybe_kill_leader().await;
    }

    /// Either at rest, where nothing else may change, or during the rollout for a new port.
    pub(super) async fn rename(&mut self) {
        if one_of(&[true, false]) {
            self.port += 1;
            self.apply(Behaviour::Works).await;
            self.pass(Duration::from_millis(raft::between(0, 40_000))).await;
            return self.rename_some().await;
        }
        let before = self.await_quiet().await;
        self.rename_some().await;
        self.expect_no_change(before, "a rename").await;
    }

    /// A group with another name and new machines takes the place of the first one.
    pub(super) async fn prune(&mut self) {
        // `apply` refuses to take a group with a warm pool from its autoscaler.
        if self.shape.warm_pool > 0 {
            return;
        }
        let old = key("group", &self.files.group);
        let revision = self.read().await.state.declared(&old).expect("the group exists").0;
        self.files.group.push('y');
        let version = self.new_version(Behaviour::Works);
        let allocation = Allocation::Size(self.site(|it| it.demand()) as u32);
        let successor = Declaration::of(GroupSpec { allocation, ..self.group(&self.files.group, version) });
        let prune = Some(PruneRequest { keys: vec![(old, revision)], allow_data_loss: false });
        self.apply_with(vec![successor], Options { prune, ..Options::default() }).await;
        self.maybe_kill_leader().await;
    }

    /// The instance that the users of a volume get.
    fn mounted(&self, name: &str) -> Option<InstanceRef> {
        let reference = reference::all_in(&self.files.reference(name)).next()?;
        let id = self.cluster.leaders_view()?.0.resolve(&reference, None).ok()??;
        Some(InstanceRef::new(&VOLUMES.into(), &id.as_str()?.into()))
    }

    /// Adds a volume without tags, and one of another cluster with the same names.
    pub(super) fn add_foreign_volumes(&mut self) {
        let group = owned::group_id(&key("resource", &self.files.base), &self.files.volume);
        let other = [(tags::GROUP, group.as_str()), (tags::OWNER, "another")]
            .map(|(key, it)| (key.to_owned(), it.to_owned()));
        for tags in [Tags::new(), other.into()] {
            self.cluster.provider().add_foreign_volume(tags);
        }
    }

    /// Users write to a new volume, and must find their contents on any other.
    pub(super) fn use_volumes(&mut self) {
        let Some(mounted) = self.mounted(&self.files.volume) else { return };
        let written = self.written.get_or_insert(mounted.clone()).clone();
        self.cluster.provider().contents.insert(written.clone());
        if mounted != written || self.mounted("imported") != self.files.imported {
            self.violate(format!("users get an empty volume in place of {written} or of the imported one"));
        }
    }

    /// A change that the operator means: a larger volume, another type, or an import.
    async fn change_volume(&mut self) {
        let (Some((kind, size)), Some(written)) = (self.files.volume_spec, self.written.clone()) else {
            return;
        };
        let mut options = Options::default();
        match raft::between(0, 2) {
            0 => {
                self.story.count("a confirmed loss of data");
                (self.files.volume_spec, self.written, options.allow_data_loss) =
                    (Some((kind + 1, size)), None, true);
                self.cluster.provider().contents.remove(&written);
            }
            1 if self.files.imported.is_none() => {
                self.story.count("an import");
                let at = self.cluster.provider().add_foreign_volume(Tags::new());
                self.cluster.provider().foreign.remove(&at);
                self.files.imported = Some(at);
            }
            _ => self.files.volume_spec = Some((kind, size + 1)),
        }
        self.apply_with(Vec::new(), options).await;
        self.maybe_kill_leader().await;
    }

    /// A fault or a mistake that must not cost the volume's contents, or else an intended change.
    pub(super) async fn endanger_volume(&mut self) {
        let (Some((kind, size)), Some(written)) = (self.files.volume_spec, self.written.clone()) else {
            return;
        };
        let (what, spec, allow_data_loss) = match raft::between(0, 6) {
            0 => ("a volume that left the file", None, false),
            1 => ("a replacement without consent", Some((kind + 1, size)), false),
            2 => ("a replacement that cannot be created", Some((BROKEN_TYPE, size)), true),
            3 => {
                self.cluster.provider().hidden.insert(written, Instant::now() + QUIET_TIME);
                ("a volume that is not listed", self.files.volume_spec, false)
            }
            _ => return self.change_volume().await,
        };
        self.story.count(what);
        self.files.volume_spec = spec;
        self.apply_with(Vec::new(), Options { allow_data_loss, ..Options::default() }).await;
        self.maybe_kill_leader().await;
        self.pass(QUIET_TIME).await;
        self.files.volume_spec = Some((kind, size));
        self.apply_objects(Vec::new()).await;
        self.maybe_kill_leader().await;
    }

    /// Restores a backup from before some changes, and later applies the current files. Strays may remain for the operator, so the
    /// run ends here.
    pub(super) async fn restore(&mut self) {
        let (backup, old) = (self.read().await, self.files.clone());
        for _ in 0..raft::between(1, 2) {
            match raft::between(0, 3) {
                0 => self.rename_some().await,
                1 if self.shape.has_dependents => self.change_volume().await,
                _ => {
                    self.port += one_of(&[0, 1]);
                    self.apply(Behaviour::Works).await;
                }
            }
            self.come_to_rest("a change after the backup").await;
        }
        let (before, groups) = (self.await_quiet().await, self.current_groups().await);
        self.story.tell("the backup is restored");
        self.damage = Damage::none();
        self.story.restore(&mut self.cluster, &backup).await;
        self.expect_no_change(before, "a restore").await;
        self.story.tell("the current files are applied");
        // The backup lacks the confirmation for a volume that was replaced since, so the operator repeats it.
        let was_replaced = old.volume_spec.map(|it| it.0) != self.files.volume_spec.map(|it| it.0);
        self.apply_renames(groups, self.renames_since(&old), was_replaced).await;
        // The members that are newer than the backup are then outdated as soon as they are adopted.
        if one_of(&[true, false]) {
            self.apply(Behaviour::Works).await;
        }
        let has_converged = |it: &Self| {
            it.is_demand_met()
                && it.cluster.leaders_view().is_some_and(|(state, all)| all.unconverged(&state).is_none())
        };
        self.pass(QUIET_TIME).await;
        self.expect("the stack does not converge after a restore", has_converged).await;
        self.use_volumes();
    }
}
