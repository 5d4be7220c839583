use super::*;
use crate::secret::SecretName;

const PASSWORD: &str = "it's \"p@ss w\u{f6}rd\" <${1}>";

fn clean(value: &str, text: &str) -> String {
    Redactor::of([(&SecretName::new("db"), &Secret::new(value.as_bytes()))].into_iter()).redacted(text)
}

#[test]
fn a_secret_is_found_in_common_encodings() {
    for encoded in [
        PASSWORD,
        r#"it's \"p@ss w\u00f6rd\" \u003c${1}\u003e"#,
        r#"it's \\\"p@ss w\\u00f6rd\\\" <${1}>"#,
        r#"it\'s "p@ss w\xc3\xb6rd" <${1}>"#,
        r#"it'\''s "p@ss wörd" <${1}>"#,
        r#"it's "p@ss wörd" <$${1}>"#,
        "it%27s%20%22p%40ss%20w%C3%B6rd%22%20%3C%24%7B1%7D%3E",
        "it%27s+%22p%40ss+w%c3%b6rd%22+%3C%24%7B1%7D%3E",
        "it&#39;s &quot;p@ss w&#xf6;rd&quot; &lt;${1}&gt;",
        "aXQncyAicEBzcyB3w7ZyZCIgPCR7MX0+",
        "aXQncyAicEBzcyB3\r\nw7ZyZCIgPCR7MX0-",
        "aXQncyAicEBzcyB3w7ZyZCIgPCR7MX0%2B",
        "697427732022704073732077c3b6726422203c247b317d3e",
    ] {
        assert_eq!(clean(PASSWORD, &format!("no: [{encoded}].")), "no: [[secret db]].", "{encoded}");
    }
}

#[test]
fn a_secret_within_encoded_text_is_found_at_every_alignment() {
    // `hunter22` after `u:`, `us:` and `usr:`, as in an Authorization header.
    for encoded in ["dTpodW50ZXIyMg==", "dXM6aHVudGVyMjI=", "dXNyOmh1bnRlcjIy"] {
        let clean = clean("hunter22", &format!("Basic {encoded}"));
        assert!(
            clean.starts_with("Basic d") && clean.contains("[secret db]") && clean.len() <= 25,
            "{clean}"
        );
    }
}

#[test]
fn a_long_part_of_a_secret_is_found_and_ordinary_text_stays() {
    let key = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7";
    for from in 0..key.len() - MIN_FRAGMENT {
        let margin = ".".repeat(ANCHOR);
        let shown = clean(key, &format!("<{margin}{}{margin}>", &key[from..from + MIN_FRAGMENT]));
        assert_eq!(shown.replace('.', ""), "<[secret db]>");
    }
    let ordinary = r"InsufficientInstanceCapacity: 100% of C:\temp & i-0123456789abcdef0, MIIEvQIB";
    assert_eq!(clean(key, ordinary), ordinary);
}

#[test]
fn join_tokens_are_found_without_being_known() {
    let redactor = Redactor::default();
    assert_eq!(redactor.redacted("--token IKTKN-1-abc234-def567 x"), "--token [secret join-token] x");
    assert_eq!(redactor.redacted("'SWMTKN-1-0abc-1def'"), "'[secret swarm-join-token]'");
    assert_eq!(redactor.redacted("SUtUS04tMS1hYmMyMzQtZGVmNTY3"), "[secret join-token]");
}

#[test]
fn a_secret_is_found_after_a_plugin_has_joined_lines_or_cut_the_beginning() {
    for text in ["deploy hunter 7", "deploy | hunter\t7"] {
        assert_eq!(clean("deploy\nhunter\t7", text), "[secret db]");
    }
    assert_eq!(clean("correct horse", "exec: …horse is the wrong one"), "exec: …[hidden] wrong one");
}

#[test]
fn a_secret_is_found_across_the_windows_of_a_long_text() {
    let long = String::from_iter((0..2000).map(|it| format!("{it},")));
    for (value, written) in [(PASSWORD, "aXQncyAicEBzcyB3w7ZyZCIgPCR7MX0%2B"), (&long, &long)] {
        for before in [WINDOW - 9, WINDOW, WINDOW + OVERLAP - 9].map(|it| " ".repeat(it)) {
            assert!(clean(value, &format!("{before}{written} é")) == format!("{before}[secret db] é"));
        }
    }
}

#[test]
fn no_text_tells_whether_one_more_byte_of_a_secret_was_guessed() {
    let secret = "https://example.test/services/Kx7Qp2Lm9Vb4Tz8Wd3Hs6";
    // Only a guess that completes a block or the value can show, and the next one has to be a whole block.
    for known in (1..secret.len() - 1).filter(|it| (it + 1) % ANCHOR != 0) {
        let other = format!("{}#{}", &secret[..known], &secret[known + 1..]);
        for from in 0..known {
            let guess = &secret[from..=known];
            for text in [format!("GET {guess} and so on"), format!("GET {guess}…")] {
                assert_eq!(clean(secret, &text), clean(&other, &text), "{text}");
            }
        }
    }
    let other = secret.replace("s6", "s7");
    assert_eq!(
        clean(secret, "a …Hs6 and more text than is hidden"),
        clean(&other, "a …Hs6 and more text than is hidden")
    );
}

#[test]
fn redacting_twice_hides_nothing_more() {
    let once = clean(PASSWORD, "…the beginning was cut off, and so was the end of this long text…");
    assert_eq!(clean(PASSWORD, &once), once);
}
