//! A client of 0.2.0 calls all 26 routes of `infrakit.v1.Manager`, at a follower and over TLS.

use api::legacy::proto as old;
use api::legacy::proto::manager_client::ManagerClient;
use api::{CertificateRequest, Code, Credentials, Fingerprint, JoinToken, tls};
use cluster_tests::{Cluster, over_the_network, until};
use futures_util::StreamExt;
use model::Role;
use tonic::transport::Channel;
use tonic::{Response, Status};

type Manager = ManagerClient<Channel>;

async fn connect(cluster: &Cluster, credentials: &Credentials) -> Manager {
    let follower = cluster.address((cluster.leader().await + 1) % 3);
    let tls = tls::client(credentials).expect("valid credentials");
    ManagerClient::new(over_the_network(&follower, tls).await.expect("a connection"))
}

#[track_caller]
fn reply<T>(result: Result<Response<T>, Status>) -> T {
    result.expect("the call succeeds").into_inner()
}

#[track_caller]
fn error_code<T: std::fmt::Debug>(result: Result<T, Status>) -> Code {
    api::Error::from(result.expect_err("the call fails")).code
}

fn web(size: u32) -> old::CommitRequest {
    let part = |plugin: &str| Some(old::Part { plugin: plugin.into(), properties: "{}".into() });
    let (instance, flavor) = (part("simulator/compute"), part("vanilla"));
    let spec = old::Spec { id: "web".into(), size: Some(size), instance, flavor, ..Default::default() };
    old::CommitRequest {
        items: vec![old::CommitItem { spec: Some(spec), if_revision: None }],
        ..Default::default()
    }
}

fn named(group: &str) -> old::GroupRequest {
    old::GroupRequest { group: group.into(), ..Default::default() }
}

fn with_flavor(mut request: old::CommitRequest, plugin: &str, properties: &str) -> old::CommitRequest {
    let flavor = old::Part { plugin: plugin.into(), properties: properties.into() };
    request.items[0].spec.as_mut().expect("a spec").flavor = Some(flavor);
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_0_2_0_manages_groups() {
    let cluster = Cluster::of(3).await;
    let mut manager = connect(&cluster, &cluster.log_in(Role::Operator, "ann").await).await;
    assert_eq!(reply(manager.plan(web(2)).await).planned[0].actions.len(), 2);
    assert_eq!(reply(manager.commit(web(2)).await).committed[0].revision, 1);
    let scale = old::ScaleRequest { group: "web".into(), size: 3, ..Default::default() };
    assert_eq!(reply(manager.scale(scale).await).committed[0].revision, 1, "a size is no revision");
    assert_eq!(reply(manager.inspect_group(named("web")).await).size, Some(3));
    cluster.settles("web", 3).await;

    let watched =
        reply(manager.watch_group(named("web")).await).message().await.expect("a stream").expect("a group");
    assert_eq!((watched.life.as_str(), watched.wanted, watched.living), ("Managed", 3, 3));
    assert_eq!((watched.committed_by.as_str(), &watched.conditions[..]), ("user:ann", &[][..]));
    let described = reply(manager.describe_group(old::GroupRequest { brief: true, ..named("web") }).await);
    assert_eq!(described.slots.len(), 3);
    assert_eq!(error_code(manager.describe_group(named("nosuch")).await), Code::NotFound);
    let settle = old::SettleRequest { group: "web".into(), slot: "0".into(), ..Default::default() };
    assert_eq!(error_code(manager.settle(settle).await), Code::Conflict, "the slot is not in doubt");

    reply(manager.destroy(named("web")).await);
    let is_gone =
        async || reply(manager.list_groups(old::ListRequest {}).await).groups.is_empty().then_some(());
    until("the group is gone", is_gone).await;
    let stuck = old::CommitRequest { allow_missing_plugins: true, ..with_flavor(web(1), "absent", "{}") };
    reply(manager.commit(stuck).await);
    until("the list and the status show what it waits for", async || {
        let listed = reply(manager.list_groups(old::ListRequest {}).await).groups;
        let in_status = reply(manager.status(old::StatusRequest {}).await).groups;
        (!listed[0].waiting.is_empty() && !in_status[0].waiting.is_empty()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plans_objections_and_free_mean_what_they_meant_in_0_2_0() {
    let cluster = Cluster::of(3).await;
    let mut manager = connect(&cluster, &cluster.log_in(Role::Operator, "ann").await).await;
    let rejected = with_flavor(web(1), "vanilla", r#"{"Init": {"a": "b"}}"#);
    let error = api::Error::from(manager.commit(rejected).await.expect_err("Init is a list"));
    assert!(error.objections[0].cause.starts_with("Init: "), "{error:?}");

    cluster.fault("provision", "refuse");
    reply(manager.commit(web(1)).await);
    let heals = async || reply(manager.plan(web(1)).await).planned.pop().filter(|it| !it.actions.is_empty());
    assert_eq!(until("the plan has the missing member", heals).await.summary, "Noop");

    cluster.fault("provision", "slow 2s");
    let is_creating = |it: &api::proto::Group| it.slots.iter().any(|slot| slot.state == "Creating");
    until("a call is open", async || cluster.describe("web").await.filter(is_creating)).await;
    reply(manager.free(named("web")).await);
    assert_eq!(reply(manager.list_groups(old::ListRequest {}).await).groups, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_0_2_0_manages_the_cluster() {
    let cluster = Cluster::of(3).await;
    let mut manager = connect(&cluster, &cluster.log_in(Role::Admin, "ann").await).await;
    let first = reply(manager.events(old::EventsRequest::default()).await).message().await.expect("a stream");
    assert_eq!(first.expect("an event").kind, "ClusterFounded");

    let variable = old::SetVariableRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    reply(manager.set_variable(variable).await);
    assert_eq!(reply(manager.get_variable(old::GetVariableRequest { key: "k".into() }).await).value, "v");
    let secret = old::SetSecretRequest { name: "s".into(), value: b"planted".into(), ..Default::default() };
    reply(manager.set_secret(secret).await);
    assert_eq!(reply(manager.list_secrets(old::ListSecretsRequest {}).await).secrets[0].by, "user:ann");
    reply(manager.remove_secret(old::RemoveSecretRequest { name: "s".into(), ..Default::default() }).await);
    assert_eq!(reply(manager.list_secrets(old::ListSecretsRequest {}).await).secrets, []);

    let chunks: Vec<_> = reply(manager.backup(old::BackupRequest {}).await).collect().await;
    assert!(!chunks.is_empty() && chunks.iter().all(|it| it.as_ref().is_ok_and(|it| !it.data.is_empty())));

    let transfer = old::TransferLeadershipRequest { to: "m3".into() };
    assert_eq!(reply(manager.transfer_leadership(transfer).await).leader, "m3");
    let standing = old::Standing::Learner.into();
    let stand =
        old::StandRequest { managers: vec!["m1".into()], standing, force: true, ..Default::default() };
    until("the new leader accepts it", async || manager.stand(stand.clone()).await.ok()).await;
    until("m1 is a learner", async || (cluster.names("Learner").await == ["m1"]).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_0_2_0_logs_in_and_has_the_rights_of_its_role() {
    let cluster = Cluster::of(3).await;
    let mut admin = connect(&cluster, &cluster.log_in(Role::Admin, "ann").await).await;
    let token = JoinToken::draw(Fingerprint::of(&Vec::new().into()));
    let id = token.id().as_str().to_owned();
    let create = old::CreateTokenRequest { id: id.clone(), role: "viewer".into(), ..Default::default() };
    let authority = Fingerprint::of(&reply(admin.create_token(create).await).authority.into());
    assert!(
        reply(admin.list_tokens(old::ListTokensRequest {}).await)
            .tokens
            .iter()
            .any(|it| id.starts_with(&it.id))
    );

    let key = CertificateRequest::new().expect("a key");
    let login = old::LoginRequest {
        secret: token.secret.expose().to_vec(),
        name: "bob".into(),
        csr: key.der().to_vec(),
    };
    let no_certificate = tls::newcomer(authority).expect("a fingerprint");
    let channel = over_the_network(&cluster.address(1), no_certificate).await.expect("a connection");
    let mut anonymous = ManagerClient::new(channel);
    assert_eq!(error_code(anonymous.status(old::StatusRequest {}).await), Code::Forbidden);
    let granted = reply(anonymous.login(login).await);
    let mut viewer = connect(&cluster, &key.granted(granted.certificate, granted.trusted)).await;
    assert_eq!(reply(viewer.status(old::StatusRequest {}).await).nodes.len(), 3);
    assert_eq!(error_code(viewer.commit(web(1)).await), Code::Forbidden);
    assert_eq!(error_code(viewer.backup(old::BackupRequest {}).await), Code::Forbidden);

    let mut operator = connect(&cluster, &cluster.log_in(Role::Operator, "eve").await).await;
    let setting = old::SetVariableRequest {
        key: "infrakit/max-instances".into(),
        value: "1".into(),
        ..Default::default()
    };
    assert_eq!(
        error_code(operator.set_variable(setting).await),
        Code::Forbidden,
        "settings require an admin"
    );

    reply(admin.revoke_token(old::RevokeTokenRequest { id, ..Default::default() }).await);
    let mut refusal = async || viewer.status(old::StatusRequest {}).await.err().map(api::Error::from);
    until("the viewer is refused", async || refusal().await.filter(|it| it.code == Code::Forbidden)).await;
    assert_eq!(reply(admin.get_authority(old::GetAuthorityRequest {}).await).trusted.len(), 1);
    reply(admin.rotate_authority(old::RotateAuthorityRequest::default()).await);
    let events = async || String::from_utf8(cluster.run(&["events"], b"").stdout).ok();
    until("the rotation is announced", async || {
        events().await.filter(|it| it.contains("AuthorityAnnounced"))
    })
    .await;
}
