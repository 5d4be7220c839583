//! Which requests of kubelets are approved.

use std::time::Duration;

use data_encoding::BASE64;
use kit::memo::Memo;
use rcgen::{CertificateParams, DnType, KeyPair, SanType};

use super::api_server::FakeApi;
use super::*;
use crate::machine::{Machine, NODE_TAG};
use crate::serving_certificates::{approve, member_key};

const USER: &str = "system:node:a";

fn params(subject: &str, names: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(|it| it.to_string()))).unwrap();
    params.distinguished_name.push(DnType::CommonName, subject);
    params
}

fn request(user: &str, params: &CertificateParams) -> Value {
    let pem = params
        .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
        .unwrap()
        .pem()
        .unwrap();
    let spec = json!({"signerName": "kubernetes.io/kubelet-serving", "username": user, "request": BASE64.encode(pem.as_bytes())});
    json!({"kind": "CertificateSigningRequest", "metadata": {"name": "csr"}, "spec": spec})
}

/// Whether the request is approved, and the refusals. The only member is the Node `a`.
async fn review(request: Value, is_read_only: bool) -> (bool, Vec<String>) {
    let listed =
        json!({"Addresses": ["10.0.0.2", "2001:db8::1"], "PrivateDnsName": "ip-10-0-0-2.ec2.internal"});
    let instance = types::Description {
        id: "i".into(),
        logical_id: None,
        tags: Tags::from([(NODE_TAG.into(), "a".into())]),
        properties: Some(Opaque::from_json(listed.to_string())),
        state: None,
    };
    let members = Memo::new(Duration::from_secs(600));
    members.insert(&member_key("prod", "a"), Machine::of(&instance).unwrap());
    let api = FakeApi::with(&[request]);
    let refusals = approve(&api.server(), &members, "prod", "10.96.0.0/16", is_read_only).await.unwrap();
    let is_approved = api.objects.lock().unwrap()[0]["status"]["conditions"][0]["type"] == "Approved";
    (is_approved, refusals)
}

#[tokio::test]
async fn a_member_gets_a_certificate_for_its_own_names() {
    let own = request(USER, &params(USER, &["a", "10.0.0.2", "2001:db8::1", "ip-10-0-0-2.ec2.internal"]));
    assert_eq!(review(own.clone(), false).await, (true, vec![]));
    assert_eq!(review(own, true).await, (false, vec![]));
}

#[tokio::test]
async fn a_request_with_any_other_name_is_reported() {
    let mut with_uri = params(USER, &["10.0.0.2"]);
    with_uri.subject_alt_names.push(SanType::URI("spiffe://a".try_into().unwrap()));
    for (params, expected) in [
        (params(USER, &["a", "10.0.0.2", "10.0.0.3"]), "`10.0.0.3` does not belong"),
        (params(USER, &["10.0.0.2", "kubernetes.default.svc"]), "`kubernetes.default.svc` does not belong"),
        (params("system:node:b", &["10.0.0.2"]), "subject"),
        (params(USER, &["10.96.0.1"]), "is in ServiceSubnet"),
        (params(USER, &[]), "no address"),
        (with_uri, "neither"),
    ] {
        let (is_approved, refusals) = review(request(USER, &params), false).await;
        assert!(!is_approved && refusals.concat().contains(expected), "{expected}: {refusals:?}");
    }
}

#[tokio::test]
async fn other_users_other_signers_and_denied_requests_are_left_alone() {
    let own = params(USER, &["10.0.0.2"]);
    let mut for_client = request(USER, &own);
    for_client["spec"]["signerName"] = "kubernetes.io/kube-apiserver-client".into();
    let mut denied = request(USER, &own);
    denied["status"] = json!({"conditions": [{"type": "Denied", "status": "True"}]});
    for request in [request("system:node:b", &own), request("a", &own), for_client, denied] {
        assert_eq!(review(request, false).await, (false, vec![]));
    }
}
