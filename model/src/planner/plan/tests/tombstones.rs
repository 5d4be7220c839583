//! Groups that are declared again after they were destroyed or freed.

use super::*;

/// A group of two on a class C plugin, ended by `verb`, and declared again.
fn declared_again_after(verb: Verb) -> Story {
    let mut story = Story::of(2).settles();
    story.guarantees = Guarantees { class: PluginClass::C, lists_within: None, ..Default::default() };
    story.apply(Change::Object { key: ObjectKey::group(&web()), verb });
    for _ in 0..10 {
        if story.state.group(&web()).is_some() {
            story.step();
        }
    }
    assert!(story.state.group(&web()).is_none());
    story.provider.clear();
    story.commit(spec("v1", Allocation::Size(2)));
    story.look();
    story
}

#[test]
fn a_destroyed_group_starts_again_immediately() {
    assert_eq!(declared_again_after(Verb::Destroy).told(), ["create slot 0", "create slot 1"]);
}

#[test]
fn a_freed_group_waits_for_instances_that_are_not_listed_yet() {
    assert!(declared_again_after(Verb::Release).told().is_empty());
}
