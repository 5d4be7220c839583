//! A cluster's file as a change to the running cluster.

use std::collections::BTreeSet;

use api::literals::{hide_in_message, masks_in};
use api::{Client, Code, proto as pb};
use blueprint::Cluster;
use cluster_backup::local::Durability;
use cluster_expand::resolved::{self, SSH_KEY};
use cluster_expand::{ExistingGroup, release};
use model::objects::cluster::{BackupLocation, ConfirmedBy, Requirement, check_change, is_cluster};

use super::file::ClusterFile;
use super::host_firewall;
use super::settings::PluginCredentials;
use crate::access::credentials::{self, lost_with_machine};
use crate::access::home::Record;
use crate::console::{self, confirm};
use crate::exit;
use crate::failure::Failure;
use crate::managers::connect::{client, named_host};
use crate::managers::members;

/// The cluster as its managers store it, and its revision.
pub async fn stored(client: &Client, name: &str) -> Result<(ClusterFile, u64), Failure> {
    let path = format!("cluster/{name}");
    let object = match diagnosis::reads::object(client, &path, false).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::Invalid) => {
            return Err(not_stored(client, name).await);
        }
        found => found?,
    };
    Ok((ClusterFile::new(&path, &api::object_spec_from(&object.spec.unwrap_or_default())?)?, object.revision))
}

/// Explains why the managers lack the cluster. If they are the cluster's own, neither a login nor a creation helps.
async fn not_stored(client: &Client, name: &str) -> Failure {
    let are_own_managers = match Record::load(name) {
        Ok(record) => client.status().await.is_ok_and(|status| status.cluster == record.id),
        Err(_) => false,
    };
    if !are_own_managers {
        return not_logged_in(name)
            .cause("the managers that answered do not manage that cluster; check --host and INFRAKIT_HOST");
    }
    Failure::new(format!("the managers of cluster `{name}` no longer store cluster/{name}"))
        .cause("it was orphaned or pruned, together with the images, versions and keys that were resolved for its file")
        .remedy(format!(
            "apply the output of an earlier `infrakit cluster render` with `--applyset cluster/{name}`, after reviewing its plan; \
             or run `infrakit cluster restore FILE --from BACKUP` with an earlier backup; or run `infrakit cluster delete FILE`"
        ))
        .exit(exit::NOT_FOUND)
}

fn not_logged_in(name: &str) -> Failure {
    Failure::new(format!("this machine is not connected to a cluster named `{name}`"))
        .remedy("run `infrakit cluster create FILE` (--dry-run shows its plan), or `infrakit cluster login FILE` if it exists; nothing was changed")
        .exit(exit::NOT_FOUND)
}

/// The managers that the user has named, or else those of the cluster's own context.
pub async fn client_of(name: &str, host: Option<&str>) -> Result<Client, Failure> {
    let host = match named_host(host) {
        Some(host) => host.to_owned(),
        None => Record::load(name)?.context.ok_or_else(|| not_logged_in(name))?,
    };
    client(Some(&host)).await
}

/// The managers' own check, before the provider is called or anything is prepared.
fn requirements(file: &ClusterFile, old: &Cluster) -> Result<BTreeSet<Requirement>, Failure> {
    let mut old = old.clone();
    // Only the managers can compare an option in which they hide a password.
    for (key, stored) in &mut old.provider.options {
        if let Some(own) =
            file.cluster.provider.options.get(key).filter(|_| masks_in(stored).next().is_some())
        {
            stored.clone_from(own);
        }
    }
    check_change(&old, &file.cluster).map_err(|it| {
        file.invalid(hide_in_message(&it.to_string())).remedy(
            "set the field back to its old value, or create a cluster with another name; nothing was changed",
        )
    })
}

/// Gives the file the values that were resolved for the stored cluster, and checks that it can follow that cluster.
pub fn inherit(file: &mut ClusterFile, old: &ClusterFile) -> Result<(), Failure> {
    file.cluster.resolved = old.cluster.resolved.clone();
    // An unknown layout stays, and is refused later.
    if file.cluster.asks_for_hardening && resolved::has_known_layout(&old.cluster) {
        resolved::harden(&mut file.cluster, file.blueprint.features());
    }
    release::note_change(&old.cluster, &mut file.cluster);
    requirements(file, &old.cluster).map(drop)
}

impl ClusterFile {
    /// What stops working when a cluster gets its first firewall.
    fn access_changes_of_hardening(&self) -> Vec<&'static str> {
        let has = self.blueprint.features();
        let changes = [
            (
                self.cluster.access.from.is_empty(),
                "Access.From is empty, so the APIs will be reachable only through SSH; add your address, or run `infrakit cluster login FILE` again afterwards",
            ),
            (has.firewall, "the new firewall closes every published port that is not in Access.PublicPorts"),
        ];
        changes.into_iter().filter(|(applies, _)| *applies && !has.network).map(|(_, text)| text).collect()
    }
}

pub fn warn_of_lost_sources(new: &Cluster, old: &Cluster) {
    for lost in old.access.from.iter().filter(|old| !new.access.from.iter().any(|it| it.contains(*old))) {
        console::warn(&format!(
            "Access.From no longer includes {lost}, which loses its access; if that locks you out, correct the file and run `infrakit cluster login FILE --update-firewall`"
        ));
    }
}

pub struct ClusterUpdate {
    pub file: ClusterFile,
    pub revision: u64,
    /// The managers' plugin has to get the new list.
    pub changes_hosts: bool,
    old: Cluster,
}

impl ClusterUpdate {
    /// The update to a file that has not been expanded yet.
    pub async fn new(mut file: ClusterFile, client: &Client) -> Result<Self, Failure> {
        let (old, revision) = stored(client, &file.name).await?;
        inherit(&mut file, &old)?;
        for group in old.cluster.images.keys() {
            let request = api::proto::GroupRequest { group: group.to_string(), ..Default::default() };
            let spec = client.call(async |it| it.groups().inspect(request.clone()).await).await?;
            let instance_properties = api::spec_from(Some(spec))?.template.instance.properties;
            let status = diagnosis::reads::group(client, group.as_str()).await?;
            let is_proven = status
                .slots
                .iter()
                .any(|it| it.state == "Ready" && it.template_revision == status.target_revision);
            file.existing_groups.insert(group.to_string(), ExistingGroup { instance_properties, is_proven });
        }
        let has_same_keys = file.has_keys(old.cluster.resolved.get(SSH_KEY)).ok();
        if has_same_keys != Some(true) && file.cluster.access.ssh_keys != old.cluster.access.ssh_keys {
            file.cluster.resolved.remove(SSH_KEY);
        } else if has_same_keys == Some(false) {
            console::warn(
                "the key file in Access.SSHKey differs from the cluster's key, and is ignored; to change the key, set Access.SSHKey to another path",
            );
        }
        let mut update = Self::checked(file, old, revision, client).await?;
        update.file.resolve().await?;
        Ok(update)
    }

    /// The update in a request with an expanded cluster, as from a saved plan. `path` names the request's file.
    pub async fn in_request(
        request: &pb::ApplyObjectsRequest,
        path: &str,
        client: &Client,
    ) -> Result<Option<Self>, Failure> {
        let names_cluster =
            |it: &&pb::ObjectSpec| model::objects::key(&it.name).is_ok_and(|it| is_cluster(&it));
        let Some(spec) = request.objects.iter().find(names_cluster) else { return Ok(None) };
        let file = ClusterFile::new(path, &api::object_spec_from(spec)?)?;
        let (old, revision) = match stored(client, &file.name).await {
            Err(failure) if failure.exit == exit::NOT_FOUND => return Ok(None),
            found => found?,
        };
        requirements(&file, &old.cluster)?;
        Self::checked(file, old, revision, client).await.map(Some)
    }

    async fn checked(
        file: ClusterFile,
        old: ClusterFile,
        revision: u64,
        client: &Client,
    ) -> Result<Self, Failure> {
        warn_of_lost_sources(&file.cluster, &old.cluster);
        if file.cluster.asks_for_hardening && !old.cluster.is_hardened() {
            let items = String::from_iter(file.cluster.hardening().iter().map(|it| format!("\n  * {it}")));
            console::note(&format!("Hardened: this cannot be undone. Afterwards:{items}"));
            file.access_changes_of_hardening().iter().for_each(|it| console::warn(it));
        }
        let changes_nodes =
            !old.cluster.has_host_firewall() || file.cluster.provider.range != old.cluster.provider.range;
        if file.cluster.has_host_firewall() && changes_nodes {
            host_firewall::check_members_are_nodes(&file, &old.cluster.groups, client).await?;
        }
        let changes_hosts = file.plugin.files != old.plugin.files;
        for group in old.cluster.groups.iter().filter(|_| changes_hosts) {
            let members = members::of_group(client, group.as_str()).await?;
            if let Some(member) = members.iter().find(|it| file.blueprint.login(&file.cluster, it).is_none())
            {
                let failure = file.invalid(format!(
                    "Provider.Hosts: the host of the member `{}` is missing from the list",
                    member.id
                ));
                return Err(failure.remedy("replace or destroy that member first; nothing was changed"));
            }
        }
        Ok(Self { file, revision, changes_hosts, old: old.cluster })
    }

    async fn has_newer_hosts(&self, client: &Client) -> Result<bool, Failure> {
        if self.file.plugin.files.is_empty() {
            return Ok(false);
        }
        let applied = diagnosis::reads::object(client, &self.file.apply_set(), true).await?.committed_at_ms;
        let secrets =
            client.call(async |it| it.secrets().list(pb::ListSecretsRequest {}).await).await?.secrets;
        Ok(secrets.iter().any(|it| it.name.starts_with("cluster.file.") && it.set_ms > applied))
    }

    /// Meets the change's requirements. Call it after the plan has succeeded. Returns the field `confirm` of the request.
    pub async fn prepare(&self, client: &Client, yes: bool) -> Result<Vec<String>, Failure> {
        let ClusterFile { name, cluster, .. } = &self.file;
        let required = requirements(&self.file, &self.old)?;
        let backups = cluster.backups.as_ref();
        // Consents and checks come first in this order, so a refusal leaves the cluster as it is.
        for requirement in &required {
            match requirement {
                Requirement::SingleControlPlane | Requirement::RemoveBackupStorage => {
                    confirm(yes, &format!("This changes cluster `{name}`: {}", requirement.reason()), name)
                        .await?;
                }
                Requirement::SshKeyChecked => self.adopt_ssh_key()?,
                // That restarts the plugins, so it is done last.
                Requirement::HostsDistributed => {}
                // A refused change must leave the rules as they are, so the machines get them afterwards.
                Requirement::FirewallUpdated => host_firewall::mark_pending(client).await?,
                Requirement::BackupStorageChecked => self.check_backup_storage(client).await?,
                Requirement::AccessKeyStored => credentials::store_access_key(client, backups).await?,
                Requirement::BackupKeySaved => console::note(&credentials::save_key(client, name).await?),
            }
        }
        self.file.prepare().await?;
        // An apply that failed after this step has left its hosts on the managers.
        if self.changes_hosts || self.has_newer_hosts(client).await? {
            let hosts = PluginCredentials { files: self.file.plugin.files.clone(), ..Default::default() };
            for missed in hosts.distribute(&self.file, client).await? {
                console::warn(&format!(
                    "{missed}; that manager uses the old Provider.Hosts until you run `infrakit cluster update-credentials`"
                ));
            }
        }
        let confirmed = required.into_iter().filter(|it| it.confirmed_by() != ConfirmedBy::State);
        Ok(confirmed.map(|it| it.code().to_owned()).collect())
    }

    /// Call it after the managers have stored the change.
    pub async fn finish(&self, client: &Client) {
        host_firewall::complete_pending(&self.file, client).await;
    }

    fn adopt_ssh_key(&self) -> Result<(), Failure> {
        let file = &self.file;
        let key = file.cluster.resolved.get(SSH_KEY).cloned().map_or_else(|| file.authorized_keys(), Ok)?;
        file.check_private_key(&key)?;
        let mut record = Record::load(&file.name)?;
        let identities = file.identities();
        record.identities.retain(|it| !identities.contains(it));
        record.identities.splice(0..0, identities);
        record.enter(&file.name, record.phase)
    }

    async fn check_backup_storage(&self, client: &Client) -> Result<(), Failure> {
        let file = &self.file;
        let spec = file.cluster.backups.as_ref();
        credentials::check_storage(&file.name, spec).await?;
        let Some(BackupLocation::Directory(directory)) = spec.map(|it| &it.to) else { return Ok(()) };
        // That provider mounts the host's directory into the machines that this change creates.
        if file.kind() == "docker" {
            return Ok(());
        }
        let cannot_check = |it: Failure| Failure {
            what: format!("Backups.To: cannot check {directory} on the control-plane machines: {}", it.what),
            ..it
        };
        let machines = members::of_group(client, &file.control_plane()).await?;
        let mut logins = file.logins();
        // The machines still have the old key if this change replaces it.
        logins.identities.extend(Record::load(&file.name)?.identities);
        logins.first_reachable(&machines).await.map_err(cannot_check)?;
        for machine in &machines {
            let output =
                match async { logins.remote(machine, None)?.run(&Durability::script(directory)).await }.await
                {
                    // A dead machine must not keep the others from getting a storage.
                    Err(failure) if failure.exit == exit::UNREACHABLE => continue,
                    result => result.map_err(cannot_check)?,
                };
            if Durability::parse(&output) != Some(Durability::Mounted) {
                let why = format!("on `{}`, it is on the machine's own disk or in its memory", machine.id);
                return Err(lost_with_machine(directory, &why));
            }
        }
        Ok(())
    }
}
