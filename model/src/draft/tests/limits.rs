//! Large inputs take linear time, and cause short reports.

use super::*;

fn numbered(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

/// With quadratic work, each of these takes minutes, and the test runner's timeout ends it.
#[test]
fn large_files_are_refused_with_a_short_list_of_problems() {
    let keys = numbered(60_000, |n| format!("  k{n}: 1\n"));
    for text in [
        "---\n".repeat(300_000),
        "--- 1\n".repeat(300_000),
        format!("a:\n{keys}{}", "  <<: {}\n".repeat(60_000)),
        format!("a:\n{}{}", numbered(100_000, |n| format!("- &a{n} 1\n")), "- *a0\n".repeat(100_000)),
        format!("kind: group\n{}", keys.replace("  ", "")),
        format!("[{}0]", "0,".repeat(400_000)),
        WEB.replace("image: v1", &format!("? {}\n      : [{}]", "k".repeat(1 << 20), "on,".repeat(200_000))),
        WEB.replace("vanilla", &"v".repeat(1 << 20)),
    ] {
        let refused = read("f", text.as_bytes(), Yaml::Unsaid).map(drop).expect_err(&text[..20]);
        assert!(
            refused.list.len() <= MAX_PROBLEMS + 1 && refused.to_string().len() < 200_000,
            "{}",
            &text[..20]
        );
    }
}

/// The syntax error at the end of each file would be reported if the reader got that far.
#[test]
fn a_file_that_cannot_be_a_spec_is_not_read_to_its_end() {
    let documents = format!("{}]", "---\na: 1\n".repeat(400_000));
    let refused = read("f", documents.as_bytes(), Yaml::Unsaid).expect_err("no groups");
    assert_eq!(refused.list.len(), MAX_PROBLEMS + 1, "{refused}");
    let anchors = format!("{}]", numbered(200_000, |n| format!("a{n}: &a{n} 1\n")));
    assert!(
        problems(&anchors).starts_with("web.yaml:1001:1: the document has more than 1000 top-level keys")
    );
    for (text, expected) in [(documents, "f:4:1: expected one document"), (anchors, "top-level keys")] {
        let refused = options("f", text.as_bytes()).expect_err(expected).to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn many_groups_and_many_keys_for_a_plugin_are_accepted() {
    let groups = numbered(5000, |n| format!("---\n{}", WEB.replace("name: web", &format!("name: g{n}"))));
    assert_eq!(specs(&groups).len(), 5000);
    let keys = numbered(5000, |n| format!("      k{n}: 1\n"));
    specs(&WEB.replace("      image: v1\n", &keys));
    assert!(to_json("f", keys.as_bytes(), Yaml::Unsaid).is_ok());
}

#[test]
fn what_the_fuzzer_found_is_refused_or_converted_to_valid_json() {
    for input in ["[\n\x0c]\x0c", "{\"a\":\u{a0}1}", "[\"\t\"]"] {
        if let Ok(converted) = to_json("file", input.as_bytes(), Yaml::Unsaid) {
            serde_json::from_str::<serde_json::Value>(&converted.json).expect(input);
        }
    }
}
