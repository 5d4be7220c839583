//! Gives a cluster's notifications what the dashboard shows as "Needs action".

use std::time::Duration;

use api::last_backup::cluster_in;

use super::board::BoardBuilder;
use super::row::{ATTENTION, HEALTHY};
use super::shared::Board;
use crate::controllers::status::{Problem, Problems};
use crate::service::Service;

const INTERVAL: Duration = Duration::from_secs(2);

impl Service {
    /// Runs on the leader, until the future is dropped.
    pub(crate) async fn publish_problems(self) {
        // An ingress reports its own problem, so its groups must not send a second notification.
        let mut builder = BoardBuilder::without_routes();
        loop {
            let is_wanted = cluster_in(&self.replica.published().state)
                .is_some_and(|(_, it)| !it.notifications.is_empty());
            self.assessments.put_problems(is_wanted.then(|| problems_on(&builder.build(&self))));
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

fn problems_on(board: &Board) -> Problems {
    // The cluster's own row repeats those of its groups.
    let rows = board.rows.iter().filter(|it| it.health != HEALTHY && it.kind != "cluster").map(|it| {
        let problem = Problem { message: it.message.clone(), next: it.next.clone() };
        (format!("{}/{}", it.kind, it.name), (it.health == ATTENTION).then_some(problem))
    });
    let managers = board.overview.managers.iter().filter(|it| it.status != "Reachable").map(|it| {
        let message = format!("the manager at {} is not reachable", it.address);
        (format!("manager/{}", it.name), Some(Problem { message, next: "infrakit doctor".to_owned() }))
    });
    rows.chain(managers).collect()
}
