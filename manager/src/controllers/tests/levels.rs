//! A leader whose cluster still has a manager of an earlier release.

use model::command::{MIN_CONTROLLER_LEVEL, Manager, Program};
use model::{Actor, Command, RequestId};

use super::*;
use crate::alone::named;

/// The only manager, as it announces itself with a program of this feature level.
fn manager_at(level: u32) -> Manager {
    Manager { program: Program { version: "earlier".into(), level }, ..named("one") }
}

#[tokio::test(start_paused = true)]
async fn the_controllers_wait_below_level_3_and_start_when_the_level_rises() {
    for level in 1..MIN_CONTROLLER_LEVEL {
        let world = Tabletop::new();
        let manager = Alone::founded_by(manager_at(level)).await.reconciling(world.clone());
        manager.commit(group("web", 2, "v1")).await;
        let written = manager.replica.published().index;
        pass(120).await;
        assert_eq!(world.see(|table| table.calls.len()), 0, "no plugin is called at level {level}");
        assert_eq!(manager.replica.published().index, written, "nothing is written at level {level}");
        let reason = manager.assessments.pause_reason(&manager.state());
        assert!(reason.is_some_and(|it| it.contains("upgrade the other managers")), "{reason:?}");

        manager.propose(Change::Join { manager: manager_at(MIN_CONTROLLER_LEVEL), token: None }).await;
        manager.until_ready("web").await;
        assert_eq!(deeds(&world), 2);
        assert_eq!(manager.assessments.pause_reason(&manager.state()), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_above_the_feature_level_is_never_written() {
    let manager = Alone::founded_by(manager_at(2)).await;
    manager.commit(group("web", 2, "v1")).await;
    let written = manager.replica.published().index;
    let change = Change::Resize { group: "web".into(), size: 3, if_revision: None };
    let command =
        Command { id: RequestId(raft::unique()), by: Actor("test".into()), at: manager.clock.now(), change };
    let refused = manager.replica.propose(&command, None).await;
    assert!(matches!(refused, Err(raft::Error::LevelTooLow { level: 2, needed: 3 })), "{refused:?}");
    assert_eq!(manager.replica.published().index, written);
}
