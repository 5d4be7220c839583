use serde_json::json;

use super::*;

const MASK: &str = "HIDDEN-0000000000000000";

fn masked(mut spec: Value) -> Value {
    replace(&mut spec, &mut |it| Some(it.masked(0)));
    spec
}

/// Each `<…>` marks what must be hidden.
fn check(spec: Value) {
    let text = spec.to_string();
    let mut parts = text.split(['<', '>']).enumerate().map(|(at, it)| if at % 2 == 1 { MASK } else { it });
    let expected: Value = serde_json::from_str(&String::from_iter(&mut parts)).unwrap();
    let shown = masked(serde_json::from_str(&text.replace(['<', '>'], "")).unwrap());
    assert_eq!(shown, expected);
    assert!(!has_any(&shown), "a mask is masked again in {shown}");
}

#[test]
fn a_credential_is_found_by_its_place() {
    check(json!({"Password": "<a b>", "api-key": "<k>", "Headers": {"Authorization": "<Bearer x>"}}));
    check(
        json!({"Env": ["POSTGRES_PASSWORD=<a b;c>", "https_proxy=http://ci:<p@w>@proxy.test:3128", "PWD=/"]}),
    );
    check(json!({"Env": ["MYSQL_PWD=<a>", "TS_AUTHKEY=<b>", "SECRET_KEY_BASE=<c>", "ENCRYPTION_KEY=<d>"]}));
    check(json!({"env": [{"name": "DB_PASS", "value": "<x>"}, {"name": "USER", "value": "y"}]}));
    check(json!({"Cmd": ["run", "--token", "<x>", "--secret", "--verbose", "--password=<y>"]}));
    check(json!({"Notifications": {"ops": {"URL": "https://<chat.test/a>", "Format": "slack"}}}));
    check(
        json!({"kind": "Secret", "data": {"a": "<eA==>"}, "stringData": {"b": "<${x}>", "c": "secret://c"}}),
    );
    assert_eq!(masked(json!({"password": 1234})), json!({"password": MASK}));
}

#[test]
fn a_credential_is_found_in_a_script_or_a_manifest() {
    for text in [
        "export TOKEN=<a>; login --password <b> && DB_PASSWORD='<c d>' run",
        r#"password = "<a\"b>" # {"token":"<c>"}"#,
        "curl https://<token>@git.test/a 'https://a.test/?token=<b>&c=d' https://hooks.slack.com/<services/T/B/c>",
        "db:\n  password: <a b>\n  passphrase: <|\n    c\n    d>\n  user: e\n",
        "env:\n- name: API_TOKEN\n  value: <a>\n- name: USER\n  value: b\n",
        "kind: Secret\nstringData:\n  <a: b\n\n  c: |\n    d>\ntype: Opaque\n---\nkind: ConfigMap\ndata: {e: f}\n",
        r#"{"kind":"Secret","data":<{"a":"eA=="}}>"#,
        "kind: Secret\nstringData: <{\"AWS_REGION\":\"a\",\"b\":\"c\"}>\n",
        "-----BEGIN EC PRIVATE KEY-----<\na\n>-----END EC PRIVATE KEY-----\nb\n-----BEGIN PRIVATE KEY-----<\nc\n>-----END PRIVATE KEY-----",
    ] {
        check(json!({"Init": [text]}));
    }
}

#[test]
fn references_and_ordinary_text_stay() {
    for text in [
        "PASSWORD=secret://db http://ci:secret://pw@proxy.test ssh://git@git.test/a",
        r#"TOKEN=$(cat a) PASSWORD="$OTHER" SECRET=${a} API_KEY={{ .Key }} TOKEN= run --token-file a"#,
        "echo infrakit://join-token | tee token",
        "volumes:\n- secret:\n    secretName: a\n- secret: {secretName: b}\nautomountServiceAccountToken: false\n",
        "kind: Secret\nstringData: {\"token\":\"secret://a\",\"b\": \"secret://b\"}\n",
        "kind: Secret\nstringData: {\"AWS_REGION\":\"a\",\"b\":\"secret://b\"}\n",
        "kind: SecretStore\ndata: {a: b}",
        "é=\u{a0}… password",
    ] {
        check(json!({"Init": text, "Token": "secret://a", "token-file": "/a"}));
    }
}

#[test]
fn only_the_secrets_of_add_ons_are_marked_as_such() {
    let secret = json!({"kind": "Secret", "data": {"a": "b"}});
    let mut kinds = Vec::new();
    replace(
        &mut json!({"AddOns": [secret, "kind: Secret\ndata: {a: b}", {"token": "c"}], "Other": secret}),
        &mut |it| {
            kinds.push(it.kind);
            None
        },
    );
    assert_eq!(kinds, [LiteralKind::AddOnData, LiteralKind::AddOnData, LiteralKind::Text, LiteralKind::Text]);
}

#[test]
fn a_message_loses_its_credentials_but_not_its_prose() {
    assert_eq!(
        hide_in_message(r#"bad {"password":"a"} in DB_PASSWORD=b at http://ci:c@proxy.test"#),
        r#"bad {"password":"[hidden]"} in DB_PASSWORD=[hidden] at http://ci:[hidden]@proxy.test"#
    );
    for text in
        ["invalid token: expired", "--token is required", "PASSWORD=[secret db]", "use `--set token=…`"]
    {
        assert_eq!(hide_in_message(text), text);
    }
}
