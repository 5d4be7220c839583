//! Files as editors, shells, word processors and web pages save them.

use super::*;

const JSON: &str = r#"{
  "ID": "web",
  "Properties": {
    "Allocation": {"Size": 3},
    "Instance": {"Plugin": "simulator/compute", "Properties": {"image": "v1"}},
    "Flavor": {"Plugin": "vanilla", "Properties": {"Init": ["echo hi"]}}
  }
}
"#;

fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes_of).collect()
}

fn warnings(text: &str) -> String {
    read("f", text.as_bytes(), Yaml::Unsaid)
        .unwrap_or_else(|problems| panic!("{problems}"))
        .warnings
        .to_string()
}

/// Asserts that `text` is refused with exactly one problem, on this line.
#[track_caller]
fn assert_cause(text: &str, line: usize, expected: &str) {
    let report = problems(text);
    let is_right = report.starts_with(&format!("web.yaml:{line}:")) && report.contains(expected);
    assert!(is_right && report.lines().count() == 1, "{text}\ngave: {report}");
}

/// The text with each pair of straight double quotes made curly.
fn curled(text: &str) -> String {
    let mut quotes = ['“', '”'].into_iter().cycle();
    text.chars().map(|c| if c == '"' { quotes.next().unwrap_or(c) } else { c }).collect()
}

#[test]
fn a_byte_order_mark_selects_the_encoding() {
    for text in [WEB, JSON] {
        let text = text.replace("echo hi", "echo é 🚀");
        let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for bytes in
            [saved.clone().into_bytes(), utf16(&saved, u16::to_le_bytes), utf16(&saved, u16::to_be_bytes)]
        {
            assert_eq!(decode_text(&bytes).expect("text"), saved["\u{feff}".len()..]);
            let draft = read("f", &bytes, Yaml::Unsaid).expect("valid");
            assert_eq!((draft.specs, draft.warnings.list), (specs(&text), Vec::new()));
        }
    }
    assert_eq!(decode_text(b"").expect("empty"), "");
}

#[test]
fn an_unsupported_encoding_is_named() {
    let marked = format!("\u{feff}{WEB}");
    let utf32 =
        |text: &str, bytes_of: fn(u32) -> [u8; 4]| text.chars().map(u32::from).flat_map(bytes_of).collect();
    for (bytes, expected) in [
        (utf16(WEB, u16::to_le_bytes), "UTF-16 without a byte-order mark"),
        (utf16(JSON, u16::to_be_bytes), "UTF-16 without a byte-order mark"),
        (utf32(&marked, u32::to_le_bytes), "UTF-32"),
        (utf32(&marked, u32::to_be_bytes), "UTF-32"),
        (utf32(WEB, u32::to_le_bytes), "UTF-32"),
        (utf32(WEB, u32::to_be_bytes), "UTF-32"),
        (b"kind: group\n# caf\xe9\n".to_vec(), "f:2:6: not valid UTF-8"),
        (b"\xff\xfea\0b".to_vec(), "f:1:2: not valid UTF-8"),
        (b"\xff\xfea\0\x00\xd8b\0".to_vec(), "f:1:2: not valid UTF-8"),
        (
            utf16(&format!("\u{feff}#{}", "語".repeat(LARGEST_FILE / 3 + 1)), u16::to_le_bytes),
            "larger than the limit",
        ),
    ] {
        let report = read("f", &bytes, Yaml::Unsaid).expect_err(expected).to_string();
        assert!(report.contains(expected) && report.lines().count() == 1, "{report}");
    }
}

#[test]
fn another_group_plugin_is_one_error() {
    let text = r#"{"ID": "web", "Plugin": "scaler", "Properties": {"Replicas": 3}}"#;
    assert_cause(text, 1, "Plugin: the group plugin `scaler` is not supported");
    assert_cause(&JSON.replace("\"ID\": \"web\"", "\"Plugin\": \"group\""), 1, "`ID` is missing");
    // The list form accepts any name.
    assert_eq!(specs(&format!(r#"[{{"Plugin": "group-stateless", "Properties": {JSON}}}]"#)), specs(WEB));
}

#[test]
fn a_kubernetes_field_name_is_one_error() {
    assert_cause(
        &WEB.replace("\nproperties:", "\nspec:"),
        4,
        "unknown field `spec`; rename it to `properties`",
    );
    assert_cause(&JSON.replacen("Properties", "Spec", 1), 3, "rename it to `Properties`");
    assert_cause(&WEB.replace("Size", "replicas"), 6, "rename it to `Size`");
    assert_cause(&format!("apiVersion: v1\n{WEB}"), 1, "rename it to `version`");
    assert_cause(&format!("spec: 1\n{WEB}"), 1, "known fields");
}

#[test]
fn a_look_alike_character_that_breaks_a_file_is_one_error() {
    let list = WEB.replace("Size: 3", "LogicalIDs:\n      - a\n      - b");
    for (text, line, expected) in [
        (curled(JSON), 2, "a curly quote (“), here and on 4 other lines; replace curly quotes with straight"),
        (curled(&JSON.replace('\n', "")), 1, "a curly quote"),
        (curled(&JSON.replace("Size", "Sise")), 2, "a curly quote"),
        (JSON.replace("\"web\"", "“web”"), 2, "a curly quote"),
        (JSON.replace("\"v1\"", "“v1”"), 5, "a curly quote"),
        (JSON.replace("\"web\"", "\"web”"), 2, "a curly quote (”)"),
        (JSON.replace("\"Size\"", "“Size\""), 4, "a curly quote"),
        (WEB.replace("web", "‘web’"), 3, "a curly quote (‘)"),
        (WEB.replace("  ", "\u{a0}\u{a0}"), 3, "a non-breaking space (U+00A0), here and on 10 other lines"),
        (WEB.replace(' ', "\u{a0}"), 1, "a non-breaking space"),
        (WEB.replace("Size: 3", "Size:\u{a0}3"), 6, "a non-breaking space"),
        (WEB.replace("Size: 3", "Size: 3\u{202f}"), 6, "a non-breaking space (U+202F)"),
        (WEB.replace("    Size", "\u{3000}\u{3000}Size"), 6, "a typographic space (U+3000)"),
        (WEB.replace("Size", "Size\u{200b}"), 6, "a zero-width character (U+200B); delete it"),
        (format!("{WEB}\0"), 15, "an invisible character (U+0000)"),
        (JSON.replace("Size", "Size\u{200b}"), 4, "a zero-width character"),
        (format!("\u{200b}{JSON}"), 1, "a zero-width character"),
        (format!("{WEB}---\n\u{feff}{}", WEB.replace("web", "api")), 16, "a stray byte-order mark"),
        (WEB.replace("  ", "\t"), 3, "a tab where YAML requires spaces"),
        (WEB.replace("    Properties:\n      image", "\tProperties:\n      image"), 9, "a tab"),
        (list.replace("- ", "– "), 7, "a typographic dash (–, U+2013), here and on 1 other line"),
        (list.replace("- b", "– b"), 8, "a typographic dash"),
        (list.replace("- ", "• "), 7, "a bullet"),
        (format!("{WEB}  Updating: {{Windows: [\"Mon–Fri 22:00–04:00\"]}}"), 15, "a typographic dash"),
        (WEB.replace("Size: ", "Size："), 6, "a full-width character"),
        (
            format!("# “web”\n{}", WEB.replace("Size: ", "Size:\u{a0}").replace("hi", "a – b")),
            7,
            "non-breaking",
        ),
    ] {
        assert_cause(&text, line, expected);
    }
}

#[test]
fn a_comment_of_another_language_is_one_error() {
    for (text, line) in [
        (format!("// The web tier\n{JSON}"), 1),
        (format!("/*\n * The web tier\n */\n{JSON}"), 1),
        (JSON.replace("\"web\",", "\"web\", // its name"), 2),
        (WEB.replace("  Allocation", "  // Three\n  Allocation"), 5),
    ] {
        assert_cause(&text, line, "a comment in `//` or `/* */` style");
    }
    assert_eq!(warnings(&WEB.replace("v1", "[/*, //host/share, é]")), "");
}

#[test]
fn a_whole_number_may_have_a_decimal_point_or_quotes() {
    assert_eq!(specs(&JSON.replace('3', "3.0")), specs(JSON));
    assert_cause(&JSON.replace('3', "3.01"), 4, "`3.01` is not a whole number");
    assert_eq!(specs(&JSON.replace('3', "\"3\"")), specs(JSON));
}

#[test]
fn a_markdown_fence_is_one_error() {
    for (text, line) in [
        (format!("```yaml\n{WEB}```\n"), 1),
        (format!("\n  ```json\n{JSON}  ```"), 2),
        (format!("Save this as web.yaml:\n\n~~~\n{WEB}~~~\n"), 3),
        (format!("{WEB}```\n"), 15),
        (format!("{JSON}```\n"), 9),
    ] {
        assert_cause(&text, line, "a Markdown code fence");
    }
}

#[test]
fn an_unrendered_template_is_one_error() {
    for (text, line) in [
        (WEB.replace("Size: 3", "Size: {{ var \"size\" }}"), 6),
        (WEB.replace("Size: 3", "Size: \"{{ var `size` }}\""), 6),
        (WEB.replace("web", "web-{{ var \"env\" }}"), 3),
        (WEB.replace("echo hi", "echo {{ var `word` }}"), 14),
        (format!("# Groups\n{{{{ range $i := until 3 }}}}\n---\n{WEB}{{{{ end }}}}\n"), 2),
        (JSON.replace('3', "{{ var \"size\" }}"), 4),
        (JSON.replace("v1", "{{ var \"image\" }}"), 5),
        (JSON.replace("web", "{{ var `name` }}"), 2),
    ] {
        assert_cause(&text, line, "not rendered; pass `--var NAME=VALUE` or `--template`");
    }
    assert_cause(&WEB.replace("Size: 3", "Size: ${SIZE}"), 6, "`${SIZE}` contains a shell variable");
    let report = options("f", b"name: {{ var `name` }}").expect_err("a template").to_string();
    assert!(report.ends_with("render it first with `infrakit template`"), "{report}");
}

#[test]
fn harmless_text_is_not_blamed_for_another_problem() {
    let script = "\n        - |\n          ```\n          \t{{ .Name }} – “x”\u{a0}\n        - \"echo “{{ .ID }}”, ${HOME}\"";
    let yaml = format!("# {{{{ “a”\u{a0}\n{}", WEB.replace(" [echo hi]", script));
    let json = JSON.replace("echo hi", "echo “{{ .ID }}”, – ${HOME}").replace("  ", "\t");
    for text in [yaml, json.replace('\n', ""), json] {
        specs(&text);
        assert!(problems(&text.replace("Size", "Sise")).contains("did you mean `Size`?"), "{text}");
        assert!(problems(&text.replace(": 3", ": x3")).contains("xpected"), "{text}");
        assert!(problems(&format!("{text}]")).contains("not valid"), "{text}");
    }
}

#[test]
fn a_look_alike_character_that_becomes_data_is_kept_with_a_warning() {
    let text = WEB.replace("image: v1", "Env: [“Q=b”]");
    assert_eq!(specs(&text)[0].template.instance.properties.as_json(), r#"{"Env":["“Q=b”"]}"#);
    assert_eq!(
        warnings(&text),
        "f:10:13: a curly quote (“) is read as part of the key or value; replace curly quotes with straight quotes (\"), \
         or put straight quotes around the value to keep it"
    );
    for (from, to, expected) in [
        ("Size: 3", "LogicalIDs: [‘a’]", "f:6:18: a curly quote"),
        (
            "Size: 3",
            "LogicalIDs: [\"a\\0\"]",
            "f:6:18: properties.Allocation.LogicalIDs[0]: the logical ID \"a\\0\" has",
        ),
        ("image", "“image”", "f:10:7: a curly quote"),
        ("[echo hi]", "|\n        true\n        echo “hi”", "f:16:14: a curly quote"),
        ("echo hi", "echo\u{a0}hi", "f:14:18: a non-breaking space"),
        ("v1", "\"v1\u{200b}\"", "f:10:17: a zero-width character"),
        (" [echo hi]", "\n        – echo hi", "f:15:9: a typographic dash"),
        ("echo hi", "\"serve –port 80\"", "f:14:21: a typographic dash"),
    ] {
        let report = warnings(&WEB.replace(from, to));
        assert!(report.starts_with(expected) && report.lines().count() == 1, "{to}: {report}");
    }
    assert!(warnings(&JSON.replace("echo hi", "echo\u{a0}hi")).starts_with("f:6:66: a non-breaking space"));
    let (_, report) = options_with_warnings("f", "name: “m1”".as_bytes()).expect("valid");
    assert!(report.to_string().starts_with("f:1:7: a curly quote"), "{report}");
    let converted = to_json("f", "{“a”: 1}".as_bytes(), Yaml::Unsaid).expect("valid YAML");
    assert_eq!(converted.warnings.list.len(), 1);
}

#[test]
fn deliberate_typography_gets_no_warning() {
    for value in [
        "\"“v1”\"",
        "'it''s\n        “v1”'",
        "!!str \"“v1”\"",
        "v1 # “old”",
        "it’s new – try it",
        "日本，語",
        "👩\u{200d}💻",
    ] {
        assert_eq!(warnings(&WEB.replace("v1", value)), "", "{value}");
    }
    assert_eq!(warnings(&JSON.replace("v1", "\\\"“v1”").replace("  ", "\u{a0}")), "");
}

#[test]
fn a_json_schema_is_distinguished_from_a_spec_that_names_one() {
    let meta = "http://json-schema.org/draft-04/schema#";
    for schema in [
        SCHEMA.as_bytes(),
        &utf16(&format!("\u{feff}{SCHEMA}"), u16::to_le_bytes),
        format!("$schema: '{meta}'\nid: docker\n").as_bytes(),
        br#"{"type": "object", "properties": {"kind": {}}}"#,
    ] {
        assert!(is_json_schema(schema), "{}", String::from_utf8_lossy(schema));
    }
    for other in [
        format!("$schema: group.schema.json\n{WEB}"),
        format!("$schema: '{meta}'\n{WEB}"),
        format!("$schema: '{meta}'\n---\n{WEB}"),
        JSON.replacen('{', &format!("{{\"$schema\": \"{meta}\","), 1),
        r#"{"$schema": "group.schema.json", "properties": {}}"#.to_owned(),
        "{\"$schema\":".to_owned(),
        String::new(),
    ] {
        assert!(!is_json_schema(other.as_bytes()), "{other}");
    }
}
