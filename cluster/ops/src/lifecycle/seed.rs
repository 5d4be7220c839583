//! The temporary manager, which creates the resources and the first machine with ordinary intents.
//!
//! It gets all groups. The flavors admit only one machine until that has booted, and the seed cannot boot before the hand-over.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::{Client, proto as pb};
use diagnosis::reads;
use manager::{Adopt, Start};
use tokio::time::sleep;

use super::refusals::Refusals;
use crate::access::credentials::store_access_key;
use crate::access::home::{self, Record, StoredPhase};
use crate::bootstrap::follow::answered;
use crate::console::Steps;
use crate::exit;
use crate::failure::Failure;
use crate::login::saved::free_ports;
use crate::managers::connect::addresses;
use crate::managers::requests::request_id;
use crate::managers::temporary;
use crate::plugins::local::serve_built_in;
use crate::provider::account::Account;
use crate::spec::declared::Declared;
use crate::spec::file::ClusterFile;

pub(crate) const MANAGER_NAME: &str = "temporary";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn data_directory(name: &str) -> Result<PathBuf, Failure> {
    Ok(home::directory(name)?.join("manager"))
}

/// Returns the seed's ID when the manager has stopped.
pub(crate) async fn create(
    file: &ClusterFile,
    declared: &Declared,
    account: &Account,
    record: &mut Record,
    until: Instant,
    steps: &mut Steps,
) -> Result<String, Failure> {
    let mut flavors = Vec::new();
    for name in ["vanilla", "combo", if file.cluster.is_kubernetes() { "kubernetes" } else { "swarm" }] {
        let options =
            BTreeMap::from_iter((name == "swarm").then(|| ("initialize".to_owned(), "true".to_owned())));
        flavors.push(serve_built_in(name, &account.plugins_dir, options).await?);
    }
    // The manager's socket is in its data directory, and the path of a socket must be short.
    let data = data_directory(&file.name)?;
    let link = account.plugins_dir.with_file_name("data");
    home::create_directory(&data)?;
    if !link.is_symlink() {
        std::os::unix::fs::symlink(&data, &link).map_err(home::cannot_use(&link))?;
    }
    let address = format!("127.0.0.1:{}", free_ports()?[0]);
    let mut config = temporary::config(MANAGER_NAME, &address, &link, &account.plugins_dir);
    config.serves_tools = false;
    if record.phase == StoredPhase::Absent {
        config.start = Start::Bootstrap { adopt: Some(Adopt::Nobody) };
    }
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let manager = manager::start(config, async { drop(stopped.await) }).await?;
    let work = async {
        let _stop = stop;
        let client = Client::new(&addresses(&address)?, None)?;
        let status = answered(&client, String::new, until, steps).await?;
        record.id = status.cluster;
        record.properties = file.properties.clone();
        record.enter(&file.name, StoredPhase::Creating)?;
        file.credentials()?.store(&client).await?;
        store_access_key(&client, file.cluster.backups.as_ref()).await?;
        let control_plane = status.groups.iter().find(|it| it.id == file.control_plane());
        if control_plane.is_none_or(|it| it.state == "Paused") {
            declared.apply_in(&file.apply_set(), &client).await?;
        }
        // A restore has paused the group, which had the backup's spec until now.
        if control_plane.is_some_and(|it| it.state == "Paused") {
            let name = format!("group/{}", file.control_plane());
            let request = api::proto::SwitchRequest { request_id: request_id(), name, on: false };
            client.call(async |it| it.objects().set_paused(request.clone()).await).await?;
        }
        wait_for_seed(file, &client, until, steps).await
    };
    let (seed, ended) = tokio::join!(work, manager.finished());
    ended?;
    seed
}

async fn wait_for_seed(
    file: &ClusterFile,
    client: &Client,
    until: Instant,
    steps: &mut Steps,
) -> Result<String, Failure> {
    let mut has_resources = false;
    let mut refusals = Refusals::default();
    loop {
        let mut resources = reads::objects(client, "resource").await?;
        let group = reads::group(client, &file.control_plane()).await?;
        resources.retain(|it| it.name.strip_prefix("resource/") == Some(&file.name));
        let (step, why, is_routine) = match resources.iter().find(|it| it.state != "Converged") {
            Some(open) => {
                refusals.check_resources(open)?;
                ("creating the resources", open.summary.as_str(), false)
            }
            None => {
                if !std::mem::replace(&mut has_resources, true) && !resources.is_empty() {
                    steps.done("created the resources");
                }
                if let Some(seed) = group.slots.iter().find(|it| !it.instance.is_empty()) {
                    return Ok(seed.instance.clone());
                }
                refusals.check_group(file, &group).await?;
                let wait = wait_of_seed(&group);
                let why = wait.map_or("", |it| it.message.as_str());
                ("creating the first machine", why, wait.is_some_and(is_routine_validation))
            }
        };
        if Instant::now() > until {
            return Err(Failure::new(format!("timed out {step}")).cause(why).exit(exit::DEADLINE));
        }
        steps.explains(step, if is_routine { "" } else { why });
        sleep(POLL_INTERVAL).await;
    }
}

/// The wait that delays the first machine.
fn wait_of_seed(group: &pb::Group) -> Option<&pb::Wait> {
    let is_unprepared = |wait: &pb::Wait| wait.refusal == "NotPrepared";
    // The flavor admits no other member before the seed has booted. Its refusals matter only if it refuses every slot.
    let refuses_all = group.waits.iter().filter(|wait| is_unprepared(wait)).count() as u64 >= group.desired;
    // In a restore, the preserved machines still run the old control plane.
    let mut waits = group.waits.iter().filter(|wait| !group.preserved.contains(&wait.subject));
    waits.find(|wait| refuses_all || !is_unprepared(wait))
}

/// Every group begins with this wait, whose message would read like an error.
fn is_routine_validation(wait: &pb::Wait) -> bool {
    wait.reason == "PluginsHaveNotAccepted" && wait.refusal.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(reason: &str, subject: &str, refusal: &str) -> pb::Wait {
        pb::Wait {
            reason: reason.into(),
            subject: subject.into(),
            refusal: refusal.into(),
            message: "any words".into(),
            ..pb::Wait::default()
        }
    }

    #[test]
    fn members_that_only_wait_for_the_seed_are_not_reported() {
        let reported = |waits: &[pb::Wait]| {
            let preserved = vec!["i-old".to_owned()];
            let group = pb::Group { desired: 2, waits: waits.to_vec(), preserved, ..pb::Group::default() };
            wait_of_seed(&group).map(|wait| wait.subject.clone())
        };
        let unprepared = |slot: &str| wait("SlotBackoff", slot, "NotPrepared");
        assert_eq!(reported(&[unprepared("b"), wait("Preserved", "i-old", "")]), None);
        assert_eq!(reported(&[unprepared("b"), wait("SlotBackoff", "a", "Shortage")]).as_deref(), Some("a"));
        assert_eq!(reported(&[unprepared("a"), unprepared("b")]).as_deref(), Some("a"));
    }

    #[test]
    fn a_validation_is_routine_until_a_plugin_rejects_the_spec_or_is_unavailable() {
        assert!(is_routine_validation(&wait("PluginsHaveNotAccepted", "", "")));
        assert!(!is_routine_validation(&wait("PluginsHaveNotAccepted", "", "Rejected")));
        assert!(!is_routine_validation(&wait("PluginsHaveNotAccepted", "", "Unavailable")));
        assert!(!is_routine_validation(&wait("PluginUnreachable", "", "")));
    }
}
