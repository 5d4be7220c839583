//! `Adopted`: the cluster existed before InfraKit.

use crate::field::Field;

/// As for `Provider.Hosts`.
const MAX_MACHINES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adopted {
    /// The managers only watch the machines, and take backups.
    pub observes: bool,
    /// The machines at a cloud. The hosts of `ssh` are in `Provider.Hosts`.
    pub machines: Vec<AdoptedMachine>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedMachine {
    pub id: String,
    pub pool: String,
    /// The account that SSH logs in to.
    pub user: String,
    pub host_key: String,
}

impl Adopted {
    pub(super) fn read(adopted: Field<'_>) -> Option<Self> {
        if adopted.is_absent() {
            return None;
        }
        let adopted = adopted.with_only(&["Observe", "Machines"]);
        let mut machines = adopted.get("Machines").items();
        if machines.len() > MAX_MACHINES {
            let what = format!("the list has more than {MAX_MACHINES} machines");
            adopted.get("Machines").wrong(what, "adopt a smaller cluster, and let it grow");
            machines.clear();
        }
        Some(Self {
            observes: adopted.get("Observe").flag().unwrap_or(true),
            machines: machines.into_iter().map(AdoptedMachine::read).collect(),
        })
    }
}

impl AdoptedMachine {
    fn read(machine: Field<'_>) -> Self {
        let machine = machine.with_only(&["ID", "Pool", "User", "HostKey"]);
        let text = |name| machine.get(name).required().text().unwrap_or_default();
        let user = machine.get("User").text().unwrap_or_else(|| "root".to_owned());
        let is_letter = |it: char| it.is_ascii_alphanumeric() || "-_.@".contains(it);
        if user.is_empty() || user.starts_with('-') || !user.chars().all(is_letter) {
            machine.get("User").wrong("this is not the name of an account", "use letters, digits and `-_.@`");
        }
        Self { id: text("ID"), pool: text("Pool"), user, host_key: text("HostKey") }
    }
}
