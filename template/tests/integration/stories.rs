//! What templates promise, told by example.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use template::{Error, Host, Nowhere, Pass, Rendered, Scope, Template, Value, Wish, Zone};

/// A host with some files, on 14 July 2017, with a `vars` plugin.
#[derive(Default)]
struct World {
    files: BTreeMap<&'static str, &'static str>,
    asked: RefCell<Vec<String>>,
}

impl Host for World {
    fn fetch(&self, url: &str, headers: &[(String, String)]) -> Result<String, String> {
        self.asked.borrow_mut().push(format!("{url} {headers:?}"));
        self.files.get(url).map(ToString::to_string).ok_or_else(|| "there is no such file".to_owned())
    }

    fn now(&self) -> Duration {
        Duration::from_millis(1_500_000_000_500)
    }

    fn zone(&self, name: &str, _: i64) -> Option<Zone> {
        let summer = Zone { abbreviation: "CEST".to_owned(), offset_seconds: 7200 };
        matches!(name, "Local" | "Europe/Berlin").then_some(summer)
    }

    fn env(&self, name: &str) -> Option<String> {
        (name == "HOME").then(|| "/home/ann".to_owned())
    }

    fn random(&self, buffer: &mut [u8]) {
        buffer.fill(7);
    }

    fn metadata(&self, path: &str, wish: Wish<'_>) -> Result<Option<Value>, String> {
        self.asked.borrow_mut().push(format!("{path} {wish:?}"));
        Ok((path == "vars/size").then_some(Value::Int(3)))
    }

    fn variable(&self, name: &str) -> Option<Value> {
        (name == "zone").then(|| "a".into())
    }
}

fn world(files: &[(&'static str, &'static str)]) -> World {
    World { files: files.iter().copied().collect(), asked: RefCell::default() }
}

fn render_in(world: &World, scope: &Scope, text: &str) -> Result<Rendered, Error> {
    Template::parse("file:///t/init.sh", text, &scope.names())?.render(scope, world)
}

fn text(text: &str) -> String {
    render_in(&world(&[]), &Scope::default().pass(Pass::Final), text).unwrap().text
}

fn error(text: &str) -> String {
    render_in(&world(&[]), &Scope::default().pass(Pass::Final), text).unwrap_err().to_string()
}

#[test]
fn an_included_template_gets_a_context_and_headers_and_shares_its_variables() {
    let world = world(&[
        ("file:///t/lib/a.sh", "{{ var `x` 2 }}{{ . }}{{ include `b.sh` }}"),
        ("file:///t/lib/b.sh", "b"),
    ]);
    let scope = Scope::default().pass(Pass::Final).variable("x", 1).context("dot");
    let rendered = render_in(&world, &scope, "{{ include `lib/a.sh` `c` `K=v` }}{{ var `x` }}").unwrap();
    assert_eq!(rendered.text, "cb2");
    assert_eq!(rendered.read.into_iter().collect::<Vec<_>>(), ["file:///t/lib/a.sh", "file:///t/lib/b.sh"]);
    assert!(world.asked.borrow()[0].contains(r#"("K", "v")"#));
    assert_eq!(render_in(&world, &scope, "{{ source `lib/a.sh` }}{{ var `x` }}").unwrap().text, "dotb2");
}

#[test]
fn only_var_outlasts_an_include() {
    for (template, expected) in [
        ("{{ include `str://{{ var \"x\" 2 }}` }}{{ var `x` }}", "2"),
        ("{{ global `x` 1 }}{{ include `str://{{ global \"x\" 2 }}{{ ref \"x\" }}` }}{{ var `x` }}", "21"),
        (
            "{{ include `str://{{ global \"x\" 2 }}{{ def \"y\" 3 }}` }}{{ var `x` }}{{ var `y` }}",
            "<no value><no value>",
        ),
        ("{{ include `str://{{ global \"x\" 2 }}{{ var \"x\" 3 }}{{ global \"x\" 4 }}` }}{{ var `x` }}", "3"),
        ("{{ source `str://{{ global \"x\" 2 }}` }}{{ var `x` }}", "2"),
    ] {
        assert_eq!(text(template), expected, "{template}");
    }
    let nested =
        world(&[("file:///t/a", "{{ global `x` 1 }}{{ include `b` }}"), ("file:///t/b", "{{ var `x` 2 }}")]);
    assert_eq!(render_in(&nested, &Scope::default(), "{{ include `a` }}{{ var `x` }}").unwrap().text, "2");
}

#[test]
fn var_sets_its_last_argument() {
    assert_eq!(
        text("{{ var `x` `The size` 3 }}{{ var `x` }} {{ 4 | var `x` `The size` }}{{ var `x` }}"),
        "3 4"
    );
}

#[test]
fn a_time_has_the_methods_that_it_has_in_go() {
    for (template, expected) in [
        (
            "{{ now.Year }} {{ now.Month }} {{ now.Day }} {{ now.Weekday }} {{ now.YearDay }}",
            "2017 July 14 Friday 195",
        ),
        (
            "{{ now.Hour }} {{ now.UTC.Hour }} {{ now.UTC.Local.Hour }} {{ now.Minute }} {{ now.Second }}",
            "4 2 4 40 0",
        ),
        (
            "{{ now.Unix }} {{ now.UnixMilli }} {{ (now).UnixNano }}",
            "1500000000 1500000000500 1500000000500000000",
        ),
        ("{{ now.UTC.Format `2006-01-02T15:04:05Z07:00` }}", "2017-07-14T02:40:00Z"),
        ("{{ $t := now }}{{ `15:04` | $t.Format }} {{ with now }}{{ .Format `Jan` }}{{ end }}", "04:40 Jul"),
        ("{{ (now.Add 60000000000).Minute }} {{ (now.Add `-24h`).Day }}", "41 13"),
        ("{{ (now.AddDate 1 -17 17).Format `2006-01-02 15:04` }}", "2017-03-03 04:40"),
        ("{{ (now.Truncate `1h`).String }} {{ (now.Round `1h`).Hour }}", "2017-07-14 04:00:00 +0200 CEST 5"),
        (
            "{{ now.Before (now.Add 1) }} {{ now.After now }} {{ now.Equal now.UTC }} {{ now.IsZero }}",
            "true false true false",
        ),
    ] {
        assert_eq!(text(template), expected, "{template}");
    }
    for (template, expected) in [
        ("{{ now.Yaer }}", "Yaer: a time value has no method with this name; use one of Add, AddDate"),
        ("{{ now.Format }}", "Format: takes 1 argument, found 0"),
        ("{{ now.Year 1 }}", "Year: takes 0 arguments, found 1"),
        ("{{ now.Add `soon` }}", "invalid duration"),
        ("{{ now.AddDate 9223372036854775807 0 0 }}", "out of range"),
        ("{{ (now.AddDate 0 0 9223372036854775807).UnixNano }}", "does not fit"),
    ] {
        assert!(error(template).contains(expected), "{}", error(template));
    }
}

#[test]
fn a_variable_that_nobody_has_set_waits_is_nothing_or_is_an_error() {
    let told = |pass| render_in(&world(&[]), &Scope::default().pass(pass), "{{ var `a` }}{{ var `zone` }}");
    let early = told(Pass::Early).unwrap();
    assert_eq!(early.text, "{{ var `a` }}a");
    assert_eq!(early.unknown.into_iter().collect::<Vec<_>>(), ["a"]);
    assert_eq!(told(Pass::Final).unwrap().text, "<no value>a");
    assert_eq!(
        told(Pass::Strict).unwrap_err().to_string(),
        "file:///t/init.sh:1:4: var: variable `a` is not set; pass `--var a=VALUE`, or add `| default VALUE`"
    );
    for pass in [Pass::Final, Pass::Strict, Pass::Complete] {
        let scope = Scope::default().pass(pass);
        let told = render_in(
            &world(&[]),
            &scope,
            "{{ var `a` | default 3 }}{{ if var `a` | default false }}x{{ end }}",
        );
        assert_eq!(told.unwrap().text, "3", "{pass:?}");
    }
    let map = Value::map([("b", Value::from(1))]);
    let scope = Scope::default().pass(Pass::Complete).context(map);
    assert_eq!(render_in(&world(&[]), &scope, "{{ if .c }}x{{ end }}{{ .b }}").unwrap().text, "1");
}

#[test]
fn what_is_wrong_with_a_template_is_found_when_it_is_read() {
    for (text, expected) in [
        (
            "a\n {{ if false }}{{ uper `a` }}{{ end }}",
            "t:2:19: unknown function `uper`; did you mean `upper`?",
        ),
        ("a{{ if true }}", "t:1:4: `if` has no `end`; close the block with `{{ end }}`"),
        (
            "{{ $x }}",
            "t:1:4: the variable `$x` is not declared; declare it earlier in this or an enclosing block with `$x := VALUE`",
        ),
        (
            "{{ prompt `Size?` }}",
            "t:1:4: `prompt` is available only in playbooks; pass the value as a variable, and read it with `var`",
        ),
        (
            "{{ $v := 1 }}{{ range $v = list 1 }}{{ end }}",
            "t:1:16: `range` cannot assign to existing variables; \
             write `:=` instead of `=`",
        ),
    ] {
        assert_eq!(Template::parse("t", text, &Scope::default().names()).unwrap_err().to_string(), expected);
    }
}

#[test]
fn an_error_in_an_included_template_names_that_template() {
    let world = world(&[("file:///t/a", "\n{{ nofunc }}")]);
    let error = render_in(&world, &Scope::default(), "{{ include `a` }}").unwrap_err();
    assert_eq!((error.url.as_str(), error.line, error.column), ("file:///t/a", Some(2), Some(4)));
    let error = render_in(&world, &Scope::default(), "{{ include `b` }}").unwrap_err();
    assert_eq!(error.why, "include: cannot read file:///t/b: there is no such file");
}

#[test]
fn a_scope_brings_functions_of_its_own_and_they_win() {
    let tokens = |_: &[Value]| Ok(Value::map([("Worker", Value::from("w-1")), ("Manager", "m-1".into())]));
    let scope =
        Scope::default().function("SWARM_JOIN_TOKENS", tokens).function("upper", |values| match values {
            [Value::String(text)] => Ok(format!("<{text}>").into()),
            _ => Err("takes a text".to_owned()),
        });
    let template = "{{ (SWARM_JOIN_TOKENS).Worker }}{{ SWARM_JOIN_TOKENS.Manager }}{{ upper `a` }}";
    assert_eq!(render_in(&world(&[]), &scope, template).unwrap().text, "w-1m-1<a>");
    let error = render_in(&world(&[]), &scope, "{{ upper 1 }}").unwrap_err();
    assert_eq!(error.why, "upper: takes a text");
}

#[test]
fn a_function_may_tell_what_a_pipeline_gives_it() {
    let told = |own: &[Value], piped: Option<&Value>| Ok(format!("{} own, {piped:?}", own.len()).into());
    let scope = Scope::default().stage("f", told);
    for (template, expected) in [
        ("{{ f 1 2 }}", "2 own, None"),
        ("{{ 1 | f 2 }}", "1 own, Some(Int(1))"),
        ("{{ nil | f }}", "0 own, Some(Nil)"),
        ("{{ dict `a` nil | q `a` | f }}", "0 own, Some(Nil)"),
    ] {
        match render_in(&world(&[]), &scope, template) {
            Ok(rendered) => assert_eq!(rendered.text, expected, "{template}"),
            Err(error) => assert!(template.contains("nil |"), "{template}: {error}"),
        }
    }
}

#[test]
fn what_a_template_calls_is_found_without_rendering_it() {
    let names = ["flag", "ask"].map(str::to_owned).into();
    let text = "{{ if false }}\n {{ $a := flag `a` (env `HOME`) | ask 1 }}{{ end }}{{ define `t` }}{{ ask nil }}{{ end }}";
    let template = Template::parse("t", text, &names).unwrap();
    let told: Vec<String> = template
        .pipelines()
        .iter()
        .flatten()
        .map(|call| format!("{}:{} {} {:?}", call.line, call.column, call.function, call.arguments))
        .collect();
    let expected = [
        "2:21 env [Some(String(\"HOME\"))]",
        "2:11 flag [Some(String(\"a\")), None]",
        "2:35 ask [Some(Int(1))]",
        "2:71 ask [Some(Nil)]",
    ];
    assert_eq!(told, expected);
}

#[test]
fn variables_can_be_read_after_the_rendering() {
    let scope = Scope::default().variable("a", 1);
    let rendered = render_in(&world(&[]), &scope, "{{ var `b` 2 }}{{ `c` | var `a` }}").unwrap();
    let expected = [("a".to_owned(), "c".into()), ("b".to_owned(), Value::Int(2))];
    assert_eq!(rendered.variables, expected.into());
}

#[test]
fn what_a_template_does_to_a_map_stays_with_this_rendering() {
    let held = Value::map([("a", Value::Int(1))]);
    let given = held.clone();
    let scope = Scope::default().context(held.clone()).variable("m", held.clone());
    let scope = scope.function("given", move |_| Ok(given.clone()));
    let template =
        "{{ $_ := set . `b` 2 }}{{ $_ := set (var `m`) `b` 2 }}{{ $_ := set given `b` 2 }}{{ .b }}";
    assert_eq!(render_in(&world(&[]), &scope, template).unwrap().text, "2");
    assert_eq!(held, Value::map([("a", Value::Int(1))]));
}

#[test]
fn clock_environment_and_metadata_are_those_of_the_host() {
    assert_eq!(text("{{ now }}"), "2017-07-14 04:40:00.5 +0200 CEST");
    assert_eq!(text("{{ now | htmlDate }} {{ dateInZone `15:04 MST` now `UTC` }}"), "2017-07-14 02:40 UTC");
    assert_eq!(text("{{ now | dateModify `-24h` | date `Jan _2` }} {{ unixtime }}"), "Jul 13 1500000000");
    assert_eq!(text("{{ env `HOME` }}{{ expandenv `$HOME/${HOME}$` }}"), "/home/ann/home/ann//home/ann$");
    assert_eq!(text("{{ metadata `vars/size` }}{{ metadata `x` }}"), "3<no value>");
    assert_eq!(
        error("{{ metadata `x` `1s` `10s` true }}"),
        "file:///t/init.sh:1:4: metadata: no value appeared at `x` within 10s"
    );
    assert_eq!(text("{{ len (randAlphaNum 70) }} {{ uuidv4 }}"), "70 07070707-0707-4707-8707-070707070707");
}

#[test]
fn data_is_read_in_many_forms() {
    assert_eq!(text("{{ q `a[0]` (dict `a` 1) }}"), "<no value>");
    assert_eq!(
        text("{{ q \"a[?b > `1`].c | [0]\" (jsonDecode `{\"a\":[{\"b\":1},{\"b\":2,\"c\":\"y\"}]}`) }}"),
        "y"
    );
    assert_eq!(text("{{ $i := iniDecode \"[default]\\nkey = 'a'\\n# c\\n\" }}{{ $i.default.key }}"), "a");
    let hcl = "{{ hclDecode \"r \\\"a\\\" \\\"b\\\" { x = [1, 2.5, true] y = <<E\\nz ${k}\\nE\\n }\" | jsonEncode }}";
    let expected = r#"{"r":[{"a":[{"b":[{"x":[1,2.5,true],"y":"z ${k}\n"}]}]}]}"#;
    let found: serde_json::Value = serde_json::from_str(&text(hcl)).unwrap();
    assert_eq!(found.to_string(), expected);
    assert_eq!(text("{{ to_json (from_json `{\"a\":\"<\"}`) }}"), "{\n  \"a\": \"\\u003c\"\n}");
    assert!(error("{{ yamlDecode \"b: &b {a: 2}\\nc: {a: 1, <<: *b}\" }}").contains("put `<<` first"));
}

#[test]
fn what_a_template_says_is_kept_apart_from_its_text() {
    let rendered = render_in(&world(&[]), &Scope::default(), "{{ echo `size` 3 }}x").unwrap();
    assert_eq!((rendered.text.as_str(), rendered.said.as_slice()), ("x", &["size 3".to_owned()][..]));
    assert_eq!(text("{{ def `d` `what it is` 4 }}{{ ref `d` }}{{ global `d` 5 }}{{ var `d` }}"), "45");
    assert_eq!(text("{{ cat `a` nil }}"), "a <nil>");
}

#[test]
fn a_rendering_that_would_not_end_is_stopped() {
    let recursive = world(&[("file:///t/init.sh", "{{ include `init.sh` }}")]);
    let error = render_in(&recursive, &Scope::default(), "{{ include `init.sh` }}").unwrap_err();
    assert!(error.why.contains("levels deep"), "{error}");
    let double = "{{ $l := list 1 }}{{ range until 60 }}{{ $l = list $l $l }}{{ end }}";
    let deep = "{{ $l := list }}{{ range until 200000 }}{{ $l = list $l }}{{ end }}";
    let chain = "{{ $d := dict }}{{ $t := $d }}{{ range until 50000 }}{{ $n := dict }}{{ $_ := set $d `k` $n }}\
                 {{ $d = $n }}{{ end }}";
    for text in [
        "{{ define `a` }}{{ template `a` }}{{ end }}{{ template `a` }}",
        "{{ define `a` }}{{ if true }}{{ with (list (list 1)) }}{{ template `a` . }}{{ end }}{{ end }}{{ end }}{{ template `a` }}",
        &format!("{{{{ {}now{} }}}}", "now.Equal (".repeat(90), ")".repeat(90)),
        "{{ repeat 1000000000 `a` }}",
        "{{ until 9000000000 }}",
        "{{ range until 5000 }}{{ range until 5000 }}{{ end }}{{ end }}",
        "{{ $s := repeat 1000000 `a` }}{{ range until 1000 }}{{ $s }}{{ end }}",
        "{{ $s := `a` }}{{ range until 100 }}{{ $s = print $s $s }}{{ end }}",
        "{{ $s := `a` }}{{ range until 100 }}{{ $s = replace `a` `aa` $s }}{{ end }}",
        "{{ printf `%1000000d%1000000d` 1 2 | repeat 500 }}",
        "{{ indent 1000000000 `a` }}",
        "{{ $d := dict }}{{ set $d `a` (list $d) }}",
        &format!("{double}{{{{ $l }}}}"),
        &format!("{double}{{{{ jsonEncode $l }}}}"),
        &format!("{double}{{{{ has $l $l }}}}"),
        &format!("{deep}{{{{ $l }}}}"),
        &format!("{chain}{{{{ $t }}}}"),
        &format!("{{{{ q `{}a{}` 1 }}}}", "(".repeat(100_000), ")".repeat(100_000)),
        &format!("{{{{ q `{}` 1 }}}}", "a.".repeat(100_000)),
        &format!("{{{{ q `{}[@,@]` (list 1) }}}}", "[@,@]|".repeat(30)),
        &format!("{{{{ q `to_string({}[@,@])` (list 1) }}}}", "[@,@]|".repeat(25)),
        "{{ $s := repeat 1000000 `a` }}{{ range until 900000 }}{{ if contains `b` $s }}{{ end }}{{ end }}",
        "{{ $l := until 100000 }}{{ range until 900000 }}{{ if has 0.5 $l }}{{ end }}{{ end }}",
        &format!("{{{{ jsonDecode `{}` }}}}", "[".repeat(100_000)),
        &format!("{{{{ yamlDecode `{}` }}}}", "[".repeat(100_000)),
        &format!("{{{{ yamlDecode `{}` }}}}", "- ".repeat(50_000)),
        &format!("{{{{ hclDecode `a = {}` }}}}", "[".repeat(100_000)),
        &format!("{{{{ {}1{} }}}}", "(".repeat(100_000), ")".repeat(100_000)),
        &"{{ if true }}".repeat(100_000),
        &"{{ if true }}{{ else ".repeat(100_000),
    ] {
        let shown: String = text.chars().take(80).collect();
        assert!(!render_in(&world(&[]), &Scope::default(), text).unwrap_err().why.is_empty(), "{shown}");
    }
    // What is nested deeply can still be thrown away.
    assert_eq!(text(deep), "");
    assert_eq!(text(chain), "");
}

#[test]
fn a_template_may_be_as_deep_as_it_is_allowed_to_be() {
    let nested = |count: usize| format!("{}x{}", "{{ if true }}".repeat(count), "{{ end }}".repeat(count));
    assert_eq!(text(&nested(template::DEEPEST_BLOCK)), "x");
    let parentheses = format!("{{{{ {}print 1{} }}}}", "(".repeat(90), ")".repeat(90));
    assert_eq!(text(&parentheses), "1");
}

#[test]
fn nowhere_has_nothing() {
    let template =
        Template::parse("t", "{{ now | date `2006` }}{{ env `HOME` }}", &Scope::default().names()).unwrap();
    assert_eq!(template.render(&Scope::default(), &Nowhere).unwrap().text, "1970");
}
