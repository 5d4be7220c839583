//! What the id of an instance stands for: members, instances without a slot, and what events say of it.

use api::proto as pb;

use super::chain::{Kind, Link};

/// What is known of an id.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Found<'a> {
    Member {
        group: &'a pb::Group,
        slot: &'a str,
    },
    /// It carries the tag of the group, and holds no slot.
    Stray {
        group: &'a pb::Group,
        /// This cluster made it.
        own: bool,
    },
    /// It has left its slot, and the group keeps it.
    Preserved(&'a pb::Group),
    /// The events that are about it, oldest first.
    Past(Vec<&'a pb::Event>),
}

/// Two plugins may number their instances alike, so one id may be several instances.
pub(super) fn find<'a>(id: &str, groups: &'a [pb::Group], events: &'a [pb::Event]) -> Vec<Found<'a>> {
    let mut found = Vec::new();
    // Empty slots, and events about no instance, have the empty ID.
    if id.is_empty() {
        return found;
    }
    for group in groups {
        let holds = group.slots.iter().filter(|it| it.instance == id);
        found.extend(holds.map(|it| Found::Member { group, slot: &it.slot }));
        found.extend(group.preserved.iter().any(|it| it == id).then_some(Found::Preserved(group)));
        if group.strays.iter().chain(&group.own_strays).any(|it| it == id) {
            found.push(Found::Stray { group, own: group.own_strays.iter().any(|it| it == id) });
        }
    }
    let past: Vec<&pb::Event> = events.iter().filter(|it| it.instance == id).collect();
    let is_held = found.iter().any(|it| matches!(it, Found::Member { .. }));
    if !past.is_empty() && !is_held {
        found.insert(0, Found::Past(past));
    }
    found
}

pub(super) fn summary(id: &str, found: &[Found<'_>]) -> String {
    let groups: Vec<String> = found
        .iter()
        .filter_map(|it| match it {
            Found::Member { group, slot } => {
                Some(format!("a member of `{}` in slot {slot} (plugin {})", group.id, group.instance_plugin))
            }
            Found::Stray { group, .. } => Some(format!("a stray instance of group `{}`", group.id)),
            Found::Preserved(group) => Some(format!("a preserved instance of group `{}`", group.id)),
            Found::Past(_) => None,
        })
        .collect();
    match groups.is_empty() {
        true => format!("{id}: not currently a member of any group"),
        false => format!("{id}: {}", groups.join("; and ")),
    }
}

/// The most events that are shown of one instance.
const MOST: usize = 10;

impl Found<'_> {
    pub(super) fn links(&self, id: &str) -> Vec<Link> {
        match self {
            Found::Member { group, slot } => {
                let what = format!("the instance is in slot {slot} of group `{}`", group.id);
                let next = format!("infrakit why {}/{slot}", group.id);
                vec![Link { next, ..Link::new(Kind::Slot, "Member", what).since(None) }]
            }
            Found::Stray { group, own } => {
                let (made, next) = match own {
                    true => (
                        "this cluster created it",
                        format!("infrakit group destroy-strays {} {id}", group.id),
                    ),
                    false => {
                        ("this cluster did not create it", format!("infrakit group adopt {} {id}", group.id))
                    }
                };
                let what = format!(
                    "the instance has the tag of group `{}` but is not a member and is not managed; \
                         {made}",
                    group.id
                );
                let link = Link::new(Kind::Slot, "Stray", what).since(None);
                vec![Link { acts: "Operator".to_owned(), next, ..link }]
            }
            Found::Preserved(group) => {
                let waits = group.waits.iter().filter(|it| it.subject == id);
                waits.map(|it| Link::of_wait(it).since(None)).collect()
            }
            Found::Past(events) => events[events.len().saturating_sub(MOST)..]
                .iter()
                .map(|it| {
                    let what = format!("{} (group `{}`)", it.message, it.group);
                    Link::new(Kind::Event, &it.kind, what).at(it.at_ms)
                })
                .collect(),
        }
    }

    pub(super) fn to_message(&self) -> pb::Match {
        let of = |kind: &str, group: &str| pb::Match {
            r#type: kind.to_owned(),
            group: group.to_owned(),
            ..Default::default()
        };
        match self {
            Found::Member { group, slot } => pb::Match {
                slot: (*slot).to_owned(),
                plugin: group.instance_plugin.clone(),
                ..of("Member", &group.id)
            },
            Found::Stray { group, own } => pb::Match { own: *own, ..of("Stray", &group.id) },
            Found::Preserved(group) => of("Preserved", &group.id),
            Found::Past(events) => {
                let (group, kind) = events.last().map(|it| (&*it.group, &*it.kind)).unwrap_or_default();
                pb::Match { last_event: kind.to_owned(), ..of("Past", group) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, instance: &str, stray: &str) -> pb::Group {
        pb::Group {
            id: name.into(),
            slots: vec![pb::Slot { slot: "3".into(), instance: instance.into(), ..Default::default() }],
            strays: vec![stray.into()],
            instance_plugin: format!("{name}-plugin"),
            ..Default::default()
        }
    }

    fn event(kind: &str, instance: &str) -> pb::Event {
        pb::Event { kind: kind.into(), instance: instance.into(), group: "web".into(), ..Default::default() }
    }

    #[test]
    fn an_id_of_two_plugins_is_two_members() {
        let groups = [group("web", "1", "9"), group("db", "1", "9")];
        let events = [event("InstanceReady", "1")];
        let found = find("1", &groups, &events);
        assert_eq!(found.len(), 2);
        let summary = summary("1", &found);
        assert!(summary.contains("`web` in slot 3 (plugin web-plugin)"), "{summary}");
        assert!(summary.contains("`db` in slot 3 (plugin db-plugin)"), "{summary}");
    }

    #[test]
    fn a_preserved_instance_is_explained_by_its_wait() {
        let wait = |subject: &str| pb::Wait {
            subject: subject.into(),
            message: subject.into(),
            ..Default::default()
        };
        let groups = [pb::Group {
            preserved: vec!["7".into()],
            waits: vec![wait("1"), wait("7")],
            ..group("web", "1", "9")
        }];
        let found = find("7", &groups, &[]);
        assert_eq!(summary("7", &found), "7: a preserved instance of group `web`");
        assert_eq!(Vec::from_iter(found[0].links("7").into_iter().map(|it| it.message)), ["7"]);
    }

    #[test]
    fn what_is_no_member_is_told_by_events_and_tags() {
        let groups = [group("web", "1", "9")];
        let events = [event("InstanceProvisioned", "7"), event("InstanceDestroyed", "7")];
        let past = find("7", &groups, &events);
        let reasons: Vec<String> = past[0].links("7").into_iter().map(|it| it.reason).collect();
        assert_eq!(reasons, ["InstanceProvisioned", "InstanceDestroyed"]);
        assert!(matches!(find("9", &groups, &events)[..], [Found::Stray { own: false, .. }]));
        assert_eq!(find("8", &groups, &events), []);
        assert_eq!(find("", &[], &[event("GroupCommitted", "")]), []);
    }
}
