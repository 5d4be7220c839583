//! The steps that give and end the access of a cluster's users. They come from the cluster's object, so they need no rollout.

use cluster_expand::user_keys;
use model::access::{Token, TokenId};
use model::objects::cluster::{Cluster, Orchestrator, Person};
use model::{GroupId, InstanceRef, State, Timestamp};
use spi::boot::ADMIN_USER;
use spi::steps::{Content, Step};
use template::shell_quote;

/// The `ssh` plugin's reset removes the files with this prefix.
const LOGINS_FILE: &str = "/var/lib/infrakit-boot/step-logins";
const DISCONNECT: &str = include_str!("disconnect.sh");

pub(crate) fn steps(
    state: &State,
    cluster: &Cluster,
    group: &GroupId,
    member: &InstanceRef,
    now: Timestamp,
) -> Vec<Step> {
    let keys = user_keys::lines(cluster, now);
    let mut steps = Vec::new();
    // The step stays without keys, because the user data of a new machine may have a key that was removed during its boot.
    if let Some(account) = account_on(cluster, member) {
        steps.push(Step::new(
            "Access.Users",
            format!("~{account}/.ssh/authorized_keys"),
            Content::UserKeys(keys),
        ));
    }
    if let Orchestrator::Kubernetes { pod_subnet, .. } = &cluster.orchestrator
        && cluster.groups.first() == Some(group)
    {
        let text = state.tokens.iter().filter_map(|(id, token)| login_line(id, token, now)).collect();
        let mut step = Step::new("logins", LOGINS_FILE, Content::Text { text, mode: 0o600 });
        // The script waits for the leader, so it runs by itself. systemd would expand each `$`.
        let script = shell_quote(&DISCONNECT.replace('$', "$$"));
        step.reload = format!("systemd-run -qG --no-block sh -c {script} sh {LOGINS_FILE} {pod_subnet} || :");
        steps.push(step);
    }
    steps
}

/// The account that operators log in to. A host of `ssh` and an adopted machine have their owner's.
fn account_on(cluster: &Cluster, member: &InstanceRef) -> Option<String> {
    if cluster.provider.hosts.is_empty() {
        return Some(
            cluster.adopted_machine(member.id.as_str()).map_or(ADMIN_USER, |it| &it.user).to_owned(),
        );
    }
    let (name, _) = member.id.as_str().split_once('@')?;
    cluster.mesh_hosts().into_iter().find(|host| host.name == name).map(|host| host.user)
}

/// The ID of a token that may have connections to Kubernetes, and the Unix time at which its logins end by themselves. Such an
/// end disconnects nobody, because it happens daily.
fn login_line(id: &TokenId, token: &Token, now: Timestamp) -> Option<String> {
    token
        .kubernetes_rights()
        .filter(|_| (!token.once || token.used.is_some()) && !token.has_owner_expired(now))?;
    let oidc = token.login_rules.owner.as_ref().filter(|it| matches!(it.person, Person::Oidc(_)));
    let end = oidc.and_then(|it| it.until).or(token.expires.map(|it| it + token.login_lifetime()));
    Some(format!("{} {}\n", id.short(), end.map_or(u64::from(u32::MAX), |it| it.0 / 1000)))
}
