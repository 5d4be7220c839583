use super::*;

#[test]
fn only_strings_with_placeholders_are_rewritten() {
    let json = r#"{ "secret://a" : [1.0, "\u007b\ud83d\ude00", "secret:\/\/a", "\\secret://a\u0022", "@depend('o/n/ID')@"] }"#;
    let value =
        |it: &Placeholder| Ok(Some(if matches!(it, Placeholder::Secret(_)) { "x".into() } else { 7.into() }));
    let expected = r#"{ "x" : [1.0, "\u007b\ud83d\ude00", "secret:\/\/a", "\\x\"", 7] }"#;
    assert_eq!(resolve(json, Origin::Author, Form::Plain, bounded(value)).as_deref(), Ok(expected));
}

#[test]
fn a_secret_is_escaped_for_its_json_string() {
    let password = "pa\"ss\\\nä";
    let value = bounded(|_| Ok(Some(password.into())));
    let resolved = resolve(r#""PW=secret://db.""#, Origin::Author, Form::Plain, value).unwrap();
    assert_eq!(serde_json::from_str::<String>(&resolved).unwrap(), format!("PW={password}."));
}

#[test]
fn a_short_text_cannot_insert_without_limit() {
    let (json, value) = (format!("\"{}\"", "secret://a ".repeat(17)), Value::from("x".repeat(64 << 10)));
    assert_eq!(
        resolve(&json, Origin::Author, Form::Plain, bounded(|_| Ok(Some(value.clone())))),
        Err(Unresolved::TooLarge)
    );
}

#[test]
fn near_misses_are_found_and_ordinary_text_is_not() {
    for text in [
        "@depend(\"a/b/ID\")@",
        "@depend(a/b/ID)@",
        "@depend('a/b/ID')",
        "depend('a/b/ID')@",
        "@depend('a/b/Id')@",
        "@Depends('a/b/ID')@",
        "@depend('b/ID')@",
        "Secret://pw",
        "secrets://pw",
        "PW=secret:/pw",
        "secret:// pw",
        "infrakit:/managers",
    ] {
        assert!(near_miss(text, false).is_some(), "{text}");
    }
    for text in [
        "@depend('a/b/ID')@ secret://pw infrakit://managers",
        "secret:/run/secret",
        "depend() {",
        "@dependabot",
    ] {
        assert_eq!(near_miss(text, false), None);
    }
}
