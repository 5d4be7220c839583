//! Takes the backups that the leader orders, and checks their storage regularly.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use api::proto as pb;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::backup_request::{Request, parse_result};

/// The time before the first check, and after one that has failed.
const CHECK_DELAY: Duration = Duration::from_secs(20);

/// Returns why the request has failed, or nothing.
pub(super) async fn start_unit(request: Request) -> String {
    let mut command = Command::new("sh");
    match command.args(["-c", &request.script()]).stdin(Stdio::null()).output().await {
        Ok(output) => parse_result(&String::from_utf8_lossy(&output.stdout)).err().unwrap_or_default(),
        Err(error) => format!("cannot start a shell: {error}"),
    }
}

/// This runs beside the worker, because a backup must not wait for an installation, nor delay a live change.
pub(super) async fn serve(
    status: &watch::Sender<pb::AgentReport>,
    mut assignments: watch::Receiver<pb::AgentAssignment>,
    perform: impl AsyncFn(Request) -> String,
) -> Infallible {
    let mut report = pb::BackupReport::default();
    let mut next_check = None;
    loop {
        let order = assignments.borrow_and_update().backup;
        let interval = Duration::from_millis(assignments.borrow().backup_check_interval_ms);
        if interval.is_zero() {
            next_check = None;
            report.check_failure.clear();
        } else {
            let latest = Instant::now() + next_check.map_or(CHECK_DELAY, |_| interval.max(CHECK_DELAY));
            next_check = Some(next_check.unwrap_or(latest).min(latest));
        }
        status.send_if_modified(|it| it.backup.replace(report.clone()).as_ref() != Some(&report));
        if order != 0 && order != report.order {
            report.failure = perform(Request::Take).await;
            report.order = order;
            continue;
        }
        tokio::select! {
            Ok(()) = assignments.changed() => {}
            () = sleep_until(next_check.unwrap_or_else(Instant::now)), if next_check.is_some() => {
                report.check_failure = perform(Request::Check).await;
                let pause = if report.check_failure.is_empty() { interval } else { CHECK_DELAY };
                next_check = Some(Instant::now() + pause);
            }
            else => std::future::pending::<()>().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_order_is_carried_out_once_and_checks_follow_their_interval() {
        let status = watch::Sender::<pb::AgentReport>::default();
        let (assignments, received) = watch::channel(pb::AgentAssignment::default());
        let performed = RefCell::new(Vec::new());
        let perform = async |request| {
            performed.borrow_mut().push(if request == Request::Take { "take" } else { "check" });
            if request == Request::Take { "no space".to_owned() } else { String::new() }
        };
        let during = async |seconds, backup, backup_check_interval_ms| {
            let assignment = pb::AgentAssignment { backup, backup_check_interval_ms, ..Default::default() };
            assignments.send_replace(assignment);
            sleep(Duration::from_secs(seconds)).await;
            performed.take()
        };
        let leader = async {
            assert!(during(1000, 0, 0).await.is_empty());
            assert_eq!(during(1, 7, 0).await, ["take"]);
            let report = status.borrow().backup.clone().unwrap();
            assert_eq!((report.order, report.failure.as_str()), (7, "no space"));
            assert_eq!(during(330, 7, 300_000).await, ["check", "check"]);
            assert_eq!(during(31, 0, 30_000).await, ["check"]);
            assert!(during(1000, 0, 0).await.is_empty());
        };
        tokio::select! {
            never = serve(&status, received, perform) => match never {},
            () = leader => {}
        }
    }
}
