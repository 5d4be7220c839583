//! A cluster's file as a change to the running cluster.

use std::collections::BTreeSet;

use api::literals::hide_in_message;
use api::{Client, Code, proto as pb};
use blueprint::Cluster;
use cluster_backup::local::Durability;
use cluster_expand::resolved::{self, SSH_KEY};
use futures_util::{StreamExt, stream};
use model::objects::cluster::{BackupLocation, ConfirmedBy, Requirement, check_change, is_cluster};

use super::file::ClusterFile;
use crate::access::credentials::{self, lost_with_machine};
use crate::access::home::Record;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::console::{self, confirm};
use crate::exit;
use crate::failure::Failure;
use crate::managers::connect::{client, named_host};
use crate::managers::{feature_level, members, requests};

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
        .remedy("run `infrakit cluster create FILE` (--dry-run shows its plan), or `infrakit cluster join` or `cluster login FILE` if it exists; nothing was changed")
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

/// For a restore: gives the file the values that were resolved for the backup's cluster, and checks that it can follow that cluster.
pub(crate) fn inherit(file: &mut ClusterFile, old: &ClusterFile) -> Result<(), Failure> {
    resolved::inherit(&mut file.cluster, &old.cluster, file.blueprint.features());
    check_change(&old.cluster, &file.cluster).map(drop).map_err(|error| {
        file.invalid(hide_in_message(&error.to_string())).remedy(
            "set the field back to its old value, or create a cluster with another name; nothing was changed",
        )
    })
}

pub fn warn_of_lost_sources(new: &Cluster, old: &Cluster) {
    manager::cluster_file::lost_sources(new, old).iter().for_each(|it| console::warn(it));
}

impl ClusterFile {
    /// Sends the file to the leader, with what only this machine has. Returns the expansion and its plan.
    ///
    /// `request` has the caller's conditions. Its `cluster_inputs` may set `only_expand`.
    pub async fn plan(
        &mut self,
        client: &Client,
        mut request: pb::ApplyObjectsRequest,
    ) -> Result<((String, Vec<u8>), pb::ObjectsPlan), Failure> {
        let (old, _) = stored(client, &self.name).await?;
        feature_level::require_for_clusters(client).await?;
        self.read_manifests()?;
        let spec = pb::ObjectSpec {
            name: self.apply_set(),
            properties: self.properties.to_string(),
            ..Default::default()
        };
        request.objects = vec![spec];
        let inputs = request.cluster_inputs.get_or_insert_default();
        inputs.manifests =
            self.packed_manifests.iter().map(|(name, it)| (name.clone(), it.to_string())).collect();
        inputs.ssh_keys = match self.authorized_keys() {
            // A pipeline may lack the users' key files.
            Err(_) if self.cluster.access.ssh_keys == old.cluster.access.ssh_keys => String::new(),
            keys => keys?,
        };
        // The checksums of a release should not come from the machines' mirror, which may be all that the managers can reach.
        resolved::inherit(&mut self.cluster, &old.cluster, self.blueprint.features());
        self.resolve_versions(false).await?;
        let mut plan = self.request_plan(client, &mut request).await;
        // The managers' credentials may not allow a lookup, as with the role of a cluster on AWS that 0.5.0 has created.
        if plan.as_ref().is_err_and(|error| error.code == Code::PluginUnavailable) {
            let known = self.cluster.resolved.len();
            self.resolve_with_provider().await?;
            if self.cluster.resolved.len() > known {
                plan = self.request_plan(client, &mut request).await;
            }
        }
        let mut plan = plan.map_err(|error| self.placed(error))?;
        Ok((self.rendered(std::mem::take(&mut plan.rendered)), plan))
    }

    async fn request_plan(
        &self,
        client: &Client,
        request: &mut pb::ApplyObjectsRequest,
    ) -> Result<pb::ObjectsPlan, api::Error> {
        request.cluster_inputs.get_or_insert_default().resolved =
            self.cluster.resolved.clone().into_iter().collect();
        requests::plan(client, request).await
    }

    /// What the leader expands the file to.
    pub async fn expand_at(&mut self, client: &Client) -> Result<(String, Vec<u8>), Failure> {
        let inputs = pb::ClusterInputs { only_expand: true, ..Default::default() };
        let request = pb::ApplyObjectsRequest { cluster_inputs: Some(inputs), ..Default::default() };
        Ok(self.plan(client, request).await?.0)
    }
}

/// The client's part of applying a cluster that the managers already store.
pub struct ClusterUpdate {
    /// With the values in `Resolved`.
    pub file: ClusterFile,
}

impl ClusterUpdate {
    /// The update in a request with an expanded cluster. `path` names the file that the request comes from.
    pub async fn in_request(
        request: &pb::ApplyObjectsRequest,
        path: &str,
        client: &Client,
    ) -> Result<Option<Self>, Failure> {
        let names_cluster =
            |spec: &&pb::ObjectSpec| model::objects::key(&spec.name).is_ok_and(|key| is_cluster(&key));
        let Some(spec) = request.objects.iter().find(names_cluster) else { return Ok(None) };
        let file = ClusterFile::new(path, &api::object_spec_from(spec)?)?;
        match stored(client, &file.name).await {
            Err(failure) if failure.exit == exit::NOT_FOUND => return Ok(None),
            found => found?,
        };
        feature_level::require_for_clusters(client).await?;
        Ok(Some(Self { file }))
    }

    /// Meets the needs of the plan, and adds the confirmations and the secrets to `request`.
    pub async fn prepare(
        &self,
        client: &Client,
        needs: &[pb::Need],
        request: &mut pb::ApplyObjectsRequest,
        yes: bool,
    ) -> Result<(), Failure> {
        let name = &self.file.name;
        let mut required =
            BTreeSet::from_iter(needs.iter().filter_map(|it| Requirement::from_code(&it.code)));
        // The managers may have the access key of another bucket.
        if required.contains(&Requirement::BackupStorageChecked) {
            required.insert(Requirement::AccessKeyStored);
        }
        for need in needs.iter().filter(|it| it.code == Requirement::Downtime.code()) {
            confirm(yes, &format!("This changes cluster `{name}`: {}", need.reason), name).await?;
        }
        // Consents and checks come first in this order, so a refusal leaves the cluster as it is.
        for requirement in &required {
            match requirement {
                Requirement::SingleControlPlane | Requirement::RemoveBackupStorage => {
                    confirm(yes, &format!("This changes cluster `{name}`: {}", requirement.reason()), name)
                        .await?;
                }
                Requirement::SshKeyChecked => self.adopt_ssh_key(client).await?,
                Requirement::BackupStorageChecked => self.check_backup_storage(client).await?,
                Requirement::AccessKeyStored => {
                    request.secrets.extend(credentials::secrets_for(self.file.cluster.backups.as_ref()))
                }
                Requirement::BackupKeySaved => console::note(&credentials::save_key(client, name).await?),
                // It is confirmed above.
                Requirement::Downtime => {}
            }
        }
        self.file.prepare().await?;
        let confirmed = required.into_iter().filter(|it| it.confirmed_by() != ConfirmedBy::State);
        request.confirm = confirmed.map(|it| it.code().to_owned()).collect();
        Ok(())
    }

    async fn adopt_ssh_key(&self, client: &Client) -> Result<(), Failure> {
        let file = &self.file;
        let key = file.cluster.resolved.get(SSH_KEY).cloned().map_or_else(|| file.authorized_keys(), Ok)?;
        file.check_private_key(&key)?;
        if file.blueprint.features().hosts || file.cluster.adopted.is_some() {
            if !key.is_empty() {
                self.check_hosts_accept(&key, client).await?;
            }
            console::warn(
                "a key that you have put on the hosts yourself works until you remove it from their authorized_keys",
            );
        }
        let mut record = Record::load(&file.name)?;
        let identities = file.identities();
        record.identities.retain(|it| !identities.contains(it));
        record.identities.splice(0..0, identities);
        record.enter(&file.name, record.phase)
    }

    /// InfraKit installs no key on existing hosts, so the operator must have done that.
    async fn check_hosts_accept(&self, keys: &str, client: &Client) -> Result<(), Failure> {
        let file = &self.file;
        let mut machines = Vec::new();
        for pool in file.cluster.pools() {
            let group = blueprint::group_name(&file.name, &pool.name);
            // A pool that this change adds has no group yet.
            match members::of_group(client, &group).await {
                Err(failure) if failure.exit == exit::NOT_FOUND => {}
                members => machines.extend(members?),
            }
        }
        // At a cloud, the agents give the key to the machines that InfraKit has created.
        machines.retain(|it| {
            file.blueprint.features().hosts || file.cluster.adopted_machine(it.id.as_str()).is_some()
        });
        let logins = &file.logins_with(file.identities_for(keys)?);
        let attempts = stream::iter(&machines).map(|machine| async move {
            logins.try_identities(machine).await.map_err(|it| format!("{}: {}", machine.id, it.cause))
        });
        let results: Vec<_> = attempts.buffered(MAX_CONCURRENT_LOGINS).collect().await;
        let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
        // A dead host must not keep the key from changing.
        let is_refused = errors.iter().any(|it| it.contains("Permission denied"));
        if is_refused || !errors.is_empty() && errors.len() == machines.len() {
            return Err(file
                .invalid("Access.SSHKey: cannot log in with the new key, and InfraKit installs no key on existing hosts")
                .cause(errors.join("\n"))
                .remedy("add the key to each host's authorized_keys, as with `ssh-copy-id`; nothing was changed"));
        }
        errors.iter().for_each(|it| console::warn(&format!("cannot check the new key on {it}")));
        Ok(())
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
