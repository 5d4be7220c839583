//! Two operators edit a `cluster` file and apply its real expansion, under the default faults.
//!
//! An operator may edit an outdated revision, race the other operator, lose a reply, or try a change that is forbidden.

mod checks;
mod file;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::access::Secret;
use model::answer::ObjectRefusal;
use model::command::{Declaration, Origin, Steer, Verb};
use model::objects::change::{ObjectDeclaration, PruneRequest};
use model::objects::cluster::{Backups, ConfirmedBy, Requirement};
use model::secret::SecretName;
use model::{Answer, Change, Command, GroupId, ObjectKey, Phase, Refusal, Revision, State, Task};
use raft::Published;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::checks::{Apply, stored_apply};
use self::file::{APPLY_SET, File, GROUPS, cluster_key, cluster_of, keys_of};
use crate::chance::{one_in, one_of};
use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::faults::WITHOUT_GROUPS;
use crate::judge::Group;
use crate::provider::Orchestrator;
use crate::rollout::BOOTS;
use crate::story::{Run, Story};

const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(600);

struct Scenario {
    story: Story,
    cluster: Cluster,
    damage: Damage,
    /// Everything that was sent. The first has created the cluster.
    applies: Vec<Apply>,
    /// The index in `applies` of each revision's file, according to the operators' answers.
    accepted: Vec<usize>,
    is_backup_key_saved: bool,
    /// The newest state that has been checked.
    checked: Option<Published>,
}

/// An apply that is under way.
struct Request {
    /// Its index in [`Scenario::applies`].
    apply: usize,
    command: Command,
    first_reply: Option<JoinHandle<Option<Answer>>>,
}

impl Story {
    pub(crate) async fn apply_cluster_files(mut self) -> Run {
        let cluster = self.found().await;
        let file = File::random();
        cluster.provider().boots = BOOTS;
        cluster.provider().orchestrator =
            Some(Orchestrator { plugin: file.fixed.plugin.into(), demand: raft::between(0, 5) as u32 });
        self.groups = GROUPS.map(|name| Group::new(name, file.fixed.plugin, false, 0)).into();
        let mut scenario = Scenario {
            story: self,
            cluster,
            damage: Damage::none(),
            applies: Vec::new(),
            accepted: Vec::new(),
            is_backup_key_saved: false,
            checked: None,
        };
        let settled_in = scenario.run(file).await.unwrap_or_else(|violation| {
            scenario.story.break_promise(violation);
            Duration::ZERO
        });
        Run { settled_in, ..scenario.story.judge(&scenario.cluster) }
    }
}

fn declaration(apply: &Apply, confirmed: BTreeSet<Requirement>, prune: PruneRequest) -> Change {
    let origin = Origin { apply_set: APPLY_SET.to_owned(), ..Origin::default() };
    let mut objects = Vec::from_iter(apply.draft.objects.iter().cloned().map(ObjectDeclaration::from));
    objects[0].if_revision = Some(apply.base);
    objects[0].confirmed = confirmed;
    let declare = |spec| Declaration { origin: origin.clone(), ..Declaration::of(spec) };
    let mut groups = Vec::from_iter(apply.draft.specs.iter().cloned().map(declare));
    groups[0].if_revision = apply.fails_halfway.then_some(Revision(0));
    Change::DeclareObjects { objects, groups, origin, prune: Some(prune), renames: Default::default() }
}

fn dummy_key() -> Secret {
    Secret::new(&[1; 32][..])
}

impl Scenario {
    /// Returns the time from the last fault until the machines matched, or the first violation.
    async fn run(&mut self, file: File) -> Result<Duration, String> {
        let creation = self.send(file, &State::default())?;
        self.finish(creation).await?;
        for _ in 0..self.story.plan.faults {
            self.wait(one_of(&[1, 10, 60])).await?;
            if !self.is_backup_key_saved && one_in(4) {
                let export = Change::UseBackupKey { key: dummy_key(), export: true };
                self.story.propose(&mut self.cluster, export).await;
                self.is_backup_key_saved = true;
            }
            let mut requests = vec![self.send_an_edit()?];
            if one_in(3) {
                self.story.count("two operators who race");
                requests.insert(raft::between(0, 1) as usize, self.send_an_edit()?);
            }
            tokio::time::sleep(Duration::from_millis(raft::between(0, 30))).await;
            let faults = Some(self.story.plan.only_faults).filter(|only| !only.is_empty());
            self.story.strike(faults.unwrap_or(&WITHOUT_GROUPS), &mut self.cluster, &mut self.damage).await;
            self.wait(one_of(&[0, 5])).await?;
            for request in requests {
                self.finish(request).await?;
            }
            if one_in(8) {
                self.try_to_remove_the_cluster().await?;
            }
        }
        self.wait(5).await?;
        let settled_in = self.converge().await?;
        self.apply_the_same_file().await?;
        Ok(settled_in)
    }

    fn replicas(&self) -> Vec<Published> {
        (0..self.cluster.size()).filter_map(|node| Some(self.cluster.replica(node)?.published())).collect()
    }

    fn newest_state(&self) -> Arc<State> {
        self.checked.as_ref().expect("the creation has been checked").state.clone()
    }

    fn last_accepted(&self) -> &Apply {
        &self.applies[*self.accepted.last().expect("the creation has been accepted")]
    }

    /// Lets up to this many seconds pass.
    async fn wait(&mut self, seconds: u64) -> Result<(), String> {
        let end = Instant::now() + Duration::from_millis(raft::between(seconds * 500, seconds * 1000));
        while Instant::now() < end {
            let until = Instant::now() + Duration::from_millis(100);
            self.story.pass(&mut self.cluster, &mut self.damage, until).await;
            self.check_state()?;
        }
        Ok(())
    }

    fn check_state(&mut self) -> Result<(), String> {
        let newest = self.replicas().into_iter().max_by_key(|replica| replica.index);
        let is_new = |now: &Published| self.checked.as_ref().is_none_or(|before| now.index > before.index);
        let Some(now) = newest.filter(is_new) else { return Ok(()) };
        let stored = stored_apply(&self.applies, &now.state)?;
        stored.offence(&self.applies[0]).map_or(Ok(()), Err)?;
        if let Some(difference) = stored.differences(&now.state).first() {
            return Err(format!("the state is not that of one file at index {}: {difference}", now.index));
        }
        let Some(before) = self.checked.replace(now.clone()) else { return Ok(()) };
        for group in GROUPS {
            let key = ObjectKey::group(&GroupId::new(group));
            if before.state.declared(&key).is_none() || now.state.declared(&key).is_some() {
                continue;
            }
            self.story.count("a pool pruned");
            // The prune may have ended just before the last apply.
            let provider = self.cluster.provider();
            if stored_apply(&self.applies, &before.state)?.forbids_prune(group, &provider).is_some()
                && let Some(why) = stored.forbids_prune(group, &provider)
            {
                return Err(format!("{group} was pruned while {why}"));
            }
        }
        Ok(())
    }

    /// Edits the file that any replica has, which may be outdated.
    fn send_an_edit(&mut self) -> Result<Request, String> {
        let mut states = Vec::from_iter(self.replicas().into_iter().map(|replica| replica.state));
        states.retain(|state| state.objects.contains_key(&cluster_key()));
        states.push(self.newest_state());
        let state = one_of(&states);
        let mut file = stored_apply(&self.applies, &state)?.file.clone();
        (0..raft::between(0, 3)).for_each(|_| file.edit());
        self.send(file, &state)
    }

    /// Plans the file against the state, and sends it once without waiting for the reply.
    fn send(&mut self, file: File, state: &State) -> Result<Request, String> {
        let base = state.declared(&cluster_key()).map_or(Revision(0), |(revision, _)| revision);
        let old = (base != Revision(0)).then(|| stored_apply(&self.applies, state)).transpose()?;
        let draft = file.expand(old.map(|old| cluster_of(&old.draft).resolved).unwrap_or_default());
        let required = old.map(|old| file.requirements(&old.file)).unwrap_or_default();
        let is_confirmed = |it: &Requirement| it.confirmed_by() != ConfirmedBy::State && !one_in(4);
        let confirmed = BTreeSet::from_iter(Requirement::ALL.into_iter().filter(is_confirmed));
        let brings_access_key = required.contains(&Requirement::AccessKeyStored) && !one_in(3);
        let has_access_key = brings_access_key || old.is_some_and(|old| old.has_access_key);
        let is_met = |requirement: &Requirement| match requirement {
            Requirement::AccessKeyStored => has_access_key,
            Requirement::BackupKeySaved => self.is_backup_key_saved,
            _ => confirmed.contains(requirement),
        };
        let unmet = required.into_iter().filter(|requirement| !is_met(requirement)).collect();
        let wanted = keys_of(&draft);
        let keys = state.apply_set(APPLY_SET).filter(|(key, _)| !wanted.contains(key)).collect();
        self.story
            .tell(format!("apply {} edits revision {base}: {file:?}, unmet: {unmet:?}", self.applies.len()));
        let fails_halfway = old.is_some() && one_in(12);
        let apply = Apply { base, file, draft, unmet, has_access_key, fails_halfway };
        let change = declaration(&apply, confirmed, PruneRequest { keys, allow_data_loss: false });
        let secrets = Backups::ACCESS_KEY_SECRETS.map(|name| (SecretName::new(name), dummy_key()));
        let change = if brings_access_key { change.with_secrets(secrets.into()) } else { change };
        let command = self.cluster.command(change);
        self.applies.push(apply);
        let leader = self.cluster.leader().and_then(|leader| self.cluster.replica(leader)).cloned();
        let first_reply = leader.map(|leader| {
            let command = command.clone();
            tokio::spawn(async move {
                tokio::time::timeout(Duration::from_secs(2), leader.propose(&command, None)).await.ok()?.ok()
            })
        });
        Ok(Request { apply: self.applies.len() - 1, command, first_reply })
    }

    /// Repeats the request, as if its reply had been lost, and checks the answer.
    async fn finish(&mut self, request: Request) -> Result<(), String> {
        let answer = self.story.repeat(&mut self.cluster, &request.command).await.ok_or("no answer")?;
        self.story.tell(format!("apply {} is answered: {answer:?}", request.apply));
        let first_reply = match request.first_reply {
            Some(reply) => reply.await.ok().flatten(),
            None => None,
        };
        match first_reply {
            Some(first) if first != answer => return Err(format!("{first:?} was repeated as {answer:?}")),
            Some(_) => {}
            None => self.story.count("an apply without a reply"),
        }
        let offence = self.applies[request.apply].offence(&self.applies[0]);
        match (answer, offence) {
            (Answer::Refused(_), Some(_)) => self.story.count("a forbidden apply refused"),
            (Answer::Refused(Refusal::BeingDestroyed { .. }), None)
            | (Answer::Refused(Refusal::Object { why: ObjectRefusal::Conflict, .. }), None) => {
                self.story.count("an apply refused for a conflict");
            }
            (Answer::Refused(Refusal::Conflict { .. }), None)
                if self.applies[request.apply].fails_halfway =>
            {
                self.story.count("an apply refused halfway");
            }
            // The rules compare an outdated edit with a file that its operator has not seen.
            (Answer::Refused(Refusal::Object { why: ObjectRefusal::Invalid, .. }), None)
                if self.is_outdated(request.apply) =>
            {
                self.story.count("an apply refused for a conflict");
            }
            (Answer::Refused(refusal), None) => return Err(format!("a valid apply was refused: {refusal}")),
            (_, Some(offence)) => return Err(offence),
            (_, None) => self.accept(request.apply)?,
        }
        self.check_state()
    }

    fn is_outdated(&self, apply: usize) -> bool {
        let revisions =
            self.replicas().into_iter().filter_map(|replica| Some(replica.state.declared(&cluster_key())?.0));
        revisions.max().is_some_and(|newest| newest > self.applies[apply].base)
    }

    /// Records a new revision, and how many machines it lets the managers create and destroy.
    fn accept(&mut self, index: usize) -> Result<(), String> {
        self.story.count("an apply accepted");
        let new = &self.applies[index];
        let base = new.base.0 as usize;
        let old = self.accepted[..base.min(self.accepted.len())].last().map(|old| &self.applies[*old]);
        if old.is_some_and(|old| old.draft.objects[0] == new.draft.objects[0]) {
            return Ok(());
        }
        if base != self.accepted.len() {
            return Err(format!("two edits of revision {base} were accepted"));
        }
        for group in &mut self.story.groups {
            let was = old.and_then(|old| Some((old.file.pools.get(group.name)?, old.file.ssh_key)));
            let is = new.file.pools.get(group.name).map(|pool| (pool, new.file.ssh_key));
            group.most = group.most.max(is.map_or(0, |(pool, _)| pool.max));
            if was.is_some() && was != is {
                group.may_destroy += group.most + group.may().surge as u32;
            }
        }
        self.accepted.push(index);
        Ok(())
    }

    async fn try_to_remove_the_cluster(&mut self) -> Result<(), String> {
        self.story.count("an attempt to orphan, prune or delete the cluster");
        let prune = Change::DeclareObjects {
            objects: Vec::new(),
            groups: Vec::new(),
            origin: Origin { apply_set: APPLY_SET.to_owned(), ..Origin::default() },
            prune: Some(PruneRequest {
                keys: self.newest_state().apply_set(APPLY_SET).collect(),
                allow_data_loss: true,
            }),
            renames: Default::default(),
        };
        let orphan = Change::Object { key: cluster_key(), verb: Verb::Release };
        let delete = Change::DeleteObjects { keys: vec![cluster_key()], orphan: one_in(2) };
        match self.story.submit(&mut self.cluster, one_of(&[prune, orphan, delete])).await {
            Some(Answer::Refused(_)) => self.check_state(),
            answer => Err(format!("the removal of the cluster was not refused: {answer:?}")),
        }
    }

    /// Ends the faults, and waits until the machines match the last accepted file. The operator only resumes stopped rollouts.
    async fn converge(&mut self) -> Result<Duration, String> {
        self.damage = Damage::none();
        self.story.end_faults(&mut self.cluster).await;
        let began = Instant::now();
        loop {
            self.wait(2).await?;
            let state = self.newest_state();
            let mismatch = self.last_accepted().mismatch(&state, &self.cluster.provider());
            let Some(mismatch) = mismatch else { return Ok(began.elapsed()) };
            if began.elapsed() > CONVERGENCE_TIMEOUT {
                return Err(format!("the machines do not match the last accepted file: {mismatch}"));
            }
            for (id, group) in state.groups.iter() {
                if matches!(group.phase, Phase::Paused { .. } | Phase::Failed { .. }) {
                    self.story.count("a stopped rollout resumed");
                    let resume =
                        Change::Object { key: ObjectKey::group(id), verb: Verb::Rollout(Steer::Resume) };
                    self.story.submit(&mut self.cluster, resume).await;
                }
            }
        }
    }

    /// Only an autoscaler may call the provider afterwards, to remove a machine that it does not need.
    async fn apply_the_same_file(&mut self) -> Result<(), String> {
        let file = self.last_accepted().file.clone();
        let earlier_calls = self.cluster.provider().calls.len();
        let request = self.send(file.clone(), &self.newest_state())?;
        self.story.end_leader(&mut self.cluster, &mut self.damage);
        self.finish(request).await?;
        self.wait(40).await?;
        for call in &self.cluster.provider().calls[earlier_calls..] {
            let Some(pool) = file.pools.get(call.group.as_str()) else { continue };
            let is_scale_in = matches!(&call.task, Task::Destroy { reason, .. } if !reason.replaces());
            if !is_scale_in || pool.min == pool.max {
                return Err(format!("an unchanged file has caused the call: {call}"));
            }
        }
        Ok(())
    }
}
