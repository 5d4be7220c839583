//! No template can take unbounded memory or time, and quoting keeps text as text.

use std::process::Command;

use template::{Error, Nowhere, Scope, Template};

fn render_in(scope: &Scope, text: &str) -> Result<String, Error> {
    Ok(Template::parse("str://", text, &scope.names())?.render(scope, &Nowhere)?.text)
}

fn render(text: &str) -> Result<String, Error> {
    render_in(&Scope::default(), text)
}

/// Without its limit, each of these takes gigabytes or hours.
#[test]
fn a_template_that_would_exhaust_memory_or_time_is_refused() {
    let text = r#"{{ $text := repeat 1000000 "x" }}{{ $list := until 100000 }}"#;
    let deep = r#"{{ $deep := repeat 4000000 "x\n" }}{{ range until 90 }}{{ $deep = list $deep }}{{ end }}"#;
    let doubling: String = (0..40)
        .map(|n| {
            format!(r#"{{{{define "{n}"}}}}{{{{template "{0}"}}}}{{{{template "{0}"}}}}{{{{end}}}}"#, n + 1)
        })
        .collect();
    for action in [
        "{{ join $text $list }}".to_owned(),
        r#"{{ q "join(a, b)" (dict "a" $text "b" (toStrings $list)) }}"#.to_owned(),
        format!(r#"{{{{ q "{}@{}" (list "\"") }}}}"#, "to_string(to_array(".repeat(30), "))".repeat(30)),
        r#"{{ q (printf "[*].{%s: @}" $text) $list }}"#.to_owned(),
        r#"{{ printf "%1000000v" $list }}"#.to_owned(),
        r#"{{ printf "%#1000000v" $list }}"#.to_owned(),
        "{{ jsonEncodeIndent `` $text $list }}".to_owned(),
        format!("{deep}{{{{ yamlEncode $deep }}}}"),
        r#"{{ jsonDecode (printf "[%s0]" (repeat 2000000 `{"":0},`)) }}"#.to_owned(),
        r#"{{ hclDecode (repeat 1000000 "a b c d e {}\n") }}"#.to_owned(),
        r#"{{ include (printf "str://%s" (repeat 2000000 "{{1}}")) }}"#.to_owned(),
        r#"{{ $none := loop 500000 }}{{ range $list }}{{ compact $none }}{{ end }}"#.to_owned(),
        r#"{{ range $list }}{{ $_ := set (dict) "a" $list }}{{ end }}"#.to_owned(),
        r#"{{ $map := split "" (repeat 50000 "x") }}{{ range $list }}{{ range $map }}{{ break }}{{ end }}{{ end }}"#.to_owned(),
        r#"{{ $map := split "" (repeat 50000 "x") }}{{ range $list }}{{ $_ := pick $map "a" }}{{ end }}"#.to_owned(),
        format!("{{{{ without $list {} }}}}", "-1 ".repeat(100_000)),
        r#"{{ semverCompare (repeat 100000 ">1.0.0-a,") (printf "1.0.0-%s" $text) }}"#.to_owned(),
        r#"{{ now.Format $text }}"#.to_owned(),
        r#"{{ $layout := repeat 500 ".0" }}{{ range $list }}{{ $_ := now.Format $layout }}{{ end }}"#.to_owned(),
        r#"{{ range $list }}{{ $_ := metadata "vars/a" }}{{ end }}"#.to_owned(),
        r#"{{ date (repeat 1000000 ".0") 0 }}"#.to_owned(),
        format!(r#"{doubling}{{{{define "40"}}}}{{{{end}}}}{{{{template "0"}}}}"#),
        "{{ $a := 1 }}".repeat(2000),
    ] {
        let shown: String = action.chars().take(90).collect();
        let error = render(&format!("{text}{action}")).map(|it| it.len()).expect_err(&shown);
        let is_limit = ["more than", "larger than", "longer than", "too m"].iter().any(|it| error.why.contains(it));
        assert!(is_limit && error.why.len() < 2000, "{shown}: {error}");
    }
}

/// Each of these took quadratic time.
#[test]
fn long_arguments_take_linear_time() {
    for (action, length) in [
        (r#"trimAll (printf "%sx" (repeat 500000 "y")) (repeat 500000 "x")"#, 0),
        (r#"wrapWith 1 "," (repeat 500000 "x")"#, 999_999),
        (r#"expandenv (repeat 300000 "${")"#, 600_000),
        (r#"iniDecode (printf "[%s]\n%s" (repeat 1000000 "x") (repeat 100000 "a=b\n"))"#, 1),
        (r#"(hclDecode (repeat 100000 "a{}")).a"#, 100_000),
    ] {
        assert_eq!(render(&format!("{{{{ len ({action}) }}}}")), Ok(length.to_string()), "{action}");
    }
}

#[test]
fn a_float_can_have_any_precision() {
    for (verb, length) in [('f', 100_002), ('e', 100_006), ('g', 3)] {
        assert_eq!(
            render(&format!(r#"{{{{ printf "%.100000{verb}" 1.5 | len }}}}"#)),
            Ok(length.to_string())
        );
    }
}

#[test]
fn a_shell_receives_a_quoted_value_unchanged() {
    for value in ["", "a b", "it's", "$(echo no) `echo no` ${HOME}", "\"; echo no; \"", "a\nb\\", "-n *"] {
        let scope = Scope::default().variable("v", value);
        let script =
            render_in(&scope, "printf '<%s>' {{ var `v` | shellquote }} {{ list (var `v`) 1 | shellquote }}");
        let output = Command::new("sh").args(["-c", &script.unwrap()]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("<{value}><{value}><1>"));
    }
    assert!(render(r#"{{ shellquote "a\x00" }}"#).is_err() && render("{{ shellquote .missing }}").is_err());
}
