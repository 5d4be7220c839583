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

#[test]
fn what_the_fuzzer_found_is_refused_or_converted_to_valid_json() {
    for input in ["[\n\x0c]\x0c", "{\"a\":\u{a0}1}", "[\"\t\"]"] {
        if let Ok(converted) = to_json("file", input.as_bytes(), Yaml::Unsaid) {
            serde_json::from_str::<serde_json::Value>(&converted.json).expect(input);
        }
    }
}
