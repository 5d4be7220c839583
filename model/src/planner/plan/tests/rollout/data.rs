//! Members with disks or names are replaced without losing data or availability.

use super::*;

fn with_exclusive_disks(updating: Updating) -> Story {
    let mut story = Story::new(updated("v1", 3, updating)).settles();
    for (_, tags, _) in &mut story.provider {
        tags.insert(tags::EXCLUSIVE.into(), "true".into());
    }
    story.commit(updated("v2", 3, updating));
    story.step();
    story.look();
    story
}

#[test]
fn a_member_with_an_exclusive_attachment_is_destroyed_before_its_successor_is_created() {
    let mut story = with_exclusive_disks(Updating::default());
    assert_eq!(story.told(), ["destroy i001: rolling_update"]);
    story.step();
    story.look();
    assert_eq!(story.told(), ["create slot 0"]);
}

#[test]
fn it_is_not_replaced_when_the_spec_forbids_downtime() {
    let story = with_exclusive_disks(Updating { max_unavailable: members(0), ..Updating::default() });
    let plan = story.plan();
    assert!(plan.actions.is_empty() && plan.waits.contains(&Wait::ExclusiveAttachment), "{plan:?}");
}

#[test]
fn renamed_members_go_as_their_replacements_become_ready() {
    let mut story =
        Story::new(spec("v1", ids(&["a", "b", "c"]))).settles().wants("v1", ids(&["x", "y", "z"]));
    let is_new = |id: &InstanceId| id.as_str() > "i003";
    story.step();
    story.provider.iter_mut().filter(|it| is_new(&it.0)).for_each(|it| it.2 = Health::Unhealthy);
    story.steps(10);
    assert_eq!(story.provider.iter().filter(|it| !is_new(&it.0)).count(), 2, "MaxUnavailable is 1");
    story.provider.iter_mut().for_each(|it| it.2 = Health::Healthy);
    let story = story.settles();
    story.is_as_declared();
    assert_eq!(story.provider.len(), 3);
}
