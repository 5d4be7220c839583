use super::*;
use crate::chance::seeded;
use crate::ids::{Generation, InstanceId, InstanceRef, Revision, Slot};
use crate::lineage::Lineages;
use crate::plugin::Guarantees;
use crate::state::{Incarnation, Member, Occupied, Roster, Verdict};
use crate::tags::Tags;
use crate::{ClusterId, tags};

fn view_of_web(listing: &Listing, cluster: &ClusterId, lineages: &Lineages) -> View {
    View::of(
        listing,
        Scope { cluster, lineages, group: &"web".into(), plugin: &"p".into(), roster: &Roster::default() },
    )
}

#[test]
fn a_listing_tells_how_many_are_fewer_than_shortly_before_and_since_when_no_look_failed() {
    let one = |n: usize| {
        let description = Description {
            id: InstanceId::new(format!("i{n}")),
            logical_id: None,
            tags: Tags::new(),
            properties: None,
            state: None,
        };
        Arc::new(description)
    };
    let mut listings_seen = ListingHistory::default();
    let show = |listings_seen: &mut ListingHistory, n: usize, second: u64| {
        let listing = listings_seen.showed(
            Description::listed((0..n).map(one)),
            Guarantees::default(),
            Timestamp(second * 1000),
            LogIndex(0),
        );
        (listing.shrunk_by, listing.unbroken_since.0 / 1000)
    };
    assert_eq!(show(&mut listings_seen, 5, 1), (0, 1));
    assert_eq!(show(&mut listings_seen, 2, 2), (3, 1));
    assert_eq!(show(&mut listings_seen, 2, 7), (3, 1), "as long as the doubt lasts");
    listings_seen.failed();
    assert_eq!(show(&mut listings_seen, 2, 12), (0, 12), "then that is how many there are");
}

#[test]
fn the_tags_of_a_hundred_thousand_other_groups_are_not_seen_and_go_with_their_instances() {
    let of = |group: String| {
        let tags = Tags::from([(tags::GROUP.to_owned(), group.clone())]);
        Arc::new(Description {
            id: InstanceId::new(group),
            logical_id: None,
            tags,
            properties: None,
            state: None,
        })
    };
    let mut history = ListingHistory::default();
    for others in [100_000, 0] {
        let items = Description::listed((0..others).map(|n| format!("g{n}")).chain(["web".into()]).map(of));
        let listing = history.showed(items, Guarantees::default(), Timestamp(1), LogIndex(0));
        assert_eq!(listing.by_group.len(), others + 1);
        assert_eq!(view_of_web(&listing, &ClusterId::new("ours"), &Lineages::from(1)).seen.len(), 1);
    }
}

#[test]
fn a_missing_or_different_group_tag_is_no_match() {
    let cluster = ClusterId::new("0123456789abcdef0123456789abcdef");
    let item = |id: &str, tags: &[(&str, &str)]| {
        Arc::new(Description {
            id: id.into(),
            logical_id: None,
            tags: tags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            properties: None,
            state: None,
        })
    };
    let token = tags::token(&cluster, &Lineages::from(1), IntentId { index: LogIndex(7), offset: 2 });
    let items = vec![
        item("bare", &[]),
        item("foreign", &[("tier", "web")]),
        item("other", &[(tags::GROUP, "web2")]),
        item("seed", &[(tags::GROUP, "web"), (tags::CONFIG_HASH, "bootstrap")]),
        item("mine", &[(tags::GROUP, "web"), (tags::OWNER, cluster.as_str()), (tags::INTENT, &token)]),
        item("theirs", &[(tags::GROUP, "web"), (tags::OWNER, "ffff"), (tags::INTENT, &token)]),
    ];
    let listing = ListingHistory::default().showed(
        Description::listed(items),
        Guarantees::default(),
        Timestamp(1),
        LogIndex(0),
    );
    let view = view_of_web(&listing, &cluster, &Lineages::from(1));
    let ids: Vec<_> = view.seen.keys().map(InstanceId::as_str).collect();
    assert_eq!(ids, ["mine", "seed", "theirs"]);
    assert!(view.seen[&InstanceId::new("mine")].ours);
    assert!(view.seen[&InstanceId::new("seed")].bootstrap);
    assert!(!view.seen[&InstanceId::new("theirs")].ours);
    let by_intent: Vec<_> = view.by_intent.values().map(InstanceId::as_str).collect();
    assert_eq!(by_intent, ["mine"], "only our own tokens count");
}

#[test]
fn a_token_that_stands_twice_or_was_never_given_out_is_told_apart() {
    let cluster = ClusterId::new("0123456789abcdef0123456789abcdef");
    let intent = IntentId { index: LogIndex(7), offset: 2 };
    let item = |id: &str, token: Option<String>| {
        let mut tags = Tags::from([
            (tags::GROUP.to_owned(), "web".to_owned()),
            (tags::OWNER.to_owned(), cluster.to_string()),
        ]);
        tags.extend(token.map(|token| (tags::INTENT.to_owned(), token)));
        Arc::new(Description { id: id.into(), logical_id: None, tags, properties: None, state: None })
    };
    let of = |lineage: u32| Some(tags::token(&cluster, &Lineages::from(lineage), intent));
    let items = vec![
        item("first", of(2)),
        item("second", of(2)),
        item("before", of(1)),
        item("later", of(3)),
        item("garbled", Some("x".into())),
        item("bare", None),
    ];
    let listing = ListingHistory::default().showed(
        Description::listed(items),
        Guarantees::default(),
        Timestamp(1),
        LogIndex(0),
    );
    let view = view_of_web(&listing, &cluster, &Lineages::from(2));
    assert_eq!(view.duplicates.len(), 1);
    let pair = [view.duplicates.first().expect("there is one").1.as_str(), view.by_intent[&intent].as_str()];
    assert!(pair == ["first", "second"], "{pair:?}");
    let unknown_tokens: Vec<_> = view.unknown_tokens.keys().map(InstanceId::as_str).collect();
    assert_eq!(unknown_tokens, ["bare", "garbled", "later"], "an earlier lineage is this cluster's own");
    assert_eq!(view.seen[&InstanceId::new("before")].intent, None);
    assert!(view.seen[&InstanceId::new("before")].lost && !view.seen[&InstanceId::new("later")].lost);
    // An intent that was open when its lineage ended is known by the name that it had.
    let lineages = Lineages::from(1).followed_by(2, LogIndex(7));
    let view = view_of_web(&listing, &cluster, &lineages);
    assert_eq!(view.by_intent[&intent].as_str(), "before");
    assert!(
        view.duplicates.is_empty() && view.unknown_tokens.len() == 5,
        "nor was lineage 2 there before it began: {view:?}"
    );
}

#[test]
fn what_this_cluster_made_has_the_name_that_it_was_made_for() {
    let cluster = ClusterId::new("0123456789abcdef0123456789abcdef");
    let item = |id: &str, owner: &str, tagged: Option<&str>, listed: Option<&str>| {
        let mut tags = Tags::from([
            (tags::GROUP.to_owned(), "web".to_owned()),
            (tags::OWNER.to_owned(), owner.to_owned()),
        ]);
        tags.extend(tagged.map(|name| (tags::LOGICAL_ID.to_owned(), name.to_owned())));
        let logical_id = listed.map(Into::into);
        Arc::new(Description { id: id.into(), logical_id, tags, properties: None, state: None })
    };
    let ours = cluster.as_str();
    let items = vec![
        item("alike", ours, Some("a"), Some("a")),
        item("other", ours, Some("b"), Some("a")),
        item("cattle", ours, None, Some("c")),
        item("theirs", "", Some("d"), Some("e")),
    ];
    let listing = ListingHistory::default().showed(
        Description::listed(items),
        Guarantees::default(),
        Timestamp(1),
        LogIndex(0),
    );
    let view = view_of_web(&listing, &cluster, &Lineages::from(1));
    let names: Vec<_> = view.seen.values().filter_map(|it| Some(it.logical_id()?.to_string())).collect();
    assert_eq!(names, ["a", "c", "b", "e"], "alike, cattle, other, theirs");
    assert_eq!(view.misnamed.len(), 1);
    assert_eq!(view.misnamed[&InstanceId::new("other")].as_str(), "a");
}

/// An instance with any tags and state.
fn any_item(id: InstanceId, cluster: &ClusterId, chance: &mut impl FnMut(u64) -> u64) -> Arc<Item> {
    let intent = IntentId { index: LogIndex(chance(9)), offset: 0 };
    let tags = [
        (tags::GROUP, ["web", "web", "db"][chance(3) as usize].to_owned()),
        (tags::OWNER, cluster.to_string()),
        (tags::INTENT, tags::token(cluster, &Lineages::from(1 + chance(3) as u32), intent)),
        (tags::LOGICAL_ID, chance(2).to_string()),
    ];
    let tags: Tags =
        tags.into_iter().filter(|_| chance(3) > 0).map(|(key, it)| (key.to_owned(), it)).collect();
    let status = [RunStatus::Running, RunStatus::Stopped, RunStatus::Unknown][chance(3) as usize];
    let state =
        Some(InstanceState { status, ended: false, exit_code: None, since: None, message: String::new() });
    Description { id, logical_id: Some("0".into()), tags, properties: None, state }.pack()
}

#[test]
fn a_view_that_follows_the_changes_is_the_view_of_the_whole_listing() {
    let (cluster, lineages) = (&ClusterId::new("0123456789abcdef0123456789abcdef"), &Lineages::from(2));
    let (group, plugin) = (&"web".into(), &"p".into());
    let said = |view: &View| format!("{:?}", View { compared: None, ..view.clone() });
    for seed in 0..60 {
        let (mut chance, size) = (seeded(seed), [4, 40, 600][seed as usize % 3]);
        let (mut items, mut roster, mut history) =
            (Items::new(), Roster::default(), ListingHistory::default());
        let mut view = Arc::new(View::default());
        for turn in 0..40 {
            for _ in 0..chance(if turn % 8 == 0 { 2 * size } else { 6 }) {
                let number = chance(size) as u32;
                let (id, slot) = (InstanceId::new(format!("i{number}")), Slot::Ordinal(number));
                match chance(7) {
                    0 => drop(items.remove(&id)),
                    1 | 2 => drop(items.insert(id.clone(), any_item(id, cluster, &mut chance))),
                    3 => roster.update(&slot, |it| it.current = None),
                    4 => view.follow(plugin, &roster),
                    of => roster.update(&slot, |it| *it = held_by(id, if of == 5 { "p" } else { "q" })),
                }
            }
            let at = (Timestamp(turn * 60_000), LogIndex(turn));
            let show = |history: &mut ListingHistory| {
                history.failed();
                history.showed(items.clone(), Guarantees::default(), at.0, at.1)
            };
            let (listing, scope) =
                (show(&mut history), Scope { cluster, lineages, group, plugin, roster: &roster });
            let is_member = |id: &InstanceId| roster.slot_of(&InstanceRef::new(plugin, id)).is_some();
            // A group may miss a listing.
            if chance(4) > 0 {
                view = Arc::new(view.next(&listing, scope));
                assert_eq!(
                    said(&view),
                    said(&View::of(&show(&mut ListingHistory::default()), scope)),
                    "seed {seed}"
                );
                let its =
                    items.values().filter(|it| it.tags.get(tags::GROUP) == Some("web") || is_member(&it.id));
                assert!(its.eq(view.seen.values().map(|it| &it.description)), "seed {seed}");
            }
            let compared = view.compared_with(plugin, &roster);
            assert!(view.seen.keys().filter(|it| !is_member(it)).eq(&compared.unrecorded), "seed {seed}");
            let absent =
                roster.instances().filter(|it| it.plugin == *plugin && !view.seen.contains_key(&it.id));
            assert!(absent.eq(&compared.absent), "seed {seed}");
        }
    }
}

fn held_by(id: InstanceId, plugin: &str) -> Member {
    let (instance, since, recorded) = (InstanceRef { id, plugin: plugin.into() }, Timestamp(0), LogIndex(0));
    let (generation, template, health) = (Generation(1), Revision(1), Verdict::Ready);
    let held = Occupied { instance, generation, template, since, recorded, health, terminating: None };
    Member { generation, current: Some(Incarnation::Occupied(held)), incoming: None }
}
