use serde_json::{Value, json};

use super::*;
use crate::field::Notes;

fn read(access: &Value) -> (People, String) {
    let notes = Notes::default();
    let people = People::read(&Field::root(access, &notes), true);
    let problems = notes.into_lists().0;
    (people, Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n"))
}

fn with_user(entry: &Value) -> People {
    let (people, problems) = read(&json!({"Users": {"ann": entry}}));
    assert_eq!(problems, "");
    people
}

#[test]
fn an_entry_that_would_give_more_than_it_says_is_refused() {
    let issuer = |url: &str| json!({"OIDC": {"Issuer": url, "ClientID": "a", "Groups": {"g": "admin"}}});
    let user = |entry: Value| json!({"Users": {"ann": entry}});
    for (access, words) in [
        (user(json!({"Role": "viewer", "SSHKey": "ssh-ed25519 A"})), "only an admin can have a key"),
        (user(json!({"Role": "admin", "Namespaces": ["shop"]})), "cannot be limited"),
        (user(json!({"Role": "operator", "Namespaces": []})), "1 to 50"),
        (user(json!({"Role": "operator", "Namespaces": ["kube-system"]})), "system namespace"),
        (user(json!({"Role": "operator", "Namespaces": ["*"]})), "not the name of a namespace"),
        (user(json!({"Role": "operator", "Namespace": ["shop"]})), "did you mean `Namespaces`"),
        (user(json!({"Role": "admin", "Expires": "2027-01-31T18:00"})), "time with a zone"),
        (user(Value::Null), "required"),
        (json!({"Users": {"root": "admin"}}), "not valid"),
        (json!({"Users": {"oidc:ann": "admin"}}), "not valid"),
        (issuer("http://id.example.com"), "https URL"),
        (issuer("http://127.0.0.1:80.example.com"), "https URL"),
        (json!({"OIDC": {"Issuer": "https://id.example.com", "ClientID": "a"}}), "Groups and Subjects"),
    ] {
        let (_, problems) = read(&access);
        assert!(problems.contains(words), "{access}: {problems}");
    }
}

#[test]
fn a_date_includes_its_whole_day() {
    let end = |text| with_user(&json!({"Role": "viewer", "Expires": text})).users["ann"].expires;
    assert_eq!(end("1970-01-01"), Some(Timestamp(86_399_000)));
    assert_eq!(end("1970-01-01T03:00+02:00"), Some(Timestamp(3_600_000)));
}

#[test]
fn only_a_change_that_adds_nothing_is_included() {
    let ascending = [
        json!({"Role": "viewer", "Namespaces": ["shop"], "Expires": "2027-01-01"}),
        json!({"Role": "viewer", "Namespaces": ["shop"], "Expires": "2027-01-02"}),
        json!({"Role": "viewer", "Namespaces": ["shop"]}),
        json!({"Role": "operator", "Namespaces": ["shop"]}),
        json!({"Role": "operator", "Namespaces": ["shop", "blog"]}),
        json!("admin"),
        json!({"Role": "admin", "SSHKey": "ssh-ed25519 A"}),
    ];
    let all = Vec::from_iter([People::default()].into_iter().chain(ascending.iter().map(with_user)));
    for (at, people) in all.iter().enumerate() {
        for (other_at, other) in all.iter().enumerate() {
            assert_eq!(people.includes(other), at >= other_at, "{people:?} and {other:?}");
        }
    }
}

#[test]
fn the_rights_of_several_groups_add_up_for_one_issuer_and_client() {
    let groups = json!({
        "all": "viewer",
        "support": {"Role": "viewer", "Namespaces": ["shop", "blog"]},
        "shop": {"Role": "operator", "Namespaces": ["shop"]},
    });
    let (people, _) = read(&json!({"OIDC": [{"Issuer": "https://a", "ClientID": "c", "Groups": groups}]}));
    let rights = |issuer: &str, client_id: &str, groups: &[&str]| {
        let identity = OidcIdentity {
            name: "oidc:ann".into(),
            issuer: issuer.into(),
            client_id: client_id.into(),
            subject: "all".into(),
            groups: groups.iter().map(ToString::to_string).collect(),
        };
        people.rights_of(&Person::Oidc(identity)).map(|it| it.to_string())
    };
    let sum = rights("https://a", "c", &["shop", "support", "all"]);
    assert_eq!(sum.as_deref(), Some("viewer; viewer in blog; operator in shop"));
    assert_eq!(rights("https://a", "c", &[]), None);
    assert_eq!(rights("https://a/", "c", &["all"]), None);
    assert_eq!(rights("https://a", "d", &["all"]), None);
}
