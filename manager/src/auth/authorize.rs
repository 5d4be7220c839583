//! Decides whether a caller may make a call, and under which identity, from the state, the certificate and
//! the path.
//!
//! A connection is authenticated once, but each request is authorized against the current state, because a
//! login can be revoked before its certificate expires. A path that is not in the `.proto` files requires the
//! admin role.
//!
//! A resizer's token and certificate have the role viewer. The token's `only_resizes` replaces that role's permissions with
//! those for the service of Kubernetes' cluster-autoscaler. An operator from a cluster's file has the role viewer too, and the
//! further [`CLUSTER_OPERATOR_CALLS`].

use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use api::external_grpc::{self, RESIZER};
use api::{Code, Error, Subject};
use model::access::{Token, TokenId};
use model::{LogIndex, Role, State, Timestamp};
use raft::PeerIdentity;
use tonic::codegen::http;

use super::authenticate::{Caller, PeerCertificate, own_user};
use super::credential::{self, Verified, holder_name};

/// Headers of a forwarded call: the name, the role and the login of the caller.
const ASKED_BY: &str = "infrakit-asked-by";
const ASKED_AS: &str = "infrakit-asked-as";
const ASKED_WITH: &str = "infrakit-asked-with";

/// None of these runs a script of the caller's choice, or reveals a secret. The two `Apply` calls check the change themselves.
const CLUSTER_OPERATOR_CALLS: [&str; 14] = [
    "Objects/Apply",
    "Objects/SetPaused",
    "SpecFiles/Apply",
    "Groups/Scale",
    "Groups/Pause",
    "Groups/Resume",
    "Members/Order",
    "Members/ConfirmLoss",
    "Members/ForgetVolumes",
    "Rollouts/Pause",
    "Rollouts/Resume",
    "Rollouts/Promote",
    "Rollouts/Abort",
    "Rollouts/Restart",
];

/// The authenticated caller, as it is recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal {
    /// As in the log and in events: `user:ann`, `manager:3`.
    pub(crate) name: String,
    pub(crate) role: Role,
    only_resizes: bool,
    /// The cluster's file makes the caller an operator.
    pub(crate) operates_cluster: bool,
    /// None for managers and for users of the local socket.
    pub(crate) login: Option<Login>,
}

/// The token behind a user's credentials, and when those expire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) token: TokenId,
    pub(crate) until: Option<Timestamp>,
}

/// A role as users know it.
pub(crate) fn role_name(role: Role, only_resizes: bool) -> &'static str {
    if only_resizes { RESIZER } else { role.as_str() }
}

impl Principal {
    fn new(name: String, role: Role) -> Self {
        Self { name, role, only_resizes: false, operates_cluster: false, login: None }
    }

    pub(crate) fn role_name(&self) -> &'static str {
        if self.operates_cluster { Role::Operator.as_str() } else { role_name(self.role, self.only_resizes) }
    }

    /// Adds the caller to the headers of a forwarded call.
    pub(crate) fn mark(&self, headers: &mut http::HeaderMap) {
        // Without a valid header value, the name of the forwarding manager is recorded.
        if let Ok(name) = http::HeaderValue::try_from(&self.name) {
            headers.insert(ASKED_BY, name);
        }
        headers.insert(ASKED_AS, http::HeaderValue::from_static(role_name(self.role, self.only_resizes)));
        let login = self.login.as_ref().and_then(|it| {
            let until = it.until.map(|at| at.0.to_string()).unwrap_or_default();
            http::HeaderValue::try_from(format!("{}/{until}", it.token.as_str())).ok()
        });
        headers.remove(ASKED_WITH);
        headers.extend(login.map(|it| (http::HeaderName::from_static(ASKED_WITH), it)));
    }
}

/// How events name a user who has logged in with `token`. A user chooses the name unless the token has one. A chosen name that
/// belongs to a local user or to a named token gets the token's id appended, so that it cannot pass for that user.
pub(crate) fn audit_name(state: &State, token: &TokenId, name: &str) -> String {
    static OWN_USER: LazyLock<String> = LazyLock::new(own_user);
    let has_name = |it: &Token| it.login_rules.name.as_deref() == Some(name);
    let is_reserved =
        || name == "root" || name == *OWN_USER || state.tokens.values().any(has_name) || state.has_user(name);
    match state.tokens.get(token).is_some_and(has_name) || !is_reserved() {
        true => format!("user:{name}"),
        false => format!("user:{name}/{}", token.short()),
    }
}

/// The caller of a forwarded call, as the forwarding manager reports it.
pub(super) struct ForwardedIdentity {
    name: Option<String>,
    role: Option<Role>,
    only_resizes: bool,
    login: Option<Login>,
}

impl ForwardedIdentity {
    pub(super) fn by(headers: &http::HeaderMap) -> Self {
        let text = |name| headers.get(name)?.to_str().ok().map(str::to_owned);
        let role = text(ASKED_AS);
        let only_resizes = role.as_deref() == Some(RESIZER);
        let role = if only_resizes { Some(Role::Viewer) } else { role.and_then(|role| role.parse().ok()) };
        let login = text(ASKED_WITH).and_then(|it| {
            let (token, until) = it.split_once('/')?;
            Some(Login { token: TokenId::new(token), until: until.parse().ok().map(Timestamp) })
        });
        Self { name: text(ASKED_BY), role, only_resizes, login }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admitted {
    Peer(PeerIdentity),
    Principal(Principal),
}

fn forbidden(what: impl Into<String>) -> Error {
    Error::new(Code::Forbidden, what)
}

/// Whether this caller may make this call, and as whom. `trusted` are the names of the trusted authorities.
pub(super) fn admit(
    state: &State,
    trusted: &[Vec<u8>],
    caller: &Caller,
    path: &str,
    forwarded: ForwardedIdentity,
) -> Result<Admitted, Error> {
    let mut parts = path.trim_start_matches('/').splitn(2, '/');
    let (service, method) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    if let Caller::Certified(shown) = caller {
        is_known(state, trusted, shown)?;
    }
    if service == raft::SERVICE {
        let peer = match caller {
            Caller::Certified(PeerCertificate { subject: Subject::Manager { node, .. }, .. }) => {
                PeerIdentity::Manager(*node)
            }
            Caller::Local { .. } if method == "Join" => PeerIdentity::Local,
            _ if method == "Join" => PeerIdentity::Unknown,
            _ => return Err(forbidden("only managers of this cluster may call this service")),
        };
        return Ok(Admitted::Peer(peer));
    }
    let mut principal = match caller {
        Caller::Local { user } => Principal::new(format!("user:{user}"), Role::Admin),
        Caller::Holder(credential) => {
            let Verified { id, token, until } = credential.verify(state, credential::now())?;
            let (name, login) = (holder_name(id, token), Some(Login { token: id.clone(), until }));
            Principal {
                only_resizes: token.login_rules.only_resizes,
                login,
                ..Principal::new(name, token.role)
            }
        }
        Caller::Certified(PeerCertificate { subject, until, .. }) => match subject {
            Subject::Person { name, role, token, .. } => {
                let only_resizes = state.tokens.get(token).is_some_and(|it| it.login_rules.only_resizes);
                let until = Some(Timestamp(until.unsigned_abs().saturating_mul(1000)));
                let login = Some(Login { token: token.clone(), until });
                Principal { only_resizes, login, ..Principal::new(audit_name(state, token, name), *role) }
            }
            Subject::Manager { node, .. } if !state.managers.contains_key(node) => {
                // Whoever it passes a call on for is to ask another one.
                let what = format!("manager {node} is not a member of the cluster");
                return Err(Error::new(Code::Unavailable, what));
            }
            // A manager forwards calls of others.
            Subject::Manager { node, .. } => match forwarded.role {
                Some(role) => {
                    let name = forwarded.name.unwrap_or_else(|| format!("manager:{node}"));
                    Principal {
                        only_resizes: forwarded.only_resizes,
                        login: forwarded.login,
                        ..Principal::new(name, role)
                    }
                }
                None => Principal::new(format!("manager:{node}"), Role::Viewer),
            },
        },
        Caller::Unknown => Principal::new("anonymous".into(), Role::Viewer),
    };
    if let Some(login) = &mut principal.login
        && let Some(token) = state.tokens.get(&login.token)
    {
        login.until = login.until.into_iter().chain(token.owner_until()).min();
        principal.operates_cluster = token.is_of_cluster_operator();
    }
    let Some(needed) = api::required_role(path) else { return Ok(Admitted::Principal(principal)) };
    if *caller == Caller::Unknown {
        return Err(forbidden("unauthenticated: no client certificate was presented")
            .reason(api::Reason::NoCredentials)
            .remedy(api::LOG_IN));
    }
    let is_allowed =
        if principal.only_resizes { external_grpc::serves(path) } else { principal.role >= needed };
    if !is_allowed && principal.operates_cluster {
        return match CLUSTER_OPERATOR_CALLS.contains(&path.trim_start_matches("/infrakit.v1.")) {
            true => Ok(Admitted::Principal(principal)),
            false => Err(forbidden("this operation requires the role admin")
                .cause(format!("{} is an operator in the cluster's file", principal.name))
                .remedy("ask an admin; nothing was changed")),
        };
    }
    if !is_allowed {
        return Err(forbidden(format!("this operation requires the role {needed}"))
            .cause(format!("{} has the role {}", principal.name, principal.role_name()))
            .remedy(
                "log in with a token that has the required role (`infrakit login`); nothing was changed",
            ));
    }
    Ok(Admitted::Principal(principal))
}

/// Whether this manager can judge the caller: one that lags behind a login would take its token for a revoked one.
pub(super) fn can_judge(state: &State, applied: LogIndex, caller: &Caller) -> Result<(), Error> {
    match caller {
        Caller::Certified(PeerCertificate {
            subject: Subject::Person { cluster, token, since, .. }, ..
        }) if state.cluster.as_ref() == Some(cluster)
            && (state.lineages.now, applied) < *since
            && !state.tokens.contains_key(token) =>
        {
            Err(Error::new(
                Code::Unavailable,
                "this manager has not replicated the login yet, so it cannot verify your credentials",
            )
            .remedy("try again, or use another manager; nothing was changed"))
        }
        Caller::Holder(_) if state.cluster.is_none() => {
            Err(Error::new(Code::Unavailable, "this manager has not received the cluster state yet"))
        }
        _ => Ok(()),
    }
}

/// Whether the certificate of a connection is still valid: it was checked only when the connection was made.
pub(super) fn is_known(state: &State, trusted: &[Vec<u8>], shown: &PeerCertificate) -> Result<(), Error> {
    let subject = &shown.subject;
    let (Subject::Manager { cluster, .. } | Subject::Person { cluster, .. }) = subject;
    let Some(ours) = &state.cluster else {
        // Other managers may call one that has no state yet.
        return match subject {
            Subject::Manager { .. } => Ok(()),
            Subject::Person { .. } => {
                Err(Error::new(Code::Unavailable, "this manager has not received the cluster state yet"))
            }
        };
    };
    if ours != cluster {
        return Err(forbidden(format!("the certificate is for cluster {}", cluster.short())));
    }
    let present = state.lineages.now;
    if let Subject::Manager { lineage, node, .. } = subject {
        let what = || {
            format!(
                "manager {node} has lineage {lineage}, but this manager has lineage {present} (the lineage \
                 increases with each cluster recovery)"
            )
        };
        if *lineage < present {
            return Err(forbidden(what()).cause("the cluster was recovered without the calling manager"));
        }
        if *lineage > present {
            // This manager is the outdated one: the caller must not take that for its own removal.
            return Err(
                Error::new(Code::Unavailable, what()).cause("the cluster was recovered without this manager")
            );
        }
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
    match subject {
        // Raft accepts a removed manager as long as its vote counts, and rejects it afterwards. A member
        // renews its certificate; its open connections stay valid.
        Subject::Manager { .. } => Ok(()),
        Subject::Person { .. } if !trusted.iter().any(|name| *name == *shown.issuer) => {
            let what = "the issuing CA is no longer trusted";
            Err(forbidden(what).remedy("log in again with `infrakit login`"))
        }
        Subject::Person { .. } if now > shown.until => {
            Err(forbidden("the certificate has expired").remedy("log in again with `infrakit login`"))
        }
        Subject::Person { name, role, token, .. } => match state.tokens.get(token) {
            Some(known) if known.has_owner_expired(credential::now()) => Err(credential::access_expired()),
            Some(known) if known.role == *role => Ok(()),
            _ => Err(forbidden(format!("the credentials of `{name}` are revoked"))
                .cause(format!("token {} was revoked", token.short()))
                .remedy("log in with another token")),
        },
    }
}

#[cfg(test)]
mod tests {
    use model::command::Manager;
    use model::{ClusterId, NodeId, Timestamp};

    use super::*;

    const CA: &[u8] = b"the authority";
    const RAFT: &str = "/infrakit.raft.v1.Peers/Vote";

    fn state() -> State {
        let authority =
            model::access::Authority { certificate: CA.into(), key: model::access::Secret::new(CA) };
        let authorities = Some(model::access::Authorities::new(authority, model::LogIndex(1)));
        let cluster = Some(ClusterId::new("ours"));
        let mut state = State { cluster, lineages: 2.into(), authorities, ..State::default() };
        let manager = Manager {
            name: "m1".into(),
            address: "h:1".into(),
            storage: "s1".into(),
            instance: None,
            program: Default::default(),
        };
        state.managers.insert(NodeId(1), manager);
        let token = Token {
            role: Role::Operator,
            created: Timestamp(0),
            by: "user:root".into(),
            expires: None,
            once: false,
            used: None,
            instance: None,
            seat: None,
            login_rules: Default::default(),
            logins: Vec::new(),
        };
        state.tokens.insert(TokenId::new("t"), token);
        state
    }

    /// The identity as the leader reads it from the headers of a forwarded call.
    fn forwarded_for(principal: &Principal) -> ForwardedIdentity {
        let mut headers = http::HeaderMap::new();
        principal.mark(&mut headers);
        ForwardedIdentity::by(&headers)
    }

    fn not_forwarded() -> ForwardedIdentity {
        ForwardedIdentity::by(&http::HeaderMap::new())
    }

    /// The path of a method such as `Groups/Commit`.
    fn api(method: &str) -> String {
        format!("/infrakit.v1.{method}")
    }

    /// A person who is known, but for one thing.
    fn changed(change: impl Fn(&mut PeerCertificate)) -> Caller {
        let Caller::Certified(mut shown) = person("ours", Role::Operator, "t") else {
            unreachable!("it is one")
        };
        change(&mut shown);
        Caller::Certified(shown)
    }

    /// Every method that the public API has.
    fn methods() -> Vec<String> {
        let mut methods = Vec::new();
        for proto in [
            include_str!("../../../api/proto/infrakit/v1/access.proto"),
            include_str!("../../../api/proto/infrakit/v1/cluster.proto"),
            include_str!("../../../api/proto/infrakit/v1/group.proto"),
            include_str!("../../../api/proto/infrakit/v1/member.proto"),
            include_str!("../../../api/proto/infrakit/v1/node.proto"),
            include_str!("../../../api/proto/infrakit/v1/object.proto"),
            include_str!("../../../api/proto/infrakit/v1/rollout.proto"),
            include_str!("../../../api/proto/infrakit/v1/secret.proto"),
            include_str!("../../../api/proto/infrakit/v1/terraform.proto"),
            include_str!("../../../api/proto/infrakit/v1/variable.proto"),
        ] {
            let named =
                |line: &'static str, before: &str| line.trim().strip_prefix(before)?.split([' ', '(']).next();
            let service = proto.lines().find_map(|line| named(line, "service ")).expect("one service a file");
            let rpcs = proto.lines().filter_map(|line| named(line, "rpc "));
            methods.extend(rpcs.map(|method| format!("{service}/{method}")));
        }
        methods
    }

    /// The path of every method in the `.proto` files of a directory of the repository.
    fn routes(directory: &str) -> Vec<String> {
        let mut routes = Vec::new();
        for file in std::fs::read_dir(format!("{}/../{directory}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
            let (mut package, mut service) = ("", "");
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            for line in text.lines() {
                match line.trim().split([' ', '(', ';']).collect::<Vec<_>>()[..] {
                    ["package", name, ..] => package = name,
                    ["service", name, ..] => service = name,
                    ["rpc", name, ..] => routes.push(format!("/{package}.{service}/{name}")),
                    _ => {}
                }
            }
        }
        assert!(!routes.is_empty(), "{directory}");
        routes
    }

    #[test]
    fn a_resizer_may_call_the_autoscalers_service_and_log_in_and_nothing_else() {
        let mut state = state();
        let token = &mut state.tokens[&TokenId::new("t")];
        (token.role, token.login_rules.only_resizes) = (Role::Viewer, true);
        let (resizer, follower) = (person("ours", Role::Viewer, "t"), manager("ours", 1));
        let admit = |caller, path: &str, forwarded| admit(&state, &[CA.to_vec()], caller, path, forwarded);
        let own = routes("api/proto/externalgrpc");
        let Ok(Admitted::Principal(principal)) = admit(&resizer, &own[0], not_forwarded()) else {
            panic!("a resizer may call {}", own[0]);
        };
        let mut all = [own.clone(), routes("api/proto/infrakit/v1")].concat();
        let similar = own[0].replace("CloudProvider/", "CloudProviders/");
        all.extend(["/".to_owned(), format!("/infrakit.Mux/at{}", own[0]), similar]);
        let admin = Principal::new("user:root".into(), Role::Admin);
        for path in &all {
            let may = own.contains(path)
                || [
                    "/Login",
                    "Sessions/Open",
                    "Boots/Fetch",
                    "Boots/FetchStep",
                    "Boots/Report",
                    "Agents/Sync",
                ]
                .iter()
                .any(|it| path.ends_with(it));
            assert_eq!(admit(&resizer, path, not_forwarded()).is_ok(), may, "{path}");
            assert_eq!(
                admit(&resizer, path, forwarded_for(&admin)).is_ok(),
                may,
                "{path} with forged headers"
            );
            assert_eq!(admit(&follower, path, forwarded_for(&principal)).is_ok(), may, "{path} forwarded");
        }
        // Joining is open to anybody who has a join token, so a login gains nothing there.
        for path in routes("raft/proto") {
            let anonymous = admit(&Caller::Unknown, &path, not_forwarded());
            assert_eq!(admit(&resizer, &path, not_forwarded()), anonymous, "{path}");
        }
    }

    #[test]
    fn the_autoscalers_service_is_closed_to_viewers() {
        let mut state = state();
        for (role, may) in [(Role::Viewer, false), (Role::Operator, true)] {
            state.tokens[&TokenId::new("t")].role = role;
            for path in routes("api/proto/externalgrpc") {
                let admit =
                    |caller, forwarded| admit(&state, &[CA.to_vec()], &caller, &path, forwarded).is_ok();
                let principal = Principal::new("user:ann".into(), role);
                assert_eq!(admit(person("ours", role, "t"), not_forwarded()), may, "{role} {path}");
                assert_eq!(admit(manager("ours", 1), forwarded_for(&principal)), may, "{role} {path}");
                assert!(!admit(Caller::Unknown, not_forwarded()), "{path}");
            }
        }
    }

    fn manager(cluster: &str, node: u64) -> Caller {
        shown(Subject::Manager { cluster: cluster.into(), lineage: 2, node: NodeId(node) })
    }

    fn person(cluster: &str, role: Role, token: &str) -> Caller {
        let (cluster, name, token) = (cluster.into(), "ann".into(), TokenId::new(token));
        shown(Subject::Person { cluster, name, role, token, since: (2, LogIndex(10)) })
    }

    fn shown(subject: Subject) -> Caller {
        Caller::Certified(PeerCertificate { subject, issuer: CA.into(), until: i64::MAX })
    }

    #[test]
    fn who_is_not_known_may_do_nothing_but_show_a_token() {
        let state = state();
        let unauthenticated = [
            Caller::Unknown,
            manager("theirs", 1),
            // It belongs to what the cluster was before it began anew.
            shown(Subject::Manager { cluster: "ours".into(), lineage: 1, node: NodeId(1) }),
            person("theirs", Role::Admin, "t"),
            person("ours", Role::Operator, "revoked"),
            // The certificate says more than the token.
            person("ours", Role::Admin, "t"),
            changed(|it| it.issuer = b"retired".as_slice().into()),
            changed(|it| it.until = 1_000_000_000),
        ];
        let methods = methods();
        assert!(methods.len() > 20, "{methods:?}");
        for caller in &unauthenticated {
            for method in methods.iter().filter(|it| *it != "Access/Login") {
                let admitted = admit(&state, &[CA.to_vec()], caller, &api(method), not_forwarded());
                assert_eq!(admitted.expect_err(method).code, Code::Forbidden, "{caller:?} {method}");
            }
            assert!(admit(&state, &[CA.to_vec()], caller, RAFT, not_forwarded()).is_err(), "{caller:?}");
        }
        assert!(
            admit(&state, &[CA.to_vec()], &Caller::Unknown, &api("Access/Login"), not_forwarded()).is_ok()
        );
        let join = "/infrakit.raft.v1.Peers/Join";
        let joins = admit(&state, &[CA.to_vec()], &Caller::Unknown, join, not_forwarded());
        assert_eq!(joins, Ok(Admitted::Peer(PeerIdentity::Unknown)));
        for odd in ["", "/", "//", "/x", "/infrakit.v1.Groups/NoSuch", "/grpc.reflection/List"] {
            assert!(admit(&state, &[CA.to_vec()], &Caller::Unknown, odd, not_forwarded()).is_err(), "{odd}");
        }
    }

    #[test]
    fn a_manager_that_lags_behind_a_login_does_not_call_it_revoked() {
        let judged = |lineage: u32, applied, token| {
            let state = State { lineages: lineage.into(), ..state() };
            can_judge(&state, LogIndex(applied), &person("ours", Role::Operator, token)).map_err(|it| it.code)
        };
        assert_eq!(judged(2, 9, "new"), Err(Code::Unavailable));
        assert_eq!(judged(1, 99, "new"), Err(Code::Unavailable));
        assert_eq!(judged(2, 9, "t"), Ok(()), "the token is older than the login");
        assert_eq!(judged(2, 10, "revoked"), Ok(()));
        assert_eq!(judged(3, 1, "lost"), Ok(()), "a restored cluster will never hear of it");
    }

    #[test]
    fn one_that_is_left_behind_tells_nobody_to_stop() {
        // Peers stop at a word of permission denied (raft/src/network/peers.rs, Expelled).
        let state = state();
        let of = |lineage| shown(Subject::Manager { cluster: "ours".into(), lineage, node: NodeId(1) });
        let code = |lineage| {
            let admitted = admit(&state, &[CA.to_vec()], &of(lineage), RAFT, not_forwarded());
            admitted.map(drop).map_err(|error| error.code)
        };
        assert_eq!(code(1), Err(Code::Forbidden));
        assert_eq!(code(2), Ok(()));
        assert_eq!(code(3), Err(Code::Unavailable));
    }

    #[test]
    fn a_role_allows_what_those_before_it_allow_and_nobody_but_a_manager_is_a_peer() {
        let mut state = state();
        let local = Caller::Local { user: "root".into() };
        for method in methods() {
            assert!(
                admit(&state, &[CA.to_vec()], &local, &api(&method), not_forwarded()).is_ok(),
                "{method}"
            );
        }
        assert!(admit(&state, &[CA.to_vec()], &local, RAFT, not_forwarded()).is_err(), "a person is no peer");
        let mut allowed = Vec::new();
        for role in [Role::Viewer, Role::Operator, Role::Admin] {
            state.tokens[&TokenId::new("t")].role = role;
            let caller = person("ours", role, "t");
            let may = |method: &String| {
                admit(&state, &[CA.to_vec()], &caller, &api(method), not_forwarded()).is_ok()
            };
            allowed.push(methods().into_iter().filter(may).collect::<Vec<_>>());
            assert!(admit(&state, &[CA.to_vec()], &caller, RAFT, not_forwarded()).is_err());
        }
        for pair in allowed.windows(2) {
            assert!(pair[0].iter().all(|it| pair[1].contains(it)) && pair[0].len() < pair[1].len());
        }
        let viewer = &allowed[0];
        for method in ["Commit", "Scale", "Destroy", "SetVariable", "CreateToken", "Stand"] {
            assert!(!viewer.contains(&method.to_owned()), "{method}");
        }
        for method in ["CreateToken", "RevokeToken", "RotateAuthority", "Stand", "TransferLeadership"] {
            assert!(!allowed[1].contains(&method.to_owned()), "{method}");
        }
        let peer = admit(&state, &[CA.to_vec()], &manager("ours", 1), RAFT, not_forwarded());
        assert_eq!(peer, Ok(Admitted::Peer(PeerIdentity::Manager(NodeId(1)))));
    }

    #[test]
    fn a_manager_speaks_for_whoever_asked_it_and_one_that_is_gone_for_nobody() {
        let state = state();
        let forwarded = || forwarded_for(&Principal::new("user:ann".into(), Role::Viewer));
        let asked = admit(&state, &[CA.to_vec()], &manager("ours", 1), &api("Cluster/Status"), forwarded());
        assert_eq!(asked, Ok(Admitted::Principal(Principal::new("user:ann".into(), Role::Viewer))));
        assert!(
            admit(&state, &[CA.to_vec()], &manager("ours", 1), &api("Groups/Commit"), forwarded()).is_err(),
            "she looks only"
        );
        assert!(
            admit(&state, &[CA.to_vec()], &manager("ours", 9), &api("Cluster/Status"), forwarded()).is_err(),
            "it was removed"
        );
        // Nobody else is believed what they tell.
        let admin = || forwarded_for(&Principal::new("user:root".into(), Role::Admin));
        let ann = person("ours", Role::Operator, "t");
        assert!(admit(&state, &[CA.to_vec()], &ann, &api("Access/CreateToken"), admin()).is_err());
        assert!(admit(&state, &[CA.to_vec()], &Caller::Unknown, &api("Cluster/Status"), admin()).is_err());
        let local = Caller::Local { user: "bob".into() };
        let asked =
            admit(&state, &[CA.to_vec()], &local, &api("Cluster/Status"), forwarded()).map(|it| match it {
                Admitted::Principal(principal) => principal.name,
                Admitted::Peer(_) => unreachable!("it is no peer's call"),
            });
        assert_eq!(asked, Ok("user:bob".to_owned()));
    }
}
