//! Every template renders as Go 1.19 renders it, but for the differences that are listed here.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use template::{Nowhere, Pass, Scope, Template, Value};

/// Why templates render otherwise here, and which: a template, and what its data must contain.
const DIFFERENT: &[(&str, &[(&str, &str)])] = &[
    ("a pipe that leads nowhere is a mistake", &[("{{.n | }}", "")]),
    (
        "what could never be rendered is refused when it is read",
        &[("{{if true}}a{{else}}{{nil}}{{end}}", "")],
    ),
    ("the smallest whole number cannot be written; nobody needs it", &[("{{-9223372036854775808}}", "")]),
    (
        "`range` gives the whole list to a variable that is there already",
        &[("{{$x := 1}}{{range $x = .}}{{$x}}{{end}}", "")],
    ),
    ("a variable is declared where all can see it, not in parentheses", &[("{{($x := 3)}}{{$x}}", "")]),
    ("the values of `printf` come in the order of their verbs", &[("{{printf \"%[2]d %[1]d\" 1 2}}", "")]),
    (
        "no character is cut in two, or written in halves",
        &[
            ("{{trunc 1 \"é\"}}", ""),
            ("{{slice \"é\" 0 1 | len}}", ""),
            ("{{\"\\xc3\\xa9\"}}", ""),
            ("{{nospace \"é ü\"}}", ""),
        ],
    ),
    (
        "InfraKit had Sprig 2.10: it showed nothing as `<nil>`, and read numbers only by tens",
        &[
            ("{{cat \"a\" nil}}", ""),
            ("{{quote nil}}", ""),
            ("{{join \",\" .}}", "null"),
            ("{{int \"010\"}}", ""),
        ],
    ),
    ("all whole numbers are of one type", &[("{{typeOf (add 1 2)}}", "")]),
    ("Sprig's functions take the whole numbers of JSON too", &[("{{until .}}", "3")]),
    ("what cannot be decoded is an error, not the text of one", &[("{{b64dec \"?\"}}", "")]),
    (
        "a key of several lines is quoted: every reader of YAML takes that",
        &[
            ("{{yamlEncode .}}", r#"a\nb":["#),
            ("{{yamlEncode .}}", r#"a \nb":["#),
            ("{{yamlEncode .}}", r#"a\n\n":["#),
            ("{{yamlEncode .}}", r#"a\nb\n":["#),
            ("{{yamlEncode .}}", r#"{"\n":["#),
        ],
    ),
];

fn rendered(line: &Json) -> Result<String, String> {
    let scope = Scope::default().context(Value::from(line["data"].clone())).pass(Pass::Final);
    let text = line["template"].as_str().unwrap();
    let template = Template::parse("t", text, &BTreeSet::new()).map_err(|error| error.to_string())?;
    template.render(&scope, &Nowhere).map(|rendered| rendered.text).map_err(|error| error.to_string())
}

#[test]
fn every_template_renders_as_in_go() {
    let mut wrong = Vec::new();
    let mut met = BTreeSet::new();
    for line in include_str!("../go-1.19.jsonl").lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        let text = line["template"].as_str().unwrap();
        let found = rendered(&line);
        // What an error says is our own.
        let is_same = match (&found, line["output"].as_str()) {
            (Ok(found), Some(output)) => found == output,
            (Err(_), None) => true,
            _ => false,
        };
        let data = line["data"].to_string();
        let fits = |(template, part): &&(&str, &str)| *template == text && data.contains(part);
        let listed = DIFFERENT.iter().flat_map(|(_, templates)| *templates).find(fits);
        if let Some(listed) = listed.filter(|_| !is_same) {
            met.insert(*listed);
        }
        if !is_same && listed.is_none() {
            wrong.push(format!("{line}\n  found {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{} templates differ:\n{}", wrong.len(), wrong.join("\n"));
    for listed in DIFFERENT.iter().flat_map(|(_, templates)| *templates) {
        assert!(met.contains(listed), "{listed:?} is as in Go, but listed as different");
    }
}

#[test]
fn slice_names_the_indexes_that_decrease() {
    let line = serde_json::json!({"template": "{{slice . 0 3 1}}", "data": [1, 2, 3]});
    let error = rendered(&line).unwrap_err();
    assert!(error.contains("invalid indexes 3 and 1"), "{error}");
}
