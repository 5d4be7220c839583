//! The SSH configurations of a cluster's control-plane machines, with which an admin gets in while no manager answers.

use std::path::PathBuf;

use blueprint::{CONTROL_PLANE, group_name};
use model::Description;
use model::objects::cluster::check_name;
use tokio::process::Command;

use super::home;
use super::ssh::{ALIAS, Logins, USER_CONFIG};
use crate::failure::Failure;
use crate::managers::contexts::write_privately;

fn path(cluster: &str, slot: &str) -> Result<PathBuf, Failure> {
    Ok(home::directory(cluster)?.join(format!("ssh_{CONTROL_PLANE}_{slot}")))
}

/// `slots` has the ready machines first. Those win over a successor in the same slot.
pub(crate) fn save(logins: &Logins<'_>, slots: &[(String, Description)]) -> Result<(), Failure> {
    for (slot, machine) in slots.iter().rev() {
        // A new machine may have no address yet.
        let Ok(config) = logins.config(ALIAS, machine, None) else { continue };
        let path = path(logins.name, slot)?;
        let text = config + USER_CONFIG;
        if home::read(&path)? != text {
            write_privately(&path, text)?;
        }
    }
    Ok(())
}

/// The command that logs in to `member`, if that is `CLUSTER-control-plane/SLOT` and this machine has its configuration.
pub(crate) fn ssh(member: &str) -> Option<Command> {
    let (group, slot) = member.split_once('/')?;
    let cluster = group.strip_suffix(&group_name("", CONTROL_PLANE)).filter(|it| check_name(it).is_ok())?;
    let config = path(cluster, slot).ok().filter(|it| it.is_file())?;
    let mut ssh = Command::new("ssh");
    ssh.arg("-F").arg(config).args(["--", ALIAS]).kill_on_drop(true);
    Some(ssh)
}
