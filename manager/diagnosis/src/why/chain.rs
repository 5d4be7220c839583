//! The causal chain of a group or of one of its slots, as a function of what the API returned. It goes by types, codes
//! and times, so that it tells also of what later versions add.

use api::proto as pb;

use crate::order::{stops_the_group, waits_in_order};

/// What the API returned about a group.
#[derive(Default)]
pub(super) struct Known {
    pub(super) group: pb::Group,
    pub(super) rollout: pb::Rollout,
    /// What the latest revision changed.
    pub(super) changes: Vec<String>,
    /// The events of the group, oldest first.
    pub(super) events: Vec<pb::Event>,
}

/// One link of the chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Link {
    /// When it happened, or since when it is so.
    pub(super) at: Option<u64>,
    /// It still is so.
    pub(super) is_now: bool,
    pub(super) kind: Kind,
    /// A code that stays the same whatever the sentence says.
    pub(super) reason: String,
    pub(super) message: String,
    /// How often it happened in a row, or how many members it concerns alike.
    pub(super) times: usize,
    /// When it ends by itself.
    pub(super) until: Option<u64>,
    /// Who has to act: Managers or Operator.
    pub(super) acts: String,
    pub(super) next: String,
    /// It waits for a machine that is in a boot step, or has failed one.
    pub(super) in_boot_step: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Commit,
    Rollout,
    Event,
    Slot,
    Condition,
    Wait,
    AsDeclared,
}

impl Kind {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Kind::Commit => "Commit",
            Kind::Rollout => "Rollout",
            Kind::Event => "Event",
            Kind::Slot => "Slot",
            Kind::Condition => "Condition",
            Kind::Wait => "Wait",
            Kind::AsDeclared => "AsDeclared",
        }
    }
}

impl Link {
    pub(super) fn new(kind: Kind, reason: &str, message: impl Into<String>) -> Self {
        Self {
            at: None,
            is_now: false,
            kind,
            reason: reason.to_owned(),
            message: message.into(),
            times: 1,
            until: None,
            acts: String::new(),
            next: String::new(),
            in_boot_step: false,
        }
    }

    pub(super) fn of_wait(wait: &pb::Wait) -> Self {
        Self {
            until: wait.until_ms,
            acts: wait.acts.clone(),
            next: wait.next.clone(),
            ..Self::new(Kind::Wait, &wait.reason, wait.message.clone())
        }
    }

    pub(super) fn into_message(self) -> pb::Step {
        pb::Step {
            at_ms: self.at,
            holds: self.is_now,
            r#type: self.kind.as_str().to_owned(),
            reason: self.reason,
            message: self.message,
            times: self.times as u64,
            until_ms: self.until,
            acts: self.acts,
            next: self.next,
            in_boot_step: self.in_boot_step,
        }
    }

    pub(super) fn at(self, at: u64) -> Self {
        Self { at: Some(at).filter(|at| *at > 0), ..self }
    }

    pub(super) fn since(self, at: Option<u64>) -> Self {
        Self { at, is_now: true, ..self }
    }
}

/// The most events and waits of a chain, so that it fits a screen.
const MOST_EVENTS: usize = 8;
const MOST_WAITS: usize = 3;

/// From the commit to what this slot waits for now; without one, the slot is the one that the group waits for.
pub(super) fn chain(known: &Known, asked: Option<&str>) -> Vec<Link> {
    let group = &known.group;
    let slot = asked.or_else(|| awaited(group));
    let members: Vec<&pb::Slot> = group.slots.iter().filter(|it| Some(&*it.slot) == slot).collect();
    let mut links = vec![commit(known)];
    links.extend(events(known, slot, asked.is_some()));
    // After what it followed from in the same moment.
    links.push(rollout(known));
    links.sort_by_key(|it| it.at);
    links.extend(members.iter().map(|it| member(it)));
    links.extend(now(known, &members, asked.is_some()));
    links
}

/// The slot of the first wait, or the first that is not ready.
fn awaited(group: &pb::Group) -> Option<&str> {
    let is_about = |wait: &pb::Wait, slot: &pb::Slot| {
        !wait.subject.is_empty() && [&slot.slot, &slot.instance].contains(&&wait.subject)
    };
    let of_wait = group.waits.iter().find_map(|wait| group.slots.iter().find(|slot| is_about(wait, slot)));
    of_wait.or_else(|| group.slots.iter().find(|slot| slot.state != "Ready")).map(|slot| &*slot.slot)
}

fn commit(known: &Known) -> Link {
    let group = &known.group;
    let colon = if known.changes.is_empty() { "" } else { ": " };
    let changes = known.changes.join(", ");
    let what = format!("revision {} by {}{colon}{changes}", group.revision, group.committed_by);
    Link::new(Kind::Commit, "Committed", what).at(group.committed_at_ms)
}

fn rollout(known: &Known) -> Link {
    let it = &known.rollout;
    let because = if it.message.is_empty() { String::new() } else { format!("{}; ", it.message) };
    let what = format!(
        "{because}{} of {} members use the template of revision {}",
        it.updated, it.desired, it.target_revision
    );
    Link::new(Kind::Rollout, &it.phase, what).at(it.since_ms)
}

/// What happened in this slot, and to the group as a whole since its rollout began.
fn events(known: &Known, slot: Option<&str>, asked: bool) -> Vec<Link> {
    let began = known.rollout.began_ms;
    let matters = |it: &&pb::Event| match (&*it.slot, &*it.instance) {
        ("", "") => it.at_ms >= began && !is_told(known, it),
        // In a group, the slot is an example: what it was before does not matter.
        (of, _) if !of.is_empty() => Some(of) == slot && (asked || it.at_ms >= began),
        (_, instance) => {
            known.group.slots.iter().any(|it| Some(&*it.slot) == slot && it.instance == instance)
        }
    };
    let mut links: Vec<Link> = Vec::new();
    for event in known.events.iter().filter(matters) {
        let link = Link::new(Kind::Event, &event.kind, event.message.clone()).at(event.at_ms);
        match links.last_mut().filter(|last| last.reason == link.reason) {
            Some(last) => *last = Link { times: last.times + 1, ..link },
            None => links.push(link),
        }
    }
    links.split_off(links.len().saturating_sub(MOST_EVENTS))
}

/// Whether the commit or the phase of the rollout says the same.
fn is_told(known: &Known, event: &pb::Event) -> bool {
    match &*event.kind {
        "GroupCommitted" => event.at_ms == known.group.committed_at_ms,
        kind if kind.starts_with("Rollout") => {
            [known.rollout.began_ms, known.rollout.since_ms].contains(&event.at_ms)
        }
        _ => false,
    }
}

fn member(it: &pb::Slot) -> Link {
    let because = if it.message.is_empty() { String::new() } else { format!(": {}", it.message) };
    let who = match (&*it.instance, it.incoming) {
        ("", _) => format!("slot {} has no instance", it.slot),
        (id, true) => format!("{id} is the incoming replacement for slot {}", it.slot),
        (id, false) => format!("{id} is in slot {}", it.slot),
    };
    let what = format!("{who} (generation {}, template {}){because}", it.generation, it.template_revision);
    Link::new(Kind::Slot, &it.state, what).since(it.since_ms)
}

/// What holds now: everything is as declared, or what is waited for.
fn now(known: &Known, members: &[&pb::Slot], asked: bool) -> Vec<Link> {
    let group = &known.group;
    let is_due = |it: &&pb::Slot| it.state == "Ready" && it.template_revision == group.target_revision;
    let is_at_rest = if asked { members.iter().all(is_due) } else { group.converged };
    // An unhealthy member and a wait say more than the conditions that follow from them.
    let is_told = |it: &pb::Condition| {
        group.waits.iter().any(|wait| wait.reason == it.reason)
            || it.r#type == "Healthy" && members.iter().any(|it| it.state != "Ready")
    };
    let troubles = group.conditions.iter().filter(|it| it.is_trouble() && !asked && !is_told(it));
    let mut links: Vec<Link> = troubles.map(condition).collect();
    // A preserved instance has no slot, so its group can converge while the instance waits for an operator.
    let has_left_slot = |instance: &str| {
        let is_in_slot = |event: &pb::Event| members.iter().any(|it| it.slot == event.slot);
        known.events.iter().any(|it| it.instance == instance && is_in_slot(it))
    };
    let is_about_preserved =
        |wait: &pb::Wait| group.preserved.contains(&wait.subject) && (!asked || has_left_slot(&wait.subject));
    if is_at_rest && !group.waits.iter().any(is_about_preserved) {
        links.push(as_declared(known, members, asked));
        return links;
    }
    // What stops the whole group stops this member.
    let about = |wait: &&pb::Wait| {
        let is_own = |it: &&pb::Slot| wait.subject == it.slot || wait.subject == it.instance;
        stops_the_group(wait)
            || is_about_preserved(wait)
            || !wait.subject.is_empty() && members.iter().any(is_own)
    };
    let all = waits_in_order(group);
    let own: Vec<&pb::Wait> = all.iter().copied().filter(|wait| asked && about(wait)).collect();
    let waits = if own.is_empty() { all } else { own };
    let since = |wait: &pb::Wait| {
        let same = group.conditions.iter().filter(|it| it.reason == wait.reason);
        same.filter_map(|it| it.since_ms).min()
    };
    // One of each kind says enough.
    let mut kinds: Vec<(&pb::Wait, usize)> = Vec::new();
    for wait in &waits {
        match kinds.iter_mut().find(|(it, _)| it.reason == wait.reason) {
            Some((_, times)) => *times += 1,
            None => kinds.push((wait, 1)),
        }
    }
    let shown = kinds.iter().take(MOST_WAITS);
    links.extend(shown.map(|(wait, times)| Link {
        times: *times,
        in_boot_step: is_in_boot_step(wait, group),
        ..Link::of_wait(wait).since(since(wait))
    }));
    let more = kinds.len().saturating_sub(MOST_WAITS) + group.more_waits as usize;
    if more > 0 {
        let what = format!("{more} more not shown; see `infrakit describe {}`", group.id);
        links.push(Link::new(Kind::Wait, "More", what).since(None));
    }
    if waits.is_empty() {
        links.extend(group.conditions.iter().filter(|it| it.r#type == "Converged").map(condition));
    }
    links
}

/// Whether a wait is about the health of a machine that is in a boot step, or has failed one.
fn is_in_boot_step(wait: &pb::Wait, group: &pb::Group) -> bool {
    const HEALTH_WAITS: [&str; 4] =
        ["NotHealthyYet", "BootDeadlineExceeded", "Unhealthy", "UnhealthyNotReplaced"];
    HEALTH_WAITS.contains(&wait.reason.as_str())
        && group.slots.iter().any(|slot| slot.slot == wait.subject && slot.boot_step.is_some())
}

fn condition(it: &pb::Condition) -> Link {
    Link {
        next: it.next.clone(),
        ..Link::new(Kind::Condition, &it.reason, it.message.clone()).since(it.since_ms)
    }
}

/// Since the last thing that happened.
fn as_declared(known: &Known, members: &[&pb::Slot], asked: bool) -> Link {
    let group = &known.group;
    let concerns = |it: &&pb::Event| !asked || members.iter().any(|member| member.slot == it.slot);
    let last = known.events.iter().filter(concerns).map(|it| it.at_ms).max();
    let since = match asked {
        true => members.iter().filter_map(|it| it.since_ms).chain(last).max(),
        false => [group.committed_at_ms, known.rollout.since_ms].into_iter().chain(last).max(),
    };
    let what = if asked { "this member matches the spec" } else { "the group matches its spec" };
    Link::new(Kind::AsDeclared, "AsDeclared", what).since(since)
}

#[cfg(test)]
mod tests;
