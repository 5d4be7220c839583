use serde_json::{Value, json};

use super::clusters::{declare, refusal, with_cluster};
use super::*;
use crate::access::{LoginRules, Owner, Role, Session, TokenId};
use crate::command::NewToken;
use crate::limits::MAX_OIDC_LOGINS;
use crate::objects::cluster::{OidcIdentity, Person, Requirement};

fn set_access(machine: &mut Machine, mut access: Value) {
    access["SSHKey"] = "key.pub".into();
    assert_eq!(refusal(machine, declare(json!({"Access": access}), &[])), "");
}

fn login(name: &str) -> Owner {
    Owner::of_login(Person::User(name.into()))
}

fn oidc(group: &str) -> Owner {
    Owner::of_login(Person::Oidc(OidcIdentity {
        name: "oidc:ann".into(),
        issuer: "https://a".into(),
        client_id: "c".into(),
        subject: "1".into(),
        groups: vec![group.into()],
    }))
}

fn create(id: &str, role: Role, login_rules: LoginRules) -> Change {
    let id = TokenId::new(id);
    Change::CreateToken(NewToken {
        id,
        role,
        lasts: None,
        once: true,
        instance: None,
        seat: None,
        replaces: None,
        login_rules,
    })
}

fn owned(id: &str, role: Role, owner: Owner) -> Change {
    let name = owner.rights.as_ref().map(|_| owner.person.name().to_owned());
    create(id, role, LoginRules { name, owner: Some(owner), ..LoginRules::default() })
}

fn tokens(machine: &Machine) -> Vec<&str> {
    machine.state.tokens.keys().map(TokenId::as_str).collect()
}

#[test]
fn the_entry_that_removes_or_demotes_an_admin_ends_all_that_is_theirs() {
    for after in [json!({"bob": "viewer"}), json!({"ann": "operator", "bob": "viewer"})] {
        let mut machine = with_cluster(5);
        set_access(&mut machine, json!({"Users": {"ann": "admin", "bob": "viewer"}}));
        let by_ann = Owner { inviter: Some("ann".into()), ..login("bob") };
        let session = Some(Session { parent: Some(TokenId::new("ann")) });
        for change in [
            owned("ann", Role::Admin, login("ann")),
            owned("her-pipeline", Role::Viewer, login("ann").inherited()),
            create(
                "her-session",
                Role::Viewer,
                LoginRules { session, owner: Some(login("ann").inherited()), ..LoginRules::default() },
            ),
            owned("unused", Role::Viewer, by_ann.clone()),
            owned("used", Role::Viewer, by_ann),
            Change::Login { token: TokenId::new("used"), name: "bob".into(), key: "k".into() },
            create("nobody's", Role::Admin, LoginRules::default()),
        ] {
            assert_eq!(refusal(&mut machine, change), "");
        }
        set_access(&mut machine, json!({"Users": after}));
        assert_eq!(tokens(&machine), ["nobody's", "used"]);
        // A request that was checked before the removal arrives after it.
        for late in [login("ann"), login("ann").inherited()] {
            assert!(refusal(&mut machine, owned("late", Role::Admin, late)).contains("has ended"));
        }
        set_access(&mut machine, json!({"Users": {"ann": "admin", "bob": "viewer"}}));
        assert_eq!(tokens(&machine), ["nobody's", "used"], "the name does not bring a login back");
    }
}

#[test]
fn a_login_follows_its_users_role_and_expiry_until_it_has_expired() {
    let mut machine = with_cluster(5);
    set_access(&mut machine, json!({"Users": {"ann": "viewer"}}));
    machine.apply(owned("ann", Role::Viewer, login("ann")));
    set_access(&mut machine, json!({"Users": {"ann": {"Role": "operator", "Expires": "2100-01-01"}}}));
    let token = machine.state.tokens[&TokenId::new("ann")].clone();
    assert!(token.is_of_cluster_operator() && token.role == Role::Viewer);
    machine.state.time = token.owner_until().unwrap();
    let log_in = Change::Login { token: TokenId::new("ann"), name: "ann".into(), key: "k".into() };
    assert!(refusal(&mut machine, log_in).contains("expired"));
    set_access(&mut machine, json!({"Users": {"ann": "operator"}}));
    assert_eq!(tokens(&machine), [""; 0]);
}

#[test]
fn a_named_token_becomes_its_users_and_ends_when_they_lose_a_right() {
    let named =
        |id: &str, role| create(id, role, LoginRules { name: Some("ann".into()), ..LoginRules::default() });
    let mut machine = with_cluster(5);
    machine.apply(named("admin", Role::Admin));
    machine.apply(named("viewer", Role::Viewer));
    set_access(&mut machine, json!({"Users": {"ann": "operator"}}));
    assert_eq!(tokens(&machine), ["viewer"]);
    set_access(&mut machine, json!({"Users": {"ann": "viewer"}}));
    assert_eq!(tokens(&machine), [""; 0]);
}

#[test]
fn oidc_logins_are_limited_and_end_with_their_group() {
    let access = |groups| json!({"OIDC": {"Issuer": "https://a", "ClientID": "c", "Groups": groups}});
    let mut machine = with_cluster(5);
    set_access(&mut machine, access(json!({"ops": "admin", "all": "viewer"})));
    assert!(refusal(&mut machine, owned("raised", Role::Admin, oidc("all"))).contains("another role"));
    for at in 0..2 * MAX_OIDC_LOGINS {
        assert_eq!(refusal(&mut machine, owned(&format!("a{at:03}"), Role::Admin, oidc("ops"))), "");
    }
    machine.apply(owned("viewer", Role::Viewer, oidc("all")));
    assert_eq!(tokens(&machine).len(), MAX_OIDC_LOGINS);
    set_access(&mut machine, access(json!({"all": "viewer"})));
    assert_eq!(tokens(&machine), ["viewer"]);
}

#[test]
fn some_admin_always_keeps_a_key_that_someone_holds() {
    let with_keys = |keys: &[&str], confirmed: &[Requirement]| {
        declare(json!({"Access": {"Users": {"ann": {"Role": "admin", "SSHKey": keys}}}}), confirmed)
    };
    let mut machine = with_cluster(5);
    assert_eq!(refusal(&mut machine, with_keys(&["a"], &[Requirement::SshKeyChecked])), "");
    assert_eq!(refusal(&mut machine, with_keys(&["a", "b"], &[])), "");
    assert!(refusal(&mut machine, with_keys(&["c"], &[])).contains("lock you out"));
    // No client sends this, because the spec is not valid.
    let mut without = with_keys(&["a"], &Requirement::ALL);
    let Change::DeclareObjects { objects, .. } = &mut without else { unreachable!() };
    let document = &mut objects[0].spec.document;
    *document = Opaque::from_json(document.as_json().replace(r#"["a"]"#, "[]"));
    assert!(refusal(&mut machine, without).contains("no admin would have an SSH key"));
}
